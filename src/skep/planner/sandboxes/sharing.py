"""The rule that no sandbox shares a volume with anything outside it, whichever came first."""

from collections.abc import Collection, Iterator, Sequence

from skep.planner.explain.object_problems import listing
from skep.planner.volumes.mounting_services import MountingService


def sharing_refusals(
    user: MountingService, users: Sequence[MountingService], passed: Collection[str] = ()
) -> Iterator[str]:
    """Refuse each volume that `user` would share across the border of a sandbox, except for the `passed` ones."""
    outsiders = [other for other in users if other.stack != user.stack]
    for volume in sorted(user.volumes.difference(passed)):
        others = [other for other in outsiders if volume in other.volumes]
        sandboxes = sorted({other.stack for other in others if other.is_sandboxed})
        if user.is_sandboxed and others:
            yield (
                f"the sandbox would get the live data of {listing(sorted({other.name for other in others}))}, in "
                f"volume {volume}. Choose another name than {user.stack}"
            )
        elif sandboxes:
            yield (
                f"volume {volume} belongs to the sandbox {listing(sandboxes)}, which would get the live data of "
                f"{user.name}. Give the volume another name, or first remove the sandbox with `skep stack rm`"
            )

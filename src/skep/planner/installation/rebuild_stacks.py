"""Decides with which images and services a rebuild starts each stack, and which stacks it cannot start.

The folder may be ahead of the backup, as after a rollback. Its code could then migrate the restored data unasked. So
a stack can start *as it ran*: with the images and services of its newest backup, and the folder's configuration.
`ran` has those images, by the services' full names.
"""

import posixpath
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from skep.model.builds.builds import is_build, readable
from skep.model.docker.images import is_of_tag
from skep.model.errors import RefusedError
from skep.model.installation.rebuild import Rebuild, RebuildImages
from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import Listing
from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.stack import StackService
from skep.planner.explain.object_problems import listing
from skep.planner.installation.rebuild import covers_of
from skep.planner.render.service_spec import image_of
from skep.planner.stack_backups.newest import other_images_advice
from skep.planner.stacks.delivery import needs_of
from skep.planner.volume_backups.members import services_of
from skep.planner.volume_backups.records import mounted

BUILD_INSTEAD = "To build from the source instead, add --build"

_WAYS_OUT = "Check out the folder as it was at the backup, or add --images folder"


def choose_images(
    written: StackSpec, asked: RebuildImages | None, before: Rebuild, deployed: StackSpec | None, *, is_back: bool
) -> RebuildImages:
    """Whose images a stack gets. An earlier run of the rebuild may have `deployed` it.

    A stack that is back stays as it is, since the command is repeated for the others. The folder's code may have
    migrated the data even if its deploy has failed, so only the user takes that choice back.
    """
    ran = before.ran.get(written.name)
    if deployed and ran:
        is_as_it_ran = as_it_ran(deployed, ran) == deployed
        if is_back:
            return "set" if is_as_it_ran else "folder"
        if not is_as_it_ran and before.choices.get(written.name) == "folder":
            return asked or "folder"
    return asked or "set"


def as_it_ran(stack: StackSpec, ran: Mapping[str, str]) -> StackSpec:
    """The stack with the images of its set, and without the services that the set lacks."""
    kept = {service.name for service in stack.contents.services if f"{stack.name}_{service.name}" in ran}
    services = []
    for service in (service for service in stack.contents.services if service.name in kept):
        needs = tuple(need for need in service.depends_on if need.service in kept)
        services.append(replace(_with_recorded(service, ran[f"{stack.name}_{service.name}"]), depends_on=needs))
    return replace(stack, contents=replace(stack.contents, services=tuple(services)))


def differs_only_in_builds(stack: StackSpec, as_ran: StackSpec) -> bool:
    """Whether a stack `as_it_ran` has all of the folder's services, and the folder's images unless they are built."""
    images = {service.name: image_of(service.body) for service in as_ran.contents.services}
    pairs = ((image_of(service.body), images.get(service.name, "")) for service in stack.contents.services)
    return all(written == ran or (is_build(written) and is_build(ran)) for written, ran in pairs)


def _with_recorded(service: StackService, recorded: str) -> StackService:
    """The service with the tag that ran. The deploy adds the digest, if the registry still has that."""
    written = image_of(service.body)
    if is_of_tag(recorded, written):
        return service
    tagged = recorded.partition("@")[0]
    has_tag = ":" in tagged.rpartition("/")[2]
    return service.with_image(tagged if has_tag and "@" not in written else recorded)


def differences(stack: StackSpec, ran: Mapping[str, str]) -> Iterator[str]:
    """A line for each service that differs between the folder and the set."""
    written = {f"{stack.name}_{service.name}": service for service in stack.contents.services}
    for name, service in written.items():
        if name not in ran:
            yield f"{name}: left out, because it did not exist at the backup"
        elif (started := _with_recorded(service, ran[name])) != service:
            old = readable(image_of(started.body))
            new = readable(image_of(service.body))
            yield f"{name}: starts with {old}, as at the backup. The folder has {new}"
    for name in sorted(ran.keys() - written.keys()):
        yield f"{name}: ran at the backup, and does not start, because the folder lacks it"


def stranded_refusal(volumes: Collection[str]) -> str:
    """The refusal for backed-up volumes that only left-out services mount, as after the renaming of a service."""
    return f"no service that ran at the backup mounts {listing(sorted(volumes))} in this folder. {_WAYS_OUT}"


def moved_mounts(backup: BackupSet, written: Sequence[WorkloadSpec]) -> Iterator[str]:
    """Refuse each volume that the folder mounts at a new path, for a new image. The old image might start empty."""
    services = services_of(backup.stack, written)
    for part in backup.parts:
        service, _, path = part.mount.partition(":")
        workload = services.get(service)
        if workload is None or is_of_tag(backup.images.get(workload.name, workload.image), workload.image):
            continue
        targets = [posixpath.normpath(mount.target) for mount in workload.mounts if mount.source == part.volume]
        if targets and posixpath.normpath(path) not in targets:
            yield (
                f"the image that {workload.name} ran at the backup expects {part.volume} at {path}, and the folder "
                f"mounts it at {targets[0]}. {_WAYS_OUT}"
            )


def survivor_refusal(written: StackSpec, ran: Mapping[str, str]) -> str:
    """The refusal for a stack whose volumes have survived, if the folder differs from its last set. Otherwise ""."""
    if as_it_ran(written, ran) == written:
        return ""
    heading = (
        "its volumes have survived, so skep cannot tell which version has written them last. Add --images folder, or "
        "--images set for this:"
    )
    return "\n".join([heading, *differences(written, ran)])


def unsaved_refusal(builds: Collection[str]) -> str:
    """The refusal for builds of a set that can be neither loaded nor built from their records."""
    names = listing([*map(readable, sorted(builds))])
    return (
        f"it ran {names} at the backup, which no repository has for these hosts. To build that again, add --at "
        "with the backup's time, and check out the commit that skep then names. Or add --images folder"
    )


def require_images(lost: Mapping[str, str], backup: BackupSet, found: Listing) -> None:
    """Raise RefusedError if a registry has lost an image that was released between the backup's files and its dump.

    The tag may have gone back to the code of the files, which does not know the dump's schema. For an image that the
    whole set ran too, no newer dump is to blame, and `lost_image_notes` warns.
    """
    sources = {part.taken.id for part in backup.parts if part.taken}
    for whole in (whole for whole in found.sets if whole.id in sources):
        if texts := [_lost_text(name, image) for name, image in lost.items() if whole.images.get(name) != image]:
            texts.append("To start the tag's current image anyway, add --images folder")
            texts.append(other_images_advice(found, backup, {*lost.values()}.difference(whole.images.values())))
            raise RefusedError("\n".join(texts))


def lost_image_notes(lost: Mapping[str, str]) -> Iterator[str]:
    """Warn of each service that cannot get the digest that it ran."""
    for name, image in lost.items():
        yield f"Warning: {_lost_text(name, image)}. It starts with the tag's current image, if there is one"


def _lost_text(service: str, image: str) -> str:
    return f"the registry has lost {image}, which {service} ran at the backup"


def dependants(
    blocked: Collection[str], stacks: Sequence[StackSpec], workloads: Sequence[WorkloadSpec]
) -> dict[str, str]:
    """The other stacks that cannot start without the blocked ones, each with its reason.

    A stack also needs the one that restores a volume which it mounts. It would otherwise create that volume empty.
    """
    needs = needs_of(stacks)
    covers = covers_of(stacks, workloads)
    for name, needed in needs.items():
        volumes = {volume for workload in services_of(name, workloads).values() for volume in mounted(workload)}
        needed.update(cover.stack for cover in covers if cover.volume in volumes)
    reasons: dict[str, str] = {}
    causes = sorted(blocked)
    while causes:
        cause = causes.pop(0)
        found = [name for name in needs if cause in needs[name] and name not in (*blocked, *reasons)]
        reasons |= dict.fromkeys(found, f"it needs stack {cause}")
        causes += found
    return reasons

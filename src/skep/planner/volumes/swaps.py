"""Words a *swap*: a change that takes volumes with data out of use, and adds empty ones.

A volume's name comes from its stack's name and its key. So a renamed stack or key is a swap, which no user intends.
"""

from collections.abc import Callable, Collection, Iterable, Sequence

from skep.model.folder import STACKS
from skep.model.paths import mounted_paths, path_key
from skep.model.spec import WorkloadSpec
from skep.model.volumes import VolumeSwap, VolumeUse, kept_volumes
from skep.planner.explain.object_problems import listing


def volume_uses(specs: Iterable[WorkloadSpec]) -> dict[str, VolumeUse]:
    """By name, the volumes in which these services of stacks keep data."""
    uses: dict[str, VolumeUse] = {}
    for spec in specs:
        kept = kept_volumes(spec, written=True)
        for mount in spec.mounts:
            if spec.stack and mount.source in kept:
                path = mounted_paths(spec).get(mount.target, "")
                use = VolumeUse(mount.source, spec.stack.stack, f"{spec.stack.service}:{mount.target}", path=path)
                uses.setdefault(mount.source, use)
    return uses


def unused_namesakes(added: Sequence[VolumeUse], unused: Collection[str]) -> list[VolumeUse]:
    """The `unused` volumes that have the key of an added one, as after the removal of a stack that is renamed."""
    return [VolumeUse(volume, "") for volume in sorted(unused) if any(_has_key(volume, new.key) for new in added)]


def _has_key(volume: str, key: str) -> bool:
    return volume.endswith(f"_{key}")


def successors(swap: VolumeSwap) -> dict[VolumeUse, VolumeUse]:
    """For each added volume, the dropped one that it most likely stands for. Some may have none."""
    rules: tuple[Callable[[VolumeUse, VolumeUse], bool], ...] = (
        lambda new, old: bool(new.mount) and new.mount == old.mount,
        lambda new, old: _has_key(old.volume, new.key),
        lambda new, old: len(swap.added) == len(swap.dropped),
    )
    pairs: dict[VolumeUse, VolumeUse] = {}
    for matches in rules:
        for new in (new for new in swap.added if new not in pairs):
            if old := next((old for old in swap.dropped if old not in pairs.values() and matches(new, old)), None):
                pairs[new] = old
    return pairs


def swap_cause(swap: VolumeSwap) -> str:
    """Say what the swap would do."""
    added = listing([use.volume for use in swap.added])
    dropped = listing([use.volume for use in swap.dropped])
    return f"{added} would start empty, and the data in {dropped} would no longer be used"


def keeping_advice(swap: VolumeSwap) -> str:
    """The sentence that says how to keep the dropped volumes in use."""
    pairs = successors(swap)
    edits = [
        naming_edit(new.stack, new.path, old.volume)
        if new.path
        else f"`name: {old.volume}` to volume {new.key} of stack {new.stack}"
        for new, old in pairs.items()
    ]
    if others := [f"`name: {old.volume}`" for old in swap.dropped if old not in pairs.values()]:
        edits.append(f"{' or '.join(others)} to the volume that takes its place, if any")
    return f"Add {', and '.join(edits)}, which keeps the data"


def naming_edit(stack: str, path: str, volume: str) -> str:
    """The line that gives a path an existing volume, and its place."""
    return f"`{path_key(path)}: {{name: {volume}}}` to the top-level `volumes` of stack {stack}"


def by_hand_command(stack: str) -> str:
    """The command that deploys a stack of the installation's folder without any hold."""
    return f"skep stack deploy -c {STACKS}/{stack} {stack} --resolve-image changed --wait"


def swap_warning(swap: VolumeSwap) -> str:
    """The warning in the plan of a deploy by hand."""
    return f"{swap_cause(swap)}. {keeping_advice(swap)}, unless an empty start is meant"

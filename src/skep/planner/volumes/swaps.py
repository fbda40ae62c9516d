"""Finds and words a *swap*: a change that takes a stack's volumes out of use, and gives another stack empty ones.

A volume's name comes from its stack's name and its key. So a renamed stack is a swap, which no user intends.
`unmounts.py` judges the changes within one stack.
"""

import posixpath
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from skep.model.folder import STACKS
from skep.model.spec import WorkloadSpec
from skep.model.stacks.paths import mounted_paths
from skep.model.stacks.risks import FolderVolumes, Risk, RiskKind
from skep.model.volumes.volumes import VolumeSwap, VolumeUse, kept_volumes
from skep.planner.explain.object_problems import listing
from skep.planner.volumes.unmounts import naming_edit

_Match = Callable[[VolumeUse, VolumeUse], bool]

_SAME_PLACE: tuple[_Match, ...] = (
    lambda new, old: new.mount == old.mount,
    lambda new, old: new.target == old.target and _has_key(old.volume, new.key),
)
"""The signs that a new volume takes the place of one in another stack, the stronger first."""


def volume_uses(specs: Iterable[WorkloadSpec]) -> list[VolumeUse]:
    """Each mount in which one of these services of stacks keeps data."""
    uses = []
    for spec in specs:
        kept = kept_volumes(spec, written=True)
        for mount in spec.mounts:
            if spec.stack and mount.source in kept:
                place = f"{spec.stack.service}:{posixpath.normpath(mount.target)}"
                path = mounted_paths(spec).get(mount.target, "")
                uses.append(VolumeUse(mount.source, spec.stack.stack, place, path=path))
    return uses


def folder_volumes(
    stacks: Mapping[str, Sequence[WorkloadSpec]], unread: Iterable[str] = (), invalid: Collection[str] = ()
) -> FolderVolumes:
    """The volumes of a folder, from the workloads of each stack that was read."""
    specs = [spec for workloads in stacks.values() for spec in workloads]
    mounted = {mount.source for spec in specs for mount in spec.mounts if mount.type == "volume" and mount.source}
    others = {*unread, *invalid} - stacks.keys()
    return FolderVolumes(
        tuple(stacks), tuple(volume_uses(specs)), tuple(sorted(mounted)), tuple(sorted(others)), tuple(sorted(invalid))
    )


# --- Finding


def left_uses(before: Sequence[VolumeUse], folder: FolderVolumes) -> list[VolumeUse]:
    """The uses whose volumes nothing in the folder mounts any more."""
    wanted = {*folder.mounted, *(use.volume for use in before if use.stack in folder.unread)}
    return [use for use in dict.fromkeys(before) if use.volume not in wanted]


def swap_of(added: Sequence[VolumeUse], dropped: Sequence[VolumeUse]) -> VolumeSwap:
    """Those of the `added` volumes that take the place of `dropped` ones, with these."""
    return _swap_of(_pairs(added, dropped))


def _pairs(added: Sequence[VolumeUse], dropped: Sequence[VolumeUse]) -> dict[VolumeUse, VolumeUse]:
    """Give added volumes a dropped one by the first rule that matches.

    Only the same rule may give a dropped volume a further successor, as when a folder becomes two stacks.
    """
    pairs: dict[VolumeUse, VolumeUse] = {}
    for matches in _SAME_PLACE:
        taken = {old.volume for old in pairs.values()}
        for new in added:
            others = (old for old in dropped if old.stack != new.stack and old.volume not in taken)
            found = [old for old in others if matches(new, old)]
            if found and all(new.volume != other.volume for other in pairs):
                pairs[new] = min(found, key=lambda old: old in pairs.values())
    return pairs


def namesakes(added: Iterable[VolumeUse], unused: Collection[str]) -> dict[VolumeUse, str]:
    """The `unused` volume that has the key of each added one, if any, as after the removal of a renamed stack."""
    return {new: old for new in added for old in sorted(unused) if _has_key(old, new.key)}


def _has_key(volume: str, key: str) -> bool:
    return volume.endswith(f"_{key}")


def successors(swap: VolumeSwap) -> dict[VolumeUse, VolumeUse]:
    """For each added volume, the dropped one that it stands for."""
    return _pairs(swap.added, swap.dropped)


def _swap_of(pairs: Mapping[VolumeUse, VolumeUse]) -> VolumeSwap:
    return VolumeSwap(tuple(dict.fromkeys(pairs.values())), tuple(pairs))


def moves_into(swap: VolumeSwap, stack: str) -> VolumeSwap:
    """The volumes that a stack adds, with those whose place they take."""
    return _swap_of({new: old for new, old in successors(swap).items() if new.stack == stack})


def swapped_stacks(swap: VolumeSwap) -> set[str]:
    """The stacks that take part in a swap. Dropped volumes alone make none."""
    return {use.stack for use in (*swap.added, *swap.dropped)} if swap.added else set()


# --- Words


def swap_cause(swap: VolumeSwap) -> str:
    """Say what the swap would do."""
    added = listing([use.volume for use in swap.added])
    dropped = listing([*left_volumes(swap)])
    return f"{added} would start empty, and the data in {dropped} would no longer be used"


def keeping_advice(swap: VolumeSwap) -> str:
    """The sentence that says how to keep the dropped volumes in use."""
    edits = (naming_edit(new.stack, new.volume, old.volume, new.path) for new, old in successors(swap).items())
    return f"Add {', and '.join(edits)}, which keeps the data"


def removal_advice(stacks: Iterable[str]) -> str:
    """The sentence that frees the volumes of renamed stacks, since two services must not write one volume."""
    removals = " and ".join(f"`skep stack rm {stack}`" for stack in sorted(stacks))
    return f"If the stack was renamed, then run {removals}, which deletes no volume"


def swap_risk(swap: VolumeSwap, lacking: Collection[str]) -> Risk:
    """The swap as a risk. `lacking` are the deployed stacks that the folder does not have."""
    remedy = f"{keeping_advice(swap)}, unless an empty start is meant"
    if renamed := {use.stack for use in swap.dropped if use.stack in lacking}:
        remedy += f". {removal_advice(renamed)}"
    return Risk(RiskKind.STACK_RENAMED, swap_cause(swap), names=left_volumes(swap), remedy=remedy)


def namesake_risk(new: VolumeUse, unused: str) -> Risk:
    """The risk of one of the `namesakes`."""
    effect = f"{new.volume} would start empty, while the data in {unused} is unused"
    remedy = f"Add {naming_edit(new.stack, new.volume, unused, new.path)}, unless an empty start is meant"
    return Risk(RiskKind.VOLUME_UNUSED, effect, remedy=remedy)


def left_volumes(swap: VolumeSwap) -> tuple[str, ...]:
    """The names of the volumes whose data the swap leaves behind."""
    return tuple(dict.fromkeys(use.volume for use in swap.dropped))


def possible_move_risk(swap: VolumeSwap) -> Risk:
    """The risk of a swap whose dropped volumes belong to stacks with errors."""
    added = listing([use.volume for use in swap.added])
    dropped = listing([use.volume for use in swap.dropped])
    folders = listing(sorted({f"{STACKS}/{use.stack}" for use in swap.dropped}))
    return Risk(
        RiskKind.VOLUME_MAYBE_MOVED,
        f"{added} would start empty, and may be meant to have the data in {dropped}",
        names=left_volumes(swap),
        remedy=f"Fix the errors in {folders}, so that skep can see whether that data stays in use",
    )

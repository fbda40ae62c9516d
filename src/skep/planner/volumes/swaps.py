"""Finds and words a *swap*: a change that takes volumes with data out of use, and adds empty ones.

A volume's name comes from its stack's name and its key. So a renamed stack or key is a swap, which no user intends.
"""

import posixpath
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from skep.model.folder import STACKS
from skep.model.spec import WorkloadSpec
from skep.model.stacks.paths import mounted_paths, path_key
from skep.model.stacks.risks import FolderVolumes, Risk, RiskKind
from skep.model.volumes.volumes import VolumeSwap, VolumeUse, kept_volumes
from skep.planner.explain.object_problems import listing

_Match = Callable[[VolumeUse, VolumeUse], bool]

_SAME_PLACE: tuple[_Match, ...] = (
    lambda new, old: new.stack == old.stack and new.mount == old.mount,
    lambda new, old: new.mount == old.mount,
    lambda new, old: new.target == old.target and (new.stack == old.stack or _has_key(old.volume, new.key)),
    lambda new, old: new.stack == old.stack and new.service == old.service,
)
"""The signs that a new volume takes the place of an old one, the strongest first."""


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


def left_uses(before: Sequence[VolumeUse], folder: FolderVolumes, added: Iterable[VolumeUse]) -> list[VolumeUse]:
    """The uses that the folder ends: nothing mounts the volume any more, or one of the `added` gets its very mount.

    In the second case, it is no help that another service, such as a job for backups, keeps the old volume.
    """
    wanted = {*folder.mounted, *(use.volume for use in before if use.stack in folder.unread)}
    taken = {(use.stack, use.mount) for use in added}
    return [use for use in dict.fromkeys(before) if use.volume not in wanted or (use.stack, use.mount) in taken]


@dataclass(frozen=True, slots=True)
class SwapFacts:
    """The uses that a change ends and begins. The `dropped` volumes may have data, and the `added` ones have none.

    unused: the volumes that an earlier change has left behind.
    foreign: the stacks that have never come from the folder, so their absence from it means little.
    """

    dropped: Sequence[VolumeUse]
    added: Sequence[VolumeUse]
    unused: Collection[str]
    backed_up: Collection[str]
    foreign: Collection[str]


def find_swaps(facts: SwapFacts) -> dict[RiskKind, VolumeSwap]:
    """The swaps of a change, by their risk. Each added volume is in one at most."""
    own = [use for use in facts.dropped if use.stack not in facts.foreign]
    pairs = _pairs(facts.added, own, _SAME_PLACE)
    swaps = {RiskKind.VOLUME_REPLACED: _swap_of(pairs)}
    added = _other_volumes(facts.added, pairs)
    dropped = _other_volumes(own, pairs.values())
    if backed_up := tuple(use for use in dropped if use.volume in facts.backed_up):
        swaps[RiskKind.BACKED_UP_VOLUME_DROPPED] = VolumeSwap(backed_up, added)
    else:
        alike = _pairs(added, _other_volumes(facts.dropped, own), _SAME_PLACE)
        namesakes = unused_namesakes(added, facts.unused)
        suspects = tuple(use for use in added if dropped or use in alike or unused_namesakes([use], facts.unused))
        swaps[RiskKind.VOLUME_UNUSED] = VolumeSwap((*dropped, *alike.values(), *namesakes), suspects)
    return {kind: swap for kind, swap in swaps.items() if swap.dropped and swap.added}


def _other_volumes(uses: Iterable[VolumeUse], taken: Iterable[VolumeUse]) -> tuple[VolumeUse, ...]:
    """One of the `uses` for each volume that is not among the `taken`."""
    names = {use.volume for use in taken}
    return tuple({use.volume: use for use in uses if use.volume not in names}.values())


def _pairs(
    added: Sequence[VolumeUse], dropped: Sequence[VolumeUse], rules: Iterable[_Match]
) -> dict[VolumeUse, VolumeUse]:
    """Give added volumes a dropped one by the first rule that matches.

    Only the same rule may give a dropped volume a further successor, as when a folder becomes two stacks.
    """
    pairs: dict[VolumeUse, VolumeUse] = {}
    for matches in rules:
        taken = {old.volume for old in pairs.values()}
        for new in added:
            found = [old for old in dropped if old.volume not in taken and matches(new, old)]
            if found and all(new.volume != other.volume for other in pairs):
                pairs[new] = min(found, key=lambda old: old in pairs.values())
    return pairs


def unused_namesakes(added: Sequence[VolumeUse], unused: Collection[str]) -> list[VolumeUse]:
    """The `unused` volumes that have the key of an added one, as after the removal of a stack that is renamed."""
    return [VolumeUse(volume, "") for volume in sorted(unused) if any(_has_key(volume, new.key) for new in added)]


def _has_key(volume: str, key: str) -> bool:
    return volume.endswith(f"_{key}")


def successors(swap: VolumeSwap) -> dict[VolumeUse, VolumeUse]:
    """For each added volume, the dropped one that it most likely stands for. Some may have none."""
    guesses: tuple[_Match, ...] = (
        lambda new, old: _has_key(old.volume, new.key),
        lambda new, old: len(swap.added) == len(swap.dropped),
    )
    return _pairs(swap.added, swap.dropped, (*_SAME_PLACE, *guesses))


def _swap_of(pairs: Mapping[VolumeUse, VolumeUse]) -> VolumeSwap:
    return VolumeSwap(tuple(dict.fromkeys(pairs.values())), tuple(pairs))


def part_of(swap: VolumeSwap, stack: str) -> VolumeSwap:
    """The volumes that a stack drops or adds, with their counterparts."""
    return _swap_of({new: old for new, old in successors(swap).items() if stack in (new.stack, old.stack)})


def moves_into(swap: VolumeSwap, stack: str, origins: Collection[str]) -> VolumeSwap:
    """The volumes that a stack adds in the place of those of the `origins`."""
    return _swap_of({new: old for new, old in successors(swap).items() if new.stack == stack and old.stack in origins})


def swapped_stacks(swap: VolumeSwap) -> set[str]:
    """The stacks that take part in a swap. Dropped volumes alone make none."""
    return {use.stack for use in (*swap.added, *swap.dropped)} if swap.added else set()


# --- Words


def swap_cause(swap: VolumeSwap) -> str:
    """Say what the swap would do."""
    added = listing([use.volume for use in swap.added])
    dropped = listing([*dropped_volumes(swap)])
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


def removal_advice(stacks: Iterable[str]) -> str:
    """The sentence that frees the volumes of renamed stacks, since two services must not write one volume."""
    removals = " and ".join(f"`skep stack rm {stack}`" for stack in sorted(stacks))
    return f"If the stack was renamed, then run {removals}, which deletes no volume"


def swap_risk(kind: RiskKind, swap: VolumeSwap, lacking: Collection[str]) -> Risk:
    """The swap as a risk. `lacking` are the deployed stacks that the folder does not have."""
    remedy = f"{keeping_advice(swap)}, unless an empty start is meant"
    if renamed := {use.stack for use in swap.dropped if use.stack in lacking}:
        remedy += f". {removal_advice(renamed)}"
    stacks = tuple(sorted({use.stack for use in swap.added}))
    return Risk(kind, swap_cause(swap), names=dropped_volumes(swap), deployed_by=stacks, remedy=remedy)


def dropped_volumes(swap: VolumeSwap) -> tuple[str, ...]:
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
        names=dropped_volumes(swap),
        remedy=f"Fix the errors in {folders}, so that skep can see whether that data stays in use",
    )

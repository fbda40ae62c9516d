"""Decides about a restore that swaps volumes, whose outage does not grow with their size. `steps.py` calls this.

1. STAGE: a job restores each snapshot beside the live data, and so reads all of it. A dump is loaded beside it anyway.
2. STOP, and SWAP: each host renames the old data into another volume, its *aside*, and the new data into its place.
3. START: the services run on the new data. SAVE and READ_BACK take the old data to the repository meanwhile.
4. After the end, each host deletes the old data that was read back, or that `--no-save` gives up.

The volumes are marked as partial until every host has swapped, so no service runs on a mix of old and new data. A
failure before that swaps back, which needs no repository. Old data that cannot be saved stays in its aside, and is a
problem until `skep volume backup --node` has saved it.

A restore swaps either all its volumes or none. If a host has no login or no room, it writes them during the stop.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from skep.model.formats.sizes import size_text
from skep.model.restic.restic import Cause, JobFailure, Space
from skep.model.volume_backups.swaps import ASIDE_PREFIX, SwapAction, SwappedVolume, SwapReport, SwapState
from skep.model.volume_backups.transfers import SAVING, StoredTransfer, TransferItem, TransferKind, TransferStep
from skep.planner.explain.object_problems import listing
from skep.planner.volume_backups.orders import incoming_name, owner_of
from skep.planner.volume_backups.reports import ID_SHOWN

HEADROOM = 1.25
"""The factor by which the free space must exceed the data that is written beside the live volumes.

A dump grows, a load writes a journal, and the live services write on.
"""

RESERVE_BYTES = 256 * 2**20
"""The space that stays free in any case."""

BLOCK_BYTES = 4096
"""The room that a file takes beyond its size, at most."""

SAVE_TRIES = 60
"""How often the save of the old data is repeated. That outlasts a reboot, and the lock of a killed job."""

SAVE_AFTER_S = 30.0
"""The save leaves the CPU to the starting services, for at most this long."""

ON_HOSTS = {TransferStep.SWAP: SwapAction.SWAP, TransferStep.SWAP_BACK: SwapAction.SWAP_BACK}
"""The action of each step that the hosts carry out."""

_STEPS = tuple(map(TransferStep, "lock stage wait stop swap pin start save read-back".split()))  # noqa: SIM905

_PASSING_CAUSES = (
    Cause.UNREACHABLE,
    Cause.READ_FAILED,
    Cause.LOCKED,
    Cause.NODE_DOWN,
    Cause.NOT_STARTED,
    Cause.INTERRUPTED,
)


# --- Plans


def is_suited(stored: StoredTransfer) -> bool:
    """Whether each volume of a restore has whole data on its own node, and gets other data there."""

    def is_replaced(item: TransferItem) -> bool:
        is_at_home = item.home_id == stored.target_of(item)[0]
        return is_at_home and item.must_save and not item.was_partial and bool(item.snapshot)

    return stored.on_swarm and not stored.transfer.as_name and all(map(is_replaced, stored.items))


def shortage_of(stored: StoredTransfer, spaces: Sequence[Space | JobFailure]) -> str:
    """Why the restored data may not fit beside the live data, or "". `spaces` has a measurement for each item."""
    for id, name in _nodes(stored).items():
        needed = 0
        free = []
        for item, space in zip(stored.items, spaces, strict=True):
            if item.home_id != id:
                continue
            if isinstance(space, JobFailure):
                return f"the free space on {name} is unknown"
            copies = 2 if item.is_dump else 1  # the dump lies beside the database that is loaded from it
            needed += copies * (item.size_bytes or 0) + space.files * BLOCK_BYTES
            free.append(space.free_bytes)
        needed = round(needed * HEADROOM) + RESERVE_BYTES
        if needed > min(free):
            return f"{name} has {size_text(min(free))} free, and a second copy of the data needs {size_text(needed)}"
    return ""


def fault_of(stored: StoredTransfer, reports: Mapping[str, SwapReport]) -> str:
    """Why a host has not done its action, or "". `reports` go by node ID."""
    names = _nodes(stored)
    faults = ((id, report.why) for id, report in reports.items() if report.state is not SwapState.DONE)
    return next((f"{names[id]} cannot swap the volumes: {why}" for id, why in faults), "")


def in_place_text(why: str) -> str:
    """Say why a restore does not swap."""
    return f"the services stay stopped while the data is saved and written, because {why}"


def with_swap(stored: StoredTransfer) -> StoredTransfer:
    """Turn a restore that has not begun into one that swaps. Its items keep the asides that its plan has named."""
    saves = TransferStep.SAVE in stored.steps
    steps = tuple(step for step in _STEPS if saves or step not in SAVING)
    prefix = f"{ASIDE_PREFIX}{owner_of(stored)}-"
    stored = stored.with_items(replace(item, aside=item.aside or prefix + item.volume) for item in stored.items)
    return replace(stored, steps=steps, is_swap=True, staged_on=tuple(_nodes(stored)))


def without_swap(stored: StoredTransfer, steps: Sequence[TransferStep]) -> StoredTransfer:
    """Let a restore write its volumes after all. `steps` are those of such a restore, which has read its snapshots."""
    rest = (step for step in steps if step not in (TransferStep.LOCK, TransferStep.READ))
    return replace(stored, steps=tuple(rest), is_swap=False)


def plan_lines(stored: StoredTransfer, stopped: Sequence[str]) -> Iterator[str]:
    """The plan's sentences. `stopped` has the services in the order of their start."""
    for item in (item for item in stored.items if not item.is_dump):
        yield f"restore snapshot {item.snapshot[:ID_SHOWN]} beside volume {item.volume} on {item.home}"
    if stopped:
        yield f"stop {', '.join(reversed(stopped))}"
    for item in stored.items:
        yield f"swap volume {item.volume} on {item.home} with its restored copy"
    if stopped:
        yield f"start {', '.join(stopped)}"
    volumes = listing(list(stored.transfer.volumes))
    if TransferStep.SAVE in stored.steps:
        yield f"save the replaced data of {volumes} to repository {stored.transfer.repository}, and read it back"
    yield "delete the replaced data from the disk"


# --- The hosts


def _nodes(stored: StoredTransfer) -> dict[str, str]:
    return {item.home_id: item.home for item in stored.items}


def pending_nodes(stored: StoredTransfer) -> list[str]:
    """The IDs of the nodes that have yet to finish the present step."""
    return [*dict.fromkeys(item.home_id for item in stored.items if not item.is_done)]


def volumes_on(stored: StoredTransfer, node_id: str) -> list[SwappedVolume]:
    """The transfer's volumes on a node, as its host needs them."""
    return [
        SwappedVolume(item.volume, item.scratch or incoming_name(item), item.aside, _may_discard(item))
        for item in stored.items
        if item.home_id == node_id
    ]


def _may_discard(item: TransferItem) -> bool:
    """Whether the old data is safe in the repository, or was given up for data that the services now have."""
    return item.is_read_back or (item.fill == "pinned" and not item.must_save)


def with_reports(stored: StoredTransfer, reports: Mapping[str, SwapReport]) -> StoredTransfer:
    """Note the volumes that their hosts have swapped, or swapped back."""
    done = {id for id, report in reports.items() if report.state is SwapState.DONE}

    def finished(item: TransferItem) -> TransferItem:
        if stored.transfer.step is TransferStep.SWAP_BACK:
            return replace(item, is_done=True, is_aside=False, fill="undone")
        return replace(item, is_done=True, is_aside=True, must_save=TransferStep.SAVE in stored.steps)

    return stored.with_items(finished(item) if item.home_id in done else item for item in stored.items)


def after_clean_up(stored: StoredTransfer, reports: Mapping[str, SwapReport]) -> StoredTransfer:
    """Note what the hosts have kept. A restore follows its old data until that is saved or removed."""
    done = {id: report.kept for id, report in reports.items() if report.state is SwapState.DONE}
    stored = stored.with_items(
        replace(item, is_aside=item.volume in done[item.home_id]) if item.home_id in done else item
        for item in stored.items
    )
    follows_data = stored.transfer.kind is TransferKind.RESTORE
    # A late request for a job that is still listed could create its volume again.
    left = (id for id in stored.staged_on if id not in done or stored.spent or (follows_data and done[id]))
    return replace(stored, staged_on=tuple(left))


# --- The old data


def is_worth_another_save(stored: StoredTransfer, cause: Cause) -> bool:
    """Whether a failed job for the old data is repeated."""
    return cause in _PASSING_CAUSES and stored.attempt < SAVE_TRIES


def unsaved_items(stored: StoredTransfer) -> list[TransferItem]:
    """The volumes of a restore whose old data is only in their asides."""
    is_restore = stored.transfer.kind is TransferKind.RESTORE
    return [item for item in stored.items if is_restore and item.is_aside and not _may_discard(item)]


def left_aside(transfers: Iterable[StoredTransfer]) -> Iterator[tuple[StoredTransfer, TransferItem]]:
    """The unsaved old data of the restores that have ended, oldest first."""
    ended = (stored for stored in transfers if not stored.transfer.is_active)
    for stored in sorted(ended, key=lambda stored: stored.transfer.created_s):
        yield from ((stored, item) for item in unsaved_items(stored))


def after_later_save(stored: StoredTransfer, saved: TransferItem) -> StoredTransfer:
    """Note that a later backup has read back one of a restore's asides."""
    return stored.with_items(
        replace(item, saved=saved.saved, is_read_back=True) if item.aside == saved.aside else item
        for item in stored.items
    )


def save_command(item: TransferItem) -> str:
    """The command that saves a volume's old data from its aside."""
    return f"skep volume backup {item.volume} --node {item.home} --wait"


def unsaved_text(item: TransferItem) -> str:
    """Say where the old data of a volume is, and how to save it."""
    return f"the replaced data of {item.volume} is only on the disk of {item.home}. Save it with `{save_command(item)}`"

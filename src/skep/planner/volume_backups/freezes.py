"""Decides about a backup `while: frozen`, which stops no service. `steps.py` calls this for the steps on hosts.

One *attempt* has these steps:

1. WATCH: each host begins to notice changes of its volumes.
2. DRAFT: a job saves the files while the services run. For a volume that has not changed, that is the backup.
   `parents.py` says which files it reads. A busy volume that differs little from its parent gets no draft.
3. FREEZE: each host freezes the writers of its changed volumes, *stages* a copy of each on its own disk, and thaws.
4. STAGED_BACKUP: a job saves each staged copy. It reads only the files that differ from the draft or parent.
5. COMPARE: a staged copy has hard links to the idle files. If any was written meanwhile, the attempt does not count.

The volumes of a node are then as after a crash of their writers. If no attempt counts, the backup stops the writers
if it `may_stop`, and otherwise fails.

That stop has its own WATCH and DRAFT, since links have changed all ctimes. Once the writers have stopped, COMPARE has
the hosts mark the files that have changed since, and BACKUP reads only those. If a host fails at this, it reads all.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from zoneinfo import ZoneInfo

from skep.model.backup_policy import BackupPolicy
from skep.model.formats.durations import duration_text
from skep.model.formats.timetable import next_due_s
from skep.model.volume_backups.freezes import FreezeAction, FreezeOrder, FreezeReport, FreezeState, freeze_max_s
from skep.model.volume_backups.transfers import StoredTransfer, TransferItem, TransferStep
from skep.planner.volume_backups.long_freezes import cause_text, is_too_long
from skep.planner.volume_backups.orders import owner_of

ATTEMPTS_MAX = 3
"""The attempts of a backup. Its first freeze that times out is repeated even after these, unless it is frequent."""

FEW_CHANGES_BYTES = 50 * 10**6
"""Changes up to this size need no draft. More would keep the staged links exposed to writes for a long upload."""

SHORTEST_DAY_S = 23 * 3600.0

UNREACHABLE_S = 120.0
"""How long a backup waits for a host that does not respond to SSH."""

ACTION_S = 900.0
"""The longest wait for an action on a host. It may scan millions of files, after the actions of other backups."""

SETTLE_SHARE = 0.1
"""The share of its limit that a stop spends waiting for the hosts. The rest is left for a read of all files."""

_ATTEMPT = tuple(map(TransferStep, ("watch", "draft", "wait", "freeze", "staged-backup", "compare")))
_STOP = tuple(map(TransferStep, ("first-backup", "wait", "stop", "backup", "start")))
_WATCHED_STOP = tuple(map(TransferStep, ("watch", "draft", "wait", "stop", "compare", "backup", "start")))
_RUNNING = (TransferStep.WAIT, TransferStep.BACKUP)

ON_HOSTS = {
    TransferStep.WATCH: FreezeAction.WATCH,
    TransferStep.FREEZE: FreezeAction.FREEZE,
    TransferStep.COMPARE: FreezeAction.COMPARE,
}
"""The action of each step that the hosts carry out."""


def copy_steps(items: Sequence[TransferItem]) -> tuple[TransferStep, ...]:
    """The steps that copy a backup's volumes: first the stopped ones, then the frozen ones, then the running ones.

    In this order, the later volumes add nothing to the stop, and have every file that the earlier ones refer to.
    """
    stopped = _STOP if any(item.is_stopped for item in items) else ()
    frozen = _ATTEMPT if any(item.is_frozen for item in items) else ()
    running = _RUNNING if any(item.is_running for item in items) else ()
    return (*stopped, *frozen, *running)


def frozen_nodes(items: Sequence[TransferItem]) -> dict[str, str]:
    """The names of the nodes that have frozen or watched volumes, by ID."""
    return {item.home_id: item.home for item in items if _needs_host(item)}


def _needs_host(item: TransferItem) -> bool:
    return item.is_frozen or item.is_watched


# --- Plans


def without_obstacles(
    items: Sequence[TransferItem], obstacles: Mapping[str, str]
) -> tuple[tuple[TransferItem, ...], list[str]]:
    """Give a stop to the volumes whose nodes cannot freeze. `obstacles` go by node ID. Also returns plan notes."""
    unable = {id: name for id, name in frozen_nodes(items).items() if obstacles.get(id)}
    notes = [
        f"the writers on {name} stop, because that node cannot freeze them: {obstacles[id]}"
        for id, name in unable.items()
    ]
    return tuple(replace(item, is_frozen=False) if item.home_id in unable else item for item in items), notes


NO_IMPLIED_STOP = (
    "The usual schedule stops no service. To allow the stop, write a `schedule` in the backup policy. Files without a "
    "database can have `while: running` instead"
)


def is_implied(due_s: float, policy: BackupPolicy | None) -> bool:
    """Whether a backup serves a schedule that no file has written. It freezes in place of any stop, or fails."""
    return bool(due_s and policy and policy.has_implied_schedule)


def stop_refusal(stops: Sequence[str]) -> str:
    """The error of a backup that would have to stop these services, and may not."""
    return f"the files cannot be saved without a stop of {', '.join(stops)}"


def may_stop(due_s: float, last_due_s: float, policy: BackupPolicy | None) -> bool:
    """Whether the backup of this due time may stop the writers that it cannot freeze. One by hand has 0, and may.

    `last_due_s` is that of the last scheduled backup which has done so. Each calendar day gets one stop, so the stops
    of an hourly schedule stay at night.
    """
    if is_implied(due_s, policy):
        return False
    zone = ZoneInfo((policy and policy.timezone) or "UTC")
    if not due_s or datetime.fromtimestamp(due_s, zone).date() != datetime.fromtimestamp(last_due_s, zone).date():
        return True
    # Daylight saving time can push a nightly backup into the day of the next one.
    next_s = next_due_s(policy.schedule, policy.timezone, last_due_s) if policy and policy.schedule else None
    return due_s == next_s and due_s - last_due_s >= SHORTEST_DAY_S


def plan_lines(stored: StoredTransfer) -> Iterator[str]:
    """The plan's sentences for the frozen volumes."""
    frozen = [item for item in stored.items if item.is_frozen]
    repository = stored.transfer.repository
    for item in frozen:
        yield f"copy volume {item.volume} from {item.home} to repository {repository} while its services run"
    if frozen:
        limit_s = freeze_max_s(is_frequent=stored.is_frequent)
        yield f"if files have changed meanwhile, freeze their writers for at most {limit_s}s, and copy the changes"


# --- The hosts


def order_for(stored: StoredTransfer, node_id: str, action: FreezeAction) -> FreezeOrder:
    """The order of an action for one node. A volume whose draft has failed is staged even if it has not changed."""
    items = [item for item in stored.items if _needs_host(item) and item.home_id == node_id]
    volumes = tuple(item.volume for item in items)
    lacks_draft = action is FreezeAction.FREEZE and not all(item.snapshot or item.skips_draft for item in items)
    return FreezeOrder(
        action,
        owner_of(stored),
        stored.attempt,
        volumes,
        stages_all=lacks_draft,
        repository=stored.transfer.repository,
        parents={item.volume: item.parent.owner for item in items if item.parent},
        is_frequent=stored.is_frequent,
        is_last=stored.attempt >= ATTEMPTS_MAX,
    )


def due_orders(stored: StoredTransfer) -> dict[str, FreezeOrder]:
    """The orders of the present step, by node ID."""
    if (action := ON_HOSTS.get(stored.transfer.step)) is None:
        return {}
    if action is FreezeAction.COMPARE and has_given_way(stored):
        action = FreezeAction.SETTLE
    items = [item for item in stored.items if item.is_staged or action is not FreezeAction.COMPARE]
    return {id: order_for(stored, id, action) for id in frozen_nodes(items)}


@dataclass(frozen=True, slots=True)
class HostsVerdict:
    """The state of a step on all its hosts together, and the reason for it."""

    state: FreezeState
    why: str = ""


_UNENDED = (FreezeState.RUNNING, FreezeState.UNREACHABLE)
_PRECEDENCE = (
    FreezeState.RUNNING,
    FreezeState.FAILED,
    FreezeState.UNREACHABLE,
    FreezeState.TIMED_OUT,
    FreezeState.DISTURBED,
)


def verdict_of(
    stored: StoredTransfer, reports: Mapping[str, FreezeReport], now_s: float, idle_s: float
) -> HostsVerdict:
    """Judge the present step from the report of each of its `due_orders`. A wait that lasts too long is a failure."""
    names = frozen_nodes(stored.items)
    open_nodes = [id for id in due_orders(stored) if reports[id].state is not FreezeState.DONE]
    if not open_nodes:
        return HostsVerdict(FreezeState.DONE)
    id = min(open_nodes, key=lambda id: _PRECEDENCE.index(reports[id].state))
    state = reports[id].state
    why = reports[id].why
    long_freeze = reports[id].long_freeze
    if state is FreezeState.RUNNING and abs(now_s - stored.since_s) >= ACTION_S:
        state = FreezeState.FAILED
        why = f"its host was still busy after {duration_text(ACTION_S)}"
    elif state is FreezeState.UNREACHABLE and idle_s >= UNREACHABLE_S:
        state = FreezeState.FAILED
    elif state is FreezeState.FAILED and long_freeze and is_too_long(long_freeze, is_frequent=stored.is_frequent):
        why = cause_text(long_freeze)
    elif state is FreezeState.TIMED_OUT:
        state = FreezeState.FAILED if stored.has_timed_out or stored.is_frequent else FreezeState.DISTURBED
    elif state is FreezeState.DISTURBED and stored.attempt >= ATTEMPTS_MAX:
        state = FreezeState.FAILED
        why = f"in the last of {stored.attempt} attempts, {why}"
    return HostsVerdict(state, f"cannot freeze the writers on {names[id]}: {why}")


# --- The next state


def begun_attempt(stored: StoredTransfer) -> StoredTransfer:
    """Enter WATCH: drop the snapshots of the last attempt, and note the nodes that will need a clean-up."""
    items = (
        replace(item, snapshot="", is_staged=False, is_watched=True, changed_bytes=None, skips_draft=False)
        if _needs_host(item)
        else item
        for item in stored.items
    )
    nodes = tuple(frozen_nodes(stored.items))
    return replace(stored.with_items(items), attempt=stored.attempt + 1, staged_on=nodes)


def with_reports(stored: StoredTransfer, reports: Mapping[str, FreezeReport]) -> StoredTransfer:
    """Note the volumes that the hosts have staged, their estimates and timeouts, and the longest freeze so far."""
    stored = _with_vouched_parents(stored, reports)
    stored = _with_skipped_drafts(stored, reports)
    staged = {volume for report in reports.values() for volume in report.staged}
    stored = stored.with_items(
        replace(item, is_staged=True) if item.volume in staged else item for item in stored.items
    )
    if any(report.state is FreezeState.TIMED_OUT for report in reports.values()):
        stored = replace(stored, has_timed_out=True)
    if stored.transfer.step is TransferStep.FREEZE:
        estimates = (report.long_freeze for report in reports.values() if report.long_freeze)
        longest = max(estimates, key=lambda estimate: estimate.seconds, default=None)
        stored = replace(stored, transfer=replace(stored.transfer, long_freeze=longest))
    frozen_s = max([stored.transfer.frozen_s, *(report.frozen_s for report in reports.values())])
    return replace(stored, transfer=replace(stored.transfer, frozen_s=frozen_s))


def _with_vouched_parents(stored: StoredTransfer, reports: Mapping[str, FreezeReport]) -> StoredTransfer:
    """After a watch, note the volumes whose drafts read only the changes."""
    if stored.transfer.step is not TransferStep.WATCH:
        return stored
    changed = _changed_bytes(reports)
    return stored.with_items(
        replace(item, changed_bytes=changed.get(item.volume)) if item.may_use_parent else item for item in stored.items
    )


def _with_skipped_drafts(stored: StoredTransfer, reports: Mapping[str, FreezeReport]) -> StoredTransfer:
    """After the first watch, note the volumes that need no draft. After the freeze, note whether their parents hold.

    A busy volume will be staged, so its draft could never count. Later attempts take one anyway: the longer watch
    finds more of the files that must be copied.
    """
    changed = _changed_bytes(reports)
    step = stored.transfer.step
    if step is TransferStep.FREEZE:
        return stored.with_items(
            replace(item, changed_bytes=changed.get(item.volume)) if item.skips_draft else item for item in stored.items
        )
    if step is not TransferStep.WATCH or stored.attempt > 1:
        return stored
    busy = {volume for report in reports.values() for volume in report.busy}
    with_parents = (item.volume for item in stored.items if item.used_parent)
    skipping = {volume for volume in with_parents if volume in busy and changed[volume] <= FEW_CHANGES_BYTES}
    return stored.with_items(replace(item, skips_draft=item.volume in skipping) for item in stored.items)


def _changed_bytes(reports: Mapping[str, FreezeReport]) -> dict[str, int]:
    return {volume: size for report in reports.values() for volume, size in report.changed_bytes.items()}


def with_next_attempt(stored: StoredTransfer) -> StoredTransfer:
    """Replace the rest of the present attempt by a new one."""
    return replace(stored, steps=(*_ATTEMPT, *_steps_after_attempt(stored)))


def _steps_after_attempt(stored: StoredTransfer) -> tuple[TransferStep, ...]:
    steps = stored.remaining_steps
    return steps[steps.index(TransferStep.COMPARE) + 1 :]


# --- The stop in place of a freeze


def with_stop(stored: StoredTransfer, reports: Mapping[str, FreezeReport]) -> StoredTransfer:
    """Replace the rest of the present attempt by a stop. If the hosts cannot watch, drafts serve as its first pass."""
    do_hosts_respond = not any(report.state in _UNENDED for report in reports.values())
    can_watch = do_hosts_respond and stored.transfer.step is not TransferStep.WATCH
    items = [replace(item, is_frozen=False, is_staged=False, is_watched=item.is_frozen) for item in stored.items]
    if can_watch:
        return replace(stored.with_items(items), steps=(*_WATCHED_STOP, *_steps_after_attempt(stored)))
    has_drafts = all(item.snapshot for item in stored.items if item.is_frozen)
    steps = (*(_STOP[1:] if has_drafts else _STOP), *_steps_after_attempt(stored))
    return replace(stored.with_items(map(_unwatched, items)), steps=steps)


def has_given_way(stored: StoredTransfer) -> bool:
    """Whether a step on the hosts belongs to that stop, and not to an attempt."""
    return not any(item.is_frozen for item in stored.items)


def stop_awaits_hosts(stored: StoredTransfer, reports: Mapping[str, FreezeReport], now_s: float) -> bool:
    """Whether such a step goes on. The stop can do without it, so it fails nothing."""
    states = {report.state for report in reports.values()}
    limit_s = ACTION_S if FreezeState.RUNNING in states else UNREACHABLE_S
    if stored.is_halted:
        limit_s = SETTLE_SHARE * stored.stop_s
    return not states.isdisjoint(_UNENDED) and abs(now_s - stored.since_s) < limit_s


def with_stop_reports(stored: StoredTransfer, reports: Mapping[str, FreezeReport]) -> StoredTransfer:
    """End such a step. The volumes for which it has not succeeded get a full read in the stop."""
    stored = _with_vouched_parents(stored, reports)
    if stored.transfer.step is TransferStep.WATCH:
        nodes = {id for id, report in reports.items() if report.state is FreezeState.DONE}
        watched = {item.volume for item in stored.items if item.home_id in nodes}
    else:
        watched = set(_changed_bytes(reports))
    return stored.with_items(item if item.volume in watched else _unwatched(item) for item in stored.items)


def _unwatched(item: TransferItem) -> TransferItem:
    return replace(item, is_watched=False, changed_bytes=None)

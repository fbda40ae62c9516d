"""Counts container exits for each slot, and computes the back-off after failures (W30, W38).

Exited containers are kept for their logs, often long after their slot's count was reset. The ledger therefore stores
which exits were already seen. Each exit counts once, even across a restart of skep. Exits from before the current
generation neither fail a rollout nor use up an attempt (W47).
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from skep.model.plan import REMOVALS, ActionKind
from skep.model.state import EVERYTHING, HEALTH, ActionFailure, Desired, Ledger, Life, Member, Observed, SeenExits
from skep.planner.members import ENDED, is_current, is_exit_count, is_settled, last_exited, number_of

RESTART_CAP_S = 300.0
"""The longest back-off (W30, W32)."""

CREATE_BASE_S = 1.0
"""First delay after a rejected creation. It is short because most errors of a new cluster are temporary."""

START_BASE_S = 10.0
"""The first restart is immediate, the second comes after 10 s, then 20, 40, … (W30)."""

JITTER = 0.1
"""The random spread of a delay: ±10 %, so that objects that failed together do not retry together (W30)."""


def create_delay_s(failures: int, unit: float) -> float:
    """Seconds until the next try after `failures` (1 or more) in a row; `unit` is random in [0, 1)."""
    return _jittered(CREATE_BASE_S * 2.0 ** (min(failures, 30) - 1), unit)


def start_delay_s(starts: int, unit: float) -> float:
    """Seconds until the next start after `starts` (1 or more) that did not end healthy."""
    return _jittered(START_BASE_S * 2.0 ** (min(starts, 30) - 1), unit)


def _jittered(delay_s: float, unit: float) -> float:
    return min(delay_s, RESTART_CAP_S) * (1 - JITTER + 2 * JITTER * unit)


# --- Exits already seen

ID_CHARS = 12
"""The stored length of a container's ID: Docker's short ID. 10,000 take 150 KiB of a 512 KiB record."""

UNSEEN = (SeenExits(EVERYTHING, heard=False),)
"""The value of `Ledger.ended` before a generation's first observation."""


def is_new_exit(known: Iterable[SeenExits], member: Member) -> bool:
    """Whether this exit happened in the current generation and was not seen before."""
    by_source = {e.source: e for e in known}
    before = by_source.get(member.source)
    if before is None:
        return EVERYTHING not in by_source
    return before.heard and member.id[:ID_CHARS] not in before.members


def record_seen_exits(known: Iterable[SeenExits], observed: Observed) -> tuple[SeenExits, ...]:
    """The exits known after this observation. An unreachable source keeps its entries."""
    by_source = {e.source: e for e in known}
    is_new = by_source.pop(EVERYTHING, None) is not None
    away = (observed.silent | observed.lost | observed.unlisted) - {HEALTH}
    dead = _dead(observed)
    found = []
    for source in sorted(dead.keys() | by_source.keys() | (away if is_new else frozenset())):
        members = dead.get(source, set())
        if source not in away:
            found.append(SeenExits(source, tuple(sorted(members))))
            continue
        before = by_source.get(source, SeenExits(source, heard=not is_new))
        found.append(SeenExits(source, tuple(sorted(members.union(before.members))), before.heard))
    return tuple(e for e in found if e.members or not e.heard)


def _dead(observed: Observed) -> dict[str, set[str]]:
    """The short IDs of the exited containers, by source."""
    dead: dict[str, set[str]] = {}
    for member in observed.members:
        if member.life is Life.DEAD:
            dead.setdefault(member.source, set()).add(member.id[:ID_CHARS])
    return dead


# --- Exit counts

Failures = Mapping[tuple[str, ActionKind], ActionFailure]

COUNTS_MAX = 1000
"""Most slots counted for one object; the lowest counts are dropped. Each takes 200 bytes of a 512 KiB record."""

CRASH_LOOP_ENDS = 2
"""Consecutive exits that make a crash loop. After a single exit, the container is replaced at once (W30)."""


def count_exits(
    desired: Desired, observed: Observed, ledger: Ledger, failures: Failures, now_s: float, unit: float
) -> dict[tuple[str, ActionKind], ActionFailure]:
    """Count new exits, and drop expired counts and those of completed slots. `unit` is random in [0, 1)."""
    active = [m for m in observed.members if m.life not in ENDED]
    taken = {m.slot for m in active}
    counts = dict(failures)
    for slot, member in _last_exited(desired, observed, ledger).items():
        known = counts.get((slot, ActionKind.START))
        is_old = is_settled(desired, member)
        if slot not in taken | desired.done and (known is None or known.counted != member.id):
            # The new template does not inherit the settled template's count.
            row = None if known is not None and known.settled and not is_old else known
            failure = ended(row, slot, member, member.detail, now_s, unit)
            failure = replace(failure, retry_s=max(failure.retry_s, now_s + desired.limits.restart_delay_s))
            counts[slot, ActionKind.START] = replace(failure, settled=is_old)
    over = _well(desired, active) | desired.done | _forgotten(desired, observed, ledger, counts)
    kept = {key: f for key, f in counts.items() if not (is_exit_count(f) and f.subject in over)}
    return _bounded(kept)


def ended(known: ActionFailure | None, slot: str, member: Member, why: str, now_s: float, unit: float) -> ActionFailure:
    """Count an exit or a failed start. The slot is retried at once, then after 10 s, 20 s, …"""
    count = known.count + 1 if known else 1
    delay_s = start_delay_s(count - 1, unit) if count > 1 else 0.0
    return ActionFailure(slot, ActionKind.START, count, now_s + delay_s, why, member.id)


def reset_count(failure: ActionFailure) -> ActionFailure:
    """Reset a count for a new generation. Earlier exits are not counted again (W38)."""
    return replace(failure, count=0, retry_s=0.0, message="")


def is_exhausted(desired: Desired, failure: ActionFailure) -> bool:
    """Whether a slot has no restart attempts left. It then stays empty until the spec changes (W38)."""
    return 0 < desired.limits.restarts_max <= failure.count


def _last_exited(desired: Desired, observed: Observed, ledger: Ledger) -> dict[str, Member]:
    """The latest new exit in each slot, except containers that skep is removing."""
    leaving = {e.member for e in ledger.entries if e.kind in REMOVALS}
    dead = [m for m in observed.members if m.life is Life.DEAD and m.id not in leaving and not m.completed]
    last = last_exited(m for m in dead if is_new_exit(ledger.ended, m))
    return {s: m for s, m in last.items() if s is not None and _is_counted(desired, m)}


def _is_counted(desired: Desired, member: Member) -> bool:
    """Whether the member's exit counts: it has the desired template, or the settled one.

    The latter counts because a rollout may create more of it. Older templates do not.
    """
    return is_current(desired, member) or is_settled(desired, member)


def _well(desired: Desired, active: list[Member]) -> set[str]:
    """Slots whose member has been healthy for long enough to reset the count (W30)."""
    window_s = desired.limits.restart_window_s
    return {m.slot for m in active if m.slot is not None and m.healthy and m.well_s >= window_s}


def _forgotten(desired: Desired, observed: Observed, ledger: Ledger, counts: Failures) -> set[str]:
    """Slots that are neither used nor needed; empty while any source is unreachable.

    A full workload needs no other slot, even if a rollout has left gaps in the numbers.
    """
    if not observed.complete or observed.lost:
        return set()
    is_full = sum(m.life not in ENDED and is_current(desired, m) for m in observed.members) >= desired.size
    used = {m.slot for m in observed.members} | {e.slot for e in ledger.entries}
    counted = {f.subject for f in counts.values() if is_exit_count(f)}
    return {slot for slot in counted - used if is_full or not _is_wanted(desired, slot)}


def _is_wanted(desired: Desired, slot: str) -> bool:
    number = number_of(slot)
    return number is not None and number <= desired.size + len(desired.done)


def _bounded(counts: dict[tuple[str, ActionKind], ActionFailure]) -> dict[tuple[str, ActionKind], ActionFailure]:
    """The failures with at most COUNTS_MAX exit counts, the highest ones."""
    slots = sorted((f for f in counts.values() if is_exit_count(f)), key=lambda f: (-f.count, -f.retry_s, f.subject))
    surplus = {f.subject for f in slots[COUNTS_MAX:]}
    if not surplus:
        return counts
    return {key: f for key, f in counts.items() if not (is_exit_count(f) and f.subject in surplus)}

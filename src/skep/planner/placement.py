"""Chooses the engine for each new container, and how many containers to create at once.

The engine with the fewest replicas of the workload comes first, and engines with repeated failures come last (W34,
N36). A failure is an exit, a stop for bad health, or a rejected creation or start. Timeouts do not count, because the
outcome is unknown (W26). Failed pulls have their own back-off (W32).
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from zlib import crc32

from skep.model.plan import ActionKind
from skep.model.state import FEW_ENGINES, ActionFailure, Desired, Entry, Ledger, Member, Observed, Phase, RecentFailures
from skep.planner.members import ENDED, Census, is_current, is_exit_count, is_settled

TIMES_MAX = 5
"""A source with this many failures within WITHIN_S is chosen last (W34)."""

WITHIN_S = 300.0
"""How long a failure counts against its source."""

SOURCES_MAX = 500
"""Most sources stored for one object, latest failure first. Each takes 150 bytes of a 512 KiB record."""


def failing(ledger: Ledger, now_s: float) -> frozenset[str]:
    """The sources with TIMES_MAX failures in the last WITHIN_S seconds."""
    return frozenset(s.source for s in ledger.setbacks if len(s.at_s) == TIMES_MAX and now_s < s.at_s[0] + WITHIN_S)


def ended_on(before: Iterable[ActionFailure], after: Iterable[ActionFailure], by_id: Mapping[str, Member]) -> list[str]:
    """The source of each exit that is counted in `after` but not in `before`."""
    known = {f.subject: f.counted for f in before if is_exit_count(f)}
    new = [f.counted for f in after if is_exit_count(f) and f.count and known.get(f.subject) != f.counted]
    return [by_id[member].source for member in new if member in by_id]


def record_setbacks(
    known: Iterable[RecentFailures], failed: Iterable[str], sources: Iterable[str], now_s: float
) -> tuple[RecentFailures, ...]:
    """Add a failure for each source in `failed`. Keep only the `sources` with recent failures."""
    times = {s.source: s.at_s for s in known}
    for source in failed:
        times[source] = (*times.get(source, ()), now_s)[-TIMES_MAX:]
    places = frozenset(sources)
    kept = [RecentFailures(s, at_s) for s, at_s in times.items() if s in places and now_s < at_s[-1] + WITHIN_S]
    return tuple(sorted(kept, key=lambda s: (-s.at_s[-1], s.source))[:SOURCES_MAX])


# --- Choosing an engine


def _candidates(census: Census) -> Sequence[str]:
    """The sources to choose from, in the order that breaks ties.

    With many sources, the name decides where that order starts, so that workloads do not all fill the first engines.
    It ends once it holds an empty source without faults for every replica, since no later one could be chosen.
    """
    desired = census.desired
    observed = census.observed
    ledger = census.ledger
    sources = desired.sources
    if len(sources) <= FEW_ENGINES:
        return sources
    taken = (observed.members, observed.silent, observed.lost, ledger.entries, ledger.failures, ledger.setbacks)
    count = min(len(sources), desired.size + desired.max_surge + sum(map(len, taken)) + 1)
    first = crc32(desired.key.name.encode())
    near = [sources[(first + n) % len(sources)] for n in range(count)]
    return [*near, *sorted(s for s in (observed.silent | census.unresponsive).difference(near) if s in sources)]


class SourcePicker:
    """Chooses the source for each new replica, by the load on each source during planning.

    Drafted actions count like actions in flight.
    """

    def __init__(self, census: Census, now_s: float) -> None:
        self._desired = census.desired
        self._now_s = now_s
        self._order = {source: place for place, source in enumerate(_candidates(census))}
        self._load = Counter([*(m.source for m in census.staying), *(e.source for e in census.creating)])
        """Members on each source once all actions have finished."""
        self._held = self._load + Counter(m.source for m in census.leaving)
        """The load plus members being removed, which hold their ports until they are gone."""
        members: tuple[Member | Entry, ...] = (*census.staying, *census.creating)
        self._lasting = Counter(member.source for member in members if self._lasts(member))
        """Replicas on the current template, so that the spread is even after the rollout."""
        self._failed_creations = {s: f for s in self._order if (f := census.failure(s, ActionKind.CREATE)) is not None}
        """Sources on which a creation has failed. They are chosen late until their back-off ends."""
        self._failing = failing(census.ledger, now_s)
        self._throttled = census.throttled
        self._unresponsive = census.unresponsive
        self._throttled_for_settled = census.throttled_for_settled
        trying = {e.source for e in census.ledger.entries if e.kind is ActionKind.CREATE}
        self.silent = [s for s in self._order if s in census.observed.silent or s in census.unresponsive & trying]
        """Sources that are unreachable, or that left a creation unanswered and have another in flight."""
        waiting = {s for s, failure in census.pulls.items() if failure.retry_s > now_s or s in trying}
        """Sources whose failed pull is in back-off or is being retried now (W32, W33)."""
        answering = [s for s in self._order if s not in census.observed.lost.union(self.silent)]
        self._open = [s for s in answering if s not in waiting]
        self._open_for_settled = [s for s in answering if s not in waiting or not census.pulls[s].settled]
        """Includes sources on which only the new image failed to pull."""

    def choose(self, from_settled: bool = False) -> str | None:
        """The source for the next replica; None if none has room. `from_settled` selects the settled template."""
        places = self._open_for_settled if from_settled else self._open
        return min((s for s in places if self._has_room(self._held[s])), key=self._rank, default=None)

    def will_have_room(self) -> bool:
        """Whether a source will have room once the pending removals finish."""
        return any(self._has_room(self._load[s]) for s in self._open)

    def _has_room(self, there: int) -> bool:
        return not self._desired.per_source_max or there < self._desired.per_source_max

    def _rank(self, source: str) -> tuple[bool, bool, int, int, int]:
        """Sort key, best first. Failing sources come last; otherwise they would win for being empty."""
        failure = self._failed_creations.get(source)
        is_backing_off = failure is not None and failure.retry_s > self._now_s
        return (source in self._failing, is_backing_off, self._lasting[source], self._load[source], self._order[source])

    def add(self, source: str, from_settled: bool = False) -> None:
        """Account for a chosen creation."""
        self._load[source] += 1
        self._held[source] += 1
        if not from_settled:
            self._lasting[source] += 1
        if source in self._throttled and source in self._open:
            self._open.remove(source)
        if source in self._throttled_for_settled:
            self._open_for_settled.remove(source)
        if source in self._unresponsive:
            self.silent.append(source)

    def leave(self, member: Member) -> None:
        """Account for a chosen removal."""
        self._load[member.source] -= 1
        if self._lasts(member):
            self._lasting[member.source] -= 1

    def _lasts(self, member: Member | Entry) -> bool:
        """Whether a member stays after the rollout."""
        return bool(self._desired.paused) or is_current(self._desired, member)


# --- Batch size

STREAK_FULL = 15
"""The number of successful creations, 1 + 2 + 4 + 8, after which batching ends (F2)."""


def batch(census: Census) -> int:
    """The number of creations that may start now: 1, 2, 4, 8, then all. A failure resets it to 1 (W9-W12).

    A batch waits until the previous one is created, but not until it has started. Creations on throttled sources count
    only against the parallel limit, so they do not block the others.
    """
    under_way = [e for e in census.ledger.entries if e.kind is ActionKind.CREATE]
    room = census.desired.limits.parallel - len(under_way)
    counted = [e for e in under_way if not _is_throttled(census, e)]
    if census.failure("", ActionKind.CREATE) is not None:
        return max(0, min(room, 1 - len(counted)))
    made = sum(e.phase is Phase.CREATED for e in counted)
    streak = census.ledger.streak + made
    if streak >= STREAK_FULL:
        return max(0, room)
    if len(counted) > made:  # the previous batch is still being created
        return 0
    return max(0, min(room, _doubling(streak)))


def _is_throttled(census: Census, entry: Entry) -> bool:
    throttled = census.throttled_for_settled if is_settled(census.desired, entry) else census.throttled
    return entry.source in throttled


def _doubling(streak: int) -> int:
    """The batch size: 1 after no success, 2 after one, 4 after three, … An incomplete batch repeats its size."""
    return 1 << ((streak + 1).bit_length() - 1)


def is_at_rest(desired: Desired, observed: Observed, ledger: Ledger, now_s: float) -> bool:
    """Whether no creation is in flight or due, so that batches start again at 1."""
    if any(e.kind is ActionKind.CREATE for e in ledger.entries):
        return False
    active = sum(m.life not in ENDED and is_current(desired, m) for m in observed.members)
    waiting = sum(is_exit_count(f) and f.retry_s > now_s for f in ledger.failures)
    return active + waiting >= desired.size

"""On which engine, how many at once."""

from collections import Counter
from collections.abc import Iterable, Mapping

from skep.model.plan import ActionKind
from skep.model.state import Desired, Entry, Failure, Ledger, Member, Observed, Phase, Setbacks
from skep.planner.members import ENDED, Census, is_count, is_current, is_settled

# --- Sources on which members of a key failed again and again: others are asked before them (semantics.md W34).
#
# A member failed if it ended by itself, was stopped as unhealthy, or if its creation or start was refused. Silence is
# not counted, for nothing is known then (W26), nor is an image that can't be had, which has a wait of its own (W32).

TIMES_MAX = 5
"""W34: so many of them …"""

WITHIN_S = 300.0
"""… within five minutes put a source behind the others."""

SOURCES_MAX = 500
"""Sources of one key that are remembered: 150 bytes each in a record of 512 KiB. Of more, those that failed last."""


def failing(ledger: Ledger, now_s: float) -> frozenset[str]:
    """The sources that are asked last for now: until the first of the last five is older than five minutes."""
    return frozenset(s.source for s in ledger.setbacks if len(s.at_s) == TIMES_MAX and now_s < s.at_s[0] + WITHIN_S)


def ended_on(before: Iterable[Failure], after: Iterable[Failure], by_id: Mapping[str, Member]) -> list[str]:
    """The source of each member that was counted as ended between the two."""
    known = {f.subject: f.counted for f in before if is_count(f)}
    new = [f.counted for f in after if is_count(f) and f.count and known.get(f.subject) != f.counted]
    return [by_id[member].source for member in new if member in by_id]


def noted(
    known: Iterable[Setbacks], failed: Iterable[str], sources: Iterable[str], now_s: float
) -> tuple[Setbacks, ...]:
    """What is known, with one more now for each that `failed`, of those of `sources` that failed of late."""
    times = {s.source: s.at_s for s in known}
    for source in failed:
        times[source] = (*times.get(source, ()), now_s)[-TIMES_MAX:]
    places = frozenset(sources)
    kept = [Setbacks(s, at_s) for s, at_s in times.items() if s in places and now_s < at_s[-1] + WITHIN_S]
    return tuple(sorted(kept, key=lambda s: (-s.at_s[-1], s.source))[:SOURCES_MAX])


# --- On which source a numbered member is made: the one with the fewest of its key (semantics.md W34, N36).


class Places:
    """The sources of one key while a plan is being written; what is drafted counts like what is under way."""

    def __init__(self, census: Census, now_s: float) -> None:
        self._desired, self._now_s = census.desired, now_s
        self._order = {source: place for place, source in enumerate(census.desired.sources)}
        self._load = Counter([*(m.source for m in census.staying), *(e.source for e in census.creating)])
        """Members that will be there when all that is under way has ended."""
        self._held = self._load + Counter(m.source for m in census.leaving)
        """Also those that are on their way out: until they are gone they hold their ports."""
        there: tuple[Member | Entry, ...] = (*census.staying, *census.creating)
        self._last = Counter(one.source for one in there if self._lasts(one))
        """Of those the ones that no roll replaces: it ends as evenly spread as what is made afresh."""
        self._doubted = {s: f for s in self._order if (f := census.failure(s, ActionKind.CREATE)) is not None}
        self._failing = failing(census.ledger, now_s)
        self._alone, self._mute = census.asked_alone, census.mute
        self._alone_for_settled = census.asked_alone_for_settled
        trying = {e.source for e in census.ledger.entries if e.kind is ActionKind.CREATE}
        self.silent = [s for s in self._order if s in census.observed.silent or s in census.mute & trying]
        waiting = {s for s, failure in census.pulls.items() if failure.retry_s > now_s or s in trying}
        """Where the image could not be had, and is not asked for again yet (W32), or is just now (W33)."""
        answering = [s for s in self._order if s not in census.observed.lost.union(self.silent)]
        self._open = [s for s in answering if s not in waiting]
        self._open_for_settled = [s for s in answering if s not in waiting or not census.pulls[s].settled]
        """Also where only the new image could not be had."""

    def choose(self, kept: bool = False) -> str | None:
        """Where to make the next one, `kept`: of the settled template; None where there is no place for it."""
        places = self._open_for_settled if kept else self._open
        return min((s for s in places if self._has_room(self._held[s])), key=self._worth, default=None)

    def will_have_room(self) -> bool:
        """Whether it is only waited for those that are on their way out."""
        return any(self._has_room(self._load[s]) for s in self._open)

    def _has_room(self, there: int) -> bool:
        return not self._desired.per_source_max or there < self._desired.per_source_max

    def _worth(self, source: str) -> tuple[bool, bool, int, int, int]:
        """One on which members fail again and again comes last, and before it one whose last creation failed a moment
        ago: else they would be tried first for being empty."""
        doubt = self._doubted.get(source)
        is_doubted = doubt is not None and doubt.retry_s > self._now_s
        return (source in self._failing, is_doubted, self._last[source], self._load[source], self._order[source])

    def add(self, source: str, kept: bool = False) -> None:
        """A creation was drafted."""
        self._load[source] += 1
        self._held[source] += 1
        self._last[source] += not kept
        if source in self._alone and source in self._open:
            self._open.remove(source)
        if source in self._alone_for_settled:
            self._open_for_settled.remove(source)
        if source in self._mute:
            self.silent.append(source)

    def leave(self, member: Member) -> None:
        """A removal was drafted."""
        self._load[member.source] -= 1
        self._last[member.source] -= self._lasts(member)

    def _lasts(self, one: Member | Entry) -> bool:
        return bool(self._desired.paused) or is_current(self._desired, one)


# --- How many numbered members may be made at once: 1, 2, 4, 8, and then all that are left (semantics.md W9-W12).

STREAK_FULL = 15
"""After 1 + 2 + 4 + 8 creations that went well (F2), an engine's own limit is the only one."""


def batch(census: Census) -> int:
    """How many creations may be begun now. A batch has to be made before the next one begins, and a failure ends the
    row. What is made may still be starting then: a start is limited like all else, but no batch waits for it.

    Creations that a source leaves without an answer, or that wait for an image that it could not get before, count only
    against the limit: others go on.
    """
    under_way = [e for e in census.ledger.entries if e.kind is ActionKind.CREATE]
    room = census.desired.limits.parallel - len(under_way)
    counted = [e for e in under_way if not _is_asked_alone(census, e)]
    if census.failure("", ActionKind.CREATE) is not None:
        return max(0, min(room, 1 - len(counted)))
    made = sum(e.phase is Phase.CREATED for e in counted)
    streak = census.ledger.streak + made
    if streak >= STREAK_FULL:
        return max(0, room)
    return 0 if len(counted) > made else max(0, min(room, _doubling(streak)))


def _is_asked_alone(census: Census, entry: Entry) -> bool:
    alone = census.asked_alone_for_settled if is_settled(census.desired, entry) else census.asked_alone
    return entry.source in alone


def _doubling(streak: int) -> int:
    """1 after none, 2 after one, 4 after three, …; a row that ended in the middle of a batch repeats that batch."""
    return 1 << ((streak + 1).bit_length() - 1)


def is_at_rest(desired: Desired, observed: Observed, ledger: Ledger, now_s: float) -> bool:
    """Whether no creation is under way and none is due, so that the next one begins a new row."""
    if any(e.kind is ActionKind.CREATE for e in ledger.entries):
        return False
    active = sum(m.life not in ENDED and is_current(desired, m) for m in observed.members)
    waiting = sum(is_count(f) and f.retry_s > now_s for f in ledger.failures)
    return active + waiting >= desired.size

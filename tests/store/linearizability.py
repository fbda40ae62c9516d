"""Records concurrent calls on the handles of a SharedStore, and checks that they are linearizable.

The model is one key and the term. A history is linearizable if some order of its calls gives every recorded result,
and each call takes effect between its start and its end. A call with an unknown outcome may take effect at any time
after its start, or never. `run_round` is the entry point for tests: inject faults while it runs.
"""

import asyncio
import itertools
import random
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal, TypeVar

from skep.model.errors import ConflictError, StaleTermError, UnavailableError
from skep.model.leadership import Candidate, Lease
from skep.ports import SharedStore, Versioned

T = TypeVar("T")

Outcome = Literal["ok", "conflict", "stale", "unknown"]
State = tuple[int, bytes | None]
"""The term, and the key's value. Every written value is unique, so it also stands for its version."""


@dataclass(frozen=True)
class Read:
    value: bytes | None

    def step(self, state: State) -> tuple[Outcome, State]:
        return "ok" if state[1] == self.value else "conflict", state


@dataclass(frozen=True)
class ReadTerm:
    term: int

    def step(self, state: State) -> tuple[Outcome, State]:
        return "ok" if state[0] == self.term else "conflict", state


@dataclass(frozen=True)
class Write:
    """A `value` of None deletes. `expected` is the value that the key must have."""

    value: bytes | None
    expected: bytes | Literal["any"] | None = "any"
    term: int | None = None

    def step(self, state: State) -> tuple[Outcome, State]:
        if self.term not in (None, state[0]):
            return "stale", state
        return ("ok", (state[0], self.value)) if self.expected in ("any", state[1]) else ("conflict", state)


@dataclass(frozen=True)
class Takeover:
    seen: int

    def step(self, state: State) -> tuple[Outcome, State]:
        return ("ok", (self.seen + 1, state[1])) if state[0] == self.seen else ("conflict", state)


Action = Read | ReadTerm | Write | Takeover


@dataclass(frozen=True)
class Call:
    """`start` and `end` come from one counter."""

    start: int
    end: int
    action: Action
    outcome: Outcome = "ok"

    @property
    def changes_nothing(self) -> bool:
        return self.outcome in ("conflict", "stale") or isinstance(self.action, Read | ReadTerm)


def is_linearizable(history: Sequence[Call], term: int = 0) -> bool:
    """Searches depth first for an order. The key is missing at first."""
    known = sorted((call for call in history if call.outcome != "unknown"), key=lambda call: call.start)
    unknown = [call for call in history if call.outcome == "unknown"]
    stack: list[tuple[int, int, State]] = [(0, 0, (term, None))]  # bit sets of the placed calls of each list
    visited: dict[tuple[int, State], list[int]] = {}
    while stack:
        placed, used, state = stack.pop()
        if placed == (1 << len(known)) - 1:
            return True
        earlier = visited.setdefault((placed, state), [])
        if any(other & ~used == 0 for other in earlier):  # this point was reached with more unknown calls to spare
            continue
        earlier.append(used)
        first_end = min(call.end for number, call in enumerate(known) if not placed >> number & 1)
        steps = [(bit, call, *call.action.step(state)) for bit, call in _candidates(known, placed, first_end)]
        steps = [step for step in steps if step[1].outcome == step[2]]
        if harmless := sum(bit for bit, call, _, _ in steps if call.changes_nothing):  # no later place is better
            stack.append((placed | harmless, used, state))
            continue
        for bit, call in _candidates(unknown, used, first_end):
            stack.append((placed, used | bit, call.action.step(state)[1]))
        stack += [(placed | bit, used, after) for bit, _, _, after in reversed(steps)]
    return False


def _candidates(calls: Sequence[Call], placed: int, first_end: int) -> Iterator[tuple[int, Call]]:
    return ((1 << n, call) for n, call in enumerate(calls) if call.start < first_end and not placed >> n & 1)


class _Round:
    def __init__(self, key: str, rng: random.Random, lease: Lease, pause_s: float) -> None:
        self._key, self._rng, self._lease, self._pause_s = key, rng, lease, pause_s
        self._ticks = itertools.count()
        self.history: list[Call] = []
        self.versions: set[tuple[bytes, int]] = set()

    async def client(self, store: SharedStore, calls: int) -> None:
        """Reads, or writes on the basis of its last read."""
        seen: Versioned | None = None
        lease = self._lease
        for _ in range(calls):
            await asyncio.sleep(self._rng.uniform(0, self._pause_s))
            start, choice = next(self._ticks), self._rng.random()
            if choice < 0.4:
                with suppress(UnavailableError):
                    lease, seen = await self._read(store, start)
            elif choice < 0.5:
                taken = Lease(lease.term + 1, Candidate(f"{self._key} {start}"))
                await self._record(start, Takeover(lease.term), store.replace_lease(lease, taken))
            else:
                await self._write(store, start, seen, self._rng.choice((None, None, lease.term)))

    async def _read(self, store: SharedStore, start: int) -> tuple[Lease, Versioned | None]:
        lease, seen = await store.refresh(), await store.get(self._key)
        end = next(self._ticks)
        self.history += [Call(start, end, ReadTerm(lease.term)), Call(start, end, Read(seen.value if seen else None))]
        if seen:
            self.versions.add((seen.value, seen.version))
        return lease, seen

    async def _write(self, store: SharedStore, start: int, seen: Versioned | None, term: int | None) -> None:
        value = b"%d" % start if self._rng.random() < 0.8 else None
        version, expected = self._rng.choice([(None, "any"), (seen.version, seen.value) if seen else (0, None)])

        async def write() -> None:
            if value is None:
                await store.delete(self._key, version=version, term=term)
            else:
                self.versions.add((value, await store.put(self._key, value, version=version, term=term)))

        await self._record(start, Write(value, expected, term), write())

    async def _record(self, start: int, action: Action, call: Awaitable[None]) -> None:
        outcome: Outcome = "ok"
        try:
            await call
        except ConflictError:
            outcome = "conflict"
        except StaleTermError:
            outcome = "stale"
        except UnavailableError:
            outcome = "unknown"
        self.history.append(Call(start, next(self._ticks), action, outcome))

    async def last_read(self, store: SharedStore) -> None:
        await self._read(store, next(self._ticks))


async def run_round(
    stores: Sequence[SharedStore], key: str, rng: random.Random, *, calls: int = 8, pause_s: float = 0.02
) -> Counter[Outcome]:
    """Let two clients on each handle make `calls` calls on an unused key, assert linearizability, count the outcomes.

    The round begins and ends with a call that must succeed. It waits for up to 100 attempts if the store is down.
    """
    lease = await _persist(stores, lambda store: _begin(store, key))
    run = _Round(key, rng, lease, pause_s)
    await asyncio.gather(*(run.client(store, calls) for store in [*stores, *stores]))
    await _persist(stores, run.last_read)
    calls_in_order = "\n".join(map(str, sorted(run.history, key=lambda call: call.start)))
    assert is_linearizable(run.history, lease.term), f"not linearizable from term {lease.term}:\n{calls_in_order}"
    assert len(dict(run.versions)) == len(run.versions), f"a write has two versions: {run.versions}"
    assert len({version for _, version in run.versions}) == len(run.versions), f"a version repeats: {run.versions}"
    return Counter(call.outcome for call in run.history)


async def _begin(store: SharedStore, key: str) -> Lease:
    """A new term, which defeats all takeovers of earlier rounds that are still on their way."""
    return Lease(await store.acquire(key), Candidate(key))


async def _persist(stores: Sequence[SharedStore], call: Callable[[SharedStore], Awaitable[T]]) -> T:
    for store in itertools.islice(itertools.cycle(stores), 100):
        with suppress(UnavailableError):
            return await call(store)
        await asyncio.sleep(0.5)
    raise AssertionError("the store did not come back")

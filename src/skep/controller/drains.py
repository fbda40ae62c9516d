"""Which group of a Swarm may drain a machine now: one machine is away at a time, whatever group it is of (semantics.md
N15). Told by the records, so that it holds after a crash as well."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass

from skep.controller.repository import Records
from skep.model.plan import ActionKind
from skep.model.spec import Key
from skep.model.state import Desired, Entry, Ledger, Life, Member, Observed
from skep.ports import Clock

AFTER_DRAIN_S = 60.0
"""What leaving the Swarm and destroying the machine may take besides the drain, until nobody waits for it any more."""


@dataclass(frozen=True, slots=True)
class Share:
    """`beside`: the other groups of its Swarm. `drain_wait_s`: for how long a node may be drained. Without a cluster it
    shares none."""

    cluster: str = ""
    beside: tuple[Key, ...] = ()
    drain_wait_s: float = 0.0


Look = Callable[[Key], tuple[Desired, Observed] | None]
"""The last look at a key; None where there was none in this life of skep."""


class Drains:
    """Groups that share a Swarm decide one after the other, so that no two take a machine at the same moment."""

    def __init__(self, records: Records, look: Look, clock: Clock) -> None:
        self._records, self._look, self._clock = records, look, clock
        self._turns: dict[str, asyncio.Lock] = {}

    def turn(self, share: Share) -> AbstractAsyncContextManager[None]:
        """To be held from the decision until it is written down."""
        return self._turns.setdefault(share.cluster, asyncio.Lock()) if share.cluster else nullcontext()

    async def hold(self, share: Share) -> str:
        """Why no machine of the key may be drained now; empty where one may."""
        away = [str(key) for key in share.beside if await self._is_away(key, share.drain_wait_s)]
        return (
            f"a machine of {', '.join(away)} is leaving or joining; only one machine of a Swarm is drained at a time"
            if away
            else ""
        )

    async def _is_away(self, key: Key, drain_wait_s: float) -> bool:
        ledger, seen = (await self._records.read(key)).ledger, self._look(key)
        wall_s = self._clock.wall_s()
        if _is_under_way(ledger, ActionKind.DRAIN, wall_s, drain_wait_s + AFTER_DRAIN_S):
            return True
        return seen is not None and is_awaited(*seen, ledger, wall_s)


def is_awaited(desired: Desired, observed: Observed, ledger: Ledger, wall_s: float) -> bool:
    """Whether one of its machines is missing that is being made, or is about to join. What takes longer than a machine
    may take to start is waited for no more."""
    if sum(m.healthy for m in observed.members) >= desired.size:
        return False
    startup_s = desired.limits.startup_s
    coming = _is_under_way(ledger, ActionKind.CREATE, wall_s, startup_s)
    return coming or any(_joins(m, startup_s) for m in observed.members)


def _joins(member: Member, startup_s: float) -> bool:
    return member.life in (Life.RUNNING, Life.PENDING) and 0 < member.sick_s < startup_s


def _is_under_way(ledger: Ledger, kind: ActionKind, wall_s: float, within_s: float) -> bool:
    """A clock that was set back tells nothing: then nobody waits."""
    entries: Sequence[Entry] = ledger.entries
    return any(e.kind is kind and 0 <= wall_s - e.began_s < within_s for e in entries)

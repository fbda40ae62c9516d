"""Limits a Swarm to one drain at a time, across all of its groups.

The decision uses the stored ledgers, so it survives a crash (N15).
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass

from skep.controller.repository import RecordRepository
from skep.model.plan import ActionKind
from skep.model.spec import Key
from skep.model.state import Desired, Entry, Ledger, Life, Member, Observed
from skep.ports import Clock

AFTER_DRAIN_S = 60.0
"""Time allowed after a drain to leave the Swarm and destroy the machine. Other groups then stop waiting."""


@dataclass(frozen=True, slots=True)
class DrainScope:
    """A group's Swarm, if any. `beside`: the other groups in it. `drain_wait_s`: the drain timeout."""

    cluster: str = ""
    beside: tuple[Key, ...] = ()
    drain_wait_s: float = 0.0


Look = Callable[[Key], tuple[Desired, Observed] | None]
"""Returns a key's last observation, or None if this process has made none."""


class Drains:
    """Serialises planning among the groups of a Swarm, so that no two start a drain at once."""

    def __init__(self, records: RecordRepository, look: Look, clock: Clock) -> None:
        self._records, self._look, self._clock = records, look, clock
        self._turns: dict[str, asyncio.Lock] = {}

    def turn(self, share: DrainScope) -> AbstractAsyncContextManager[None]:
        """Return the lock to hold from planning until the plan is stored."""
        return self._turns.setdefault(share.cluster, asyncio.Lock()) if share.cluster else nullcontext()

    async def hold(self, share: DrainScope) -> str:
        """Return why the group must not drain a machine now, or "" if it may."""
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
    """Whether a missing machine is being created or is joining, within its startup timeout."""
    if sum(m.healthy for m in observed.members) >= desired.size:
        return False
    startup_s = desired.limits.startup_s
    coming = _is_under_way(ledger, ActionKind.CREATE, wall_s, startup_s)
    return coming or any(_joins(m, startup_s) for m in observed.members)


def _joins(member: Member, startup_s: float) -> bool:
    return member.life in (Life.RUNNING, Life.PENDING) and 0 < member.sick_s < startup_s


def _is_under_way(ledger: Ledger, kind: ActionKind, wall_s: float, within_s: float) -> bool:
    """Whether an action of this kind began within `within_s`. False if the clock was set back."""
    entries: Sequence[Entry] = ledger.entries
    return any(e.kind is kind and 0 <= wall_s - e.began_s < within_s for e in entries)

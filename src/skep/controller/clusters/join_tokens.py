"""Rotates join tokens after machines have used them.

Only Swarms that skep formed are affected. Other tools may depend on the tokens of a static cluster.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from skep.controller.clusters.registry import ClusterRegistry
from skep.model.errors import SkepError
from skep.model.state import Role
from skep.ports import Clock
from skep.system.logs import log

QUIET_S = 75.0
"""Tokens are rotated after this long without a joining machine. It spans two resyncs of every group."""

AGE_MAX_S = 3600.0
"""Tokens are rotated after this long even if a machine has not joined yet."""


class TokenRotation:
    """Rotates issued tokens. The cluster's document lists their roles, so a pending rotation survives a restart."""

    def __init__(self, clusters: ClusterRegistry, clock: Clock) -> None:
        self._clusters = clusters
        self._clock = clock
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._joining: Counter[str] = Counter()
        self._awaited_s: dict[str, float] = {}
        self._given_s: dict[str, float] = {}

    @asynccontextmanager
    async def in_use(self, cluster: str) -> AsyncIterator[None]:
        """Block rotation while a machine is being created with a token."""
        async with self._locks[cluster]:
            self._joining[cluster] += 1
        try:
            yield
        finally:
            self._joining[cluster] -= 1
            self._awaited_s[cluster] = self._clock.monotonic_s()

    async def given(self, cluster: str, role: Role) -> None:
        """Record that a machine is about to get this role's token, which then needs rotating."""
        await self._clusters.note_tokens(cluster, role)

    async def look(self, cluster: str, *, awaited: bool) -> None:
        """Rotate the tokens that are due. `awaited`: a machine of some group of this cluster has still to join."""
        now_s = self._clock.monotonic_s()
        if awaited or cluster not in self._awaited_s:
            self._awaited_s[cluster] = now_s
        roles = await self._clusters.tokens_given(cluster)
        if not roles:
            self._given_s.pop(cluster, None)
            return
        is_old = now_s - self._given_s.setdefault(cluster, now_s) >= AGE_MAX_S
        if not is_old and now_s - self._awaited_s[cluster] < QUIET_S:
            return
        async with self._locks[cluster]:
            if not self._joining[cluster]:
                await self._rotate(cluster, roles)

    async def _rotate(self, cluster: str, roles: tuple[Role, ...]) -> None:
        try:
            engine = await self._clusters.manager(cluster)
            await engine.rotate_join_tokens(roles)
            await self._clusters.forget_tokens(cluster)
        except SkepError as error:
            log.debug("join tokens not rotated yet", cluster=cluster, error=str(error))
            return
        log.info("join tokens rotated", cluster=cluster, roles=[role.value for role in roles])

"""Stores which hosts belong to which group, and keeps each cluster's list of managers in step with that."""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.state.leader_store import LeaderStore
from skep.controller.state.specs import SpecCatalog
from skep.model.errors import RejectedError
from skep.model.hosts.hosts import HostRecord
from skep.model.spec import Key, Kind
from skep.model.state import ClusterManager, Role
from skep.store.documents import decode, encode, host_path

Change = Callable[[HostRecord | None], HostRecord | None]
"""Returns a host's next record, or None to delete it. May raise to refuse."""


class Roster:
    """The stored records of hosts.

    Each host has its own, so that it changes its group with one write. A record ends with its group.
    """

    def __init__(self, store: LeaderStore, catalog: SpecCatalog, clusters: ClusterRegistry) -> None:
        self._store = store
        self._catalog = catalog
        self._clusters = clusters
        self._writing = asyncio.Lock()
        self.listeners: list[Callable[[], object]] = []
        """Called after each attempt to change a record: a write without a response may have succeeded."""

    @asynccontextmanager
    async def _changing(self) -> AsyncIterator[None]:
        try:
            async with self._writing:
                yield
        finally:
            for listener in self.listeners:
                listener()

    async def of(self, cluster: str) -> Mapping[str, HostRecord]:
        """The records of a cluster's hosts, by address."""
        records = [decode(HostRecord, stored.value) for stored in await self._store.list(host_path(cluster, ""))]
        return {record.address: record for record in records if await self._exists(record.group)}

    async def _exists(self, group: str) -> bool:
        return await self._catalog.get(Key(Kind.GROUP, group)) is not None

    async def update(self, cluster: str, address: str, change: Change) -> HostRecord | None:
        """Apply `change` to the current record, and return the result. Raises RejectedError for a freed group."""
        async with self._changing():
            path = host_path(cluster, address)
            before = (await self.of(cluster)).get(address)
            after = change(before)
            if after is not None and not await self._exists(after.group):
                raise RejectedError(f"group {after.group} was freed")
            if after is None and before is not None:
                await self._store.delete(path, term=self._store.term)
            elif after is not None and after != before:
                await self._store.put(path, encode(after), term=self._store.term)
            return after

    async def publish(self, cluster: str) -> None:
        """Store the joined managers as the cluster's endpoints. This also finds the cluster again after a restore."""
        async with self._writing:
            joined = [r for r in (await self.of(cluster)).values() if r.role is Role.MANAGER and r.node_id]
            staying = [record for record in joined if not record.leaving] or joined
            if staying:
                managers = tuple(ClusterManager(record.address, record.endpoint) for record in staying)
                await self._clusters.register_hosts(cluster, managers, staying[0].swarm_id)

    async def release(self, group: str) -> None:
        """Drop the records of a group. Its hosts stay as they are."""
        async with self._changing():
            for stored in await self._store.list(host_path()):
                if decode(HostRecord, stored.value).group == group:
                    await self._store.delete(stored.key, term=self._store.term)

"""Stores the finds and the fills of each cluster. They must outlast the power cut that ends a container."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import replace

from skep.controller.state.documents import Documents
from skep.controller.state.leader_store import LeaderStore
from skep.model.unsaved import Fill, Find, UnsavedRecord
from skep.store.documents import UNSAVED_PATH, SpecDocument

_EMPTY = UnsavedRecord()


async def _start_nothing(cluster: str, volume: str, waiting: SpecDocument) -> None:
    pass


class UnsavedRecords:
    """Reads and changes the records. `start_fill` takes a fill's cluster and volume, and a workload that needs it."""

    def __init__(self, store: LeaderStore) -> None:
        self.documents = Documents(store, UNSAVED_PATH, UnsavedRecord)
        self.start_fill: Callable[[str, str, SpecDocument], Awaitable[None]] = _start_nothing

    async def of(self, cluster: str) -> UnsavedRecord:
        return await self.documents.get(cluster) or _EMPTY

    def fills(self, cluster: str) -> Sequence[Fill]:
        """The cluster's fills, as the leader knows them."""
        return self.documents.known.get(cluster, _EMPTY).fills

    def all_fills(self) -> Sequence[Fill]:
        return [fill for record in self.documents.known.values() for fill in record.fills]

    async def change(self, cluster: str, change: Callable[[UnsavedRecord], UnsavedRecord]) -> UnsavedRecord:
        def changed(before: UnsavedRecord | None) -> UnsavedRecord | None:
            after = change(before or _EMPTY)
            return None if after == _EMPTY else after

        return (await self.documents.change(cluster, changed))[1] or _EMPTY

    async def change_finds(self, cluster: str, change: Callable[[Sequence[Find]], Iterable[Find | None]]) -> None:
        """Store the finds that `change` returns, without those that are None."""

        def changed(record: UnsavedRecord) -> UnsavedRecord:
            finds = sorted(filter(None, change(record.finds)), key=lambda find: find.container)
            return replace(record, finds=tuple(finds))

        await self.change(cluster, changed)

    async def put_find(self, cluster: str, container: str, find: Find | None) -> None:
        await self.change_finds(
            cluster, lambda finds: [*(other for other in finds if other.container != container), find]
        )

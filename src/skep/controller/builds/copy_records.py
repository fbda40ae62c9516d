"""Stores which layers the copies of builds have brought to each node, so that a new leader sends no whole images."""

from collections.abc import Collection

from skep.controller.state.documents import Documents
from skep.controller.state.leader_store import LeaderStore
from skep.model.builds.layers import CopiedBuild, CopiedBuilds
from skep.planner.layers import pruned
from skep.store.documents import COPIED_BUILDS_PATH

_NONE = CopiedBuilds()


class CopyRecords:
    """The records of one Swarm's nodes. An outdated one does no harm, because each copy is checked."""

    def __init__(self, store: LeaderStore, cluster: str) -> None:
        self._documents = Documents(store, f"{COPIED_BUILDS_PATH}{cluster}/", CopiedBuilds, is_disposable=True)

    async def load(self, node_ids: Collection[str]) -> None:
        """Read the records, and remove those of the nodes that have left."""
        await self._documents.load()
        for node_id in sorted(self._documents.known.keys() - node_ids):
            await self._documents.put(node_id, None)

    def of(self, node_id: str) -> CopiedBuilds:
        return self._documents.known.get(node_id, _NONE)

    async def add(self, node_id: str, build: str, copy: CopiedBuild, held: Collection[str]) -> None:
        """Note a copy. `held` are the builds that the node now has."""

        def changed(record: CopiedBuilds) -> CopiedBuilds:
            return pruned(CopiedBuilds({**record.builds, build: copy}), held)

        await self._documents.update(node_id, _NONE, changed)

"""Reaches the hosts of a backup `while: frozen`. `planner/volume_backups/freezes.py` decides what they do."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from skep.controller.volume_backups.node_logins import LASTING, PASSING, NodeLogins
from skep.model.errors import RefusedError
from skep.model.volume_backups.freezes import FreezeAction, FreezeOrder, FreezeReport, FreezeState
from skep.model.volume_backups.transfers import StoredTransfer, TransferItem
from skep.planner.volume_backups import freezes
from skep.ports import Freezer


@dataclass(frozen=True, slots=True)
class NodeFreezes:
    """Sends the orders of frozen backups to the hosts of a Swarm's nodes."""

    logins: NodeLogins
    freezer: Freezer | None

    async def plan(self, cluster: str, items: Sequence[TransferItem]) -> tuple[tuple[TransferItem, ...], list[str]]:
        """Give a stop to the frozen volumes whose nodes can never freeze. Also returns the plan's notes."""
        nodes = freezes.frozen_nodes(items)
        obstacles = await asyncio.gather(*(self._obstacle(cluster, id) for id in nodes))
        return freezes.without_obstacles(items, dict(zip(nodes, obstacles, strict=True)))

    async def run(self, stored: StoredTransfer) -> dict[str, FreezeReport]:
        """Start the actions of the transfer's present step, unless they have begun. Returns each node's report."""
        orders = freezes.due_orders(stored)
        reports = await asyncio.gather(*(self._run(stored.transfer.cluster, *entry) for entry in orders.items()))
        return dict(zip(orders, reports, strict=True))

    async def clean(self, stored: StoredTransfer) -> tuple[str, ...]:
        """Remove the transfer's staged copies. Returns the IDs of the nodes on which that is worth another try."""
        left = []
        for id in stored.staged_on:
            report = await self._run(stored.transfer.cluster, id, freezes.order_for(stored, id, FreezeAction.CLEAN))
            if report.state not in (FreezeState.DONE, FreezeState.FAILED):
                left.append(id)
        return tuple(left)

    async def _obstacle(self, cluster: str, node_id: str) -> str:
        """Why the node can never freeze, or "". A host that does not respond may be back in time."""
        try:
            freezer, endpoint = await self._reach(cluster, node_id)
            return await freezer.obstacle(endpoint)
        except PASSING:
            return ""
        except LASTING as error:
            return str(error)

    async def _run(self, cluster: str, node_id: str, order: FreezeOrder) -> FreezeReport:
        try:
            freezer, endpoint = await self._reach(cluster, node_id)
            return await freezer.run(endpoint, order)
        except PASSING as error:
            return FreezeReport(FreezeState.UNREACHABLE, str(error))
        except LASTING as error:
            return FreezeReport(FreezeState.FAILED, str(error))

    async def _reach(self, cluster: str, node_id: str) -> tuple[Freezer, str]:
        if self.freezer is None:
            raise RefusedError("this server logs in to no host")
        return self.freezer, await self.logins.endpoint(cluster, node_id)

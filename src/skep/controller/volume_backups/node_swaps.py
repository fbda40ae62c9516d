"""Reaches the hosts of a restore that swaps volumes. `planner/volume_backups/swaps.py` decides what they do."""

import asyncio
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from skep.controller.volume_backups.node_logins import LASTING, PASSING, NodeLogins
from skep.model.errors import NotFoundError, RefusedError
from skep.model.restic.restic import JobFailure, Space
from skep.model.volume_backups.swaps import SwapAction, SwapReport, SwapState
from skep.model.volume_backups.transfers import StoredTransfer
from skep.planner.volume_backups import swaps
from skep.ports import Swapper

_NO_LOGIN = SwapReport(SwapState.FAILED, "skep has no login to it")


@dataclass(frozen=True, slots=True)
class NodeSwaps:
    """Sends the actions of swaps to the hosts of a Swarm's nodes."""

    logins: NodeLogins
    swapper: Swapper | None

    async def plan(
        self, stored: StoredTransfer, spaces: Iterable[Space | JobFailure], *, ignore_space: bool
    ) -> tuple[StoredTransfer, list[str]]:
        """Let a restore swap its volumes if it can. `spaces` measure its items. Also returns the plan's notes."""
        if ignore_space or not swaps.is_suited(stored):
            return stored, []
        swapping = swaps.with_swap(stored)
        reports = await self._run(swapping, SwapAction.CHECK, swapping.staged_on)
        if _NO_LOGIN in reports.values():  # such a Swarm never swaps, so that is not worth a note
            return stored, []
        why = swaps.fault_of(stored, reports) or swaps.shortage_of(stored, list(spaces))
        return (stored, [swaps.in_place_text(why)]) if why else (swapping, [])

    async def prepare(self, stored: StoredTransfer) -> str:
        """Prepare the hosts of a restore right before its stop. Returns why it cannot swap after all, or ""."""
        if not stored.is_swap:
            return ""
        return swaps.fault_of(stored, await self._run(stored, SwapAction.PREPARE, stored.staged_on))

    async def run(self, stored: StoredTransfer) -> dict[str, SwapReport]:
        """Carry out the present step on the hosts that have yet to finish it. Returns each node's report."""
        action = swaps.ON_HOSTS.get(stored.transfer.step)
        return await self._run(stored, action, swaps.pending_nodes(stored)) if action else {}

    async def clean(self, stored: StoredTransfer) -> dict[str, SwapReport]:
        """Remove the restored copies, and the old data that may go. Returns each node's report."""
        return await self._run(stored, SwapAction.CLEAN, stored.staged_on)

    async def _run(self, stored: StoredTransfer, action: SwapAction, nodes: Collection[str]) -> dict[str, SwapReport]:
        reports = await asyncio.gather(*(self._run_on(stored, action, id) for id in nodes))
        return dict(zip(nodes, reports, strict=True))

    async def _run_on(self, stored: StoredTransfer, action: SwapAction, node_id: str) -> SwapReport:
        if self.swapper is None:
            return _NO_LOGIN
        try:
            endpoint = await self.logins.endpoint(stored.transfer.cluster, node_id)
            return await self.swapper.run(endpoint, action, swaps.volumes_on(stored, node_id))
        except PASSING as error:
            return SwapReport(SwapState.PENDING, str(error))
        except NotFoundError as error:  # no clean-up can reach a node that has left
            return SwapReport(SwapState.DONE if action is SwapAction.CLEAN else SwapState.FAILED, str(error))
        except RefusedError:
            return _NO_LOGIN
        except LASTING as error:
            return SwapReport(SwapState.FAILED, str(error))

"""Measures the volumes of databases before their dumps: each one's size, and the free space of its disk."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence

from skep.controller.volume_backups.plan_results import PlanResults
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.model.docker.engine import Node
from skep.model.errors import SkepError, StaleTermError
from skep.model.restic.restic import JobFailure, Space
from skep.model.volume_backups.transfers import TransferItem
from skep.ports import Clock, HostControl


class DumpSpaces:
    """Measures for the plans and starts of backups.

    A client shows a plan, and then starts the backup. That start takes the plan's measurement, once.

    login_of: returns the `ssh://` endpoint of a cluster's node, or raises RefusedError if it has none.
    """

    def __init__(
        self, jobs: ResticJobs, hosts: HostControl | None, login_of: Callable[[str, Node], Awaitable[str]], clock: Clock
    ) -> None:
        self._hosts = hosts
        self._login_of = login_of
        self._jobs = jobs
        self._planned = PlanResults[Space](clock)

    async def seem_to_fit(self, cluster: str, nodes: Sequence[Node], needed_bytes: Mapping[str, int]) -> bool:
        """Whether the hosts say over SSH that Docker's disks have this much room, by node ID. That needs no job.

        It is only a forecast, since a host may keep its volumes on another disk than its images.
        """
        if self._hosts is None:
            return False
        try:
            for node in (node for node in nodes if node.id in needed_bytes):
                disk = await self._hosts.image_disk(await self._login_of(cluster, node))
                if disk.free_bytes < needed_bytes[node.id]:
                    return False
        except StaleTermError:
            raise
        except SkepError:
            return False
        return True

    async def measure(
        self, cluster: str, items: Sequence[TransferItem], *, is_dry_run: bool
    ) -> list[Space | JobFailure]:
        """Measure each volume on its node. A dry run always measures anew."""
        return await asyncio.gather(*(self._measure(cluster, item, is_dry_run=is_dry_run) for item in items))

    async def _measure(self, cluster: str, item: TransferItem, *, is_dry_run: bool) -> Space | JobFailure:
        key = (cluster, item.home_id, item.volume)
        if (planned := self._planned.take(key)) and not is_dry_run:
            return planned
        space = await self._jobs.measure(cluster, item.home_id, item.volume, is_expected=True)
        if is_dry_run and isinstance(space, Space):
            self._planned.keep(key, space)
        return space

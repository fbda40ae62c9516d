"""Measures disks with one script: as a job on a Swarm, and as a container on a plain Engine.

Work that cannot wait for a job measures only the disk of the images, over SSH.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from skep.controller.disks.sweeps import Site
from skep.controller.node_facts.facts import NodeFacts
from skep.controller.operations.node_engines import NodeEngines
from skep.controller.runs.jobs import JobDriver
from skep.model.disks.disks import DiskUse
from skep.model.docker.swarm_errors import is_out_of_space
from skep.model.doctor.doctor import NoReport, Obstacle
from skep.model.errors import NoImageError, SkepError, StaleTermError
from skep.model.json import JsonObject
from skep.model.runs.runs import Job
from skep.planner.disks.levels import Reading
from skep.planner.doctor import output
from skep.planner.doctor.requests import DISK_MOUNT, DISK_SCRIPT
from skep.ports import HostControl
from skep.system.logs import log

POLL_S = 0.2


@dataclass(frozen=True, slots=True)
class DiskGauge:
    """Measures how full the disks of nodes are. It creates no job whose image is unavailable."""

    facts: NodeFacts
    engines: NodeEngines
    hosts: HostControl | None

    async def over_ssh(self, site: Site) -> DiskUse | None:
        """The disk of a node's images, also if it is too full for a job. None if skep cannot log in as root."""
        if not (self.hosts and site.node):
            return None
        try:
            return await self.hosts.image_disk(await self.engines.login_of(site.cluster, site.node))
        except StaleTermError:
            raise
        except SkepError as error:
            log.debug("cannot measure a disk over SSH", node=site.name, error=str(error))
            return None

    async def measure(self, sites: Sequence[Site], limit_s: float) -> list[Reading]:
        """One reading for each of these nodes of one cluster. Every failure is a reading too."""
        if sites and sites[0].node:
            return await self._run_within(sites, limit_s)  # one job covers all nodes of a Swarm
        by_engine = await asyncio.gather(*(self._run_within([site], limit_s) for site in sites))
        return [reading for readings in by_engine for reading in readings]

    async def _run_within(self, sites: Sequence[Site], limit_s: float) -> list[Reading]:
        """Measure nodes of a Swarm, or one plain Engine. A timeout or an error becomes the reading of each."""
        try:
            async with asyncio.timeout(limit_s):
                return await self._on_swarm(sites) if sites[0].node else [await self._on_engine(sites[0])]
        except StaleTermError:
            raise
        except TimeoutError:
            return [NoReport(Obstacle.OTHER, f"the job did not end within {limit_s:g} s")] * len(sites)
        except SkepError as error:
            obstacle = Obstacle.NO_IMAGE if isinstance(error, NoImageError) else Obstacle.OTHER
            is_full = sites[0].node is None and is_out_of_space(str(error))  # a manager's error is not about the node
            return [NoReport(Obstacle.NO_SPACE if is_full else obstacle, str(error))] * len(sites)

    async def _on_swarm(self, sites: Sequence[Site]) -> list[Reading]:
        if not await self.facts.has_image(sites[0].cluster):
            raise NoImageError(f"neither the manager nor a registry provides the image {self.facts.image.name}")
        found = await self.facts.disks(sites[0].cluster, [site.id for site in sites])
        return [found.get(site.id, NoReport(Obstacle.ABSENT, "the node has left the Swarm")) for site in sites]

    async def _on_engine(self, site: Site) -> Reading:
        """Measure a plain Engine with a container.

        The container has a fixed name, so the next measurement removes one that a crash has left.
        """
        jobs = self.facts.jobs
        name = f"{jobs.controller}-disk"
        driver = jobs.named(site.cluster, name, site.id)
        body: JsonObject = {
            "Image": self.facts.image.name,
            "Labels": jobs.labels(name),
            "Entrypoint": ["sh", "-c", DISK_SCRIPT],
            "Healthcheck": {"Test": ["NONE"]},
            "HostConfig": {"NetworkMode": "none", "Mounts": [DISK_MOUNT], "LogConfig": {"Type": "json-file"}},
        }
        await driver.remove()
        try:
            return await self._run(driver, Job(site.cluster, body, (site.id,)))
        finally:
            with suppress(SkepError):
                await driver.remove()

    async def _run(self, driver: JobDriver, job: Job) -> Reading:
        """Run the container to its end, and parse its output."""
        await driver.prepare(job)
        await driver.create(job)
        parts = await driver.observe()
        while parts and parts[0].end is None:
            await self.facts.clock.sleep(POLL_S)
            parts = await driver.observe()
        disks = output.disks(await driver.output(parts[0], None)) if parts else None
        why = output.failure(parts[0]) if parts else None
        return disks or why or NoReport(Obstacle.OTHER, "the job has reported nothing")

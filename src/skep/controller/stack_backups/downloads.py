"""Sends a dump, a file or a folder from a stack's backup to a client.

A download stores nothing, and ends with its connection. Its only object is one job, which `sweeps.py` removes.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from random import Random

from skep.controller.runs.jobs import Jobs
from skep.controller.stack_backups.plans import StackTransferPlanner
from skep.controller.stack_backups.snapshot_reader import SnapshotReader
from skep.controller.stack_backups.sweeps import ScratchSweeper
from skep.controller.state.events import EventLog
from skep.controller.volume_backups.restic_jobs import PROBE_S
from skep.model.docker.engine import Node
from skep.model.errors import NotFoundError, RefusedError, RejectedError, SkepError, UnavailableError
from skep.model.formats.durations import time_text
from skep.model.restic.restic import Idle, JobFailure, ListSets, Order
from skep.model.spec import Key, Kind
from skep.model.stack_backups.downloads import Download, DownloadRequest, Inventory
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from skep.planner.stack_backups.downloads import other_backups, source_of
from skep.planner.volume_backups.members import CoveredStack
from skep.planner.volume_backups.reports import ID_SHOWN
from skep.planner.volume_backups.routes import why_closed
from skep.planner.volumes.sites import site_of
from skep.ports import Clock, Engine, RunsCommands, can

STARTED = "DownloadStarted"

DOWNLOADS_MAX = 4
"""The most downloads at a time. Each one's restic holds the repository's index in its node's memory."""

POLL_S = 0.25

Deliver = Callable[[Download, AsyncIterator[bytes]], Awaitable[None]]
"""Sends a download's description to the client, and then its content."""


@dataclass(frozen=True, slots=True)
class Downloads:
    """Serves `skep stack download`. `engine_of` raises SkepError for a node whose engine it cannot provide."""

    planner: StackTransferPlanner
    jobs: Jobs
    sweeper: ScratchSweeper
    engine_of: Callable[[str, Node], Awaitable[Engine]]
    events: EventLog
    clock: Clock
    rng: Random
    _slots: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(DOWNLOADS_MAX))

    async def run(self, request: DownloadRequest, deliver: Deliver) -> None:
        """Find the data, and deliver it. Unless this returns without an error, the content may be incomplete."""
        if self._slots.locked():
            raise UnavailableError(f"{DOWNLOADS_MAX} downloads are running, which is the limit. Try again later")
        async with self._slots:
            stack = await self.planner.owner_of_sets(request.stack)
            await self._send(replace(request, repository=await self._repository(request, stack)), stack, deliver)

    async def _repository(self, request: DownloadRequest, stack: CoveredStack) -> str:
        """The repository that a restore from this stack would read."""
        restore = StackTransferRequest(
            StackTransferKind.RESTORE, stack.name, request.who, repository=request.repository, source_stack=stack.name
        )
        return await self.planner.source_repository(restore, stack)

    async def _send(self, request: DownloadRequest, stack: CoveredStack, deliver: Deliver) -> None:
        node, engine = await self._choose_node(stack)
        listing = await self.planner.jobs.listing(stack.cluster, node.id, request.repository, ListSets(stack.name))
        if isinstance(listing, JobFailure):
            raise RejectedError(f"cannot read repository {request.repository}: {listing.message}")
        if not stack.services and not (listing.sets or listing.dumps):
            raise await self.planner.unknown_stack(stack.name)
        source = source_of(request, stack, listing, self.clock.wall_s())
        download = source.download
        backup = f"backup {download.backup[:ID_SHOWN]} of {time_text(download.taken)}"
        async with self._reader(stack.cluster, request.repository, node, engine) as reader:
            inventory = await reader.inventory(source.snapshot, source.path)
            if inventory is None:
                raise NotFoundError(f"{backup} does not have {download.title}. {other_backups(stack.name)}")
            # Viewers read the events, and a file's name may be private.
            data = f"files of service {request.service}" if request.path else download.title
            self.events.report(Key(Kind.STACK, stack.name), STARTED, f"{request.who} downloads {data} from {backup}")
            await self.events.flush()
            notes = (*self._newer_elsewhere(request, download), *_journal_notes(request, inventory), *download.notes)
            async with aclosing(reader.content(source.snapshot, source.path, inventory)) as content:
                await deliver(replace(download, inventory=inventory, notes=notes), content)

    def _newer_elsewhere(self, request: DownloadRequest, download: Download) -> list[str]:
        """A note if the user wants the newest backup, and another repository has that."""
        last = self.planner.records.document(request.stack).last_good
        if request.at_s or request.set_id or last is None or last.repository == request.repository:
            return []
        note = f"repository {last.repository} has a newer backup. To take it, add --from {last.repository}"
        return [note] if last.set_s > download.taken else []

    async def _choose_node(self, stack: CoveredStack) -> tuple[Node, RunsCommands]:
        """A node that takes jobs, and whose engine responds.

        Those of the volumes come first. They have restic's cache, and a repository in a folder may be only there.
        """
        observed = await self.planner.observe(stack)
        homes = [site_of(observed.data, member.volume).node for member in stack.members]
        async with self.jobs.manager(stack.cluster) as manager:
            nodes = {node.id: node for node in (*filter(None, homes), *await manager.nodes())}
        errors: list[SkepError] = []
        for node in (node for node in nodes.values() if not why_closed(node)):
            try:
                engine = await self.engine_of(stack.cluster, node)
                await engine.info()
            except (RefusedError, UnavailableError) as error:
                errors.append(error)
                continue
            if can(engine, RunsCommands):
                return node, engine
        raise errors[0] if errors else RefusedError(f"no node of cluster {stack.cluster} takes jobs")

    @asynccontextmanager
    async def _reader(
        self, cluster: str, repository: str, node: Node, engine: RunsCommands
    ) -> AsyncIterator[SnapshotReader]:
        """Start an idle job. Its removal after the block also ends any restic in it."""
        owner = f"download-{self.rng.getrandbits(48):012x}"
        order = Order(f"skep-{owner}", cluster, node.id, repository, Idle(), owner=owner)
        restic_jobs = self.planner.jobs
        with self.sweeper.sparing(cluster, owner):
            try:
                await restic_jobs.create(order)
                container = await self._container(order, node)
                yield SnapshotReader(engine, container, order, restic_jobs.repositories[repository], node.name)
            finally:
                with suppress(SkepError):  # the sweep tries again
                    await restic_jobs.remove(order)

    async def _container(self, order: Order, node: Node) -> str:
        """Wait until the job runs, and return its container's ID."""
        driver = self.jobs.named(order.cluster, order.name)
        with suppress(TimeoutError):
            async with asyncio.timeout(PROBE_S):
                while True:
                    for part in await driver.observe() or ():
                        if part.end:
                            raise RejectedError(f"restic could not start on {node.name}: {part.end.message}")
                        if part.task and part.task.state == "running":
                            return part.task.container_id
                    await self.clock.sleep(POLL_S)
        raise UnavailableError(f"restic did not start on {node.name} within {PROBE_S:g} s")


def _journal_notes(request: DownloadRequest, inventory: Inventory) -> list[str]:
    """A note for each journal of an SQLite file."""
    return [
        f"a part of this database is in {request.path}{suffix}. Open or move the file only with its {suffix} beside it"
        for suffix in inventory.journals
    ]

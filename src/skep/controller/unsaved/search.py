"""Searches running containers for data, in the first way that works on their node.

1. The node's host runs the search script, if skep can log in as root. That saves the start of a container.
2. The node's engine runs the script in a plain container.
3. If it lacks the script's image or refuses, it lists the containers' changes and files.
4. If skep cannot reach that engine, a Swarm job runs the script.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from types import MappingProxyType

from skep.controller.node_facts.facts import NodeFacts
from skep.model.databases.databases import is_within
from skep.model.docker.engine import Container, Node
from skep.model.doctor.doctor import ContainerFiles, NoReport, Obstacle
from skep.model.errors import ConflictError, NotFoundError, RejectedError, SkepError, StaleTermError
from skep.model.logs.logs import LogLine, LogOptions
from skep.model.unsaved import ListedFile
from skep.planner.doctor.mounts import HOST_SCRIPT, container_files, mounts_container, mounts_job
from skep.planner.unsaved import engine_search
from skep.planner.unsaved.reports import Unseen
from skep.planner.volumes.live_containers import LiveContainer
from skep.ports import Engine, HostControl, ReadsHosts, StreamsLogs, can

EngineOf = Callable[[str, Node], Awaitable[Engine | None]]
"""Returns a node's own engine in a cluster, or None if skep knows no way to it."""

Results = Mapping[str, ContainerFiles | None]
"""The files of containers, by ID. One that has ended has none."""

NO_RESULTS: Results = MappingProxyType({})

CONTAINER = "skep-search"

_SILENT = NoReport(Obstacle.OTHER, "there was no response in time")


@dataclass(slots=True)
class Search:
    """The results of one search so far.

    files: by container ID. One that has ended meanwhile has none.
    failures: by node ID, the reason why the last way has failed.
    unreachable: the IDs of the nodes to whose engines skep knows no way.
    """

    cluster: str
    containers: Sequence[LiveContainer]
    files: dict[str, ContainerFiles | None] = field(default_factory=dict)
    failures: dict[str, NoReport] = field(default_factory=dict)
    unreachable: set[str] = field(default_factory=set)

    def left(self, node: Node | None = None) -> list[LiveContainer]:
        """The containers without a result, on this node or on all."""
        own = (container for container in self.containers if node is None or container.node.id == node.id)
        return [container for container in own if container.id not in self.files]

    @property
    def unseen(self) -> list[Unseen]:
        nodes = [(container.service.name, container.node.id) for container in self.left()]
        return [Unseen(name, self.failures.get(id, _SILENT), id, id in self.unreachable) for name, id in nodes]

    @contextmanager
    def trying(self, *nodes: Node) -> Iterator[None]:
        """Note an error of the block for these nodes, and go on after it."""
        try:
            yield
        except StaleTermError:
            raise
        except SkepError as error:
            self.failures |= {node.id: NoReport(Obstacle.OTHER, str(error)) for node in nodes}


class FileSearch:
    """Searches containers. A node runs one search container at a time.

    `login_of` returns the `ssh://` endpoint of a cluster's node, or raises a SkepError.
    """

    def __init__(
        self,
        facts: NodeFacts,
        engine_of: EngineOf,
        login_of: Callable[[str, Node], Awaitable[str]],
        hosts: HostControl | None,
    ) -> None:
        self._login_of = login_of
        self._hosts = hosts
        self._refusing: set[str] = set()
        """The IDs of the nodes whose hosts have refused. Another try would only fill the log of their `sudo`."""
        self._facts = facts
        self._engine_of = engine_of
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def search(
        self, cluster: str, containers: Sequence[LiveContainer], limit_s: float, known: Results = NO_RESULTS
    ) -> Search:
        """Search the containers that are not `known`, for at most `limit_s`. A failure leaves them without a result."""
        search = Search(cluster, containers, dict(known))
        nodes = {container.node.id: container.node for container in search.left()}
        with suppress(TimeoutError):
            async with asyncio.timeout(limit_s):
                await asyncio.gather(*(self._through_engine(search, node) for node in nodes.values()))
                await self._by_job(search)
        return search

    async def _through_engine(self, search: Search, node: Node) -> None:
        with search.trying(node):
            if (engine := await self._engine_of(search.cluster, node)) is None:
                search.unreachable.add(node.id)
                return
            for way in (self._on_host, self._in_container):
                with search.trying(node):
                    search.files |= await way(search, node, engine) if search.left(node) else {}
            for container in search.left(node):
                search.files[container.id] = await _by_listings(engine, container.id)

    async def _on_host(self, search: Search, node: Node, engine: Engine) -> dict[str, ContainerFiles]:
        hosts = self._hosts
        if node.id in self._refusing or not can(hosts, ReadsHosts):
            return {}
        endpoint, info = await asyncio.gather(self._login_of(search.cluster, node), engine.info())
        ids = [container.id for container in search.left(node)]
        try:
            output = await hosts.read(endpoint, HOST_SCRIPT, [info.data_folder, *ids])
        except RejectedError:
            self._refusing.add(node.id)
            return {}
        return container_files([LogLine(0, stderr=False, text=text) for text in output.split("\n")]) or {}

    async def _in_container(self, search: Search, node: Node, engine: Engine) -> dict[str, ContainerFiles]:
        image = await self._facts.image_of(search.cluster)
        logs = engine if can(engine, StreamsLogs) else None
        if logs is None or await engine.image(image) is None:
            return {}
        body = mounts_container([container.id for container in search.left(node)], image)
        async with self._locks[node.id]:
            try:
                id = await engine.create_container(CONTAINER, body)
            except ConflictError:  # a search that was cut off has left it
                await engine.remove_container(CONTAINER)
                id = await engine.create_container(CONTAINER, body)
            try:
                await engine.start_container(id)
                return await _output(logs, id)
            finally:
                await engine.remove_container(id)

    async def _by_job(self, search: Search) -> None:
        """Run the job. Where its failure would only be a warning, a user does not wait for an image that is missing."""
        left = {container.id: container.node for container in search.left()}
        with search.trying(*left.values()):
            if not left:
                return
            ids = {node.id for node in left.values()}
            if ids <= search.unreachable and not await self._facts.has_image(search.cluster):
                raise NotFoundError(f"the image {self._facts.image.name} of its job is not available")
            found = await self._facts.read(search.cluster, ids, "mounts", partial(mounts_job, left), container_files)
            for id, node in left.items():
                result = found.get(node.id, {})
                if isinstance(result, NoReport):
                    search.failures[node.id] = result
                elif id in result:
                    search.files[id] = result[id]
                else:
                    search.failures[node.id] = NoReport(Obstacle.ABSENT, f"the job has not found container {id[:12]}")


async def _output(engine: StreamsLogs, container: str) -> dict[str, ContainerFiles]:
    """The script's result. It is empty if the script ends early."""
    log: list[LogLine] = []
    async with aclosing(engine.logs(container, LogOptions(follow=True))) as batches:
        async for lines in batches:
            log += lines
            if (found := container_files(log)) is not None:
                return found
    return {}


async def _by_listings(engine: Engine, id: str) -> ContainerFiles | None:
    """The files of a container, or None if it has ended."""
    container = await engine.container(id)
    if container is None or container.state not in ("running", "paused"):
        return None
    return await listed_files(engine, container)


async def listed_files(engine: Engine, container: Container) -> ContainerFiles:
    """The files of a container by its engine's listings, which is the only way for one that has ended."""
    id = container.id
    access = engine.container_files
    changes = await access.changes(id)
    layer: list[ListedFile] = []
    unread = []
    for path in engine_search.paths_to_list(changes):
        if not any(is_within(path, target) for target in engine_search.mounts_below(container, "/")):
            listing = await access.listing(id, path, engine_search.mounts_below(container, path))
            layer += listing.files
            unread += [] if listing.is_whole else [path]
    volumes = {
        mount.path: await access.listing(id, mount.path, engine_search.mounts_below(container, mount.path))
        for mount in engine_search.anonymous_mounts(container)
    }
    return engine_search.container_files(container, changes, layer, unread, volumes)

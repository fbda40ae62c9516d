"""Access to a Swarm known only by its managers' endpoints, from `Host` in a spec or from `--host`."""

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol
from urllib.parse import urlsplit

from skep.model.docker.engine import EngineInfo, Node
from skep.model.errors import NotReadyError, RejectedError, UnavailableError
from skep.model.machine import InstanceDescription
from skep.model.state import ClusterState
from skep.node_drain import MANAGERS
from skep.plugins.flavors.swarm_nodes import filters_for, nodes_of
from skep.ports import Clock, Engine, Engines

LEARN_S = 30.0
"""Refresh interval of the manager list, which provides fallbacks for the configured host."""


class SwarmIdStore(Protocol):
    """Remembers the Swarm's ID, so that the Swarm is initialised only once (semantics.md N9)."""

    def read(self) -> str:
        """Return the stored ID, or ""."""

    def write(self, cluster_id: str) -> None:
        """Store the ID. Empty means that the Swarm was deleted and a new one may be initialised."""


class NullSwarmIdStore:
    """Stores nothing. For callers that never initialise a Swarm."""

    def read(self) -> str:
        return ""

    def write(self, cluster_id: str) -> None:
        return None

    def __str__(self) -> str:
        return "nothing"


class SwarmIdFile:
    """Stores the ID in a file. It survives a process crash, but not a disk crash."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def __str__(self) -> str:
        return str(self._path)

    def read(self) -> str:
        try:
            return self._path.read_text(encoding="utf-8").strip()
        except FileNotFoundError:
            return ""
        except OSError as error:
            raise UnavailableError(f"cannot read the Swarm ID from {self._path}: {error.strerror}") from error

    def write(self, cluster_id: str) -> None:
        if cluster_id == self.read() and (cluster_id or self._path.exists()):
            return
        fresh = self._path.with_name(f".{self._path.name}.{os.getpid()}")
        try:
            self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            fresh.write_text(f"{cluster_id}\n", encoding="utf-8")
            fresh.replace(self._path)
        except OSError as error:
            raise UnavailableError(f"cannot write the Swarm ID to {self._path}: {error.strerror}") from error


@dataclass
class Hosts:
    """Manager endpoints, both configured and learned from the Swarm (semantics.md N8). `last` worked most recently."""

    given: tuple[str, ...]
    learned: tuple[str, ...] = ()
    last: str = ""
    trusted: bool = False
    """The last endpoint answered the last request for the node list."""
    learned_at_s: float = float("-inf")

    def all(self) -> tuple[str, ...]:
        """Return unique endpoints, the last working one first, because each dead endpoint costs a timeout."""
        return tuple(filter(None, dict.fromkeys((self.last, *self.given, *self.learned))))


class HostCluster:
    """Reaches a single Swarm by trying its managers' endpoints in turn. Implements ports.Clusters.

    Cluster names are ignored. `bootstrap` is the logical ID, if any, that may initialise the Swarm. `seen` stores the
    Swarm's ID, so that a Swarm that has disappeared is not initialised again.
    """

    def __init__(
        self,
        engines: Engines,
        hosts: Sequence[str] | Hosts,
        clock: Clock,
        bootstrap: str = "",
        seen: SwarmIdStore | None = None,
    ) -> None:
        self._engines = engines
        self._hosts = hosts if isinstance(hosts, Hosts) else Hosts(tuple(hosts))
        self._clock = clock
        self._bootstrap = bootstrap
        self._seen = seen or NullSwarmIdStore()

    def with_bootstrap(self, logical_id: str) -> "HostCluster":
        """Return the same cluster, with this member allowed to initialise it."""
        return HostCluster(self._engines, self._hosts, self._clock, logical_id, self._seen)

    async def state(self, name: str) -> ClusterState:
        """Return the Swarm's ID, which is empty before it is initialised, and store it.

        Raise UnavailableError if no engine responds, unless the Swarm is yet to be initialised. Raise NotReadyError if
        the stored Swarm is no longer found.
        """
        try:
            id = (await self._best_info()).cluster_id
        except UnavailableError:
            if not self._bootstrap or self._seen.read():
                raise
            id = ""
        if id:
            self._seen.write(id)
        elif seen := self._seen.read():
            raise NotReadyError(
                f"Swarm {seen} is no longer found at {self._given_endpoints()}. Restore its managers. If the Swarm is "
                f"permanently lost, remove {self._seen} to initialise a new one"
            )
        elif self._bootstrap:
            self._seen.write("")  # check that the ID can be stored before initialising a Swarm
        return ClusterState(name, id=id, bootstrap=self._bootstrap)

    def joined_by(self, group: str) -> str:
        """Return "", because the only cluster has no name."""
        return ""

    async def manager(self, name: str) -> Engine:
        """Return the first engine that is a working manager.

        Raise NotReadyError if there is none, and UnavailableError if no engine responds.
        """
        found: list[str] = []
        for engine in self._all():
            with suppress(UnavailableError):
                info = await engine.info()
                if info.control:
                    self._hosts.last = engine.endpoint
                    await self._learn_if_due(engine)
                    return engine
                reason = info.error or f"its Swarm is {info.swarm_state}"
                found.append(f"{engine.endpoint}: {reason}")
        if not found:
            await self._best_info()  # raises the error of the first engine
        raise NotReadyError(f"found no manager with a quorum at {self._given_endpoints()}: {'; '.join(found)}")

    async def nodes(self) -> Sequence[Node]:
        """List all nodes. Searches for a manager only if the previous one fails. Raises like `manager`."""
        if self._hosts.trusted:
            self._hosts.trusted = False
            with suppress(UnavailableError, RejectedError):
                return await self._nodes_at(self._engines.engine(self._hosts.last))
        return await self._nodes_at(await self.manager(""))

    async def _nodes_at(self, manager: Engine) -> Sequence[Node]:
        nodes = await manager.nodes()
        self._learn(manager, nodes)
        self._hosts.trusted = True
        return nodes

    async def ends_with(self, instance: InstanceDescription) -> bool:
        """Whether the machine is the last manager, and the Swarm may end with it.

        Raise RejectedError while other nodes still need it. Raise NotReadyError if no other manager's engine is
        reachable, because the removal could not be confirmed.
        """
        try:
            manager = await self.manager("")
        except NotReadyError:
            return False
        own = {node.id for node in nodes_of(instance, await manager.nodes(filters_for(instance)))}
        nodes = await manager.nodes(MANAGERS)
        self._learn(manager, nodes)
        managers = {node.id for node in nodes if node.role == "manager"}
        if managers and managers <= own:
            _refuse_if_any_ready([node for node in await manager.nodes() if node.id not in own])
            return True
        if managers & own and not await self._has_other_manager(own):
            raise NotReadyError(
                f"cannot remove the only manager that is reachable through {self._given_endpoints()}: "
                "name another manager's engine in --host or Host"
            )
        return False

    async def _has_other_manager(self, leaving: set[str]) -> bool:
        for engine in self._all():
            with suppress(UnavailableError):
                info = await engine.info()
                if info.control and info.node_id not in leaving:
                    return True
        return False

    def forget(self) -> None:
        """Record that the Swarm was deleted on purpose."""
        self._seen.write("")

    def _all(self) -> list[Engine]:
        return [self._engines.engine(endpoint) for endpoint in self._hosts.all()]

    async def _best_info(self) -> EngineInfo:
        """Return an engine's info, preferring Swarm members. If no engine responds, raise the first error."""
        answers: list[EngineInfo] = []
        errors: list[UnavailableError] = []
        for engine in self._all():
            try:
                info = await engine.info()
            except UnavailableError as error:
                errors.append(error)
                continue
            if info.cluster_id:
                return info
            answers.append(info)
        if not answers:
            raise errors[0]
        return answers[0]

    async def _learn_if_due(self, engine: Engine) -> None:
        if self._clock.monotonic_s() >= self._hosts.learned_at_s + LEARN_S:
            self._learn(engine, await engine.nodes(MANAGERS))

    def _learn(self, engine: Engine, nodes: Sequence[Node]) -> None:
        """Guess the managers' endpoints from their addresses and this engine's scheme and port."""
        managers = [node for node in nodes if node.role == "manager"] if urlsplit(engine.endpoint).port else []
        self._hosts.learned = tuple(filter(None, (_endpoint_of(engine.endpoint, node) for node in managers)))
        self._hosts.learned_at_s = self._clock.monotonic_s()

    def _given_endpoints(self) -> str:
        return " and ".join(self._hosts.given)


def _refuse_if_any_ready(others: Sequence[Node]) -> None:
    ready = [node.hostname for node in others if node.state == "ready"]
    if ready:
        raise RejectedError(
            f"this is the last manager, and the Swarm has other nodes that are ready ({', '.join(ready)}): "
            "remove those first"
        )


def _endpoint_of(endpoint: str, node: Node) -> str:
    """Return another manager's endpoint, or "" if its address is unknown."""
    host = node.manager_addr.rpartition(":")[0] or node.addr
    parts = urlsplit(endpoint)
    return f"{parts.scheme}://{host}:{parts.port}" if host else ""

"""Simulated engines whose nodes have CPU and memory, and whose containers have logs and shells."""

from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from dataclasses import replace

from skep.controller.operations.node_engines import Replica
from skep.controller.unsaved.search import CONTAINER as SEARCH_CONTAINER
from skep.model.docker.engine import Compute, Container, Node, Task, UseCounters
from skep.model.docker.exec import ExecRequest
from skep.model.json import JsonObject
from skep.model.logs.logs import SECOND_NS, LogLine, LogOptions
from tests.fakes.engine_calls import Filters
from tests.fakes.logs import EPOCH_NS, LogCluster, LoggingContainer
from tests.fakes.process import EchoProcess
from tests.sim.container_hosts import AloneEngine
from tests.sim.world import World

FIRST_LINE = "listening on :8080"
_STARTED = ("running", "complete", "failed")
NODE_CAPACITY, CONTAINER_USE = Compute(2 * 10**9, 2 << 30), Compute(2 * 10**8, 200 << 20)


class ConsoleEngines:
    """Implements ports.Engines. `processes` lists every exec, and `make_process` creates the next one."""

    def __init__(self, world: World) -> None:
        self.world, self.logs = world, LogCluster()
        self.processes: list[EchoProcess] = []
        self.uses: dict[str, Compute] = {}
        """By container, if it differs from CONTAINER_USE."""
        self.counted: dict[str, tuple[float, int]] = {}
        """The time and the CPU counter of each container's last reading."""
        self.searches: set[str] = set()
        """The containers that search for data outside volumes. They have no console."""
        self.make_process: Callable[[ExecRequest], EchoProcess] = EchoProcess

    def engine(self, endpoint: str) -> "ConsoleEngine":
        return ConsoleEngine(self, endpoint)

    def log_of(self, container: str) -> LoggingContainer:
        """Each log starts with FIRST_LINE."""
        if container not in self.logs.containers:
            self.logs.containers[container] = LoggingContainer(Replica("", "", container, "running", "", 0))
            self.write(container, FIRST_LINE)
        return self.logs.containers[container]

    def write(self, container: str, text: str, stderr: bool = False) -> None:
        self.log_of(container).write(text, self.world.kernel.clock.wall_s() - EPOCH_NS / SECOND_NS, stderr)


class ConsoleEngine(AloneEngine):
    def __init__(self, engines: ConsoleEngines, endpoint: str) -> None:
        super().__init__(engines.world, endpoint)
        self._engines = engines

    async def nodes(self, filters: Filters | None = None) -> Sequence[Node]:
        return [replace(node, capacity=NODE_CAPACITY) for node in await super().nodes(filters)]

    async def tasks(self, filters: Filters) -> Sequence[Task]:
        """An exited run keeps its container and log, as on a real Swarm."""
        tasks = await super().tasks(filters)
        return [replace(one, container_id=one.id) if one.run and one.state in _STARTED else one for one in tasks]

    async def containers(self, labels: Mapping[str, str]) -> Sequence[Container]:
        """A full listing also has the containers of tasks."""
        listed = await super().containers(labels)
        host = await self._reach()
        tasks = self._engines.world.probes.files.containers.values()
        ids = {task.id for task in tasks if task.host is host and task.exists and not labels}
        ids -= {container.id for container in listed}
        return [*listed, *(Container(id, id, "", "running", {}, 0.0) for id in sorted(ids))]

    async def create_container(self, name: str, body: JsonObject) -> str:
        id = await super().create_container(name, body)
        if name == SEARCH_CONTAINER:
            self._engines.searches.add(id)
        return id

    async def container_use(self, container: str) -> Compute:
        return self._engines.uses.get(container, CONTAINER_USE)

    async def container_counters(self, container: str) -> UseCounters:
        use = await self.container_use(container)
        now_s = self._engines.world.kernel.clock.monotonic_s()
        read_s, cpu_ns = self._engines.counted.get(container, (now_s - 1, 0))
        cpu_ns += round(use.nano_cpus * (now_s - read_s))
        self._engines.counted[container] = now_s, cpu_ns
        return UseCounters(cpu_ns, use.memory_bytes)

    def logs(self, id: str, options: LogOptions, *, task: bool = False) -> AsyncGenerator[list[LogLine]]:
        if id in self._engines.world.restic.logs or id in self._engines.searches:
            return super().logs(id, options, task=task)
        self._engines.log_of(id)
        return self._engines.logs.logs(id, options)

    def exec(self, container: str, request: ExecRequest) -> EchoProcess:
        self._engines.processes.append(self._engines.make_process(request))
        return self._engines.processes[-1]


class RecordingProcess(EchoProcess):
    """Collects its input instead of echoing it. The test supplies the output."""

    def __init__(self, request: ExecRequest) -> None:
        super().__init__(request)
        self.input = b""

    async def write(self, data: bytes) -> None:
        self.input += data

    async def print(self, text: str) -> None:
        await super().write(text.encode())

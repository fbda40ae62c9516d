"""A cluster of one node with restic's jobs, simulated or real, and what the checks of those jobs need of it."""

import mmap
import secrets
import shutil
import subprocess
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager
from dataclasses import replace
from pathlib import Path
from random import Random

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.runs.helper_image import HelperImage
from skep.controller.runs.jobs import Jobs
from skep.controller.state.leader_store import LeaderStore
from skep.controller.state.site_pause import SitePause
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.docker.engine import DockerEngines
from skep.docker.node_image import build_restic_image
from skep.model.docker.engine import StaticCluster
from skep.model.docker.images import alias
from skep.model.restic.restic import (
    HELPER_IMAGE,
    Action,
    Cause,
    Done,
    Init,
    JobFailure,
    JobState,
    Listing,
    Order,
    Outcome,
    Repository,
    Snapshot,
)
from skep.ports import Clock, Engines
from skep.store.memory import MemoryStore
from skep.system.clock import SystemClock
from tests.contract.engine_bed import WITHIN_S, name
from tests.engines.host import NAME_SERVER, HostEngine, host_engine
from tests.engines.restic import PASSWORD, RestServer, programs, rest_server, without_packs
from tests.engines.restic_keys import CHEAP, create_repository
from tests.fakes.restic import Content, SimSnapshot
from tests.sim.loop import SimClock
from tests.sim.world import World

CLUSTER = "prod"


class Bed(ABC):
    """Each check gets the new repository `offsite`. `wrong` is the same with another password, and `cut` is dead."""

    def __init__(self, engines: Engines, endpoint: str, clock: Clock, image: str, server: str, keys: Path) -> None:
        self.engine, self.clock, self.repositories = engines.engine(endpoint), clock, dict[str, Repository]()
        self._static = StaticClusters([StaticCluster(CLUSTER, (endpoint,))], engines, clock, lambda _: None)
        self._clusters = ClusterRegistry(MemoryStore(), engines, clock, lambda _: None, self._static)
        self._image, self._server, self.keys = image, server, keys
        self.node, self.path, self.is_swarm = "", "", False
        self.restart()

    def restart(self) -> None:
        """Forget all that a server has in memory."""
        store = LeaderStore(MemoryStore())
        image, pause = HelperImage(store, self._image), SitePause(store, self.clock)
        self.jobs = ResticJobs(
            Jobs(self._clusters, self._static, "skep"), self.repositories, image, pause, self.clock, Random(0)
        )

    async def begin(self) -> None:
        self.path, node_id = name(), (await self.engine.info()).node_id
        self.node, self.is_swarm = node_id or (await self._static.snapshot(CLUSTER)).engines[0].source, bool(node_id)
        self.add("offsite", f"{self._server}/{self.path}")
        self.add("wrong", f"{self._server}/{self.path}", RESTIC_PASSWORD_FILE="other")
        self.add("cut", f"{self._server}1/{self.path}")

    async def create_repository(self) -> None:
        """Create `offsite`, unless it exists."""
        assert await self.run(Init()) == Done()

    def add(self, repository: str, url: str, **more: str) -> None:
        """`more` has the names of secrets, which are also the files in `keys`."""
        named = {"RESTIC_PASSWORD_FILE": "password", **more}
        files = {variable: str(self.keys / one) for variable, one in named.items()}
        self.repositories[repository] = Repository(repository, url, named, files)

    def order(self, action: Action, repository: str = "offsite", lane: str = "") -> Order:
        return Order(name(), CLUSTER, self.node, repository, action, lane)

    async def run(self, action: Action, repository: str = "offsite", lane: str = "") -> Outcome:
        return await self.jobs.run(self.order(action, repository, lane), WITHIN_S)

    async def until(self, order: Order, condition: Callable[[JobState], object]) -> JobState:
        until_s = self.clock.monotonic_s() + WITHIN_S
        while not ((state := await self.jobs.observe(order)) and condition(state)):
            assert self.clock.monotonic_s() < until_s, state
            assert not (state and state.outcome), state
            await self.clock.sleep(0.2)
        return state

    async def stop(self, order: Order) -> None:
        until_s = self.clock.monotonic_s() + WITHIN_S
        while not await self.jobs.stop(order):
            assert self.clock.monotonic_s() < until_s
            await self.clock.sleep(0.2)

    @abstractmethod
    def write(self, volume: str, row: str) -> None:
        """Add a row, and create the volume if it is missing."""

    @abstractmethod
    def write_mapped(self, volume: str, row: str) -> None:
        """Like `write`, but it changes no time and no size. A volume takes only one kind of write."""

    @abstractmethod
    def rows(self, volume: str) -> list[str] | None:
        """None if the volume does not exist."""

    @abstractmethod
    def make_endless(self, volume: str) -> None:
        """Create a volume whose backup takes longer than any check."""

    @abstractmethod
    def make_tiny(self, volume: str) -> None:
        """Create a volume that has no room for two rows."""

    @abstractmethod
    def signal(self, order: Order, signal: str) -> None:
        """KILL a job, or STOP it so that it keeps its lock and uses no processor."""

    @abstractmethod
    def save_foreign(self, volume: str, cluster: str, *tags: str) -> None:
        """Add a snapshot of the volume's path, as another cluster or a user would."""

    @abstractmethod
    def make_postgres(self, volume: str, major: str) -> None:
        """Give a volume the data folder of this version of PostgreSQL."""

    @abstractmethod
    def make_empty(self, volume: str) -> None: ...

    @abstractmethod
    def without_writes(self) -> AbstractContextManager[None]:
        """Fail if a job writes to the repository, even a lock."""

    @abstractmethod
    def without_packs(self, kind: str) -> AbstractContextManager[None]:
        """Take the packs of `data` or of `tree` away."""

    @abstractmethod
    def damage(self) -> None: ...

    @abstractmethod
    def empty(self) -> None:
        """Delete all files of the repository."""


def cause(outcome: Outcome | None) -> Cause:
    assert isinstance(outcome, JobFailure), outcome
    return outcome.cause


def saved(outcome: Outcome | None) -> Snapshot:
    assert isinstance(outcome, Snapshot), outcome
    return outcome


def listed(outcome: Outcome) -> tuple[Snapshot, ...]:
    assert isinstance(outcome, Listing), outcome
    return outcome.snapshots


async def new_volume(bed: Bed) -> str:
    """A volume with one row, and a repository for it."""
    await bed.create_repository()
    bed.write(volume := name(), "one")
    return volume


class SimBed(Bed):
    def __init__(self, world: World) -> None:
        self.world, self.restic, self.host = world, world.restic, world.add_engine("node")
        server = "rest:http://backups.test:800"
        super().__init__(world.engines, "sim://node", world.kernel.clock, HELPER_IMAGE, server, Path("/etc"))

    async def begin(self) -> None:
        await super().begin()
        self.repository = self.restic.repositories[self.repositories["offsite"].url]
        self.restic.repositories[self.repositories["cut"].url].cut = True

    def write(self, volume: str, row: str) -> None:
        self.restic.write(self.host, volume, row)

    def write_mapped(self, volume: str, row: str) -> None:
        self.restic.write(self.host, volume, row, mapped=True)

    def rows(self, volume: str) -> list[str] | None:
        content = self.restic.content(self.host, volume)
        return None if content is None else sorted(map(str, content.rows))

    def make_endless(self, volume: str) -> None:
        self.restic.put(self.host, volume, Content(size_bytes=2**40))
        self.restic.pass_s = 3600

    def make_tiny(self, volume: str) -> None:
        self.restic.free_bytes[self.host.name] = 0

    def signal(self, order: Order, signal: str) -> None:
        if signal == "KILL" and self.host.swarm:
            self.host.swarm.services.kill(self.host.swarm.services.named(order.name).tasks[0].container_id)
        elif signal == "KILL":
            self.host.end(next(one for one in self.host.containers.values() if one.shown.name == order.name))

    def save_foreign(self, volume: str, cluster: str, *tags: str) -> None:
        id, now_s = secrets.token_hex(32), self.clock.wall_s()
        self.repository.snapshots.append(SimSnapshot(id, cluster, f"/volumes/{volume}", tags, now_s, Content()))

    def make_postgres(self, volume: str, major: str) -> None:
        self.restic.put(self.host, volume, Content(("row",), 1, major=major))

    def make_empty(self, volume: str) -> None:
        self.restic.put(self.host, volume, Content())

    @contextmanager
    def without_writes(self) -> Iterator[None]:
        self.repository.read_only = True
        yield
        self.repository.read_only = False

    @contextmanager
    def without_packs(self, kind: str) -> Iterator[None]:
        if kind == "data":
            self.damage()
        else:
            self.repository.lost_trees = {snapshot.id for snapshot in self.repository.snapshots}
        yield
        self.repository.lost_rows, self.repository.lost_trees = set(), set()

    def damage(self) -> None:
        self.repository.lost_rows.add("one")

    def empty(self) -> None:
        self.repository.empty()


async def sim_bed(kind: str) -> SimBed:
    bed = SimBed(World(SimClock(), Random(1)))
    if kind == "swarm":
        await bed.engine.init_swarm(bed.host.address)
        for secret in ("password", "other"):
            await bed.engine.create_data("secret", {"Name": secret}, secret.encode())
    await bed.begin()
    return bed


class RealBed(Bed):
    """A row is a file, or a word in the file `mapped`."""

    def __init__(self, engines: Engines, host: HostEngine, image: str, server: RestServer) -> None:
        self.host, self.server, self._maps = host, server, dict[str, mmap.mmap]()
        super().__init__(engines, host.endpoint, SystemClock(), image, server.url, host.folder / "keys")

    def add_secret(self, secret: str, content: str) -> None:
        self.keys.mkdir(exist_ok=True)
        (self.keys / secret).touch(0o600)
        (self.keys / secret).write_text(content)
        if self.host.docker("info", "--format", "{{.Swarm.NodeID}}"):
            self.host.docker("secret", "create", secret, str(self.keys / secret))

    async def create_repository(self) -> None:
        """A key of restic's own would take much of each job's time."""
        if not (folder := self.server.folder / self.path).exists():
            create_repository(folder, PASSWORD, CHEAP)

    def folder(self, volume: str) -> Path:
        return self.host.folder / "d/volumes" / volume / "_data"

    def write(self, volume: str, row: str) -> None:
        self.host.docker("volume", "create", volume)
        (self.folder(volume) / row).write_text(row)

    def write_mapped(self, volume: str, row: str) -> None:
        """Only a write to a clean page sets the times. Docker syncs the disk often, so the volume lies in memory."""
        path = self.folder(volume) / "mapped"
        if volume not in self._maps:
            self.host.docker("volume", "create", volume)
            subprocess.run(["mount", "-t", "tmpfs", "tmpfs", path.parent], check=True)
            path.write_bytes(b" " * 4096)
            with path.open("r+b") as file:
                self._maps[volume] = mmap.mmap(file.fileno(), 0)
            self._maps[volume].write(b" ")
        before = path.stat().st_ctime_ns
        self._maps[volume].write(f" {row}".encode())
        assert path.stat().st_ctime_ns == before

    def rows(self, volume: str) -> list[str] | None:
        if not self.folder(volume).exists():
            return None
        return sorted(row for file in self.folder(volume).iterdir() for row in file.read_text().split())

    def make_endless(self, volume: str) -> None:
        self.host.docker("volume", "create", volume)
        with (self.folder(volume) / "holes").open("wb") as file:
            file.truncate(2**40)

    def make_tiny(self, volume: str) -> None:
        self.host.docker("volume", "create", "-o", "type=tmpfs", "-o", "device=tmpfs", "-o", "o=size=4k", volume)

    def signal(self, order: Order, signal: str) -> None:
        container = self.host.docker("ps", "--quiet", "--filter", f"label=skep.run={order.name}")
        self.host.docker("kill" if signal == "KILL" else "pause", container)

    def save_foreign(self, volume: str, cluster: str, *tags: str) -> None:
        self.host.docker(
            *("run", "--rm", "--env", f"RESTIC_PASSWORD={PASSWORD}", "--volume", f"{volume}:/volumes/{volume}"),
            *(self._image, "--repo", self.repositories["offsite"].url, "backup", f"/volumes/{volume}"),
            *("--host", cluster, "--tag", ",".join(tags)),
        )

    def make_postgres(self, volume: str, major: str) -> None:
        data = self.folder(volume) / "my data/docker"
        (data / "global").mkdir(parents=True)
        (data / "PG_VERSION").write_text(f"{major}\n")

    def make_empty(self, volume: str) -> None:
        self.host.docker("volume", "create", volume)

    @contextmanager
    def without_writes(self) -> Iterator[None]:
        def times() -> dict[Path, int]:
            return {path: path.stat().st_mtime_ns for path in (self.server.folder / self.path).rglob("*")}

        before = times()
        yield
        assert times() == before

    def without_packs(self, kind: str) -> AbstractContextManager[None]:
        return without_packs(self.server.folder / self.path, kind)

    def damage(self) -> None:
        next((self.server.folder / self.path / "data").glob("*/*")).unlink()

    def empty(self) -> None:
        shutil.rmtree(self.server.folder / self.path)

    def on_network(self, network: str, url: str) -> None:
        self.repositories["offsite"] = replace(self.repositories["offsite"], url=url, network=network)


@asynccontextmanager
async def real_bed(kind: str) -> AsyncIterator[RealBed]:
    engines = DockerEngines()
    with host_engine() as host, rest_server(host, host.folder / "repositories", port=800) as server:
        try:
            image = await build_restic_image(engines.engine(host.endpoint), str(programs()))
            if kind == "swarm":
                host.docker("swarm", "init", "--advertise-addr", NAME_SERVER)
                host.docker("tag", image, alias(image))
            bed = RealBed(engines, host, image, server)
            bed.add_secret("password", f"{PASSWORD}\n")
            bed.add_secret("other", "another password")
            yield bed
        finally:
            if kind == "swarm":
                await engines.engine(host.endpoint).leave_swarm()
            await engines.close()

"""The changes that users make in a run of several servers, and how many members these may start."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from random import Random
from typing import Any

from skep.model.leadership import Home
from skep.ports import Versioned
from skep.specs.stack import request_text
from skep.store.documents import decode
from tests.sim import stack_files
from tests.sim.arrival import wrong_in
from tests.sim.container_watch import wrong_in_containers
from tests.sim.controller import managers, texts, workers, workload
from tests.sim.servers import HOST_TAG
from tests.sim.world import World

IMAGES = ("web:1", "web:2")
MACHINES, CONTAINERS = "machines", "containers"


@dataclass(frozen=True)
class Wish:
    """A file to apply or delete. `keys` are the objects that it deletes."""

    text: str
    keys: tuple[str, ...] = ()

    @property
    def is_deletion(self) -> bool:
        return bool(self.keys)


class Wishes:
    """`allowed` counts the machines and containers that the changes so far may start."""

    awaits_first = False
    """Whether users wait for their first wish before they make a change."""

    def __init__(self, world: World, rng: Random) -> None:
        self.world, self.rng = world, rng
        self.documents: dict[str, Any] = {}
        self.allowed: Counter[str] = Counter()
        self._containers: set[str] = set()
        world.watch(self._count)

    def first(self) -> Wish:
        raise NotImplementedError

    def changed(self) -> Wish:
        raise NotImplementedError

    def wrong(self) -> str:
        """How the world differs from the wishes, or ""."""
        return wrong_in(self.world, self.documents)

    def home(self, stored: Mapping[str, Versioned]) -> str:
        """The server that must lead in the end, or ""."""
        return ""

    def made(self) -> Counter[str]:
        self._count("", by_us=False)
        return Counter({MACHINES: self.world._machines._counter, CONTAINERS: len(self._containers)})

    def made_by(self, call: str) -> str:
        """A late creation may bring back a member that has been removed since. skep removes it again."""
        return MACHINES if call in ("boot", "provision") else ""

    def _count(self, what: str, by_us: bool) -> None:
        self._containers |= {task.id for swarm in self.world.swarms() for task in swarm.services.tasks()}
        hosts = self.world.alone.values()
        self._containers |= {
            id for host in hosts for id, one in host.containers.items() if one.shown.state == "running"
        }

    def _swarm(self, manager_count: int, worker_count: int) -> list[dict[str, Any]]:
        self.allowed[MACHINES] += manager_count + worker_count
        self.documents |= {"managers": managers(manager_count), "workers": workers(worker_count)}
        return list(self.documents.values())

    def _workload(self, name: str, count: int, image: str) -> dict[str, Any]:
        """A new image may replace all replicas, and on a Swarm those that the scaling removes too."""
        before = self.documents.get(name, {"Image": image, "Count": 0})
        is_release = before["Image"] != image
        self.allowed[CONTAINERS] += max(count, before["Count"]) if is_release else max(0, count - before["Count"])
        self.documents[name] = workload(name, count, image)
        return self.documents[name]

    def _other_workload(self) -> Wish:
        """Create, change or delete `web`. Nobody changes the workload `still`."""
        if "web" in self.documents and self.rng.random() < 0.4:
            return Wish(texts([self.documents.pop("web")]), ("workload/web",))
        return Wish(texts([self._workload("web", self.rng.randint(1, 3), self.rng.choice(IMAGES))]))


class Services(Wishes):
    """Workloads on a Swarm."""

    def first(self) -> Wish:
        return Wish(texts([*self._swarm(1, 0), self._workload("still", 1, IMAGES[0])]))

    def changed(self) -> Wish:
        return self._other_workload()


class Containers(Wishes):
    """Workloads on plain Engines."""

    def __init__(self, world: World, rng: Random) -> None:
        super().__init__(world, rng)
        for name in ("e1", "e2"):
            world.add_engine(name, *IMAGES)

    def first(self) -> Wish:
        return Wish(texts([self._workload("still", 1, IMAGES[0]), self._workload("web", 2, IMAGES[0])]))

    def changed(self) -> Wish:
        return self._other_workload()

    def _workload(self, name: str, count: int, image: str) -> dict[str, Any]:
        """During a release, missing replicas may first be created from the last complete template."""
        self.allowed[CONTAINERS] += max(0, count - self.documents.get(name, {"Count": count})["Count"])
        return super()._workload(name, count, image)

    def wrong(self) -> str:
        wanted = {name: (one["Count"], one["Image"]) for name, one in self.documents.items()}
        return wrong_in_containers(self.world, wanted)


class Machines(Wishes):
    """The groups of a Swarm are scaled, replaced and deleted."""

    plugin = "instance-sim"

    def first(self) -> Wish:
        return self._wish(*self._swarm(self.rng.choice([1, 1, 3]), 1))

    def changed(self) -> Wish:
        choice = self.rng.random()
        if choice < 0.2:
            before = len(self.documents["managers"]["Properties"]["Allocation"]["LogicalIDs"])
            self.allowed[MACHINES] += 2 if before == 1 else 0
            self.documents["managers"] = managers(3 if before == 1 else 1)
            return self._wish(self.documents["managers"])
        old = self.documents.pop("workers", None)
        if old and choice < 0.5:
            return Wish(texts([old]), ("group/workers",))
        new: Any = workers(self.rng.randint(0, 2), **({"Note": "new"} if self.rng.random() < 0.3 else {}))
        self.documents["workers"] = new
        wish, size = self._wish(new), new["Properties"]["Allocation"]["Size"]
        is_scaled = old and old["Properties"]["Instance"] == new["Properties"]["Instance"]
        self.allowed[MACHINES] += max(0, size - old["Properties"]["Allocation"]["Size"]) if is_scaled else size
        return wish

    def _wish(self, *groups: dict[str, Any]) -> Wish:
        for group in groups:
            group["Properties"]["Instance"]["Plugin"] = self.plugin
        return Wish(texts(groups))


class MachinesOnOneHost(Machines):
    """The same, with a plugin that sees only the machines of its own host."""

    plugin = "instance-host"

    def __init__(self, world: World, rng: Random) -> None:
        super().__init__(world, rng)
        world.watch(self._on_one_host)

    def _on_one_host(self, what: str, by_us: bool) -> str | None:
        hosts = {machine.spec.tags[HOST_TAG] for machine in self.world.machines.values()}
        return "the Swarm has machines on several hosts" if len(hosts) > 1 else None

    def home(self, stored: Mapping[str, Versioned]) -> str:
        return next(decode(Home, one.value).host.name for key, one in stored.items() if key.startswith("home/"))


class Stack(Wishes):
    """A stack with a network and a config. Without its Swarm, the config's content would wait in memory."""

    awaits_first = True

    def __init__(self, world: World, rng: Random) -> None:
        super().__init__(world, rng)
        self._deployed: tuple[str, bytes] | None = None

    def first(self) -> Wish:
        return Wish(texts(self._swarm(1, 0)))

    def changed(self) -> Wish:
        before, self._deployed = self._deployed, (self.rng.choice(IMAGES), self.rng.choice([b"one", b"two"]))
        image, site = self._deployed
        text = request_text(stack_files.shop(stack_files.with_config("web", image), site=site))
        if before and self.rng.random() < 0.3:
            self._deployed = None
            del self.documents["shop_web"]
            return Wish(text, ("stack/shop",))
        self.allowed[CONTAINERS] += self._deployed != before
        self.documents["shop_web"] = {"Count": 1}
        return Wish(text)

    def wrong(self) -> str:
        if wrong := super().wrong():
            return wrong
        [swarm] = self.world.swarms()
        if self._deployed is None:
            return f"{sorted(swarm.objects.all)} are left" if swarm.objects.all else ""
        container = swarm.services.named("shop_web").spec["TaskTemplate"]["ContainerSpec"]
        found = container["Image"].rpartition("/")[2], swarm.objects.contents[container["Configs"][0]["ConfigID"]]
        return "" if found == self._deployed else f"shop_web runs {found}, not {self._deployed}"


KINDS = (Services, Containers, Machines, MachinesOnOneHost, Stack)

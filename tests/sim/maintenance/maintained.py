"""Five hosts under maintenance, with a web service and a pinned database, and the rules that every round must keep."""

from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

from skep.controller.control_plane import ControlPlane
from skep.controller.maintenance.rounds import Rounds
from skep.model.maintenance import Round, RoundRequest, RoundState, RoundStep, Work
from skep.model.restic.restic import HELPER_IMAGE
from skep.model.spec import StackSpec
from skep.model.views.overview import Attention, ProblemView
from skep.model.views.views import Caller
from skep.specs.compose.host import Host
from skep.specs.compose.reader import read_stack
from tests.fakes.host_control import System
from tests.fakes.swarm import SimNode
from tests.sim.loop import run
from tests.sim.own_hosts import A, B, C, D, E, managers, new_site, workers
from tests.sim.stack_files import request

COMMAND = "PASSWORD=hunter2hunter2 apt-get -y dist-upgrade"
PATCH = Work(COMMAND, "always")
ANN, BOB = Caller("ann"), Caller("bob", "a new disk")
HOSTS = (A, B, C, D, E)

WEB = {"Name": "web", "Image": "web:1", "Count": 5, "HealthCheck": {"Test": ["CMD", "true"]}}
DB = {
    "Name": "db",
    "Image": "web:1",
    "Count": 1,
    "Constraints": ["node.role==worker"],
    "Mounts": [{"Source": "data", "Target": "/data"}],
}


class Fleet:
    """`lowest` is the fewest replicas of web that have run. `may_be_out` are hosts that the test itself takes out."""

    def __init__(self, seed: int = 1) -> None:
        self.site = new_site(docker=True, seed=seed)
        self.sim, self.clock = self.site.sim, self.site.sim.clock
        self.systems: dict[str, System] = self.sim.systems
        self.lowest, self.may_be_out, self.order = 0, set[str](), list[str]()
        for host in self.site.hosts.values():
            host.engine.images["web:2"] = "sha256:2"
            host.engine.images[HELPER_IMAGE] = "sha256:3"

    async def open(self, *documents: object) -> None:
        await self.begin()
        await self.site.apply(*(documents or (managers(A, B, C), workers(D, E))))
        await self.sim.converged(300)
        await self.site.apply(WEB, DB)
        await self.sim.converged(300)
        await self.clock.sleep(10)
        self.lowest = WEB["Count"]
        self.sim.world.watch(self._watch)

    async def deploy(self, stack: str, text: str) -> None:
        files = {"/stack.yml": text.encode(), "/.env": b""}
        contents = read_stack(["/stack.yml"], stack, Host(files.__getitem__, {}, "/")).contents
        await self.core.commands.apply(request(StackSpec(stack, contents)), ANN)
        await self.sim.converged(300)

    # --- Servers

    async def begin(self) -> None:
        self.life = self.sim.begin()
        self.sim.core = self.life.core
        await self.life.ready()

    async def restart(self, after_s: float = 5.0) -> None:
        await self.life.kill()
        await self.clock.sleep(after_s)
        await self.begin()

    async def hand_over(self) -> None:
        """The old leader sleeps through the start of the new term, and then goes on as if it still led."""
        old = self.life
        old.gate.pause()
        await self.begin()
        old.gate.superseded = True
        await self.clock.sleep(3)
        old.gate.go_on()
        await self.clock.sleep(30)
        await old.kill()

    @property
    def core(self) -> ControlPlane:
        return self.life.core

    @property
    def rounds(self) -> Rounds:
        return self.core.maintenance

    # --- Rounds

    def request(self, work: Work = PATCH, **fields: Any) -> RoundRequest:
        return replace(RoundRequest("managers", work, "ann", "new kernel"), **fields)

    async def start(self, work: Work = PATCH, **fields: Any) -> Round:
        return await self.rounds.start(self.request(work, **fields))

    async def until(self, condition: Callable[[Round], object], within_s: float = 3000.0) -> Round:
        deadline_s = self.clock.monotonic_s() + within_s
        while not condition(round := await self.rounds.get("managers")):
            assert self.clock.monotonic_s() < deadline_s, round
            await self.clock.sleep(0.5)
        return round

    async def reach(self, step: RoundStep, host: str = "") -> None:
        """Return as soon as the step is stored, however short it is."""
        reached: list[Round] = []

        def look(cluster: str) -> None:
            round = self.rounds.records.of(cluster).last.round
            if round.step is step and host in ("", round.node and round.node.name):
                reached.append(round)

        self.rounds.records.listeners.append(look)
        look("managers")
        while not reached:
            round = await self.rounds.get("managers")
            assert round.state is RoundState.RUNNING, round
            await self.clock.sleep(0.02)
        self.rounds.records.listeners.remove(look)

    async def result(self, within_s: float = 3000.0) -> Round:
        return await self.until(lambda round: round.state is not RoundState.RUNNING, within_s)

    async def resume(self, *ignored: str, force: bool = False) -> Round:
        await self.rounds.resume("managers", ANN, ignored, force=force)
        return await self.result()

    async def cancel(self, *, force: bool = False) -> Round:
        await self.rounds.cancel("managers", ANN, force=force)
        return await self.result()

    # --- The world

    def node(self, host: str) -> SimNode:
        return next(node for node in self.site.swarm.nodes.values() if node.addr == host)

    def out(self) -> set[str]:
        """The hosts that are drained or off."""
        nodes = self.site.swarm.nodes.values()
        return {node.addr for node in nodes if node.availability == "drain" or not node.host.running}

    def replicas(self, service: str = "web") -> Counter[str]:
        """The running replicas on each host."""
        nodes, tasks = self.site.swarm.nodes, self.site.swarm.services.named(service).tasks
        placed = (nodes[task.node_id] for task in tasks if task.state == "running" and task.node_id in nodes)
        return Counter(node.addr for node in placed if node.host.running)

    @property
    def db_host(self) -> str:
        return next(host for host in HOSTS if "data" in self.site.hosts[host].engine.volumes)

    def runs(self) -> dict[str, int]:
        return {host: len(self.systems[host].commands) for host in HOSTS}

    def reboots(self) -> dict[str, int]:
        return {host: self.systems[host].reboots for host in HOSTS}

    def events(self, *reasons: str) -> list[str]:
        return [event.message for event in self.core.event_log.since(0) if event.reason in reasons]

    async def needs_you(self) -> list[ProblemView]:
        return [one for one in await self.core.status.monitor.problems() if one.attention is Attention.NEEDS_YOU]

    def _watch(self, what: str, by_us: bool) -> str | None:
        if self.site.swarm.services.find("web"):
            self.lowest = min(self.lowest, self.replicas().total())
        if len(out := self.out() - self.may_be_out) > 1:
            return f"{sorted(out)} are out at once"
        if not what.startswith(("run on host ", "reboot ")):
            return None
        node = self.node(what.rpartition(" ")[2])
        self.order += [node.addr] * (node.addr not in self.order)
        if node.availability != "drain" or self.site.swarm.services.running_on(node.id):
            return f"{what}, which is not empty"
        others = [one for one in self.site.swarm.raft() if one is not node]
        is_safe = len(others) < 2 or not node.in_raft or sum(one.host.alive for one in others) > (len(others) + 1) // 2
        return None if is_safe else f"{what}, which the quorum needs"

    async def check_end(self, round: Round) -> None:
        """Every host was maintained once, nothing is left behind, and no replica of web was ever missing."""
        assert (round.state, {one.state for one in round.nodes}) == ("succeeded", {"done"}), round
        assert self.runs() == self.reboots() == dict.fromkeys(HOSTS, 1), (self.runs(), self.reboots())
        await self.check_tidy()
        assert (self.lowest, self.replicas()) == (5, dict.fromkeys(HOSTS, 1)), (self.lowest, self.replicas())

    async def check_tidy(self) -> None:
        await self.sim.converged(120)
        nodes = self.site.swarm.nodes.values()
        assert {(node.availability, "skep.drain" in node.labels) for node in nodes} == {("active", False)}
        assert not self.site.swarm.services.named("web").constraints
        assert self.replicas("db") == {self.db_host: 1}
        assert not (problems := await self.needs_you()), problems


def maintained(body: Callable[[Fleet], Awaitable[None]], *documents: object, seed: int = 1) -> None:
    async def main() -> None:
        fleet = Fleet(seed)
        try:
            await fleet.open(*documents)
            await body(fleet)
        finally:
            await fleet.life.kill()
        assert not fleet.sim.world.violations, fleet.sim.world.violations

    run(main, max_virtual_s=200_000)

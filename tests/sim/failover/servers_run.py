"""One seeded run of several servers: users change things while leaders and the store fail. Then all must converge.

The world itself has no faults, so users' changes must account for every machine and container that is ever started.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from random import Random
from unittest.mock import patch

from skep.controller.leadership import election
from skep.controller.loop import late_calls
from skep.model.docker.engine import StaticCluster
from skep.model.errors import RefusedError
from skep.model.spec import Key
from skep.model.views.views import Caller
from skep.specs.parse import SourceFile
from skep.store.documents import SpecDocument, decode, spec_path
from tests.fakes.kernel import Timings
from tests.fakes.store_driver import Call, Fault
from tests.log_lines import capture_logs
from tests.sim.arrival import in_short
from tests.sim.controller import simulation
from tests.sim.failover.servers_wishes import KINDS, Wish
from tests.sim.keeper import delete_with_consent
from tests.sim.processes import DriftingClock, run_processes, sent
from tests.sim.servers import Fleet, Server

LATE_S = 20.0
"""The longest delay of a call that was on its way. To save CPU, the servers expect no more, and poll less often."""

TIMINGS = Timings(provision_s=0.4, boot_s=0.5, load_image_s=0.1, destroy_s=0.3, task_stop_s=0.3)

DRIFT = 0.04
"""Each clock is fast or slow by up to this share."""

BOUND_S = 400.0
HISTORY_TAIL = 100

Strike = Callable[[Server], Awaitable[None]]


def run_seed(seed: int) -> list[str]:
    """The history of the seed's world. Raises AssertionError with the first breach and the end of the history."""
    scenario, wrong = Scenario(seed), []
    kernel = scenario.world.kernel
    with capture_logs() as logs, patch.object(late_calls, "LATE_S", LATE_S + 2), patch.object(election, "POLL_S", 0.5):
        try:
            run_processes(scenario.main)
        except AssertionError as error:
            wrong.append(str(error))
    wrong = [*kernel.violations, *(str(line) for line in logs if line["level"] == "error"), *wrong]
    alone = f"SKEP_SIM_SEED={seed} pytest tests/sim/failover/test_servers_sim.py"
    assert not wrong, "\n".join([f"{wrong[0]}\nalone: {alone}", *kernel.history[-HISTORY_TAIL:]])
    return kernel.history


class Scenario:
    """Each round arms a fault of the leader, which strikes a few steps into the work on a user's change."""

    def __init__(self, seed: int) -> None:
        self.rng, sim = Random(f"servers {seed}"), simulation(seed)
        self.world, sim.world.kernel.timings = sim.world, TIMINGS
        self.wishes = KINDS[seed % len(KINDS)](self.world, self.rng)
        static = (StaticCluster("farm", tuple(f"sim://{name}" for name in self.world.alone)),)
        lease_s = self.rng.choice([2.0, 3.0, 4.0, 10.0])
        self.fleet = Fleet(self.world, sim.random, lease_s, static if self.world.alone else (), on_step=self._step)
        self._armed: tuple[int, Strike] | None = None
        self._faults: list[asyncio.Task[None]] = []
        self._acknowledged: dict[str, int] = {}

    async def main(self) -> None:
        asyncio.get_running_loop().set_exception_handler(lambda _, told: self.fleet.breach(f"unhandled: {told}"))
        for name in "abc"[: self.rng.choice([2, 2, 3])]:
            self._start(name)
        try:
            await self._suffer()
            await self._arrive()
        finally:
            for fault in self._faults:
                fault.cancel()
            await self.fleet.close()

    def _start(self, name: str) -> None:
        rate = 1 + self.rng.choice([-DRIFT, 0.0, DRIFT])
        self.fleet.start(name, DriftingClock(rate, self.rng.uniform(0, 1000)))

    async def _suffer(self) -> None:
        self._arm(steps_max=30)
        await self._send(self.wishes.first())
        await (self._arrive() if self.wishes.awaits_first else asyncio.sleep(self.rng.uniform(3, 10)))
        for _ in range(self.rng.randint(2, 3)):
            self._arm(steps_max=6)
            if self.rng.random() < 0.4:
                self._begin(self.rng.choice([self._slow_store, self._lossy_store, self._lost_store])())
            await self._send(self.wishes.changed())
            await asyncio.sleep(self.rng.uniform(0, self.fleet.lease_s + 4))
        self._armed = None
        await asyncio.gather(*self._faults)
        self.fleet.note("calm")

    async def _arrive(self) -> None:
        """Late calls may disturb a converged world, so the check waits for them."""
        fleet, deadline_s = self.fleet, self.world.kernel.now_s() + BOUND_S
        while wrong := "calls are on their way" if fleet.on_their_way else await self._missing():
            assert self.world.kernel.now_s() < deadline_s, f"not converged: {wrong}"
            await asyncio.sleep(2.0)
        self._check_acknowledged()
        allowed = self.wishes.allowed + Counter(map(self.wishes.made_by, fleet.late_calls))
        needless = self.wishes.made() - allowed
        assert not needless, f"needlessly started: {dict(needless)} beyond {dict(allowed)}"

    async def _missing(self) -> str:
        if home := self.wishes.home(self.fleet.replicas.documents):
            await self.fleet.hand_over(next(server for server in self.fleet.running() if server.name == home))
        views = await self.fleet.ask(lambda core: core.status.views())
        return "\n".join(in_short(view) for view in views if not view.converged) or self.wishes.wrong()

    # --- Users

    async def _send(self, wish: Wish) -> None:
        self._check_acknowledged()
        files = [SourceFile("sim", wish.text)]
        try:
            if wish.is_deletion:
                changes = await self.fleet.ask(lambda core: delete_with_consent(core, files))
            else:
                changes = await self.fleet.ask(lambda core: core.commands.apply(files, Caller("sim")))
        except RefusedError as error:
            raise AssertionError(f"refused: {error}") from error
        self.fleet.note(f"{'deleted' if wish.is_deletion else 'applied'} {wish.text}")
        self._acknowledged |= {one.key: one.generation for one in changes}
        if wish.is_deletion:
            self._acknowledged = {key: one for key, one in self._acknowledged.items() if key not in wish.keys}

    def _check_acknowledged(self) -> None:
        for key, generation in self._acknowledged.items():
            stored = self.fleet.replicas.documents.get(spec_path(Key.parse(key)))
            found = decode(SpecDocument, stored.value).generation if stored else 0
            assert found == generation, f"{key} is at generation {found}, but {generation} was acknowledged"

    # --- Faults of the leader

    def _arm(self, steps_max: int) -> None:
        strikes = [self._pause, self._pause, self._pause, self._crash, self._stop, self._cut, self._hand_over]
        self._armed = self.rng.randint(0, steps_max), self.rng.choice(strikes)

    def _step(self, server: Server, step: str) -> None:
        """Runs inside the leader. The calls that it sends from now on may be late."""
        if self._armed is None:
            return
        steps, strike = self._armed
        self._armed = (steps - 1, strike) if steps else None
        if steps:
            return
        self.fleet.note(f"{strike.__name__.strip('_')} of {server.name} at {step}")
        if self.rng.random() < 0.6:
            server.delay_s = lambda: self.rng.uniform(0, LATE_S)
        if strike in (self._pause, self._crash):
            server.process.pause(after_steps=self.rng.randint(0, 10))
        self._begin(self._struck(server, strike))

    def _begin(self, fault: Awaitable[None]) -> None:
        async def run() -> None:
            await fault

        self._faults.append(sent(run()))

    async def _struck(self, server: Server, strike: Strike) -> None:
        await strike(server)
        server.delay_s = lambda: 0.0

    async def _outage(self) -> None:
        """Mostly longer than the lease."""
        await asyncio.sleep(self.fleet.lease_s * self.rng.uniform(0.5, 2.0))

    async def _pause(self, server: Server) -> None:
        await self._outage()
        if not server.is_gone:
            self.fleet.note(f"{server.name} wakes")
            server.process.resume(self.rng)

    async def _crash(self, server: Server) -> None:
        await asyncio.sleep(0.01)
        await self._restart(server, server.crash)

    async def _stop(self, server: Server) -> None:
        await self._restart(server, server.stop)

    async def _restart(self, server: Server, end: Callable[[], None]) -> None:
        if not server.is_gone:
            end()
            await self._outage()
            self._start(server.name)

    async def _cut(self, server: Server) -> None:
        server.driver.is_cut = True
        await self._outage()
        server.driver.is_cut = False

    async def _hand_over(self, server: Server) -> None:
        """The wall clocks also jump apart."""
        for other in [one for one in self.fleet.running() if one is not server][:1]:
            other.clock.step(self.rng.choice([-3600.0, 0.0, 3600.0]))
            await asyncio.wait([other.ask_to_lead()], timeout=5)
            await asyncio.sleep(self.fleet.lease_s / 4)

    # --- Faults of the store

    async def _slow_store(self) -> None:
        self.fleet.note("the store is slow")
        drivers = [server.driver for server in self.fleet.running()]
        for driver in drivers:
            driver.latency_s = self.rng.uniform(0, self.fleet.lease_s / 4)
        await self._outage()
        for driver in drivers:
            driver.latency_s = 0.002

    async def _lossy_store(self) -> None:
        def choose(call: Call) -> Fault | None:
            return self.rng.choice(["dropped", "unanswered", "unanswered", "delayed", None, None, None, None])

        self.fleet.note("the store loses requests and responses")
        drivers = [server.driver for server in self.fleet.running()]
        for driver in drivers:
            driver.choose, driver.timeout_s, driver.late_s = choose, 0.2, self.rng.uniform(0, 5)
        await self._outage()
        for driver in drivers:
            driver.choose = lambda call: None

    async def _lost_store(self) -> None:
        await asyncio.sleep(self.rng.uniform(0, 0.1))
        self.fleet.note("the store is down")
        self.fleet.replicas.is_down = True
        await self._outage()
        self.fleet.replicas.is_down = False

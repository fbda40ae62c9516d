"""The real web server and control plane over a simulated Swarm, on a thread of their own.

The Swarm has the groups `managers` (one machine) and `workers` (two), the workload `web` (three replicas, two
releases) and the stack `shop` (`shop_api` with two replicas, and `shop_db`).
"""

import asyncio
import inspect
import selectors
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import patch

from playwright.sync_api import Page

from skep.api.access import Role
from skep.api.app import create_api
from skep.api.listeners.web_server import WebServer
from skep.controller.control_plane import ControlPlane
from skep.model.spec import Key, Kind, StackSpec
from skep.model.views.overview import NodeSummary, Overview
from skep.model.views.views import Caller, KeyView, RevisionView
from tests.api.whole import WholeFront
from tests.fakes.kernel import Timings
from tests.sim import stack_files
from tests.sim.controller import Life, Simulation, managers, workers, workload
from tests.sim.loop import SimClock
from tests.sim.world import World
from tests.web.browser import TIMEOUT_S, visit
from tests.web.engines import ConsoleEngines

WEB = workload("web", 3, "web:2") | {"Resources": {"Reservations": {"Cpus": 0.25, "Memory": "64MiB"}}}
SHOP = stack_files.shop(stack_files.service("api", replicas=2), stack_files.service("db"))
UNPLACEABLE = workload("search", 1) | {"Constraints": ["node.labels.disk==ssd"]}

TIMINGS = Timings(task_start_s=0.05, task_stop_s=0.05, restart_s=1, down_s=1)


class _SkippingSelector(selectors.DefaultSelector):
    """While `is_skipping`, adds each wait to `skipped_s` instead of waiting."""

    is_skipping, skipped_s = False, 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if not self.is_skipping or not timeout:
            return super().select(timeout)
        events = super().select(0)
        if not events:
            self.skipped_s += timeout
        return events


class FastForwardLoop(asyncio.SelectorEventLoop):
    """A loop with real sockets and real time, which can skip idle time."""

    def __init__(self) -> None:
        self._skipper = _SkippingSelector()
        super().__init__(self._skipper)

    def time(self) -> float:
        return super().time() + self._skipper.skipped_s

    @contextmanager
    def fast_forward(self) -> Iterator[None]:
        self._skipper.is_skipping = True
        try:
            yield
        finally:
            self._skipper.is_skipping = False


def _key(text: str) -> Key:
    kind, _, name = text.partition("/")
    return Key(Kind(kind), name)


class _Front(WholeFront):
    def __init__(self, life: Life) -> None:
        self._life = life
        self.source = life.core.source


class Site:
    """Tests call its methods from their own thread. They must change `core` and `world` only through `call`."""

    core: ControlPlane

    def __init__(self, state_dir: Path) -> None:
        clock, random = SimClock(time.time() - time.monotonic()), Random(1)
        self.world = World(clock, random, timings=TIMINGS)
        self.world.host_images.update({tag: f"sha256:{sha256(tag.encode()).hexdigest()}" for tag in ("web:1", "web:2")})
        self.engines = ConsoleEngines(self.world)
        self.sim = Simulation(self.world, random, clock, overview=True, make_engines=lambda *_: self.engines)
        self._state_dir, self._loop = state_dir, FastForwardLoop()

    # --- The browser's side

    def link(self, role: Role = Role.ADMIN) -> str:
        return self.call(self.web.link, role)

    def open(self, page: Page, route: str = "", role: Role = Role.ADMIN) -> None:
        visit(page, self.link(role), route)

    # --- The server's side

    def call(self, function: Callable[..., Any], *arguments: Any, **named: Any) -> Any:
        """Call a plain or async function on the server's loop, and return its result."""

        async def run() -> Any:
            result = function(*arguments, **named)
            return await result if inspect.isawaitable(result) else result

        return asyncio.run_coroutine_threadsafe(run(), self._loop).result(TIMEOUT_S)

    def overview(self) -> Overview:
        return self.call(self.core.status.overview)

    def view(self, key: str) -> KeyView:
        """The status of an object such as `workload/web`."""
        return self.call(self.core.status.view, _key(key))

    def history(self, key: str) -> tuple[RevisionView, ...]:
        return self.call(self.core.status.history, _key(key))

    def node_of(self, replica: str) -> NodeSummary:
        overview = self.overview()
        [place] = [one.node for one in overview.replicas if one.id == replica]
        return next(node for node in overview.nodes if node.id == place)

    def apply(self, *documents: object) -> None:
        self.call(self.sim.apply, *documents)

    def deploy(self, stack: StackSpec) -> None:
        self.call(self.core.commands.apply, stack_files.request(stack), Caller("ann"))

    def settle(self) -> None:
        """Fast-forward until every object has converged."""
        self.call(self._fast_forward, self.sim.converged, 600)

    def skip(self, seconds: float) -> None:
        """Fast-forward the server's clock. This also advances the timeouts of open connections."""
        self.call(self._fast_forward, asyncio.sleep, seconds)

    async def _fast_forward(self, wait: Callable[[float], Any], seconds: float) -> None:
        with self._loop.fast_forward():
            await wait(seconds)

    def log(self, name: str, *lines: str, stderr: bool = False) -> None:
        """Append to the log of one replica, such as `web.1`, or of all replicas of a workload."""

        async def write() -> None:
            for replica in await self.core.replicas.running(name):
                for line in lines:
                    self.engines.write(replica.container, line, stderr)

        self.call(write)

    # --- Faults

    def kill_replica(self, service: str) -> None:
        assert self.call(self.world.kill_task, service)

    def fail_release(self) -> None:
        """Apply a third release of `web`, whose containers exit, and wait until skep gives it up."""
        self.call(self.world.mark_bad, "web:1")
        self.apply(WEB | {"Image": "web:1"})
        self.skip(90)

    def lose_worker(self) -> str:
        """Destroy a worker, and return its name."""
        machine = self.call(self.world.group, "workers")[0]
        self.call(self.world.vanish, machine)
        return machine.id

    @contextmanager
    def repairs_held(self) -> Iterator[None]:
        """Calls that change machines or engines hang in the block, so a loss stays visible on a host of any speed."""
        released, take = asyncio.Event(), self.world.kernel.take

        async def take_later(seconds: float) -> None:
            await released.wait()
            await take(seconds)

        with patch.object(self.world.kernel, "take", take_later):
            yield
        self.call(released.set)

    @contextmanager
    def server_stopped(self) -> Iterator[None]:
        """Stop the server and the controller. New ones start after the block, with the same port and key."""
        self.call(self._stop)
        try:
            yield
        finally:
            self.call(self._start)

    # --- Start and stop

    @contextmanager
    def running(self) -> Iterator["Site"]:
        finished: Future[None] = Future()
        with ThreadPoolExecutor(1) as thread:
            thread.submit(self._run_loop, finished)
            try:
                self.call(self._start)
                self._populate()
                yield self
                self.call(self._stop)
            finally:
                finished.set_result(None)

    def _run_loop(self, finished: Future[None]) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop):
            self._loop.run_until_complete(asyncio.wrap_future(finished, loop=self._loop))

    def _populate(self) -> None:
        self.apply(managers(), workers(2))
        self.settle()
        self.apply(WEB | {"Image": "web:1"})
        self.deploy(SHOP)
        self.settle()
        self.apply(WEB)
        self.settle()

    async def _start(self) -> None:
        self._life = self.sim.begin()
        self.core = self.sim.core = self._life.core
        assert await self._life.ready()
        self.web, self._stopping = WebServer("127.0.0.1:0", self._state_dir), asyncio.Event()
        self.api = create_api(_Front(self._life), self.web)
        self._serving = asyncio.create_task(self.web.serve(self.api, self._stopping))
        await asyncio.sleep(0)
        assert self.web.port

    async def _stop(self) -> None:
        self._stopping.set()
        await self._serving
        await self._life.kill()

"""A skep over simulated engines, with a real store and a real API: `python -m bench.simulated FOLDER CLUSTERS`.

What is measured of it is skep's own work: its engines answer at once. Each cluster is one engine, `c1` to `cN`.
"""

import asyncio
import signal
import sys
from pathlib import Path
from random import Random

from tests.sim.controller import PlainSecrets
from tests.sim.loop import SimClock
from tests.sim.world import World as Simulated

from skep.api.app import create_api
from skep.api.listeners.server import ApiServer
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.control_plane import ControlPlane
from skep.controller.features.dependencies import Dependencies, Options
from skep.controller.loop.wakeups import Wakeups
from skep.model.docker.engine import StaticCluster
from skep.plugins.registry import PluginRegistry
from skep.server.daemon import collect_while_busy, keep_pauses_short
from skep.store.sqlite import SqliteStore

SOCKET = "skep.sock"
IMAGE = "web:1"


def _core(folder: Path, clusters: int) -> tuple[ControlPlane, SqliteStore]:
    clock, random, wakeups = SimClock(), Random(1), Wakeups()
    simulated = Simulated(clock, random)
    names = [f"c{number + 1}" for number in range(clusters)]
    for name in names:
        simulated.add_engine(name, IMAGE)
    store = SqliteStore(folder / "store.db")
    engines = simulated.engines
    book = StaticClusters(
        [StaticCluster(name, (f"sim://{name}",)) for name in names], engines, clock, wakeups.cluster_changed
    )
    world = Dependencies(
        store=store,
        clock=clock,
        rng=random,
        plugins=PluginRegistry({}, {}),
        watched={},
        secrets=PlainSecrets(),
        engines=engines,
        static=book,
        clusters=ClusterRegistry(store, engines, clock, wakeups.cluster_changed, book),
        wakeups=wakeups,
    )
    return ControlPlane(world, Options()), store


async def _serve(folder: Path, clusters: int) -> None:
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    core, store = _core(folder, clusters)
    steps = asyncio.create_task(collect_while_busy())
    running = asyncio.create_task(core.run("bench"))
    await core.ready.wait()
    await ApiServer(folder / SOCKET, create_api(core)).serve(stop)
    running.cancel()
    steps.cancel()
    await asyncio.gather(running, return_exceptions=True)
    await store.close()


if __name__ == "__main__":
    keep_pauses_short()
    asyncio.run(_serve(Path(sys.argv[1]), int(sys.argv[2])))

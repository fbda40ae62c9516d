"""The program `infrakit-group-default`: skep's control plane as a group plugin (infrakit-compat.md 1.1, 3).

It uses the plugins in the plugin directory and needs no Docker Engine. It stores its groups across restarts, unless it
runs as `group-stateless` behind a manager (infrakit-compat.md 3.9).
"""

import asyncio
import os
import random
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path

import click

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.control_plane import ControlPlane
from skep.controller.features.dependencies import Dependencies, Options
from skep.controller.loop.wakeups import Wakeups
from skep.infrakit.group_plugin import CommittedGroups
from skep.infrakit.plugin_server import Application
from skep.infrakit.programs.program import Duration, default_folder, plugin_command, run
from skep.infrakit.programs.state_folder import state_folder
from skep.infrakit.remote_plugins import PluginFolder
from skep.infrakit.rpc_server import group_methods, rpc_app
from skep.model.errors import BugError
from skep.model.state import Limits
from skep.planner.plan_builder import BURST_MAX
from skep.ports import Clock, Engine, Plugins, Store
from skep.store.memory import MemoryStore
from skep.store.sqlite import SqliteStore
from skep.system.clock import SystemClock
from skep.system.folders import plugins_folder

STATELESS = "group-stateless"
"""The default name of a manager's backend, which stores nothing."""


class NoEngines:
    """A stub for ports.Engines: only the external plugins talk to engines."""

    def engine(self, endpoint: str) -> Engine:
        raise BugError(f"the group plugin must not use the engine {endpoint}")


class NoSecrets:
    """A stub for ports.Secrets: this program never redacts specs."""

    def keyed_hash(self, value: str) -> str:
        raise BugError("the group plugin keeps no workloads")


@plugin_command("group", "Group plugin that keeps each group at its size and rolls out spec changes.")
@click.option(
    "--poll-interval",
    type=Duration(),
    default="10s",
    show_default=True,
    envvar="INFRAKIT_GROUP_POLL_INTERVAL",
    help="How often to check the instances of an idle group.",
)
@click.option(
    "--store",
    type=click.Choice(["sqlite", "none"]),
    default=None,
    help=f"Where to store groups across restarts.  [default: sqlite; none if --name is {STATELESS}]",
)
@click.option(
    "--state-dir",
    type=click.Path(path_type=Path),
    default=None,
    help="State directory. Each process needs its own.  "
    "[default: ~/.infrakit/skep/NAME, with a suffix for each INFRAKIT_PLUGINS_DIR]",
)
@click.option(
    "--max-parallel",
    type=click.IntRange(0, BURST_MAX, clamp=True),
    default=0,
    envvar="INFRAKIT_GROUP_MAX_PARALLEL_NUM",
    help=f"Instances per group to create or destroy at once; 0 means the maximum, {BURST_MAX}.  [default: 0]",
)
@click.option(
    "--self-logical-id",
    default="",
    envvar="INFRAKIT_GROUP_SELF_LOGICAL_ID",
    help="Logical ID of the instance that this program runs on. It is destroyed only with its whole group.",
)
def main(
    name: str,
    log: int,
    poll_interval: float,
    store: str | None,
    state_dir: Path | None,
    max_parallel: int,
    self_logical_id: str,
) -> None:
    """Serve until stopped."""
    keeps = store == "sqlite" or (store is None and name != STATELESS)
    usual = (state_dir or default_folder(f"skep/{name}", "--state-dir")) if keeps else None
    options = replace(_options(poll_interval, max_parallel or BURST_MAX), own_machine=self_logical_id)

    async def serve(stack: AsyncExitStack, stop: asyncio.Event) -> Application:
        clock = SystemClock()
        kept: Store
        if usual is None:
            kept = MemoryStore()
        else:
            folder = state_dir or state_folder(usual, plugins_folder(os.environ))
            kept = SqliteStore(folder / "skep.db")
        stack.push_async_callback(kept.close)
        plugins = PluginFolder(plugins_folder(os.environ))
        stack.push_async_callback(plugins.close)
        core = ControlPlane(_dependencies(kept, plugins, clock), options)
        await stack.enter_async_context(_running(core, f"{name} {os.getpid()}"))
        return rpc_app(group_methods(CommittedGroups(core, plugins, clock)))

    run(name, log, serve)


def _options(poll_s: float, parallel: int) -> Options:
    return replace(Options(overview=False), poll_s=poll_s, burst=parallel, limits=replace(Limits(), parallel=parallel))


def _dependencies(store: Store, plugins: Plugins, clock: Clock) -> Dependencies:
    """The dependencies of a control plane that has only groups: no engines, clusters or secrets."""
    wakeups = Wakeups()
    engines = NoEngines()
    static = StaticClusters((), engines, clock, wakeups.cluster_changed)
    return Dependencies(
        store=store,
        clock=clock,
        rng=random.SystemRandom(),
        plugins=plugins,
        watched={},
        secrets=NoSecrets(),
        engines=engines,
        static=static,
        clusters=ClusterRegistry(store, engines, clock, wakeups.cluster_changed, static),
        wakeups=wakeups,
    )


@asynccontextmanager
async def _running(core: ControlPlane, holder: str) -> AsyncIterator[None]:
    """Runs the control plane and waits until it is ready. If it fails, the program exits."""
    async with asyncio.TaskGroup() as group:
        task = group.create_task(core.run(holder), name="core")
        await core.ready.wait()
        try:
            yield
        finally:
            task.cancel()


if __name__ == "__main__":
    main()

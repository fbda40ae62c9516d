"""Builds and runs `skep serve`, and implements `skep down`.

This is the composition root: it creates the adapters from the settings and runs them in one task group.
"""

import asyncio
import gc
import os
import random
import resource
import signal
import socket
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Literal, Never

from skep import __version__
from skep.api.access import LoopbackServer
from skep.api.control_plane_api import Info
from skep.api.routes import create_api
from skep.api.server import ApiServer
from skep.api.tls import Certificates, ServerFiles, TlsServer
from skep.api.web_server import WebServer
from skep.clock import SystemClock
from skep.controller.clusters import ClusterRegistry
from skep.controller.control_plane import ControlPlane, Dependencies, Options
from skep.controller.engines import StaticClusters, kind_of
from skep.controller.event_watch import Wakeups
from skep.controller.node_engines import NodeAccess
from skep.docker.engine import DockerEngine, DockerEngines
from skep.docker.node_image import NodeImages, build_example_image
from skep.docker.registry_auth import Logins
from skep.docker.routes import Access, check_for_machines, docker_folder, find_engine, host_tls
from skep.folders import home_or_root, plugins_folder
from skep.http_client import UrlFetch
from skep.infrakit.remote_plugins import PluginFolder
from skep.logs import Line, configure, log
from skep.model.engine import ClusterKind, StaticCluster
from skep.model.errors import NotFoundError, RefusedError, UnavailableError
from skep.model.leadership import LeaderView
from skep.model.state import Limits
from skep.planner.service_spec import CONTROLLER_LABEL, WORKLOAD_LABEL
from skep.plugins import builtin
from skep.plugins.docker.instances import DockerInstances
from skep.plugins.file import FileInstances
from skep.plugins.flavors.combo import ComboFlavor
from skep.plugins.registry import PluginRegistry, UnavailableInstances
from skep.ports import Engine, Engines, InstancePlugin
from skep.settings import Settings
from skep.store.sqlite import SqliteStore
from skep.store.state_dir import KEY_FILE, StoredSecrets, check_alone

DISPLACED_LOOK_S = 1.0
"""How often to check that the state directory still exists. The check is local and cheap."""


@dataclass(frozen=True, slots=True)
class OwnEngine:
    """This host's engine.

    `images` is shared by the whole process, so that machines that boot together need only one pull or build.
    """

    engine: DockerEngine
    images: NodeImages


class Daemon(ControlPlane):
    """The control plane, plus the API calls that concern this host."""

    def __init__(
        self, world: Dependencies, options: Options, settings: Settings, own: OwnEngine | NotFoundError
    ) -> None:
        """`own` is this host's engine, or the error that explains why it has none."""
        super().__init__(world, options)
        self._settings, self._own = settings, own

    def info(self) -> Info:
        endpoint = "" if isinstance(self._own, NotFoundError) else self._own.engine.endpoint
        return Info(self._settings.controller, __version__, endpoint, str(self._settings.state_dir), os.getpid())

    def leader_view(self) -> LeaderView:
        name, store = socket.gethostname(), str(self._settings.state_dir / "skep.db")
        return LeaderView(name, "leader", name, "", self._require_records().term, store)

    async def build_image(self, which: Literal["node", "example"]) -> str:
        if isinstance(self._own, NotFoundError):
            raise NotFoundError(str(self._own))
        if which == "example":
            return await build_example_image(self._own.engine)
        return await self._own.images.ensure(self._settings.node_image)


def serve(settings: Settings, reword: Callable[[Line], Line] = dict, state_dir_with: str = "--state-dir") -> None:
    """Runs until SIGTERM or SIGINT. Raises SkepError, or a group of them, on failure.

    `reword` rewrites log lines. `state_dir_with` names the flag or variable for the state directory in errors.
    """
    configure(settings.log_level, settings.log_format, reword)
    keep_pauses_short()
    _raise_open_files_limit()
    while asyncio.run(_serve(settings, state_dir_with)):
        log.info("restarting")
    # Everything is closed. Skipping the garbage collection at exit saves 0.4 s of CPU.
    gc.freeze()


OPEN_FILES = 8192
"""Each followed container takes a connection. The usual limit of 1,024 would leave none for reconciling."""


def _raise_open_files_limit() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, OPEN_FILES)), hard))


def tear_down(settings: Settings) -> tuple[str, ...]:
    """Removes the controller's workloads, machines, networks, volumes and documents. Returns their descriptions.

    Raises RefusedError while a server holds the state directory, because it would recreate them.
    """
    configure("warning", settings.log_format)
    return asyncio.run(_tear_down(settings))


async def _serve(settings: Settings, state_dir_with: str) -> bool:
    """Serves until stopped. Returns True if the state directory was removed or replaced, which needs a restart."""
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signal_number, stop.set)
    _check_client_certificates(settings)
    certificates = _certificates(settings)
    if certificates:
        loop.add_signal_handler(signal.SIGHUP, certificates.look)
    async with AsyncExitStack() as stack:
        store = SqliteStore(settings.state_dir / "skep.db", state_dir_with)
        stack.push_async_callback(store.close)
        daemon = await _build(settings, stack, store)
        log.info("serving", version=__version__, controller=settings.controller, socket=str(settings.socket))
        async with asyncio.TaskGroup() as group:
            core = group.create_task(daemon.run(f"{settings.controller} {os.getpid()}"), name="core")
            await daemon.ready.wait()
            beside = [
                group.create_task(collect_while_busy(), name="garbage"),
                group.create_task(_stop_when_displaced(store, stop), name="state directory"),
            ]
            await _serve_api(settings, daemon, certificates, stop)
            for task in (core, *beside):
                task.cancel()
        is_displaced = bool(store.displaced())
        if is_displaced and await store.recreate_file():
            log.warning("recreated the state directory", state_dir=str(settings.state_dir))
    log.info("stopped")
    return is_displaced


async def _stop_when_displaced(store: SqliteStore, stop: asyncio.Event) -> None:
    """Stops if the state directory disappears: writes would be lost, and a second server could start there."""
    while not (why := store.displaced()):  # noqa: ASYNC110 - no event signals an unlinked file
        await asyncio.sleep(DISPLACED_LOOK_S)
    log.error(why)
    await asyncio.sleep(DISPLACED_LOOK_S)  # let the removal or replacement finish
    stop.set()


def _check_client_certificates(settings: Settings) -> None:
    """Raises RefusedError if a cluster's certificate is not valid for clients."""
    shown = [one for one in settings.cluster_tls if one.endpoints and one.files.cert]
    if shown:
        from skep.certificates.folder import check_for_clients  # noqa: PLC0415 - slow to import

        for one in shown:
            check_for_clients(one.cluster, one.files.cert)


def _certificates(settings: Settings) -> Certificates | None:
    """Loads the server's TLS files. Raises RefusedError if they are unusable."""
    if not settings.tls_listen:
        return None
    from skep.certificates.folder import check_for_servers  # noqa: PLC0415 - slow to import

    files = ServerFiles(settings.tls_cert, settings.tls_key, settings.tls_client_ca)
    return Certificates(files, check_use=check_for_servers)


async def _serve_api(
    settings: Settings, daemon: Daemon, certificates: Certificates | None, stop: asyncio.Event
) -> None:
    """Serves the API until `stop`: on the socket and, if configured, for the web page, on plain HTTP and on TLS."""
    web = None if settings.web_listen == "off" else WebServer(settings.web_listen, settings.state_dir)
    api = create_api(daemon, web)
    async with asyncio.TaskGroup() as group:
        group.create_task(ApiServer(settings.socket, api).serve(stop), name="api")
        if settings.insecure_http:
            group.create_task(LoopbackServer(settings.insecure_http, api).serve(stop), name="insecure http")
        if certificates:
            group.create_task(TlsServer(settings.tls_listen, api, certificates).serve(stop), name="tls")
        if web:  # last, so that it cannot take the port of another listener
            group.create_task(web.serve(api, stop), name="web")


async def _build(settings: Settings, stack: AsyncExitStack, store: SqliteStore) -> Daemon:
    engines, wakeups, clock = _engines(settings), Wakeups(), SystemClock()
    stack.push_async_callback(engines.close)
    own = _own_engine_or_error(settings, engines)
    static = StaticClusters(settings.clusters, engines, clock, wakeups.cluster_changed)
    clusters = ClusterRegistry(store, engines, clock, wakeups.cluster_changed, static)
    instances = builtin.instances(await _docker_instances(settings, own, engines), _files(settings), clock)
    flavors = builtin.flavors(clusters, engines, clock, UrlFetch())
    external = _external_plugins([*instances, *flavors, "flavor-combo"])
    stack.push_async_callback(external.close)
    # A combo looks up its flavors in this registry, and handles nested combos itself.
    flavors["flavor-combo"] = ComboFlavor(PluginRegistry(instances, flavors, external))
    world = Dependencies(
        store=store,
        clock=clock,
        rng=random.SystemRandom(),
        plugins=PluginRegistry(instances, flavors, external, external.socket_of),
        watched=instances,
        secrets=await StoredSecrets.of(store, settings.state_dir / KEY_FILE),
        engines=engines,
        static=static,
        clusters=clusters,
        wakeups=wakeups,
        mark_of_login=Logins(docker_folder(os.environ, home_or_root()), clock).mark,
        node_access=_node_access(settings, stack),
    )
    return Daemon(world, _options(settings), settings, own)


def _external_plugins(built_in: Sequence[str]) -> PluginFolder:
    """Plugins that run as separate programs."""
    folder = plugins_folder(os.environ)
    return PluginFolder(folder, f"; built-in plugins: {', '.join(sorted(built_in))}; others need a socket in {folder}")


def _files(settings: Settings) -> Path:
    """The directory of the file plugin's machines."""
    return settings.state_dir / "instances"


def _own_engine(settings: Settings, engines: DockerEngines) -> OwnEngine:
    """Raises NotFoundError if this host has no engine."""
    engine = engines.engine(find_engine(settings.engine, os.environ, home_or_root(), settings.state_dir))
    return OwnEngine(engine, NodeImages(engine, settings.pull_timeout_s))


def _own_engine_or_error(settings: Settings, engines: DockerEngines) -> OwnEngine | NotFoundError:
    """A local engine is optional if the settings name clusters. Otherwise NotFoundError is raised."""
    try:
        return _own_engine(settings, engines)
    except NotFoundError as error:
        if not settings.clusters:
            raise
        # Debug level is enough: a request for machines gets the same error.
        log.debug("cannot create machines on this host", reason=str(error))
        return error


def _engines(settings: Settings) -> DockerEngines:
    """This host's engine takes its TLS files from the environment, as the Docker CLI does."""
    home, given = home_or_root(), settings.engine or os.environ.get("DOCKER_HOST", "")
    own = host_tls(os.environ, home) if given.startswith("tcp://") else None
    tls = ({given: own} if own else {}) | dict(settings.tls())
    access = Access(tls, docker_folder(os.environ, home))
    return DockerEngines(settings.call_limit, settings.engine_timeout_s, access)


def _node_access(settings: Settings, stack: AsyncExitStack) -> dict[str, NodeAccess]:
    """Each cluster gets its own connections, because two clusters may have one template but different TLS files."""
    tls = {one.cluster: one.files for one in settings.cluster_tls}
    found = {}
    for one in settings.node_endpoint:
        access = Access(docker_config=docker_folder(os.environ, home_or_root()), default_tls=tls.get(one.cluster))
        engines = DockerEngines(settings.call_limit, settings.engine_timeout_s, access)
        stack.push_async_callback(engines.close)
        found[one.cluster] = NodeAccess(one.template, engines)
    return found


def _options(settings: Settings) -> Options:
    return Options(
        controller=settings.controller,
        resync_s=settings.resync_s,
        poll_s=settings.poll_s,
        drain_wait_s=settings.drain_wait_s,
        history=settings.history,
        events_kept=settings.events_kept,
        call_limit=settings.call_limit,
        limits=replace(Limits(), parallel=settings.parallel),
    )


async def _docker_instances(
    settings: Settings, own: OwnEngine | NotFoundError, engines: DockerEngines
) -> InstancePlugin:
    if isinstance(own, NotFoundError):
        return UnavailableInstances(str(own), out_of_sight=True)
    try:
        cgroups = (await check_for_machines(own.engine)).cgroup_version
    except RefusedError as error:
        return UnavailableInstances(str(error))

    async def node_image() -> str:
        return await own.images.ensure(settings.node_image)

    instances = DockerInstances(
        own.engine, engines, settings.controller, settings.state_dir, node_image, SystemClock(), cgroup_version=cgroups
    )
    check_alone(settings.controller, await instances.other_state_dirs())
    return instances


# --- skep down


async def _tear_down(settings: Settings) -> tuple[str, ...]:
    from skep.controller.stacks.cluster import remove_all_objects  # noqa: PLC0415 - not needed to serve

    async with AsyncExitStack() as stack:
        store = SqliteStore(settings.state_dir / "skep.db")
        stack.push_async_callback(store.close)
        engines = _engines(settings)
        stack.push_async_callback(engines.close)
        workloads = await remove_workloads(settings.clusters, engines, settings.controller)
        clock = SystemClock()
        static = StaticClusters(settings.clusters, engines, clock, lambda name: None)
        objects = await remove_all_objects(store, static, engines, clock)
        files = await FileInstances(_files(settings)).remove_everything()
        removed = (*workloads, *objects, *await _remove_machines(settings, engines), *files)
        for document in await store.list(""):
            await store.delete(document.key)
    return removed


async def _remove_machines(settings: Settings, engines: DockerEngines) -> tuple[str, ...]:
    """Does nothing if this host has no engine."""
    try:
        own = _own_engine(settings, engines)
    except NotFoundError:
        return ()
    instances = await _docker_instances(settings, own, engines)
    return await instances.remove_everything() if isinstance(instances, DockerInstances) else ()


async def remove_workloads(clusters: Sequence[StaticCluster], engines: Engines, controller: str) -> tuple[str, ...]:
    """Removes the controller's containers and services, and returns their descriptions. Volumes are kept.

    If an engine is unreachable, raises UnavailableError before removing anything.
    """
    endpoints = dict.fromkeys(endpoint for cluster in clusters for endpoint in cluster.endpoints)
    reached = [engines.engine(endpoint) for endpoint in endpoints]
    kinds = await asyncio.gather(*map(_kind, reached))
    removed: list[str] = []
    for engine, kind in zip(reached, kinds, strict=True):
        if kind in (ClusterKind.ENGINE, ClusterKind.CLASSIC):
            removed += await _remove_containers(engine, controller)
        elif kind is ClusterKind.SWARM:
            removed += await _remove_services(engine, controller)
    return tuple(removed)


async def _kind(engine: Engine) -> ClusterKind:
    try:
        return kind_of(await engine.info())
    except UnavailableError as error:
        raise UnavailableError(
            f"nothing was removed, because an engine in the settings is unreachable: {error}. "
            "To skip that engine and leave its containers, remove it from the settings"
        ) from error


async def _remove_containers(engine: Engine, controller: str) -> list[str]:
    """Removes workload containers only, not machines."""
    ours = await engine.containers({CONTROLLER_LABEL: controller, WORKLOAD_LABEL: ""})
    await asyncio.gather(*(engine.remove_container(container.id) for container in ours))
    return [f"container {container.name} on {engine.endpoint}" for container in ours]


async def _remove_services(engine: Engine, controller: str) -> list[str]:
    """Called for each manager in turn. Later managers of the same Swarm find nothing left."""
    listed = await engine.services({"label": [f"{CONTROLLER_LABEL}={controller}"]})
    ours = [service for service in listed if WORKLOAD_LABEL in service.labels]
    await asyncio.gather(*(engine.remove_service(service.id) for service in ours))
    return [f"service {service.name} through {engine.endpoint}" for service in ours]


# --- Garbage collection
#
# Keeps garbage collection pauses short.
#
# With 10,000 workloads, a full collection blocks all requests for a second (`bench/workload_status.py`). Its survivors
# are therefore frozen (`gc.freeze`), and the next one scans only newer objects. Reference counting still frees frozen
# objects. Once an hour everything is unfrozen, so that cycles are collected too.
#
# Python triggers a collection by the net growth in objects. A reconcile that changes nothing replaces old objects with
# new ones, so tens of thousands of young objects can pile up. `collect_while_busy` collects them ten times a second
# while the process is busy.

WHOLE_EVERY_S = 3600.0
"""A pause of a second with ten thousand workloads, of milliseconds with a hundred."""


class Freezer:
    """A callback of the collector (`gc.callbacks`). `now_s` is monotonic."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._whole_at_s = now_s() + WHOLE_EVERY_S

    def __call__(self, phase: str, info: Mapping[str, int]) -> None:
        if phase != "stop" or info["generation"] != 2:
            return
        if self._now_s() < self._whole_at_s:
            gc.freeze()
            return
        self._whole_at_s = self._now_s() + WHOLE_EVERY_S
        gc.unfreeze()


STEP_S, IDLE_STEP_S = 0.1, 1.0
"""Intervals when busy and idle. Collecting after 200 reconciles of 8 objects each takes under a millisecond."""

BUSY = 0.1
"""The share of a core that counts as busy. Below it, Python's own trigger is enough."""


async def collect_while_busy(
    cpu_s: Callable[[], float] = time.process_time, sleep: Callable[[float], Awaitable[object]] = asyncio.sleep
) -> Never:
    """Collects the young generations while busy, until cancelled. `cpu_s` returns the process's CPU time."""
    step_s = IDLE_STEP_S
    while True:
        before_s = cpu_s()
        await sleep(step_s)
        is_busy = cpu_s() - before_s > BUSY * step_s
        step_s = STEP_S if is_busy else IDLE_STEP_S
        if is_busy:
            gc.collect(1)


def keep_pauses_short() -> None:
    """Installs the Freezer for the whole process."""
    gc.callbacks.append(Freezer(time.monotonic))

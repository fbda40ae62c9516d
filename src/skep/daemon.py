"""Builds and runs `skep serve`: settings to adapters to tasks; `skep down`."""

import asyncio
import gc
import os
import random
import signal
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Literal

import structlog

from skep import __version__
from skep.api.access import LoopbackServer
from skep.api.app import create_api
from skep.api.interface import Info
from skep.api.server import ApiServer
from skep.api.tls import Certificates, ServerFiles, TlsServer
from skep.clock import SystemClock
from skep.controller.clusters import ClusterBook
from skep.controller.control_plane import Core, Options, World
from skep.controller.engines import EngineBook, kind_of
from skep.controller.event_watch import Hub
from skep.docker.engine import DockerEngine, DockerEngines
from skep.docker.node_image import NodeImages, build_example_image
from skep.docker.registry_auth import Logins
from skep.docker.routes import Access, check_for_machines, docker_folder, find_engine, host_tls
from skep.gc_pauses import keep_pauses_short, small_steps
from skep.http_client import UrlFetch
from skep.infrakit.remote_plugins import PluginFolder
from skep.logs import configure
from skep.model.engine import ClusterKind, StaticCluster
from skep.model.errors import NotFoundError, RefusedError, UnavailableError
from skep.model.state import Limits
from skep.planner.service_spec import CONTROLLER_LABEL, WORKLOAD_LABEL
from skep.plugins.docker.instances import DockerInstances
from skep.plugins.file import FileInstances
from skep.plugins.flavors.combo import ComboFlavor
from skep.plugins.flavors.swarm import SwarmFlavor
from skep.plugins.flavors.vanilla import VanillaFlavor
from skep.plugins.flavors.zookeeper import ZookeeperFlavor
from skep.plugins.registry import PluginRegistry, RefusedInstances
from skep.plugins.simulator import SimulatorInstances
from skep.ports import Engine, Engines, FlavorPlugin, InstancePlugin
from skep.settings import Settings
from skep.settings.folders import home_or_root, plugins_folder
from skep.store.sqlite import SqliteStore
from skep.store.state_dir import KEY_FILE, StoredSecrets, check_alone

# --- Everything of a controller taken back from the clusters of the settings, without a controller that runs.


async def remove_workloads(clusters: Sequence[StaticCluster], engines: Engines, controller: str) -> tuple[str, ...]:
    """Remove its containers and services; what was removed, in words. Volumes are their users' and stay.

    UnavailableError before anything is removed where an engine does not answer: what is on it can't be known.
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
            f"nothing was removed, since an engine of the settings does not answer: {error}. "
            "Take it out of the settings to leave what is on it"
        ) from error


async def _remove_containers(engine: Engine, controller: str) -> list[str]:
    """Those of workloads alone: a machine is a container too."""
    ours = await engine.containers({CONTROLLER_LABEL: controller, WORKLOAD_LABEL: ""})
    await asyncio.gather(*(engine.remove_container(container.id) for container in ours))
    return [f"container {container.name} on {engine.endpoint}" for container in ours]


async def _remove_services(engine: Engine, controller: str) -> list[str]:
    """Asked of each manager in turn: the first one leaves nothing for the others."""
    listed = await engine.services({"label": [f"{CONTROLLER_LABEL}={controller}"]})
    ours = [service for service in listed if WORKLOAD_LABEL in service.labels]
    await asyncio.gather(*(engine.remove_service(service.id) for service in ours))
    return [f"service {service.name} through {engine.endpoint}" for service in ours]


# --- The composition root: settings to adapters to one task group. The only file that names concrete adapters.

log = structlog.get_logger()

DISPLACED_LOOK_S = 1.0
"""How often it is looked whether the state directory is there: a question to the kernel, and to nobody else."""


@dataclass(frozen=True, slots=True)
class OwnEngine:
    """This host's own engine.

    `images` is one for the whole process: it asks a registry once, and builds once for all machines that boot side by
    side.
    """

    engine: DockerEngine
    images: NodeImages


class Daemon(Core):
    """The core, and what of its host a request may ask for. Implements server.front.Front."""

    def __init__(self, world: World, options: Options, settings: Settings, own: OwnEngine | NotFoundError) -> None:
        """`own`: or why there is none."""
        super().__init__(world, options)
        self._settings, self._own = settings, own

    def info(self) -> Info:
        endpoint = "" if isinstance(self._own, NotFoundError) else self._own.engine.endpoint
        return Info(self._settings.controller, __version__, endpoint, str(self._settings.state_dir), os.getpid())

    async def build_image(self, which: Literal["node", "example"]) -> str:
        if isinstance(self._own, NotFoundError):
            raise NotFoundError(str(self._own))
        if which == "example":
            return await build_example_image(self._own.engine)
        return await self._own.images.ensure(self._settings.node_image)


def serve(
    settings: Settings, wording: Sequence[structlog.typing.Processor] = (), state_dir_with: str = "--state-dir"
) -> None:
    """Run until SIGTERM or SIGINT. SkepError, or a group of them, says in words why it could not.

    `wording` is the log's; `state_dir_with`: how this program is told another state directory.
    """
    configure(settings.log_level, settings.log_format, wording)
    keep_pauses_short()
    while asyncio.run(_serve(settings, state_dir_with)):
        log.info("starting anew")
    # All is closed. Without this the interpreter searches everything for garbage on its way out: 0.4 s of CPU.
    gc.freeze()


def tear_down(settings: Settings) -> tuple[str, ...]:
    """Remove every workload on the clusters of the settings, and every machine, network, volume and document of this
    controller; what was removed, in words.

    RefusedError while a server holds the state directory: it would make them again.
    """
    return asyncio.run(_tear_down(settings))


async def _serve(settings: Settings, state_dir_with: str) -> bool:
    """Until it is told to stop, or its state directory is not there any more: then True, for it has to begin anew."""
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signal_number, stop.set)
    _check_shown(settings)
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
                group.create_task(small_steps(), name="garbage"),
                group.create_task(_stop_when_displaced(store, stop), name="state directory"),
            ]
            await _answer(settings, daemon, certificates, stop)
            for task in (core, *beside):
                task.cancel()
        is_displaced = bool(store.displaced())
        if is_displaced and await store.write_anew():
            log.warning("what the state directory held is written anew", state_dir=str(settings.state_dir))
    log.info("stopped")
    return is_displaced


async def _stop_when_displaced(store: SqliteStore, stop: asyncio.Event) -> None:
    """Nothing that is written would last, and another server could start on a directory of the same name."""
    while not (why := store.displaced()):  # noqa: ASYNC110 - nobody tells who holds a file that it was unlinked
        await asyncio.sleep(DISPLACED_LOOK_S)
    log.error(why)
    await asyncio.sleep(DISPLACED_LOOK_S)  # until all of it is removed, or what replaces it is whole
    stop.set()


def _check_shown(settings: Settings) -> None:
    """RefusedError where engines would be shown a certificate that is not for clients."""
    shown = [one for one in settings.cluster_tls if one.endpoints and one.files.cert]
    if shown:
        from skep.certificates.folder import check_for_clients  # noqa: PLC0415 - only for those who need it

        for one in shown:
            check_for_clients(one.cluster, one.files.cert)


def _certificates(settings: Settings) -> Certificates | None:
    """RefusedError where they are of no use: before anything else is begun."""
    if not settings.tls_listen:
        return None
    return Certificates(ServerFiles(settings.tls_cert, settings.tls_key, settings.tls_client_ca))


async def _answer(settings: Settings, daemon: Daemon, certificates: Certificates | None, stop: asyncio.Event) -> None:
    """Until `stop`, on the socket and, where that was asked for, on a loopback address and over TLS."""
    api = create_api(daemon)
    async with asyncio.TaskGroup() as group:
        group.create_task(ApiServer(settings.socket, api).serve(stop), name="api")
        if settings.insecure_http:
            group.create_task(LoopbackServer(settings.insecure_http, api).serve(stop), name="insecure http")
        if certificates:
            group.create_task(TlsServer(settings.tls_listen, api, certificates).serve(stop), name="tls")


async def _build(settings: Settings, stack: AsyncExitStack, store: SqliteStore) -> Daemon:
    engines, hub, clock = _engines(settings), Hub(), SystemClock()
    stack.push_async_callback(engines.close)
    own = _own_engine_or_why(settings, engines)
    static = EngineBook(settings.clusters, engines, clock, hub.cluster_changed)
    clusters = ClusterBook(store, engines, clock, hub.cluster_changed, static)
    instances: dict[str, InstancePlugin] = {
        "instance-docker": await _docker_instances(settings, own, engines),
        "instance-file": FileInstances(_files(settings)),
        "instance-simulator": SimulatorInstances(clock),
    }
    flavors = _flavors(clusters, engines, clock)
    elsewhere = _elsewhere([*instances, *flavors, "flavor-combo"])
    stack.push_async_callback(elsewhere.close)
    # Combos are looked up among these too, but for combos within combos, which they know themselves.
    flavors["flavor-combo"] = ComboFlavor(PluginRegistry(instances, flavors, elsewhere))
    world = World(
        store=store,
        clock=clock,
        rng=random.SystemRandom(),
        plugins=PluginRegistry(instances, flavors, elsewhere, elsewhere.socket_of),
        watched=instances,
        secrets=await StoredSecrets.of(store, settings.state_dir / KEY_FILE),
        engines=engines,
        static=static,
        clusters=clusters,
        hub=hub,
        mark_of_login=Logins(docker_folder(os.environ, home_or_root()), clock).mark,
    )
    return Daemon(world, _options(settings), settings, own)


def _flavors(clusters: ClusterBook, engines: DockerEngines, clock: SystemClock) -> dict[str, FlavorPlugin]:
    """Those that hold no others."""
    fetch = UrlFetch()
    return {
        "flavor-swarm": SwarmFlavor(clusters, engines, clock, fetch=fetch),
        "flavor-vanilla": VanillaFlavor(fetch),
        "flavor-zookeeper": ZookeeperFlavor(),
    }


def _elsewhere(built_in: Sequence[str]) -> PluginFolder:
    """Plugins that are programs of their own, InfraKit's or skep's."""
    folder = plugins_folder(os.environ)
    return PluginFolder(folder, f"; built in are {', '.join(sorted(built_in))}, and others have sockets in {folder}")


def _files(settings: Settings) -> Path:
    """Where the file plugin's machines are."""
    return settings.state_dir / "instances"


def _own_engine(settings: Settings, engines: DockerEngines) -> OwnEngine:
    """NotFoundError where this host has none."""
    engine = engines.engine(find_engine(settings.engine, os.environ, home_or_root(), settings.state_dir))
    return OwnEngine(engine, NodeImages(engine, settings.pull_timeout_s))


def _own_engine_or_why(settings: Settings, engines: DockerEngines) -> OwnEngine | NotFoundError:
    """Who names clusters in the settings needs no engine on this host; NotFoundError is raised for all others."""
    try:
        return _own_engine(settings, engines)
    except NotFoundError as error:
        if not settings.clusters:
            raise
        # Nobody has asked for machines yet; whoever does, is told the same.
        log.debug("no machines can be made on this host", reason=str(error))
        return error


def _engines(settings: Settings) -> DockerEngines:
    """This host's own engine takes its TLS files from the environment, as docker's client does."""
    home, given = home_or_root(), settings.engine or os.environ.get("DOCKER_HOST", "")
    own = host_tls(os.environ, home) if given.startswith("tcp://") else None
    tls = ({given: own} if own else {}) | dict(settings.tls())
    access = Access(tls, docker_folder(os.environ, home))
    return DockerEngines(settings.call_limit, settings.engine_timeout_s, access)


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
        return RefusedInstances(str(own), out_of_sight=True)
    try:
        await check_for_machines(own.engine)
    except RefusedError as error:
        return RefusedInstances(str(error))

    async def node_image() -> str:
        return await own.images.ensure(settings.node_image)

    instances = DockerInstances(own.engine, engines, settings.controller, settings.state_dir, node_image, SystemClock())
    check_alone(settings.controller, await instances.other_homes())
    return instances


async def _tear_down(settings: Settings) -> tuple[str, ...]:
    async with AsyncExitStack() as stack:
        store = SqliteStore(settings.state_dir / "skep.db")
        stack.push_async_callback(store.close)
        engines = _engines(settings)
        stack.push_async_callback(engines.close)
        workloads = await remove_workloads(settings.clusters, engines, settings.controller)
        files = await FileInstances(_files(settings)).remove_everything()
        removed = (*workloads, *await _remove_machines(settings, engines), *files)
        for document in await store.list(""):
            await store.delete(document.key)
    return removed


async def _remove_machines(settings: Settings, engines: DockerEngines) -> tuple[str, ...]:
    """Where there is no engine, there is nothing on it to remove."""
    try:
        own = _own_engine(settings, engines)
    except NotFoundError:
        return ()
    instances = await _docker_instances(settings, own, engines)
    return await instances.remove_everything() if isinstance(instances, DockerInstances) else ()

"""Runs `skep serve`, and implements `skep down`.

This is the composition root: it opens the store, has `assembly.py` build the control plane, and runs the listeners.
"""

import asyncio
import gc
import os
import resource
import signal
import socket
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, contextmanager, suppress
from typing import Never

from starlette.types import ASGIApp

from skep import __version__
from skep.api.app import create_api
from skep.api.gateway import Gateway
from skep.api.listeners.loopback import LoopbackServer
from skep.api.listeners.server import ApiServer
from skep.api.listeners.tls import Certificates, ServerFiles, TlsServer
from skep.api.listeners.web_server import WebServer
from skep.api.peers.listener import PeerServer
from skep.api.revocations import RevocationGuard, Revocations
from skep.certificates.folder import check_for_clients, check_for_servers
from skep.controller.clusters.static import StaticClusters, kind_of
from skep.controller.stacks.cluster import remove_all_objects
from skep.controller.state.specs import SpecCatalog
from skep.controller.workloads.running_owners import refuse_running_owners
from skep.docker.engine import DockerEngines
from skep.docker.node_image import NodeImages
from skep.model.docker.engine import ClusterKind, StaticCluster
from skep.model.errors import NotFoundError, RefusedError, SkepError, UnavailableError, leaf_errors
from skep.model.hosts.hosts import HostRecord
from skep.model.leadership import Home, Host
from skep.model.maintenance import Maintenance
from skep.model.runs.runs import RUN_LABEL
from skep.model.stack import NAMESPACE_LABEL
from skep.notify import apprise_process
from skep.planner.maintenance.reports import left_behind
from skep.planner.render.container_spec import is_task
from skep.planner.render.service_spec import CONTROLLER_LABEL, WORKLOAD_LABEL
from skep.plugins.file import FileInstances
from skep.ports import Engine, Engines, Fence, Store, no_fence
from skep.server.assembly import (
    HostEngine,
    StoreAccess,
    assemble,
    check_host,
    docker_instances,
    engines_of,
    file_instances,
)
from skep.server.shared_server import SharedServer
from skep.server.store_commands import lease_for_teardown
from skep.server.stores import close_local_store, lock_state_dir, open_sqlite
from skep.service_updates import send_removal
from skep.settings import Settings
from skep.store.copy import documents_of, write_all
from skep.store.documents import HOMES_PATH, MAINTENANCE_PATH, SERVERS_PATH, decode, host_path, require_open
from skep.store.sqlite import SqliteStore
from skep.store.state_dir import KEY_FILE, StoredSecrets, host_id
from skep.system.clock import SystemClock
from skep.system.logs import Line, configure, log

STATE_DIR_CHECK_S = 1.0
"""How often to check that the state directory still exists. The check is local and cheap."""


def serve(settings: Settings, reword: Callable[[Line], Line] = dict, state_dir_with: str = "--state-dir") -> None:
    """Run a server until SIGTERM or SIGINT. Raises SkepError, or a group of them, on failure.

    `reword` rewrites log lines. `state_dir_with` names the flag or variable for the state directory in errors.
    """
    configure(settings.log_level, settings.log_format, reword)
    apprise_process.check(settings.notify, str(settings.config))
    keep_pauses_short()
    _raise_open_files_limit()
    try:
        while asyncio.run(_serve(settings, state_dir_with)):
            log.info("restarting")
    except Exception as error:
        for leaf in leaf_errors(error):
            if not isinstance(leaf, SkepError):
                log.error("stopped after an unexpected error", exc_info=leaf)  # a second run may not repeat it
        raise
    # Everything is closed. Skipping the garbage collection at exit saves 0.4 s of CPU.
    gc.freeze()


OPEN_FILES = 8192
"""The limit on open files that the server asks for.

Each followed container takes a connection. The usual limit of 1,024 would leave none for reconciling.
"""


def _raise_open_files_limit() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, OPEN_FILES)), hard))


def tear_down(settings: Settings) -> tuple[str, ...]:
    """Removes the controller's workloads, machines, networks, volumes and documents. Returns their descriptions.

    Raises RefusedError while a server holds the state directory, leads, or manages any of them from another store.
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
    is_displaced = False
    async with AsyncExitStack() as stack:
        stack.enter_context(_reloading_on_hangup(certificates))
        if settings.store.kind == "sqlite":
            store = open_sqlite(settings, stack, state_dir_with)
            is_displaced = await _serve_alone(settings, stack, store, certificates, stop)
        else:
            await close_local_store(settings, state_dir_with)
            lock_state_dir(settings, stack, state_dir_with)
            await _serve_shared(settings, stack, certificates, stop)
    log.info("stopped")
    return is_displaced


@contextmanager
def _reloading_on_hangup(certificates: Certificates | None) -> Iterator[None]:
    """Handles SIGHUP, and ignores it afterwards. asyncio's own handler would restore the default, which kills."""

    def reload() -> None:
        log.info("received SIGHUP: only TLS files are reloaded; changed settings need a restart")
        if certificates:
            certificates.reload()

    loop = asyncio.get_running_loop()
    signal.signal(signal.SIGHUP, lambda *_: loop.call_soon_threadsafe(reload))
    try:
        yield
    finally:
        signal.signal(signal.SIGHUP, signal.SIG_IGN)


async def _serve_alone(
    settings: Settings,
    stack: AsyncExitStack,
    store: SqliteStore,
    certificates: Certificates | None,
    stop: asyncio.Event,
) -> bool:
    """Serve as the only server of a SQLite store. Returns True if the state directory was removed or replaced."""
    await require_open(store)
    if await store.get(SERVERS_PATH):  # a single server may change its settings
        await store.delete(SERVERS_PATH)
    host = await check_host(settings)
    secrets = await StoredSecrets.of(store, settings.state_dir / KEY_FILE)
    plane = assemble(
        settings, stack, host, StoreAccess(store, secrets, await _host_if_groups_live_elsewhere(settings, store))
    )
    log.info("serving", version=__version__, controller=settings.controller, socket=str(settings.socket))
    async with asyncio.TaskGroup() as group:
        core = group.create_task(plane.run(f"{settings.controller} {os.getpid()}"), name="core")
        await plane.ready.wait()
        beside = [
            group.create_task(collect_while_busy(), name="garbage"),
            group.create_task(_watch_store(store, stop), name="state directory"),
        ]
        web = _web_server(settings)
        revocations = Revocations(store, settings.installation)
        api = RevocationGuard(
            create_api(plane, web, revocations=revocations, store_failure=lambda: store.write_failure), revocations
        )
        await _serve_api(settings, api, web, certificates, stop)
        for task in (core, *beside):
            task.cancel()
    is_displaced = bool(store.displaced())
    if is_displaced and await store.recreate_file():
        log.warning("recreated the state directory", state_dir=str(settings.state_dir))
    return is_displaced


async def _host_if_groups_live_elsewhere(settings: Settings, store: Store) -> Host | None:
    """This server's host, if the store is a copy with groups that live on another one. Those groups are held."""
    homes = {decode(Home, stored.value).host.id for stored in await store.list(HOMES_PATH)}
    host = Host(host_id(settings.state_dir), settings.server_name) if homes else None
    return host if host and homes != {host.id} else None


async def _serve_shared(
    settings: Settings, stack: AsyncExitStack, certificates: Certificates | None, stop: asyncio.Event
) -> None:
    """Serves as one of several servers. On `stop`, the lease is freed before the listeners have closed."""
    server = await SharedServer.join(settings, stack)
    web = _web_server(settings)
    gateway = Gateway(server, web, revocations=server.revocations, collect_garbage=collect_everything)
    stack.push_async_callback(gateway.close)
    api = RevocationGuard(gateway, server.revocations)
    peer_server = PeerServer(settings.peer_listen, api, server)
    peer_server.on_introduction = server.peers.meet
    log.info("serving", version=__version__, controller=settings.controller, socket=str(settings.socket))
    async with asyncio.TaskGroup() as group:
        group.create_task(peer_server.serve(stop), name="peers")
        group.create_task(_serve_api(settings, api, web, certificates, stop), name="listeners")
        beside = [group.create_task(server.run(), name="election"), group.create_task(collect_while_busy())]
        await stop.wait()
        for task in beside:
            task.cancel()


async def _watch_store(store: SqliteStore, stop: asyncio.Event) -> None:
    """Stops if the state directory disappears: writes would be lost, and a second server could start there.

    After a failed write, it also finds out when the disk has room again.
    """
    while not (why := store.displaced()):  # no event signals an unlinked file
        await asyncio.sleep(STATE_DIR_CHECK_S)
        if store.write_failure:
            await store.retry_writing()
    log.error(why)
    await asyncio.sleep(STATE_DIR_CHECK_S)  # let the removal or replacement finish
    stop.set()


def _check_client_certificates(settings: Settings) -> None:
    """Raises RefusedError if a cluster's certificate is not valid for clients."""
    for tls in settings.cluster_tls:
        if tls.endpoints and tls.files.cert:
            check_for_clients(tls.cluster, tls.files.cert)


def _certificates(settings: Settings) -> Certificates | None:
    """Loads the server's TLS files. Raises RefusedError if they are unusable."""
    if not settings.tls_listen:
        return None
    files = ServerFiles(settings.tls_cert, settings.tls_key, settings.tls_client_ca)
    return Certificates(files, check_use=check_for_servers)


def _web_server(settings: Settings) -> WebServer | None:
    return None if settings.web_listen == "off" else WebServer(settings.web_listen, settings.state_dir)


async def _serve_api(
    settings: Settings, api: ASGIApp, web: WebServer | None, certificates: Certificates | None, stop: asyncio.Event
) -> None:
    """Serves the API until `stop`: on the socket and, if configured, for the web page, on plain HTTP and on TLS."""
    async with asyncio.TaskGroup() as group:
        listeners = [group.create_task(ApiServer(settings.socket, api).serve(stop), name="api")]
        if settings.insecure_http:
            plain = LoopbackServer(settings.insecure_http, api)
            listeners.append(group.create_task(plain.serve(stop), name="insecure http"))
        if certificates:
            tls = TlsServer(settings.tls_listen, api, certificates, web_servers=settings.web_servers)
            listeners.append(group.create_task(tls.serve(stop), name="tls"))
        if web:  # last, so that it cannot take the port of another listener
            group.create_task(web.serve(api, stop), name="web")
        await asyncio.sleep(0)  # each listener opens its socket, or fails, in its first step
        if not any(listener.done() for listener in listeners):
            _notify_ready()


def _notify_ready() -> None:
    """Tells systemd, if it started this process, that clients can connect (sd_notify(3))."""
    address = os.environ.pop("NOTIFY_SOCKET", "")  # programs that the server starts must not report for it
    if not address:
        return
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as manager:
            manager.sendto(b"READY=1", f"\0{address[1:]}" if address.startswith("@") else address)
    except OSError as error:
        log.warning("cannot tell systemd that the server is ready", socket=address, reason=str(error))


# --- skep down


async def _tear_down(settings: Settings) -> tuple[str, ...]:
    async with AsyncExitStack() as stack:
        store: Store
        fence: Fence
        if settings.store.kind == "sqlite":
            store = open_sqlite(settings, stack)
            fence = no_fence
        else:
            store, fence = await lease_for_teardown(settings, stack)
        await require_open(store)
        engines = engines_of(settings, fence)
        stack.push_async_callback(engines.close)
        host = await _host_with_machines(settings)
        clock = SystemClock()
        await _refuse_other_servers(settings, store, engines, host)
        workloads = await remove_workloads(settings.clusters, engines, settings.controller)
        static = StaticClusters(settings.clusters, engines, clock, lambda name: None)
        objects = await remove_all_objects(store, static, engines, clock)
        files = await FileInstances(file_instances(settings)).remove_everything()
        machines = await _remove_machines(settings, engines, host)
        removed = (*workloads, *objects, *machines, *files)
        hosts = Counter(decode(HostRecord, stored.value).group for stored in await store.list(host_path()))
        rounds = await _unfinished_rounds(store)
        await write_all(store, dict.fromkeys(await documents_of(store)))  # None deletes a document
    return (
        *removed,
        *rounds,
        *(f"group {name}, but not its {count} hosts or their Swarm" for name, count in hosts.items()),
    )


async def _unfinished_rounds(store: Store) -> list[str]:
    """Describe the unfinished rounds of maintenance, because nobody will activate their nodes."""
    found = []
    for stored in await store.list(MAINTENANCE_PATH):
        with suppress(RefusedError):
            if (last := decode(Maintenance, stored.value).last) and last.round.is_open:
                found.append(f"the round of maintenance of cluster {last.round.cluster}{left_behind(last)}")
    return found


async def _host_with_machines(settings: Settings) -> HostEngine | None:
    """This host's engine, or None if it cannot have machines. Raises RefusedError if another server manages them."""
    try:
        host = await check_host(settings)
    except NotFoundError:
        return None
    return None if host.error else host


async def _refuse_other_servers(settings: Settings, store: Store, engines: Engines, host: HostEngine | None) -> None:
    """Raise RefusedError if a running server with another store manages objects of this controller."""
    endpoints = [endpoint for cluster in settings.clusters for endpoint in cluster.endpoints]
    if host:
        endpoints.append(host.endpoint)
    reached = [engines.engine(endpoint) for endpoint in dict.fromkeys(endpoints)]
    await asyncio.gather(*map(_kind, reached))  # raises if an engine is unreachable
    own = {uid for document in await SpecCatalog(store, history=0).list() for uid in (document.uid, *document.lives)}
    await refuse_running_owners(reached, settings.controller, own, SystemClock())


async def _remove_machines(settings: Settings, engines: DockerEngines, host: HostEngine | None) -> tuple[str, ...]:
    if host is None:
        return ()
    images = NodeImages(engines.engine(host.endpoint), settings.pull_timeout_s)
    return await docker_instances(settings, host, engines, images).remove_everything()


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
    """The kind of an engine's cluster. If it is unreachable, the error says that nothing was removed."""
    try:
        return kind_of(await engine.info())
    except UnavailableError as error:
        raise UnavailableError(
            f"nothing was removed, because an engine in the settings is unreachable: {error}. "
            "To skip that engine and leave its containers, remove it from the settings"
        ) from error


async def _remove_containers(engine: Engine, controller: str) -> list[str]:
    """Removes the containers of workloads and runs, not machines."""
    listed = await engine.containers({CONTROLLER_LABEL: controller})
    labelled = [container for container in listed if {WORKLOAD_LABEL, RUN_LABEL} & container.labels.keys()]
    ours = [container for container in labelled if not is_task(container)]
    await asyncio.gather(
        *(engine.remove_container(container.id, keep_volumes=NAMESPACE_LABEL in container.labels) for container in ours)
    )
    return [f"container {container.name} on {engine.endpoint}" for container in ours]


async def _remove_services(engine: Engine, controller: str) -> list[str]:
    """Remove the services of workloads and runs.

    Called for each manager in turn. Later managers of the same Swarm find nothing left.
    """
    listed = await engine.services({"label": [f"{CONTROLLER_LABEL}={controller}"]})
    ours = [service for service in listed if {WORKLOAD_LABEL, RUN_LABEL} & service.labels.keys()]
    await asyncio.gather(*(send_removal(engine, service, SystemClock()) for service in ours))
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

UNFREEZE_EVERY_S = 3600.0
"""The interval between collections of all objects. One takes a second with ten thousand workloads, and milliseconds
with a hundred.
"""


class Freezer:
    """Freezes the survivors of each full collection, and unfreezes everything once in UNFREEZE_EVERY_S.

    It is a callback of the collector (`gc.callbacks`). `now_s` is monotonic.
    """

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._unfreeze_at_s = now_s() + UNFREEZE_EVERY_S

    def __call__(self, phase: str, info: Mapping[str, int]) -> None:
        if phase != "stop" or info["generation"] != 2:
            return
        if self._now_s() < self._unfreeze_at_s:
            gc.freeze()
            return
        self._unfreeze_at_s = self._now_s() + UNFREEZE_EVERY_S
        gc.unfreeze()


def collect_everything() -> None:
    """Collects all cycles now, the frozen ones too. It takes 0.2 s on a small installation.

    The survivors stay unfrozen until the next full collection, because a request that is about to end may hold garbage.
    """
    gc.unfreeze()
    gc.collect()
    gc.unfreeze()


STEP_S = 0.1
"""The interval between collections while busy. After 200 reconciles of 8 objects each, one takes under a millisecond.
"""
IDLE_STEP_S = 1.0
"""The interval between checks of the CPU use while idle."""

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

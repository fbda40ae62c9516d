"""Builds a control plane and its adapters from the settings."""

import os
import random
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from skep import __version__
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.control_plane import ControlPlane
from skep.controller.features.dependencies import Dependencies, Options, Server, no_other_server
from skep.controller.installation.servers import AskServer
from skep.controller.loop.wakeups import Wakeups
from skep.docker import data_volumes
from skep.docker.endpoints import Access, check_for_machines, check_permission, docker_folder, find_engine, host_tls
from skep.docker.engine import DockerEngines
from skep.docker.node_image import REGISTRY_IMAGE, NodeImages, build_example_image, build_restic_image
from skep.docker.registry_auth import Logins
from skep.infrakit.remote_plugins import PluginFolder
from skep.model.docker.images import ImageName
from skep.model.errors import NotFoundError, RefusedError
from skep.model.installation.installation import SOURCE_CACHE, SSH_CONFIG
from skep.model.leadership import Host
from skep.model.state import Limits
from skep.model.views.views import Info
from skep.notify.senders import UrlSenders
from skep.plugins import builtin
from skep.plugins.docker.instances import DockerInstances
from skep.plugins.flavors.combo import ComboFlavor
from skep.plugins.registry import PluginRegistry, UnavailableInstances
from skep.ports import Fence, InstancePlugin, Store, no_fence
from skep.settings import Settings
from skep.source.git_source import GitSource
from skep.store.log_files import LOGS_FOLDER, LogFolder
from skep.store.state_dir import StoredSecrets, check_alone
from skep.system.clock import SystemClock
from skep.system.folders import home_or_root, plugins_folder
from skep.system.http_client import UrlFetch
from skep.system.logs import log
from skep.system.ssh.connections import Ssh, SshLogins
from skep.system.ssh.freezer import SshFreezer
from skep.system.ssh.host_control import SshHostControl
from skep.system.ssh.kept_logs import SshKeptLogs
from skep.system.ssh.keys import MachineKeys
from skep.system.ssh.swapper import SshSwapper
from skep.system.url_probes import HttpProbes

# --- This host's engine


@dataclass(frozen=True, slots=True)
class HostEngine:
    """The result of checking this host's engine at the start.

    `error` says why it cannot run machines. It is a NotFoundError, and `endpoint` is empty, if there is no engine.
    """

    endpoint: str
    cgroup_version: str = ""
    error: NotFoundError | RefusedError | None = None


async def check_host(settings: Settings) -> HostEngine:
    """Find this host's engine, and check whether it can run machines.

    A local engine is optional. NotFoundError is raised only if this server has machines on it, and no clusters.
    Raises RefusedError if another server manages this controller's machines.
    """
    if settings.installation and not has_machines(settings):  # its engine may be stopped, or not installed yet
        return HostEngine(settings.engine, error=RefusedError("an installed server creates no machines on its host"))
    try:
        endpoint = find_engine(settings.engine, os.environ, home_or_root(), settings.state_dir)
        if not has_machines(settings):
            check_permission(endpoint)
    except NotFoundError as error:
        if has_machines(settings) and not settings.clusters:
            raise  # the engine may be starting, and a service manager tries again
        # Debug level is enough: a request for machines gets the same error.
        log.debug("cannot create machines on this host", reason=str(error))
        return HostEngine("", error=error)
    engines = engines_of(settings)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(engines.close)
        try:
            host = HostEngine(endpoint, (await check_for_machines(engines.engine(endpoint))).cgroup_version)
        except RefusedError as error:
            return HostEngine(endpoint, error=error)
        images = NodeImages(engines.engine(endpoint), settings.pull_timeout_s)
        check_alone(settings.controller, await docker_instances(settings, host, engines, images).other_state_dirs())
    return host


def has_machines(settings: Settings) -> bool:
    """Whether this server has created machines on its host's engine."""
    return any((settings.state_dir / "m").glob("*"))


def docker_instances(
    settings: Settings, host: HostEngine, engines: DockerEngines, images: NodeImages
) -> DockerInstances:
    """The plugin for machines on this host's engine."""
    engine = engines.engine(host.endpoint)
    node_image = partial(images.ensure, settings.node_image)
    name = settings.controller
    folder = settings.state_dir
    return DockerInstances(engine, engines, name, folder, node_image, SystemClock(), cgroup_version=host.cgroup_version)


def engines_of(settings: Settings, fence: Fence = no_fence, ssh: Ssh | None = None) -> DockerEngines:
    """The clients for all engines, with their TLS files and registry logins.

    This host's engine takes its TLS files from the environment, as the Docker CLI does.
    """
    home = home_or_root()
    given = settings.engine or os.environ.get("DOCKER_HOST", "")
    own = host_tls(os.environ, home) if given.startswith("tcp://") else None
    tls = {given: own} if own else {}
    tls |= dict(settings.tls())
    tls |= {f"#{entry.cluster}": entry.files for entry in settings.cluster_tls}
    access = Access(tls, _docker_folder(settings), ssh, fence=fence)
    return DockerEngines(settings.call_limit, settings.engine_timeout_s, access)


def _docker_folder(settings: Settings) -> Path:
    """The directory with Docker's config.json.

    An installation's logins to registries replace those of the server's user.
    """
    if settings.installation and settings.installation.has_logins:
        return settings.config.parent
    return docker_folder(os.environ, home_or_root())


def file_instances(settings: Settings) -> Path:
    """The directory of the file plugin's machines."""
    return settings.state_dir / "instances"


# --- The control plane


@dataclass(frozen=True, slots=True)
class StoreAccess:
    """A control plane's store, and what it needs if other servers share that store.

    `fence` then raises once this server's term as the leader has ended. `host` is set if other servers may have
    machines.
    """

    store: Store
    secrets: StoredSecrets
    host: Host | None = None
    fence: Fence = no_fence
    ask_server: AskServer = no_other_server


def assemble(settings: Settings, stack: AsyncExitStack, host: HostEngine, access: StoreAccess) -> ControlPlane:
    """Build a control plane with all its adapters. Does no I/O. `stack` closes the connections."""
    keys = MachineKeys(access.store, access.secrets.ssh_seed())
    is_installed = settings.installation is not None
    command = ("ssh", "-F", SSH_CONFIG) if is_installed else ("ssh",)
    ssh = Ssh(command, fence=access.fence, keys=keys, is_installed=is_installed)
    stack.push_async_callback(ssh.close)
    engines = engines_of(settings, access.fence, ssh)
    wakeups = Wakeups()
    clock = SystemClock()
    stack.push_async_callback(engines.close)
    static = StaticClusters(settings.clusters, engines, clock, wakeups.cluster_changed)
    clusters = ClusterRegistry(access.store, engines, clock, wakeups.cluster_changed, static)
    # Shared, so that machines that boot together need only one pull or build.
    images = NodeImages(engines.engine(host.endpoint), settings.pull_timeout_s) if host.endpoint else None
    docker: InstancePlugin = UnavailableInstances(str(host.error), may_have_machines=images is None)
    if images and not host.error:
        docker = docker_instances(settings, host, engines, images)
    instances = builtin.instances(docker, file_instances(settings), ssh, engines, clock, is_installed=is_installed)
    flavors = builtin.flavors(clusters, engines, clock, UrlFetch())
    external = _external_plugins([*instances, *flavors, "flavor-combo"], access.fence)
    stack.push_async_callback(external.close)
    # A combo looks up its flavors in this registry, and handles nested combos itself.
    flavors["flavor-combo"] = ComboFlavor(PluginRegistry(instances, flavors, external))
    dependencies = Dependencies(
        store=access.store,
        clock=clock,
        rng=random.SystemRandom(),
        plugins=PluginRegistry(instances, flavors, external, external.socket_of),
        watched=instances,
        secrets=access.secrets,
        engines=engines,
        static=static,
        clusters=clusters,
        wakeups=wakeups,
        url_probes=HttpProbes(),
        senders=UrlSenders(clock, access.fence),
        mark_of_login=Logins(_docker_folder(settings), clock).mark,
        node_endpoints=_node_endpoints(settings),
        shared_volumes=frozenset(settings.shared_volumes),
        logins=SshLogins(ssh, keys),
        host_control=SshHostControl(ssh),
        freezer=SshFreezer(ssh),
        swapper=SshSwapper(ssh),
        kept_logs=SshKeptLogs(ssh),
        log_files=LogFolder(settings.state_dir / LOGS_FOLDER),
        fence=access.fence,
        ask_server=access.ask_server,
        source=_source(settings),
        server=_server(settings, host, engines, images),
    )
    return ControlPlane(dependencies, _options(settings, access.host))


def _source(settings: Settings) -> GitSource | None:
    if (source := settings.source) is None:
        return None
    cache = settings.state_dir / SOURCE_CACHE
    path = source.options.path
    return GitSource(source.remote, cache, path=path, installation=source.installation, age_key=source.age_key)


def _server(settings: Settings, host: HostEngine, engines: DockerEngines, images: NodeImages | None) -> Server:
    """The server's identity, and its function that builds images. `images` is None if this host has no engine."""

    async def build_image(which: ImageName) -> str:
        if images is None:
            raise NotFoundError(str(host.error))
        if which == "example":
            return await build_example_image(engines.engine(host.endpoint))
        if which == "restic":
            return await build_restic_image(engines.engine(host.endpoint), os.environ.get("PATH", ""))
        return await images.ensure(settings.node_image)

    info = Info(settings.controller, __version__, host.endpoint, str(settings.state_dir), os.getpid())
    return Server(info, settings.server_name, str(settings.store), build_image)


def _external_plugins(built_in: Sequence[str], fence: Fence) -> PluginFolder:
    """Plugins that run as separate programs."""
    folder = plugins_folder(os.environ)
    hint = f"; built-in plugins: {', '.join(sorted(built_in))}; others need a socket in {folder}"
    return PluginFolder(folder, hint, fence=fence)


def _node_endpoints(settings: Settings) -> dict[str, str]:
    """The template for the endpoints of nodes, by cluster.

    A template that uses TLS files ends with `#CLUSTER`, because two clusters may have one template.
    """
    with_tls = {entry.cluster for entry in settings.cluster_tls}
    found = {}
    for endpoint in settings.node_endpoint:
        uses_tls = endpoint.cluster in with_tls and endpoint.template.startswith(("tcp://", "https://"))
        found[endpoint.cluster] = f"{endpoint.template}#{endpoint.cluster}" if uses_tls else endpoint.template
    return found


def _options(settings: Settings, host: Host | None) -> Options:
    return Options(
        controller=settings.controller,
        resync_s=settings.resync_s,
        poll_s=settings.poll_s,
        drain_wait_s=settings.drain_wait_s,
        history=settings.history,
        events_kept=settings.events_kept,
        call_limit=settings.call_limit,
        host=host,
        installed=settings.installation,
        source=settings.source.options if settings.source else None,
        receivers=settings.notify,
        repositories=settings.repositories,
        backup_image=settings.backup_image,
        doctor=settings.doctor,
        disk_check_s=settings.disk_check_s,
        clean_images=frozenset(settings.clean_images),
        helper_images=(data_volumes.HELPER_IMAGE, settings.node_image or REGISTRY_IMAGE),
        limits=replace(Limits(), parallel=settings.parallel),
    )

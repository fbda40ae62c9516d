"""The settings and the adapters that a control plane is given."""

import random
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field

from skep import __version__
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.installation.servers import AskServer
from skep.controller.loop.wakeups import Wakeups
from skep.controller.operations.logs.kept import KeptLogs
from skep.controller.workloads.containers.inventory import CLASSIC_AGE_S
from skep.controller.workloads.swarm.backend import MarkOfLogin, no_logins
from skep.model.alerts import Message, Receiver, ReceiverAnswer
from skep.model.docker.images import ImageName
from skep.model.domains.urls import UrlCheck, UrlFault, UrlReply
from skep.model.errors import NotFoundError
from skep.model.installation.installed import Installed, ServerReply
from skep.model.leadership import Host
from skep.model.restic.restic import HELPER_IMAGE, Repository
from skep.model.source.source import SourceOptions
from skep.model.state import Limits
from skep.model.views.views import Info
from skep.planner.plan_builder import BURST_MAX
from skep.ports import (
    Clock,
    Engines,
    Fence,
    Freezer,
    HostControl,
    InstancePlugin,
    LogFiles,
    MachineLogins,
    Plugins,
    Secrets,
    Senders,
    Source,
    Store,
    Swapper,
    UrlProbes,
    no_fence,
)


@dataclass(frozen=True, slots=True)
class Options:
    """Settings of the control plane. `settings/definitions.py` explains the defaults.

    call_limit: concurrent calls to one engine.
    burst: concurrent creates or destroys in a group whose machines run elsewhere and join no Swarm (W8).
    classic_age_s: maximum age of a classic Swarm manager's cache.
    own_machine: logical ID of the machine that skep runs on.
    host: this server, if it shares its store with others.
    overview: keep the overview up to date, and record its problems as events. Alerts need it.
    doctor: the schedules of checkups, by cluster.
    helper_images: the images of skep's own containers, besides `backup_image`.
    installed: this server, if `skep install` has set it up.
    source: the branch that an installed server follows. It needs `Dependencies.source`.
    """

    controller: str = "skep"
    resync_s: float = 30.0
    poll_s: float = 10.0
    drain_wait_s: float = 600.0
    history: int = 10
    events_kept: int = 1000
    call_limit: int = 4
    burst: int = BURST_MAX
    classic_age_s: float = CLASSIC_AGE_S
    own_machine: str = ""
    host: Host | None = None
    overview: bool = True
    receivers: tuple[Receiver, ...] = ()
    repositories: Mapping[str, Repository] = field(default_factory=dict)
    backup_image: str = HELPER_IMAGE
    doctor: Mapping[str, str] = field(default_factory=dict)
    disk_check_s: float = 0.0
    clean_images: frozenset[str] = frozenset()
    helper_images: tuple[str, ...] = ()
    installed: Installed | None = None
    source: SourceOptions | None = None
    limits: Limits = field(default_factory=Limits)

    @property
    def encrypts(self) -> bool:
        """Whether new overlay networks are encrypted."""
        return self.installed is not None and self.installed.encrypt is True

    @property
    def is_rehearsal(self) -> bool:
        return self.installed is not None and self.installed.is_rehearsal


async def _no_engine(which: ImageName) -> str:
    raise NotFoundError("this server has no engine to build images on")


@dataclass(frozen=True, slots=True)
class Server:
    """The process that runs the control plane, as the API shows it.

    name, store: the server's name and its store's URL, for `skep leader`.
    build_image: builds an image on the local engine, and returns its name.
    """

    info: Info = field(default_factory=lambda: Info("skep", __version__, "", "", 0))
    name: str = ""
    store: str = ""
    build_image: Callable[[ImageName], Awaitable[str]] = _no_engine


async def no_other_server(address: str) -> ServerReply:
    """The `ask_server` of a server whose store no other one can share."""
    return ServerReply(error="the state is still in one server's SQLite file")


class _NoSenders:
    """The senders of a control plane without receivers."""

    async def send(self, receiver: Receiver, message: Message) -> ReceiverAnswer:
        return await self.ping(receiver)

    async def ping(self, receiver: Receiver) -> ReceiverAnswer:
        return ReceiverAnswer(False, "this program sends no alerts")


class _NoUrlProbes:
    """The probes of a control plane without stacks."""

    async def probe(self, check: UrlCheck) -> UrlReply:
        return UrlReply("this program probes no URLs", fault=UrlFault.RESPONSE)


@dataclass(frozen=True, slots=True)
class Dependencies:
    """The external dependencies of the control plane.

    watched: instance plugins whose event streams wake groups.
    static: clusters defined in the settings.
    clusters: static clusters, and clusters formed by manager groups.
    mark_of_login: detects a new login of this host to an image's registry.
    node_endpoints: the setting `node_endpoint`, by cluster.
    fence: checked before each action.
    logins: without them, only instance plugins that know endpoints can form a Swarm.
    shared_volumes: the clusters whose volumes lie on a shared file system, and need no pins.
    host_control: without it, no host can be maintained.
    freezer: without it, a backup `while: frozen` stops its writers.
    swapper: without it, a restore writes the volumes while their services are stopped.
    log_files: without them, a stop saves no output.
    kept_logs: without them, or outside an installation, logs reach only as far back as Docker's.
    """

    store: Store
    clock: Clock
    rng: random.Random
    plugins: Plugins
    watched: Mapping[str, InstancePlugin]
    secrets: Secrets
    engines: Engines
    static: StaticClusters
    clusters: ClusterRegistry
    wakeups: Wakeups
    mark_of_login: MarkOfLogin = no_logins
    node_endpoints: Mapping[str, str] = field(default_factory=dict)
    fence: Fence = no_fence
    logins: MachineLogins | None = None
    shared_volumes: frozenset[str] = frozenset()
    server: Server = field(default_factory=Server)
    senders: Senders = field(default_factory=_NoSenders)
    url_probes: UrlProbes = field(default_factory=_NoUrlProbes)
    host_control: HostControl | None = None
    freezer: Freezer | None = None
    swapper: Swapper | None = None
    log_files: LogFiles | None = None
    kept_logs: KeptLogs | None = None
    ask_server: AskServer = no_other_server
    source: Source | None = None

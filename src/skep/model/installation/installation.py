"""The state of a host, as `skep install` finds it."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from enum import StrEnum

from skep.model.hosts.firewall import HostFirewall, SwarmTraffic
from skep.model.hosts.host_obstacles import HostPort
from skep.model.leadership import LeaderView
from skep.model.logs.kept_logs import LogKeeper

SSH_CONFIG = "/opt/skep/ssh/config"
"""An installed server's own ssh config."""

SOURCE_CACHE = "source-cache"
"""The folder in a server's state directory that has its copy of the git repository."""


class StoreKind(StrEnum):
    """The place of an installation's state."""

    SQLITE = "sqlite"
    SWARM = "swarm"


@dataclass(frozen=True, slots=True)
class Setup:
    """A program and its settings, which a server changes together. `settings` is the keyed hash of their files.

    In a host's state, `build` is empty if it does not fit the host's Python, and `settings` if a file was edited.
    """

    build: str
    settings: str
    store: StoreKind


@dataclass(frozen=True, slots=True)
class Stamp:
    """The last install or deploy that changed a host. `version` is the release of skep that ran it.

    `change` is random, and tells apart two copies of a folder that have reached the same serial.
    is_rebuilding: `--restore` has founded this Swarm, and has yet to see all stacks come back.
    is_rehearsal: `--rehearse` has set up this host. No other install or deploy changes it.
    starts_paused: `--new-swarm` is founding a Swarm. The folder has forgotten the old one, so a repetition asks here.
    person, wall_s, stacks: who made the change, when, and to which stacks. Only for messages, and empty up to 0.6.0.
    commit: the folder's HEAD, if that has all of the change.
    """

    installation: str
    serial: int
    version: str = ""
    change: str = ""
    is_rebuilding: bool = False
    person: str = ""
    wall_s: float = 0.0
    stacks: tuple[str, ...] = ()
    commit: str = ""
    is_rehearsal: bool = False
    starts_paused: bool = False

    def is_same_change(self, other: "Stamp") -> bool:
        return (self.serial, self.change) == (other.serial, other.change)


@dataclass(frozen=True, slots=True)
class Ancestry:
    """The commits of the hosts' stamps, as the folder's git sees them.

    contained: by HEAD. left: the folder has switched away from them, and has only taken an uncommitted marker along.
    has_loose_serial: the marker is committed, apart from its serial. That can stop a pull.
    git_error: the reason why git cannot read the folder's repository, if it cannot.
    """

    contained: frozenset[str] = frozenset()
    left: frozenset[str] = frozenset()
    has_loose_serial: bool = False
    git_error: str = ""


@dataclass(frozen=True, slots=True, order=True)
class Login:
    """The SSH login with which the servers reach a host. Each host key is `TYPE BASE64`."""

    address: str
    user: str
    port: int
    host_keys: tuple[str, ...]


@dataclass(frozen=True, slots=True, order=True)
class ManagerKey:
    """A manager's public key, as `TYPE BASE64`. Hosts accept it only from `address`."""

    address: str
    key: str


class Database(StrEnum):
    """The state of a host's SQLite store. The servers of a store in the Swarm keep a CLOSED one."""

    ABSENT = "absent"
    OPEN = "open"
    CLOSED = "closed"
    UNREADABLE = "unreadable"


class Membership(StrEnum):
    """A host's role in a Swarm.

    NONE includes a host without Docker. UNKNOWN: its Engine is silent, locked, or on its way into a Swarm.
    """

    NONE = "none"
    WORKER = "worker"
    MANAGER = "manager"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class SwarmState:
    """A host's view of its Swarm.

    id: known also on a worker and without a quorum, from the node's certificate. Empty if unknown.
    managers: their addresses, as this node has last heard.
    has_quorum: this manager has just read from the Swarm.
    stores: the controller names of skep's stores in the Swarm. None means unknown.
    controllers: the controller names in the labels of its services. Empty without a quorum.
    published: the ports of those services. `plain_networks` are their overlay networks without encryption.
    error: why the membership or the stores are unknown.
    has_autolock: this manager's key is encrypted. Known also without a quorum.
    """

    membership: Membership = Membership.NONE
    id: str = ""
    node_id: str = ""
    address: str = ""
    managers: tuple[str, ...] = ()
    has_quorum: bool = False
    stores: tuple[str, ...] | None = None
    error: str = ""
    controllers: tuple[str, ...] = ()
    published: frozenset[HostPort] = frozenset()
    has_autolock: bool = False
    plain_networks: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ForeignSkep:
    """A skep that `skep install` has not set up. `what` names it, as in `root's unit skep.service`.

    obstacle: why it cannot be adopted. The fields below count only if this is empty.
    store_key_sha256: of the key of its store in the Swarm, in hex.
    settings: the names of the settings that it has set, such as `resync_s` and `notify.team`.
    """

    what: str
    obstacle: str = ""
    controller: str = "skep"
    store: StoreKind = StoreKind.SQLITE
    store_key_sha256: str = ""
    settings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class HostState:
    """The state of a host's system, Swarm and skep server, as `Host.examine` finds it.

    python: its version, or the one that apt would install if `has_python` is false. None if there is neither.
    apt_error: why apt could not fetch its package lists, if it offers no Python.
    glibc: None for another C library.
    has_git: with an SSH client and CA certificates.
    has_source: it has the installation's key, also in unused settings, or a copy of the git repository.
    builds: the complete uploads that fit this Python.
    setup: the one that its unit starts. `is_running`: a process of that setup runs, and the unit starts at boot.
    last_up: the last setup that came up.
    view: the response of its server, also of a foreign one. None without a response.
    is_moving: a move of the store has begun here. The store in the Swarm may be incomplete until it is repeated.
    key, logins: a manager's public key, and the hosts that its server knows. `authorized`: the keys that open `login`.
    """

    login: Login
    hostname: str = ""
    machine_id: str = ""
    system: str = ""
    addresses: tuple[str, ...] = ()
    architecture: str = "x86_64"
    glibc: tuple[int, int] | None = None
    python: tuple[int, int] | None = None
    has_python: bool = True
    apt_error: str = ""
    has_systemd: bool = True
    has_docker: bool = False
    has_git: bool = False
    has_source: bool = False
    swarm: SwarmState = SwarmState()
    stamp: Stamp | None = None
    builds: frozenset[str] = frozenset()
    setup: Setup | None = None
    last_up: Setup | None = None
    is_running: bool = False
    view: LeaderView | None = None
    database: Database = Database.ABSENT
    is_moving: bool = False
    foreign: ForeignSkep | None = None
    key: str = ""
    logins: frozenset[Login] = frozenset()
    authorized: frozenset[ManagerKey] = frozenset()
    firewall: HostFirewall = field(default_factory=HostFirewall)
    traffic: SwarmTraffic = field(default_factory=SwarmTraffic)
    log_keeper: LogKeeper | None = None
    has_shutdown_hook: bool = False

    @property
    def address(self) -> str:
        return self.login.address

    @property
    def has_engine(self) -> bool:
        """Whether Docker is installed, and has answered."""
        return self.has_docker and self.swarm.membership is not Membership.UNKNOWN

    @property
    def is_up(self) -> bool:
        return self.is_running and not why_not_up(self.view)

    @property
    def is_switching(self) -> bool:
        """Whether no install has seen the present setup come up."""
        return self.setup != self.last_up


def why_not_up(view: LeaderView | None) -> str:
    """The reason why a server is not up, or "" if it has read the store and sees a leader."""
    if view is None:
        return "it does not respond"
    if view.store_error or view.store_age_s is None:
        return f"it cannot read the store: {view.store_error or 'no response yet'}"
    if view.leader_error:
        return f"it cannot reach the leader at {view.address}: {view.leader_error}"
    return "" if view.leader else "it sees no leader"


def logins_of(addresses: Collection[str], states: Collection[HostState]) -> frozenset[Login]:
    """The logins to these hosts. A host without a state keeps the one that the managers know."""
    known = {login.address: login for state in newest_last(states) for login in state.logins}
    known |= {state.address: state.login for state in states}
    return frozenset(login for address, login in known.items() if address in addresses)


def keys_of(managers: Collection[str], states: Collection[HostState]) -> frozenset[ManagerKey]:
    """The keys of these managers. A manager without a state keeps the one that the other managers accept."""
    trusted = newest_last(state for state in states if state.key)
    known = {key.address: key.key for state in trusted for key in sorted(state.authorized)}
    known |= {state.address: state.key for state in states}
    return frozenset(ManagerKey(address, key) for address, key in known.items() if key and address in managers)


def newest_last(states: Iterable[HostState]) -> list[HostState]:
    """The hosts in the order of the last install that has reached each."""
    return sorted(states, key=lambda state: state.stamp.serial if state.stamp else 0)

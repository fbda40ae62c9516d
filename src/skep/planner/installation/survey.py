"""Sets what an installation's folder asks for beside the states of its hosts, and concludes where the Swarm and store
are.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import permutations

from skep.model.hosts.firewall import FirewallOptions
from skep.model.hosts.host_platform import Platform
from skep.model.hosts.hosts import Install
from skep.model.installation.installation import Ancestry, HostState, Membership, Setup, Stamp, StoreKind
from skep.model.source.source import SourceOptions

KEEPER_PYTHON = (3, 8)


@dataclass(frozen=True, slots=True)
class Consent:
    """The flags of `skep install` that each waive a refusal, or allow a change that cannot be undone.

    `rehearse` is set only together with `restore`.
    """

    adopt: bool = False
    overwrite: bool = False
    new_swarm: bool = False
    restore: bool = False
    rehearse: bool = False
    new_defaults: bool = False

    @property
    def may_found(self) -> bool:
        return self.new_swarm or self.restore


@dataclass(frozen=True, slots=True)
class Wanted:
    """What the folder asks for, and the program that installs it.

    stamp: the folder's last change, with this program's version.
    swarm_id, controller: as the folder records them.
    managers, workers: the hosts' addresses.
    docker_sources: the field `Install` of each host.
    digest: hashes the settings for an address, a kind of store and a controller name.
    settings: the names of the folder's settings, as in `ForeignSkep`.
    created_groups: the groups whose machines skep creates.
    log_days: how long the hosts keep logs, or 0 if they keep none.
    encrypt: that setting, or None if the folder has not decided.
    """

    stamp: Stamp
    swarm_id: str
    controller: str
    managers: tuple[str, ...]
    workers: tuple[str, ...]
    docker_sources: Mapping[str, Install]
    build: str
    digest: Callable[[str, StoreKind, str], str]
    settings: frozenset[str]
    store_key_sha256: str
    source: SourceOptions | None = None
    firewall: FirewallOptions = field(default_factory=FirewallOptions)
    created_groups: tuple[str, ...] = ()
    log_days: int = 0
    encrypt: bool | None = None

    @property
    def listed(self) -> tuple[str, ...]:
        return self.managers + self.workers


@dataclass(frozen=True, slots=True)
class InstallationSurvey:
    """All facts from which an install is planned or refused.

    `hosts` have answered, and `silent` has the errors of the others, by address. Both include hosts that the folder
    lists no more.
    """

    wanted: Wanted
    consent: Consent
    hosts: tuple[HostState, ...]
    silent: Mapping[str, str]
    ancestry: Ancestry = field(default_factory=Ancestry)

    # --- Hosts

    @property
    def listed(self) -> list[HostState]:
        return [host for host in self.hosts if host.address in self.wanted.listed]

    @property
    def unlisted(self) -> list[HostState]:
        return [host for host in self.hosts if host.address not in self.wanted.listed]

    @property
    def managers(self) -> list[HostState]:
        """The hosts that get a server."""
        return [host for host in self.hosts if host.address in self.wanted.managers and not _is_stuck(host)]

    @property
    def retiring(self) -> list[HostState]:
        """The hosts that lose their server, or the remains of one."""
        others = (host for host in self.hosts if host.address not in self.wanted.managers)
        return [host for host in others if host.setup or host.key or host.builds or host.has_source]

    @property
    def old_managers(self) -> list[HostState]:
        """The retiring hosts that can still serve."""
        return [host for host in self.retiring if host.setup and is_manager(host)]

    @property
    def skipped(self) -> dict[str, str]:
        """Why hosts are left out, by address. A node whose Engine fails still gets the managers' keys."""
        stuck = filter(_is_stuck, self.hosts)
        return {**self.silent, **{host.address: f"its Docker is not ready: {host.swarm.error}" for host in stuck}}

    def role_of(self, address: str) -> Membership:
        """The role that the folder gives a host."""
        if address in self.wanted.managers:
            return Membership.MANAGER
        return Membership.WORKER if address in self.wanted.workers else Membership.NONE

    @property
    def misplaced(self) -> list[HostState]:
        """The hosts that must join, leave or change their role."""
        usable = (host for host in self.hosts if not _is_stuck(host))
        return [host for host in usable if host.swarm.membership is not self.role_of(host.address)]

    # --- The Swarm

    @property
    def swarm_ids(self) -> set[str]:
        return {host.swarm.id for host in self.hosts} - {""}

    @property
    def founds(self) -> bool:
        """Whether this install would found a Swarm, because no host is known to be in one."""
        return not self.swarm_ids

    @property
    def had_swarm(self) -> bool:
        return bool(self.wanted.swarm_id or self.sharing)

    @property
    def had_source(self) -> bool:
        """Whether a host shows that the servers deploy from git, or have done so."""
        return any(host.has_source for host in self.hosts)

    @property
    def has_quorum(self) -> bool:
        return any(host.swarm.has_quorum for host in self.hosts)

    @property
    def plain_networks(self) -> list[str]:
        """The overlay networks without encryption that skep's services use."""
        return sorted({name for host in self.hosts for name in host.swarm.plain_networks})

    @property
    def is_own(self) -> bool:
        """Whether an earlier install has founded or adopted the Swarm."""
        return self.wanted.swarm_id in self.swarm_ids or any(host.setup and host.swarm.id for host in self.hosts)

    @property
    def is_rebuild_open(self) -> bool:
        """Whether an earlier `--restore` has not finished. Only its own members speak for a Swarm."""
        stamps = [host.stamp for host in self.hosts if host.stamp and (host.swarm.id or self.founds)]
        newest = max(stamps, key=lambda stamp: (stamp.serial, stamp.is_rebuilding), default=None)
        return newest is not None and newest.is_rebuilding

    @property
    def rebuilds(self) -> bool:
        """Whether this install begins or continues a rebuild."""
        return self.consent.restore and (self.founds or self.is_rebuild_open)

    @property
    def starts_paused(self) -> bool:
        """Whether this install founds a second Swarm without a rebuild. The first may still run, as for a copy."""
        is_begun = any(host.stamp and host.stamp.starts_paused for host in self.hosts)
        return self.founds and not self.rebuilds and (self.had_swarm or is_begun)

    @property
    def is_emergency(self) -> bool:
        """Whether this install rebuilds the site, or meets a lost host. No undecided setting may refuse it."""
        nodes = {address for host in self.hosts for address in host.traffic.nodes}
        wiped = (host for host in self.listed if host.address in nodes and not host.swarm.id)
        is_swarm_lost = self.founds and self.had_swarm
        has_lost_host = not self.founds and (bool(self.skipped) or any(wiped) or not self.has_quorum)
        return self.consent.restore or is_swarm_lost or has_lost_host

    @property
    def is_settled(self) -> bool:
        """Whether no election or join is under way. During one, a plan would take healthy servers for broken ones."""
        return not is_split(self.hosts) and all(map(_is_settled, self.hosts))

    # --- The store

    @property
    def controller(self) -> str:
        """The name of this skep. That of an adopted server stays for ever, because its services and store carry it."""
        return next((host.foreign.controller for host in self.hosts if host.foreign), self.wanted.controller)

    @property
    def stranded(self) -> list[HostState]:
        """The servers of a Swarm that is gone, or that forms without them. They would lead a second store."""
        candidates = self.hosts if self.had_swarm else self.retiring
        return [host for host in candidates if host.setup and self.founds]

    @property
    def sharing(self) -> list[HostState]:
        """The hosts whose servers use the store in the Swarm."""
        return [host for host in self.hosts if store_of(host) is StoreKind.SWARM]

    @property
    def swarm_stores(self) -> set[str] | None:
        """The controller names of the stores in the Swarm. None if no manager could read them."""
        known = [host.swarm.stores for host in self.hosts if host.swarm.stores is not None]
        return {name for names in known for name in names} if known else None

    @property
    def keepers(self) -> list[HostState]:
        """The hosts that keep the store in SQLite."""
        return [host for host in self.hosts if store_of(host) is StoreKind.SQLITE and host not in self.stranded]

    @property
    def is_shared(self) -> bool:
        """Whether the store is in the Swarm already."""
        has_signs = self.sharing or self.controller in (self.swarm_stores or ())
        return bool(has_signs) and not self.founds and not self.keepers

    def setup(self, address: str, store: StoreKind) -> Setup:
        """The program and settings that a host's server should have."""
        return Setup(self.wanted.build, self.wanted.digest(address, store, self.controller), store)


def _is_settled(host: HostState) -> bool:
    """Whether the host knows its role. A manager also needs a quorum, and a server that is either up or stopped."""
    if host.swarm.membership is Membership.UNKNOWN:
        return False
    is_server_starting = host.is_running and not host.is_up
    return not is_manager(host) or (host.swarm.has_quorum and not is_server_starting)


def _is_stuck(host: HostState) -> bool:
    """Whether the host is in a Swarm, but its Docker cannot tell its role."""
    return host.swarm.membership is Membership.UNKNOWN and bool(host.swarm.id)


def is_manager(host: HostState) -> bool:
    """Whether it is a manager now, whatever the folder says."""
    return host.swarm.membership is Membership.MANAGER


def is_split(hosts: Iterable[HostState]) -> bool:
    """Whether two managers of one Swarm have a quorum, although one of them has dropped the other."""
    leading = [host for host in hosts if host.swarm.has_quorum and host.swarm.managers]
    return any(
        host.swarm.id == other.swarm.id
        and host.swarm.managers != other.swarm.managers
        and (other.swarm.address or other.address) not in host.swarm.managers
        for host, other in permutations(leading, 2)
    )


def can_keep_logs(host: HostState) -> bool:
    """Whether the host has systemd, and has or can get a Python for the keeper of logs."""
    return host.has_systemd and (host.python or (0, 0)) >= KEEPER_PYTHON


def store_of(host: HostState) -> StoreKind | None:
    """The store of the host's server, if it has one. SQLite counts until its move is complete."""
    if host.is_moving:
        return StoreKind.SQLITE
    server = host.setup or host.foreign
    return server.store if server else None


def platform_of(host: HostState) -> Platform:
    """The host's Python, architecture and glibc. A missing one has the version 0.0."""
    return Platform(host.python or (0, 0), host.architecture, host.glibc or (0, 0))


def addresses(hosts: Iterable[HostState]) -> tuple[str, ...]:
    """The hosts' addresses, in the same order and without repeats."""
    return tuple(dict.fromkeys(host.address for host in hosts))


def named(hosts: Iterable[HostState]) -> str:
    """The addresses, for a message."""
    return ", ".join(addresses(hosts))

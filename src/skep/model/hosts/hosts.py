"""Hosts: machines that people own, and that skep only brings into a Swarm and out of it."""

import re
from dataclasses import dataclass
from enum import StrEnum
from ipaddress import IPv4Network

from skep.model.docker.engine import EngineInfo
from skep.model.doctor.doctor import Finding
from skep.model.hosts.host_networks import ranges
from skep.model.state import Role


class Install(StrEnum):
    """The source of Docker for a host that has none."""

    DISTRIBUTION = "distribution"
    DOCKER = "docker"
    NONE = "none"


def cuts_open_requests(engine_version: str) -> bool:
    """Whether this Engine drops a virtual IP once a container on another node begins to stop (moby/moby#51651)."""
    return re.match(r"29\.(0\.|1\.[0-4](?![0-9]))", engine_version) is not None


def drops_tunnels(engine_version: str) -> bool:
    """Whether this Engine can remove the encryption to a host while other networks need it (moby/moby#53420)."""
    version = re.match(r"([0-9]+)\.([0-9]+)", engine_version)
    return version is not None and (int(version[1]), int(version[2])) < (29, 9)


def loses_names(engine_version: str) -> bool:
    """Whether this Engine forgets the services of a node that was cut off for some seconds (moby/moby#53141)."""
    return re.match(r"29\.[0-7]\.", engine_version) is not None


@dataclass(frozen=True, slots=True)
class HostSpec:
    """A host of a group. The Swarm uses its `address`, and skep reaches it at `endpoint`."""

    address: str
    endpoint: str
    install: Install = Install.NONE


@dataclass(frozen=True, slots=True)
class HostFacts:
    """The facts about a host that skep has read over SSH.

    ahead_s: how far its clock is ahead of this server's.
    installable: skep can install Docker on its `system`.
    has_docker: false also after an installation by skep that was interrupted.
    engine: None without Docker, without sudo, or if it does not respond. `engine_error` then says why.
    routes: the destinations and gateways of its routes.
    refused_settings: those of its Docker that a Swarm refuses, as far as the login may read them.
    has_firewall: it has the unit of skep's firewall.
    data_path: the `--data-path-addr` with which it has entered its Swarm, or "".
    """

    machine_id: str
    hostname: str
    system: str
    addresses: tuple[str, ...]
    ahead_s: float = 0.0
    sudo_error: str = ""
    installable: bool = True
    has_docker: bool = False
    engine: EngineInfo | None = None
    engine_error: str = ""
    routes: tuple[IPv4Network, ...] = ()
    refused_settings: tuple[str, ...] = ()
    has_firewall: bool = False
    data_path: str = ""

    @property
    def ranges(self) -> tuple[IPv4Network, ...]:
        """The ranges that no overlay network should overlap."""
        return (*ranges(self.addresses), *self.routes)

    @property
    def node_id(self) -> str:
        return self.engine.node_id if self.engine else ""

    @property
    def in_swarm(self) -> bool:
        """Whether its engine says that it is in a Swarm, or on its way into one."""
        return self.engine is not None and self.engine.swarm_state != "inactive"

    @property
    def outside_swarms(self) -> bool:
        """Whether it is known to be in no Swarm. A silent engine may be in one."""
        return not self.in_swarm and (self.engine is not None or not self.has_docker)


@dataclass(frozen=True, slots=True)
class HostRecord:
    """The stored membership of a host. It is written before skep changes the host.

    request: the ledger ID of the action that brought it into `group`.
    node_id, swarm_id, machine_id: empty until it has joined.
    leaving: its group has begun to remove or demote it.
    is_untested: its overlay has not passed a test since it joined. `overlay_fault` is the last failure of that test.
    is_encryption_tested: such a test has had an encrypted network, and has passed or was given up.
    """

    address: str
    group: str
    role: Role
    endpoint: str
    request: str = ""
    node_id: str = ""
    swarm_id: str = ""
    machine_id: str = ""
    leaving: bool = False
    is_untested: bool = False
    overlay_fault: Finding | None = None
    is_encryption_tested: bool = False

    @property
    def is_free_to_move(self) -> bool:
        """Whether another group may take it. A manager's own group demotes it first, under the quorum rules."""
        return not self.leaving and self.role is Role.WORKER


# --- Maintenance


@dataclass(frozen=True, slots=True)
class HostBoot:
    """A host's present boot.

    reboot_reason: why it needs a reboot, or "".
    has_live_restore: the next start of its Docker reads that setting, which a Swarm's node must not have.
    """

    boot_id: str
    reboot_reason: str = ""
    has_live_restore: bool = False


@dataclass(frozen=True, slots=True)
class EngineVersions:
    """The installed Engine, and the one that apt would install, such as `26.1.5`. Empty if apt does not know."""

    installed: str = ""
    candidate: str = ""


class CommandState(StrEnum):
    """The state of a detached command on a host.

    CUT_OFF: the command began, and a reboot or a kill ended it before it had an exit code.
    """

    ABSENT = "absent"
    RUNNING = "running"
    EXITED = "exited"
    CUT_OFF = "cut off"


@dataclass(frozen=True, slots=True)
class HostCommand:
    """A detached command on a host.

    exit_code: set if it has exited.
    output: the last lines of stdout and stderr, without control characters. They may hold the user's secrets.
    """

    state: CommandState
    exit_code: int | None = None
    output: str = ""

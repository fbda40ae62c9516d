"""Commands and reboots on simulated hosts."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

from skep.model.disks.disks import DiskUse
from skep.model.doctor.forwarding import Forwarding
from skep.model.errors import RejectedError, UnavailableError
from skep.model.hosts.firewall import FirewallTable
from skep.model.hosts.hosts import CommandState, EngineVersions, HostBoot, HostCommand
from skep.model.maintenance import PortReply
from skep.model.volume_backups.freezes import FreezeReport
from tests.fakes.host import Host
from tests.fakes.kernel import Kernel
from tests.fakes.probes import ROOMY, Condition


@dataclass(frozen=True)
class Outcome:
    """How a command goes. It runs for ever if `takes_s` is None."""

    exit_code: int = 0
    output: str = ""
    takes_s: float | None = 30.0
    needs_reboot: bool = False


@dataclass
class Started:
    text: str
    boot_id: str
    output: str
    exit_code: int | None = None


@dataclass
class System:
    """A host's operating system. Tests set the first fields, and read `commands` and `reboots`.

    shutdown_s, off_s: the host answers for this long after a reboot has begun, and is then off, for ever if None.
    ports: the reply of each port to other hosts.
    freeze_faults: the reports of the next freezes.
    watch_s: the duration of a backup's watch. A volume can only be found busy if this is not 0.
    swap_obstacle: why it cannot swap volumes. `after_rename` is called after each rename of a swap.
    """

    outcome: Outcome = field(default_factory=Outcome)
    versions: EngineVersions = field(default_factory=lambda: EngineVersions("26.1.5", "26.1.5"))
    ports: dict[int, PortReply] = field(default_factory=dict)
    firewall: FirewallTable | None = None
    has_sudo: bool = True
    reboot_error: str = ""
    shutdown_s: float = 2.0
    off_s: float | None = 40.0
    commands: dict[str, Started] = field(default_factory=dict)
    reboots: int = 0
    needs_reboot_in: str = ""
    rebooting_from: str = ""
    failed_reboot: str = ""
    has_systemd: bool = True
    shutdown_list: Mapping[str, str] = field(default_factory=dict)
    freeze_faults: list[FreezeReport] = field(default_factory=list)
    watch_s: float = 0.0
    freezes: dict = field(default_factory=dict)
    records: dict = field(default_factory=dict)
    swap_obstacle: str = ""
    after_rename: Callable[[], None] = lambda: None
    asides: dict = field(default_factory=dict)


def boot_id(host: Host) -> str:
    return f"{host.name}-{host.started_s}"


class FakeLogins:
    """Root's logins to hosts. `systems` are keyed by the host's name. The kernel's faults strike each change."""

    def __init__(self, kernel: Kernel, host_named: Callable[[str], Host | None], systems: Mapping[str, System]) -> None:
        self._kernel, self._host_named, self._systems = kernel, host_named, systems

    async def _log_in(self, endpoint: str) -> tuple[Host, System]:
        await self._kernel.take(self._kernel.timings.act_s)
        host = self._host_named(endpoint.removeprefix("ssh://"))
        if host is None or not host.running or self._kernel.now_s() < host.cut_until_s:
            raise UnavailableError(f"cannot reach {endpoint}: No route to host")
        if not self._systems[host.name].has_sudo:
            raise RejectedError(f"cannot work on {host.name} as root: sudo: a password is required")
        return host, self._systems[host.name]

    def _may_break(self, chance: float) -> None:
        if self._kernel.happens(chance):
            raise UnavailableError("the connection broke")

    def _note(self, act: str, host: Host) -> None:
        self._kernel.acts[act] += 1
        self._kernel.changed(f"{act} {host.name}", by_us=True)


class FakeHostControl(FakeLogins):
    """Implements ports.HostControl."""

    async def boot(self, endpoint: str) -> HostBoot:
        host, system = await self._log_in(endpoint)
        return HostBoot(boot_id(host), "its packages ask for it" * (system.needs_reboot_in == boot_id(host)))

    async def engine_versions(self, endpoint: str) -> EngineVersions:
        return (await self._log_in(endpoint))[1].versions

    async def firewall(self, endpoint: str) -> FirewallTable | None:
        return (await self._log_in(endpoint))[1].firewall

    async def forwarding(self, endpoint: str) -> Forwarding:
        host, _ = await self._log_in(endpoint)
        own = self._kernel.probes.hosts[host.name] if self._kernel.probes else Condition()
        return Forwarding(() if own.forwards else ("all", "docker_gwbridge", "eth0"), own.has_rules)

    async def image_disk(self, endpoint: str) -> DiskUse:
        host, _ = await self._log_in(endpoint)
        return self._kernel.probes.hosts[host.name].disk if self._kernel.probes else ROOMY

    async def try_ports(self, endpoint: str, address: str, ports: Collection[int]) -> Mapping[int, PortReply]:
        if endpoint:
            assert (await self._log_in(endpoint))[0].address != address, "a host always reaches its own ports"
        host = self._host_named(address)
        replies = self._systems[host.name].ports if host and host.running else {}
        return {port: replies.get(port, PortReply.NONE) for port in ports}

    async def start(self, endpoint: str, id: str, command: str) -> None:
        host, system = await self._log_in(endpoint)
        self._may_break(self._kernel.faults.refuse)
        if id not in system.commands:
            outcome = system.outcome
            started = system.commands[id] = Started(command, boot_id(host), outcome.output)
            if outcome.takes_s is not None:
                self._kernel.later(outcome.takes_s, self._end, host, started, outcome)
            self._note("run on host", host)
        self._may_break(self._kernel.faults.lose)

    def _end(self, host: Host, started: Started, outcome: Outcome) -> None:
        if host.running and boot_id(host) == started.boot_id:
            started.exit_code = outcome.exit_code
            if outcome.needs_reboot:
                self._systems[host.name].needs_reboot_in = started.boot_id

    async def command(self, endpoint: str, id: str) -> HostCommand:
        host, system = await self._log_in(endpoint)
        if (started := system.commands.get(id)) is None:
            return HostCommand(CommandState.ABSENT)
        unended = CommandState.RUNNING if started.boot_id == boot_id(host) else CommandState.CUT_OFF
        state = unended if started.exit_code is None else CommandState.EXITED
        return HostCommand(state, started.exit_code, started.output)

    async def forget(self, endpoint: str, id: str) -> None:
        host, system = await self._log_in(endpoint)
        started = system.commands.get(id)
        if started and (started.exit_code is not None or started.boot_id != boot_id(host)):
            started.output = ""

    async def reboot(self, endpoint: str, boot_id: str) -> None:
        host, system = await self._log_in(endpoint)
        self._may_break(self._kernel.faults.refuse)
        self._reboot(host, system, boot_id)
        self._may_break(self._kernel.faults.lose)

    async def keep_at_shutdown(self, endpoint: str, names: Mapping[str, str]) -> bool:
        _, system = await self._log_in(endpoint)
        system.shutdown_list = names if system.has_systemd else {}
        return system.has_systemd

    def _reboot(self, host: Host, system: System, wanted: str) -> None:
        if wanted != boot_id(host):
            return
        if system.failed_reboot:
            error, system.failed_reboot = system.failed_reboot, ""
            raise RejectedError(f"cannot begin the reboot on {host.name} as root: {error}")
        if system.reboot_error:
            system.failed_reboot = system.reboot_error
        elif system.rebooting_from != wanted:
            system.rebooting_from, system.reboots = wanted, system.reboots + 1
            self._kernel.later(system.shutdown_s, self._halt, host, system)
            self._note("reboot", host)

    def _halt(self, host: Host, system: System) -> None:
        with self._kernel.deed(by_us=True):
            host.halt()
        if system.off_s is not None:
            self._kernel.later(system.off_s, host.boot)

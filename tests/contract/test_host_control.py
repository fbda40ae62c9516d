"""HostControl, on the fake and on a Debian host with a real sshd. The virtual machine adds systemd."""

import asyncio
import shlex
import socket
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from random import Random
from uuid import uuid4

import pytest

from skep.model.errors import RejectedError, StaleTermError, UnavailableError
from skep.model.hosts.hosts import CommandState, EngineVersions, HostCommand
from skep.model.maintenance import PortReply
from skep.ports import HostControl
from skep.system.clock import SystemClock
from skep.system.ssh.connections import Ssh
from skep.system.ssh.host_control import COMMANDS, OUTPUT_LINES, SshHostControl, read_boot
from tests.conditions import until
from tests.e2e.waiting import WITHIN_S
from tests.engines.host import HostEngine
from tests.engines.host_systems import WITH_DOCKER
from tests.engines.ssh_hosts import SshHost, ssh_hosts
from tests.engines.sshd import closing_ssh
from tests.fakes.host import Host
from tests.fakes.host_control import FakeHostControl, Outcome, System
from tests.fakes.kernel import QUICK, Faults, Kernel


class FakeBed:
    endpoint = "ssh://host"

    def __init__(self) -> None:
        self._kernel = Kernel(SystemClock(), Random(1), Faults(), QUICK)
        host = Host("host", "10.0.0.1", self._kernel, running=True)
        self._system = System(shutdown_s=0.1, off_s=0.1)
        self.control = FakeHostControl(self._kernel, lambda _: host, {"host": self._system})

    def script(self, outcome: Outcome) -> str:
        self._system.outcome = outcome
        return "work"

    def runs(self) -> int:
        return self._kernel.acts["run on host"]

    def reboots(self) -> int:
        return self._system.reboots

    def fail_reboots(self, error: str) -> None:
        self._system.reboot_error = error

    def without_sudo(self) -> str:
        self._system.has_sudo = False
        return self.endpoint


@dataclass
class RealBed:
    control: HostControl
    host: SshHost

    @property
    def endpoint(self) -> str:
        return f"ssh://admin@{self.host.address}?sudo"

    def script(self, outcome: Outcome) -> str:
        mark = "touch /var/run/reboot-required" if outcome.needs_reboot else ""
        end = "sleep 600" if outcome.takes_s is None else f"exit {outcome.exit_code}"
        return f"echo run >>/var/log/runs\n{mark}\necho {shlex.quote(outcome.output)}\n{end}"

    def runs(self) -> int:
        return len(self.host.run("cat /var/log/runs").split())

    def reboots(self) -> int:
        return self.host.reboots()

    def fail_reboots(self, error: str) -> None:
        script = shlex.quote(f"#!/bin/sh\necho {error} >&2; exit 1") if error else '"$(cat /seed/reboot)"'
        self.host.run(f"printf '%s\\n' {script} >/usr/sbin/reboot")

    def without_sudo(self) -> str:
        return f"ssh://guest@{self.host.address}"


Bed = FakeBed | RealBed


@pytest.fixture(scope="module")
def host(host_engine: HostEngine) -> Iterator[SshHost]:
    """Its Docker is installed and never starts, so that it boots quickly."""
    with ssh_hosts(host_engine) as network:
        (one,) = network.create(1, WITH_DOCKER)
        one.run("service docker stop; chmod -x /etc/init.d/docker")
        one.return_after_reboots()
        yield one


@pytest.fixture
def real_host(host: SshHost) -> SshHost:
    host.run(": >/var/log/runs; : >/var/log/reboots")
    return host


@pytest.fixture
async def ssh(real_host: SshHost) -> AsyncIterator[Ssh]:
    async with closing_ssh((*real_host.network.enter, "ssh")) as connections:
        yield connections


@pytest.fixture
def real(real_host: SshHost, ssh: Ssh) -> RealBed:
    return RealBed(SshHostControl(ssh), real_host)


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.docker)])
def bed(request: pytest.FixtureRequest) -> Bed:
    return FakeBed() if request.param == "fake" else request.getfixturevalue("real")


@pytest.fixture
def id() -> str:
    return uuid4().hex


async def await_command(bed: Bed, id: str, wanted: HostCommand) -> None:
    await until(lambda: bed.control.command(bed.endpoint, id), wanted, within_s=WITHIN_S)


async def result_of(bed: Bed, command: str) -> HostCommand:
    await bed.control.start(bed.endpoint, id := uuid4().hex, command)

    async def state() -> CommandState:
        return (await bed.control.command(bed.endpoint, id)).state

    await until(state, CommandState.EXITED, within_s=WITHIN_S)
    return await bed.control.command(bed.endpoint, id)


async def reboot(bed: Bed, boot_id: str) -> None:
    """Ask again and again until the host shows another boot."""

    async def has_returned() -> bool:
        try:
            await bed.control.reboot(bed.endpoint, boot_id)
            return (await bed.control.boot(bed.endpoint)).boot_id != boot_id
        except UnavailableError:
            return False

    await until(has_returned, True, within_s=WITHIN_S)


async def test_a_command_runs_once_and_keeps_its_result(bed: Bed, id: str) -> None:
    control, endpoint, script = bed.control, bed.endpoint, bed.script(Outcome(255, "no space left", 0.1))
    assert await control.command(endpoint, id) == HostCommand(CommandState.ABSENT)
    await asyncio.gather(*(control.start(endpoint, id, script) for _ in range(4)))
    await await_command(bed, id, HostCommand(CommandState.EXITED, 255, "no space left"))
    await control.forget(endpoint, id)
    await control.start(endpoint, id, script)
    assert await control.command(endpoint, id) == HostCommand(CommandState.EXITED, 255)
    assert bed.runs() == 1


async def test_a_reboot_happens_once_and_cuts_off_a_running_command(bed: Bed, id: str) -> None:
    control, endpoint, ended = bed.control, bed.endpoint, HostCommand(CommandState.EXITED, 0, "new kernel")
    assert not (await control.boot(endpoint)).reboot_reason
    await control.start(endpoint, f"{id}.1", bed.script(Outcome(0, "new kernel", 0.1, needs_reboot=True)))
    await await_command(bed, f"{id}.1", ended)
    await control.start(endpoint, id, script := bed.script(Outcome(0, "unpacking", None)))
    await control.forget(endpoint, id)
    await await_command(bed, id, HostCommand(CommandState.RUNNING, None, "unpacking"))

    before = await control.boot(endpoint)
    assert before.reboot_reason == "its packages ask for it"
    await reboot(bed, before.boot_id)
    await control.reboot(endpoint, before.boot_id)
    await control.start(endpoint, id, script)
    assert await control.command(endpoint, id) == HostCommand(CommandState.CUT_OFF, None, "unpacking")
    assert await control.command(endpoint, f"{id}.1") == ended
    assert not (await control.boot(endpoint)).reboot_reason
    assert (bed.runs(), bed.reboots()) == (2, 1)


async def test_a_reboot_that_fails_is_reported_and_can_be_repeated(bed: Bed) -> None:
    boot_id = (await bed.control.boot(bed.endpoint)).boot_id
    bed.fail_reboots("inhibited")
    with pytest.raises(RejectedError, match="inhibited"):
        await reboot(bed, boot_id)
    bed.fail_reboots("")
    await reboot(bed, boot_id)


async def test_a_login_without_sudo_is_rejected(bed: Bed) -> None:
    with pytest.raises(RejectedError, match="as root: sudo: a password is required"):
        await bed.control.boot(bed.without_sudo())


async def test_engine_versions_are_plain_numbers(bed: Bed) -> None:
    assert await bed.control.engine_versions(bed.endpoint) == EngineVersions("26.1.5", "26.1.5")


@pytest.mark.parametrize(
    ("running", "installed", "is_newer"),
    [
        ("6.1.0-9-amd64", "6.1.0-18-amd64", True),
        ("6.1.0-18-amd64", "6.1.0-9-amd64", False),
        ("6.1.0-18-amd64", "6.1.0-18-amd64", False),
        ("6.1.0-37-cloud-amd64", "6.12.38+deb13-cloud-amd64", True),
        ("6.12.74+deb13-amd64", "6.12.74+deb13+1-amd64", True),
        ("6.8.0-90-generic", "6.8.0-100-generic", True),
        ("6.8.0-90-generic", "6.8.0-100-generic.dpkg-tmp", False),
        ("6.8.0-90-generic", "6.8.0-1021-aws", False),
        ("6.6.31+rpt-rpi-v8", "6.6.31+rpt-rpi-2712", False),
        ("6.1.0-rpi7-rpi-v8", "6.1.0-rpi8-rpi-v8", True),
        ("6.1.0-rpi8-rpi-v8", "6.6.31+rpt-rpi-v8", True),
        ("6.6.1", "linux", False),
    ],
)
def test_only_a_newer_kernel_of_the_same_flavour_counts(running: str, installed: str, is_newer: bool) -> None:
    boot = read_boot(f"boot 1\nkernel {running}\ninstalled {installed}\n")
    assert boot.reboot_reason == f"kernel {running} runs and {installed} is installed" * is_newer


async def test_the_server_tells_three_replies_apart_but_not_on_its_own_host() -> None:
    """Connections to 127.0.0.2 come from 127.0.0.1."""
    live = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.2", 0)
    async with live, closing_ssh(("ssh",)) as ssh:
        control = SshHostControl(ssh)
        with socket.socket() as closed, socket.create_server(("127.0.0.2", 0)) as deaf:
            closed.bind(("127.0.0.2", 0))
            ports = [listener.getsockname()[1] for listener in (closed, deaf, live.sockets[0])]
            assert await control.try_ports("", "127.0.0.2", ports) == dict(zip(ports, PortReply, strict=True))
        with socket.create_server(("127.0.0.1", 0)) as own:
            assert [*(await control.try_ports("", "127.0.0.1", [own.getsockname()[1]])).values()] == [PortReply.NONE]


@pytest.mark.docker
class TestOnlyReal:
    async def test_a_command_outlives_the_client_and_sshd(self, real: RealBed, id: str) -> None:
        async with closing_ssh((*real.host.network.enter, "ssh")) as other:
            command = f"timeout 600 sh -c 'until [ -e /run/{id} ]; do sleep 0.1; done'; echo done"
            await SshHostControl(other).start(real.endpoint, id, command)
            real.host.run("service ssh restart")
            real.host.drop_connections()
        assert (await real.control.command(real.endpoint, id)).state is CommandState.RUNNING
        real.host.run(f"touch /run/{id}")
        await await_command(real, id, HostCommand(CommandState.EXITED, 0, "done"))

    async def test_a_daemon_that_a_command_starts_does_not_keep_it_running(self, real: RealBed) -> None:
        assert (await result_of(real, "sleep 600 &")).exit_code == 0

    async def test_a_command_runs_as_root_with_the_usual_umask_and_no_input(self, real: RealBed) -> None:
        assert (await result_of(real, "id -u; umask; pwd; cat; echo $DEBIAN_FRONTEND >&2")).output == (
            "0\n0022\n/\nnoninteractive"
        )

    async def test_the_text_arrives_unchanged_and_only_root_reads_it(self, real: RealBed, id: str) -> None:
        text = "sleep 600 # it's \"hunter2\" $(touch /run/ran) `touch /run/ran` %s \\n é\n#'\n"
        await real.control.start(real.endpoint, id, text)
        assert real.host.call(f"cat {COMMANDS}/{id}/command").stdout == text
        assert real.host.run(f"find {COMMANDS} -perm /077; find /run -name ran") == ""
        assert "hunter2" not in real.host.run("ps -eo args")

    async def test_the_output_is_its_last_lines_without_control_characters(self, real: RealBed) -> None:
        result = await result_of(real, r"seq 100000; printf '10%%\r99%%\r\033[1mdone\033[0m\a \377\r\n'")
        assert result.output.splitlines() == [*map(str, range(100002 - OUTPUT_LINES, 100001)), "done \ufffd"]

    async def test_files_are_cleared_away(self, real: RealBed, id: str) -> None:
        await real.control.start(real.endpoint, id, "echo hunter2")
        await await_command(real, id, HostCommand(CommandState.EXITED, 0, "hunter2"))
        await real.control.forget(real.endpoint, id)
        assert real.host.call(f"grep -r hunter2 {COMMANDS}/{id}").returncode == 1
        await real.control.start(real.endpoint, f"{id}.long", "sleep 600")
        real.host.run(f"touch -d '32 days ago' {COMMANDS}/{id}*")
        await result_of(real, "true")
        assert real.host.run(f"cd {COMMANDS}; ls -d {id}*") == f"{id}.long"

    async def test_an_upgrade_asks_nothing_and_keeps_an_edited_file(self, real: RealBed) -> None:
        real.host.run("""
            for version in 1 2; do
                mkdir -p /tmp/p/DEBIAN /tmp/p/etc
                echo $version >/tmp/p/etc/p.conf
                echo /etc/p.conf >/tmp/p/DEBIAN/conffiles
                printf 'Package: pp\\nVersion: %s\\nArchitecture: all\\n' $version >/tmp/p/DEBIAN/control
                dpkg-deb --build /tmp/p /tmp/p$version.deb
            done
            dpkg --install /tmp/p1.deb
            echo edited >/etc/p.conf
        """)
        result = await result_of(real, "apt-get -y install /tmp/p2.deb")
        assert (result.exit_code, real.host.run("cat /etc/p.conf")) == (0, "edited"), result.output

    @pytest.mark.parametrize(
        ("update", "code"),
        [
            ("apt-get {} update &&", 100),
            ("apt {} update;", 100),
            ("sudo apt-get {} update &&", 100),
            ("/usr/bin/apt-get {} update;", 0),
        ],
    )
    async def test_an_unreachable_mirror_fails_the_command(self, real: RealBed, update: str, code: int) -> None:
        real.host.run("echo 'deb [trusted=yes] http://127.0.0.1:9/ ./' >/etc/apt/sources.list.d/down.list")
        try:
            result = await result_of(real, f"{update.format('-o Acquire::Retries=0')} sudo -u guest true")
        finally:
            real.host.run("rm /etc/apt/sources.list.d/down.list")
        assert (result.exit_code, "Failed to fetch" in result.output) == (code, True), result.output

    async def test_apt_waits_for_the_lock_of_its_lists(self, real: RealBed, id: str) -> None:
        hook = f"echo locked; timeout 600 sh -c 'until [ -e /run/{id} ]; do sleep 0.1; done'"
        await real.control.start(real.endpoint, f"{id}.1", f'apt-get -qq -o "APT::Update::Pre-Invoke::={hook}" update')
        await await_command(real, f"{id}.1", HostCommand(CommandState.RUNNING, None, "locked"))
        await real.control.start(real.endpoint, id, "apt-get -qq update")
        waiting = "skep: waiting for another run of apt"
        await await_command(real, id, HostCommand(CommandState.RUNNING, None, waiting))
        real.host.run(f"touch /run/{id}")
        await await_command(real, id, HostCommand(CommandState.EXITED, 0, waiting))

    @pytest.mark.parametrize(("prefix", "reason"), [("9", "is installed"), ("", "the kernel was upgraded")])
    async def test_a_new_kernel_needs_a_reboot(self, real: RealBed, prefix: str, reason: str) -> None:
        real.host.run(f"touch /boot/vmlinuz-{prefix}$(uname -r)")
        try:
            assert reason in (await real.control.boot(real.endpoint)).reboot_reason
        finally:
            real.host.run("rm /boot/vmlinuz-*")

    async def test_a_host_tells_three_replies_apart(self, real: RealBed, id: str) -> None:
        deaf = '$socket = IO::Socket::IP->new(LocalPort => 81, Listen => 9); warn "up\\n"; sleep 600'
        await real.control.start(real.endpoint, id, f"perl -MIO::Socket::IP -e '{deaf}'")
        await await_command(real, id, HostCommand(CommandState.RUNNING, None, "up"))
        replies = await real.control.try_ports(real.endpoint, real.host.address, range(1, 150))
        assert replies == dict.fromkeys(range(1, 150), "none") | {22: "answered", 81: "connected"}

    async def test_a_newer_engine_is_the_candidate_unless_it_is_held(self, real: RealBed) -> None:
        real.host.run("""
            mkdir /tmp/newer
            printf 'Package: docker.io\\nVersion: 5:29.0.1-1~deb\\nArchitecture: all\\n' >/tmp/newer/Packages
            echo 'deb [trusted=yes] file:/tmp/newer ./' >/etc/apt/sources.list.d/newer.list
            apt-get update
        """)
        try:
            assert await real.control.engine_versions(real.endpoint) == EngineVersions("26.1.5", "29.0.1")
            real.host.run("apt-mark hold docker.io")
            assert await real.control.engine_versions(real.endpoint) == EngineVersions("26.1.5", "26.1.5")
        finally:
            real.host.run("rm /etc/apt/sources.list.d/newer.list; apt-mark unhold docker.io")

    @pytest.mark.parametrize(("id", "command"), [("../etc", "true"), ("a b", "true"), ("a", "\0"), ("a", "\udc80")])
    async def test_a_bad_id_or_text_is_rejected(self, real: RealBed, id: str, command: str) -> None:
        with pytest.raises(RejectedError):
            await real.control.start(real.endpoint, id, command)

    async def test_a_server_whose_term_has_ended_starts_nothing(self, real: RealBed, id: str) -> None:
        def fence() -> None:
            raise StaleTermError

        stale = Ssh((*real.host.network.enter, "ssh"), fence=fence)
        try:
            with pytest.raises(StaleTermError):
                await SshHostControl(stale).start(real.endpoint, id, "true")
        finally:
            await stale.close()
        assert (await real.control.command(real.endpoint, id)).state is CommandState.ABSENT

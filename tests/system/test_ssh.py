"""The shared SSH connections, against a real sshd."""

import asyncio
import contextlib
import getpass
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from skep.docker.endpoints import Access
from skep.docker.engine import DockerEngine
from skep.model.errors import StaleTermError
from skep.specs.endpoints import SshTarget
from skep.store.memory import MemoryStore
from skep.store.state_dir import StoredSecrets
from skep.system.ssh.connections import CUT, OUTPUT_BYTES_MAX, Completed, Ssh, SshCause, SshError, as_root
from skep.system.ssh.keys import MachineKeys
from tests.conditions import until
from tests.docker.test_ssh import DOUBLE, answer
from tests.e2e.waiting import eventually
from tests.engines.sshd import Sshd, closing_ssh, sshd
from tests.fakes.http_server import serving

pytestmark = pytest.mark.docker  # sshd needs root


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Sshd]:
    with sshd(tmp_path) as running:
        yield running


@pytest.fixture
async def ssh(server: Sshd) -> AsyncIterator[Ssh]:
    async with closing_ssh(server.ssh) as shared:
        yield shared


def at(server: Sshd) -> SshTarget:
    return SshTarget("127.0.0.1", port=server.port)


def logins(server: Sshd) -> int:
    return (server.folder / "log").read_text().count("Accepted publickey")


def clients(server: Sshd) -> dict[int, list[str]]:
    """The command lines of the local processes that use this server's client settings."""
    found = {}
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            words = file.read_text().split("\0")
            if server.ssh[-1] in words and "-S" in words:
                found[int(file.parent.name)] = words
    return found


def control_folders(server: Sshd) -> set[Path]:
    return {Path(words[words.index("-S") + 1]).parent for words in clients(server).values()}


def fingerprint(key: Path) -> str:
    return subprocess.run(["ssh-keygen", "-lf", key], check=True, capture_output=True, text=True).stdout.split()[1]


async def failure(command: tuple[str, ...], target: SshTarget) -> SshError:
    async with closing_ssh(command) as ssh:
        with pytest.raises(SshError) as caught:
            await ssh.run(target, "true", timeout_s=30)
    assert "\n" not in str(caught.value)
    return caught.value


async def test_an_early_login_goes_on_while_the_loop_is_blocked(server: Sshd, ssh: Ssh) -> None:
    await ssh.begin_logins([at(server)])
    eventually(lambda: logins(server), 1)
    await ssh.run(at(server), "true", timeout_s=30)
    assert logins(server) == 1


async def test_a_denied_early_login_is_reported_without_another_try(server: Sshd, ssh: Ssh) -> None:
    authorized = server.folder / "authorized"
    keys = authorized.read_text()
    authorized.write_text("")
    earlier_tasks = asyncio.all_tasks()
    await ssh.begin_logins([at(server)])
    await asyncio.wait(asyncio.all_tasks() - earlier_tasks)
    authorized.write_text(keys)
    with pytest.raises(SshError) as caught:
        await ssh.run(at(server), "true", timeout_s=30)
    assert caught.value.cause is SshCause.LOGIN_DENIED
    assert (await ssh.run(at(server), "true", timeout_s=30)).code == 0


async def test_scripts_share_one_login_and_report_their_own_results(server: Sshd, ssh: Ssh) -> None:
    for script, result in (
        ("", Completed(0, "", "")),
        ('echo "it\'s"; echo bad >&2; exit 3', Completed(3, "it's\n", "bad\n")),
        ("cat\nread line\necho rest", Completed(0, "rest\n", "")),
        ("cat <<END\na\nEND", Completed(0, "a\n", "")),
        ("exit 255", Completed(255, "", "")),
        ("cat /proc/[0-9]*/cmdline 2>/dev/null | grep -c 'hush[-]hush' # hush-hush", Completed(1, "0\n", "")),
    ):
        assert await ssh.run(at(server), script, sudo=True, timeout_s=30) == result
    assert logins(server) == 1


async def test_long_output_keeps_its_end_and_says_so(server: Sshd, ssh: Ssh) -> None:
    done = await ssh.run(at(server), "head -c 3000000 /dev/zero; echo end", timeout_s=60)
    assert done.stdout == CUT.decode() + "\0" * (OUTPUT_BYTES_MAX - 4) + "end\n"


@pytest.mark.parametrize(("uid", "printed"), [(0, "ran\n"), (1000, "sudo -n echo ran\n")])
def test_only_a_login_other_than_root_uses_sudo(tmp_path: Path, uid: int, printed: str) -> None:
    for name, script in (("id", f"echo {uid}"), ("sudo", 'echo sudo "$@"')):
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    command = ["sh", "-c", as_root(SshTarget("host"), "echo ran")]
    assert subprocess.check_output(command, env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, text=True) == printed


async def test_a_script_that_hangs_times_out(server: Sshd, ssh: Ssh) -> None:
    with pytest.raises(SshError) as caught:
        await ssh.run(at(server), "while echo; do sleep 0.1; done", timeout_s=0.3)
    assert caught.value.cause is SshCause.TIMEOUT
    assert (await ssh.run(at(server), "echo on", timeout_s=30)).stdout == "on\n"


async def test_a_former_leader_runs_no_script(server: Sshd) -> None:
    def fence() -> None:
        raise StaleTermError("over")

    ssh = Ssh(server.ssh, fence=fence)
    with pytest.raises(StaleTermError):
        await ssh.run(at(server), f"touch {server.folder}/ran", timeout_s=30)
    await ssh.close()
    assert not (server.folder / "ran").exists()


async def test_a_slow_login_outlasts_the_callers_that_give_up(server: Sshd) -> None:
    gate = server.folder / "gate"
    slow = (
        "sh",
        "-c",
        f'echo "$@" >>{gate}.asked; until [ -e {gate} ]; do sleep 0.05; done; exec "$@"',
        "sh",
        *server.ssh,
    )
    async with closing_ssh(slow) as ssh:
        for _ in range(3):
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(ssh.run(at(server), "true", timeout_s=30), 0.2)
        gate.touch()

        async def count() -> int:
            return logins(server)

        await until(count, 1)
        assert (await ssh.run(at(server), "true", timeout_s=30)).code == 0
    assert (server.folder / "gate.asked").read_text().count(" -M ") == 1


async def test_a_login_that_a_busy_sshd_drops_is_repeated(tmp_path: Path) -> None:
    with sshd(tmp_path, settings="MaxStartups 1") as server:
        for _ in range(1000):  # until the fixture's own probe has left the only place
            reader, other = await asyncio.open_connection("127.0.0.1", server.port)
            if (await reader.readline()).startswith(b"SSH-"):
                break
            other.close()
        asked = tmp_path / "asked"
        counting = ("sh", "-c", f'"$@"; code=$?; touch {asked}; exit $code', "sh", *server.ssh)
        async with closing_ssh(counting) as ssh:
            call = asyncio.create_task(ssh.run(at(server), "echo in", timeout_s=30))
            await until(lambda: asyncio.to_thread(asked.exists), True)
            other.close()
            assert (await call).stdout == "in\n"


async def test_the_users_own_master_serves_a_host_that_denies_skep(server: Sshd) -> None:
    control = server.folder / "c"
    with (server.folder / "stranger").open("a") as config:
        config.write(f"ControlPath {control}\n")
    own = await asyncio.create_subprocess_exec(*server.ssh, "-NMS", control, "-p", str(server.port), "127.0.0.1")
    try:
        await until(lambda: asyncio.to_thread(control.exists), True)
        async with closing_ssh(server.stranger) as ssh:
            assert (await ssh.run(at(server), "echo in", timeout_s=30)).stdout == "in\n"
        assert own.returncode is None
    finally:
        own.kill()  # OpenSSH 9.2 sleeps on if SIGTERM arrives just before its poll
        await own.wait()


@pytest.mark.parametrize("settings", ["MaxSessions 10", "MaxSessions 2"])
async def test_more_streams_than_sshd_allows_on_one_connection(tmp_path: Path, settings: str) -> None:
    (met := tmp_path / "met").mkdir()
    script = f'touch {met}/$$; until [ "$(ls {met} | wc -l)" -ge 14 ]; do sleep 0.2; done'
    with sshd(tmp_path, settings=settings) as server:
        async with closing_ssh(server.ssh) as ssh:
            results = await asyncio.gather(*(ssh.run(at(server), script, timeout_s=120) for _ in range(14)))
    assert [done.code for done in results] == [0] * 14
    assert len(list(met.iterdir())) == 14


async def test_a_dead_master_is_replaced(server: Sshd, ssh: Ssh) -> None:
    await ssh.run(at(server), "true", timeout_s=30)
    (master,) = (pid for pid, words in clients(server).items() if words[0] == "ssh")
    os.kill(master, signal.SIGKILL)
    assert (await ssh.run(at(server), "echo on", timeout_s=30)).stdout == "on\n"
    assert logins(server) == 2


async def test_a_broken_connection_is_no_result(server: Sshd, ssh: Ssh) -> None:
    await ssh.run(at(server), "true", timeout_s=30)
    (master,) = (pid for pid, words in clients(server).items() if words[0] == "ssh")
    with pytest.raises(SshError) as caught:
        await ssh.run(at(server), f"kill -KILL {master}; sleep 1", timeout_s=30)
    assert caught.value.cause is SshCause.UNREACHABLE


async def test_callers_share_a_denied_login_that_names_the_key(server: Sshd) -> None:
    async with closing_ssh(server.stranger) as ssh:
        calls = (ssh.run(at(server), "true", timeout_s=30) for _ in range(5))
        errors = await asyncio.gather(*calls, return_exceptions=True)
    for error in errors:
        assert isinstance(error, SshError)
        assert error.cause is SshCause.LOGIN_DENIED
        assert f"skep runs as the user {getpass.getuser()}" in str(error)
        assert f"offered {server.folder}/foreign:" in str(error)
    assert (server.folder / "log").read_text().count("authenticating user") <= 1


async def test_an_untrusted_host_key_is_shown_with_the_way_to_trust_it(server: Sshd) -> None:
    changed = await failure(server.mistrusting, at(server))
    (server.folder / "known").write_text("")
    unknown = await failure(server.ssh, at(server))
    assert (changed.cause, unknown.cause) == (SshCause.CHANGED_HOST_KEY, SshCause.UNKNOWN_HOST_KEY)
    for error in (changed, unknown):
        assert fingerprint(server.folder / "host.pub") in str(error)
        assert f"`ssh -o StrictHostKeyChecking=ask -p {server.port} 127.0.0.1 true` as the user" in str(error)
    assert f"ssh-keygen -f {server.folder}/mistaken -R '[127.0.0.1]:{server.port}'" in str(changed)
    assert (server.folder / "known").read_text() == ""


async def test_an_installed_server_leaves_failed_logins_to_the_install(server: Sshd) -> None:
    async def refused(command: tuple[str, ...], words: str) -> None:
        ssh = Ssh(command, is_installed=True)
        with pytest.raises(SshError, match=f"{words}.* `skep install`"):
            await ssh.run(at(server), "true", timeout_s=30)
        await ssh.close()

    await refused(server.stranger, "refuses the key")
    await refused(server.mistrusting, "new host key")
    (server.folder / "known").write_text("")
    await refused(server.ssh, "machines.yaml")


async def test_a_jump_host_is_used_and_named_when_at_fault(server: Sshd, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHELL", "/usr/sbin/nologin")
    with (server.folder / "client").open("a") as config:
        config.write(f"Host inner\nHostName 127.0.0.1\nPort {server.port}\nProxyJump outer\n")
        config.write(f"Host outer\nHostName localhost\nPort {server.port}\nHostKeyAlias [127.0.0.1]:{server.port}\n")
    async with closing_ssh(server.ssh) as ssh:
        assert (await ssh.run(SshTarget("inner"), "echo in", timeout_s=30)).stdout == "in\n"
    assert logins(server) == 2
    (server.folder / "known").write_text("")
    assert "the host key of localhost is unknown" in str(await failure(server.ssh, SshTarget("inner")))


async def test_a_closed_port_and_a_missing_client_are_told_apart(server: Sshd) -> None:
    refused = await failure(server.ssh, SshTarget("127.0.0.1", port=1))
    assert refused.cause is SshCause.UNREACHABLE
    assert str(refused) == "cannot log in to 127.0.0.1: ssh: connect to host 127.0.0.1 port 1: Connection refused"
    assert (await failure(("/none/ssh",), at(server))).cause is SshCause.NO_CLIENT


async def test_a_machine_is_trusted_at_first_contact_by_every_server_of_the_store(server: Sshd) -> None:
    store, other = MemoryStore(), server.folder / "other"
    other.mkdir()

    async def log_in(to: Sshd, machine: str) -> SshCause | None:
        keys = MachineKeys(store, (await StoredSecrets.of(store, other / "none")).ssh_seed())
        (to.folder / "authorized").write_text(f"restrict {keys.public_key()}\n")
        ssh = Ssh(to.stranger, keys=keys)
        try:
            await ssh.run(SshTarget("127.0.0.1", port=to.port, machine=machine), "true", timeout_s=30)
            assert not any((folder / "key").exists() for folder in control_folders(to))
        except SshError as error:
            return error.cause
        finally:
            await ssh.close()
        return None

    assert [await log_in(server, "g/old"), await log_in(server, "g/old")] == [None, None]
    with sshd(other) as replacement:
        assert await log_in(replacement, "g/old") is SshCause.CHANGED_HOST_KEY
        assert await log_in(replacement, "g/new") is None
    await MachineKeys(store, b"").forget_host_keys("g/", {"g/new"})
    assert [one.key for one in await store.list("hostkey/")] == ["hostkey/g/new"]


async def test_a_denied_login_keeps_no_host_key_and_is_not_repeated_at_once(server: Sshd) -> None:
    store, target = MemoryStore(), SshTarget("127.0.0.1", port=server.port, machine="g/m")
    ssh = Ssh(server.stranger, keys=MachineKeys(store, bytes(32)))
    for _ in range(3):
        with pytest.raises(SshError, match="Init has not added skep's key yet"):
            await ssh.run(target, "true", timeout_s=30, retry_wait_s=30)
    await ssh.close()
    assert list(await store.list("")) == []
    assert (server.folder / "log").read_text().count("authenticating user") <= 1


async def test_closing_leaves_nothing(server: Sshd, ssh: Ssh) -> None:
    await ssh.run(at(server), "true", timeout_s=30)
    (folder,) = control_folders(server)
    assert folder.stat().st_mode & 0o777 == 0o700
    await ssh.close()
    assert (clients(server), folder.exists()) == ({}, False)


_SERVER = """
import asyncio, sys
from skep.specs.endpoints import SshTarget
from skep.system.ssh.connections import Ssh
script = "touch " + sys.argv[2] + "; while echo; do sleep 0.1; done"
asyncio.run(Ssh(sys.argv[3:]).run(SshTarget("127.0.0.1", port=int(sys.argv[1])), script, timeout_s=60))
"""


async def test_a_killed_server_leaves_nothing(server: Sshd) -> None:
    started, long = server.folder / "started", server.folder / ("t" * 100)
    long.mkdir()
    arguments = ("-c", _SERVER, str(server.port), str(started), *server.ssh)
    process = await asyncio.create_subprocess_exec(sys.executable, *arguments, env={**os.environ, "TMPDIR": str(long)})
    await until(lambda: asyncio.to_thread(started.exists), True)
    (folder,) = control_folders(server)
    process.kill()
    await process.wait()

    async def left() -> tuple[object, bool]:
        return clients(server), folder.exists()

    await until(left, ({}, False))


# --- Logins that print


@pytest.mark.parametrize(
    "noise",
    ["echo Welcome", "printf Welcome", "printf Welcome >&2", r"yes | head -c 200000; printf '\r\n\r\n\377'"],
)
async def test_the_output_of_a_login_reaches_no_script_and_no_engine(tmp_path: Path, noise: str) -> None:
    (tmp_path / "docker").write_text(f'#!/bin/sh\nexec {sys.executable} {DOUBLE} {tmp_path} works "docker $*"\n')
    (tmp_path / "docker").chmod(0o755)
    login = f'ForceCommand {noise}; PATH={tmp_path}:$PATH; eval "$SSH_ORIGINAL_COMMAND"'
    with sshd(tmp_path, settings=login) as server:
        async with closing_ssh(server.ssh) as ssh, serving(tmp_path / "s", answer):
            done = await ssh.run(at(server), "echo out; echo error >&2; exit 3", timeout_s=30)
            assert done == Completed(3, "out\n", "error\n")
            engine = DockerEngine(f"ssh://127.0.0.1:{server.port}{tmp_path}/s", access=Access(ssh=ssh))
            try:
                assert list(await engine.containers({})) == []
            finally:
                await engine.close()


# --- Logins that sshd does not admit


@pytest.mark.parametrize("rule", ["AllowUsers ann", "AllowGroups staff", "DenyUsers root", "PermitRootLogin no"])
async def test_a_denial_names_the_rules_of_sshd_and_blames_no_passphrase(tmp_path: Path, rule: str) -> None:
    with sshd(tmp_path, settings=rule) as server:
        error = await failure(server.ssh, at(server))
    assert rule.partition(" ")[0] in str(error)
    assert "passphrase" not in str(error)
    assert not error.locked_key

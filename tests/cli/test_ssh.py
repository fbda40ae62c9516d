"""Commands with --server ssh://, through the real ssh and sshd."""

import json
import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from skep.cli.connection import ssh_client
from skep.cli.connection.find_server import find_client
from skep.cli.terminal.errors import CommandError, NoServerError
from skep.model.state import Event
from tests.api.front_double import FrontDouble
from tests.api.running import Running, running
from tests.api.web_running import web_running
from tests.cli.shell import PROGRAM, Result, Shell, run_skep
from tests.cli.ssh_host import SshHost, ssh_host
from tests.cli.terminal import Terminal
from tests.e2e.waiting import eventually
from tests.server_thread import DEADLINE_S

SCALE = ("workload", "scale", "web", "3")


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[SshHost]:
    with ssh_host(tmp_path, monkeypatch) as host:
        yield host


@pytest.fixture
def url(host: SshHost, server: Running) -> str:
    return f"{host.url}{server.path}"


@pytest.fixture
def dead_url() -> Iterator[str]:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield f"ssh://127.0.0.1:{unused.getsockname()[1]}/s"


@contextmanager
def following(url: str) -> Iterator["subprocess.Popen[str]"]:
    command = [*PROGRAM, "events", "--follow", "--server", url]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdout=pipe, stderr=pipe, text=True, start_new_session=True) as process:
        try:
            yield process
        finally:
            process.kill()


def expect_event(process: "subprocess.Popen[str]", front: FrontDouble, server: Running, number: int) -> None:
    server.run(front.tell(Event(number, 0.0, "workload/web", "Missing", f"event{number}")))
    assert process.stdout is not None
    assert process.stdout.readline().split()[-1] == f"event{number}"


def test_changes_logs_and_pipes_work(url: str, host: SshHost, front: FrontDouble, shell: Shell) -> None:
    assert run_skep(*SCALE, "--server", url).code == 0
    assert front.asked_by[0].startswith(f"uid {os.getuid()} ")
    assert host.clients() == []
    front.containers.add("web.1").write("one", 1)
    assert run_skep("workload", "logs", "web", "--no-prefix", "--server", url) == Result(0, "one\n", "")
    data = os.urandom(4_000_000).hex().encode()
    done = shell.process("exec", "web", "cat", given=data, environ={"SKEP_SERVER": url})
    assert (done.code, done.out.encode() == data, done.err) == (3, True, "done\n")


def test_requests_and_child_commands_share_one_login(url: str, host: SshHost) -> None:
    with closing(find_client({"server": url})) as client:
        assert all(client.get("/v1/status")["workloads"] for _ in range(30))
        flags = client.flags()
        assert run_skep("status", *flags).code == 0
    assert (host.logins, Path(flags[1].removeprefix("unix://")).parent.exists()) == (1, False)


@pytest.mark.slow
def test_a_reader_that_pauses_holds_up_no_other_request(url: str, front: FrontDouble) -> None:
    container = front.containers.add("web.1")
    for number in range(1000):
        container.write("x" * 8000, number + 1)
    with closing(find_client({"server": url})) as client, closing(client.connect(DEADLINE_S)) as paused:
        paused.sendall(b"GET /v1/workloads/web/logs HTTP/1.1\r\nHost: skep\r\nConnection: close\r\n\r\n")
        first = paused.recv(1)
        assert all(client.get("/v1/status")["workloads"] for _ in range(20))
        assert (first + b"".join(iter(lambda: paused.recv(1 << 20), b""))).count(b"x") >= 8_000_000


@pytest.mark.slow
def test_the_host_finds_its_socket_as_skep_would(host: SshHost, server: Running, tmp_path: Path) -> None:
    host.on_login(f"export SKEP_STATE_DIR={tmp_path}")
    assert f"no server listens on {tmp_path}/skep.sock" in run_skep("status", "--server", host.url).err
    (tmp_path / "skep.toml").write_text("socket = ")
    assert f"{tmp_path}/skep.toml" in run_skep("status", "--server", host.url).err
    (tmp_path / "skep.toml").write_text(f'socket = "{server.path}"')
    assert run_skep("status", "--server", host.url).code == 0


def test_the_path_of_a_socket_reaches_no_shell(host: SshHost, server: Running, tmp_path: Path) -> None:
    (tmp_path / "é '$x\"").symlink_to(server.path)
    assert run_skep("status", "--server", f"{host.url}{tmp_path}/é%20'$x\"").code == 0


def test_a_login_may_print_and_be_meant_for_a_shell(url: str, host: SshHost, shell: Shell) -> None:
    host.on_login(r"echo Welcome; echo mail >&2; head -c 100000 /dev/zero; printf '\377 no newline'")
    host.configure("Host prod\nHostName 127.0.0.1\nRequestTTY force\nRemoteCommand tmux\nControlMaster auto")
    assert run_skep("workload", "ls", "--server", url.replace("127.0.0.1", "prod")) == shell.skep("workload", "ls")


def test_a_jump_host_works(url: str, host: SshHost) -> None:
    file = host.folder / "authorized"
    file.write_text(file.read_text().replace("restrict,", ""))
    host.configure(f"Host inner\nProxyJump gate:{host.port}\nHost inner gate\nHostName 127.0.0.1")
    assert (run_skep("status", "--server", url.replace("127.0.0.1", "inner")).code, host.logins) == (0, 2)


def test_commands_share_a_persistent_master(url: str, host: SshHost, tmp_path: Path) -> None:
    host.configure(f"ControlMaster auto\nControlPersist 60\nControlPath {tmp_path}/m")
    try:
        assert ([run_skep("status", "--server", url).code for _ in range(2)], host.logins) == ([0, 0], 1)
    finally:
        subprocess.run(["ssh", "-O", "exit", "127.0.0.1"], check=False, capture_output=True)


def test_a_slow_login_does_not_count_against_the_request(url: str, host: SshHost) -> None:
    host.on_login("sleep 5")
    with closing(find_client({"server": url})) as client:
        assert client.get("/v1/status", timeout_s=4)


@pytest.mark.parametrize(
    ("login", "error"),
    [
        ("PATH=/nowhere", "needs python3 in the PATH"),
        ("echo This account is closed; exit 1", "(exit code 1): This account is closed"),
    ],
)
def test_a_login_that_cannot_relay_is_explained(url: str, host: SshHost, login: str, error: str) -> None:
    host.on_login(login)
    result = run_skep("status", "--server", url)
    assert (result.code, error in result.err) == (1, True), result.err


@pytest.mark.parametrize(
    ("client", "error"), [("stranger", "Permission denied (publickey)"), ("mistrusting", "SHA256:")]
)
def test_a_refused_login_ends_a_wait_with_the_words_of_ssh(url: str, host: SshHost, client: str, error: str) -> None:
    shutil.copy(host.folder / client, host.folder / "client")
    with closing(find_client({"server": url})) as connection, pytest.raises(CommandError) as raised:
        connection.get("/v1/status")
    assert (error in str(raised.value), isinstance(raised.value, NoServerError)) == (True, False)


def test_a_login_that_hangs_is_ended_with_its_proxy(url: str, host: SshHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ssh_client, "LOGIN_S", 1)
    monkeypatch.setattr("skep.cli.connection.client.NOTICE_S", 0.5)
    host.configure(f"ProxyCommand env TEST_HOST={host.folder} sleep 1000")
    assert "the login took longer than 1 s" in run_skep("status", "--server", url).err


def test_a_missing_ssh_is_named(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, dead_url: str) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    assert "install OpenSSH's client" in run_skep("status", "--server", dead_url).err


@pytest.mark.parametrize(
    "address", ["ssh://", "ssh://ann:secret@127.0.0.1", "ssh://-v", "ssh://127.0.0.1:x", "ssh://a%00@127.0.0.1"]
)
def test_an_invalid_address_is_refused(address: str) -> None:
    result = run_skep("status", "--server", address)
    assert (result.code, "is not a server's address" in result.err, "secret" in result.err) == (1, True, False)


@pytest.mark.slow
def test_a_list_skips_a_dead_host_and_a_stopped_server(url: str, host: SshHost, dead_url: str, tmp_path: Path) -> None:
    others = f"{dead_url},{host.url}{tmp_path}/none"
    assert run_skep(*SCALE, "--server", f"{others},{url}").code == 0
    _, dead, stopped = run_skep(*SCALE, "--server", others).err.splitlines()
    assert ("Connection refused" in dead, "no server listens" in stopped) == (True, True)
    views = json.loads(run_skep("leader", "-o", "json", "--server", f"{dead_url},{url}").out)
    assert [(view["url"], bool(view["error"])) for view in views] == [(dead_url, True), (url, False)]


@pytest.mark.slow
def test_a_restart_of_the_server_needs_no_new_login(host: SshHost, front: FrontDouble, tmp_path: Path) -> None:
    with closing(find_client({"server": f"{host.url}{tmp_path}/s"})) as client:
        for _ in range(2):
            with running(front, tmp_path / "s"):
                assert client.get("/v1/status")
            with pytest.raises(NoServerError):
                client.get("/v1/status")
    assert host.logins == 1


@pytest.mark.slow
def test_a_stream_resumes_after_its_link_died(url: str, host: SshHost, front: FrontDouble, server: Running) -> None:
    with following(url) as process:
        expect_event(process, front, server, 1)
        os.kill(*host.clients(), signal.SIGKILL)
        expect_event(process, front, server, 2)
    assert host.logins == 2


def test_a_silent_link_is_given_up(url: str, host: SshHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ssh_client, "ALIVE_S", 1)
    with closing(find_client({"server": url})) as client:
        client.get("/v1/status")
        [relay] = host.relays()
        session = int(Path(f"/proc/{relay}/stat").read_text().split()[3])
        os.kill(session, signal.SIGSTOP)
        try:
            with pytest.raises(NoServerError, match=r"ssh ended: Timeout, server 127\.0\.0\.1 not responding"):
                client.get("/v1/status")
        finally:
            os.kill(session, signal.SIGCONT)
        assert client.get("/v1/status")


def test_failed_logins_are_not_repeated_at_once(url: str, host: SshHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ssh_client, "RETRY_S", DEADLINE_S)
    host.on_login("exit 1")
    with closing(find_client({"server": url})) as client:
        for _ in range(3):
            with pytest.raises(CommandError, match="exit code 1"):
                client.get("/v1/status")
    assert host.logins == 1


@pytest.mark.parametrize(("number", "code"), [(signal.SIGINT, 130), (signal.SIGKILL, -signal.SIGKILL)])
def test_ssh_ends_with_the_command(url: str, front: FrontDouble, server: Running, number: int, code: int) -> None:
    with following(url) as process:
        expect_event(process, front, server, 1)
        process.send_signal(number)
        assert (process.communicate(timeout=DEADLINE_S), process.returncode) == (("", ""), code)


def test_servers_ask_for_their_passphrases_in_turn(url: str, host: SshHost) -> None:
    host.add_passphrase()
    second = url.replace("127.0.0.1", "second")
    host.configure("Host second\nHostName 127.0.0.1")
    with Terminal([*PROGRAM, "leader", "--server", f"{url},{second}"], os.environ, 200) as terminal:
        for count in (1, 2):
            terminal.until(lambda: terminal.text.count("Enter passphrase") == count)  # noqa: B023
            assert len(host.clients()) == 1 + (count > 1)
            terminal.type("sesame\r")
        assert (terminal.exit_code(), "sesame" in terminal.text, host.logins) == (0, False, 2)


@pytest.mark.parametrize("is_deaf", [False, True], ids=["ssh ends", "ssh misses the signals"])
def test_ctrl_c_at_a_prompt_restores_the_terminal(url: str, host: SshHost, is_deaf: bool) -> None:
    host.add_passphrase()
    with Terminal([*PROGRAM, "status", "--server", f"{url},{url}/"], os.environ, 200) as terminal:
        terminal.expect("Enter passphrase")
        if is_deaf:
            os.kill(*host.clients(), signal.SIGSTOP)
        terminal.type("\x03")
        assert (terminal.exit_code(), terminal.is_restored, host.clients()) == (130, True, [])


def test_completion_never_prompts(url: str, host: SshHost) -> None:
    asked = {"_SKEP_COMPLETE": "bash_complete", "COMP_WORDS": "skep wait w", "COMP_CWORD": "2", "SKEP_SERVER": url}
    host.add_passphrase()
    patient = f"from skep.cli.connection import ssh_client; ssh_client.QUIET_LOGIN_S = {DEADLINE_S}; {PROGRAM[-1]}"
    with Terminal([*PROGRAM[:-1], patient], os.environ | asked) as terminal:
        assert (terminal.exit_code(), terminal.text.strip()) == (0, "")
    eventually(lambda: "[preauth]" in (host.folder / "log").read_text(), True)


@pytest.mark.slow
def test_open_prints_the_link_and_its_tunnel(host: SshHost, front: FrontDouble, tmp_path: Path, dead_url: str) -> None:
    with web_running(front, tmp_path) as server:
        servers = ("--server", f"{dead_url},{host.url}{server.path}")
        result = run_skep("open", *servers)
        assert result.out == f"http://127.0.0.1:{server.port}/#key={server.key(uid=os.getuid())}\n"
        assert f"ssh -N -L {server.port}:127.0.0.1:{server.port} -p {host.port} 127.0.0.1\n" in result.err
        assert "pass a user ID" in run_skep("open", "--user", "root", *servers).err


@pytest.mark.parametrize("line", ["down", "backup f", "restore f", "store copy a b", "config check"])
def test_commands_on_local_state_refuse_a_server(
    line: str, dead_url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SKEP_STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setenv("SKEP_ENGINE", f"unix://{tmp_path}/no-engine")
    flagged = run_skep(*line.split(), "--server", dead_url)
    assert (flagged.code, "works only on this host" in flagged.err) == (2, True)
    monkeypatch.setenv("SKEP_SERVER", dead_url)
    inherited = run_skep(*line.split())
    assert (inherited.code, "works only on this host" in inherited.err, list(tmp_path.iterdir())) == (1, True, [])
    assert "works only on this host" not in run_skep(*line.split(), "--state-dir", str(tmp_path / "state")).err

"""Commands in an installation's folder, with a real sshd behind every manager."""

import os
import re
import socket
from collections.abc import Iterator
from contextlib import closing, nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from skep.api.listeners.unix_sockets import caller_uid
from skep.cli.connection import server_list, ssh_client
from skep.cli.connection.find_server import find_client
from skep.cli.connection.polling import poll
from skep.cli.grammar.completion import complete_names
from skep.cli.install import servers
from skep.cli.install.leader import ApiLeader
from skep.cli.install.logins import ServerLogins
from skep.cli.install.machines import Machines
from skep.cli.install.stacks.options import NO_OPTIONS
from skep.cli.install.terminal import Terminal as Console
from skep.installation.folder import Folder
from skep.installation.server_settings import FolderSettings
from skep.system.server_socket import SUDO_NAME
from tests.api.front_double import FrontDouble
from tests.api.running import Running
from tests.api.web_running import web_running
from tests.cli.shell import PROGRAM, Shell, run_skep
from tests.cli.ssh_host import SshHost, ssh_host
from tests.cli.terminal import Terminal
from tests.cli.test_process import SERVER_CODE
from tests.e2e.waiting import eventually
from tests.engines.sshd import closing_ssh
from tests.installation.folders import make_folder, use_home
from tests.other_user import as_somebody_else
from tests.server_thread import DEADLINE_S

SILENT_FIRST = "Host 192.0.2.11\nProxyCommand sleep 3600\nConnectTimeout 3600"


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Folder:
    use_home(tmp_path, monkeypatch)
    folder = make_folder(tmp_path, managers=2, workers=1).folder
    folder.machines_path.write_text(folder.machines_path.read_text().replace("admin", "root"))
    monkeypatch.chdir(folder.stacks_path)
    return folder


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, server: Running) -> Iterator[SshHost]:
    with ssh_host(tmp_path, monkeypatch) as host:
        host.answer_all_names()
        host.on_login(f"export SKEP_SOCKET={server.path}")
        yield host


def targets(options: dict[str, str], environ: dict[str, str]) -> list[str]:
    with closing(find_client(options, environ)) as client:
        return [str(server.path) for server in client.each()]


def test_only_the_marker_leads_to_the_managers(folder: Folder) -> None:
    assert targets({}, {}) == ["ssh://root@192.0.2.11", "ssh://root@192.0.2.12"]
    (folder.path / "installation.json").unlink()
    assert find_client({}, {}).is_local


@pytest.mark.parametrize("name", ["server", "socket", "state_dir"])
def test_flags_and_variables_win_even_over_a_damaged_folder(folder: Folder, tmp_path: Path, name: str) -> None:
    (folder.path / "installation.json").write_text("")
    value = f"{tmp_path}/own"
    expected = [f"{value}/skep.sock" if name == "state_dir" else value]
    assert targets({name: value}, {}) == targets({}, {f"SKEP_{name.upper()}": value}) == expected


def test_a_named_settings_file_wins(tmp_path: Path) -> None:
    (tmp_path / "own.toml").write_text(f'socket = "{tmp_path}/own"')
    assert targets({}, {"SKEP_CONFIG": f"{tmp_path}/own.toml"}) == [f"{tmp_path}/own"]


def test_a_damaged_folder_leads_to_no_other_server(folder: Folder) -> None:
    folder.machines_path.write_text("ID: [")
    result = run_skep("status")
    assert (result.code, "machines.yaml:" in result.err, "--server" in result.err) == (1, True, True)
    assert complete_names("workload", "", {}) == []


@pytest.mark.parametrize("line", ["down", "backup f", "restore f", "config check"])
def test_local_commands_stay_local_and_say_so(
    host: SshHost, line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SKEP_STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setenv("SKEP_ENGINE", f"unix://{tmp_path}/no-engine")
    assert ("not on the installation prod" in run_skep(*line.split()).err, host.logins) == (True, 0)


def test_completion_passes_a_silent_manager(host: SshHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ssh_client, "QUIET_LOGIN_S", DEADLINE_S)
    host.configure(SILENT_FIRST)
    assert complete_names("workload", "w", {}) == ["web"]


@pytest.mark.slow
@pytest.mark.parametrize("line", ["status", "open --print"])
def test_a_command_on_a_terminal_passes_a_silent_manager(
    host: SshHost, front: FrontDouble, tmp_path: Path, line: str
) -> None:
    host.configure(SILENT_FIRST)
    patient = f"from skep.cli.connection import ssh_client; ssh_client.LOGIN_S = 3600; {PROGRAM[-1]}"
    (tmp_path / "web").mkdir()
    with web_running(front, tmp_path / "web") as server:
        host.on_login(f"export SKEP_SOCKET={server.path}")
        with Terminal([*PROGRAM[:-1], patient, *line.split()], os.environ, 200) as terminal:
            assert terminal.exit_code() == 0, terminal.text


@pytest.mark.slow
def test_ssh_prompts_once_if_no_login_works_without(host: SshHost) -> None:
    host.add_passphrase()
    with Terminal([*PROGRAM, "status"], os.environ, 200) as terminal:
        terminal.expect("Enter passphrase")
        terminal.type("sesame\r")
        assert (terminal.exit_code(), host.logins) == (0, 1)


def test_an_install_logs_in_to_one_server_for_all_its_requests(
    host: SshHost, folder: Folder, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server_list, "HEAD_START_S", DEADLINE_S)
    monkeypatch.setattr(servers, "ANNOUNCE_S", DEADLINE_S)
    first, second, third = (listed.target for listed in folder.hosts())
    machines = Machines("prod", folder.machines(), Console(is_confirmed=True), adopt=False)
    with closing(ApiLeader(machines, FolderSettings("prod", {}, {}, {}, {}), [], "build", NO_OPTIONS)) as leader:
        leader.begin_login(first)
        eventually(lambda: host.logins, 1)
        leader.announce([second, first])
        leader.announce([third, second, first])
    assert host.logins == 1


@pytest.mark.slow
async def test_the_api_shares_a_login_and_outlasts_it(host: SshHost, folder: Folder) -> None:
    target = folder.hosts()[0].target
    async with closing_ssh(("ssh",)) as ssh:
        await ssh.run(target, "true", timeout_s=DEADLINE_S)
        with closing(ServerLogins(ssh.sharing_options)) as logins:
            logins.begin(target)
            client = logins.client([target])
            client.get("/v1/status")
            assert host.logins == 1
            await ssh.close()
            next(poll(client, lambda: client.get("/v1/status"), print))
            assert host.logins == 2


@pytest.mark.slow
def test_missing_servers_name_the_install(host: SshHost, folder: Folder, tmp_path: Path) -> None:
    host.on_login(f"export SKEP_SOCKET={tmp_path}/none")
    result = run_skep("status")
    assert (result.code, result.err.count("no server listens"), "`skep install`" in result.err) == (1, 2, True)
    assert "has not been installed yet" in result.err
    folder.save_marker(replace(folder.marker, swarm_id="abc"))
    assert "`skep install` starts or repairs" in run_skep("status").err


@pytest.mark.slow
def test_the_folder_loads_no_server_code(host: SshHost, shell: Shell) -> None:
    result = shell.process("status", environ={"PYTHONVERBOSE": "1", "SKEP_SOCKET": ""})
    loaded = re.findall(r"^import '(skep\S*)'", result.err, re.MULTILINE)
    assert (result.code, "skep.installation.managers" in loaded) == (0, True)
    assert not {"skep.model.spec", "skep.model.stack"} & {*loaded}  # they would delay the login
    assert result.err.index("import 'ssl'") > result.err.index("import 'skep.installation.managers'")
    assert [name for name in loaded if re.match(SERVER_CODE, name)] == []


@pytest.mark.parametrize(("is_root", "uid"), [(True, 1234), (False, 65534)])
def test_only_root_may_connect_for_another_user(is_root: bool, uid: int) -> None:
    with nullcontext() if is_root else as_somebody_else():
        client, server = socket.socketpair()
    with client, server:
        client.bind(SUDO_NAME + b"1234/%d" % os.getpid())
        assert caller_uid(server) == uid

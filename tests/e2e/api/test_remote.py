"""`--server ssh://` to a real server with real containers, as a user who does not run the server."""

import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from tests.cli.ssh_host import SshHost
from tests.cli.terminal import ENTER, ESC, Terminal
from tests.e2e import exec_checks
from tests.e2e.operations.test_exec import ConfiguredSkep, serving
from tests.e2e.skep import SKEP, Skep
from tests.e2e.waiting import eventually
from tests.engines.host import HostEngine
from tests.engines.sshd import sshd

pytestmark = pytest.mark.docker

ANN = 47110
GREETER = "{Name: greeter, Image: 'skep/web:1', Count: 2, StopGrace: 1s, Command: [sh, -c, 'echo hello; httpd -f']}"


@dataclass(frozen=True)
class Remote:
    host: SshHost
    server: Skep
    ann: Skep

    def admit(self, folder_mode: int, owner: int) -> None:
        self.server.state.chmod(folder_mode)
        os.chown(self.server.socket, owner, -1)


@pytest.fixture(scope="module")
def remote(host_engine: HostEngine) -> Iterator[Remote]:
    """In the mount namespace of sshd, ann has an account, and the server's state is the system's."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name, serving(host_engine, host_engine.endpoint) as server:
        folder = Path(name)
        folder.chmod(0o755)
        shutil.copy("/etc/passwd", folder)
        with (folder / "passwd").open("a") as accounts:
            accounts.write(f"ann:*:{ANN}:{ANN}::{folder}:/bin/sh\n")
        mounts = (
            f"mount --bind {folder}/passwd /etc/passwd && mount -t tmpfs -o mode=755 none /var/lib && "
            f'mkdir /var/lib/skep && mount --bind {shlex.quote(str(server.state))} /var/lib/skep && exec "$@"'
        )
        with sshd(folder, ["unshare", "--mount", "sh", "-c", mounts, "sh"]) as listener:
            host = SshHost(listener)
            server.run("image", "example")
            variables = {"PATH": host.path, "SKEP_SERVER": f"ssh://ann@127.0.0.1:{host.port}"}
            ann: ConfiguredSkep = replace(server, variables=variables)
            yield Remote(host, server, ann)
            eventually(lambda: host.clients() + host.relays(), [])


@pytest.fixture
def ann(remote: Remote) -> Skep:
    remote.admit(0o711, ANN)
    remote.ann.apply(GREETER)
    return remote.ann


def test_a_user_without_access_is_told_so(remote: Remote) -> None:
    for mode, where in ((0o700, " (cannot enter /var/lib/skep)"), (0o711, "")):
        remote.admit(mode, 0)
        done = remote.ann.call("status")
        assert (done.returncode, "skep serve" in done.stderr) == (1, False)
        assert f"permission denied for /var/lib/skep/skep.sock{where}: only root" in done.stderr


def test_a_change_is_the_users_and_waits_with_one_login(remote: Remote, ann: Skep) -> None:
    before = remote.host.logins
    ann.run("workload", "scale", "greeter", "3", "--wait")
    assert remote.host.logins == before + 1
    assert remote.server.read("workload", "history", "greeter")[0]["who"].startswith(f"uid {ANN}")


def test_pipes_and_terminals_work(ann: Skep) -> None:
    exec_checks.pipes_carry_binary_data(ann, "greeter.1", 20_000_000)
    exec_checks.either_end_of_a_pipe_may_stop_early(ann, "greeter.1")
    exec_checks.full_screen_programs_work(ann, "greeter.1")


def test_top_with_its_logs_and_shell_asks_for_one_passphrase(remote: Remote, ann: Skep) -> None:
    change = ["ssh-keygen", "-qp", "-a1", "-f", str(remote.host.folder / "user")]
    subprocess.run([*change, "-P", "", "-N", "sesame"], check=True)
    before = remote.host.logins
    try:
        with Terminal([SKEP, "top"], ann.environment, 120, 40) as top:
            for keys, text in (("", "Enter passphrase"), ("sesame" + ENTER, "q quit")):
                top.type(keys)
                top.expect(text)
            top.type("/greeter" + ENTER)
            top.until(lambda: top.selection == "greeter" and top.text.count("■") == 2)
            for keys, text in (
                ("d", "Generation:"),
                ("l", "| hello"),
                (ESC, "Esc back"),
                ("s", "Choose a replica"),
                (ENTER, "/ #"),
                ("exit" + ENTER, "Esc back"),
            ):
                top.type(keys)
                top.expect(text)
            top.type("q")
            assert (top.exit_code(), top.is_restored, remote.host.logins) == (0, True, before + 1)
    finally:
        subprocess.run([*change, "-P", "sesame", "-N", ""], check=True)

"""Users who may not open the server's socket, and hosts on which skep does not run."""

import os
import socket
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

from skep.cli.commands import status  # noqa: F401 - the other user may be unable to read the source
from skep.cli.connection import server_list  # noqa: F401 - the other user may be unable to read the source
from skep.cli.connection.find_server import socket_path
from skep.system import server_socket
from tests.cli.shell import Result, run_skep
from tests.other_user import as_somebody_else

SCRIPTS = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]["scripts"]


@pytest.fixture
def system(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The system's state directory, with a socket that nobody may open. The user's own is `skep` beside it."""
    with tempfile.TemporaryDirectory() as name, socket.socket(socket.AF_UNIX) as listener:
        folder = Path(name, "system")
        folder.mkdir()
        listener.bind(str(folder / "skep.sock"))
        for path, mode in ((folder.parent, 0o755), (folder, 0o755), (folder / "skep.sock", 0)):
            path.chmod(mode)
        monkeypatch.setattr(server_socket, "SYSTEM_STATE_DIR", str(folder))
        monkeypatch.setenv("XDG_STATE_HOME", name)
        yield folder


def run_as_user(*arguments: str) -> Result:
    with as_somebody_else():
        return run_skep(*arguments)


@pytest.mark.parametrize("has_own_state", [False, True])
@pytest.mark.parametrize("mode", [0o755, 0])
def test_a_user_is_told_how_to_get_access(system: Path, mode: int, has_own_state: bool) -> None:
    if has_own_state:
        system.with_name("skep").mkdir()
    system.chmod(mode)
    result = run_as_user("status")
    where = "" if mode else f" (cannot enter {system})"
    assert f"permission denied for {system}/skep.sock{where}: only root and the server's user" in result.err
    assert (result.code, "sudo" in result.err, "skep serve" in result.err) == (1, True, False)


@pytest.mark.parametrize("flags", ["--socket {}/skep.sock", "--state-dir {}", "--server {0}/skep.sock,{0}/other"])
def test_a_named_socket_gets_the_same_advice(system: Path, flags: str) -> None:
    system.chmod(0)
    assert f"(cannot enter {system}): only root" in run_as_user("status", *flags.format(system).split()).err


def test_version_still_shows_the_client(system: Path) -> None:
    result = run_as_user("version")
    assert (result.code, "client" in result.out, "permission denied" in result.err) == (0, True, True)


def test_unreadable_settings_are_not_taken_for_a_missing_server(system: Path) -> None:
    (system / "skep.sock").unlink()
    assert "start it with `skep serve`" in run_as_user("status").err
    (system / "skep.toml").touch(0)
    assert f"can't read {system}/skep.toml: [Errno 13] Permission denied" in run_as_user("status").err


def test_only_a_user_without_own_state_gets_the_system_server(system: Path) -> None:
    (system / "skep.sock").chmod(0o666)
    with as_somebody_else():
        assert socket_path(None, None) == f"{system}/skep.sock"
    system.with_name("skep").mkdir()
    assert f"another one in {system}:\nTo use it, name" in run_as_user("status").err


def test_sudo_does_not_hide_the_users_own_server(system: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    own = system / ".local/state/skep"
    own.mkdir(parents=True)
    (own / "skep.sock").touch()
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(os.path, "expanduser", lambda path: path.replace("~ann", str(system)))
    fault = server_socket.socket_fault(f"{system}/skep.sock", FileNotFoundError(), {"SUDO_USER": "ann"})
    assert f"another one in {own}:" in fault


@pytest.mark.parametrize("program", SCRIPTS)
def test_on_windows_one_line_says_what_is_supported(program: str) -> None:
    module, function = SCRIPTS[program].split(":")
    absent = dict.fromkeys(("fcntl", "grp", "pwd", "resource", "termios"))
    start = f"import sys; sys.platform = 'win32'; sys.modules.update({absent}); from {module} import {function}"
    run = subprocess.run([sys.executable, "-c", start], capture_output=True, text=True, check=False)
    [line] = run.stderr.splitlines()
    assert (run.returncode, line.startswith("skep runs on Linux, not on Windows: ")) == (1, True)

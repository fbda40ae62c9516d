"""A real sshd for `--server ssh://`, and an `ssh` on the PATH that uses the test's configuration."""

import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from skep.cli.connection import server_list
from tests.e2e.waiting import eventually
from tests.engines.sshd import Sshd, sshd
from tests.server_thread import DEADLINE_S


class SshHost:
    """Its key may not forward anything, and skep is not on the PATH of its logins."""

    def __init__(self, server: Sshd) -> None:
        self.folder, self.port = server.folder, server.port
        self.url = f"ssh://127.0.0.1:{server.port}"
        self.on_login("")
        key = (self.folder / "user.pub").read_text()
        (self.folder / "authorized").write_text(f'restrict,command="exec sh {self.folder}/login" {key}')
        program = self.folder / "bin" / "ssh"
        program.parent.mkdir()
        program.with_name("python3").symlink_to(shutil.which("python3", path="/usr/bin") or sys.executable)
        program.write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} {shlex.join(server.ssh[1:])} "$@"\n')
        program.chmod(0o755)
        self.path = f"{program.parent}:{os.environ['PATH']}"

    def on_login(self, script: str) -> None:
        """Run this before the client's command, as a shell runs its start-up file."""
        command = 'eval "exec $SSH_ORIGINAL_COMMAND"'
        (self.folder / "login").write_text(
            f"export PATH={self.folder}/bin:/usr/bin:/bin TEST_HOST={self.folder}\n{script}\n{command}\n"
        )

    def configure(self, lines: str) -> None:
        """Put lines before the client's configuration."""
        file = self.folder / "client"
        file.write_text(f"{lines}\nHost *\n{file.read_text()}")

    def answer_all_names(self) -> None:
        """Lead every host name and address to this server."""
        self.configure(f"HostName 127.0.0.1\nPort {self.port}")

    def add_passphrase(self) -> None:
        subprocess.run(["ssh-keygen", "-qp", "-a1", "-P", "", "-N", "sesame", "-f", self.folder / "user"], check=True)

    @property
    def logins(self) -> int:
        return (self.folder / "log").read_text().count("Accepted publickey")

    def clients(self) -> list[int]:
        """The running ssh processes."""
        return _processes("cmdline", f"{self.folder}/client")

    def relays(self) -> list[int]:
        """The processes that logins have started."""
        return _processes("environ", f"TEST_HOST={self.folder}")


@contextmanager
def ssh_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[SshHost]:
    """No test may leave a process behind, on either side."""
    (tmp_path / "sshd").mkdir()
    with sshd(tmp_path / "sshd") as server:
        host = SshHost(server)
        monkeypatch.setenv("PATH", host.path)
        monkeypatch.setattr(server_list, "CONNECT_S", DEADLINE_S)
        yield host
        eventually(lambda: host.clients() + host.relays(), [], within_s=DEADLINE_S)


def _processes(file: str, word: str) -> list[int]:
    found = []
    for path in Path("/proc").glob(f"[0-9]*/{file}"):
        with suppress(OSError):
            if word.encode() in path.read_bytes().split(b"\0"):
                found.append(int(path.parent.name))
    return found

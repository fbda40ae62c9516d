"""`skep forward` through a real sshd and Docker's real client. The test itself is the container's server."""

import asyncio
import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from skep.cli.forward.forwarder import LOOPBACK
from skep.controller.operations.forward_sessions import Hold
from skep.model.swarm.forward import ForwardTarget
from tests.api.front_double import FrontDouble
from tests.api.running import Running
from tests.cli.ssh_host import SshHost, ssh_host
from tests.e2e.skep import SKEP
from tests.e2e.waiting import eventually
from tests.server_thread import DEADLINE_S

pytestmark = pytest.mark.slow


@pytest.fixture
def container() -> Iterator[socket.socket]:
    with socket.create_server((LOOPBACK, 0)) as listener:
        listener.settimeout(DEADLINE_S)
        yield listener


@pytest.fixture
def host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, front: FrontDouble, container: socket.socket
) -> Iterator[SshHost]:
    """Its file `pid` has the container's process ID."""
    own_port = container.getsockname()[1]

    async def run(name: str, port: int, who: str, hold: Hold) -> None:
        await hold(ForwardTarget(f"{name}.1", "node-1", "c0ffee", own_port, "", host.url), asyncio.Future)

    front.forwards = SimpleNamespace(run=run)
    with ssh_host(tmp_path, monkeypatch) as host:
        host.on_login("printf Welcome")
        (host.folder / "pid").write_text("1")
        docker = shutil.which("docker")
        replace_program(host, "docker", f'[ "$4" != inspect ] || exec cat {host.folder}/pid; exec {docker} "$@"')
        replace_program(host, "nsenter", 'shift 3; exec "$@"')
        replace_program(host, "ss", f"echo LISTEN 0 1 0.0.0.0:{own_port} 0.0.0.0:0")
        yield host


def replace_program(host: SshHost, name: str, script: str) -> None:
    program = host.folder / "bin" / name
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o755)


@contextmanager
def connected(
    server: Running, before: Callable[[], object] = lambda: None, *flags: str, uid: int = -1
) -> Iterator[tuple["subprocess.Popen[str]", socket.socket]]:
    """The command, and a connection to its port. `before` runs in between, and `uid` owns the connection."""
    command = [str(SKEP), "forward", "shop", "db", "0:5432", "--socket", str(server.path), *flags]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            line = next_line(process)
            assert line.startswith(f"Forwarding {LOOPBACK}:")
            before()
            with socket.socket() as client:
                os.fchown(client.fileno(), uid, -1)
                client.settimeout(DEADLINE_S)
                client.connect((LOOPBACK, int(line.split()[1].partition(":")[2])))
                yield process, client
        finally:
            process.kill()


def next_line(process: "subprocess.Popen[str]") -> str:
    assert process.stdout
    return str(process.stdout.readline())


def accept(container: socket.socket, client: socket.socket) -> socket.socket:
    """The other end of the client's connection. Docker's client before 23.0 first sends pings."""
    client.sendall(b"\0")
    while (connection := container.accept()[0]).recv(1) != b"\0":
        connection.close()
    return connection


def test_a_connection_waits_for_the_container_and_may_half_close(
    server: Running, host: SshHost, container: socket.socket
) -> None:
    pid = host.folder / "pid"
    with connected(server, lambda: pid.write_text("0")) as (process, client):
        assert "its container has stopped" in next_line(process)
        pid.write_text("1")
        with accept(container, client) as connection:
            client.shutdown(socket.SHUT_WR)
            assert connection.recv(1) == b""
            connection.sendall(b"!")
        assert client.recv(1) == b"!"
        assert client.recv(1) == b""
        eventually(host.relays, [])
        process.send_signal(signal.SIGINT)
        assert process.communicate(timeout=DEADLINE_S)[0] == ""
        assert process.returncode == 130


@pytest.mark.usefixtures("host")
def test_another_user_is_refused(server: Running) -> None:
    with connected(server, uid=4711) as (process, client):
        assert client.recv(1) == b""
        assert next_line(process) == "skep: refused a connection of user 4711. To allow it, add `--user 4711`\n"


@pytest.mark.usefixtures("host")
@pytest.mark.parametrize("user", ["4711", "any"])
def test_another_user_can_be_admitted(server: Running, container: socket.socket, user: str) -> None:
    with connected(server, lambda: None, "--user", user, uid=4711) as (_, client), accept(container, client) as far:
        far.sendall(b"!")
        assert client.recv(1) == b"!"


@pytest.mark.parametrize("end", [signal.SIGINT, signal.SIGKILL])
def test_no_process_stays_although_the_server_never_closes(
    server: Running, host: SshHost, container: socket.socket, end: int
) -> None:
    with connected(server) as (process, client), accept(container, client):
        process.send_signal(end)
        assert process.communicate(timeout=DEADLINE_S)[0] == ""
        eventually(lambda: host.clients() + host.relays(), [])


def test_no_process_stays_if_tail_succeeds_on_a_closed_output(
    server: Running, host: SshHost, container: socket.socket
) -> None:
    replace_program(host, "tail", '/usr/bin/tail "$@" || true')  # as that of uutils
    with connected(server) as (process, client), accept(container, client):
        process.kill()
        eventually(lambda: host.clients() + host.relays(), [])


def test_a_closed_port_is_an_error_that_names_the_open_ones(server: Running, host: SshHost) -> None:
    replace_program(host, "ss", "printf 'LISTEN 0 1 %s 0.0.0.0:0\\n' 127.0.0.11:7 '[::]:80' 0.0.0.0:80 '*:443'")
    command = [SKEP, "forward", "shop", "db", "0:5432", "--socket", server.path]
    done = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    assert done.stderr.endswith("of shop_db.1 on node-1: nothing listens there (open TCP ports: 80 443)\n")
    assert done.returncode == 1

"""The server under a service manager: it reports when it is ready, and SIGHUP never ends it."""

import json
import os
import pty
import shutil
import signal
import socket
import subprocess
import sys
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.e2e.machine import ask
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.certificates import Authority
from tests.engines.etcd import etcd_cluster
from tests.engines.ports import reserved_port
from tests.server.test_daemon import SKEP, environment

pytestmark = pytest.mark.slow

SERVE = (SKEP, "serve", "--cluster", "lab=tcp://127.0.0.1:1")


class Service:
    """A process that is started as systemd starts one of Type=notify."""

    def __init__(self, state: Path, process: "subprocess.Popen[bytes]", notices: socket.socket) -> None:
        self.state, self.process, self.notices = state, process, notices

    def await_ready(self) -> None:
        assert self.notices.recv(64) == b"READY=1"

    def get(self, path: str) -> object:
        return ask(self.state / "skep.sock", path)

    def stop_under_hangups(self) -> int | None:
        """Send SIGTERM, then SIGHUP until the process has ended. Returns its exit code."""
        self.process.terminate()
        eventually(lambda: self.process.send_signal(signal.SIGHUP) or self.process.poll() is None, False, poll_s=0.005)
        return self.process.returncode


@contextmanager
def service(state: Path, *command: str | Path, address: str = "", log: int = subprocess.DEVNULL) -> Iterator[Service]:
    address = address or f"@{uuid.uuid4()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notices:
        notices.bind(address.replace("@", "\0"))
        notices.settimeout(WITHIN_S)
        with subprocess.Popen(command, env=environment(state) | {"NOTIFY_SOCKET": address}, stderr=log) as process:
            try:
                yield Service(state, process, notices)
            finally:
                process.kill()


def test_every_listener_is_open_when_the_server_reports_ready(tmp_path: Path) -> None:
    with reserved_port() as port:
        command = (*SERVE, "--insecure-http", f"127.0.0.1:{port}")
        with service(tmp_path, *command, address=str(tmp_path / "notify")) as server:
            server.await_ready()
            socket.create_connection(("127.0.0.1", port)).close()
            assert server.get("/v1/status") is not None


@pytest.mark.parametrize("flags", [("--insecure-http",), ("--store", "etcd://127.0.0.1:1", "--peer-listen")])
def test_a_server_that_cannot_listen_never_reports_ready(tmp_path: Path, flags: tuple[str, ...]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        with service(tmp_path, *SERVE, *flags, address, log=subprocess.PIPE) as server:
            _, said = server.process.communicate(timeout=WITHIN_S)
            assert f"can't listen on {address}" in said.decode()
            server.notices.setblocking(False)
            with pytest.raises(BlockingIOError):
                server.await_ready()


def test_a_follower_is_ready_too(tmp_path: Path) -> None:
    with ExitStack() as stack:
        etcd = stack.enter_context(etcd_cluster(1))
        for name, role in (("a", "leader"), ("b", "follower")):
            peer = f"127.0.0.1:{stack.enter_context(reserved_port())}"
            store = ("--store", f"etcd://{etcd.endpoints[0]}", "--store-tls", etcd.tls_dir)
            own = ("--server-name", name, "--peer-listen", peer, "--advertise", peer)
            server = stack.enter_context(service(tmp_path / name, *SERVE, *store, *own))
            server.await_ready()
            eventually(lambda: json.dumps(server.get("/v1/leader")).count(f'"role": "{role}"'), 1)  # noqa: B023


def test_sighup_ends_no_server_while_it_serves_restarts_or_stops(tmp_path: Path) -> None:
    state = tmp_path / "state"
    with service(state, *SERVE) as server:
        server.await_ready()
        server.process.send_signal(signal.SIGHUP)
        assert server.get("/v1/status") is not None
        shutil.rmtree(state)  # the server starts its loop again
        eventually(lambda: server.process.send_signal(signal.SIGHUP) or bool(server.get("/v1/status")), True)
        assert server.stop_under_hangups() == 0


def test_sighup_ends_no_state_manager_while_it_starts_or_stops(tmp_path: Path) -> None:
    files = Authority(tmp_path / "tls").issue("manager", "127.0.0.1")
    tls = (f"--tlscacert={files.ca}", f"--tlscert={files.cert}", f"--tlskey={files.key}")
    with reserved_port() as port:
        command = (sys.executable, "-m", "skep.server.state_manager", "--swarm-manager=tcp://127.0.0.1:1", *tls)
        with service(tmp_path, *command, f"--addr=127.0.0.1:{port}", log=subprocess.PIPE) as manager:
            assert manager.process.stderr is not None
            assert b"Starting" in manager.process.stderr.readline()
            manager.process.send_signal(signal.SIGHUP)
            manager.await_ready()
            assert manager.stop_under_hangups() == 0


def test_a_server_outlives_the_terminal_of_its_log(tmp_path: Path) -> None:
    window, terminal = pty.openpty()
    with service(tmp_path, *SERVE, log=terminal) as server:
        os.close(terminal)
        server.await_ready()
        os.close(window)
        server.process.send_signal(signal.SIGHUP)
        submit = [SKEP, "workload", "submit", "web", "--image", "web:1"]
        subprocess.run(submit, env=environment(tmp_path), check=True, timeout=WITHIN_S)
        assert "web" in json.dumps(server.get("/v1/status"))

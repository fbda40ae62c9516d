"""A real etcd cluster on loopback ports, with TLS and client certificates, whose members can be killed and paused."""

import contextlib
import http.client
import json
import os
import shutil
import signal
import subprocess
import tempfile
import uuid
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from skep.docker.tls import tls_context
from skep.store.etcd import EtcdDriver
from tests.e2e.waiting import eventually
from tests.engines.certificates import Authority
from tests.engines.host import EngineMissingError
from tests.engines.ports import reserved_port


@dataclass
class Member:
    """One etcd process. `endpoint` is its client address."""

    folder: Path
    endpoint: str
    command: Sequence[str]
    process: "subprocess.Popen[bytes] | None" = None

    @property
    def data(self) -> Path:
        return self.folder / "data"

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def start(self) -> None:
        """Does nothing if it runs already."""
        if not self.is_running:
            with (self.folder / "log").open("ab") as log:
                self.process = subprocess.Popen(self.command, stdout=log, stderr=log)

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Its ports accept connections in the block, and nothing responds."""
        assert self.process is not None
        self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)


class Etcd:
    """`tls_dir` holds a client's ca.pem, cert.pem and key.pem. `options` are added to each member's command."""

    def __init__(self, folder: Path, ports: Sequence[tuple[int, int]], options: Sequence[str], *, tls: bool) -> None:
        program = shutil.which(os.environ.get("SKEP_TEST_ETCD", "etcd"))
        if program is None:
            raise EngineMissingError("tests of the etcd store need etcd: scripts/setup --dev installs it")
        self.authority = Authority(folder / "tls")
        self.client, server = self.authority.issue("client", "skep"), self.authority.issue("server", "127.0.0.1")
        self.tls_dir, self.has_tls = Path(self.client.ca).parent, tls
        self._context = tls_context(self.client)
        if tls:
            files = f"--cert-file={server.cert}", f"--key-file={server.key}", f"--trusted-ca-file={server.ca}"
            options = [*options, *files, "--client-cert-auth"]
        peers = ",".join(f"m{number}=http://127.0.0.1:{peer}" for number, (_, peer) in enumerate(ports))
        self.members: list[Member] = []
        for number, (port, peer) in enumerate(ports):
            home, url = folder / f"m{number}", f"{'https' if tls else 'http'}://127.0.0.1:{port}"
            home.mkdir()
            command = [
                *(program, f"--name=m{number}", f"--data-dir={home / 'data'}", f"--initial-cluster={peers}"),
                *(f"--{name}-client-urls={url}" for name in ("listen", "advertise")),
                *(f"--{name}-peer-urls=http://127.0.0.1:{peer}" for name in ("listen", "initial-advertise")),
                *options,
            ]
            self.members.append(Member(home, f"127.0.0.1:{port}", command))

    @property
    def endpoints(self) -> list[str]:
        return [member.endpoint for member in self.members]

    def driver(self, prefix: str, endpoints: Sequence[str] = ()) -> EtcdDriver:
        return EtcdDriver(endpoints or self.endpoints, prefix, (lambda: self._context) if self.has_tls else None)

    def start(self) -> None:
        """Start the members that do not run, and wait until all serve reads."""
        for member in self.members:
            member.start()
        for member in self.members:
            eventually(lambda: self._serves(member), True, poll_s=0.05)  # noqa: B023 - called at once

    def kill(self) -> None:
        for member in self.members:
            member.kill()

    def leader(self) -> Member:
        """The member that says that it leads. Waits for an election."""
        found: list[Member] = []

        def look() -> int:
            statuses = [(one, self.call("maintenance/status", member=one)) for one in self.members if one.is_running]
            found[:] = [
                one for one, status in statuses if status and status.get("leader") == status["header"]["member_id"]
            ]
            return len(found)

        eventually(look, 1)
        return found[0]

    def call(self, path: str, request: object = None, member: Member | None = None) -> Any:
        """The response of the JSON gateway, or None after any failure."""
        endpoint = (member or max(self.members, key=lambda one: one.is_running)).endpoint
        connection = (
            http.client.HTTPSConnection(endpoint, timeout=10, context=self._context)
            if self.has_tls
            else http.client.HTTPConnection(endpoint, timeout=10)
        )
        try:
            connection.request("POST", f"/v3/{path}", json.dumps(request or {}))
            response = connection.getresponse()
            return json.load(response) if response.status == http.client.OK else None
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def compact(self) -> None:
        """Drop the history before the current revision."""
        revision = self.call("kv/range", {"key": "AA=="})["header"]["revision"]
        assert self.call("kv/compaction", {"revision": revision, "physical": True})

    def defragment(self) -> None:
        for member in self.members:
            assert self.call("maintenance/defragment", member=member) is not None

    def alarms(self) -> list[dict[str, str]]:
        return list(self.call("maintenance/alarm", {"action": "GET"}).get("alarms", ()))

    def disarm(self) -> None:
        """Clear all alarms, such as NOSPACE."""
        for alarm in self.alarms():
            assert self.call("maintenance/alarm", {**alarm, "action": "DEACTIVATE"})

    def _serves(self, member: Member) -> bool:
        assert member.is_running, f"etcd has ended:\n{(member.folder / 'log').read_text()[-3000:]}"
        return self.call("kv/range", {"key": "AA=="}, member) is not None


@contextlib.contextmanager
def etcd_cluster(
    size: int = 3, options: Sequence[str] = (), *, tls: bool = True, parent: Path | None = None
) -> Iterator[Etcd]:
    """A running cluster. Its processes and files are removed at the end."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="skep-etcd-", dir=parent)))
        ports = [(stack.enter_context(reserved_port()), stack.enter_context(reserved_port())) for _ in range(size)]
        cluster = Etcd(folder, ports, options, tls=tls)
        stack.callback(cluster.kill)
        cluster.start()
        yield cluster


@pytest.fixture(scope="module", name="etcd")
def etcd_fixture() -> Iterator[Etcd]:
    """Three members, for tests that leave them running. Each test uses its own `new_prefix`."""
    with etcd_cluster() as cluster:
        yield cluster


def new_prefix() -> str:
    return f"test-{uuid.uuid4().hex[:8]}"

"""A registry that asks for a login, and a Swarm whose nodes pull from it long after the workload was applied."""

import base64
import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from tests.e2e.proxied import ProxiedSkep
from tests.e2e.waiting import eventually, phase
from tests.engines import registry
from tests.engines.host import HostEngine, host_engine

pytestmark = pytest.mark.docker

PORT = 5000
SERVER = f"127.0.0.1:{PORT}"
IMAGE = f"{SERVER}/{registry.REPOSITORY}:{registry.TAG}"


@dataclass
class LoggedIn(ProxiedSkep):
    """A skep with docker's settings in a folder of its own."""

    @property
    def environment(self) -> dict[str, str]:
        return super().environment | {"DOCKER_CONFIG": str(self.state), "SKEP_RESYNC_S": "2"}

    def log_in(self, password: str) -> None:
        """As `docker login` does."""
        auth = base64.b64encode(f"ann:{password}".encode()).decode()
        (self.state / "config.json").write_text(json.dumps({"auths": {SERVER: {"auth": auth}}}))


@contextmanager
def registry_with(engine: HostEngine, password: str) -> Iterator[None]:
    """A registry on the loopback address of the engine's own network."""
    program = [sys.executable, registry.__file__, str(PORT), "ann", password]
    command = ["nsenter", "--net", f"--target={engine.pid}", *program]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as server:
        assert server.stdout is not None
        assert server.stdout.readline() == b"ready\n"
        try:
            yield
        finally:
            server.terminate()


def running(engine: HostEngine) -> list[str]:
    """The containers of web."""
    return engine.docker("ps", "-q", "--filter", "label=swarm.cluster.state=web").split()


def test_a_renewed_login_reaches_a_swarm_and_restarts_nothing() -> None:
    with host_engine() as engine:
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        skep = LoggedIn(engine, "10.30.0", clusters={"prod": [engine.endpoint]})
        try:
            skep.log_in("first")
            skep.start()
            with registry_with(engine, "first"):
                skep.apply(f"Name: web\nImage: {IMAGE}\nCount: 2\n")
            before = running(engine)
            with registry_with(engine, "second"), phase("a login is renewed: until the Swarm pulls with it"):
                skep.log_in("second")
                eventually(lambda: "credentials have changed" in skep.run("logs", "web"), True)
                skep.await_converged()
                assert running(engine) == before
                engine.docker("rm", "-f", *before)
                engine.docker("rmi", "-f", *engine.docker("images", "-q").split())
                eventually(lambda: len(running(engine)), 2)
            assert not {*before} & {*running(engine)}
            assert "second" not in skep.log.read_text()
        finally:
            skep.remove()

"""A registry that asks for credentials, and a Swarm whose nodes pull from it long after the workload was applied."""

import asyncio
import base64
import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from skep.docker.registry_auth import credentials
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


def remove_containers_and_images(engine: HostEngine) -> None:
    """Make the Swarm pull again."""
    engine.docker("rm", "-f", *running(engine))
    engine.docker("rmi", "-f", *engine.docker("images", "-q").split())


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
                remove_containers_and_images(engine)
                eventually(lambda: len(running(engine)), 2)
            assert not {*before} & {*running(engine)}
            assert "second" not in skep.log.read_text()
        finally:
            skep.remove()


@pytest.mark.slow
def test_a_stack_uses_the_logins_of_client_and_server_without_restarts(tmp_path: Path) -> None:
    file = tmp_path / "stack.yml"
    services = {"web": {"image": IMAGE, "labels": {"swarm.cluster.state": "web"}, "networks": ["host"]}}
    file.write_text(json.dumps({"version": "3.9", "services": services, "networks": {"host": {"external": True}}}))
    deploy = ("stack", "deploy", "-c", str(file), "--with-registry-auth", "shop")
    with host_engine() as engine:
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        skep = LoggedIn(engine, "10.30.0", clusters={"prod": [engine.endpoint]})
        client = LoggedIn(engine, "10.30.0", state=tmp_path)

        def inspect(field: str) -> str:
            return engine.docker("service", "inspect", "--format", f"{{{{json .Spec.{field}}}}}", "shop_web")

        try:
            skep.start()
            client.log_in("of-the-client")
            with registry_with(engine, "of-the-client"):
                client.run(*deploy, "--wait", "--socket", str(skep.socket))
                before, template = running(engine), inspect("TaskTemplate")
                engine.docker("--config", str(tmp_path), *deploy)
                assert "@sha256:" in template
                assert inspect("TaskTemplate") == template
                client.run(*deploy, "--wait", "--socket", str(skep.socket))
            with registry_with(engine, "of-the-server"):
                skep.log_in("of-the-server")
                eventually(lambda: '"skep.login"' in inspect("Labels"), True)
                skep.run("wait", "stack/shop")
                assert running(engine) == before
                remove_containers_and_images(engine)
                eventually(lambda: len(running(engine)), 1)
            header = asyncio.run(credentials(tmp_path, IMAGE)).header.encode()
            assert not [f for f in (skep.log, *skep.state.rglob("*")) if f.is_file() and header in f.read_bytes()]
        finally:
            skep.remove()

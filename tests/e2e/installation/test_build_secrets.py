"""The real buildx and a real Engine reuse a step only with the same secrets, and pull with the folder's logins."""

import base64
import hashlib
import json
import threading
from http.server import ThreadingHTTPServer
from pathlib import Path

import pytest

from skep.installation.builds.bake import Bake
from skep.installation.builds.secret_steps import secrets_digest
from skep.model.errors import RejectedError
from skep.model.json import JsonObject
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.report import Place
from tests.e2e.installation.test_buildx import make_context
from tests.engines.host import HostEngine
from tests.engines.registry import REPOSITORY, TAG, Registry

pytestmark = pytest.mark.docker

BASE = """FROM scratch
COPY busybox /bin/sh
COPY busybox /bin/cat
RUN cat /proc/sys/kernel/random/uuid > /before
"""
STEP = """RUN \\
  # the address of the API
  --mount=type=secret,id=address cat /run/secrets/* > /page
"""


class Builds:
    """Builds one context on an Engine."""

    def __init__(self, context: Path, engine: HostEngine) -> None:
        self.context = context
        self.engine = engine

    async def run(self, keys: JsonObject, address: str = "", *, logins: bytes = b"") -> str:
        """Build with this value of the secret, and return the image's ID."""
        secrets = {"address": address.encode()} if address else {}
        build = ServiceBuild("shop", "web", {"context": ".", "secrets": [*secrets], **keys}, None, Place(), secrets)
        digest = secrets_digest(build, lambda content: hashlib.sha256(b"key" + content).hexdigest())
        bake = Bake(self.context, [build], digests={"web": digest}, logins=logins)
        await bake.run(Path(self.engine.endpoint.removeprefix("unix://")), {"web": "baked:secrets"})
        return self.engine.docker("inspect", "--format={{.Id}}", "baked:secrets")

    def read(self, image: str, path: str) -> str:
        return self.engine.docker("run", "--rm", "--network=none", image, "sh", "-c", f"cat {path}")


@pytest.fixture
def builds(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, host_engine: HostEngine) -> Builds:
    return Builds(make_context(tmp_path, monkeypatch), host_engine)


@pytest.mark.parametrize("place", ["file", "inline", "base image"])
async def test_a_step_is_reused_only_with_the_same_secrets(builds: Builds, place: str) -> None:
    dockerfile = builds.context / "Dockerfile"
    dockerfile.write_text(BASE + STEP)
    keys: JsonObject = {"dockerfile_inline": BASE + STEP} if place == "inline" else {}
    if place == "base image":
        dockerfile.write_text(f"{BASE}ONBUILD {STEP}")
        builds.engine.docker("tag", await builds.run({}), "baked:base")
        dockerfile.write_text("FROM baked:base\n")
    staging = await builds.run(keys, "staging.test")
    production = await builds.run(keys, "production.test")
    assert builds.read(staging, "/page") == "staging.test"
    assert builds.read(production, "/page") == "production.test"
    assert builds.read(staging, "/before") == builds.read(production, "/before")
    assert await builds.run(keys, "staging.test") == staging
    assert await builds.run(keys, "production.test") == production
    assert "skep-" not in builds.engine.docker("history", "--no-trunc", production)


async def test_a_dockerfile_with_secrets_keeps_its_own_ignore_file(builds: Builds) -> None:
    (builds.context / "web.docker").write_text(f"{BASE}{STEP}COPY *.txt /texts/\n")
    (builds.context / "web.docker.dockerignore").write_text("private.txt")
    for name in ("private", "public"):
        (builds.context / f"{name}.txt").write_text(name)
    image = await builds.run({"dockerfile": "web.docker"}, "staging.test")
    assert builds.read(image, "/texts/*") == "public"


async def test_a_private_base_image_is_pulled_with_the_folders_login(builds: Builds, tmp_path: Path) -> None:
    login = base64.b64encode(b"ann:hunter2").decode()
    with builds.engine.network():
        server = ThreadingHTTPServer(("127.0.0.1", 0), type("Private", (Registry,), {"password": f"Basic {login}"}))
    registry = f"127.0.0.1:{server.server_port}"
    (builds.context / "Dockerfile").write_text(f"FROM {registry}/{REPOSITORY}:{TAG}\nLABEL own=yes\n")
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        with pytest.raises(RejectedError):
            await builds.run({})
        own_config = '{"credsStore": "absent"}'
        (tmp_path / "docker/config.json").write_text(own_config)
        image = await builds.run({}, logins=json.dumps({"auths": {registry: {"auth": login}}}).encode())
    finally:
        server.shutdown()
        server.server_close()
    assert "BUILD=1" in builds.engine.docker("inspect", image)
    assert (tmp_path / "docker/config.json").read_text() == own_config

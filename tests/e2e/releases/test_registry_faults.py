"""A lookup gives the build that the tag names, or the output says that it failed: on both image stores."""

import json
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from tests.e2e.proxied import ProxiedSkep
from tests.engines.debian import engine_programs
from tests.engines.faulty_registry import IMAGE, FaultyRegistry, faulty_registry
from tests.engines.host import host_engine
from tests.fakes import docker_hub

pytestmark = [pytest.mark.docker, pytest.mark.slow]

SLOW_S, SILENT_S = 7.0, 600.0
FAULTS = [
    (401, 0.0, "has no such image, or asks for credentials"),
    (403, 0.0, "has no such image, or asks for credentials"),
    (404, 0.0, "has no image"),
    (429, 0.0, "has reached its pull limit"),
    (503, 0.0, "is failing"),
    (200, SILENT_S, "does not respond"),
]
RESOLVE = ("apply", "-f", "-", "--resolve", "--wait")
DEPLOY = ("stack", "deploy", "-c", "-", "shop", "--wait")
WORKLOAD = json.dumps({"Name": "web", "Image": IMAGE, "Count": 1})


def stack(image: str = IMAGE) -> str:
    return json.dumps({"services": {"site": {"image": image}}})


@dataclass
class Site:
    skep: ProxiedSkep
    registry: FaultyRegistry

    def builds(self) -> list[str]:
        """The build of each running container."""
        engine = self.skep.engine
        return [engine.docker("exec", one, "sh", "-c", "echo $BUILD") for one in engine.docker("ps", "-q").split()]

    def call(self, arguments: tuple[str, ...], text: str) -> tuple[int, str]:
        done = self.skep.call(*arguments, text=text)
        return done.returncode, done.stdout + done.stderr


@pytest.fixture(params=["overlay2-swarm", "overlay2-engine", "containerd-swarm", "containerd-engine"])
def site(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    programs = engine_programs(tmp_path_factory.mktemp("engine")) if "containerd" in request.param else None
    with host_engine(containerd_store=programs) as engine, faulty_registry(engine) as registry:
        if "swarm" in request.param:
            engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        engine.docker("pull", IMAGE)
        skep = ProxiedSkep(engine, "10.31.0", clusters={"prod": [engine.endpoint]})
        try:
            skep.start()
            yield Site(skep, registry)
        finally:
            skep.remove()


def test_a_release_runs_the_build_of_its_tag_or_says_why_not(site: Site) -> None:
    site.registry.serve(2, delay_s=SLOW_S)  # the engine has pulled build 1
    site.skep.run(*RESOLVE, text=WORKLOAD)
    site.skep.run(*DEPLOY, text=stack())
    assert site.builds() == ["2", "2"]
    before = site.skep.engine.docker("ps", "-q")
    for status, delay_s, words in FAULTS:
        site.registry.serve(3, status=status, delay_s=delay_s)
        for arguments, text, expected in ((RESOLVE, WORKLOAD, 1), (DEPLOY, stack(), 0)):
            code, output = site.call(arguments, text)
            assert (code, words in output) == (expected, True), output
    site.registry.serve(2)
    for arguments in (DEPLOY, (*DEPLOY[:-1], "--dry-run")):
        code, output = site.call(arguments, stack(f"{IMAGE}-typo"))
        assert (code, "--resolve-image never" in output) == (1, True), output
    assert site.skep.engine.docker("ps", "-q") == before

    site.registry.serve(3, delay_s=SLOW_S)
    for arguments, text in ((RESOLVE, WORKLOAD), (DEPLOY, stack())):
        code, output = site.call(arguments, text)
        assert (code, "could not look up" in output) == (0, False), output
    assert site.builds() == ["3", "3"]

    site.registry.serve(3, status=503)  # the engine's copy of the tag is still build 1
    site.skep.run(*DEPLOY, text=stack().replace('"image"', '"environment": ["A=1"], "image"'))
    assert site.builds() == ["3", "3"]


def test_a_pull_limit_is_named_with_its_remedy(site: Site) -> None:
    site.skep.engine.docker("rmi", IMAGE)
    site.registry.serve(1, status=429)
    code, output = site.call((*DEPLOY, "--timeout", "60s"), stack())
    assert (code, docker_hub.LIMIT in output) == (1, True), output
    status = site.call(("status",), "")[1]
    assert ("pull limit is reached" in status, "Push the image" in status) == (True, False), status

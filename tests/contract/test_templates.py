"""The templates that a real Swarm refuses, and the values that its containers get."""

import json
import subprocess
from collections.abc import Iterator

import pytest

from skep.docker.node_image import example_entries
from tests.e2e.waiting import eventually
from tests.engines.host import HostEngine, host_engine
from tests.specs.compose.reading import container, read
from tests.specs.compose.test_templates import MISTYPED, MIXED, OTHER_TEMPLATES, PLACEHOLDERS, TEXTS, variable

pytestmark = pytest.mark.docker

IMAGE = "skep/templates:1"


@pytest.fixture(scope="module")
def swarm() -> Iterator[HostEngine]:
    with host_engine() as engine:
        engine.docker("swarm", "init", "--advertise-addr=127.0.0.1")
        engine.import_image(IMAGE, example_entries())
        yield engine


def create(swarm: HostEngine, variables: list[str], replicas: int) -> str:
    options = ["--detach", "--no-resolve-image", f"--replicas={replicas}", *(f"--env={one}" for one in variables)]
    image = swarm.docker("image", "inspect", "--format={{.Id}}", IMAGE)
    return swarm.docker("service", "create", *options, "--entrypoint=sleep", image, "600")


@pytest.mark.parametrize("value", [*TEXTS, *MIXED, *MISTYPED])
def test_swarm_refuses_each_value_that_skep_changes_or_refuses(swarm: HostEngine, value: str) -> None:
    with pytest.raises(subprocess.CalledProcessError) as raised:
        create(swarm, [f"A={value}"], 0)
    assert "expanding env failed" in raised.value.stderr


@pytest.mark.parametrize("value", [*PLACEHOLDERS, *OTHER_TEMPLATES])
def test_swarm_accepts_the_values_that_skep_leaves(swarm: HostEngine, value: str) -> None:
    create(swarm, [f"A={value}"], 0)


def test_a_container_gets_the_text(swarm: HostEngine) -> None:
    wanted = {**{text: text for text in TEXTS}, **MIXED}
    sent = [container(read(variable(value)))["Env"][0] for value in wanted]
    create(swarm, [f"V{number}{entry}" for number, entry in enumerate(sent)], 1)
    eventually(lambda: bool(swarm.docker("ps", "--quiet")), True)
    arrived = json.loads(swarm.docker("inspect", "--format={{json .Config.Env}}", swarm.docker("ps", "--quiet")))
    assert {f"V{number}A={text}" for number, text in enumerate(wanted.values())} <= set(arrived)

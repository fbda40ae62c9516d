"""Beside a database server, skep brings an old version back only if the new one has never run."""

import json

import pytest

from skep.docker.node_image import example_entries
from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.laptop import Laptop
from tests.engines import restic

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def test_a_version_that_has_run_stays_and_one_that_could_not_start_goes(laptop: Laptop) -> None:
    def deploy(command: str, *flags: str, exits: int = 1) -> str:
        common = {"stop_signal": "SIGKILL", "deploy": {"endpoint_mode": "dnsrr"}}
        services = {
            "db": {"image": "example/postgres:17", "command": "sleep 1d", **common},
            "web": {"image": "example/shop:1", "command": command, **common},
        }
        laptop.write("stacks/shop/compose.yaml", json.dumps({"services": services}))
        return " ".join(laptop.skep("deploy", "shop", "--yes", *flags, exits=exits).split())

    def program() -> str:
        field = "{{index .Spec.TaskTemplate.ContainerSpec.Args 0}}"
        return laptop.hosts[0].docker("service", "inspect", "--format", field, "shop_web")

    laptop.boot(1)
    engine, hub = laptop.network.engine, laptop.network.hub
    for image in ("example/postgres:17", "example/shop:1"):
        hub.publish(engine.import_image(image, example_entries(), "ENV PATH=/bin"))
    hub.publish(restic.build_restic(engine, HELPER_IMAGE))
    laptop.init()
    with laptop.explaining_failures():
        laptop.install()
        deploy("sleep 1d", exits=0)
        assert "was rolled back" in deploy("/missing")
        assert program() == "sleep"
        assert "the new version of web may have changed the data of db" in deploy("sh -c 'exit 3'")
        assert program() == "sh"
        assert "was rolled back" in deploy("sh -c 'exit 4'", "--rollback-on-failure")
        assert program() == "sleep"

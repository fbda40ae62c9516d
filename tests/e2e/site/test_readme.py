"""The README's example, with its Compose file and commands, on hosts without Docker and Python."""

import json

import pytest
from ruamel.yaml import YAML

from tests.e2e.laptop import Laptop
from tests.e2e.site.internet import internet
from tests.e2e.site.readme import DAILY_WORK, STACK, Example
from tests.e2e.waiting import phase
from tests.engines.host_systems import BARE_SYSTEMD


def without_virtual_ips(text: str) -> str:
    """The machine of a test may lack IPVS. The part `kernel` runs the unchanged file."""
    stack = YAML(typ="safe").load(text)
    for service in stack["services"].values():
        service.setdefault("deploy", {})["endpoint_mode"] = "dnsrr"
    return json.dumps(stack, indent=2)


@pytest.mark.docker
@pytest.mark.alone
@pytest.mark.timeout(1800)
def test_the_readmes_example_is_installed_released_and_rolled_back(laptop: Laptop) -> None:
    with internet(laptop.network) as outside, laptop.explaining_failures():
        laptop.boot(3, BARE_SYSTEMD)
        example = Example(laptop, outside)
        example.prepare()
        with phase("from bare hosts to an answer over HTTPS"):
            output = example.install(without_virtual_ips(STACK.text))
            assert example.buy(1) == "1"

        output += example.release("2")
        assert example.buy(2) == "2"
        assert any(outside.bucket.glob("snapshots/*"))

        for command in DAILY_WORK:
            output += example.type(command)
        assert example.buy(3) == "1"
        example.check_purchases(1, 2, 3)
        assert "warning" not in output.lower()

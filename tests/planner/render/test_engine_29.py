"""Engine 29 returns addresses in their shortest form, and has fields for swap that specs lack."""

from typing import Any

import pytest

from skep.model.formats.addresses import normal_address
from skep.planner.render import container_spec, service_spec, stack_service
from tests.planner.render.test_service_adoption import LIVE, followed


def service(server: str) -> dict[str, Any]:
    return {"Mode": {"Global": {}}, "TaskTemplate": {"ContainerSpec": {"DNSConfig": {"Nameservers": [server]}}}}


@pytest.mark.parametrize(
    ("written", "returned", "is_same"),
    [
        ("2001:DB8::53", "2001:db8::53", True),
        ("2001:0db8:0:0:0:0:0:53", "2001:db8::53", True),
        ("::FFFF:102:304", "::ffff:1.2.3.4", True),
        ("2001:DB8::53", "2001:db8::54", False),
        ("no address", "NO ADDRESS", False),
    ],
)
def test_name_servers_are_compared_as_addresses(written: str, returned: str, is_same: bool) -> None:
    assert (not service_spec.drift(service(written), service(returned))) == is_same
    assert (not stack_service.differences(service(returned), service(written), {})) == is_same
    ours, live = ({"HostConfig": {"Dns": [server]}} for server in (written, returned))
    assert container_spec.matches_body(ours, live, {}) == is_same


def test_a_subnet_is_compared_without_its_host_bits() -> None:
    assert normal_address("2001:DB8::1/64") == "2001:db8::/64"


@pytest.mark.parametrize("said", [{}, {"image": "web:2"}])
def test_an_adopted_service_keeps_its_swap_settings(said: dict[str, Any]) -> None:
    resources = {**LIVE["TaskTemplate"]["Resources"], "SwapBytes": 0, "MemorySwappiness": 10}
    live = {**LIVE, "TaskTemplate": {**LIVE["TaskTemplate"], "Resources": resources}}
    assert followed(followed(live), **said)["TaskTemplate"]["Resources"] == resources

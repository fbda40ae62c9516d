"""The address for a joining host's overlay traffic, in a Swarm whose managers have a `--data-path-addr`."""

import pytest

from skep.model.errors import RejectedError
from skep.model.hosts.host_networks import ranges
from skep.model.hosts.hosts import HostFacts
from skep.planner.hosts import data_path_of

LAN = "192.168.1.0/24"
MANAGER = "192.168.1.1"


def chosen(path: str, route: str, addresses: str, own_route: str = "") -> str:
    manager = HostFacts("1", "old", "Debian", (MANAGER, path), routes=ranges([LAN, route]), data_path=path)
    own = ("192.168.1.2", "172.17.0.1", *addresses.split())
    return data_path_of(HostFacts("2", "new", "Debian", own, routes=ranges([LAN, own_route])), {MANAGER: manager})


@pytest.mark.parametrize(
    ("path", "route", "address"),
    [
        pytest.param("10.1.0.1", "10.1.0.0/16", "10.1.7.2", id="subnet"),
        pytest.param("100.101.3.4", "100.77.8.9", "100.77.8.9", id="Tailscale"),
        pytest.param("10.9.0.1", "10.9.0.1", "10.9.0.2", id="WireGuard with /32"),
        pytest.param("fd00:7::1", "", "fd00:7::2", id="IPv6"),
    ],
)
def test_a_host_uses_its_address_in_the_managers_network(path: str, route: str, address: str) -> None:
    assert chosen(path, route, address) == address


@pytest.mark.parametrize(
    ("path", "own_route"),
    [
        pytest.param(MANAGER, "", id="listed address"),
        pytest.param("192.168.1.50", "", id="listed subnet"),
        pytest.param("10.1.0.1", "10.1.0.0/24", id="routed"),
        pytest.param("93.184.216.34", "", id="public"),
    ],
)
def test_a_host_that_reaches_it_from_outside_needs_no_address(path: str, own_route: str) -> None:
    assert chosen(path, "", "", own_route) == ""


def test_a_host_outside_the_vpn_is_refused() -> None:
    with pytest.raises(RejectedError, match="Connect the host"):
        chosen("100.101.3.4", "", "")


def test_several_addresses_in_the_network_are_refused() -> None:
    with pytest.raises(RejectedError, match="cannot tell"):
        chosen("10.1.0.1", "10.1.0.0/24", "10.1.0.2 10.1.0.3", "10.1.0.0/24")

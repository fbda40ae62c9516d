"""Which links count as lost after a change on the hosts."""

import pytest

from skep.installation.swarm_links import lost_links, working_links
from skep.model.errors import RejectedError
from skep.model.hosts.swarm_links import Channel, SwarmLink
from tests.fakes.installed_host import FakeHosts

FIRST = "192.0.2.11"
SECOND = "192.0.2.12"
THERE = SwarmLink(FIRST, SECOND, Channel.OVERLAY)
BACK = SwarmLink(SECOND, FIRST, Channel.OVERLAY)


@pytest.fixture
def network() -> FakeHosts:
    network = FakeHosts()
    network.add(FIRST).links = frozenset({THERE})
    network.add(SECOND).links = frozenset({BACK})
    return network


async def test_a_link_that_keeps_failing_is_lost(network: FakeHosts) -> None:
    before = await working_links(network.hosts.values())
    network.hosts[FIRST].links = frozenset()
    assert await lost_links(network.hosts.values(), before) == [THERE]


async def test_a_link_that_fails_once_is_not_lost(network: FakeHosts) -> None:
    results: list[frozenset[SwarmLink]] = [frozenset(), frozenset({THERE})]

    def flicker(address: str, _: str, moment: str) -> None:
        if address == FIRST and moment == "before":
            network.hosts[FIRST].links = results.pop(0)

    network.hook = flicker
    assert await lost_links(network.hosts.values(), [THERE, BACK]) == []


async def test_a_host_that_has_gone_off_loses_no_link(network: FakeHosts) -> None:
    network.hosts[SECOND].is_dead = True
    network.hosts[FIRST].links = frozenset()
    assert await working_links(network.hosts.values()) == frozenset()
    assert await lost_links(network.hosts.values(), [THERE, BACK]) == []


async def test_a_probe_that_cannot_run_is_an_error(network: FakeHosts) -> None:
    def fail(address: str, *_: str) -> None:
        raise RejectedError(f"{address}: cannot fork")

    network.hook = fail
    with pytest.raises(RejectedError, match="cannot fork"):
        await working_links(network.hosts.values())

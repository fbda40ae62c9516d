"""Skeps for the tests in this folder. All are on the session's one engine; each has its own name and network."""

import random
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from tests.e2e.laptop import Laptop, laptop
from tests.e2e.skep import Skep
from tests.e2e.specs import QUICKSTART_CENSUS, quickstart
from tests.e2e.waiting import eventually, phase
from tests.e2e.world import World
from tests.engines.host import HostEngine
from tests.engines.ssh_hosts import SshHosts

MakeSkep = Callable[[], Skep]

SUBNETS = iter(random.sample([f"10.{x}.{y}" for x in range(32, 200) for y in range(256)], 1000))


def started(engine: HostEngine, stack: ExitStack) -> Skep:
    """A skep that serves, with a subnet of its own. It is removed with the stack."""
    skep = Skep(engine, next(SUBNETS))
    stack.callback(skep.remove)
    skep.start()
    skep.run("image", "example")
    return skep


@pytest.fixture(scope="module")
def make_skep(host_engine: HostEngine, node_image: str) -> Iterator[MakeSkep]:
    """Makes skeps, and removes them after the file's last test: an idle Swarm still takes CPU time."""
    with ExitStack() as stack:
        yield lambda: started(host_engine, stack)


@pytest.fixture(scope="package")
def shared_world(host_engine: HostEngine, node_image: str) -> Iterator[World]:
    """The quickstart's cluster, made once for the files of `ONE_WORLD` in tests/workers.py."""
    with ExitStack() as stack:
        skep = started(host_engine, stack)
        with phase("quickstart: apply to 3 Ready and 5 running"):
            skep.apply(quickstart(skep))
        yield World(skep)


@pytest.fixture
def world(shared_world: World) -> World:
    """The same, as the quickstart says whatever an earlier test did to it."""
    skep = shared_world.skep
    if skep.server is None:
        skep.start()
    skep.apply(quickstart(skep))
    eventually(shared_world.census, QUICKSTART_CENSUS)
    return shared_world


@pytest.fixture
def ssh_skep(ssh_hosts: SshHosts) -> Iterator[Skep]:
    """A skep that serves as the user who can log in to `ssh_hosts`. It has no Docker of its own."""
    skep = Skep(ssh_hosts.engine, "10.30.0", enter=ssh_hosts.enter, has_engine=False)
    try:
        skep.start()
        yield skep
    finally:
        skep.remove()


@pytest.fixture(name="laptop")
def _laptop(host_engine: HostEngine) -> Iterator[Laptop]:
    """An admin's computer. `boot` gives it hosts."""
    with laptop(host_engine) as computer:
        yield computer

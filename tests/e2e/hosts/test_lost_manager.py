"""The only manager stops its Docker, gets a second name, denies the login, and is lost."""

import asyncio
import os
import signal

import pytest

from skep.docker.engine import DockerEngine
from skep.docker.node_image import example_entries
from skep.model.errors import UnavailableError
from tests.e2e.hosts.test_own_hosts import groups
from tests.e2e.skep import Skep
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.host import host_engine
from tests.engines.host_systems import WITH_DOCKER
from tests.engines.ssh_hosts import SshHosts

pytestmark = [pytest.mark.docker, pytest.mark.slow]

INIT = "swarm", "init", "--advertise-addr", "127.0.0.1"
WEB = "Name: web\nImage: skep/web:1\nCount: 1\n"


async def test_a_stopping_engine_is_unreachable_and_one_that_has_left_is_plain() -> None:
    with host_engine() as host:
        engine = DockerEngine(host.endpoint)
        try:
            for command, state in ((INIT, "active"), (("swarm", "leave", "--force"), "inactive"), (INIT, "active")):
                host.docker(*command)
                assert (await engine.info()).swarm_state == state
            image = host.import_image("stubborn", list(example_entries()))
            host.docker("run", "-d", "--network=none", image, "/bin/busybox", "sleep", "600")  # delays the end by 10 s
            await engine.info()
            os.kill(host.pid, signal.SIGTERM)
            with pytest.raises(UnavailableError):
                await asyncio.wait_for(until_inactive(engine), WITHIN_S)
        finally:
            await engine.close()


async def until_inactive(engine: DockerEngine) -> None:
    while (await engine.info()).swarm_state != "inactive":
        continue


def causes(skep: Skep) -> list[str]:
    return [problem["cause"] for problem in skep.read("status")["problems"]]


def test_each_trouble_of_the_only_manager_is_named(ssh_hosts: SshHosts, ssh_skep: Skep) -> None:
    skep, [host] = ssh_skep, ssh_hosts.create(1, WITH_DOCKER)
    skep.apply(groups([host], []))
    skep.stop()
    (skep.state / "skep.toml").write_text(f'[clusters.prod]\nendpoints = ["ssh://admin@{host.address}?sudo"]\n')
    skep.start()
    eventually(lambda: [cluster["name"] for cluster in skep.read("cluster", "ls")], ["managers"])
    assert skep.run("node", "ls").count(host.name) == 1
    skep.apply(WEB)

    skep.stop()
    hidden = ssh_hosts.key.rename(ssh_hosts.key.with_name("hidden"))
    skep.start()
    eventually(lambda: causes(skep), ["skep cannot log in to the managers"])
    for told in (skep.run("status"), skep.call("recover", "managers").stderr):
        assert ("denied the login" in told, "quorum" in told, "for good" in told) == (True, False, False)
    hidden.rename(ssh_hosts.key)
    skep.await_converged()

    host.rebuild(WITH_DOCKER)
    eventually(lambda: causes(skep), ["none of its known managers manages the Swarm now"])
    way_out = "skep group destroy managers --dissolve --cascade"
    eventually(lambda: way_out in " ".join(skep.run("status").split()), True)
    assert way_out in skep.call("recover", "managers").stderr
    skep.run(*way_out.split()[1:], "--wait")
    skep.apply(groups([host], []))
    eventually(lambda: [cluster["name"] for cluster in skep.read("cluster", "ls")], ["managers"])
    skep.apply(WEB)

"""Recoveries and new joins in a Swarm that was formed by hand, with a separate data path or with autolock."""

import json

import pytest

from skep.installation.hosts.scripts import RECOVER_SWARM, script
from tests.e2e.laptop import Laptop
from tests.e2e.waiting import eventually
from tests.engines.ssh_hosts import SshHost

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def data_path(host: SshHost) -> str:
    return f"198.18.7.{host.address.rpartition('.')[2]}"


def saved(host: SshHost) -> dict[str, object]:
    state = json.loads(host.run("cat /var/lib/docker/swarm/docker-state.json"))
    return {name: state[name] for name in ("ListenAddr", "AdvertiseAddr", "DataPathAddr", "DataPathPort")}


def form_by_hand(first: SshHost, others: list[SshHost]) -> None:
    for host in (first, *others):
        host.run(f"ip address add {data_path(host)}/24 dev eth0")
        flags = f"--advertise-addr={host.address} --listen-addr={host.address} --data-path-addr={data_path(host)}"
        if host is first:
            host.run(f"docker swarm init {flags} --data-path-port=4999")
        else:
            token = first.docker("swarm", "join-token", "--quiet", "manager")
            host.run(f"docker swarm join {flags} --token={token} {first.address}")


@pytest.mark.timeout(900)
def test_the_survivor_and_the_rejoined_hosts_keep_their_data_path(laptop: Laptop) -> None:
    survivor, *lost = laptop.boot(3)
    form_by_hand(survivor, lost)
    before = saved(survivor)
    laptop.init()
    laptop.install("--adopt")
    for host in lost:
        host.docker("swarm", "leave", "--force")
        host.stop()
    eventually(lambda: survivor.call("docker node ls").returncode, 1, poll_s=1)

    laptop.skep("recover", "--yes")
    assert saved(survivor) == before

    for host in lost:
        host.start()
        host.run(f"ip address add {data_path(host)}/24 dev eth0")
    laptop.install()
    assert [saved(host)["DataPathAddr"] for host in lost] == [data_path(host) for host in lost]


def test_autolock_is_refused_because_docker_would_stop_the_manager(laptop: Laptop) -> None:
    survivor, lost = laptop.boot(2)
    form_by_hand(survivor, [lost])
    survivor.docker("swarm", "update", "--autolock")
    lost.stop()
    eventually(lambda: survivor.call("docker node ls").returncode, 1, poll_s=1)
    assert "the Swarm has autolock" in survivor.call(script(RECOVER_SWARM, why="")).stderr
    by_hand = survivor.call(f"docker swarm init --force-new-cluster --advertise-addr={survivor.address}")
    assert "needs to be unlocked" in by_hand.stderr

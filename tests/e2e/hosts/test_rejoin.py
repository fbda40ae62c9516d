"""A real host rejoins while its gossip port is still taken, so it is Ready without an overlay (docs/hosts.md)."""

import pytest

from tests.e2e.fleet import form
from tests.e2e.skep import Skep
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.ssh_hosts import SshHosts

pytestmark = [pytest.mark.docker, pytest.mark.slow]

TAKE_PORT = "select undef, undef, undef, 0.1 until $s = IO::Socket::IP->new(LocalPort => 7946, Proto => udp); sleep 900"


def test_a_host_that_rejoins_without_an_overlay_needs_a_user(ssh_hosts: SshHosts, ssh_skep: Skep) -> None:
    fleet = form(ssh_hosts, ssh_skep, 1, 1)
    [worker] = fleet.workers
    worker.run(f"setsid perl -MIO::Socket::IP -e '{TAKE_PORT}' >/dev/null 2>&1 & docker swarm leave")

    def causes() -> list[str]:
        problems = (problem for problem in ssh_skep.read("status")["problems"] if problem["attention"] == "needs-you")
        return [f"{problem['name']}: {problem['cause'].partition(':')[0]}" for problem in problems]

    eventually(causes, ["host2: it has joined without a working overlay network"], within_s=2 * WITHIN_S, poll_s=5)
    assert fleet.nodes() == fleet.all_well()

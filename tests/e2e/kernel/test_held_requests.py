"""Releases of an application with SQLite fail no request, on two hosts with virtual IPs and a proxy each."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.e2e.laptop import Laptop
from tests.e2e.site.internet import OWN_AUTHORITIES, internet
from tests.e2e.stacks.notes import steps
from tests.e2e.stacks.notes.application import STACK
from tests.e2e.stacks.notes.installed import InstalledNotes
from tests.e2e.waiting import phase
from tests.engines.user_mode_linux import user_mode_host

STEPS = (
    *((steps.release, version) for version in ("2", "3", "4", "5", "6")),
    (steps.roll_back, "5"),
    (steps.restart, "5"),
    (steps.upload_in_blackout, "7"),
    (steps.release_crashing, "7"),
    (steps.kill_leader_in_blackout, "8"),
)
"""Each step, and the release that serves after it."""


@contextmanager
def two_hosts(laptop: Laptop) -> Iterator[InstalledNotes]:
    """Hosts on which nothing is installed yet."""
    laptop.command_limit_s = 1200  # each container takes many seconds to start on this kernel
    network = laptop.network
    with internet(network) as outside, user_mode_host(network), user_mode_host(network), laptop.explaining_failures():
        for host in laptop.hosts:
            outside.give_authority(host)
            host.run(f"cat {OWN_AUTHORITIES}/* >>/etc/ssl/certs/ca-certificates.crt")
        yield InstalledNotes(laptop, outside)


@pytest.mark.docker
@pytest.mark.slow
@pytest.mark.alone
@pytest.mark.timeout(3300)
def test_requests_wait_in_both_proxies_while_their_service_is_replaced(laptop: Laptop) -> None:
    with two_hosts(laptop) as notes:
        with phase("holds: install"):
            notes.install()
            steps.await_served(notes, "1")
        assert notes.shell(f"docker service inspect --format={{{{.Spec.EndpointSpec.Mode}}}} {STACK}_web") == "vip"
        for step, version in STEPS:
            with phase(f"holds: {step.__name__} {version}"):
                step(notes, version)

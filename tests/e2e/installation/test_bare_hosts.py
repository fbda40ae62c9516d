"""One `skep install` takes three hosts without Docker and Python to a running stack."""

import json

import pytest

from tests.e2e.laptop import NAME, Laptop
from tests.e2e.waiting import eventually
from tests.engines.host_systems import BARE_SYSTEMD

pytestmark = [pytest.mark.docker, pytest.mark.timeout(1800)]

STACK = "services: {web: {image: 'skep/web:1', deploy: {endpoint_mode: dnsrr, mode: global}}}\n"


def test_one_install_on_hosts_without_docker(laptop: Laptop) -> None:
    first, second, third = hosts = laptop.boot(3, BARE_SYSTEMD)
    third.run("echo 'Port 2222' >/etc/ssh/sshd_config.d/port.conf; systemctl restart ssh")
    laptop.network.ssh_config.write_text(
        f"Host inner\nHostName {third.address}\nPort 2222\nUser admin\nProxyJump guest@{first.address}\n"
    )
    laptop.skep("init", NAME, f"admin@{first.address}", f"root@{second.address}", f"inner={third.address}")
    laptop.write("stacks/shop/compose.yaml", STACK)

    laptop.install()

    views = json.loads(laptop.skep("leader", "-o", "json"))
    assert sorted(view["role"] for view in views) == ["follower", "follower", "leader"]
    users_key = laptop.network.key.read_text().splitlines()[3]
    for host in hosts:
        assert host.docker("ps", "-q", "--filter=name=shop_web")
        assert host.run("ss -Hltn 'sport = :7538' | awk '{print $4}'") == f"{host.address}:7538"
        assert host.call(f"grep -rqF -- {users_key} /opt/skep/ssh /opt/skep/setups /var/lib/skep").returncode == 1
    assert "No changes" in laptop.install()

    second.change_host_key()
    second.trust()
    advice = "has a new host key"
    check = ("plan", "-f", "machines.yaml")
    eventually(lambda: advice in laptop.skep(*check, exits=None) + laptop.skep("group", "describe", NAME), True)
    processes = [host.run("systemctl show skep --property MainPID") for host in hosts]
    laptop.install()
    eventually(lambda: advice in laptop.skep(*check, exits=None) + laptop.skep("group", "describe", NAME), False)
    assert [host.run("systemctl show skep --property MainPID") for host in hosts] == processes

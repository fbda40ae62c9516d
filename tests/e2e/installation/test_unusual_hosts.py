"""An install on hosts that somebody has used before: logins that print, taken ports, and strict settings."""

import json

import pytest

from tests.e2e.laptop import NAME, Laptop
from tests.engines.host_systems import WITH_SYSTEMD

pytestmark = [pytest.mark.docker, pytest.mark.timeout(900)]

STACK = """
services:
  web:
    image: skep/web:1
    ports: [{target: 80, published: 80, mode: host}]
    deploy: {endpoint_mode: dnsrr, mode: global}
"""
NOISE = "sed -i '1i echo Welcome; printf Hello; printf Mail >&2' /home/admin/.bashrc"
HOLD_PORT_80 = "perl -MIO::Socket::INET -e 'sleep for IO::Socket::INET->new(LocalPort => 80, Listen => 1)'"


def test_obstacles_are_named_and_a_login_may_print(laptop: Laptop) -> None:
    manager, worker = hosts = laptop.boot(2, WITH_SYSTEMD)
    for host in hosts:
        host.run(NOISE)
    manager.run(f"systemd-run --unit=old {HOLD_PORT_80}")
    worker.run("""mkdir -p /etc/docker; echo '{"live-restore": true}' >/etc/docker/daemon.json""")
    worker.run("systemctl restart docker; rm /etc/docker/daemon.json")
    worker.docker("run", "--detach", "--name=old", "--publish=80:80", "skep/web:1")
    laptop.skep("init", NAME, *(f"admin@{host.address}" for host in hosts))
    laptop.write("stacks/shop/compose.yaml", STACK)

    refusal = laptop.install(exits=1)
    assert f"{worker.address}: Docker refuses to join a Swarm with live-restore" in refusal
    assert f"{manager.address}: the service shop_web needs port 80/tcp, which the program perl has" in refusal
    assert f"{worker.address}: the service shop_web needs port 80/tcp, which the container old has" in refusal
    assert [host.call("test -e /opt/skep").returncode for host in hosts] == [1, 1]

    manager.run("systemctl stop old")
    worker.run("docker rm --force old; systemctl restart docker")
    rule = f"AllowUsers *@*,!{manager.address}"
    worker.run(f"echo '{rule}' >/etc/ssh/sshd_config.d/users.conf; systemctl restart ssh")
    assert f"Its sshd has `{rule}`" in laptop.install(exits=1)

    worker.run("rm /etc/ssh/sshd_config.d/users.conf; systemctl restart ssh")
    laptop.install()
    assert all(host.docker("ps", "-q", "--filter=name=shop_web") for host in hosts)
    assert "No changes" in laptop.install()
    assert json.loads(laptop.skep("status", "-o", "json"))["problems"] == []

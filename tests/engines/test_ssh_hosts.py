"""The SSH hosts behave as the tests that use them assume."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.e2e.waiting import eventually
from tests.engines.host_systems import WITH_DOCKER
from tests.engines.ssh_hosts import SshHost, SshHosts

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def login(host: SshHost, command: str = "true", user: str = "admin") -> int:
    return host.network.call(
        "ssh", "-oBatchMode=yes", "-oConnectTimeout=30", f"{user}@{host.address}", command
    ).returncode


def test_docker_installs_with_its_settings_and_survives_a_reboot(ssh_hosts: SshHosts) -> None:
    (host,) = ssh_hosts.create(1)
    host.run("test ! -e /etc/docker; test ! -e /usr/bin/docker; test ! -e /usr/bin/python3")
    host.run("""mkdir /etc/docker; echo '{"log-driver": "local"}' >/etc/docker/daemon.json""")
    assert login(host, "sudo -n true", "guest") == 1
    assert login(host, "sudo -n apt-get update && sudo -n apt-get install -y docker.io docker-cli") == 0
    eventually(lambda: host.call("docker info --format '{{.LoggingDriver}}'").stdout, "local\n")
    host.docker("run", "--detach", "--restart=always", "--name=web", "skep/web:1")
    identity = host.run("cat /etc/machine-id")

    host.stop()
    assert login(host) == 255
    host.start()
    eventually(lambda: login(host, "docker exec web true", "root"), 0)
    assert host.run("cat /etc/machine-id") == identity


def test_a_rebuilt_host_is_empty_and_a_new_key_is_refused(ssh_hosts: SshHosts) -> None:
    (host,) = ssh_hosts.create(1, WITH_DOCKER)
    host.load_image("skep/web:1")
    identity = host.run("cat /etc/machine-id")

    host.rebuild(WITH_DOCKER)
    assert (login(host), host.docker("images", "--quiet")) == (0, "")
    assert host.run("cat /etc/machine-id") != identity

    for change in (host.change_host_key, lambda: host.rebuild(new_host_key=True)):
        change()
        assert login(host) == 255
        host.trust()
        assert login(host) == 0


def test_a_slow_login_waits_until_its_connection_is_dropped(ssh_hosts: SshHosts) -> None:
    (host,) = ssh_hosts.create(1)
    host.slow_logins(3600)
    with ThreadPoolExecutor(1) as thread:
        waiting = thread.submit(login, host)
        eventually(lambda: "sleep 3600" in host.run("ps -eo args"), True)
        host.drop_connections()
        assert waiting.result() == 255
    host.slow_logins(0)
    assert login(host) == 0

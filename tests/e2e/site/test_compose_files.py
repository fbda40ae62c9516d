"""The adaptations of `x-skep.compose` that rest on Docker's behaviour, on one real host."""

import pytest

from skep.docker.node_image import Entry, example_entries
from tests.e2e.laptop import Laptop

pytestmark = [pytest.mark.docker, pytest.mark.alone]

COMPOSE = """\
x-skep: {compose: true}
services:
  named:
    image: example/plain:1
    command: sh -c 'exec httpd -f -p $$(hostname -i):8080 -h /etc'
    healthcheck: {test: "wget -qO- http://named:8080/hostname", interval: 1h}
  slow:
    image: example/checked:1
    command: sh -c 'sleep 10; touch /ready; exec sleep 3600'
  settings:
    image: example/plain:1
    command: sleep 3600
    user: "1000"
    volumes: ["./conf:/opt/conf:ro", "/etc/timezone:/etc/timezone:ro"]
  outside:
    image: example/plain:1
    command: sleep 3600
    networks: [host]
  once:
    image: example/plain:1
    command: "true"
    restart: on-failure
networks:
  host: {external: true}
"""


def add_project(laptop: Laptop) -> None:
    """Publish the images, and write the stack. Without a start period, the check of `slow` would kill it."""
    entries = [*example_entries(), Entry("opt/conf/of-image", text="1")]
    check = "HEALTHCHECK --interval=3s --retries=1 CMD test -e /ready"
    laptop.network.hub.publish(laptop.network.engine.import_image("example/plain:1", entries))
    laptop.network.hub.publish(laptop.network.engine.import_image("example/checked:1", entries, check))
    for name, text in {"compose.yaml": COMPOSE, "conf/empty": "", "conf/bin/greet": "#!/bin/sh\necho hi\n"}.items():
        laptop.write(f"stacks/project/{name}", text)


def check_project(laptop: Laptop) -> None:
    [host] = laptop.hosts

    def inside(command: str, user: int = 1000) -> str:
        return host.call(f"docker exec -u {user} $(docker ps -qf name=project_settings) {command} 2>&1").stdout.strip()

    for service in ("named", "slow"):
        [status] = host.run(f"docker ps -af name=project_{service} --format '{{{{.Status}}}}'").splitlines()
        assert "(healthy)" in status
    assert inside("cat /proc/sys/net/ipv4/tcp_keepalive_time") == "600"
    assert inside("ls /opt/conf").split() == ["bin", "empty"]
    assert inside("/opt/conf/bin/greet") == "hi"
    assert "Read-only file system" in inside("touch /opt/conf/new", user=0)


@pytest.mark.timeout(900)
def test_a_compose_file_runs_as_under_compose(laptop: Laptop) -> None:
    laptop.boot(1)
    laptop.init()
    add_project(laptop)
    with laptop.explaining_failures():
        laptop.install()
        check_project(laptop)

"""`skep install --adopt` takes over a Swarm and root's own unit, with their names, history and containers."""

import json
import shlex
from pathlib import Path

import pytest

from tests.e2e.laptop import Laptop
from tests.engines.ssh_hosts import SshHost
from tests.installation.builds import BROKEN, archive, broken_build

pytestmark = [pytest.mark.docker, pytest.mark.timeout(1800)]

STACK = "services: {web: {image: 'skep/web:1', deploy: {endpoint_mode: dnsrr, mode: global}}}\n"


def serve_by_hand(laptop: Laptop, manager: SshHost, flags: str = "") -> None:
    """The server gets a copy of the user's key."""
    network = laptop.network
    for file in (archive(network.home), network.key, network.known_hosts):
        network.call("scp", str(file), f"root@{manager.address}:.ssh/").check_returncode()
    manager.run(rf"""
        python3 -m venv --without-pip /opt/old; tar -xzf /root/.ssh/*.tar.gz -C /opt/old/lib/python3.13/site-packages
        printf '#!/opt/old/bin/python\nfrom skep.cli.main import main\nmain()\n' >/usr/local/bin/skep
        chmod 755 /usr/local/bin/skep
        skep systemd-unit --controller blue {flags} >/etc/systemd/system/skep.service; systemctl enable --now skep
    """)


def deploy_by_hand(manager: SshHost) -> None:
    manager.run(f"echo {shlex.quote(STACK)} >/root/shop.yaml; skep stack deploy -c /root/shop.yaml shop --wait")


def lasting(laptop: Laptop) -> list[object]:
    manager = laptop.hosts[0]
    history = json.loads(manager.run("skep stack history shop -o json"))
    return [
        min(revision["whenSeconds"] for revision in history),
        manager.docker("node", "ls", "-q"),
        manager.docker("service", "ls", "-q", "--filter=label=skep.controller=blue", "--filter=name=shop_"),
        *(host.docker("ps", "-q", "--filter=name=shop_web") for host in laptop.hosts),
    ]


def test_roots_unit_and_its_swarm_are_adopted(laptop: Laptop, tmp_path: Path) -> None:
    manager, _, _ = laptop.boot(3)
    laptop.init()
    laptop.write("stacks/shop/compose.yaml", STACK)
    serve_by_hand(laptop, manager)
    machines = (laptop.folder / "machines.yaml").read_text().replace("User: admin", "User: root")
    manager.run(f"echo {shlex.quote(machines)} | skep apply -f - --wait")
    deploy_by_hand(manager)
    assert all(before := lasting(laptop))

    assert "root's unit skep.service. To take it over, add --adopt" in laptop.install(exits=1)
    manager.run("test ! -e /opt/skep")
    assert BROKEN in laptop.install("--adopt", exits=1, PYTHONPATH=str(broken_build(tmp_path)))
    assert lasting(laptop) == before

    manager.run("rm /root/.ssh/id_ed25519")
    laptop.install("--adopt")
    assert lasting(laptop) == before
    assert [view["store"] for view in json.loads(laptop.skep("leader", "-o", "json"))] == ["swarm://prod"] * 3
    assert "No changes" in laptop.install()


def test_a_swarm_that_only_the_units_settings_name_is_adopted(laptop: Laptop) -> None:
    (manager,) = laptop.boot(1)
    laptop.init()
    manager.docker("swarm", "init")
    serve_by_hand(laptop, manager, "--cluster prod=unix:///var/run/docker.sock")
    deploy_by_hand(manager)
    assert all(before := lasting(laptop))

    laptop.install("--adopt")

    laptop.skep("wait", "stack/shop")
    assert lasting(laptop) == before

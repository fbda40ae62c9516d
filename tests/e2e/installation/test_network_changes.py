"""One host with data gets a new address, loses Docker's rules, and takes in a second host behind ufw."""

import json
import re
from collections.abc import Iterator

import pytest

from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.installation.test_rebuild import SETTINGS, inside
from tests.e2e.laptop import Laptop
from tests.e2e.laptop import laptop as new_laptop
from tests.e2e.waiting import eventually
from tests.engines import restic
from tests.engines.host import HostEngine

pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(1500)]

STACK = """
x-skep:
  backup: {to: offsite, schedule: false, drill: false}
services:
  files:
    image: skep/web:1
    stop_signal: SIGKILL
    volumes: [data:/data, ./uploads:/uploads]
    deploy: {endpoint_mode: dnsrr}
volumes:
  data:
"""
WORKERS = """---
ID: workers
Properties:
  Allocation: {LogicalIDs: [ADDRESS]}
  Instance: {Plugin: instance-ssh, Properties: {User: admin}}
  Flavor: {Plugin: flavor-swarm, Properties: {Type: worker}}
"""
ENABLE_UFW = "apt-get install -y --no-install-recommends ufw; ufw allow 22/tcp; ufw logging off; ufw --force enable"


@pytest.fixture(scope="module")
def laptop(host_engine: HostEngine, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Laptop]:
    """One installed host for all tests. The last one adds another."""
    with new_laptop(host_engine) as laptop, restic.rest_server(host_engine, tmp_path_factory.mktemp("rest")) as storage:
        laptop.boot(1)
        laptop.network.hub.publish(restic.build_restic(host_engine, HELPER_IMAGE))
        laptop.init()
        laptop.skep("secret", "set", "password", text=restic.PASSWORD)
        laptop.write("stacks/shop/compose.yaml", STACK)
        laptop.write("skep.toml", SETTINGS.format(f"{storage.url}/backups"), append=True)
        laptop.install()
        yield laptop


def problems(laptop: Laptop) -> str:
    """The advice of all problems."""
    status = json.loads(laptop.call("skep", "status", "-o", "json").stdout)
    return " ".join(problem["advice"] for problem in status["problems"])


def root_command(advice: str) -> str:
    [command] = re.findall(r"`sudo (.*?)`", advice)
    return str(command)


def test_the_advice_for_a_new_address_keeps_the_data(laptop: Laptop) -> None:
    [old] = laptop.hosts
    inside(old, "files", "echo saved >/data/a; echo saved >/uploads/a")
    laptop.skep("stack", "backup", "shop", "--wait")
    inside(old, "files", "echo newer >>/data/a; echo newer >>/uploads/a")
    host = old.move_to(f"{laptop.network.subnet}.50")
    assert "correct machines.yaml" in laptop.install(exits=1)

    laptop.write("machines.yaml", (laptop.folder / "machines.yaml").read_text().replace(old.address, host.address))
    refusal = laptop.install(exits=1)
    assert "`skep install --new-swarm`" in refusal
    host.run(root_command(refusal))
    assert "The site is paused" in laptop.install("--new-swarm")
    assert "is paused" in laptop.skep("stack", "backup", "shop", "--wait", exits=1)
    assert "has not finished" not in laptop.skep("resume", "--yes")
    assert inside(host, "files", "cat /data/a /uploads/a").split() == ["saved", "newer"] * 2
    laptop.skep("stack", "backup", "shop", "--wait")
    assert "No changes" in laptop.install()
    eventually(lambda: problems(laptop), "", poll_s=5)


def test_flushed_rules_are_a_problem_until_its_advice_is_taken(laptop: Laptop) -> None:
    [host] = laptop.hosts
    host.run("systemctl restart nftables")
    eventually(lambda: "systemctl restart docker" in problems(laptop), True, within_s=300, poll_s=15)
    host.run(root_command(problems(laptop)))
    eventually(lambda: problems(laptop), "", within_s=300, poll_s=15)
    laptop.skep("stack", "backup", "shop", "--wait")  # its container must reach the repository


def test_the_printed_lines_let_a_host_join_behind_ufw(laptop: Laptop) -> None:
    [worker] = laptop.boot(1)
    for host in laptop.hosts:
        host.run(ENABLE_UFW)
    laptop.write("machines.yaml", WORKERS.replace("ADDRESS", worker.address), append=True)
    refusal = laptop.install(exits=1)
    assert worker.call("test -e /opt/skep").returncode == 1
    for host in laptop.hosts:
        [commands] = re.findall(rf"{host.address}: ufw closes.*\n((?: +sudo ufw allow .*\n)+)", refusal)
        host.run(commands)
    assert "cannot check" not in laptop.install()
    findings = json.loads(laptop.call("skep", "doctor", "-o", "json").stdout)["findings"]
    assert {finding["result"] for finding in findings if finding["check"] in ("overlay", "names")} == {"ok"}

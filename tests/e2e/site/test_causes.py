"""A full disk and a dead host are one problem each, in a terminal of 100 columns."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.installation.test_rebuild import SETTINGS, inside
from tests.e2e.laptop import Laptop
from tests.e2e.laptop import laptop as new_laptop
from tests.e2e.site.test_tutorial import IN_TERMINAL
from tests.e2e.waiting import eventually
from tests.engines import restic
from tests.engines.host import HostEngine

pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(900)]

COLUMNS = 100
ON_WORKER = ", placement: {constraints: [node.role==worker]}"
STACK = """\
x-skep: {backup: offsite}
services:
  db: &service
    image: IMAGE
    entrypoint: [sh, -c, 'while head -c 5000 /dev/zero >>/data/log; do sleep 1; done; exit 1']
    stop_signal: SIGKILL
    volumes: [data:/data]
    deploy: {endpoint_mode: dnsrrPLACEMENT}
  queue: {<<: *service, volumes: [jobs:/data]}
volumes:
  data:
  jobs:
""".replace("IMAGE", HELPER_IMAGE)


@pytest.fixture
def laptop(host_engine: HostEngine) -> Iterator[Laptop]:
    with new_laptop(host_engine, "400m") as laptop:
        yield laptop


def install(laptop: Laptop, repository_url: str) -> None:
    """The data lands on the worker, and may be restored on the manager."""
    laptop.network.hub.publish(restic.build_restic(laptop.network.engine, HELPER_IMAGE))
    laptop.init()
    laptop.skep("secret", "set", "password", text=restic.PASSWORD)
    laptop.write("skep.toml", "disk_check_s = 60\n" + SETTINGS.format(repository_url))
    for placement in (ON_WORKER, ""):
        laptop.write("stacks/shop/compose.yaml", STACK.replace("PLACEMENT", placement))
        laptop.install()


def parts_of(laptop: Laptop, reason: str) -> set[str]:
    problems = json.loads(laptop.skep("status", "-o", "json"))["problems"]
    leads = {problem["id"] for problem in problems if problem["reason"] == reason}
    return {problem["name"] for problem in problems if problem["partOf"] in leads and problem["kind"] == "workload"}


def screen(laptop: Laptop) -> str:
    shown = laptop.call(*IN_TERMINAL, f"COLUMNS={COLUMNS} NO_COLOR=1 skep status").stdout
    assert max(map(len, shown.partition("Needs you:")[2].splitlines())) <= COLUMNS
    assert "skep status" not in shown
    return shown


def test_a_full_disk_and_a_dead_host_are_each_told_once(laptop: Laptop, tmp_path: Path) -> None:
    manager, worker = laptop.boot(2)
    with restic.rest_server(laptop.network.engine, tmp_path) as storage, laptop.explaining_failures():
        install(laptop, f"{storage.url}/backups")
        inside(worker, "db", "echo kept >/data/row")
        laptop.skep("stack", "backup", "shop", "--wait")

        worker.call("docker volume create ballast; cat /dev/zero >/var/lib/docker/volumes/ballast/_data/file")
        eventually(lambda: parts_of(laptop, "DiskNearlyFull"), {"shop_db", "shop_queue"}, poll_s=10)
        shown = screen(laptop)
        assert (shown.count("To do:"), "largest volume: ballast (" in " ".join(shown.split())) == (1, True)

        worker.stop()
        eventually(lambda: parts_of(laptop, "HostDown"), {"shop_db", "shop_queue"}, poll_s=10)
        shown = screen(laptop)
        assert shown.count("Bring") == 1
        [restore] = re.findall(r"^ +skep (stack restore .*) --wait", shown, re.MULTILINE)
        laptop.skep(*restore.split(), "--yes", "--wait")
        assert inside(manager, "db", "cat /data/row").strip() == "kept"

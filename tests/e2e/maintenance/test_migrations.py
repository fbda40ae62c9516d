"""A migration fails on real hosts, and is rolled back. No reboot, drain or patch round runs any migration again."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.e2e.fleet import Fleet, form
from tests.e2e.maintenance.test_maintenance import PATCH, maintain, only
from tests.e2e.skep import Skep
from tests.e2e.waiting import eventually
from tests.engines import postgres
from tests.engines.host import HostEngine
from tests.engines.ssh_hosts import SshHosts

pytestmark = pytest.mark.docker

IMAGE = "skep/checked-shop:1"
"""It has psql, and a HEALTHCHECK that only the web server passes. Swarm ends any other container within seconds."""

SHOP = """
x-app: &app
  image: {image}
  entrypoint: [env]
  init: true
  environment: {{VERSION: "{version}", PGHOST: db}}
  depends_on: {{db: {{condition: service_healthy}}}}
  deploy:
    endpoint_mode: dnsrr
    placement: {{constraints: [node.hostname==host2]}}
    update_config: {{failure_action: rollback, monitor: 15s}}
services:
  db:
    image: {database}
    volumes: ["data:{data}"]
    healthcheck: {{test: pg_isready, interval: 2s, start_period: 3m}}
    deploy: {{endpoint_mode: dnsrr, placement: {{constraints: [node.hostname==host1]}}}}
  by-hand:
    <<: *app
    command: [sh, -c, '{count}; sleep 10', by-hand]
  web:
    <<: *app
    command: [sh, -c, 'touch /tmp/serving; exec sleep 3600']
    depends_on: {{by-hand: {{condition: service_completed_successfully}}}}
    x-skep:
      release: [sh, -c, '{count}; [ {code} = 0 ] || exit {code}; sleep 10', release]
{others}
volumes:
  data:
"""
COUNT = """psql -c "CREATE TABLE IF NOT EXISTS runs (job text); INSERT INTO runs VALUES (''$$0-$$VERSION'')" || exit"""

RETRIED = """
  retried:
    image: {database}
    entrypoint: [sh, -c, '{count}; exit {code}', retried]
    environment: {{VERSION: "{version}", PGHOST: db}}
    depends_on: {{db: {{condition: service_healthy}}}}
    deploy: {{mode: replicated-job, endpoint_mode: dnsrr, restart_policy: {{delay: 15s}}}}
"""
"""A job with Swarm's default policy, which has no limit of attempts."""


@dataclass(frozen=True)
class Shop:
    fleet: Fleet
    file: Path

    @property
    def skep(self) -> Skep:
        return self.fleet.skep

    def deploy(self, version: int, code: int, others: str = "") -> int:
        """Release a version whose migrations exit with `code`, and return the command's exit code."""
        values = {"version": version, "code": code, "count": COUNT, "database": postgres.IMAGE}
        self.file.write_text(SHOP.format(**values, image=IMAGE, data=postgres.DATA, others=others.format(**values)))
        done = self.skep.call("stack", "deploy", "-c", str(self.file), "shop", "--wait")
        print(done.stdout, done.stderr)
        return done.returncode

    def runs(self) -> list[str]:
        """The job and version of each run, as the database has counted them."""
        query = "psql -Atc 'SELECT job FROM runs ORDER BY job'"
        return self.fleet.managers[0].call(f"docker exec $(docker ps -qf name=shop_db) {query}").stdout.split()

    def served(self) -> str:
        """The version of the healthy web server, or ""."""
        command = "docker exec $(docker ps -qf name=shop_web.1 -f health=healthy) sh -c 'echo $VERSION'"
        return self.fleet.workers[0].call(command).stdout.strip()


@pytest.fixture
def shop(ssh_hosts: SshHosts, ssh_skep: Skep, host_engine: HostEngine, tmp_path: Path) -> Iterator[Shop]:
    postgres.build(host_engine)
    container = host_engine.docker("create", postgres.IMAGE).strip()
    host_engine.docker("commit", "--change=HEALTHCHECK --interval=1s --retries=4 CMD ls /tmp/serving", container, IMAGE)
    host_engine.docker("rm", container)
    for image in (postgres.IMAGE, IMAGE):
        ssh_hosts.hub.publish(image)
    yield Shop(form(ssh_hosts, ssh_skep, 1, 1), tmp_path / "compose.yaml")
    host_engine.docker("rmi", IMAGE)


@pytest.mark.timeout(1500)
def test_each_migration_runs_once(shop: Shop) -> None:
    skep = shop.skep
    manager, worker = shop.fleet.hosts
    assert shop.deploy(1, 0) == 0
    assert shop.deploy(2, 1) == 1
    once = ["by-hand-1", "by-hand-2", "release-1", "release-2"]
    assert (shop.runs(), shop.served()) == (once, "1")
    assert "do not run again: by-hand, web-release" in skep.run("stack", "rollback", "shop", "--wait")

    def assert_at_rest() -> None:
        eventually(shop.fleet.nodes, shop.fleet.all_well())
        eventually(shop.served, "1")
        skep.run("wait", "stack/shop")
        assert shop.runs() == once
        assert len(manager.docker("service", "ps", "-q", "shop_by-hand", "shop_web-release").split()) == len(once)

    worker.stop()
    eventually(shop.fleet.nodes, shop.fleet.all_well(host2="down active"))
    worker.start()
    assert_at_rest()

    skep.run("drain", worker.name, "--force")
    skep.run("activate", worker.name)
    assert_at_rest()

    maintain(skep, "--run", PATCH, "--reboot", "if-required", "--force", *only(worker))
    assert worker.reboots() == 1
    assert_at_rest()

    assert shop.deploy(3, 0) == 0
    assert (shop.runs(), shop.served()) == (sorted([*once, "by-hand-3", "release-3"]), "3")


@pytest.mark.timeout(1500)
def test_a_rollback_ends_swarms_own_attempts(shop: Shop) -> None:
    manager = shop.fleet.managers[0]
    assert shop.deploy(1, 0, RETRIED) == 0
    assert shop.deploy(2, 1, RETRIED) == 1
    shop.skep.run("stack", "rollback", "shop", "--wait")
    eventually(lambda: "no suitable node" in manager.docker("service", "ps", "--no-trunc", "shop_retried"), True)
    attempts = shop.runs()
    shop.skep.run("stack", "stop", "shop", "--wait")
    shop.skep.run("stack", "start", "shop")
    eventually(shop.served, "1")
    assert shop.runs() == attempts
    assert "only a deploy runs it" in shop.skep.call("status").stdout

    assert shop.deploy(3, 0, RETRIED) == 0
    assert shop.runs() == sorted([*attempts, "by-hand-3", "release-3", "retried-3"])

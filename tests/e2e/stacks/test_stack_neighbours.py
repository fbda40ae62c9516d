"""A stack on a Swarm of one node: beside the updates of other tools, and after failed deploys."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.proxied import ProxiedSkep
from tests.e2e.stacks.test_stacks import HOST_NETWORK, WAIT, service
from tests.e2e.waiting import eventually
from tests.engines.host import host_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

ONCE = {"condition": "none"}
SERVER = "sleep 9999"
QUICK = {"stop_grace_period": "1s"}


@dataclass
class Site:
    skep: ProxiedSkep
    file: Path

    def deploy(self, stack: str, *options: str, code: int = 0, **services: Any) -> str:
        self.file.write_text(json.dumps({"services": services, **HOST_NETWORK}))
        done = self.skep.call("stack", "deploy", "-c", str(self.file), "--resolve-image=never", *WAIT, *options, stack)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def update(self, *arguments: str) -> None:
        self.skep.engine.docker("service", "update", "--detach", *arguments)

    def states(self, name: str) -> list[str]:
        lines = self.skep.engine.docker("service", "ps", "--format", "{{.CurrentState}}", name).splitlines()
        return sorted(line.split()[0] for line in lines)

    def field(self, name: str, path: str) -> Any:
        return json.loads(self.skep.engine.docker("service", "inspect", "--format", f"{{{{json .Spec.{path}}}}}", name))

    def drift(self, name: str) -> list[str]:
        return [one["reason"] for one in self.skep.workload(name)["conditions"] if one["type"] == "Drifted"]


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with host_engine() as engine:
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        skep = ProxiedSkep(engine, "10.30.0", clusters={"prod": [engine.endpoint]})
        try:
            skep.start()
            skep.run("image", "example")
            yield Site(skep, tmp_path_factory.mktemp("stack") / "stack.yml")
        finally:
            skep.remove()


def test_a_scheduler_and_a_backup_keep_their_replicas_and_other_scaling_is_reported(site: Site) -> None:
    cron = service("sleep 2", replicas=0, restart_policy=ONCE, labels={"swarm.cronjob.enable": "true"})
    db = service(SERVER, labels={"docker-volume-backup.stop-during-backup": "true"}) | QUICK
    site.deploy("tools", cron=cron, db=db)
    site.update("--replicas", "0", "tools_db")
    for runs in (1, 2):
        site.update("--force", "--replicas", "1", "tools_cron")
        eventually(lambda: site.states("tools_cron"), ["Complete"] * runs)
    eventually(lambda: site.drift("tools_db"), ["ScaledToZero"])
    site.deploy("tools", cron=cron | {"user": "1"}, db=db)
    assert [site.field(name, "Mode.Replicated.Replicas") for name in ("tools_cron", "tools_db")] == [0, 0]
    for _ in range(3):
        site.update("--replicas", "2", "tools_db")
        eventually(lambda: site.field("tools_db", "Mode.Replicated.Replicas"), 1)
        site.skep.run("wait", "tools_db")
    eventually(lambda: site.drift("tools_db"), ["DriftReturns"])


def test_a_rollback_restores_a_service_of_an_earlier_file(site: Site) -> None:
    site.deploy("files", a=service(SERVER) | QUICK)
    site.deploy("files", b=service(SERVER) | QUICK)
    site.deploy("files", "--rollback-on-failure", code=1, a=service("exit 1"))
    eventually(lambda: site.field("files_a", "TaskTemplate.ContainerSpec.Command")[-1], SERVER)
    eventually(lambda: site.states("files_a").count("Running"), 1)


def test_a_migration_that_fails_late_is_announced_and_recorded(site: Site) -> None:
    migrate = service("until [ -e /dev/shm/end ]; do sleep 1; done; exit 1", restart_policy=ONCE)
    assert "--wait does not wait for this service to exit" in site.deploy("late", migrate=migrate)
    site.skep.run("exec", "late_migrate", "--", "sh", "-c", ": > /dev/shm/end")
    eventually(lambda: "migrate failed after the deploy" in site.skep.run("stack", "history", "late"), True)

"""`skep run` and `skep job` on a plain Engine and on a Swarm."""

import json
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from skep.model.runs.runs import RUN_LABEL
from tests.e2e.conftest import MakeSkep
from tests.e2e.machine import docker
from tests.e2e.proxied import IMAGE
from tests.e2e.skep import SKEP
from tests.e2e.specs import document, quickstart
from tests.e2e.stacks.test_stacks_on_engine import Site, open_site
from tests.e2e.waiting import WITHIN_S, eventually
from tests.e2e.world import World
from tests.engines.host import HostEngine

pytestmark = pytest.mark.docker

SHOP = f"""
services:
  db:
    image: {IMAGE}
    environment: {{COLOUR: blue}}
    healthcheck: {{test: [CMD, ls, /www/index.html], interval: 1s}}
    ports: [{{target: 8080, published: 8080, mode: host}}]
    volumes: [data:/data]
    secrets: [password]
    stop_grace_period: 1s
    deploy: {{endpoint_mode: dnsrr}}
  report:
    image: {IMAGE}
    command: [sh, -c, "wget -qO- http://db:8080"]
    init: true
    deploy: {{replicas: 0, restart_policy: {{condition: none}}, endpoint_mode: dnsrr}}
volumes:
  data:
secrets:
  password: {{file: password}}
"""


@pytest.fixture(params=["engine", "swarm"])
def site(request: pytest.FixtureRequest, host_engine: HostEngine, node_image: str, tmp_path: Path) -> Iterator[Site]:
    with open_site(host_engine, node_image, tmp_path, swarm=request.param == "swarm") as site:
        yield site


def history(site: Site, name: str) -> list[dict[str, Any]]:
    runs: list[dict[str, Any]] = site.skep.read("job", "history", name)
    return runs


def test_commands_and_jobs_run_once_and_leave_with_their_stack(site: Site) -> None:
    site.deploy(SHOP, "correct-horse")
    skep, script = site.skep, "echo $COLOUR; cat /run/secrets/password >&2; echo >&2; exit 3"

    refused = skep.call("run", "shop_db", "--", "sh", "-c", script)
    assert (refused.returncode, "volume shop_data while shop_db still does" in refused.stderr) == (125, True)
    assert "Secrets:   shop_password" in skep.run("run", "--dry-run", "--share-volumes", "shop_db", "true")
    done = skep.call("run", "--share-volumes", "--why", "a look", "shop_db", "--", "sh", "-c", script)
    assert (done.returncode, done.stdout, done.stderr) == (3, "blue\n", "correct-horse\n")
    assert [(one["state"], one["exitCode"], one["why"]) for one in history(site, "shop_db")] == [
        ("failed", 3, "a look")
    ]

    assert skep.run("job", "run", "shop_report", "--wait").startswith("hello from")
    assert skep.run("job", "logs", "shop_report", "--no-prefix").startswith("hello from")

    command = [SKEP, "run", "shop_report", "--", "sh", "-c", "echo begun; exec sleep 3600"]
    with subprocess.Popen(command, env=skep.environment, stdout=subprocess.PIPE, text=True) as client:
        assert client.stdout is not None
        assert client.stdout.readline() == "begun\n"
        client.send_signal(signal.SIGINT)
        assert client.wait(WITHIN_S) == 130
    assert [one["state"] for one in history(site, "shop_report")] == ["cancelled", "succeeded"]
    assert site.docker("ps", "-q", "--filter", f"label={RUN_LABEL}") == ""
    assert skep.run("job", "logs", "shop_report", "--no-prefix") == "begun\n"

    assert json.loads(skep.run("status", "-o", "json"))["problems"] == []
    skep.run("stack", "rm", "--wait", "shop")
    eventually(lambda: site.docker("ps", "-aq"), "")


@pytest.mark.slow
@pytest.mark.parametrize("site", ["swarm"], indirect=True)
def test_running_jobs_end_with_their_stack_and_runs_with_skep_down(site: Site) -> None:
    job = f"{{image: {IMAGE}, command: [sleep, '3600'], init: true, deploy: {{mode: %s-job, endpoint_mode: dnsrr}}}}"
    file = site.folder / "jobs.yml"
    file.write_text(f"services: {{one: {job % 'replicated'}, each: {job % 'global'}}}")
    site.skep.run("stack", "deploy", "-c", str(file), "--resolve-image", "never", "--detach", "jobs")
    eventually(lambda: len(site.docker("ps", "-q").split()), 2)
    site.skep.run("stack", "rm", "--wait", "jobs")
    assert site.docker("ps", "-q") == ""

    site.skep.apply(f"{{Name: idle, Image: {IMAGE}, Count: 0, StopGrace: 1s}}")
    site.skep.run("run", "--detach", "idle", "sleep", "3600")
    eventually(lambda: len(site.docker("ps", "-q").split()), 1)
    site.skep.kill()
    site.skep.run("down")
    eventually(lambda: site.docker("ps", "-q"), "")


@pytest.mark.slow
def test_runs_survive_restarts_and_end_at_their_deadline(site: Site) -> None:
    site.deploy(SHOP)
    skep = site.skep
    missing = skep.call("run", "shop_report", "--", "nonesuch")
    assert missing.returncode == 127, missing  # its init reports this
    missing = skep.call("run", "--share-volumes", "shop_db", "--", "nonesuch")
    assert (missing.returncode, "executable file not found" in missing.stderr) == (125, True), missing
    late = skep.call("run", "--timeout", "20s", "shop_report", "--", "sh", "-c", "echo begun; exec sleep 3600")
    assert (late.returncode, late.stdout, "did not end within 20s" in late.stderr) == (125, "begun\n", True), late

    script = "echo ran >> /data/log; until test -e /data/go; do sleep 0.2; done; cat /data/log"
    name = json.loads(skep.run("run", "-d", "-o", "json", "--share-volumes", "shop_db", "sh", "-c", script))["name"]
    skep.kill()
    skep.start()
    eventually(lambda: history(site, "shop_db")[0]["state"], "running")
    skep.kill()
    skep.start()
    skep.run("exec", "shop_db", "--", "touch", "/data/go")
    assert skep.run("job", "logs", "shop_db", name, "--follow", "--no-prefix") == "ran\n"
    assert history(site, "shop_db")[0]["state"] == "succeeded"


@pytest.mark.slow
def test_a_run_fails_on_a_paused_or_dead_node_and_never_starts_again(make_skep: MakeSkep) -> None:
    skep = make_skep()
    world = World(skep)
    skep.apply("---\n".join(document(quickstart(skep), f"ID: {name}") for name in ("managers", "workers")))
    skep.apply(f"{{Name: job, Image: {IMAGE}, Count: 0, Constraints: [node.role==worker], StopGrace: 1s}}")
    workers = [node["ID"] for node in world.nodes() if not node["ManagerStatus"]]

    def make_workers(availability: str) -> None:
        for node in workers:
            docker(world.manager(), "node", "update", "--availability", availability, node)

    def containers(*flags: str) -> list[str]:
        listed = (docker(world.socket(one), "ps", "-q", *flags) for one in world.machines("workers"))
        return [container for text in listed for container in text.split()]

    make_workers("pause")
    waited = skep.call("run", "--timeout", "5s", "job", "true")
    assert (waited.returncode, "no node took it within 5s: no suitable node" in waited.stderr) == (125, True), waited
    make_workers("active")

    skep.run("run", "--detach", "job", "sleep", "3600")
    eventually(lambda: skep.read("job", "history", "job")[0]["state"], "running")
    [machine] = [one for one in world.machines("workers") if docker(world.socket(one), "ps", "-q")]
    skep.run("group", "free", "workers", "--wait")  # or skep would start the machine before Swarm misses it
    skep.engine.docker("kill", machine.id)
    eventually(lambda: skep.read("job", "history", "job")[0]["failure"], "node-down")

    skep.engine.docker("start", machine.id)
    eventually(lambda: [node["Status"] for node in world.nodes()], ["Ready"] * 3)
    assert skep.run("run", "job", "echo", "again") == "again\n"
    assert (containers(), len(containers("--all"))) == ([], 2)

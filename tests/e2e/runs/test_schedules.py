"""Jobs on a schedule, on the quickstart's Swarm. The engines' own events tell which containers were started."""

import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import pairwise
from operator import itemgetter
from pathlib import Path
from threading import Event
from typing import Any

import pytest

from tests.e2e.machine import ask
from tests.e2e.stacks.test_stacks import HOST_NETWORK, Stack, service
from tests.e2e.waiting import eventually
from tests.e2e.world import World

pytestmark = pytest.mark.docker

Runs = dict[str, dict[str, Any]]


def report(script: str, schedule: str) -> dict[str, Any]:
    return service(script, replicas=0, restart_policy={"condition": "none"}) | {"x-skep": {"schedule": schedule}}


def test_job_runs_on_its_schedule_and_not_on_a_deploy(world: World, tmp_path: Path) -> None:
    skep, stack = (
        world.skep,
        Stack(world, tmp_path, "cron", {"report": report("echo done", "0 0 29 2 *")}, HOST_NETWORK),
    )
    stack.services["seed"] = service("true", mode="replicated-job") | {"x-skep": {"schedule": "0 0 29 2 *"}}
    try:
        assert "next run 20" in stack.deploy()
        seeded = stack.tasks()
        stack.services["seed"]["x-skep"] = {"schedule": "0 1 29 2 *"}
        assert [(one["workload"], one["active"], one["last"]) for one in skep.read("job", "ls")] == [
            ("cron_report", 0, None),
            ("cron_seed", 0, None),
        ]
        stack.services["report"] = report("echo done", "*/2 * * * * *")
        assert "x-skep.schedule: 0 0 29 2 * -> */2 * * * * *" in stack.deploy()
        eventually(lambda: "succeeded" in [one["state"] for one in skep.read("job", "history", "cron_report")], True)
        assert (stack.tasks(), len(seeded)) == (seeded, 1)
    finally:
        stack.remove()
    assert not [name for name in world.services() if name.startswith("cron")]


@contextmanager
def recorded(world: World, folder: Path, workload: str) -> Iterator[Runs]:
    """Yields every run that skep lists during the block. Each engine writes its starts to a file in the folder."""
    runs: Runs = {}
    ended = Event()

    def poll() -> None:
        while not ended.wait(0.3):
            runs.update({one["name"]: one for one in ask(world.skep.socket, f"/v1/workloads/{workload}/runs") or ()})

    with ExitStack() as stack:
        for machine in world.machines():
            command = ["docker", "-H", f"unix://{world.socket(machine)}", "events", "--filter=event=start"]
            command.append('--format={{index .Actor.Attributes "com.docker.swarm.service.name"}}')
            output = stack.enter_context((folder / f"{machine.name}.starts").open("w"))
            stack.callback(stack.enter_context(subprocess.Popen(command, stdout=output)).terminate)
        stack.callback(stack.enter_context(ThreadPoolExecutor(1)).submit(poll).result)
        stack.callback(ended.set)
        yield runs


def next_running(runs: Runs) -> dict[str, Any]:
    """Wait until another run has a running container."""
    known = set(runs)

    def running() -> list[dict[str, Any]]:
        return [one for name, one in list(runs.items()) if name not in known and one["startedSeconds"]]

    eventually(lambda: bool(running()), True)
    return running()[0]


def await_success(runs: Runs, run: dict[str, Any]) -> None:
    eventually(lambda: runs[run["name"]]["state"] in ("starting", "running"), False)
    assert runs[run["name"]]["state"] == "succeeded", runs[run["name"]]


@pytest.mark.slow
def test_job_every_ten_seconds_through_a_deploy_a_drain_and_a_kill(world: World, tmp_path: Path) -> None:
    skep, stack = world.skep, Stack(world, tmp_path, "tick", {"report": report("sleep 4", "@every 10s")}, HOST_NETWORK)
    stack.services["report"]["deploy"]["placement"] = {"constraints": ["node.role==worker"]}
    with ExitStack() as undo, recorded(world, tmp_path, "tick_report") as runs:
        undo.callback(stack.remove)
        stack.deploy()
        run = next_running(runs)
        stack.services["report"]["environment"] = {"RELEASE": "2"}
        stack.deploy("--prune")
        await_success(runs, run)

        drained = next_running(runs)
        undo.callback(skep.run, "activate", drained["node"])
        skep.run("drain", drained["node"], "--force")
        await_success(runs, run := next_running(runs))
        assert run["node"] != drained["node"]

        run = next_running(runs)
        skep.kill()
        eventually(lambda: time.time() > run["dueSeconds"] + 21, True)
        skep.start()
        await_success(runs, run)
        await_success(runs, last := next_running(runs))

    ended = sorted(
        (one for one in runs.values() if one["dueSeconds"] <= last["dueSeconds"]), key=itemgetter("dueSeconds")
    )
    starts = Counter(name for file in tmp_path.glob("*.starts") for name in file.read_text().split())
    print(*((one["name"], one["state"], one["count"], starts[one["name"]], one["message"]) for one in ended), sep="\n")
    assert all(new["dueSeconds"] - old["dueSeconds"] == 10 * new["count"] for old, new in pairwise(ended))
    assert all(starts[one["name"]] == (one["state"] in ("succeeded", "failed")) for one in ended)
    assert {one["name"] for one in ended if one["state"] == "failed"} <= {drained["name"]}
    assert "missed" in {one["state"] for one in ended}
    assert "tick_report" not in starts

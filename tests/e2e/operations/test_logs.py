"""`skep workload logs` under load and through failures, on real Swarms and Engines."""

import json
import re
from collections.abc import Iterator

import pytest

from tests.e2e.log_follower import Follower, applied, counter, memory_mib, spec
from tests.e2e.machine import docker
from tests.e2e.proxied import ProxiedSkep
from tests.e2e.skep import SKEP, Skep
from tests.e2e.waiting import eventually
from tests.e2e.world import World
from tests.engines.host import host_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

TICKS = "i=0; while :; do i=$((i+1)); echo $i; sleep 0.1; done"
ON_WORKERS = ["node.role==worker"]
GROWTH_MIB_MAX = 30
"""Half of the output of one minute."""


def follow(skep: Skep, *arguments: str) -> Follower:
    return Follower([SKEP, "workload", "logs", "--follow", "--no-prefix", *arguments], skep.environment)


def texts_by(field: str, follower: Follower) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for line in map(json.loads, follower.lines):
        found.setdefault(line[field], []).append(line["text"])
    return found


@pytest.fixture(params=["formed", "through a manager"])
def skep(request: pytest.FixtureRequest, world: World) -> Iterator[Skep]:
    """The skep that formed the Swarm, or another one that knows only its manager."""
    if request.param == "formed":
        yield world.skep
        return
    other = ProxiedSkep(world.skep.engine, "10.30.0", clusters={"prod": [f"unix://{world.manager()}"]})
    try:
        other.start()
        yield other
    finally:
        other.remove()


def test_a_flood_survives_a_stalled_reader_and_a_killed_server(skep: Skep, world: World) -> None:
    seconds = 60 if skep is world.skep else 10  # a manager relays logs several times more slowly
    with (
        applied(skep, spec("flood", counter(seconds), Constraints=ON_WORKERS)),
        follow(skep, "flood") as steady,
        follow(skep, "flood") as stalled,
    ):
        eventually(lambda: (steady.last_number(), stalled.last_number()), (1, 1))
        stalled.reading.clear()
        assert skep.server
        before = {process.pid: memory_mib(process.pid) for process in (skep.server, steady.process, stalled.process)}
        (container,) = world.containers()["flood"]
        docker(world.holder(container), "exec", container, "touch", "/go")
        eventually(lambda: steady.last_number() > seconds * 7500, True, within_s=600)
        assert max(memory_mib(pid) - mib for pid, mib in before.items()) < GROWTH_MIB_MAX
        skep.kill()
        skep.start()
        stalled.reading.set()
        for follower in (steady, stalled):
            eventually(follower.last_number, seconds * 10_000 + 1, within_s=600)
            assert follower.jumps() == []
            assert follower.interrupt() == 130


def test_a_replica_is_followed_to_its_new_node(skep: Skep, world: World) -> None:
    with applied(skep, spec("mover", TICKS, Constraints=ON_WORKERS)):
        skep.run("wait", "mover")
        with follow(skep, "mover.1", "-o", "json") as follower:
            eventually(lambda: len(texts_by("node", follower)), 1)
            (node,), (container,) = texts_by("node", follower), world.containers()["mover"]
            docker(world.manager(), "node", "update", "--availability=drain", node)
            try:
                eventually(lambda: len(texts_by("node", follower)), 2)
            finally:
                docker(world.manager(), "node", "update", "--availability=active", node)
            docker(world.holder(container), "wait", container)
            written = docker(world.holder(container), "logs", container).split()
            eventually(lambda: texts_by("node", follower)[node], written)
            assert [texts[0] for texts in texts_by("node", follower).values()] == ["1", "1"]


def test_the_replicas_of_a_frozen_node_are_named(skep: Skep, world: World) -> None:
    with applied(skep, spec("spread", "echo up; sleep 3600", 3)):
        skep.run("wait", "spread")
        worker = world.machines("workers")[0]
        pid = skep.engine.docker("exec", worker.id, "cat", "/var/run/docker.pid")
        skep.engine.docker("exec", worker.id, "kill", "-STOP", pid)
        try:
            done = skep.call("workload", "logs", "spread")
        finally:
            skep.engine.docker("exec", worker.id, "kill", "-CONT", pid)
        assert done.returncode == 1
        assert done.stdout.count("| up\n") >= 2
        assert re.fullmatch(r"skep: output of spread\.\d may be missing: .*\n", done.stderr)


def check_failures_and_jobs(skep: Skep, **placement: object) -> None:
    crash = spec("crash", "echo cannot connect >&2; exit 3", 1, **placement)
    with applied(skep, crash), follow(skep, "crash", "-o", "json") as follower:
        eventually(lambda: list(texts_by("id", follower).values())[:3], [["cannot connect"]] * 3)
        eventually(lambda: "\n  cannot connect\n" in skep.run("workload", "describe", "crash"), True)
        eventually(lambda: "\n  cannot connect\n" in skep.call("wait", "crash", "--timeout", "1s").stderr, True)
    with applied(skep, spec("job", r"printf '%040000d\nlast' 0", 1, Restart="never", **placement)):
        skep.run("wait", "job")
        assert skep.run("workload", "logs", "job", "--no-prefix", "-n2") == "0" * 40_000 + "\nlast\n"


def test_crashed_tasks_and_finished_jobs_keep_their_output(skep: Skep) -> None:
    check_failures_and_jobs(skep, Constraints=ON_WORKERS)


def test_a_failed_wait_shows_the_output_of_the_removed_canary(world: World) -> None:
    skep, careful = world.skep, {"MaxUnavailable": 0}
    with applied(skep, spec("shop", "sleep 3600", Updating=careful)):
        skep.run("wait", "shop")
        done = skep.call("apply", "-f", "-", "--wait", text=spec("shop", "echo $((6*7))nd; exit 1", Updating=careful))
        assert re.search(r"shop\.canary on .*\n  42nd\n$", done.stderr)
        assert "42nd" not in skep.run("events") + skep.log.read_text()


def test_a_plain_engine_that_rotates_its_logs() -> None:
    with host_engine(["--log-opt=max-size=2m", "--log-opt=max-file=40"]) as engine:
        skep = ProxiedSkep(engine, "10.30.0", clusters={"edge": [engine.endpoint]})
        try:
            skep.start()
            skep.run("image", "example")
            with applied(skep, spec("flood", counter(30))), follow(skep, "flood") as follower:
                eventually(follower.last_number, 1)
                at_start = follower.errors()  # a notice, if the container had not started yet
                engine.docker("exec", engine.docker("ps", "-q"), "touch", "/go")
                eventually(follower.last_number, 300_001)
                assert (follower.jumps(), follower.errors()) == ([], at_start)
            check_failures_and_jobs(skep)
        finally:
            skep.remove()

"""Failed releases on a real single-node Swarm: another Mode, MaxUnavailable 0, and no replicas."""

import json
from collections.abc import Iterator

import pytest

from tests.e2e.proxied import IMAGE, ProxiedSkep
from tests.e2e.waiting import eventually
from tests.engines.host import host_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

WEB = {"Name": "web", "Image": IMAGE, "StopGrace": 1}
GOOD = {**WEB, "Count": 2}
FAILING: dict[str, dict[str, object]] = {
    "No such image": {"Image": "nobody/has-this:1"},
    "non-zero exit (3)": {"Command": ["sh", "-c", "sleep 1; exit 3"]},
    "exited with code 0": {"Command": ["sh", "-c", "exit 0"], "HealthCheck": {"Test": "exit 1", "Interval": "1s"}},
}


@pytest.fixture
def skep() -> Iterator[ProxiedSkep]:
    with host_engine() as engine:
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        skep = ProxiedSkep(engine, "10.30.0", clusters={"prod": [engine.endpoint]})
        try:
            skep.start()
            skep.run("image", "example")
            skep.apply(json.dumps(GOOD))
            yield skep
            assert engine.docker("service", "ls", "--format", "{{.Name}}") == "web"
            reasons = [event["reason"] for event in skep.read("events")]
            assert reasons.count("Missing") == 1, "a second create raced with a change of Mode"
            assert reasons.count("Outdated") <= reasons.count("Configured"), "waiting for the canary repeats events"
            skep.run("workload", "rm", "web", "--wait")
        finally:
            skep.remove()


def running(skep: ProxiedSkep) -> set[str]:
    return set(skep.engine.docker("ps", "-q", "--filter=label=com.docker.swarm.service.name=web").split())


def release_fails(skep: ProxiedSkep, spec: dict[str, object], reason: str) -> None:
    done = skep.call("apply", "-f", "-", "--wait", "--timeout", "170s", text=json.dumps(spec | FAILING[reason]))
    assert done.returncode == 1
    assert reason in done.stderr


@pytest.mark.parametrize(
    "new", [{**WEB, "Mode": "global"}, {**GOOD, "Updating": {"MaxUnavailable": 0}}], ids=["mode", "strict"]
)
def test_a_failed_canary_stops_no_replica(skep: ProxiedSkep, new: dict[str, object]) -> None:
    before = running(skep)
    for reason in FAILING:
        release_fails(skep, new, reason)
    assert skep.call("workload", "retry", "web", "--wait").returncode == 1
    skep.run("workload", "rollback", "web", "--wait")
    assert running(skep) == before
    skep.apply(json.dumps({**new, "Env": {"FIXED": "yes"}}))
    eventually(lambda: running(skep) & before, set())


@pytest.mark.parametrize(
    ("count", "new"), [(0, GOOD), (2, {**WEB, "Mode": "global", "Mounts": ["data:/data"]})], ids=["from zero", "mode"]
)
def test_a_release_without_old_replicas_is_undone(skep: ProxiedSkep, count: int, new: dict[str, object]) -> None:
    for reason in FAILING:
        skep.apply(json.dumps({**GOOD, "Count": count}))
        release_fails(skep, new, reason)
        eventually(lambda: [view["current"] for view in skep.views()], [2])
        eventually(lambda: len(running(skep)), 2)
        restored = running(skep)
        skep.run("workload", "rollback", "web", "--wait")
        assert running(skep) == restored

"""What a plan tells of how replicas are replaced (semantics.md W41, W44)."""

from dataclasses import replace
from typing import Any

import pytest

from skep.model.spec import HealthCheck, Mount, Port, Restart, Rolling, WorkloadSpec
from skep.planner.explain.messages import pace
from skep.planner.render.service_spec import needs_canary

WEB = WorkloadSpec("web", "web:1", 5)
CHECK = HealthCheck(("CMD", "true"))
STOPPED = "expect downtime: the only replica is stopped before its successor starts"


@pytest.mark.parametrize(
    ("changes", "told"),
    [
        ({}, "without a HealthCheck 1 replica is replaced at a time, the next one 5 s later"),
        ({"count": 30}, "without a HealthCheck 7 replicas are replaced at a time, the next ones 5 s later"),
        (
            {"mode": "global", "count": 0},
            "without a HealthCheck 1 replica is replaced at a time, the next one 5 s later",
        ),
        ({"health_check": CHECK}, "1 replica is replaced at a time"),
        (
            {"health_check": CHECK, "updating": Rolling(3, 0, 20.0)},
            "3 replicas are replaced at a time, the next ones 20 s later",
        ),
        ({"count": 1, "health_check": CHECK}, ""),
        ({"count": 1}, "without a HealthCheck the workload is unavailable while its only replica is replaced"),
        ({"count": 1, "mounts": (Mount("volume", "/d", "d"),)}, f"{STOPPED}, since both would write to the same data"),
        ({"count": 1, "ports": (Port(80, 8080, mode="host"),)}, STOPPED),
        ({"count": 1, "networks": ("host",)}, f"{STOPPED}, since both would listen on the same ports of the host"),
        ({"count": 1, "networks": ("host",), "health_check": CHECK, "updating": Rolling(1)}, ""),
        ({"health_check": CHECK, "mounts": (Mount("volume", "/d", "shared"),)}, "1 replica is replaced at a time"),
        (
            {"health_check": CHECK, "mounts": (Mount("volume", "/d", "d{{.Task.Slot}}"),)},
            "1 replica is replaced at a time; each is stopped before its successor starts, "
            "since both would write to the same data",
        ),
        ({"restart": Restart(policy="never")}, ""),
        ({"count": 0}, ""),
    ],
)
def test_a_plan_tells_how_many_replicas_are_away_at_a_time(changes: dict[str, Any], told: str) -> None:
    assert pace(replace(WEB, **changes)) == told


@pytest.mark.parametrize(("check", "ready_s", "canary"), [(CHECK, 0, False), (CHECK, None, True), (None, 0, True)])
def test_a_health_check_with_min_ready_0_skips_the_canary(check, ready_s, canary) -> None:
    spec = replace(WEB, health_check=check, updating=Rolling(1, 0, ready_s))
    assert needs_canary(spec, ["TaskTemplate.ContainerSpec.Image"], recreates=False) is canary

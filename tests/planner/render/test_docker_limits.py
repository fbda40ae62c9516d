"""What Docker always refuses, by kind of cluster and field. The limits were asked of Docker Engine 20.10 and 28.5."""

from dataclasses import replace
from typing import Any

import pytest

from skep.model.docker.engine import ClusterKind
from skep.model.spec import Mount, Port, Resources, WorkloadSpec
from skep.planner.render.docker_limits import faults_on

WEB = WorkloadSpec("web", "web:1", 2)
SWARM, ENGINE, UNKNOWN = ClusterKind.SWARM, ClusterKind.ENGINE, ClusterKind.UNKNOWN
MIB = 1024 * 1024

EVERYWHERE: list[tuple[dict[str, Any], list[str]]] = [
    ({}, []),
    ({"resources": Resources(limit_nano_cpus=9_999_999)}, ["Resources.Limits.Cpus"]),
    ({"resources": Resources(limit_nano_cpus=10_000_000)}, []),
    ({"resources": Resources(reserve_nano_cpus=1_000_000)}, []),
    ({"resources": Resources(limit_memory_bytes=6 * MIB - 1)}, ["Resources.Limits.Memory"]),
    ({"resources": Resources(limit_memory_bytes=6 * MIB)}, []),
    ({"mounts": (Mount("tmpfs", "/x"), Mount("tmpfs", "/y/../x/"))}, ["Mounts[1].Target"]),
    ({"mounts": (Mount("tmpfs", "/x"), Mount("tmpfs", "/x/y"))}, []),
    ({"mounts": (Mount("volume", "/.", "data"),)}, ["Mounts[0].Target"]),
    ({"networks": ("host", "front")}, ["Networks[0]"]),
    ({"networks": ("front", "back")}, []),
    ({"env": (("A", "x" * 131_069),)}, []),
    ({"env": (("A", "x" * 131_070),)}, ["Env.A"]),
    ({"args": ("a", "é" * 65_536)}, ["Args[1]"]),
    ({"image": f"registry.example:5000/{'x' * 234}:1"}, ["Image"]),
    ({"image": f"registry.example:5000/{'x' * 233}:1"}, []),
]


@pytest.mark.parametrize("kind", [SWARM, ENGINE, UNKNOWN])
@pytest.mark.parametrize(("change", "fields"), EVERYWHERE)
def test_every_cluster_refuses_these(kind: ClusterKind, change: dict[str, Any], fields: list[str]) -> None:
    assert [fault.path for fault in faults_on(kind, replace(WEB, **change))] == fields


ON_SWARM: list[tuple[dict[str, Any], list[str]]] = [
    ({"name": "my.app"}, ["Name"]),
    ({"name": "a_-b"}, []),
    ({"image": "0" * 64}, ["Image"]),
    ({"networks": ("none",)}, ["Networks[0]"]),
    ({"networks": ("ingress",)}, ["Networks[0]"]),
    ({"networks": ("host",)}, []),
    ({"networks": ("host",), "ports": (Port(80, 80),)}, ["Ports[0].Mode"]),
    ({"networks": ("host",), "ports": (Port(80, 80, mode="host"),)}, []),
    ({"constraints": ('node.labels.gpu==""',)}, ["Constraints[0]"]),
    ({"constraints": ("node.role==worker", "node.labels.zone!=a,b")}, ["Constraints[1]"]),
    ({"constraints": ("node.labels.zone!=a==b",)}, ["Constraints[0]"]),
    ({"constraints": ("node.labels.zone == eu west (1)", "node.ip==10.0.0.0/8")}, []),
]


@pytest.mark.parametrize(("change", "fields"), ON_SWARM)
def test_a_swarm_refuses_what_engines_may_take(change: dict[str, Any], fields: list[str]) -> None:
    spec = replace(WEB, **change)
    assert [fault.path for fault in faults_on(SWARM, spec)] == fields
    assert list(faults_on(ENGINE, spec)) == list(faults_on(UNKNOWN, spec)) == []


def test_engines_refuse_a_reservation_that_a_swarm_takes() -> None:
    spec = replace(WEB, resources=Resources(reserve_memory_bytes=5 * MIB))
    assert [fault.path for fault in faults_on(ENGINE, spec)] == ["Resources.Reservations.Memory"]
    assert list(faults_on(SWARM, spec)) == []


def test_a_classic_swarm_manager_can_not_say_which_node_it_will_choose() -> None:
    env = (("A", "{{.Node.Hostname}}"), ("B", "{{.Task.Slot}} {{.Node}}"))
    spec = replace(WEB, env=env, mounts=(Mount("bind", "/x", "/srv/{{ .Node.ID }}"),))
    assert [fault.path for fault in faults_on(ClusterKind.CLASSIC, spec)] == ["Env.A", "Mounts[0].Source"]
    assert list(faults_on(ENGINE, spec)) == list(faults_on(SWARM, spec)) == []

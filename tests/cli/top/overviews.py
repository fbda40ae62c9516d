"""Sample overviews, built from the server's own types."""

from dataclasses import replace
from typing import Any

from skep.api.schemas import response_schema
from skep.model.runs.runs import Run, RunState
from skep.model.runs.schedules import ScheduleView
from skep.model.state import Event
from skep.model.views.overview import (
    Attention,
    ClusterSummary,
    DiskSummary,
    GroupSummary,
    NodeState,
    NodeSummary,
    Overview,
    OverviewChange,
    ProblemView,
    Remedy,
    ReplicaState,
    ReplicaSummary,
    ServiceSummary,
    ServiceUse,
)
from skep.model.views.views import UnmanagedStackView

NOW_S = 1_795_329_000.0
GIB = 1 << 30
EMPTY = Overview("1", NOW_S)
EVENTS = (
    Event(1, NOW_S - 4440, "cluster/prod", "Drained", "ops drained wkr-3: kernel update"),
    Event(2, NOW_S - 720, "workload/checkout", "Applied", "generation 21 applied by ci: new payment form"),
    Event(3, NOW_S - 96, "group/workers", "MachineLost", "wkr-5 is lost"),
)
PROBLEMS = (
    ProblemView(
        "workload/checkout",
        Attention.NEEDS_YOU,
        "workload",
        "checkout",
        "checkout",
        "ImagePullFailed",
        "release 21 cannot pull its image",
        error="manifest for registry.example/shop/checkout:2.8.0 not found: manifest unknown",
        since_s=NOW_S - 720,
        next="pull again",
        next_at_s=NOW_S + 78,
        then="roll back",
        then_at_s=NOW_S + 1080,
        advice="push the image or correct its name",
        command="skep workload rollback checkout",
        remedy=Remedy("rollback", "workload", "checkout"),
        services=("checkout",),
        nodes=("wkr-2",),
    ),
    ProblemView(
        "node/wkr-5",
        Attention.UNDER_WAY,
        "node",
        "wkr-5",
        "wkr-5",
        "MachineLost",
        "machine lost",
        since_s=NOW_S - 96,
        next="replace the machine",
        next_at_s=NOW_S + 24,
        services=("api", "files"),
        nodes=("wkr-5",),
    ),
    ProblemView(
        "node/wkr-3",
        Attention.ON_PURPOSE,
        "node",
        "wkr-3",
        "wkr-3",
        "Drained",
        "drained by ops: kernel update",
        since_s=NOW_S - 4440,
        command="skep activate wkr-3",
        remedy=Remedy("activate", "node", "wkr-3"),
        nodes=("wkr-3",),
    ),
)
UNMANAGED = (
    UnmanagedStackView("blog", "prod", 1, "prod/blog", "skep stack deploy -c FILE blog --adopt"),
    UnmanagedStackView(
        "<b>old shop", "prod", 14, "prod/<b>old shop", "skep stack deploy -c FILE '<b>old shop' --adopt"
    ),
)


def as_json(view: object) -> Any:
    """The view as the API sends it."""
    return response_schema(type(view)).model_validate(view).model_dump(mode="json", by_alias=True)


def change(**lists: Any) -> OverviewChange:
    return OverviewChange("2", NOW_S, **lists)


def node(number: int, role: str = "worker") -> NodeSummary:
    name = f"{'wkr' if role == 'worker' else 'mgr'}-{number}"
    return NodeSummary(
        name,
        name,
        NodeState.READY,
        "prod",
        f"{role}s",
        address=f"10.{int(role == 'worker')}.{number // 250}.{number % 250}",
        role=role,
        leader=name == "mgr-2",
        availability="active",
        cpus=4,
        cpus_reserved=number % 6 / 2,
        cpus_used=number * 7 % 30 / 10,
        memory=16 * GIB,
        memory_reserved=number * 3 % 13 * GIB,
        memory_used=(3 + number * 3 % 13) * GIB,
    )


def service(name: str, count: int) -> ServiceSummary:
    return ServiceSummary(
        name, "prod", f"registry.example/shop/{name}:{len(name)}.{count}.0", "replicated", count, count, 1
    )


def healthy(workers: int = 5, more_services: int = 0, replicas_each: int = 25) -> Overview:
    """Three managers, and a shop with 25 replicas."""
    nodes = (*(node(n, "manager") for n in (1, 2, 3)), *(node(n + 1) for n in range(workers)))
    hosts = [one.id for one in nodes if one.id not in {"wkr-3", "wkr-5"}]
    counts = {"api": 6, "checkout": 5, "files": 2, "gateway": 3, "postgres": 1, "web": 8}
    counts |= {f"worker-{n + 1}": replicas_each for n in range(more_services)}
    slots = [(name, slot + 1) for name, count in counts.items() for slot in range(count)]
    return replace(
        EMPTY,
        clusters=(ClusterSummary("prod", "swarm", 3, 3, 1, NOW_S),),
        groups=(
            GroupSummary("managers", "prod", "manager", 3, 3),
            GroupSummary("workers", "prod", "worker", workers, workers),
        ),
        nodes=nodes,
        services=tuple(service(name, count) for name, count in counts.items()),
        replicas=tuple(
            ReplicaSummary(f"{name}.{slot}", name, hosts[n % len(hosts)], ReplicaState.RUNNING, NOW_S - 9000)
            for n, (name, slot) in enumerate(slots)
        ),
    )


def troubled(workers: int = 5, more_services: int = 0, replicas_each: int = 25) -> Overview:
    """The same with a stuck release, a lost machine and a drained node."""
    base = healthy(workers, more_services, replicas_each)
    changes: dict[str, dict[str, Any]] = {
        "workers": {"ready": workers - 1},
        "wkr-3": {"availability": "drain", "cpus_reserved": 0, "memory_reserved": 0, "cpus_used": 0, "memory_used": 0},
        "wkr-5": {"state": NodeState.LOST, "cpus": 0, "memory": 0, "cpus_used": None, "memory_used": None},
        "api": {"ready": 5, "build": "5d41402abc4b"},
        "web": {"build": "7d793037a076", "previous_build": "b9719d911017"},
        "api.4": {"state": ReplicaState.STARTING},
        "files": {"ready": 1},
        "files.2": {"state": ReplicaState.WAITING, "node": "", "error": "no suitable node"},
        "checkout": {"ready": 4, "previous_image": "shop/checkout:2.7.4", "image": "shop/checkout:2.8.0"},
        "checkout.5": {"state": ReplicaState.MISSING, "error": PROBLEMS[0].error},
        **{f"checkout.{slot}": {"state": ReplicaState.OLD} for slot in range(1, 5)},
    }
    lists = {
        name: tuple(replace(one, **changes[one.id]) if one.id in changes else one for one in getattr(base, name))
        for name in ("groups", "nodes", "services", "replicas")
    }
    return replace(base, problems=PROBLEMS, **lists)


def _job(name: str, result: RunState | None, **more: Any) -> ServiceSummary:
    last = result and Run(f"{name}-1", name, result, ended_s=NOW_S - 10800)
    schedule = ScheduleView(name, "30 2 * * *", "Europe/Berlin", "skip", 3600, last=last, **more)
    return replace(service(name, 0), mode="job", schedule=schedule)


IDLE = replace(
    healthy(workers=1),
    services=(
        *healthy().services,
        _job("backup", RunState.FAILED, next_s=NOW_S + 75600, active=1),
        _job("cleanup", None, suspended="stopped"),
        _job("report", RunState.SUCCEEDED, next_s=NOW_S + 90),
        replace(service("wiki", 0), stopped="by ann: moving the database"),
    ),
)
"""A shop with three scheduled jobs and a stopped service."""


def measured(base: Overview) -> Overview:
    """A replica of `api` is near its limit. `web` is measured in part, and `files` and the first disk not at all."""
    disks = [
        None,
        DiskSummary(91, True, GIB, NOW_S),
        *[DiskSummary(41, False, 12 * GIB, NOW_S - 300)] * len(base.nodes),
    ]
    limited = ("api", "web", "files")
    return replace(
        base,
        nodes=tuple(replace(one, disk=disk) for one, disk in zip(base.nodes, disks, strict=False)),
        services=tuple(
            replace(one, cpus_limit=0.5, memory_limit=512 << 20) if one.id in limited else one for one in base.services
        ),
        uses=(
            ServiceUse("api", 6, 6, 0.6, 0.25, GIB, 500 << 20),
            ServiceUse("web", 8, 3, 0.2, 0.12, 200 << 20, 90 << 20),
            ServiceUse("postgres", 1, 1, 1.5, 1.5, 3 * GIB, 3 * GIB),
        ),
    )

"""Tasks and services of the simulated Swarm as data, and what can be said of them."""

import json
import pickle
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field, fields
from functools import cache, cached_property
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from skep.model.docker.engine import Compute, Service, Task
from skep.model.json import JsonObject
from skep.model.runs.runs import RUN_LABEL
from skep.model.volumes.volumes import PIN_LABEL

if TYPE_CHECKING:
    from tests.fakes.swarm import SimNode

OVER = ("complete", "shutdown", "failed", "rejected", "orphaned", "remove")
HISTORY = 5
"""Ended tasks kept for a slot, as Swarm's default."""


@dataclass
class SimTask:
    """`made_of` is the spec's TaskTemplate it was made from, as text. `by_update`: an update made it, and watches it.
    `moved`: its node is drained. It runs since `started_s`. Its desired state is "ready" while the delay after the end
    of the one before lasts, beside another task of the same replica."""

    id: str
    service_id: str
    slot: int
    node_id: str
    made_of: str
    image: str
    spec_version: int
    state: str = "pending"
    desired: str = "running"
    message: str = "pending task scheduling"
    error: str = ""
    container_id: str = ""
    created_s: float = 0.0
    since_s: float = 0.0
    started_s: float | None = None
    by_update: bool = False
    moved: bool = False
    misplaced: bool = False
    login: str = ""
    constraints: tuple[str, ...] = ()
    exit_code: int | None = None
    shown: tuple[object, Task] | None = field(default=None, repr=False, compare=False)
    """The last result of `shown_task`, after the values that it was made of."""

    @property
    def template(self) -> str:
        """Where the newest constraints allow none it is an old one, whatever it was made of."""
        return "" if self.misplaced else self.made_of

    @property
    def over(self) -> bool:
        return self.state in OVER

    @property
    def wanted(self) -> bool:
        return self.desired == "running" and not self.over

    @property
    def live(self) -> bool:
        """Whether it is to run, now or after a delay."""
        return self.desired in ("running", "ready") and not self.over


@dataclass
class SimService:
    """`not_before` holds back a slot whose last task ended; `restarted` tells how often each was with a template,
    and `given_up` those that are not any more; `begins_s` is when the Swarm turns to it anew, 0 when it
    has; `watch_until_s` when that counts as done."""

    id: str
    spec: dict[str, Any]
    created_s: float
    version: int
    previous: dict[str, Any] | None = None
    login: str = ""
    update_state: str = ""
    update_message: str = ""
    update_began_s: float = 0.0
    begins_s: float = 0.0
    watch_until_s: float = 0.0
    not_before: dict[tuple[int, str], float] = field(default_factory=dict)
    restarted: Counter[tuple[tuple[int, str], str]] = field(default_factory=Counter)
    given_up: set[tuple[tuple[int, str], str]] = field(default_factory=set)
    tasks: list[SimTask] = field(default_factory=list)
    stale_replicas: int | None = None
    """The count that Swarm keeps until the next update, because it has missed the last one."""
    shown: Service | None = None
    """The last result of `shown_service`."""
    _template: tuple[Any, str] = (None, "")
    """A copy of the TaskTemplate, and its text."""

    @cached_property
    def name(self) -> str:
        return str(self.spec["Name"])

    @property
    def template(self) -> str:
        if self._template[0] != self.spec["TaskTemplate"]:
            self._template = _copy(self.spec["TaskTemplate"]), template_of(self.spec)
        return self._template[1]

    @property
    def constraints(self) -> tuple[str, ...]:
        return tuple((self.spec["TaskTemplate"].get("Placement") or {}).get("Constraints") or ())

    @property
    def image(self) -> str:
        return str(self.spec["TaskTemplate"]["ContainerSpec"]["Image"])

    @property
    def replicas(self) -> int | None:
        """None for a global service. A replicated job runs like one replica."""
        mode = self.spec["Mode"]
        if "ReplicatedJob" in mode:
            return 1
        return None if "Global" in mode else int(mode["Replicated"].get("Replicas", 1))

    @property
    def once(self) -> bool:
        """What ends is not made again."""
        return bool(self._restarts.get("Condition") == "none")

    @property
    def labels(self) -> dict[str, str]:
        return dict(self.spec.get("Labels") or {})

    @property
    def restarts_only_failures(self) -> bool:
        return bool(self._restarts.get("Condition") == "on-failure")

    @property
    def attempts_max(self) -> int:
        """How often what ends is made anew, 0 for ever; of no window."""
        return int(self._restarts.get("MaxAttempts") or 0)

    @property
    def _restarts(self) -> dict[str, Any]:
        return self.spec["TaskTemplate"].get("RestartPolicy") or {}

    @property
    def updating(self) -> bool:
        return self.update_state in ("updating", "rollback_started")

    @property
    def starts_first(self) -> bool:
        return bool(self.config("Order", "stop-first") == "start-first")

    def config(self, name: str, default: Any) -> Any:
        section = "RollbackConfig" if self.update_state == "rollback_started" else "UpdateConfig"
        return (self.spec.get(section) or {}).get(name, default)


def shown_service(service: SimService) -> Service:
    """The service as a client sees it. An unchanged one is not built again."""
    last = service.shown
    if last is None or _service_state(last) != _service_state(service) or last.previous_spec is not service.previous:
        service.shown = last = _as_service(service)
    return last


_service_state = attrgetter("version", "spec", "update_state", "update_message", "update_began_s", "created_s")


def _as_service(service: SimService) -> Service:
    return Service(
        id=service.id,
        version=service.version,
        name=service.name,
        labels=service.labels,
        spec=_copy(service.spec),
        update_state=service.update_state,
        update_message=service.update_message,
        created_s=service.created_s,
        update_began_s=service.update_began_s,
        template=service.template,
        previous_spec=service.previous,
        mesh_ports=_mesh_ports(service.spec),
    )


def _copy(value: Any) -> Any:
    """A deep copy, several times as fast as `deepcopy`."""
    return pickle.loads(pickle.dumps(value))


def shown_task(service: SimService, task: SimTask) -> Task:
    """The task as a client sees it. An unchanged one is not built again."""
    state = _task_state(task), service.version
    if task.shown is None or task.shown[0] != state:
        task.shown = state, _as_task(service, task)
    return task.shown[1]


_task_state = attrgetter(*(field.name for field in fields(SimTask) if field.compare))


def _as_task(service: SimService, task: SimTask) -> Task:
    return Task(
        id=task.id,
        service_id=task.service_id,
        node_id=task.node_id,
        slot=task.slot,
        state=task.state,
        desired_state=task.desired,
        message=task.message,
        error=task.error,
        container_id=task.container_id,
        spec_version=task.spec_version,
        ports=_host_ports(service.spec),
        created_s=task.created_s,
        since_s=task.since_s,
        template=task.made_of,
        reserved=_reserved(task.made_of),
        image=task.image,
        run=_run(task.made_of),
        exit_code=task.exit_code,
    )


@cache
def container_of(template: str) -> JsonObject:
    """The ContainerSpec in the text of a TaskTemplate. All callers share it."""
    return json.loads(template)["ContainerSpec"]


def _run(template: str) -> str:
    return str((container_of(template).get("Labels") or {}).get(RUN_LABEL, ""))


@cache
def _reserved(template: str) -> Compute:
    reservations = (json.loads(template).get("Resources") or {}).get("Reservations") or {}
    return Compute(reservations.get("NanoCPUs", 0), reservations.get("MemoryBytes", 0))


def template_of(spec: JsonObject) -> str:
    """Without what keeps tasks off single nodes: those that are elsewhere are not made anew for that."""
    template: dict[str, Any] = dict(spec["TaskTemplate"])  # type: ignore[arg-type]
    placement = template.pop("Placement", None) or {}
    single = ("node.id!=", f"node.labels.{PIN_LABEL}")
    if constraints := [one for one in placement.get("Constraints") or [] if not one.startswith(single)]:
        template["Placement"] = {**placement, "Constraints": constraints}
    return json.dumps(template, sort_keys=True)


def slot_of(service: SimService, task: SimTask) -> tuple[int, str]:
    return (0, task.node_id) if service.replicas is None else (task.slot, "")


def forget(service: SimService) -> None:
    """Old history goes, oldest first."""
    if len(service.tasks) < 4 * HISTORY:
        return
    ended = Counter[tuple[int, str]]()
    kept: list[SimTask] = []
    for task in reversed(service.tasks):
        key = slot_of(service, task)
        ended[key] += task.over
        if not task.over or ended[key] <= HISTORY:
            kept.append(task)
    service.tasks = kept[::-1]


def holds(images: dict[str, str], image: str) -> bool:
    """Whether an engine has the image; a digest is not looked at."""
    name = image.partition("@")[0]
    return name in images or f"{name}:latest" in images or image in images.values()


def meets(node: "SimNode", constraint: str) -> bool:
    name, _, value = constraint.partition("!=" if "!=" in constraint else "==")
    name, value = name.strip(), value.strip()
    facts = {"node.role": "manager" if node.in_raft else "worker", "node.hostname": node.host.name, "node.id": node.id}
    facts |= {f"node.labels.{key}": given for key, given in node.labels.items()}
    facts |= {f"engine.labels.{key}": given for key, given in node.host.labels.items()}
    return (facts.get(name) == value) != ("!=" in constraint)


def with_defaults(spec: JsonObject) -> dict[str, Any]:
    """The engine fills in what was left out: no drift of ours."""
    filled: dict[str, Any] = json.loads(json.dumps(spec))
    filled.setdefault("Labels", {})
    filled.setdefault("Mode", {"Replicated": {"Replicas": 1}})
    filled.setdefault("EndpointSpec", {}).setdefault("Mode", "vip")
    template = filled["TaskTemplate"]
    template["ContainerSpec"].setdefault("Isolation", "default")
    template.setdefault("ForceUpdate", 0)
    template.setdefault("Runtime", "container")
    return filled


def _mesh_ports(spec: dict[str, Any]) -> tuple[int, ...]:
    ports: Sequence[dict[str, Any]] = (spec.get("EndpointSpec") or {}).get("Ports") or []
    in_mesh = (port for port in ports if port.get("PublishMode") != "host" and port.get("Protocol", "tcp") == "tcp")
    return tuple(port.get("PublishedPort") or chosen for chosen, port in enumerate(in_mesh, 30000))


def _host_ports(spec: dict[str, Any]) -> tuple[tuple[int, int], ...]:
    ports: Sequence[dict[str, Any]] = (spec.get("EndpointSpec") or {}).get("Ports") or []
    return tuple((port["PublishedPort"], port["TargetPort"]) for port in ports if port.get("PublishMode") == "host")

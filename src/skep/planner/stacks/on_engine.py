"""Adapts a stack to one plain Engine, and finds the parts that cannot run there."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from skep.model.docker.engine import ClusterKind, ClusterSnapshot, EngineState
from skep.model.errors import Fault
from skep.model.json import JsonObject, object_at
from skep.model.spec import Port, Restart, StackSpec, WorkloadSpec
from skep.model.stack import UNSUPPORTED
from skep.planner.render import container_spec
from skep.planner.render.constraints import constraint_parts, is_met
from skep.planner.render.data_mounts import files_of, target_of
from skep.planner.render.docker_limits import faults_on
from skep.planner.stacks.objects import data_of, external

_OVERLAY_OPTIONS = ("encrypted", "com.docker.network.driver.overlay.")
_ALL_ADDRESSES = ("", "0.0.0.0", "::")
_DATA_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,199}")
_ID = re.compile(r"[0-9]{1,10}")
_ID_MAX = 2**31 - 1


def network_body(body: JsonObject) -> JsonObject:
    """Turn an overlay network into a bridge network. Other drivers stay."""
    if body.get("Driver") not in (None, "", "overlay"):
        return body
    options = {name: v for name, v in object_at(body, "Options").items() if not name.startswith(_OVERLAY_OPTIONS)}
    return {**body, "Driver": "bridge", "Options": options}


def with_restart(spec: WorkloadSpec) -> WorkloadSpec:
    """Apply `restart: "no"`, which a Swarm ignores."""
    if spec.stack is None or spec.stack.engine_only.get("Restart") != "none":
        return spec
    return replace(spec, restart=Restart(policy="never" if spec.restart.once else "none"))


def notes(workloads: Sequence[WorkloadSpec], cluster: ClusterSnapshot) -> Iterator[str]:
    """Name the ignored constraints, except those that the engine would meet as a Swarm's manager."""
    for spec in workloads:
        ignored = [c for c in spec.constraints if not _meets(cluster.engines[0], spec, c)]
        if ignored:
            yield f"{spec.name}: these constraints are ignored on a plain Engine: {', '.join(ignored)}"


def _meets(engine: EngineState, spec: WorkloadSpec, constraint: str) -> bool:
    if constraint_parts(constraint)[0].lower() == "node.role":
        return is_met(constraint, "manager")
    return container_spec.fits(replace(spec, constraints=(constraint,), stack=None), engine)


def faults(
    stack: StackSpec, workloads: Sequence[WorkloadSpec], cluster: ClusterSnapshot, others: Sequence[WorkloadSpec] = ()
) -> Iterator[Fault]:
    """All reasons why a stack cannot run on plain Engines beside `others`. `workloads` are its services, in order."""
    if refusal := container_spec.stack_refusal(cluster.engines):
        yield Fault(f"cluster {cluster.name}: {refusal}")
        return
    yield from _data_faults(stack)
    published = [(other.name, port) for other in others for port in _fixed_ports(other)]
    for service, spec in zip(stack.contents.services, workloads, strict=True):
        found = [
            *(Fault(str(reason), key) for key, reason in object_at(service.engine_only, UNSUPPORTED).items()),
            *_replica_faults(spec),
            *_port_conflicts(spec, published),
            *_file_faults(spec),
            *_constraint_faults(spec, cluster.engines[0]),
            *(Fault(str(fault)) for fault in faults_on(ClusterKind.ENGINE, spec)),
            *map(Fault, container_spec.refusals(spec, cluster.engines)),
        ]
        yield from (replace(one, path=f"services.{service.name}.{one.path}".rstrip(".")) for one in found)
        published += [(spec.name, port) for port in _fixed_ports(spec)]


def _data_faults(stack: StackSpec) -> Iterator[Fault]:
    for kind, name in sorted(external(stack.contents)):
        if kind != "network":
            message = f"a plain Engine has no external {kind}s. Use `file` or `environment` instead of `external`"
            yield Fault(message, f"{kind}s.{name}")
    for kind, data in data_of(stack.contents):
        path = f"{kind}s.{data.name.removeprefix(f'{stack.name}_')}"
        if not _DATA_NAME.fullmatch(data.name):
            yield Fault("the name must start with a letter or digit, and have at most 200 of these or . - _", path)
        if data.body.get("Templating"):
            yield Fault("only a Swarm renders templates. Provide the final content instead", f"{path}.template_driver")
        if data.body.get("Driver"):
            yield Fault("only a Swarm has secret drivers. Use `file` or `environment`", f"{path}.driver")


def _fixed_ports(spec: WorkloadSpec) -> list[Port]:
    return [port for port in spec.ports if port.published] if spec.count or spec.mode == "global" else []


def _replica_faults(spec: WorkloadSpec) -> Iterator[Fault]:
    if spec.count > 1 and (ports := _fixed_ports(spec)):
        yield Fault(
            f"{spec.count} replicas cannot share port {ports[0].published}, because a plain Engine has no routing "
            "mesh. Run one replica, or publish the port through a proxy service",
            "ports",
        )
    if 0 < spec.max_per_node < spec.count and not spec.restart.once:
        message = f"only {spec.max_per_node} of {spec.count} replicas fit on one Engine. Raise the limit, or run fewer"
        yield Fault(message, "deploy.placement.max_replicas_per_node")


def _port_conflicts(spec: WorkloadSpec, published: Sequence[tuple[str, Port]]) -> Iterator[Fault]:
    for port in _fixed_ports(spec):
        if other := next((service for service, taken in published if _overlap(port, taken)), ""):
            yield Fault(
                f"port {port.published}/{port.protocol} is also published by {other}. Choose another port", "ports"
            )


def _overlap(one: Port, other: Port) -> bool:
    if (one.published, one.protocol) != (other.published, other.protocol):
        return False
    return one.host_ip == other.host_ip or one.host_ip in _ALL_ADDRESSES or other.host_ip in _ALL_ADDRESSES


def _file_faults(spec: WorkloadSpec) -> Iterator[Fault]:
    targets = Counter(mount.target for mount in spec.mounts)
    for kind, file in files_of(spec):
        target = target_of(kind, file)
        if not all(_ID.fullmatch(id) and int(id) <= _ID_MAX for id in (file.uid, file.gid)):
            yield Fault(f"the uid and gid of {target} must be numbers from 0 to {_ID_MAX}", f"{kind}s")
        if targets[target] == 1:
            yield Fault(f"{target} is the target of more than one mount. Choose another target", f"{kind}s")
        targets[target] += 1


def _constraint_faults(spec: WorkloadSpec, engine: EngineState) -> Iterator[Fault]:
    if not engine.heard:
        return
    for constraint in container_spec.constraints_of(spec):
        if not _meets(engine, spec, constraint):
            message = f"engine {engine.hostname} does not meet `{constraint}`. Change or remove the constraint"
            yield Fault(message, "deploy.placement.constraints")

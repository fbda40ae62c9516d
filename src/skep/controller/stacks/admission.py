"""Finds the reasons why a stack cannot be deployed. On a Swarm, nothing is refused for a limit that Docker lacks."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise

from skep.controller.admission.conflicts import is_port_taken, published_ports, publishing_workloads
from skep.controller.stacks.network_changes import proxy_faults
from skep.controller.stacks.routing import domain_faults, new_open_path_faults, new_scheme_faults
from skep.controller.stacks.sandbox_checks import sandbox_faults
from skep.controller.stacks.survey import StackSurvey
from skep.controller.state.stack_history import stack_of
from skep.controller.state.stack_workloads import workloads_of
from skep.controller.workloads.backend import CONTAINER_CLUSTERS
from skep.model.docker.engine import ClusterKind, Service
from skep.model.docker.traefik_labels import guards_in
from skep.model.domains.domains import PROXY_NETWORK
from skep.model.errors import Fault, did_you_mean
from skep.model.folder import MARKER_FILE
from skep.model.json import JsonObject, list_at, object_at, value_at
from skep.model.sandboxes import SANDBOXES_NETWORK
from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.stack import NAMESPACE_LABEL
from skep.model.stacks.stack_objects import ObjectRef
from skep.planner.render.container_spec import BUILTIN_NETWORKS
from skep.planner.render.docker_limits import faults_on
from skep.planner.render.service_spec import CONTROLLER_LABEL
from skep.planner.render.stack_service import mode_of, origin_of
from skep.planner.sandboxes.rehearsals import open_stack_faults
from skep.planner.stacks import compose_projects
from skep.planner.stacks import on_engine as engine_stacks
from skep.planner.stacks.domains import NO_PROXY, domain_path
from skep.planner.stacks.objects import NAME_MAX, data_of, declared, foreign_network, references
from skep.planner.stacks.ports import proxy_clash_text, proxy_ports
from skep.planner.stacks.private_ports import private_port_faults, private_ports_of
from skep.planner.stacks.samples import sample_faults
from skep.planner.stacks.schedule_zones import zone_faults
from skep.planner.volume_backups.host_folders import folder_faults

LOCAL_DRIVERS = frozenset({"bridge", "host", "null", "macvlan", "ipvlan"})

SIZE_LIMIT_KIB = {"config": 1000, "secret": 500}

_CONTAINER_LABELS = ("TaskTemplate", "ContainerSpec", "Labels")

_DATA_NAME = re.compile(r"[a-zA-Z0-9]([a-zA-Z0-9_.-]*[a-zA-Z0-9])?")


def stack_faults(survey: StackSurvey, *, adopt: bool) -> Iterator[Fault]:
    """All faults, with paths as in a stack file. An unreachable cluster is checked later, by the reconciler."""
    if adopt and survey.unreachable and survey.before is None:
        yield Fault(f"cannot compare the stack with the services to adopt: {survey.unreachable}")
    yield from sandbox_faults(survey)
    if survey.is_rehearsal:
        yield from _lasting(open_stack_faults(survey.spec, survey.inventory.objects))
    yield from _defaults_faults(survey)
    yield from _name_faults(survey, adopt)
    yield from compose_projects.faults(survey.new_workloads(), survey.containers)
    yield from domain_faults(survey)
    yield from proxy_faults(survey)
    yield from _external_faults(survey)
    yield from _object_faults(survey)
    if survey.cluster.kind is ClusterKind.SWARM:
        yield from dict.fromkeys(_port_faults(survey))
        yield from _port_swap_faults(survey)
        yield from _lasting(swarm_service_faults(survey.workloads))
        yield from _swarm_object_faults(survey)
    elif survey.cluster.kind in CONTAINER_CLUSTERS:
        yield from engine_stacks.faults(survey.spec, survey.workloads, survey.cluster, _other_workloads(survey))


def undecided_faults(survey: StackSurvey) -> Iterator[Fault]:
    """Refuse new host folders without a backup, new private ports and published passwords, and skipped logins.

    Also refuse new settings that would not work as they read.
    No rebuild or rollback calls this. Those of a removed stack are not new, since a restore needs its deploy.
    """
    before = survey.before
    contents = survey.spec.contents
    stored = stack_of(before.spec) if before and not before.fault else None
    earlier = [*(workloads_of(stored, "") if stored else ()), *survey.deployed()]
    if contents.policies:
        running = [*earlier, *survey.unmanaged()]
        yield from _lasting(folder_faults(survey.workloads, running, has_paths=survey.site.is_installed))
    if survey.cluster.kind is ClusterKind.SWARM and (wanted := private_ports_of(survey.workloads, contents)):
        known = private_ports_of(earlier, stored.contents) if stored else ()
        yield from _lasting(private_port_faults(survey.spec.name, wanted, known, survey.unmanaged()))
    yield from sample_faults(survey.spec, {workload.name for workload in (*earlier, *survey.unmanaged())})
    yield from _skipped_guard_faults(survey)
    yield from new_open_path_faults(survey, stored)
    yield from new_scheme_faults(survey, stored)
    yield from zone_faults(survey.spec, stored)


def _skipped_guard_faults(survey: StackSurvey) -> Iterator[Fault]:
    """Refuse a domain that skips a login in the labels of its containers."""
    services = survey.spec.contents.services
    labels = {
        service.name: {name: str(value) for name, value in object_at(service.body, *_CONTAINER_LABELS).items()}
        for service in services
    }
    known = {name: value for own in labels.values() for name, value in own.items()}
    for service in (service for service in services if service.options.domains):
        if guards := [
            name for name in guards_in(labels[service.name], known) if name not in service.options.middlewares
        ]:
            yield Fault(
                f"guests would pass {', '.join(guards)}, because the proxy reads no labels of containers. In a stack "
                f"from `skep add`, run `skep add {survey.spec.name} --update`. Otherwise define each middleware in "
                "deploy.labels, and list it in x-skep.middlewares. To serve without it, remove its router's labels",
                f"services.{service.name}.labels",
                lasting=True,
            )


def _lasting(faults: Iterable[Fault]) -> Iterator[Fault]:
    return (replace(fault, lasting=True) for fault in faults)


def _defaults_faults(survey: StackSurvey) -> Iterator[Fault]:
    """Refuse files that were read without the stack's new defaults. A rollback may return to the old ones."""
    before = survey.before
    if survey.rollback or before is None or before.removed or before.fault:
        return
    name = stack_of(before.spec).contents.defaults.name
    if name and not survey.spec.contents.defaults.name:
        yield Fault(
            f"stack {survey.spec.name} has the defaults of {name}, and this deploy would drop them. Put the stack file "
            f'into the installation\'s folder, whose {MARKER_FILE} must have "defaults": "{name}". '
            "Through the API, send that field"
        )


def _path(workload: WorkloadSpec) -> str:
    """Return the service's path in the stack file, for a fault."""
    return f"services.{origin_of(workload).service}"


def _object_path(survey: StackSurvey, kind: str, name: str) -> str:
    return f"{kind}s.{name.removeprefix(f'{survey.spec.name}_')}"


def _neighbour_workloads(survey: StackSurvey) -> Iterator[WorkloadSpec]:
    """Yield the workloads of the request's other specs for this cluster."""
    for spec in survey.neighbours:
        if isinstance(spec, StackSpec):
            yield from workloads_of(spec, survey.cluster.name)
        elif isinstance(spec, WorkloadSpec):
            yield spec


def _other_workloads(survey: StackSurvey) -> list[WorkloadSpec]:
    """The workloads that may publish ports beside the stack's services after the deploy."""
    stored = publishing_workloads(
        one for name, one in survey.stored.items() if name in survey.local and not one.removed
    )
    others = {one.name: one for one in (*stored, *_neighbour_workloads(survey))}
    replaced = {*(one.name for one in survey.workloads), *survey.making_way()}
    return [one for name, one in others.items() if name not in replaced]


# --- Names


def _name_faults(survey: StackSurvey, adopt: bool) -> Iterator[Fault]:
    """Find the services whose names are taken: by another spec, another workload, or an unmanaged service."""
    requested = {one.name for one in _neighbour_workloads(survey)}
    unmanaged = []
    pruned = survey.making_way()
    spellings = {name.casefold(): name for name in sorted({*survey.services, *survey.local}) if name not in pruned}
    for workload in survey.workloads:
        name = workload.name
        live = survey.services.get(workload.name)
        twin = spellings.setdefault(name.casefold(), name)
        if name in requested:
            yield Fault(f"another spec in this request also defines {name}. Rename one of them", _path(workload))
        elif survey.own_workload(name):
            continue
        elif twin != name and survey.cluster.kind is ClusterKind.SWARM:
            yield Fault(f"{name} conflicts with {twin}, because a Swarm ignores case in names", _path(workload))
        elif why := _workload_conflict(survey, name, adopt) or _service_conflict(survey, workload, live):
            yield Fault(why, _path(workload))
        elif live and not adopt and name not in survey.local and live.labels.get(CONTROLLER_LABEL) != survey.controller:
            unmanaged.append(name)
    if unmanaged:
        yield Fault(
            f"these services already run, and this skep does not manage them: {', '.join(unmanaged)}. Use --adopt to "
            "take them over; services that match the file are not restarted"
        )


def _workload_conflict(survey: StackSurvey, name: str, adopt: bool) -> str:
    """Return why another stack or a stored workload keeps the stack from using this name, or ""."""
    stored = survey.stored.get(name)
    owner = stored.owner if stored and not stored.removed else None
    stack = owner.stack if owner else survey.reserved.get(name)
    if stack:
        return f"{name} is a service of stack {stack}. Rename the service"
    if stored is None or stored.removed:
        return ""
    if name not in survey.local:
        return f"workload {name} already exists on another cluster. Delete it, or rename the service"
    return "" if adopt else f"workload {name} already exists. Delete it, or use --adopt to move it into the stack"


def _service_conflict(survey: StackSurvey, workload: WorkloadSpec, live: Service | None) -> str:
    """Return why the stack cannot take over the live service of this name, or ""."""
    if live is None or live.name in survey.local:
        return ""
    if (stack := live.labels.get(NAMESPACE_LABEL, survey.spec.name)) != survey.spec.name:
        return f"{live.name} is a service of stack {stack}. Rename the service"
    if mode_of(live.spec) != mode_of(origin_of(workload).body):
        return f"{live.name} runs in another mode. Adopt it with its current mode first, and then change the mode"
    return ""


# --- Networks, configs and secrets


def _external_faults(survey: StackSurvey) -> Iterator[Fault]:
    """Find the networks, configs and secrets that services use, but that neither exist nor are in the request."""
    if survey.unreachable:
        return
    stacks = [spec for spec in (survey.spec, *survey.neighbours) if isinstance(spec, StackSpec)]
    defined = {ref for stack in stacks for ref in declared(stack.contents)}
    users: dict[ObjectRef, dict[str, None]] = {}
    for service in survey.spec.contents.services:
        for ref in references(service.body):
            users.setdefault(ref, {})[service.name] = None
    routed = [service for service in survey.spec.contents.services if service.options.domains]
    proxy: ObjectRef = ("network", PROXY_NETWORK)
    if survey.spec.contents.sandbox:
        users.pop(("network", SANDBOXES_NETWORK), None)  # `sandbox_faults` has the better message
    elif routed and proxy not in defined and proxy not in survey.inventory.objects:
        users.pop(proxy, None)
        if survey.manager:
            yield Fault(NO_PROXY, domain_path(routed[0]))
    for kind, name in sorted(users.keys() - defined):
        if why := _unusable(survey, (kind, name)):
            yield Fault(f"external {kind} {name} (used by {', '.join(users[kind, name])}) {why}", f"{kind}s")


def _unusable(survey: StackSurvey, ref: ObjectRef) -> str:
    """Return why services cannot use this external network, config or secret, or ""."""
    kind, name = ref
    alike = [one for one in survey.inventory.objects.values() if one.kind == kind]
    found = survey.inventory.objects.get(ref)
    missing = f"does not exist{did_you_mean(name, (one.name for one in alike)) or '.'} Create it with"
    if kind != "network":
        return "" if found or not survey.manager else f"{missing} `docker {kind} create {name} FILE`"
    if name in BUILTIN_NETWORKS:  # Docker does not look these up
        return ""
    create = f"`docker network create {'--driver overlay ' if survey.manager else ''}{name}`"
    if found is None:  # a stack file may also name a network by its ID
        found = next((network for network in alike if network.id == name), None)
    if found is None:
        return f"{missing} {create}"
    is_local = survey.manager and found.spec.get("Scope") == "local"
    return "is local to one node. Services on a Swarm need an overlay network" if is_local else ""


def _object_faults(survey: StackSurvey) -> Iterator[Fault]:
    """Find the stack's networks that belong to someone else, and its configs and secrets that have no content."""
    for body in survey.spec.contents.networks:
        found = survey.inventory.objects.get(("network", str(body["Name"])))
        if found and not survey.inventory.owns(found):
            yield Fault(foreign_network(found, survey.spec.name), _object_path(survey, "network", found.name))
    for kind, data in data_of(survey.spec.contents):
        exists = data.deployed_as and (survey.unreachable or (kind, data.deployed_as) in survey.inventory.objects)
        if data.content is None and not data.body.get("Driver") and not exists:
            message = "the content is neither in the request nor on the cluster. Deploy from the stack file"
            if survey.rollback:
                message = f"{kind} {data.deployed_as} is missing, and skep does not store its content"
            yield Fault(message, _object_path(survey, kind, data.name))


def _swarm_object_faults(survey: StackSurvey) -> Iterator[Fault]:
    """Find the networks, configs and secrets that a Swarm would reject."""
    for body in survey.spec.contents.networks:
        name = str(body["Name"])
        driver = str(body.get("Driver"))
        found = survey.inventory.objects.get(("network", name))
        path = _object_path(survey, "network", name)
        if found is None and driver in LOCAL_DRIVERS and body.get("Scope") != "swarm":
            yield Fault(f"services on a Swarm cannot use a local {driver} network. Set `driver: overlay`", path)
        elif found and survey.inventory.owns(found) and found.spec.get("Scope") == "local":
            yield Fault(f"the existing network is local to one node. Remove it with `docker network rm {name}`", path)
    for kind, data in data_of(survey.spec.contents):
        path = _object_path(survey, kind, data.name)
        if len(data.name) > NAME_MAX or not _DATA_NAME.fullmatch(data.name):
            rule = f"at most {NAME_MAX} characters: letters and digits, with . - or _ between them"
            yield Fault(f"the name {data.name!r} must have {rule}", path)
        if data.content is not None and not 0 < len(data.content) < SIZE_LIMIT_KIB[kind] * 1024:
            yield Fault(f"a {kind} on a Swarm must have at least 1 byte and less than {SIZE_LIMIT_KIB[kind]} KiB", path)


# --- Services on a Swarm

_REJECTED_BY_SWARM = {
    "Name": "",
    "Constraints": ".deploy.placement.constraints",
    "Resources.Limits.Memory": ".deploy.resources.limits.memory",
}
"""The fields whose limits a manager enforces, and their paths in a stack file. Other limits fail only tasks."""

_RESERVED_MEMORY_MIN = 4 * 1024 * 1024
_NANO_CPUS_MIN = 1_000_000


def swarm_service_faults(workloads: Iterable[WorkloadSpec]) -> Iterator[Fault]:
    """Find the settings of services that every Swarm rejects."""
    for workload in workloads:
        for fault in faults_on(ClusterKind.SWARM, workload):
            if (path := _REJECTED_BY_SWARM.get(fault.path.partition("[")[0])) is not None:
                yield Fault(fault.message, _path(workload) + path)
        yield from _resource_faults(workload)
        ports = list_at(origin_of(workload).body, "EndpointSpec", "Ports")
        if workload.endpoint_mode == "dnsrr" and any(str(value_at(p, "PublishMode")).lower() != "host" for p in ports):
            rule = "with `endpoint_mode: dnsrr`, each port needs `mode: host`"
            hint = ". A service with a `domain` needs no `ports`" if origin_of(workload).options.domains else ""
            yield Fault(rule + hint, f"{_path(workload)}.ports")


def _resource_faults(workload: WorkloadSpec) -> Iterator[Fault]:
    resources = workload.resources
    for key, value, minimum, text in (
        ("limits.cpus", resources.limit_nano_cpus, _NANO_CPUS_MIN, "0.001"),
        ("reservations.cpus", resources.reserve_nano_cpus, _NANO_CPUS_MIN, "0.001"),
        ("reservations.memory", resources.reserve_memory_bytes, _RESERVED_MEMORY_MIN, "4MiB"),
    ):
        if 0 < value < minimum:
            yield Fault(f"must be at least {text} on a Swarm", f"{_path(workload)}.deploy.resources.{key}")


def _port_faults(survey: StackSurvey) -> Iterator[Fault]:
    """Compare with the ports of running services, and of workloads whose services do not exist yet."""
    live = {name: _published(service.spec) for name, service in survey.services.items()}
    stored = [one for name, one in survey.stored.items() if name in survey.local]
    after = {one.name: published_ports(one) for one in publishing_workloads(stored)} | live
    after |= {one.name: published_ports(one) for one in _neighbour_workloads(survey)}
    leaving = [one.key.name for one in stored if one.removed] + survey.making_way()
    after |= {name: {} for name in (*leaving, *(one.name for one in survey.workloads))}
    for workload in survey.workloads:
        ports = _published(origin_of(workload).body)
        after[workload.name] = ports
        for port in (port for port, mode in ports.items() if live.get(workload.name, {}).get(port) != mode):
            for other in (name for name in after if name != workload.name and port in after[name]):
                if is_port_taken(port, (workload.name, other), after):
                    yield from _taken_port(survey, workload, port, other)


def _taken_port(survey: StackSurvey, workload: WorkloadSpec, port: str, other: str) -> Iterator[Fault]:
    """The fault for a port that `other` has too. If both are new, the site's proxy leaves it to the other stack."""
    path = f"{_path(workload)}.ports"
    sent = [spec for spec in survey.neighbours if isinstance(spec, StackSpec)]
    is_sent = any(service.body["Name"] == other for stack in sent for service in stack.contents.services)
    if (other, port) in proxy_ports([*survey.other_stacks, *sent]):
        yield Fault(proxy_clash_text(origin_of(workload), survey.spec, other), path)
    elif other in survey.services or not is_sent or (workload.name, port) not in proxy_ports([survey.spec]):
        advice = "Use --prune to remove it" if other in survey.orphans() else "Choose another port"
        yield Fault(f"port {port} is also published by {other}. {advice}", path)


def _port_swap_faults(survey: StackSurvey) -> Iterator[Fault]:
    """Find services that would wait for each other's ports in a cycle.

    A Swarm rejects an update while another service has the port, so services can block each other forever.
    """
    services = survey.spec.contents.services
    running = {one.name: survey.services.get(str(one.body["Name"])) for one in services}
    held = {name: _published(live.spec) for name, live in running.items() if live}
    needed = {
        (service.name, holder): port
        for service in services
        for port, mode in _published(service.body).items()
        for holder, ports in held.items()
        if holder != service.name and port in ports and "ingress" in (mode, ports[port])
    }
    order = TopologicalSorter({one.name: [other.service for other in one.depends_on] for one in services})
    for name, holder in needed:
        order.add(name, holder)
    try:
        order.prepare()
    except CycleError as error:
        waits = list(pairwise(reversed(error.args[1])))
        reasons = (
            f"{name} needs port {needed[name, other]} from {other}"
            if (name, other) in needed
            else f"{name} depends on {other}"
            for name, other in waits
        )
        name, holder = next(wait for wait in waits if wait in needed)
        yield Fault(
            f"the services would wait for each other: {', and '.join(reasons)}. First deploy with port "
            f"{needed[name, holder]} on neither {name} nor {holder}",
            f"services.{name}.ports",
        )


def _published(service: JsonObject) -> Mapping[str, str]:
    """The mode of each port that a service spec names."""
    return {
        f"{port['PublishedPort']}/{port.get('Protocol') or 'tcp'}".lower(): str(port.get("PublishMode") or "ingress")
        for port in map(object_at, list_at(service, "EndpointSpec", "Ports"))
        if port.get("PublishedPort")
    }

"""Plans and makes the changes of a stack's networks on a Swarm, which other stacks may have joined.

Docker can neither update a network, nor remove one that a service names. So a deploy replaces a changed network only
if a user has stopped all its services. Their start then attaches them to the new network.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from skep.controller.stacks.routing import other_services
from skep.controller.stacks.survey import StackSurvey
from skep.controller.workloads.swarm.stops import unended
from skep.model.docker.engine import Service
from skep.model.domains.domains import PROXY_NETWORK
from skep.model.errors import ConflictError, Fault, RefusedError
from skep.model.json import JsonObject, list_at, object_at, value_at
from skep.model.remarks import Remark
from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.stack import StackContents
from skep.model.stacks.stack_objects import ClusterObject
from skep.model.swarm.nodes import serves
from skep.model.swarm.service_stop import is_stopped
from skep.model.views.views import ObjectPlanView
from skep.planner.domains.proxies import is_proxy_spec
from skep.planner.explain.object_problems import listing
from skep.planner.stacks.objects import REPLACE_ADVICE, Inventory, declared, network_change, references
from skep.ports import Engine
from skep.service_updates import send_update
from skep.store.documents import spec_of

REPLACED = "replaced"


# --- Other settings


def network_plans(survey: StackSurvey) -> list[ObjectPlanView]:
    """The change to each of the stack's networks. Empty if the cluster is unreachable."""
    if survey.driver is None:
        return []
    bodies = map(survey.driver.network_body, survey.spec.contents.networks)
    plans = (network_change(body, survey.inventory) for body in bodies)
    may_replace = survey.manager is not None and survey.rollback is None and not survey.is_repeat
    return [_with_steps(survey, plan) if may_replace and plan.change == "differs" else plan for plan in plans]


def _with_steps(survey: StackSurvey, plan: ObjectPlanView) -> ObjectPlanView:
    """Plan to replace a network that differs, or name the services that are in the way."""
    users = _users(survey, plan.name)
    running = [name for name in users if not _is_stopped(survey, name)]
    if users and not running:
        return replace(plan, change=REPLACED, note=f"afterwards, run {_commands(survey, 'start', users)}")
    if not users or (plan.name != PROXY_NETWORK and all(map(survey.own_workload, users))):
        return plan
    if fixed := [name for name in running if not _can_stop(survey, name)]:
        steps = f"first take {listing(fixed)} off it: skep moves no job and no unmanaged service"
    else:
        steps = f"run {_commands(survey, 'stop --wait', running)}, deploy this stack again, and start them"
    return replace(plan, note=f"Docker cannot change a network in use. To apply this, {steps}")


def _users(survey: StackSurvey, network: str) -> list[str]:
    """The names of the live services on a network."""
    return sorted(survey.services.keys() & survey.inventory.users.get(("network", network), ()))


def _is_stopped(survey: StackSurvey, service: str) -> bool:
    """Whether a user's stop has reached the service. The stop of a backup does not count."""
    stop = survey.stored[service].stopped if service in survey.local & survey.stored.keys() else None
    return stop is not None and stop.is_wanted and is_stopped(survey.services[service].spec)


def _can_stop(survey: StackSurvey, service: str) -> bool:
    """Whether a stop would reach the service. A completed job gets none, because its start would run it again."""
    stored = survey.stored.get(service)
    if stored is None or stored.fault or service not in survey.local:
        return False
    spec = spec_of(stored.spec)
    return isinstance(spec, WorkloadSpec) and not (spec.restart.is_one_shot and (spec.count or spec.mode == "global"))


def _commands(survey: StackSurvey, verb: str, services: Sequence[str]) -> str:
    """A shell line that stops or starts these services, with one command for each stack."""
    commands: dict[str, list[str]] = {}
    for name in services:
        if owner := survey.stored[name].owner:
            commands.setdefault(f"skep stack {verb} {owner.stack}", []).append(name.removeprefix(f"{owner.stack}_"))
        else:
            commands[f"skep workload {verb} {name}"] = []
    return "`" + "; ".join(" ".join([command, *names]) for command, names in commands.items()) + "`"


async def remove_replaced(survey: StackSurvey) -> Inventory:
    """Remove the networks that the deploy replaces, and return the inventory without them.

    Raises RefusedError if one is still in use. If the deploy ends here, the reconciler creates the stored networks.
    """
    objects = dict(survey.inventory.objects)
    for plan in network_plans(survey):
        if survey.manager and plan.change == REPLACED:
            users = [survey.services[name] for name in _users(survey, plan.name)]
            await _remove(survey.manager, objects.pop(("network", plan.name)), users)
    return replace(survey.inventory, objects=objects)


async def _remove(manager: Engine, network: ClusterObject, users: Sequence[Service]) -> None:
    """Detach the stopped services, and remove the network. A node keeps the old network while it has a container."""
    refusal = f"cannot replace network {network.name}"
    nodes = {node.id for node in await manager.nodes() if serves(node)}
    for service in users:
        if any(task.node_id in nodes for task in unended(service, await manager.tasks({"service": [service.id]}))):
            raise RefusedError(f"{refusal}, because {service.name} is still stopping. Deploy again in a moment")
    try:
        for service in users:
            await send_update(manager, service, _detached(service.spec, network.id), may_rerun=True)
        await manager.remove_network(network.id)
    except ConflictError as error:
        raise RefusedError(f"{refusal}: {error}. Stop all containers on it, and deploy again") from error


def _detached(service: JsonObject, network_id: str) -> JsonObject:
    template = object_at(service, "TaskTemplate")
    others = [network for network in list_at(template, "Networks") if value_at(network, "Target") != network_id]
    return {**service, "TaskTemplate": {**template, "Networks": others}}


# --- Other names


def proxy_faults(survey: StackSurvey) -> Iterator[Fault]:
    """Refuse to take the last proxy off the network that all services with a `domain` join."""
    if not _has_proxy(survey.earlier_contents()):
        return
    sent = (spec for spec in (*survey.neighbours, survey.spec) if isinstance(spec, StackSpec))
    stacks = {stack.name: stack.contents for stack in (*survey.other_stacks, *sent)}.values()
    domains = sorted(name for stack in stacks for service in stack.services for name in service.options.domains)
    if not domains or any(map(_has_proxy, stacks)):
        return
    for service in survey.spec.contents.services:
        if is_proxy_spec(service.body):
            yield Fault(
                f"would take {listing(domains)} down, because a `domain` always joins the network {PROXY_NETWORK}, "
                f"and this proxy leaves it. Keep `name: {PROXY_NETWORK}`. To change its settings, {REPLACE_ADVICE}",
                f"services.{service.name}.networks",
            )


def _has_proxy(contents: StackContents) -> bool:
    """Whether the stack has a proxy that reaches the services with a `domain`."""
    bodies = (service.body for service in contents.services)
    return any(is_proxy_spec(body) and ("network", PROXY_NETWORK) in references(body) for body in bodies)


def left_network_warnings(survey: StackSurvey) -> Iterator[Remark]:
    """Warn if the stack leaves a network of its own, on which other services stay."""
    earlier = survey.earlier_contents()
    for network in sorted(_joined(earlier) - _joined(survey.spec.contents)):
        if ("network", network) not in declared(earlier):
            continue
        others = (other for other in other_services(survey) if other.stack != survey.spec.name)
        if staying := sorted(other.name for other in others if network in other.names):
            yield Remark.warning(
                "stay on both networks until the other services have moved too: "
                f"this stack leaves its network {network}, and is cut off from {listing(staying)} there"
            )


def _joined(contents: StackContents) -> set[str]:
    """The networks of the stack's services."""
    return {name for service in contents.services for kind, name in references(service.body) if kind == "network"}

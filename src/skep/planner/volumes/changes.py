"""Plans `skep volume pin` and `skep volume rm`: the node, the data that would be left behind, and the steps.

A pin keeps a volume's services on one node, and a site says where a volume lives (`sites.py`).
`controller/operations/volumes.py` carries the plans out.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.model import suggest
from skep.model.docker.engine import Node, Service
from skep.model.errors import RefusedError, UnavailableError
from skep.model.json import JsonObject, list_at
from skep.model.runs.runs import RUN_LABEL
from skep.model.spec import WorkloadSpec
from skep.model.stacks.risks import Risk
from skep.model.swarm.service_drain import is_settled, is_updating
from skep.model.swarm.service_update import STORED_LOGIN, safe_update
from skep.model.views.volume_views import VolumeChangeView, VolumeRequest
from skep.model.volume_backups.transfers import TransferItem
from skep.model.volumes.volumes import (
    VolumeSite,
    VolumeState,
    kept_volumes,
    pins_of,
    volumes_on,
    with_pins,
    without_pins,
)
from skep.planner.render.constraints import node_meets
from skep.planner.volumes.pins import UnplacedVolume, VolumePresence, first_node, linked, pinned_by, unmet_constraints
from skep.planner.volumes.sites import SwarmData, site_of, successor


@dataclass(frozen=True, slots=True)
class VolumeSurvey:
    """A whole Swarm, its declared workloads, and the sites of its volumes by name.

    settled_images: by a database's name, the last image whose rollout has succeeded. Only transfers read these.
    restored: by volume, its item in the last restore that has filled it. Only transfers read these too.
    """

    data: SwarmData
    specs: Sequence[WorkloadSpec]
    sites: Mapping[str, VolumeSite]
    settled_images: Mapping[str, str] = field(default_factory=dict)
    restored: Mapping[str, TransferItem] = field(default_factory=dict)

    def site(self, volume: str) -> VolumeSite:
        return self.sites.get(volume) or site_of(self.data, volume)


def survey_of(data: SwarmData, specs: Sequence[WorkloadSpec], sites: Sequence[VolumeSite]) -> VolumeSurvey:
    """Build the survey of a Swarm. It includes the volumes and services that are declared, but wait to be created."""
    found = {volume: site_of(data, volume) for spec in specs for volume in pinned_by(spec)}
    found |= {site.volume: site for site in sites}
    for volume, site in found.items():
        services = {*site.services, *(spec.name for spec in specs if volume in kept_volumes(spec))}
        found[volume] = replace(site, services=tuple(sorted(services)))
    return VolumeSurvey(data, specs, dict(sorted(found.items())))


def volumes_sharing_node(survey: VolumeSurvey, volume: str) -> list[str]:
    """The volume, and then those that must share its node. Services that skep does not manage link them too."""
    volumes: set[str] = set()
    more = {volume}
    while more:
        volumes |= more
        more = set().union(*(linked(name, survey.specs)[0] for name in more))
        more.update(*(pins for service in survey.data.services if volumes.intersection(pins := pins_of(service.spec))))
        # Follow only the volumes that are new to the search, and that lie on a node's disk.
        more = {name for name in more - volumes if name in survey.sites}
        more = {name for name in more if survey.site(name).state is not VolumeState.REMOTE}
    return [volume, *sorted(volumes - {volume})]


# --- The node


def present_node(survey: VolumeSurvey, site: VolumeSite, seen: VolumePresence) -> Node:
    """The node that has the volume. Raises RefusedError rather than guess."""
    volume = site.volume
    pin = site.pin
    if site.state is VolumeState.REMOTE or seen.remote:
        raise RefusedError(f"volume {volume} needs no pin: its data is not on a node's disk")
    if pin and pin.strayed_to:
        raise RefusedError(two_copies(survey, site))
    if site.node and site.state is not VolumeState.SPLIT:
        return site.node
    nodes = survey.data.nodes
    holders = [node for node in nodes if node.id in seen.has]
    unasked = [node for node in nodes if node.id not in seen.has | seen.lacks]
    rejoined = successor(survey.data, site)
    has_only_copy = pin is None and len(holders) == 1 and not unasked and site.state is not VolumeState.LOST
    if rejoined in holders or has_only_copy:
        return rejoined or holders[0]
    reasons = "; ".join(_why_unknown(site, holders, unasked))
    raise RefusedError(f"cannot tell the node of volume {volume}: {reasons}. Name it: `skep volume pin {volume} NODE`")


def _why_unknown(site: VolumeSite, holders: Sequence[Node], unasked: Sequence[Node]) -> Iterator[str]:
    """The reasons why the node of a volume cannot be told."""
    if site.pin and not site.node:
        yield f"its node {site.pin.node_name} has left the Swarm"
    if site.pin is None and site.state is VolumeState.LOST:
        yield "its node has left the Swarm"
    if site.state is VolumeState.SPLIT:
        yield "its services write it on several nodes"
    if holders:
        yield f"there is a copy on {_names(holders)}"
    if unasked:
        yield f"skep cannot look on {_names(unasked)}"
    if not (holders or unasked):
        yield "no node has it"


def two_copies(survey: VolumeSurvey, site: VolumeSite) -> str:
    """The refusal for a volume that a service has left behind, and has since written on another node."""
    assert site.pin is not None
    volume = site.volume
    old = site.pin.node_name
    new = site.pin.strayed_to
    return (
        f"volume {volume} has its earlier data on node {old}, and a newer copy on node {new}. Choose one: "
        f"`{suggest.pin_with_loss(volume, 'NODE', volumes_sharing_node(survey, volume))}`"
    )


def fresh_node(survey: VolumeSurvey, site: VolumeSite, seen: VolumePresence) -> Node:
    """The node on which the services of a volume start anew. Its old node is left out, so that a group can take it."""
    volume = site.volume
    data = survey.data
    if site.pin and site.pin.strayed_to:
        raise RefusedError(two_copies(survey, site))
    if site.state is VolumeState.REMOTE:
        raise RefusedError(f"volume {volume} is mounted by {', '.join(site.services)}, and is not on a node's disk")
    volumes = volumes_sharing_node(survey, volume)
    taken = {*seen.has, *seen.errors, *([site.pin.node_id] if site.pin else [])}
    nodes = [node for node in data.nodes if node.id not in taken and not excluded(survey, volumes, node)]
    service: JsonObject = next((without_pins(user.spec) for user in data.users(volume)), {})
    found = first_node(
        UnplacedVolume(volume, service, (), (), was_deployed=False, declared=survey.specs),
        replace(data, nodes=nodes),
        VolumePresence(),
    )
    if not isinstance(found, Node):
        raise RefusedError(
            f"no other node can run {', '.join(site.services)} on an empty volume {volume}. Add a node first, or "
            "remove the services that mount it"
        )
    if others := volumes[1:]:
        raise RefusedError(
            f"the data of {', '.join(others)} would stay behind too, because it shares the services of {volume}. To "
            f"start them all empty, run `{suggest.pin_with_loss(volume, found.name, others)}`"
        )
    return found


def _names(nodes: Sequence[Node]) -> str:
    return ", ".join(sorted(node.name for node in nodes))


def is_live_copy(survey: VolumeSurvey, site: VolumeSite, node: Node) -> bool:
    """Whether the volume's pin names this node, or its machine from before that joined again."""
    is_recorded = site.pin is not None and site.pin.node_id == node.id
    return is_recorded or site.volume in volumes_on(node) or successor(survey.data, site) == node


def copy_in_use(survey: VolumeSurvey, site: VolumeSite, node: Node, *, is_known_old: bool) -> str:
    """Why the volume's copy on this node is not an old one, or ""."""
    volume = site.volume
    pin = site.pin
    data = survey.data
    if is_live_copy(survey, site, node):
        return f"the copy on node {node.name} is the one in use. To give the volume up, leave out --node"
    if pin and pin.strayed_to == node.name:
        return two_copies(survey, site)
    tasks = ((service, task) for service in data.users(volume) for task in data.tasks_of(service))
    if user := next((service.name for service, task in tasks if task.runs and task.node_id == node.id), ""):
        return f"{user} runs on the copy of volume {volume} on node {node.name}"
    if is_known_old or site.state is VolumeState.PINNED:
        return ""
    return f"volume {volume} is {site.state}, so the copy on {node.name} may be the one that counts"


# --- Consent


@dataclass(frozen=True, slots=True)
class Loss:
    """A consequence of a request, or none if its `text` is empty.

    name: the volume or service that `--accept-loss` must name. Without one, no data is given up, and `--force` will do.
    is_offered: the refusal says how to accept it. If skep could not look, the user should try again instead.
    """

    text: str
    name: str = ""
    is_offered: bool = True


def restart_losses(risks: Iterable[Risk]) -> Iterator[Loss]:
    """The losses among the risks to the data outside volumes."""
    for risk in (risk for risk in risks if risk.deletes_data):
        yield from (Loss(f"{risk.text}. {risk.remedy}", name, bool(risk.offered_names)) for name in risk.names)


def with_losses(plan: VolumeChangeView, request: VolumeRequest, losses: Iterable[Loss]) -> VolumeChangeView:
    """Add the losses to the plan. Unless the request is a dry run, raises RefusedError if it has not accepted all."""

    def is_accepted(loss: Loss) -> bool:
        return (loss.name or request.volume) in request.accepted_losses or (request.force and not loss.name)

    losses = [loss for loss in losses if loss.text]
    refused = [loss for loss in losses if not is_accepted(loss)]
    if unseen := [loss.text for loss in refused if not loss.is_offered]:
        raise RefusedError("; ".join(unseen))
    names = dict.fromkeys(loss.name for loss in refused)
    consent = " ".join(suggest.accept_loss(name) if name else "--force" for name in names)
    if refused and not request.dry_run:
        raise RefusedError(f"{'; '.join(loss.text for loss in refused)}. To go ahead, add `{consent}`")
    return replace(plan, losses=tuple(loss.text for loss in losses), consent=consent)


# --- Consequences


def moves(site: VolumeSite, node: Node) -> bool:
    """Whether a pin to this node changes which copy of the volume counts."""
    has_choice = site.state in (VolumeState.SPLIT, VolumeState.LEFT_BEHIND)
    return has_choice or site.pin is None or site.pin.node_id != node.id


def loss(survey: VolumeSurvey, site: VolumeSite, node: Node, seen: VolumePresence) -> str:
    """The data that the volume's services lose by a pin to this node, or "". UnavailableError if the node fails."""
    if not moves(site, node) or site.state is VolumeState.REMOTE:
        return ""
    volume = site.volume
    name = node.name
    is_empty = node.id in seen.lacks
    behind = _behind(survey, site, node, seen)
    if not behind and node.id in seen.errors:
        raise UnavailableError(f"cannot look for volume {volume} on node {name}: {seen.errors[node.id]}")
    has_run = any(task.container_id for service in survey.data.users(volume) for task in survey.data.tasks_of(service))
    had_data = site.state is VolumeState.LOST or (site.pin is None and has_run)
    if not behind and not (is_empty and had_data):
        return ""
    if is_empty:
        copy = f"an empty volume {volume} on node {name}"
    elif node.id in seen.has or (site.pin and site.pin.node_id == node.id):
        copy = f"the copy of volume {volume} on node {name}"
    else:
        copy = f"volume {volume} on node {name}, which may be empty"
    stays = f", without the data on {', '.join(behind)}" if behind else ""
    if site.pin and site.pin.machine and site.pin.node_name in behind:
        stays += ". Its group may then destroy that machine with the data, at once if it has kept the machine for it"
    return f"{', '.join(site.services) or 'its next service'} will run on {copy}{stays}"


def _behind(survey: VolumeSurvey, site: VolumeSite, node: Node, seen: VolumePresence) -> list[str]:
    """The names of the other nodes whose data a pin to `node` leaves behind.

    If the volume's node is unknown, a user who names a copy has made the choice.
    """
    data = survey.data
    pin = site.pin
    is_open = site.node is None or (successor(data, site) == node and node.id not in seen.lacks)
    ids = set(seen.has) if node.id not in seen.has or site.state is VolumeState.SPLIT else set()
    if pin and not is_open and pin.node_id not in seen.lacks:
        ids.add(pin.node_id)
    if not is_open:
        ids.update(task.node_id for service in data.users(site.volume) for task in data.tasks_of(service) if task.runs)
    names = {other.name for other in data.nodes if other.id in ids and other.id != node.id}
    return sorted(names | ({pin.strayed_to} - {"", node.name} if pin else set()))


def to_constrain(survey: VolumeSurvey, volumes: Sequence[str]) -> list[Service]:
    """The services that lack a constraint. An update would start a run again, so those stay as they are."""
    names = {name for volume in volumes for name in survey.site(volume).unpinned}
    return [service for service in survey.data.services if service.name in names and RUN_LABEL not in service.labels]


def would_rerun(data: SwarmData, service: Service, volumes: Sequence[str]) -> bool:
    """Whether the constraints of these volumes would run a job again."""
    spec = with_pins(service.spec, volumes)
    tasks = data.tasks_of(service)
    return safe_update(service, tasks, spec, STORED_LOGIN, may_rerun=False) is None


def require_settled(service: Service) -> None:
    """Raise RefusedError if the service's rollout is unfinished or has failed.

    Any update cancels Swarm's rollback of a failing one, and erases the record of a failed one.
    """
    if not is_settled(service):
        state = "has an unfinished rollout"
        way = "Wait for its end"
        if not is_updating(service):
            state = "has a failed rollout"
            way = "Roll it back, or deploy a working release, which pins it too"
        raise RefusedError(f"service {service.name} {state}, which a pin would interrupt. {way}")


def label_step(site: VolumeSite, node: Node) -> str:
    """What happens to the volume's label, or "" if it is in place."""
    if not moves(site, node) and site.volume in volumes_on(node):
        return ""
    before = f" instead of {site.pin.node_name}" if site.pin and site.pin.node_id != node.id else ""
    return f"pin volume {site.volume} to node {node.name}{before}"


def service_steps(survey: VolumeSurvey, volumes: Sequence[str], node: Node, jobs: Sequence[Service]) -> Iterator[str]:
    """What happens to each service. `jobs` get no update."""
    unpinned = to_constrain(survey, volumes)
    for service in survey.data.services:
        runs_elsewhere = any(task.runs and task.node_id != node.id for task in survey.data.tasks_of(service))
        is_bound = service in unpinned or not set(volumes).isdisjoint(pins_of(service.spec))
        if service in jobs:
            continue
        if is_bound and runs_elsewhere:
            yield f"restart service {service.name} on node {node.name}"
        elif service in unpinned:
            yield f"add the constraint to service {service.name}, which may restart"


def notes(
    survey: VolumeSurvey, seen: Mapping[str, VolumePresence], node: Node, jobs: Sequence[Service]
) -> Iterator[str]:
    """What else the user must know about the pins of these volumes."""
    name = node.name
    for service, constraints in excluded(survey, list(seen), node).items():
        yield f"{service} waits until you deploy it with other constraints: node {name} does not meet {constraints}"
    if node.state == "down" or node.availability != "active":
        yield f"no service starts on node {name} while it is {'down' if node.state == 'down' else 'not active'}"
    yield from (f"job {job.name} is not run again: its next run gets the constraint" for job in jobs)
    for volume, presence in seen.items():
        site = survey.site(volume)
        if not site.services:
            yield f"no service mounts volume {volume} yet"
        elif moves(site, node) and node.id not in presence.has | presence.lacks:
            yield f"skep cannot look on node {name}: if it has no volume {volume}, that starts empty"


def excluded(survey: VolumeSurvey, volumes: Sequence[str], node: Node) -> dict[str, str]:
    """The services of these volumes whose own constraints exclude the node, with those constraints."""
    names = {name for volume in volumes for name in survey.site(volume).services}
    found = {service.name: _unmet(service, node) for service in survey.data.services if service.name in names}
    found |= {spec.name: unmet_constraints(spec, node) for spec in survey.specs if spec.name in names}
    return {name: ", ".join(constraints) for name, constraints in found.items() if constraints}


def _unmet(service: Service, node: Node) -> list[str]:
    constraints = map(str, list_at(without_pins(service.spec), "TaskTemplate", "Placement", "Constraints"))
    return [constraint for constraint in constraints if not node_meets(constraint, node)]

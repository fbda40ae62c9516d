"""Decides where a volume is pinned, which constraints a service gets, and what its status says about its data.

A pin is a label on the volume's node, and a constraint on that label in each service that mounts the volume.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.model import suggest
from skep.model.docker.engine import WANTED_STATES, Node, Service, Task, is_global
from skep.model.errors import NotReadyError
from skep.model.json import JsonObject, number_at, object_at
from skep.model.spec import WorkloadSpec
from skep.model.state import ConditionType, VolumeTrouble
from skep.model.swarm.nodes import is_maintained
from skep.model.volumes.volumes import (
    Pin,
    VolumeSite,
    VolumeState,
    is_closed,
    is_single,
    kept_volumes,
    pins_of,
    volumes_on,
    with_pins,
    without_pins,
)
from skep.planner.explain.object_problems import listing
from skep.planner.explain.scheduler import Scheduler
from skep.planner.render.constraints import node_meets
from skep.planner.volumes.replicas import may_share_node
from skep.planner.volumes.sites import SwarmData

# --- Constraints


@dataclass(frozen=True, slots=True)
class ServicePins:
    """The pin constraints of one service, and how they enter the specs that are sent to Swarm.

    kept: the volumes whose constraints may stay. Any other one counts as drift, and is removed.
    due: the volumes whose constraints are added as soon as that restarts nothing.
    trouble: what its status says.
    hold: why no task may be created, if so: the node of a volume is not settled.
    gathers: its replicas leave no copy of a volume behind if they get their first constraint.
    """

    kept: tuple[str, ...] = ()
    due: tuple[str, ...] = ()
    trouble: VolumeTrouble | None = None
    hold: str = ""
    gathers: bool = False

    @staticmethod
    def unknown(kept: tuple[str, ...], error: str) -> "ServicePins":
        """The pins of a service whose Swarm does not respond. That has a condition of its own."""
        return ServicePins(kept, hold=f"cannot find out where its volumes are: {error}" if kept else "")

    def hidden(self, live: JsonObject) -> JsonObject:
        """A live spec without its pins, as it is compared with the workload's."""
        return without_pins(live, self.kept)

    def on_new(self, spec: JsonObject) -> JsonObject:
        """Add the pins to the spec of a new service. Replicas that are meant to spread keep their own copies."""
        self._require_places()
        spreads = not is_single(spec) and number_at(spec, "TaskTemplate", "Placement", "MaxReplicas")
        return spec if is_global(spec) or spreads else with_pins(spec, self.due)

    def on_update(self, spec: JsonObject, live: JsonObject, *, replaces: bool) -> JsonObject:
        """Add the pins to the spec of an update. `replaces`: it creates new tasks anyway."""
        if is_global(spec):
            return spec
        volumes = [volume for volume in pins_of(live) if volume in self.kept]
        # A new constraint may restart the service, so it is added only when no running task would have stayed.
        if replaces or object_at(live, "Mode", "Replicated").get("Replicas") == 0:
            self._require_places()
            if is_single(spec) or volumes or self.gathers:
                volumes += self.due
        return with_pins(spec, volumes)

    def _require_places(self) -> None:
        if self.hold:
            raise NotReadyError(self.hold)


def pinned_by(spec: WorkloadSpec) -> tuple[str, ...]:
    """The volumes that are pinned because this workload writes them."""
    written = kept_volumes(spec, written=True)
    return written if written and may_share_node(spec) else ()


def linked(volume: str, specs: Sequence[WorkloadSpec]) -> tuple[frozenset[str], list[WorkloadSpec]]:
    """The volumes and workloads that must share this volume's node, also by way of other volumes."""
    volumes = {volume}
    left = [spec for spec in specs if spec.mode == "replicated"]
    sharers: list[WorkloadSpec] = []
    while joining := [spec for spec in left if volumes.intersection(kept_volumes(spec))]:
        sharers = sharers + joining
        left = [spec for spec in left if spec not in joining]
        volumes.update(*map(kept_volumes, joining))
    return frozenset(volumes), sharers


def unmet_constraints(spec: WorkloadSpec, node: Node) -> list[str]:
    """The workload's constraints that exclude the node."""
    return [constraint for constraint in spec.constraints if not node_meets(constraint, node)]


# --- The node of a volume that has no pin


@dataclass(frozen=True, slots=True)
class VolumePresence:
    """The nodes that have or lack one volume, by ID, as their own engines report it.

    errors: why a node gave no answer. Nodes that are in no field cannot be asked.
    remote: some node mounts it from elsewhere.
    """

    has: frozenset[str] = frozenset()
    lacks: frozenset[str] = frozenset()
    errors: Mapping[str, str] = field(default_factory=dict)
    remote: bool = False


@dataclass(frozen=True, slots=True)
class UnplacedVolume:
    """A volume that a service is about to mount.

    service: the spec that is about to be sent.
    sharers: the workloads that must run on the same node.
    beside: the nodes of their other volumes.
    was_deployed: an earlier deploy may have created the volume.
    declared: the cluster's workloads, among which are the others of its stack.
    """

    volume: str
    service: JsonObject
    sharers: Sequence[WorkloadSpec]
    beside: Collection[str]
    was_deployed: bool
    declared: Sequence[WorkloadSpec] = ()


def first_node(new: UnplacedVolume, data: SwarmData, seen: VolumePresence) -> Node | VolumeTrouble:
    """Choose the node of a volume without a pin: the one that has it already, or else the best one for it.

    Rather than guess about existing data, this returns the trouble with which its service waits.
    """
    allowed = [node for node in data.nodes if not any(unmet_constraints(spec, node) for spec in new.sharers)]
    allowed = [node for node in allowed if all(node.id == other for other in new.beside)]
    holders = [node for node in data.nodes if node.id in seen.has]
    unasked = [node for node in allowed if node.id not in seen.has | seen.lacks]
    if error := next((f"{node.name}: {seen.errors[node.id]}" for node in unasked if node.id in seen.errors), ""):
        return _unknown_place(new.volume, f"cannot look for volume {new.volume} on node {error}")
    if len(allowed) == 1 and allowed[0] in holders:
        return allowed[0]
    if holders:
        usable = [node for node in holders if node in allowed]
        if len(usable) == 1 and not unasked:
            return usable[0]
        more = "" if usable else ", where it may not run"
        if unasked:
            more = f", and perhaps on {_names(unasked)}"
        return _unknown_place(new.volume, f"volume {new.volume} exists on {_names(holders)}{more}")
    if new.was_deployed and unasked and len(allowed) > 1:
        return _unknown_place(
            new.volume, f"the node of volume {new.volume} is unknown: skep cannot look on {_names(unasked)}"
        )
    return _best_node(new, data, allowed)


def _best_node(new: UnplacedVolume, data: SwarmData, allowed: Sequence[Node]) -> Node | VolumeTrouble:
    """Choose the fitting node that is best for the volume's stack, and then the one with the fewest volumes.

    Stacks are spread, because their services cannot move later.
    """
    name = str(new.service.get("Name"))
    service = Service("", 0, name, {}, new.service, "", "", 0.0)
    others = [other for other in data.services if other.name != name]
    ready = [node for node in data.nodes if node.state == "ready"]
    fitting, obstacle = Scheduler(ready, [*others, service], data.tasks).fitting(service)
    if candidates := [node for node in fitting if node in allowed]:
        mates = stack_mates([new.volume], [*new.sharers, *new.declared])
        return min(candidates, key=lambda node: (stack_rank(node, mates, data.pins), len(volumes_on(node))))
    sharers = listing(sorted({spec.name for spec in new.sharers}))
    return VolumeTrouble(
        ConditionType.UNPLACEABLE,
        "Unplaceable",
        f"no node fits volume {new.volume}: {obstacle or f'none suits all of {sharers} and their other volumes'}",
        "Add a node, or change the constraints, resources or ports.",
    )


def stack_mates(volumes: Collection[str], specs: Sequence[WorkloadSpec]) -> list[WorkloadSpec]:
    """The workloads that have other pinned volumes in the stacks of these volumes."""
    stacks = {spec.stack.stack for spec in specs if spec.stack and not {*pinned_by(spec)}.isdisjoint(volumes)}
    mates = {spec.name: spec for spec in specs if spec.stack and spec.stack.stack in stacks}
    return [spec for spec in mates.values() if {*pinned_by(spec)}.difference(volumes)]


def stack_rank(node: Node, mates: Sequence[WorkloadSpec], pins: Mapping[str, Pin]) -> tuple[int, int]:
    """Sorts first the node that has most volumes of the `stack_mates`, and then one that their constraints allow.

    A stack whose data is on two nodes stops with either. A restore after the loss of one also winds the other back.
    """
    here = {*volumes_on(node), *(pin.volume for pin in pins.values() if pin.node_id == node.id and not pin.labelled)}
    volumes = {volume for spec in mates for volume in pinned_by(spec)}
    return -len(volumes & here), sum(1 for spec in mates if unmet_constraints(spec, node))


def _names(nodes: Iterable[Node]) -> str:
    return listing(sorted(node.name for node in nodes))


def _unknown_place(volume: str, cause: str) -> VolumeTrouble:
    return waiting(cause, f"Name the node that has the data, or shall get it: `skep volume pin {volume} NODE`.")


def waiting(cause: str, advice: str) -> VolumeTrouble:
    """The trouble of a service that cannot start without a volume."""
    return VolumeTrouble(ConditionType.WAITING_FOR_VOLUME, "WaitingForVolume", cause, advice)


# --- Status


def service_pins(
    spec: WorkloadSpec,
    live: Service | None,
    tasks: Sequence[Task],
    sites: Sequence[VolumeSite],
    node_count: int,
    spare_node: str,
    group: Sequence[str],
) -> ServicePins:
    """The pins of a workload's service, given the sites of its volumes. Its status shows only the worst trouble.

    `spare_node` is the node that the advice names in place of one that is gone. A pin takes the whole `group` of
    volumes along, so the advice gives them all up.
    """
    has_unplaced_task = any(task.desired_state in WANTED_STATES and not task.node_id for task in tasks)
    is_waiting = (live is None and spec.count > 0) or has_unplaced_task
    constrained = pins_of(live.spec) if live else ()
    due = [site for site in sites if _is_due(site) and not (live and _stays_apart(spec, site, constrained))]
    # The volumes whose constraints the service has, or is created with.
    binding = [site for site in sites if site.volume in constrained or (live is None and site in due)]
    # The troubles, worst first: the spec must not be sent, the node is away, data is left behind, a pin is missing.
    blocked = [trouble for site in sites if (trouble := _blocked(spec, live, site, group, is_bound=site in due))]
    stranded = tuple(site.volume for site in binding if is_stranded(site))
    stack = spec.stack.stack if spec.stack else ""
    absent = [
        replace(trouble, stranded=stranded, stack=stack, spare_node=spare_node)
        for site in binding
        if is_waiting and (trouble := _absent(site, spare_node or "NODE", group))
    ]
    own = [site for site in sites if live and site.volume in pinned_by(spec)]
    strayed = [_left_behind(spec, site, group) for site in own if site.state is VolumeState.LEFT_BEHIND]
    loose = [_not_pinned(site) for site in own if node_count > 1 and _is_loose(spec, site)]
    copied = [_has_other_copies(site, group) for site in own if _runs_beside_pin(spec, site, constrained)]
    return ServicePins(
        kept=kept_volumes(spec),
        due=tuple(site.volume for site in due),
        trouble=next(iter((*blocked, *absent, *strayed, *copied, *loose)), None),
        hold=blocked[0].cause if blocked else "",
    )


def is_stranded(site: VolumeSite) -> bool:
    """Whether the volume's node is down, or has left the Swarm."""
    return site.node.state == "down" if site.node else site.state is VolumeState.LOST or site.pin is not None


def _is_due(site: VolumeSite) -> bool:
    """Whether the volume's services should get its constraint.

    A service that has left its data behind is moved back only on request: it may have written newer data.
    """
    if site.pin is None:
        return site.state is VolumeState.LOST
    return site.pin.labelled and not site.pin.strayed_to


def _stays_apart(spec: WorkloadSpec, site: VolumeSite, constrained: Collection[str]) -> bool:
    """Whether a reader, or a service with several replicas, has always run elsewhere. A pin would stop it for good."""
    is_bound = site.volume in constrained or (spec.count <= 1 and site.volume in pinned_by(spec))
    return not is_bound and bool(site.node and unmet_constraints(spec, site.node))


def _is_loose(spec: WorkloadSpec, site: VolumeSite) -> bool:
    """Whether the volume's node is known, but nothing keeps the service there."""
    return site.pin is not None and not site.pin.exempt and spec.name in site.unpinned


def _runs_beside_pin(spec: WorkloadSpec, site: VolumeSite, constrained: Collection[str]) -> bool:
    """Whether the volume has its label, while replicas without the constraint write it on other nodes too."""
    is_apart = spec.name in site.services and spec.name not in site.unpinned and site.volume not in constrained
    return is_apart and site.pin is not None and site.pin.labelled


def _blocked(
    spec: WorkloadSpec, live: Service | None, site: VolumeSite, group: Sequence[str], *, is_bound: bool
) -> VolumeTrouble | None:
    """Why the workload's spec must not be sent."""
    if live is None and site.state is VolumeState.LEFT_BEHIND and site.volume in pinned_by(spec):
        left = _left_behind(spec, site, group)
        return waiting(left.cause, left.advice)
    if is_bound and site.node and site.volume in pinned_by(spec) and (excluding := unmet_constraints(spec, site.node)):
        return waiting(excluded(site, excluding), f"Change the constraint, or {start_empty(site.volume, group)}.")
    return None


def excluded(site: VolumeSite, constraints: Sequence[str]) -> str:
    """Say that constraints keep a service from its data."""
    node = site.pin.node_name if site.pin else ""
    return f"volume {site.volume} is on node {node}, which does not meet {', '.join(constraints)}"


def start_empty(volume: str, group: Iterable[str], node: str = "NODE") -> str:
    """The advice on how to start without the pinned data, as the end of a sentence."""
    return f"start without the data on another node: `{suggest.pin_with_loss(volume, node, group)}`"


def _absent(site: VolumeSite, spare_node: str, group: Sequence[str]) -> VolumeTrouble | None:
    """The trouble of a service whose volume's node takes no tasks now, or None if it does."""
    volume = site.volume
    node = site.node
    waits = f"waits for volume {volume} on node {site.pin.node_name}" if site.pin else f"waits for volume {volume}"
    last_resort = f"As a last resort, {start_empty(volume, group, spare_node)}."
    if node is None:
        cause = f"{waits}, which has left the Swarm" if site.pin else f"{waits}, whose node has left the Swarm"
        found = f"If a node has the data, run `skep volume pin {volume} NODE`."
        return replace(waiting(cause, ""), last_resort=f"{found} {last_resort}")
    if is_maintained(node):
        trouble = waiting(f"{waits}, which is being maintained", "It starts again when the node is active.")
        return replace(trouble, reason="WaitingForMaintenance")
    if node.state == "down":
        return replace(waiting(f"{waits}, which is down", "Bring the node back if you can."), last_resort=last_resort)
    if node.availability != "active":
        state = "drained" if node.availability == "drain" else "paused"
        advice = f"Run `skep activate {node.name}`, or {start_empty(volume, group)}."
        return waiting(f"{waits}, which is {state}", advice)
    if is_closed(node, volume):
        return waiting(f"{waits}, where its old container has yet to stop", "If this lasts, restart Docker there.")
    return None


def _left_behind(spec: WorkloadSpec, site: VolumeSite, group: Sequence[str]) -> VolumeTrouble:
    """The trouble of a service that has started on another node than its data."""
    assert site.pin is not None
    volume = site.volume
    old = site.pin.node_name
    new = site.pin.strayed_to
    who = "" if site.pin.strayed_by in ("", spec.name) else f"{site.pin.strayed_by} "
    return VolumeTrouble(
        ConditionType.UNPINNED,
        "DataLeftBehind",
        f"{who}started on node {new} without the data of volume {volume}, which is on node {old}",
        f"Both copies are kept. Return to the data with `{suggest.pin_with_loss(volume, old, group)}`, or keep the "
        f"new copy with `{suggest.pin_with_loss(volume, new, group)}`.",
    )


def _has_other_copies(site: VolumeSite, group: Sequence[str]) -> VolumeTrouble:
    assert site.pin is not None
    node = site.pin.node_name
    pin = suggest.pin_with_loss(site.volume, node, group)
    return VolumeTrouble(
        ConditionType.UNPINNED,
        "NotPinned",
        f"volume {site.volume} is pinned to node {node}, but replicas on other nodes write copies that no backup has",
        f"Copy their files to {node}. Then stop the service, run `{pin}`, and start it.",
    )


def _not_pinned(site: VolumeSite) -> VolumeTrouble:
    assert site.pin is not None
    return VolumeTrouble(
        ConditionType.UNPINNED,
        "NotPinned",
        f"not pinned to volume {site.volume} on node {site.pin.node_name}",
        "If that node fails, Swarm starts it elsewhere without its data. Its next release pins it.",
        f"skep volume pin {site.volume}",
    )

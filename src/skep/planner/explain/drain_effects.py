"""Predicts the effect of draining a node on each service that runs there.

An effect is `move` (each replacement starts first), `replace` (a replica stops first) or `stop`. A *pinned* service is
tied to the node that has its volume.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace

from skep.model import suggest
from skep.model.docker.engine import WANTED_STATES, Node, Service, Task, is_global
from skep.model.json import list_at, number_at, object_at, value_at
from skep.model.runs.runs import RUN_LABEL
from skep.model.sandboxes import SANDBOX_LABEL
from skep.model.spec import Mount
from skep.model.swarm.nodes import DrainMove
from skep.model.swarm.service_drain import (
    excluded_nodes,
    is_settled,
    is_updating,
    may_start_first,
    should_move_first,
    written_mounts,
)
from skep.model.swarm.service_update import disturbs_others
from skep.model.views.views import DrainEffectView
from skep.model.volume_backups.transfers import Reservation, wait_command
from skep.model.volumes.volumes import NO_DATA, is_on_disk, local_volumes, mount_of, pins_of, volumes_on
from skep.planner.explain.scheduler import Scheduler
from skep.planner.render.constraints import is_open


def drain_effects(
    node: Node,
    nodes: Sequence[Node],
    services: Sequence[Service],
    tasks: Sequence[Task],
    may_stay: Callable[[str], bool] = lambda volume: False,
    scheduled: Collection[str] = (),
) -> tuple[DrainEffectView, ...]:
    """Return the effects, those on data first, and otherwise by service. Nothing runs on a node that is down.

    `may_stay` says whether a named volume is disposable, or other nodes have its data too. `scheduled` names the
    services that have a schedule. The outage of a sandbox needs no force.
    """
    up = {n.id for n in nodes if n.state != "down"}
    running: defaultdict[str, list[Task]] = defaultdict(list)
    own: defaultdict[str, list[Task]] = defaultdict(list)
    for task in tasks:
        own[task.service_id].append(task)
        if task.runs and task.node_id in up:
            running[task.service_id].append(task)
    scheduler = Scheduler([n for n in nodes if n.id != node.id and is_open(n)], services, tasks, "other ")
    ordered = sorted(services, key=lambda s: s.name)
    effects = (_effect(node, s, running[s.id], scheduler, disturbs_others(s, own[s.id], node.id)) for s in ordered)
    starting = {
        task.service_id for task in tasks if task.desired_state in WANTED_STATES and node.id in up and is_open(node)
    }
    told = (
        _of_runs(effect, node, s, s.name in scheduled) or _with_data(effect, node, s, may_stay, s.id in starting)
        for effect, s in zip(effects, ordered, strict=True)
    )
    sandboxed = {service.name for service in services if SANDBOX_LABEL in service.labels}
    told = (
        replace(effect, needs_force=False, loses_files=False) if effect.service in sandboxed else effect
        for effect in told
    )
    return tuple(sorted((effect for effect in told if effect.replicas or effect.needs_force), key=_worst_first))


def _worst_first(effect: DrainEffectView) -> tuple[bool, bool]:
    """Sort key for effects. A start without the data is worse than a wait for it."""
    return not (effect.volumes and effect.effect != "stop"), not (effect.volumes and effect.needs_force)


def _of_runs(effect: DrainEffectView, node: Node, service: Service, is_scheduled: bool) -> DrainEffectView | None:
    """The effect on a run, or on the future runs of a service whose data is on the node. None for other services."""
    if RUN_LABEL in service.labels:
        detail = "the drain waits for this run to end; --force interrupts it"
        return replace(effect, effect="stop", detail=detail, needs_force=False)
    pinned = tuple(volume for volume in local_volumes(service.spec) if volume in volumes_on(node))
    if is_scheduled and pinned and is_open(node) and not (effect.replicas or is_global(service.spec)):
        detail = f"its scheduled runs would fail without volume {', '.join(pinned)} until the node is active again"
        return replace(effect, effect="stop", detail=detail, needs_force=True, volumes=pinned)
    return None


def _with_data(
    effect: DrainEffectView, node: Node, service: Service, may_stay: Callable[[str], bool], is_starting: bool
) -> DrainEffectView:
    """Put the consequence for the service's data before all others. A pinned one cannot start elsewhere either."""
    pinned = tuple(volume for volume in pins_of(service.spec) if volume in volumes_on(node))
    if not (effect.replicas or (pinned and is_starting)):
        return effect
    if pinned:
        detail = f"it would stop, and wait for volume {', '.join(pinned)} until the node is active again"
        return replace(effect, effect="stop", detail=detail, needs_force=True, volumes=pinned)
    volumes = _data_on_disk(service, may_stay)
    if not volumes:
        return effect
    if effect.effect == "stop":
        return replace(
            effect, detail=f"{effect.detail}, and its data stays on the node ({', '.join(volumes)})", volumes=volumes
        )
    empty = f"it would start empty elsewhere, and its data stays on the node ({', '.join(volumes)})"
    # A service with replicas on other nodes already works with a copy on each.
    has_only_copy = effect.replicas == effect.running
    return replace(effect, detail=f"{empty}; {effect.detail}", volumes=volumes, loses_files=has_only_copy)


def only_copies(
    leaving: Collection[str],
    nodes: Sequence[Node],
    services: Sequence[Service],
    tasks: Sequence[Task],
    may_stay: Callable[[str], bool],
) -> dict[str, dict[str, tuple[str, ...]]]:
    """By node ID and service, the host folders and volumes of the services that run only on the `leaving` nodes.

    Nothing runs on a node that is down, and the data of a sandbox does not count.
    """
    up = {node.id for node in nodes if node.state != "down"}
    homes: defaultdict[str, set[str]] = defaultdict(set)
    for task in tasks:
        if task.runs and task.node_id in up:
            homes[task.service_id].add(task.node_id)
    found: dict[str, dict[str, tuple[str, ...]]] = {}
    for service in sorted(services, key=lambda service: service.name):
        data = _data_on_disk(service, may_stay)
        if data and homes[service.id] <= {*leaving} and SANDBOX_LABEL not in service.labels:
            for node_id in homes[service.id]:
                found.setdefault(node_id, {})[service.name] = data
    return found


def _data_on_disk(service: Service, may_stay: Callable[[str], bool]) -> tuple[str, ...]:
    """Name the host folders and volumes that the service writes, and would miss on another node."""
    on_disk = (mount for mount in map(mount_of, written_mounts(service)) if is_on_disk(mount.driver, mount.options))
    own = (mount for mount in on_disk if _is_needed(mount, may_stay))
    return tuple(mount.source or f"the anonymous volume at {mount.target}" for mount in own)


def _is_needed(mount: Mount, may_stay: Callable[[str], bool]) -> bool:
    if mount.type == "bind":
        return not NO_DATA.fullmatch(mount.source)
    return not (mount.source and may_stay(mount.source))


def move_effects(move: DrainMove, services: Sequence[Service], tasks: Sequence[Task]) -> list[DrainEffectView]:
    """The effects on the services that a move stops. The user has asked for that outage."""
    running = Counter(task.service_id for task in tasks if task.runs)
    counts = {service.name: running[service.id] for service in services}
    detail = f"it stops for the last pass of the move, and starts on {move.target} with {', '.join(move.volumes)}"
    return [DrainEffectView(name, counts.get(name, 0), counts.get(name, 0), "replace", detail) for name in move.stops]


def transfer_effect(transfer: Reservation) -> DrainEffectView:
    """The effect on a transfer that needs the node."""
    noun = "stack" if transfer.stack else "volume"
    name = transfer.stack or transfer.volume
    wait = wait_command(noun, name, transfer.kind)
    detail = f"the {transfer.kind} of this {noun} would fail; wait for it with `{wait}`"
    return DrainEffectView(name, 0, 0, "stop", detail, needs_force=True)


def early_leavers(effects: Sequence[DrainEffectView], services: Sequence[Service]) -> set[str]:
    """Name the services whose replicas should be replaced before the drain itself, although they stop first.

    That keeps the outage of the others short: of those that wait for the node, and of a proxy, to whose host visitors
    may still come. Without such a service on the node, the result is empty.
    """
    public = {service.name for service in services if list_at(service.spec, "EndpointSpec", "Ports")}
    stopping = (effect for effect in effects if effect.effect == "stop" and effect.replicas)
    if not any(effect.needs_force or effect.service in public for effect in stopping):
        return set()
    return {effect.service for effect in effects if effect.effect == "replace" and not effect.volumes}


def losses(effects: Sequence[DrainEffectView], outages: Sequence[DrainEffectView] = ()) -> str:
    """Describe the effects that need --accept-loss, and that flag. Empty if none needs it.

    The `outages` need --force beside it.
    """
    losing = [effect for effect in effects if effect.loses_files]
    flags = suggest.accept_loss(*(effect.service for effect in losing if not effect.is_unseen))
    told = dict.fromkeys((*losing, *outages)) if flags else losing
    details = "; ".join(f"{effect.service}: {effect.detail}" for effect in told)
    if flags and outages:
        return f"{details}. To give the data up and accept the outage, repeat the command with `{flags} --force`"
    return f"{details}. To give the data up and go on, repeat the command with `{flags}`" if flags else details


def harm(effects: Sequence[DrainEffectView]) -> str:
    """Describe the effects that need --force, with all others that leave data behind. Empty if none needs it."""
    if not any(effect.needs_force for effect in effects):
        return ""
    harmful = (effect for effect in effects if effect.needs_force or (effect.volumes and effect.effect != "stop"))
    return "; ".join(f"{effect.service}: {effect.detail}" for effect in harmful)


def _effect(
    node: Node, service: Service, running: Sequence[Task], scheduler: Scheduler, stays: bool
) -> DrainEffectView:
    """The effect on a service's replicas, apart from its data.

    With `stays`, no update may move the replicas, so they stay until the drain stops them.
    """
    here = sum(task.node_id == node.id for task in running)
    stop = DrainEffectView(service.name, here, len(running), "stop", "", needs_force=bool(here))
    mode = object_at(service.spec, "Mode")
    if "Global" in mode:
        if here == len(running):
            return replace(stop, detail="this global service runs on no other node")
        return replace(stop, detail="this global service keeps running on the other nodes", needs_force=False)
    if "Replicated" not in mode or value_at(service.spec, "TaskTemplate", "RestartPolicy", "Condition") == "none":
        return replace(stop, detail="this job would be interrupted")
    # Replicas that are leaving another node need a place too, and can no longer come to this one.
    leaving = {node.id, *excluded_nodes(service.spec)}
    if obstacle := scheduler.place(service, {t.slot for t in running if t.node_id in leaving}):
        return replace(stop, detail=obstacle, needs_force=True)
    effect, detail, needs_force = _replacement(service, here, len(running), stays)
    return replace(stop, effect=effect, detail=detail, needs_force=needs_force and bool(here))


def _replacement(service: Service, here: int, running: int, stays: bool) -> tuple[str, str, bool]:
    """Return how replicas that fit elsewhere get there: the effect, its description, and whether it needs --force."""
    paced = should_move_first(service, here) and not stays
    if paced and not is_settled(service) and not is_updating(service):
        return "replace", "its last rollout is unfinished, so its replicas here would stop at once", True
    if paced and may_start_first(service):
        return "move", "each replica stops after its replacement has started", False
    if here == running and not paced:
        return "replace", "it would be down until a replacement has started", True
    wanted = number_at(service.spec, "Mode", "Replicated", "Replicas")
    if running < wanted and not is_updating(service):
        return "replace", f"only {running} of {wanted} replicas are running, and more would stop", True
    pace = "at the pace of a rollout" if paced else "at once"
    return "replace", f"replicas stop {pace}, then start elsewhere", False

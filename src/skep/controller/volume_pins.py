"""Stores on which node each local volume of a Swarm lives, and keeps the nodes' labels in step with that.

A *pin* is a label on the volume's node, and a constraint on that label in each service that mounts the volume
(`model/volumes/volumes.py`). Without it, Swarm could start a database on another node, with an empty volume.
`planner/volumes/` decides.

A workload's reconcile calls `Pins.plan`, which changes nothing, and then `Pins.carry_out`, before it sends the service.
Commands and transfers move a pin with `Pins.change`.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from skep.controller.clusters import service_pages
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.state.events import EventLog
from skep.controller.state.leader_store import LeaderStore
from skep.controller.state.sandboxes import production_of
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import policy_of
from skep.controller.state.stack_workloads import scaled_count, wanted_workloads
from skep.controller.state.volume_transfers import TransferRecords
from skep.model.backup_policy import BackupPolicy, StackPolicy
from skep.model.docker.engine import Node, Service, Volume
from skep.model.domains.held_requests import without_carriers
from skep.model.errors import (
    ConflictError,
    DeniedError,
    NotFoundError,
    NotReadyError,
    RejectedError,
    SkepError,
    UnavailableError,
)
from skep.model.json import JsonObject, value_at
from skep.model.restic.restic import HELPER_LABEL
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.stacks.paths import path_volumes
from skep.model.state import VolumeTrouble
from skep.model.swarm import service_stop
from skep.model.volumes.copy_marks import Mark, labels_with, marks_on
from skep.model.volumes.volumes import (
    CLOSED,
    PIN_LABEL,
    PINNED,
    Pin,
    VolumeSite,
    VolumeState,
    backup_policies,
    is_closed,
    is_local,
    is_on_disk,
    is_single,
    kept_volumes,
    local_volumes,
    pins_of,
    volumes_on,
    with_pins,
    with_volumes,
)
from skep.planner.render.service_spec import FINGERPRINT_LABEL, image_of
from skep.planner.volume_backups.members import members_of
from skep.planner.volume_backups.records import old_copies_by_node
from skep.planner.volume_backups.targets import spare_node
from skep.planner.volumes.changes import require_settled, survey_of
from skep.planner.volumes.first_use import NewVolume, held_pins, known_search, needs_search
from skep.planner.volumes.new_paths import (
    is_root,
    may_create,
    not_writable,
    possible_copies,
    unused_volumes,
    volume_labels,
)
from skep.planner.volumes.pins import (
    ServicePins,
    UnplacedVolume,
    VolumePresence,
    first_node,
    is_stranded,
    linked,
    pinned_by,
    service_pins,
    unmet_constraints,
)
from skep.planner.volumes.replicas import is_of_replicas, may_share_node, split_record
from skep.planner.volumes.sites import SwarmData, must_be_closed, pin_to, site_of, sites, successor
from skep.ports import Engine
from skep.service_updates import send_update
from skep.store.documents import decode, decode_pin, encode, pin_path, spec_of

_AWAY = (VolumeState.UNAVAILABLE, VolumeState.LOST, VolumeState.LEFT_BEHIND)
"""The states in which a problem advises a pin to another node."""

LOOK_S = 15.0
"""Time for a node's engine to list its volumes. It includes a login."""

PULL_S = 30.0
"""Time for a new volume's node to pull an image, which tells its user. The workload's reconcile waits meanwhile."""

TRIES = 5
"""Attempts at a change of labels that fails with a version conflict."""


@dataclass(frozen=True, slots=True)
class VolumeUser:
    """A workload whose volumes may need pins, on a Swarm that responds.

    service: the spec of its service, or empty while that may not be sent.
    fingerprint: that of the spec. Empty for a job or a release that was sent, whose service may never show it.
    is_asked_anew: a user has just deployed it. Only that sets a label, so an upgrade of skep changes nothing.
    was_deployed: the volumes that its earlier deploys have mounted.
    replaces_tasks: tells whether `service` gives the live service new containers.
    uid: that of its stored workload, if it has one.
    """

    spec: WorkloadSpec
    cluster: str
    manager: Engine
    service: JsonObject = field(repr=False)
    fingerprint: str
    is_asked_anew: bool
    was_deployed: Collection[str]
    replaces_tasks: Callable[[Service], bool] = lambda live: False
    uid: str = ""


@dataclass(frozen=True, slots=True)
class PinPlan:
    """A service's pins, and the changes that must be made before they are true.

    changes: each volume's next record, or None to release it.
    toggles: the volumes whose labels must be closed or opened, each with its node. A closed label lets no task start.
    unsearched: the new volumes whose repositories must be asked for backups first.
    unused: the volumes that a container is about to mount, perhaps for the first time.
    """

    pins: ServicePins
    changes: Mapping[str, Pin | None] = field(default_factory=dict)
    toggles: Sequence[tuple[str, Node]] = ()
    unsearched: Sequence[NewVolume] = ()
    unused: Sequence[str] = ()


class Pins:
    """Reads and changes the pins of all Swarms.

    shared: the clusters whose volumes lie on a shared file system, and so need no pins.
    engine_of: returns a node's own engine, if skep knows a way to it.
    machine_of: returns a node's member of a group, or "".
    search: starts to look for the backups of a new volume.
    listeners: are called after each change of a record.
    """

    def __init__(
        self,
        store: LeaderStore,
        catalog: SpecCatalog,
        clusters: ClusterRegistry,
        event_log: EventLog,
        engine_of: Callable[[str, Node], Awaitable[Engine | None]],
        machine_of: Callable[[str, str], Awaitable[str]],
        shared: Collection[str],
    ) -> None:
        self._store = store
        self._catalog = catalog
        self._clusters = clusters
        self._event_log = event_log
        self._engine_of = engine_of
        self._machine_of = machine_of
        self.shared = shared
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self.transfers = TransferRecords(store)
        self.search: Callable[[NewVolume], None] = lambda new: None
        self.listeners: list[Callable[[], None]] = []

    # --- Reading

    async def stored(self, cluster: str) -> dict[str, Pin]:
        """The cluster's records, by volume. This calls no engine."""
        pins = (decode_pin(entry.value) for entry in await self._store.list(pin_path(cluster)))
        return {pin.volume: pin for pin in pins}

    async def read(
        self, cluster: str, manager: Engine, volumes: Collection[str] | None = None, names: Collection[str] = ()
    ) -> SwarmData:
        """Read the Swarm and its stored pins, for `planner/volumes/sites.py`.

        With `volumes`, only the tasks of their services, and of the services `names`, are listed. restic's jobs are
        left out: they mount a volume also where it does not live.
        """
        listed = without_carriers(await manager.services())
        services = [service for service in listed if HELPER_LABEL not in service.labels]
        if volumes is None:
            tasks = await manager.tasks({})
        else:
            users = [
                service.id
                for service in services
                if service.name in names or {*local_volumes(service.spec)} & {*volumes}
            ]
            tasks = await manager.tasks({"service": users}) if users else ()
        return SwarmData(await manager.nodes(), services, tasks, await self.stored(cluster))

    async def sites(self, cluster: str, data: SwarmData) -> tuple[VolumeSite, ...]:
        """Where the volumes of a whole Swarm live."""
        specs = await self.declared(cluster)
        named = {mount.source for spec in specs for mount in spec.mounts if is_local(mount)}
        found = sites(data, disposable=named.difference(*map(kept_volumes, specs)))
        return tuple(site for site in found if cluster not in self.shared or site.volume in data.pins)

    async def declared(self, cluster: str) -> list[WorkloadSpec]:
        """The cluster's workloads with mounts, including services that their stack has yet to deploy."""
        return [spec for spec in await self.workloads(cluster) if spec.mounts]

    async def workloads(self, cluster: str) -> list[WorkloadSpec]:
        """Like `declared`, with the workloads that have no mounts. A scaled service has its present count."""
        documents = [document for document in await self._catalog.list() if not (document.removed or document.fault)]
        stored = {document.key.name: document for document in documents if document.key.kind is Kind.WORKLOAD}
        specs = {name: spec_of(document.spec) for name, document in stored.items()}
        for stack in (document for document in documents if document.key.kind is Kind.STACK):
            place = getattr(spec_of(stack.spec), "cluster", "") or cluster
            for spec in wanted_workloads(stack.spec, place).values():
                count = scaled_count(stack, stored.get(spec.name), spec)
                specs[spec.name] = replace(spec, count=count) if count else spec
        workloads = (spec for spec in specs.values() if isinstance(spec, WorkloadSpec))
        return [spec for spec in workloads if spec.cluster in ("", cluster)]

    async def may_stay(self, cluster: str, specs: Sequence[WorkloadSpec]) -> Callable[[str], bool]:
        """Return a test of whether a volume of these workloads is disposable, or other nodes have its data too."""
        remote = {pin.volume for pin in (await self.stored(cluster)).values() if pin.exempt == "remote"}
        disposable = {mount.source for spec in specs for mount in spec.mounts if mount.disposable}
        return lambda volume: cluster in self.shared or volume in remote or volume in disposable

    async def set_policies(self, cluster: str) -> dict[str, tuple[str, StackPolicy]]:
        """The stack and the policy of each declared volume that belongs to a set.

        `while_` is that for a copy of the volume's files, which a database with a dump must not write meanwhile.
        """
        stacks = {
            stack.key.name: policy for stack in await self._catalog.list(Kind.STACK) if (policy := policy_of(stack))
        }
        if not stacks:
            return {}
        specs = await self.declared(cluster)
        pins = await self.stored(cluster)
        return {
            member.volume: (stack, replace(policy, while_="stopped" if member.dumped_by else member.while_))
            for stack, policy in stacks.items()
            for member in members_of(stack, policy, specs, pins).members
        }

    async def policies(self, cluster: str, specs: Sequence[WorkloadSpec]) -> dict[str, BackupPolicy]:
        """By volume, its own policy in `specs`, or else that of its set."""
        of_sets = {volume: policy for volume, (_, policy) in (await self.set_policies(cluster)).items()}
        return {**of_sets, **backup_policies(specs)}

    async def look_for(self, cluster: str, volume: str, nodes: Sequence[Node]) -> VolumePresence:
        """Find out which nodes have the volume. This asks their own engines, since a manager sees only its own."""
        asked = [node for node in nodes if node.state != "down"]
        answers = await asyncio.gather(*(self.volumes_of(cluster, node) for node in asked))
        listed = {node.id: answer for node, answer in zip(asked, answers, strict=True) if isinstance(answer, dict)}
        return VolumePresence(
            has=frozenset(id for id, volumes in listed.items() if volume in volumes),
            lacks=frozenset(id for id, volumes in listed.items() if volume not in volumes),
            errors={
                node.id: answer
                for node, answer in zip(asked, answers, strict=True)
                if answer and isinstance(answer, str)
            },
            remote=any(_is_remote(volumes[volume]) for volumes in listed.values() if volume in volumes),
        )

    async def volumes_of(self, cluster: str, node: Node) -> dict[str, Volume] | str:
        """The node's volumes by name, or else the error. That is empty if skep knows no way to the node."""
        try:
            async with asyncio.timeout(LOOK_S):
                engine = await self._engine_of(cluster, node)
                return {volume.name: volume for volume in await engine.volumes({})} if engine else ""
        except (SkepError, TimeoutError) as error:
            return str(error) or f"no response within {LOOK_S:g} s"

    # --- Writing

    def lock(self, cluster: str) -> asyncio.Lock:
        """The lock of a cluster's pins. Hold it from `read` to the last `change`."""
        return self._locks[cluster]

    async def change(self, cluster: str, manager: Engine, volume: str, pin: Pin | None) -> None:
        """Give the pin's node the volume's label, and no other node. None releases the volume.

        Removing a label stops the volume's services on that node. The record is written last: after a crash in between,
        skep follows the new label, or restores the old one.
        """
        node_id = pin.node_id if pin and pin.labelled else ""
        # The new node comes last, so that two nodes never have the label at once.
        for node in sorted(await manager.nodes(), key=lambda candidate: candidate.id == node_id):
            if (volume in volumes_on(node)) != (node.id == node_id):
                await _relabel(manager, node, volume, is_pinned=node.id == node_id)
        await self._record(cluster, volume, pin)
        self._clusters.announce(cluster)

    async def _record(self, cluster: str, volume: str, pin: Pin | None) -> None:
        if pin is None:
            await self._store.delete(pin_path(cluster, volume), term=self._store.term)
        else:
            await self._store.put(
                pin_path(cluster, volume), encode(await self._with_machine(cluster, pin)), term=self._store.term
            )
        for listener in self.listeners:
            listener()

    async def _with_machine(self, cluster: str, pin: Pin) -> Pin:
        return replace(pin, machine=await self._machine_of(cluster, pin.node_id) or pin.machine)

    # --- A workload's reconcile

    async def plan(self, user: VolumeUser) -> PinPlan:
        """Find the workload's pins. Changes nothing. If the Swarm does not respond, the plan holds the workload."""
        if not any(map(is_local, user.spec.mounts)):
            return PinPlan(ServicePins())
        try:
            own = await self._read_own(user)
            if await self._has_work(user, own):
                plan = await self._decide(user, await self.read(user.cluster, user.manager))
            else:
                plan = await self._plan_after(user, own, {})
        except (UnavailableError, NotFoundError) as error:
            return PinPlan(ServicePins.unknown(self._kept(user), str(error)))
        starts = _is_deploy(user, own) and not _is_stopped(user) and not plan.pins.hold
        return replace(plan, unused=unused_volumes(user.spec, own)) if starts else plan

    async def carry_out(self, user: VolumeUser, plan: PinPlan) -> None:
        """Make the plan's changes. A new volume comes last, so that it never exists without its pin."""
        for node in {node.id: node for _, node in plan.toggles}.values():
            volumes = [volume for volume, labelled in plan.toggles if labelled.id == node.id]
            values = {volume: PINNED if is_closed(node, volume) else CLOSED for volume in volumes}
            with suppress(ConflictError):  # the node may have returned, so the next reconcile decides again
                labels = {**node.labels, **{PIN_LABEL + volume: value for volume, value in values.items()}}
                await user.manager.update_node(node.id, node.version, labels=labels)
        for new in plan.unsearched:
            self.search(new)
        if plan.changes:
            await self._change_all(user, plan)
        await self.create_volumes(user, plan.unused)

    async def create_volumes(self, user: VolumeUser, volumes: Collection[str]) -> None:
        """Create these volumes on their pinned nodes, writable for all, if that is needed and no node has them.

        Call it only just before a container starts. The lock keeps a restore from beginning meanwhile.
        """
        wanted = [volume for volume in self._kept(user) if volume in volumes]
        are_left = await asyncio.gather(*(self._is_left_to_docker(user, volume) for volume in wanted))
        for volume in (volume for volume, is_left in zip(wanted, are_left, strict=True) if not is_left):
            async with self.lock(user.cluster):
                nodes = await user.manager.nodes()
                home = _home_of(volume, nodes)
                if home and (cause := await self._create_volume(user, volume, home, nodes)):
                    key = Key(Kind.WORKLOAD, user.spec.name)
                    self._event_log.report(key, "VolumeNotWritable", not_writable(volume, home, cause))

    async def _is_left_to_docker(self, user: VolumeUser, volume: str) -> bool:
        """Whether it is a named volume that only root will write, or whose node is out of reach."""
        if volume in path_volumes(user.spec):
            return False
        home = _home_of(volume, await user.manager.nodes())
        if home is None:
            return True
        at_home = await self.look_for(user.cluster, volume, [home])
        if at_home.has:
            return False  # its creation may have been interrupted
        if not at_home.lacks or (engine := await self._engine_of(user.cluster, home)) is None:
            return True
        others = (spec for spec in await self.declared(user.cluster) if spec.name != user.spec.name)
        specs = (replace(user.spec, image=image_of(user.service)), *others)
        writers = (spec for spec in specs if volume in kept_volumes(spec, written=True))
        return all(await asyncio.gather(*(_starts_as_root(spec, engine, user.manager) for spec in writers)))

    async def _create_volume(self, user: VolumeUser, volume: str, home: Node, nodes: Sequence[Node]) -> str:
        """Create one volume on `home`, if it is new. Returns the reason why a new one is left to Docker, or ""."""
        at_home = await self.look_for(user.cluster, volume, [home])
        if not may_create(self.transfers.of(user.cluster, volume), at_home):
            return ""
        if at_home.lacks and (copies := possible_copies(nodes, await self.look_for(user.cluster, volume, nodes))):
            return copies
        if (engine := await self._engine_of(user.cluster, home)) is None:
            return "skep cannot reach its node's engine"
        try:
            await engine.data_volumes.create_writable(volume, volume_labels(user.service, volume))
        except (RejectedError, DeniedError) as error:
            return str(error)
        return ""

    async def _change_all(self, user: VolumeUser, plan: PinPlan) -> None:
        """Change the plan's pins. They are decided again under the lock, because services share volumes and nodes."""
        async with self.lock(user.cluster):
            data = await self.read(user.cluster, user.manager)
            again = await self._decide(user, data)
            for volume, pin in again.changes.items():
                await self._change_own(user, data, volume, pin)
        if again.pins.due != plan.pins.due or again.pins.hold != plan.pins.hold:
            raise NotReadyError("the pins of its volumes have just changed")

    async def _change_own(self, user: VolumeUser, data: SwarmData, volume: str, pin: Pin | None) -> None:
        """Make one change of a workload's plan. If no label has to be set or removed, this only writes the record."""
        node = data.node(pin.node_id) if pin else None
        sets_label = pin is not None and pin.labelled and node is not None and volume not in volumes_on(node)
        if not sets_label and pin is not None:
            await self._record(user.cluster, volume, pin)
            return
        await self.change(user.cluster, user.manager, volume, pin)
        told = f"is pinned to node {pin.node_name}" if pin else "needs no pin"
        self._event_log.say(
            Key(Kind.WORKLOAD, user.spec.name), "Pinned" if pin else "Unpinned", f"volume {volume} {told}"
        )

    def _kept(self, user: VolumeUser) -> tuple[str, ...]:
        """The workload's volumes that may get pins."""
        return () if user.cluster in self.shared else kept_volumes(user.spec)

    async def _read_own(self, user: VolumeUser) -> SwarmData:
        """Read the nodes, but only the workload's own service and pins.

        When many workloads are reconciled together, this shares the calls of their observation.
        """
        manager = user.manager
        name = user.spec.name
        live = (await service_pages.services_of(manager, name)).get(name)
        tasks = await service_pages.tasks_of(manager, live) if live else ()
        nodes = await (service_pages.nodes_of(manager, live) if live else manager.nodes())
        stored = [await self._store.get(pin_path(user.cluster, m.source)) for m in user.spec.mounts if is_local(m)]
        pins = (decode(Pin, entry.value) for entry in stored if entry)
        return SwarmData(nodes, [live] if live else [], tasks, {pin.volume: pin for pin in pins})

    async def _has_work(self, user: VolumeUser, own: SwarmData) -> bool:
        """Whether a record or label may have to change. Only then is the whole Swarm read."""
        kept = self._kept(user)
        if own.pins.keys() - set(kept) or _labels_to_toggle(own, kept):
            return True
        for site in (site_of(own, volume) for volume in kept):
            pin = site.pin and await self._with_machine(user.cluster, site.pin)
            is_labelled = site.node is not None and site.volume in volumes_on(site.node)
            wants_label = (pin is not None and pin.labelled and site.node is not None) or _is_deploy(user, own)
            if site.state is VolumeState.UNKNOWN and site.services and is_of_replicas(site.volume, [user.spec]):
                return True
            if pin != own.pins.get(site.volume) or (wants_label and not is_labelled) or successor(own, site):
                return True
        return False

    async def _decide(self, user: VolumeUser, data: SwarmData) -> PinPlan:
        """Plan the workload's pins from the whole Swarm. The first volume that must wait holds the workload."""
        specs = [user.spec, *(spec for spec in await self.declared(user.cluster) if spec.name != user.spec.name)]
        changes: dict[str, Pin | None] = dict.fromkeys(self._unneeded_pins(user, data, specs))
        held: list[NewVolume] = []
        # Volumes that have a node come first, since the new ones must join them there.
        for volume in sorted(self._kept(user), key=lambda name: site_of(data, name).pin is None):
            pin = await self._next_pin(user, _after(data, changes), volume, specs)
            if isinstance(pin, NewVolume):
                held.append(pin)
                continue
            if held:  # the others get no pin yet, and are only looked at so that one search serves all
                continue
            if isinstance(pin, VolumeTrouble):
                return PinPlan(ServicePins(self._kept(user), trouble=pin, hold=pin.cause), changes)
            pin = pin and await self._with_machine(user.cluster, pin)
            node = data.node(pin.node_id) if pin and pin.labelled else None
            if pin != data.pins.get(volume) or (node and volume not in volumes_on(node)):
                changes[volume] = pin
        if held:
            return replace(self._held_plan(user, held), changes=changes)
        return replace(await self._plan_after(user, data, changes), toggles=_labels_to_toggle(data, self._kept(user)))

    def _held_plan(self, user: VolumeUser, held: Sequence[NewVolume]) -> PinPlan:
        """The plan of a workload whose new volumes may have backups. Its status names the first."""
        known = [known_search(new, self.transfers.document(user.cluster, new.volume)) for new in held]
        unsearched = [new for new, search in zip(held, known, strict=True) if needs_search(search)]
        return PinPlan(held_pins(held[0], known[0], self._kept(user)), {}, unsearched=unsearched)

    def _unneeded_pins(self, user: VolumeUser, data: SwarmData, specs: Sequence[WorkloadSpec]) -> list[str]:
        """The workload's volumes that have become disposable. Their labels stay until no service depends on them."""
        needed = {volume for service in data.services for volume in pins_of(service.spec)}
        if user.cluster not in self.shared:
            needed.update(*map(kept_volumes, specs))
        return sorted({mount.source for mount in user.spec.mounts}.intersection(data.pins) - needed)

    async def _next_pin(
        self, user: VolumeUser, data: SwarmData, volume: str, specs: Sequence[WorkloadSpec]
    ) -> Pin | VolumeTrouble | NewVolume | None:
        """The record that a volume should have, or None for no record. Or else the reason why its service waits.

        That is a `VolumeTrouble` if no node can be chosen, and a `NewVolume` if its backups are unknown or unrestored.
        """
        is_deploy = _is_deploy(user, data) and any(volume in pinned_by(spec) for spec in specs)
        stored = data.pins.get(volume)
        if _awaits_label(site_of(data, volume)) and is_of_replicas(volume, specs):
            return await self._pin_of_replicas(user, data, volume, specs)
        if is_deploy and stored and stored.exempt == "split":
            data = _after(data, {volume: None})  # its writers may have come together since
        site = site_of(data, volume)
        pin = site.pin
        if pin is None:
            had_replicas = any(one.name == user.spec.name and not is_single(one.spec) for one in data.users(volume))
            if not is_deploy or site.state is VolumeState.LOST or (had_replicas and _is_stopped(user)):
                return None
            data = self._without_old_copies(user.cluster, data, volume)
            seen = await self.look_for(user.cluster, volume, data.nodes)
            found = await self._first_pin(user, data, volume, specs, seen)
            # An unknown node holds only a service that starts. Of several replicas, the one that stays shows the node.
            return None if isinstance(found, VolumeTrouble) and (had_replicas or _is_stopped(user)) else found
        if (node := successor(data, site)) and await self._has_kept_data(user.cluster, volume, node):
            # The machine has joined again as a new node. A service that seemed to stray to it has never left its data.
            if pin.strayed_to == node.hostname:
                pin = replace(pin, strayed_to="", strayed_by="")
            rejoined = pin_to(volume, node, labelled=pin.labelled)
            pin = replace(rejoined, strayed_to=pin.strayed_to, strayed_by=pin.strayed_by)
        elif site.node and not stored and not pin.labelled:
            is_remote = (await self.look_for(user.cluster, volume, [site.node])).remote
            pin = replace(pin, exempt="remote") if is_remote else pin
        return replace(pin, labelled=True) if is_deploy and not (pin.exempt or pin.strayed_to) else pin

    async def _pin_of_replicas(
        self, user: VolumeUser, data: SwarmData, volume: str, specs: Sequence[WorkloadSpec]
    ) -> Pin | VolumeTrouble | NewVolume | None:
        """Like `_next_pin`, for a volume without a label that only services with several replicas write.

        Replicas that exist are never held. Their label comes only with the constraint, which needs new containers.
        """
        known = site_of(data, volume).pin if volume in data.pins else None
        is_deploy = _is_deploy(user, data)
        writers = data.writers(volume)
        if not is_deploy and (known or not writers):
            return known
        data = self._without_old_copies(user.cluster, _after(data, {volume: None}), volume)
        seen = await self.look_for(user.cluster, volume, data.nodes)
        if not seen.remote and (len(seen.has) > 1 or await self._is_beside_copies(user.cluster, data, volume, specs)):
            return split_record(volume, data.nodes, seen.has)
        is_at_home = known is not None and not known.exempt and seen.has <= {known.node_id}
        found = known if known and is_at_home else await self._first_pin(user, data, volume, specs, seen)
        if isinstance(found, VolumeTrouble) and (writers or known):
            return split_record(volume, data.nodes, seen.has)
        if not isinstance(found, Pin):
            return found if is_deploy else None
        own = (service for service in writers if service.name == user.spec.name)
        is_replaced = is_deploy and any(_will_mount(user, live) or user.replaces_tasks(live) for live in own)
        gets_constraint = not writers or (is_replaced and await self._may_gather(user, data))
        return replace(found, labelled=gets_constraint and not found.exempt)

    async def _is_beside_copies(
        self, cluster: str, data: SwarmData, volume: str, specs: Sequence[WorkloadSpec]
    ) -> bool:
        """Whether a split volume that must share this one's node may still be on several."""
        for other in sorted(linked(volume, specs)[0] - {volume}):
            if site_of(data, other).state is VolumeState.SPLIT:
                seen = await self.look_for(cluster, other, data.nodes)
                if len(data.nodes) - len(seen.lacks) > 1:
                    return True
        return False

    async def _may_gather(self, user: VolumeUser, data: SwarmData) -> bool:
        """Whether the replicas may share a node, and all volumes that they mount so far are known to be only on one."""
        if not may_share_node(user.spec):
            return False
        live = (service for service in data.services if service.name == user.spec.name)
        mounted = {volume for service in live for volume in local_volumes(service.spec)}
        holders: set[str] = set()
        for volume in mounted.intersection(kept_volumes(user.spec, written=True)):
            nodes = self._without_old_copies(user.cluster, data, volume).nodes
            allowed = [node for node in nodes if not unmet_constraints(user.spec, node)]
            seen = await self.look_for(user.cluster, volume, nodes)
            if not seen.remote:
                holders.update(node.id for node in allowed if node.id not in seen.lacks)
        return len(holders) <= 1

    def _without_old_copies(self, cluster: str, data: SwarmData, volume: str) -> SwarmData:
        """The Swarm without the nodes that a move or restore has left with an old copy of the volume."""
        old = old_copies_by_node(self.transfers.document(cluster, volume), data.nodes)
        return replace(data, nodes=[node for node in data.nodes if node.id not in old])

    async def _has_kept_data(self, cluster: str, volume: str, node: Node) -> bool:
        """Whether a machine that has joined again has its data. A restore creates the volume before it is whole."""
        seen = await self.look_for(cluster, volume, [node])
        record = self.transfers.of(cluster, volume)
        is_target = self.transfers.target_id(cluster, volume) == node.id
        return bool(seen.has) and not is_target and all(copy.node_id != node.id for copy in record.old_copies)

    async def _first_pin(
        self, user: VolumeUser, data: SwarmData, volume: str, specs: Sequence[WorkloadSpec], seen: VolumePresence
    ) -> Pin | VolumeTrouble | NewVolume:
        """Choose the node of a volume without a pin. The results are as in `_next_pin`.

        A volume that would start empty first has its repository searched.
        """
        if seen.remote:
            node = next(node for node in data.nodes if node.id in seen.has)
            return replace(pin_to(volume, node, labelled=False), exempt="remote")
        volumes, sharers = linked(volume, specs)
        pins = [site_of(data, other).pin for other in volumes - {volume}]
        beside = {pin.node_id for pin in pins if pin and not pin.exempt}
        was_deployed = volume in user.was_deployed or bool(data.users(volume))
        found = first_node(UnplacedVolume(volume, user.service, sharers, beside, was_deployed, specs), data, seen)
        if not isinstance(found, Node):
            return found
        has_run = any(task.container_id for service in data.users(volume) for task in data.tasks_of(service))
        if not (seen.has or has_run) and (policy := await self._policy_to_search(user, volume, specs)):
            new = NewVolume(user.cluster, volume, policy.to, found, (await self._clusters.state(user.cluster)).id)
            search = known_search(new, self.transfers.document(user.cluster, volume))
            if search is None or search.blocks_service:
                return new
        is_new = found.id in seen.lacks and not (seen.has or was_deployed)
        return replace(pin_to(volume, found, labelled=True), new_for=user.uid if is_new else "")

    async def _policy_to_search(
        self, user: VolumeUser, volume: str, specs: Sequence[WorkloadSpec]
    ) -> BackupPolicy | None:
        """The policy whose repository may have a new volume's data. A sandbox always starts empty, so it has none."""
        if not (await production_of(self._catalog)).has(Kind.WORKLOAD, user.spec.name):
            return None
        return (await self.policies(user.cluster, specs)).get(volume)

    async def _spare_node(self, user: VolumeUser) -> str:
        """The node that the advice names for a restore of the workload's volumes. This reads the whole Swarm."""
        data = await self.read(user.cluster, user.manager)
        survey = survey_of(data, await self.declared(user.cluster), await self.sites(user.cluster, data))
        return spare_node(survey, user.spec)

    async def _plan_after(self, user: VolumeUser, data: SwarmData, changes: Mapping[str, Pin | None]) -> PinPlan:
        """The plan that makes these changes, with the pins and the status that the service has after them."""
        if user.cluster in self.shared:
            return PinPlan(ServicePins(), changes)
        data = _after(data, changes)
        live = next((service for service in data.services if service.name == user.spec.name), None)
        found = [site_of(data, volume) for volume in kept_volumes(user.spec)]
        spare = await self._spare_node(user) if any(map(is_stranded, found)) else ""
        group = {site.volume for site in found}
        if any(site.state in _AWAY for site in found):
            group |= linked(found[0].volume, await self.declared(user.cluster))[0]
        tasks = data.tasks_of(live) if live else ()
        pins = service_pins(user.spec, live, tasks, found, len(data.nodes), spare, sorted(group))
        lacks_constraint = live is not None and bool(pins.due) and not pins_of(live.spec)
        if lacks_constraint and user.spec.count > 1 and pinned_by(user.spec) and _is_deploy(user, data):
            pins = replace(pins, gathers=await self._may_gather(user, data))
        return PinPlan(pins, changes)


def _awaits_label(site: VolumeSite) -> bool:
    """Whether the volume has never had a label, and may still get one."""
    if site.pin is None:
        return site.state is not VolumeState.LOST
    return not (site.pin.labelled or site.pin.strayed_to or site.state is VolumeState.REMOTE)


def _home_of(volume: str, nodes: Sequence[Node]) -> Node | None:
    """The node with the volume's label."""
    return next((node for node in nodes if volume in volumes_on(node)), None)


async def _starts_as_root(spec: WorkloadSpec, home: Engine, manager: Engine) -> bool:
    """Whether the workload is known to start as root. If needed, this pulls its image on `home`, as its task would."""
    if spec.user:
        return is_root(spec.user)
    image = await home.image(spec.image) or await manager.image(spec.image)
    if image is None and await home.pull_image(spec.image, timeout_s=PULL_S):
        image = await home.image(spec.image)
    return image is not None and is_root(image.user)


def _labels_to_toggle(data: SwarmData, volumes: Collection[str]) -> list[tuple[str, Node]]:
    """The labels of these volumes that are open and must be closed, or the reverse."""
    labelled = ((volume, node) for node in data.nodes for volume in volumes_on(node) if volume in volumes)
    return [
        (volume, node) for volume, node in labelled if is_closed(node, volume) != must_be_closed(data, volume, node)
    ]


def _is_remote(volume: Volume) -> bool:
    """Whether the volume's data is not on its node's disk. A stack file does not say this of an external volume."""
    return not is_on_disk(volume.driver, volume.options.items())


def _is_stopped(user: VolumeUser) -> bool:
    return user.spec.mode == "replicated" and not user.spec.count


def _is_deploy(user: VolumeUser, data: SwarmData) -> bool:
    """Whether the workload's spec is about to reach its service."""
    live = next((service for service in data.services if service.name == user.spec.name), None)
    if live is None:
        is_outdated = True
    else:
        has_other_spec = user.fingerprint not in ("", live.labels.get(FINGERPRINT_LABEL))
        is_outdated = has_other_spec or _will_mount(user, live)
    return bool(user.service) and (is_outdated or user.is_asked_anew)


def _will_mount(user: VolumeUser, live: Service) -> bool:
    """Whether the service is about to start, or to get another volume. Its fingerprint need not show that."""
    starts = value_at(live.spec, "Mode", "Replicated", "Replicas") == 0 and not _is_stopped(user)
    if starts or service_stop.is_stopped(live.spec):
        return True
    return not {*kept_volumes(user.spec)} <= {*local_volumes(live.spec)}


def _after(data: SwarmData, changes: Mapping[str, Pin | None]) -> SwarmData:
    """The Swarm as it is once these changes are made."""
    labelled = [pin for pin in changes.values() if pin and pin.labelled]
    nodes = []
    for node in data.nodes:
        unchanged = {*volumes_on(node)} - changes.keys()
        nodes.append(with_volumes(node, unchanged | {pin.volume for pin in labelled if pin.node_id == node.id}))
    return replace(data, nodes=nodes, pins={name: pin for name, pin in {**data.pins, **changes}.items() if pin})


async def constrain(manager: Engine, service: Service, volumes: Sequence[str]) -> None:
    """Add the constraints of these volumes to a live service, with its stored registry login. A job is left alone."""
    for _ in range(TRIES):
        spec = with_pins(service.spec, volumes)
        try:
            if spec != service.spec:
                await send_update(manager, service, spec)
        except ConflictError:
            fresh = next((listed for listed in await manager.services() if listed.id == service.id), None)
            if fresh is None:
                return
            if fresh.update_state != service.update_state:
                require_settled(fresh)
            service = fresh
            continue
        return
    raise UnavailableError(f"service {service.name} changed {TRIES} times while it was being pinned. Try again")


async def _relabel(manager: Engine, node: Node, volume: str, *, is_pinned: bool) -> None:
    """Add the volume's pin label to the node, or remove it."""
    own = {volume} if is_pinned else set()
    await _set_labels(manager, node, lambda now: with_volumes(now, {*volumes_on(now)} - {volume} | own).labels)


async def change_mark(manager: Engine, node_id: str, volume: str, change: Callable[[Mark | None], Mark | None]) -> None:
    """Change the mark of a node's copy of a volume: the label that says what a restore or move has made of it.

    A node that has left the Swarm has none.
    """
    await change_marks(manager, node_id, {volume: change})


async def change_marks(
    manager: Engine, node_id: str, changes: Mapping[str, Callable[[Mark | None], Mark | None]]
) -> None:
    """Like `change_mark`, for several volumes in one update of the node. `changes` go by volume."""

    def changed_labels(node: Node) -> Mapping[str, str]:
        for volume, change in changes.items():
            node = replace(node, labels=labels_with(node, volume, change(marks_on(node).get(volume))))
        return node.labels

    for node in await manager.nodes({"id": [node_id]}):
        await _set_labels(manager, node, changed_labels)


async def _set_labels(manager: Engine, node: Node, labels_of: Callable[[Node], Mapping[str, str]]) -> None:
    """Give the node the labels that `labels_of` derives from it. After a version conflict, read it and try again."""
    for _ in range(TRIES):
        try:
            if (labels := labels_of(node)) != node.labels:
                await manager.update_node(node.id, node.version, labels=labels)
        except ConflictError:
            node = next((listed for listed in await manager.nodes() if listed.id == node.id), node)
            continue
        return
    raise UnavailableError(f"node {node.name} changed {TRIES} times while it was being labelled")

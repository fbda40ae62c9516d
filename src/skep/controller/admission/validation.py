"""Admission checks, run before a spec is stored.

`Validator` reports everything that plugins or Docker would reject, with file, line and path. `SafetyCheck` rejects
valid specs that would break a running Swarm or orphan machines. `ConflictCheck` rejects a name, address or port that
another object uses.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from skep.controller.clusters.machine_identity import GROUP_TAG
from skep.controller.clusters.registry import ClusterRegistry, Topology
from skep.controller.clusters.static import StaticClusters
from skep.controller.groups.machine_reach import MachineReach
from skep.controller.repository.specs import SpecCatalog
from skep.controller.repository.workload_index import name_term, port_terms
from skep.model.engine import ClusterKind
from skep.model.errors import (
    Fault,
    InvalidError,
    NotFoundError,
    NotReadyError,
    RefusedError,
    SkepError,
    UnavailableError,
)
from skep.model.machine import InstanceDescription
from skep.model.plan import ActionKind
from skep.model.spec import GroupSpec, Key, Kind, Spec, Updating, WorkloadSpec
from skep.model.state import Record, Role
from skep.planner.render.docker_limits import faults_on
from skep.ports import ChecksGroupConflicts, ChecksLogicalIds, HoldsAddresses, Joins, LendsHosts, Plugins, can
from skep.specs.canonical import to_json
from skep.specs.endpoints import is_address
from skep.specs.hidden_values import HiddenValues
from skep.specs.parse import ParsedSpec
from skep.store.documents import SpecDocument, is_unknown, spec_of

# --- Swarm membership

SWARM_TAG = "swarm-id"
"""Tag with the ID of the Swarm that a machine joins. The first manager has none (infrakit-compat.md 4.1)."""


@dataclass(frozen=True, slots=True)
class SwarmMove:
    """The known Swarms, and a worker group's cluster before and after a change.

    ids: Swarm ID by cluster name; empty if the Swarm is not formed.
    unheard: static clusters that have not responded yet.
    before, after: empty if the group joins none of these clusters, or its cluster is unknown.
    """

    ids: Mapping[str, str]
    unheard: Sequence[str]
    before: str
    after: str

    def left(self, machines: Sequence[InstanceDescription]) -> frozenset[str]:
        """Return the IDs of the Swarms that these machines would have to leave."""
        joined = {machine.tags.get(SWARM_TAG, "") for machine in machines}
        return frozenset(joined - {"", self.ids.get(self.after, "")})

    def unsure(self, machines: Sequence[InstanceDescription]) -> bool:
        """Whether any of the machines lacks the Swarm tag."""
        return any(SWARM_TAG not in machine.tags for machine in machines)

    def names(self, swarms: frozenset[str]) -> Sequence[str]:
        """Return the cluster names of those Swarms that still exist."""
        return sorted(name for name, id in self.ids.items() if id in swarms)

    @property
    def leaves(self) -> str:
        """The cluster that the group leaves according to its specs. Used for unlisted and untagged machines."""
        id = self.ids.get(self.before, "")
        return self.before if id and id != self.ids.get(self.after, "") else ""


class SwarmLookup:
    """Looks up the Swarm ID of every cluster, probing static clusters if due."""

    def __init__(
        self, catalog: SpecCatalog, topology: Topology, clusters: ClusterRegistry, static: StaticClusters
    ) -> None:
        self._catalog, self._topology, self._clusters, self._static = catalog, topology, clusters, static

    async def homes(self, old: GroupSpec, new: GroupSpec) -> SwarmMove:
        documents = await self._catalog.list()
        names = self._topology.names(documents)
        ids = dict(zip(names, await asyncio.gather(*(self._id(name) for name in names)), strict=True))
        before, after = (self._topology.place_of(spec, documents) for spec in (old, new))
        return SwarmMove(
            {name: id for name, id in ids.items() if id is not None},
            [name for name, id in ids.items() if id is None],
            before.cluster if before.role is Role.WORKER else "",
            after.cluster if after.role is Role.WORKER else "",
        )

    async def _id(self, name: str) -> str | None:
        try:
            return (await self._clusters.state(name)).id
        except NotReadyError:
            is_unheard = self._static.has(name) and self._static.known(name).kind is ClusterKind.UNKNOWN
            return None if is_unheard else ""


# --- Existing machines

ReadRecord = Callable[[Key], Awaitable[Record]]
"""Reads a key's record. Raises UnavailableError during startup."""


Elsewhere = Callable[[GroupSpec], Awaitable[str]]
"""Says on which other server a group lives, or returns ""."""


async def _here(spec: GroupSpec) -> str:
    return ""


@dataclass(frozen=True, slots=True)
class PreviousSpec:
    """A group's previous spec. If the group was `freed`, a new spec takes its machines back."""

    document: SpecDocument
    spec: GroupSpec
    freed: bool


@dataclass(frozen=True, slots=True)
class ExistingMachines:
    """A group's machines. `making`: some are being created and may be unlisted. `silent`: the listing's error."""

    listed: Sequence[InstanceDescription] = ()
    making: bool = False
    silent: str = ""

    @property
    def any(self) -> bool:
        """Whether any machines may exist."""
        return bool(self.listed or self.making or self.silent)


class MachineLookup:
    """Finds a group's previous spec, and lists its machines through that spec's plugin."""

    def __init__(self, catalog: SpecCatalog, plugins: Plugins, record: ReadRecord, elsewhere: Elsewhere) -> None:
        self._catalog, self._plugins, self._record, self._elsewhere = catalog, plugins, record, elsewhere

    async def before(self, key: Key) -> PreviousSpec | None:
        """Return the previous spec, or None if no usable one is stored."""
        document = await self._catalog.get(key)
        freed = document is None
        document = document or await self._catalog.before(key)
        if document is not None and is_unknown(document):
            return None
        spec = spec_of(document.spec) if document is not None else None
        return PreviousSpec(document, spec, freed) if document is not None and isinstance(spec, GroupSpec) else None

    async def present(self, before: PreviousSpec) -> ExistingMachines:
        """List the machines. Pending creations of a freed group are ignored."""
        making = not before.freed and await self._is_making(before.spec.key)
        if why := await self._elsewhere(before.spec):
            return ExistingMachines(making=making, silent=why)
        try:
            plugin = self._plugins.instance(before.spec.instance.plugin)
            return ExistingMachines(await plugin.describe({GROUP_TAG: before.spec.id}), making)
        except SkepError as error:
            return ExistingMachines(making=making, silent=str(error))

    async def _is_making(self, key: Key) -> bool:
        entries = (await self._record(key)).ledger.entries
        return any(entry.kind is ActionKind.CREATE for entry in entries)


# --- Orphaned machines


class OrphanCheck:
    """Rejects specs that would orphan machines. Lists machines only if the plugin or Swarm membership changes."""

    def __init__(self, lookout: MachineLookup, finder: SwarmLookup, topology: Topology, plugins: Plugins) -> None:
        self._lookout, self._finder, self._topology, self._plugins = lookout, finder, topology, plugins

    async def refusals(self, spec: GroupSpec, before: PreviousSpec) -> list[str]:
        """Return the reasons why `spec` must not replace the previous spec."""
        is_moved, leaves = self._is_moved(spec, before.spec), self._leaves(spec, before.spec)
        if is_moved:
            return _paused(before) or _plugin_change(spec, before, await self._lookout.present(before))
        return await self._of_swarm(spec, before) if leaves else []

    async def _of_swarm(self, spec: GroupSpec, before: PreviousSpec) -> list[str]:
        homes = await self._finder.homes(before.spec, spec)
        if homes.leaves and (why := _paused(before)):
            return why
        present = await self._lookout.present(before)
        return _undrained(before, present, homes, self._hosted(before.spec)) if present.any else []

    def _leaves(self, spec: GroupSpec, old: GroupSpec) -> bool:
        """Whether workers may have to leave their Swarm. Managers are checked separately."""
        membership = self._topology.membership(old)
        if membership is None or membership.role is not Role.WORKER:
            return False
        return spec.flavor.plugin != old.flavor.plugin or membership != self._topology.membership(spec)

    def _hosted(self, old: GroupSpec) -> bool:
        membership = self._topology.membership(old)
        return membership is not None and membership.elsewhere

    def _is_moved(self, spec: GroupSpec, old: GroupSpec) -> bool:
        """Whether the instance plugin changes. Plugin names may be written with or without their prefix."""
        if spec.instance.plugin == old.instance.plugin:
            return False
        try:
            return self._plugins.instance(spec.instance.plugin) is not self._plugins.instance(old.instance.plugin)
        except NotFoundError:
            return True


def _paused(before: PreviousSpec) -> list[str]:
    """Reject moving a paused group, even an empty one: it still creates machines from an older spec."""
    pause = before.document.paused
    if pause is None or pause.automatic or before.document.removed:
        return []
    then = "Apply its previous spec and resume it first" if before.freed else "Resume it first"
    return [f"cannot change the instance plugin or cluster of group {before.spec.id} while it is paused. {then}"]


def _plugin_change(spec: GroupSpec, before: PreviousSpec, present: ExistingMachines) -> list[str]:
    """Reject a plugin change while the old plugin may have machines. A freed group passes if listing fails."""
    group, old, new = spec.id, before.spec.instance.plugin, spec.instance.plugin
    if present.silent and not before.freed:
        return [
            f"group {group} may have machines of plugin {old}, which {new} cannot manage. Listing them failed: "
            f"{present.silent}. Check that {old} is running, or free the group to leave its machines unmanaged"
        ]
    if present.listed:
        there = f"has {len(present.listed)} machines of plugin {old}"
    elif present.making:
        there = f"is creating machines with plugin {old}"
    else:
        return []
    return [
        f"group {group} {there}, which {new} cannot manage. {_removal_advice(before)}, or give the new group another ID"
    ]


def _undrained(before: PreviousSpec, present: ExistingMachines, homes: SwarmMove, hosted: bool) -> list[str]:
    """Reject moving workers to another Swarm: they would count as not joined, and be destroyed without a drain.

    Allowed if their cluster is gone, since no drain is possible. `hosted`: their Swarm is not one of skep's clusters.
    """
    left = homes.left(present.listed)
    names = homes.names(left)
    if names:
        there = f"in cluster {names[0]}"
    elif homes.leaves and (present.making or present.silent or homes.unsure(present.listed)):
        there = f"that may be in cluster {homes.leaves}" + (f" ({present.silent})" if present.silent else "")
    elif left and hosted:
        there = "in the Swarm of its Host"
    elif left and homes.unheard:
        there = f"that may be in cluster {homes.unheard[0]}, which is unreachable"
    else:
        return []
    return [
        f"group {before.spec.id} has machines {there}. This spec would destroy them without a drain and leave their "
        f"nodes in the Swarm. {_removal_advice(before)}, or give the new group another ID"
    ]


def _removal_advice(before: PreviousSpec) -> str:
    """Advise how to remove the old machines safely."""
    if before.freed:
        return "Apply the spec that the group had before it was freed and delete it"
    if before.document.removed:
        return "Wait until the group is deleted"
    return "Delete the group first" if before.spec.allocation.logical_ids else "Scale the group to 0 or delete it first"


# --- Swarm safety

_OTHER_NAME = "Give the group another ID, or rename the cluster in the settings"

_ROLL_OF_ONE = (
    "this spec would replace its machine, which would destroy the Swarm. Keep the current properties, or scale to 3 "
    "logical IDs before you change them"
)
"""The only manager cannot be replaced (N4, N7)."""

_ROLL_TO_ONE = (
    "this spec would replace its machine, which would destroy the Swarm. Keep the current properties, or change them "
    "first and scale down afterwards (3 managers need Updating.MaxUnavailable: 1)"
)
"""Rejected up front. Otherwise the other managers would be removed before the rollout is refused."""


class SafetyCheck:
    """Rejects specs that would break a Swarm or orphan machines. Used by apply, commit, rollback and plan."""

    def __init__(
        self,
        catalog: SpecCatalog,
        topology: Topology,
        plugins: Plugins,
        clusters: ClusterRegistry,
        static: StaticClusters,
        record: ReadRecord,
        elsewhere: Elsewhere = _here,
        reach: MachineReach | None = None,
    ) -> None:
        self._reach = reach
        self._topology, self._clusters, self._static = topology, clusters, static
        self._lookout = MachineLookup(catalog, plugins, record, elsewhere)
        finder = SwarmLookup(catalog, topology, clusters, static)
        self._left_behind = OrphanCheck(self._lookout, finder, topology, plugins)

    async def refuse(self, specs: Sequence[Spec]) -> None:
        """Raise RefusedError with one line for each reason."""
        refusals = []
        for spec in specs:
            if isinstance(spec, GroupSpec):
                refusals += await self._of_group(spec) or await self._unreachable(spec)
        if refusals:
            raise RefusedError("\n".join(refusals))

    async def _unreachable(self, spec: GroupSpec) -> list[str]:
        why = await self._reach.why_no_way(spec, self._topology.place_of(spec, ())) if self._reach else ""
        return [why] if why else []

    async def _of_group(self, spec: GroupSpec) -> list[str]:
        before = await self._lookout.before(spec.key)
        if before is not None and self._topology.lender(before.spec):
            return [] if before.freed else self._of_hosts(spec, before)
        refusals = [] if self._topology.lender(spec) else self._name_taken(spec)
        if before is not None and self._topology.role(before.spec) is Role.MANAGER:
            refusals += await self._of_managers(spec, before)
        if before is not None:
            refusals += await self._left_behind.refusals(spec, before)
        return refusals

    def _of_hosts(self, spec: GroupSpec, before: PreviousSpec) -> list[str]:
        """Check a change to a group of hosts. Nothing replaces a host, so the group keeps its kind."""
        old, new = self._topology.membership(before.spec), self._topology.membership(spec)
        home = self._clusters.joined_by(spec.id) or (new.cluster if new else "")
        if before.document.removed:
            return [f"group {spec.id} is being deleted. Apply the spec again when the deletion is complete"]
        if old and old.role is Role.MANAGER:
            refusals = self._of_kind(spec, before.spec) or self._of_ids(spec, before.spec)
        elif old and new and (new.role is not old.role or new.cluster not in ("", old.cluster or home)):
            refusals = [
                f"cannot change the Type or Cluster of group {spec.id}. To promote a host, move its address to the "
                "managers' group. To move hosts to another cluster, delete the group first"
            ]
        else:
            refusals = []
        if not refusals and self._topology.lender(spec) is None:
            return [f"group {spec.id} holds hosts, which {spec.instance.plugin} cannot manage. Delete or free it first"]
        return refusals

    def _name_taken(self, spec: GroupSpec) -> list[str]:
        """Reject managers for a static cluster: skep neither initialises it nor adds managers to it."""
        membership = self._topology.membership(spec)
        cluster = (membership.cluster or spec.id) if membership and membership.role is Role.MANAGER else ""
        if not self._static.defines(cluster):
            return []
        return [f"group {spec.id} would form cluster {cluster}, which the settings already define. {_OTHER_NAME}"]

    async def _of_managers(self, spec: GroupSpec, before: PreviousSpec) -> list[str]:
        """Check a change to a manager group. A freed group is protected while its machines exist."""
        if before.document.removed and not before.freed:
            return [_being_deleted(spec)]
        refusals = (
            self._of_kind(spec, before.spec) or self._of_ids(spec, before.spec) or await self._of_roll(spec, before)
        )
        if not refusals or not before.freed:
            return refusals
        return refusals if (await self._lookout.present(before)).any else []

    def _of_kind(self, spec: GroupSpec, old: GroupSpec) -> list[str]:
        """Reject a change of role or cluster. In an unformed cluster, all managers would be replaced at once."""
        founded, wanted = self._topology.membership(old), self._topology.membership(spec)
        if founded is None or wanted is None or wanted.role is not Role.MANAGER:
            return [f"group {spec.id} holds the managers of a Swarm: its flavor can't be changed to another kind"]
        cluster = founded.cluster or old.id
        if (cluster, founded.elsewhere) == (wanted.cluster or spec.id, wanted.elsewhere):
            return []
        return [
            f"group {spec.id} holds the managers of cluster {cluster}. Moving them to another cluster would destroy "
            "the Swarm. Create a separate group for the other cluster"
        ]

    def _of_ids(self, spec: GroupSpec, old: GroupSpec) -> list[str]:
        """Reject removing the only manager, or scaling down to one manager that does not exist yet."""
        before, after = old.allocation.logical_ids, spec.allocation.logical_ids
        if len(before) == 1 and before[0] not in after:
            return [f"group {spec.id} has one manager, {before[0]}: removing it would destroy the Swarm"]
        if len(after) == 1 and after[0] not in before:
            return [
                f"cannot reduce group {spec.id} to the new manager {after[0]} alone. Keep one existing manager "
                f"({', '.join(before)}), or add {after[0]} first and scale down afterwards"
            ]
        return []

    async def _of_roll(self, spec: GroupSpec, before: PreviousSpec) -> list[str]:
        """Reject replacing the machine of the only manager, or of the only one that would remain."""
        if before.spec.allocation.count == 1:
            is_other = self._topology.needs_new_machines(before.spec, spec)
            told = f"group {spec.id} has one manager, and {_ROLL_OF_ONE}"
        else:
            is_other = spec.allocation.count == 1
            told = f"group {spec.id} would be left with one manager, and {_ROLL_TO_ONE}"
        return [told] if is_other and not await self._is_made(spec, before) else []

    async def _is_made(self, spec: GroupSpec, before: PreviousSpec) -> bool:
        """Whether the remaining machine already matches `spec`. If it is not listed, compare the specs instead."""
        kept = set(before.spec.allocation.logical_ids) & set(spec.allocation.logical_ids)
        listed = (await self._lookout.present(before)).listed
        staying = [machine for machine in listed if not kept or machine.logical_id in kept]
        if not staying:
            return not self._topology.needs_new_machines(before.spec, spec)
        return any(self._topology.is_current(machine, spec, before.document) for machine in staying)


def _being_deleted(spec: GroupSpec) -> str:
    """Managers of a deleted cluster are removed without regard to quorum, so it may already be lost (N16)."""
    return f"group {spec.id} and its Swarm are being deleted. Apply the spec again when the deletion is complete"


# --- Validation


class ClusterKinds:
    """Finds the kind of each workload's cluster, from the stored specs and those being applied."""

    def __init__(self, catalog: SpecCatalog, topology: Topology, static: StaticClusters) -> None:
        self._catalog, self._topology, self._static = catalog, topology, static

    async def kinds(self, specs: Sequence[Spec]) -> Mapping[Key, ClusterKind]:
        """Return the cluster kind of each workload in `specs`, or UNKNOWN if it cannot be determined yet."""
        if all(spec.key.kind is Kind.GROUP for spec in specs):
            return {}
        groups = {d.key: d for d in await self._catalog.list(Kind.GROUP)}
        sent = {s.key: SpecDocument(s.key, "", 0, False, to_json(s), ()) for s in specs}
        documents = tuple({**groups, **sent}.values())
        formed = self._topology.formed(documents)
        places = [p for p in self._topology.places(documents) if p.key.kind is Kind.WORKLOAD]
        return {p.key: await self._kind(p.cluster, formed) for p in places}

    async def _kind(self, cluster: str, formed: frozenset[str]) -> ClusterKind:
        if not self._static.has(cluster):
            return ClusterKind.SWARM if cluster in formed else ClusterKind.UNKNOWN
        known = self._static.known(cluster).kind
        return (await self._static.sight(cluster)).kind if known is ClusterKind.UNKNOWN else known


class Validator:
    """Validates groups with their plugins, and workloads against Docker's limits."""

    def __init__(
        self, plugins: Plugins, destinations: ClusterKinds | None = None, elsewhere: Elsewhere = _here
    ) -> None:
        """Without `destinations`, only the limits common to all cluster kinds are checked."""
        self._plugins, self._destinations, self._elsewhere = plugins, destinations, elsewhere

    async def check(self, parsed: Sequence[ParsedSpec], before: Sequence[Fault] = ()) -> None:
        """Raise InvalidError with the faults in `before` and those of all specs. A missing plugin is a fault."""
        faults: list[Fault] = []
        kinds = await self._destinations.kinds([one.spec for one in parsed]) if self._destinations else {}
        for one in parsed:
            if isinstance(one.spec, GroupSpec):
                faults += await self._group(one, one.spec)
            elif isinstance(one.spec, WorkloadSpec):
                refused = faults_on(kinds.get(one.spec.key, ClusterKind.UNKNOWN), one.spec)
                faults += [self._placed(one, fault) for fault in refused]
            # Large properties are slow to validate, so yield between specs.
            await asyncio.sleep(0)
        if before or faults:
            raise InvalidError([*before, *faults])

    async def _group(self, parsed: ParsedSpec, spec: GroupSpec) -> list[Fault]:
        """Validate with the flavor, then with the instance plugin, even if the first fails (infrakit-compat.md 1.3)."""
        faults = [
            *await self._ask(parsed, "Properties.Flavor", self._flavor(spec)),
            *await self._ask(parsed, "Properties.Instance", self._instance(spec)),
        ]
        if self._has_hosts(spec):
            faults += [self._placed(parsed, fault) for fault in _host_group_faults(spec)]
        if faults and (why := await self._elsewhere(spec)):
            faults.append(self._placed(parsed, Fault(f"the leader checked this with its own plugins, but {why}", "ID")))
        return faults

    async def _flavor(self, spec: GroupSpec) -> None:
        flavor = self._plugins.flavor(spec.flavor.plugin)
        if not self._has_hosts(spec):
            await flavor.validate(spec.flavor.properties, spec.allocation)
            return
        membership = flavor.membership(spec.flavor.properties) if can(flavor, Joins) else None
        if membership is None:
            raise NotFoundError(f"{spec.instance.plugin} works only with flavor-swarm")
        faults = [Fault(_NOT_FOR_HOSTS, name) for name in membership.init_fields]
        if membership.role is Role.MANAGER and not spec.allocation.count:
            faults.append(Fault("a Swarm needs a manager: list at least one address in LogicalIDs", "Allocation"))
        if faults:
            raise InvalidError(faults)

    def _has_hosts(self, spec: GroupSpec) -> bool:
        try:
            return can(self._plugins.instance(spec.instance.plugin), LendsHosts)
        except NotFoundError:
            return False

    async def _instance(self, spec: GroupSpec) -> None:
        plugin = self._plugins.instance(spec.instance.plugin)
        await plugin.validate(spec.instance.properties)
        if spec.allocation.logical_ids and can(plugin, ChecksLogicalIds):
            await plugin.check_ids(spec.instance.properties, spec.allocation.logical_ids)

    async def _ask(self, parsed: ParsedSpec, path: str, answer: Awaitable[None]) -> list[Fault]:
        hidden = HiddenValues.of(parsed.spec).named_secret
        try:
            with hidden.removed_from_errors():
                await answer
        except NotFoundError as error:
            return [self._placed(parsed, Fault(str(error), f"{path}.Plugin"))]
        except InvalidError as error:
            faults = (Fault(hidden.removed_from(fault.message), fault.path) for fault in error.faults)
            return [self._placed(parsed, _below(path, fault)) for fault in faults]
        return []

    def _placed(self, parsed: ParsedSpec, fault: Fault) -> Fault:
        return Fault(fault.message, fault.path, parsed.file, parsed.line_of(fault.path))


_NOT_FOR_HOSTS = "has no effect on hosts: use flavor-swarm with only Type, Cluster and NodeLabels"


def _host_group_faults(spec: GroupSpec) -> Iterator[Fault]:
    if spec.allocation.size:
        yield Fault("skep cannot create hosts: list their addresses in LogicalIDs", "Properties.Allocation.Size")
    if spec.images:
        yield Fault("skep copies no images to hosts: push them to a registry", "Properties.Images")
    if spec.updating != Updating():
        yield Fault("has no effect, because skep never replaces a host", "Properties.Updating")


def _below(path: str, fault: Fault) -> Fault:
    """Make the path of a plugin's fault absolute. `Allocation` is relative to the group, not to the plugin."""
    if fault.path.startswith("Allocation"):
        return Fault(fault.message, f"Properties.{fault.path}")
    return Fault(fault.message, ".".join(p for p in (path, "Properties", fault.path) if p))


# --- Conflicts with other objects


class ConflictCheck:
    """Compares new specs with stored ones. Ignores existing conflicts and objects that are being deleted."""

    def __init__(self, catalog: SpecCatalog, topology: Topology, plugins: Plugins, static: StaticClusters) -> None:
        self._catalog, self._topology, self._plugins, self._static = catalog, topology, plugins, static

    async def refuse(self, specs: Sequence[Spec]) -> None:
        """Raise RefusedError with one line for each conflict."""
        stored = [document for document in await self._catalog.list(Kind.GROUP) if not document.removed]
        workloads = [spec for spec in specs if isinstance(spec, WorkloadSpec)]
        if any(map(self._may_be_swarm, self._clusters(specs, stored).values())):
            terms = [term for spec in workloads for term in (name_term(spec.name), *port_terms(spec))]
            stored += [document for document in await self._catalog.workloads_with(terms) if not document.removed]
        groups = [spec for spec in specs if isinstance(spec, GroupSpec)]
        conflicts = [
            *self._of_groups(groups, stored),
            *await self._of_machines(groups, stored),
            *await self._of_workloads(workloads, specs, stored),
            *await self._of_ports(workloads, specs, stored),
        ]
        if conflicts:
            raise RefusedError("\n".join(conflicts))

    def _may_be_swarm(self, cluster: str) -> bool:
        """Workloads conflict only on a Swarm."""
        is_static = self._static.has(cluster)
        return not is_static or self._static.known(cluster).kind not in (ClusterKind.ENGINE, ClusterKind.CLASSIC)

    def _of_groups(self, specs: Sequence[GroupSpec], stored: Sequence[SpecDocument]) -> Iterator[str]:
        if not specs:
            return
        before = {spec.key: spec for spec in _groups(stored)}
        applied = {spec.key for spec in specs}
        there = {key: spec for key, spec in before.items() if key not in applied}
        for spec in sorted(specs, key=lambda one: one.key not in before):
            for other in there.values():
                why = self._group_conflict(spec, other)
                if why and not self._already_conflict(before, spec.key, other.key):
                    yield f"group {spec.id} conflicts with group {other.id}: {why}"
            there[spec.key] = spec

    async def _of_machines(self, specs: Sequence[GroupSpec], stored: Sequence[SpecDocument]) -> list[str]:
        """Check addresses that no spec lists: their group has a Size, was freed, or belongs to a lost state."""
        if not specs:
            return []
        before = {spec.id: spec.allocation for spec in _groups(stored)}
        after = before | {spec.id: spec.allocation for spec in specs}
        # These groups give up every address that their specs do not name.
        yielding = {id for id, allocation in after.items() if allocation.logical_ids or not allocation.count}
        yielding |= {d.key.name for d in await self._catalog.list(Kind.GROUP) if d.removed}
        conflicts = []
        for spec in specs:
            known = set(before[spec.id].logical_ids if spec.id in before else ())
            new = [id for id in spec.allocation.logical_ids if id not in known and is_address(id)]
            holders = await self._holders(spec) if new else {}
            conflicts += [
                f"group {spec.id} cannot use the address {address}: a machine of group {holders[address]} has it. Use "
                f"the ID {holders[address]} to update that group, or choose other LogicalIDs"
                for address in new
                if address in holders and holders[address] not in yielding
            ]
        return conflicts

    async def _holders(self, spec: GroupSpec) -> Mapping[str, str]:
        """The group of each address in use; empty if the plugin can't tell."""
        try:
            plugin = self._plugins.instance(spec.instance.plugin)
            return await plugin.addresses(spec.instance.properties) if can(plugin, HoldsAddresses) else {}
        except (NotFoundError, InvalidError, UnavailableError):
            return {}

    def _already_conflict(self, before: Mapping[Key, GroupSpec], one: Key, other: Key) -> bool:
        """Whether both are stored and clash already."""
        return one in before and other in before and bool(self._group_conflict(before[one], before[other]))

    def _group_conflict(self, one: GroupSpec, other: GroupSpec) -> str:
        if one.id.casefold() == other.id.casefold():
            return f"their IDs differ only in case. Use the ID {other.id} to update that group, or choose another ID"
        if self._are_managers_of_one_swarm(one, other):
            return f"both hold the managers of one cluster. List all hosts in group {other.id}, or set another Cluster"
        if not self._is_same_plugin(one, other):
            return ""
        taken = {*one.allocation.logical_ids} & {*other.allocation.logical_ids}
        addresses = sorted(filter(is_address, taken))
        if plugin := self._topology.lender(one):
            return self._shared_hosts(plugin, one, other, addresses)
        if not addresses:
            return self._clash(one, other)
        return (
            f"both use the addresses {', '.join(addresses)}. Use the ID {other.id} to update that group, or choose "
            "other LogicalIDs"
        )

    def _are_managers_of_one_swarm(self, one: GroupSpec, other: GroupSpec) -> bool:
        if not (self._topology.lender(one) or self._topology.lender(other)):
            return False
        first, second = (self._topology.place_of(spec, ()) for spec in (one, other))
        return first.role is second.role is Role.MANAGER and first.cluster == second.cluster

    def _shared_hosts(self, plugin: LendsHosts, one: GroupSpec, other: GroupSpec, addresses: Sequence[str]) -> str:
        """Two sites may use the same private address, if their clusters and their names for SSH differ."""
        clusters = {self._topology.place_of(spec, ()).cluster for spec in (one, other)}
        shared = [
            address
            for address in addresses
            if len(clusters) == 1
            or "" in clusters
            or len({plugin.host(spec.instance.properties, address).endpoint for spec in (one, other)}) == 1
        ]
        advice = "To move a host, apply both groups together"
        return f"both list the hosts {', '.join(shared)}. {advice}" if shared else ""

    def _clash(self, one: GroupSpec, other: GroupSpec) -> str:
        """Return the conflict that the instance plugin reports, if any."""
        try:
            plugin = self._plugins.instance(one.instance.plugin)
            return (
                plugin.clash(one.instance.properties, other.instance.properties)
                if can(plugin, ChecksGroupConflicts)
                else ""
            )
        except (NotFoundError, InvalidError):
            return ""

    def _is_same_plugin(self, one: GroupSpec, other: GroupSpec) -> bool:
        """Names may be written with or without their prefix."""
        if one.instance.plugin == other.instance.plugin:
            return True
        try:
            return self._plugins.instance(one.instance.plugin) is self._plugins.instance(other.instance.plugin)
        except NotFoundError:
            return False

    async def _of_workloads(
        self, specs: Sequence[WorkloadSpec], applied: Sequence[Spec], stored: Sequence[SpecDocument]
    ) -> list[str]:
        """Find names that differ only in case. They conflict on a Swarm, but not on plain Engines."""
        names: dict[str, list[str]] = {spec.name.casefold(): [] for spec in specs}
        alike = [d.key.name for d in stored if d.key.name.casefold() in names and d.key.kind is Kind.WORKLOAD]
        known = set(alike)
        new = dict.fromkeys(spec.name for spec in specs if spec.name not in known)
        for name in (*alike, *new):
            names[name.casefold()].append(name)
        twins = [(first, name) for first, *others in names.values() for name in others if name in new]
        if not twins:
            return []
        places = self._clusters(applied, stored)
        return [
            f"workload {name} conflicts with workload {first}: cluster {places[name]} is a Swarm, which ignores case "
            f"in names. Use the name {first} to update that workload, or choose another name"
            for first, name in twins
            if places[name] == places[first] and await self._is_swarm(places[name])
        ]

    async def _of_ports(
        self, specs: Sequence[WorkloadSpec], applied: Sequence[Spec], stored: Sequence[SpecDocument]
    ) -> list[str]:
        """Find ports published twice on a Swarm. Services can share a port only if all use host mode."""
        publishing = [spec for spec in specs if published_ports(spec)]
        if not publishing:
            return []
        before = {spec.name: published_ports(spec) for spec in publishing_workloads(stored)}
        there = {**before, **{spec.name: published_ports(spec) for spec in specs}}
        users: dict[str, list[str]] = {}
        for name, ports in there.items():
            for port in ports:
                users.setdefault(port, []).append(name)
        if all(len(users[port]) == 1 for spec in publishing for port in there[spec.name]):
            return []
        places, conflicts = self._clusters(applied, stored), dict[tuple[str, frozenset[str]], str]()
        for spec in publishing:
            for port in there[spec.name]:
                for other in users[port]:
                    pair = frozenset({spec.name, other})
                    if len(pair) == 1 or (port, pair) in conflicts or places[spec.name] != places[other]:
                        continue
                    is_new = is_port_taken(port, pair, there) and not is_port_taken(port, pair, before)
                    if is_new and await self._is_swarm(places[spec.name]):
                        conflicts[port, pair] = (
                            f"workload {spec.name} conflicts with workload {other}: both publish port {port} on the "
                            f"Swarm {places[spec.name]}; choose another port"
                        )
        return list(conflicts.values())

    def _clusters(self, applied: Sequence[Spec], stored: Sequence[SpecDocument]) -> Mapping[str, str]:
        """Return the cluster of each workload after the apply."""
        world = {document.key: document for document in stored}
        world |= {s.key: SpecDocument(s.key, "", 0, False, to_json(s), ()) for s in applied}
        return {
            place.key.name: place.cluster
            for place in self._topology.places(_in_order(world))
            if place.key.kind is Kind.WORKLOAD
        }

    async def _is_swarm(self, cluster: str) -> bool:
        if not cluster or not self._static.has(cluster):
            return bool(cluster)
        return (await self._static.sight(cluster)).kind is ClusterKind.SWARM


def _groups(documents: Iterable[SpecDocument]) -> Iterator[GroupSpec]:
    return (spec for spec in _read(d for d in documents if d.key.kind == "group") if isinstance(spec, GroupSpec))


def publishing_workloads(documents: Iterable[SpecDocument]) -> Iterator[WorkloadSpec]:
    """Return the workloads that may publish a port, without parsing the others."""
    found = _read(d for d in documents if d.key.kind == "workload" and b'"Published' in d.spec)
    return (spec for spec in found if isinstance(spec, WorkloadSpec))


def _read(documents: Iterable[SpecDocument]) -> Iterator[Spec]:
    """Parse the specs, skipping unreadable ones."""
    for document in documents:
        with suppress(SkepError):
            yield spec_of(document.spec)


def published_ports(spec: WorkloadSpec) -> Mapping[str, str]:
    """The mode of each port that the spec names."""
    return {f"{port.published}/{port.protocol}": port.mode for port in spec.ports if port.published}


def is_port_taken(port: str, names: Iterable[str], published: Mapping[str, Mapping[str, str]]) -> bool:
    """Whether all these workloads publish the port, at least one in ingress mode."""
    modes = [published.get(name, {}).get(port, "") for name in names]
    return all(modes) and "ingress" in modes


def _in_order(world: Mapping[Key, SpecDocument]) -> list[SpecDocument]:
    return [world[key] for key in sorted(world, key=str)]

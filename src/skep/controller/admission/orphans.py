"""Refuses a change to a group that would leave its machines behind, or in another Swarm."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass

from skep.controller.clusters.machine_identity import GROUP_TAG, SWARM_TAG
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import Topology
from skep.controller.loop.observations import Observations
from skep.controller.state.specs import SpecCatalog
from skep.model.docker.engine import ClusterKind
from skep.model.errors import NotFoundError, NotReadyError, SkepError
from skep.model.machine import InstanceDescription
from skep.model.plan import ActionKind
from skep.model.spec import GroupSpec, Key
from skep.model.state import Role
from skep.ports import Plugins
from skep.store.documents import SpecDocument, is_unknown, spec_of


@dataclass(frozen=True, slots=True)
class SwarmMove:
    """The known Swarms, and a worker group's cluster before and after a change.

    ids: Swarm ID by cluster name; empty if the Swarm is not formed.
    unreached: static clusters that have not responded yet.
    before, after: empty if the group joins none of these clusters, or its cluster is unknown.
    """

    ids: Mapping[str, str]
    unreached: Sequence[str]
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
        self._catalog = catalog
        self._topology = topology
        self._clusters = clusters
        self._static = static

    async def find_move(self, old: GroupSpec, new: GroupSpec) -> SwarmMove:
        """Find the Swarms that a worker group belongs to under its `old` and its `new` spec."""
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
        """Return the cluster's Swarm ID: "" if it has none, and None for a static cluster that has never responded."""
        try:
            return (await self._clusters.state(name)).id
        except NotReadyError:
            is_unreached = self._static.has(name) and self._static.known(name).kind is ClusterKind.UNKNOWN
            return None if is_unreached else ""


Elsewhere = Callable[[GroupSpec], Awaitable[str]]
"""Says on which other server a group lives, or returns ""."""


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

    def __init__(
        self, catalog: SpecCatalog, plugins: Plugins, observations: Observations, elsewhere: Elsewhere
    ) -> None:
        self._catalog = catalog
        self._plugins = plugins
        self._observations = observations
        self._elsewhere = elsewhere

    async def before(self, key: Key) -> PreviousSpec | None:
        """Return the previous spec, or None if no usable one is stored."""
        document = await self._catalog.get(key)
        freed = document is None
        if document is None:
            document = await self._catalog.before(key)
        if document is None or is_unknown(document):
            return None
        spec = spec_of(document.spec)
        return PreviousSpec(document, spec, freed) if isinstance(spec, GroupSpec) else None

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
        entries = (await self._observations.record(key)).ledger.entries
        return any(entry.kind is ActionKind.CREATE for entry in entries)


class OrphanCheck:
    """Rejects specs that would orphan machines. Lists machines only if the plugin or Swarm membership changes."""

    def __init__(self, machines: MachineLookup, swarms: SwarmLookup, topology: Topology, plugins: Plugins) -> None:
        self._machines = machines
        self._swarms = swarms
        self._topology = topology
        self._plugins = plugins

    async def refusals(self, spec: GroupSpec, before: PreviousSpec) -> list[str]:
        """Return the reasons why `spec` must not replace the previous spec."""
        is_moved = self._is_moved(spec, before.spec)
        leaves = self._leaves(spec, before.spec)
        if is_moved:
            return _paused(before) or _plugin_change(spec, before, await self._machines.present(before))
        return await self._of_swarm(spec, before) if leaves else []

    async def _of_swarm(self, spec: GroupSpec, before: PreviousSpec) -> list[str]:
        """Return the reasons against a change that may take the group's workers out of their Swarm."""
        move = await self._swarms.find_move(before.spec, spec)
        if move.leaves and (why := _paused(before)):
            return why
        present = await self._machines.present(before)
        return _undrained(before, present, move, self._hosted(before.spec)) if present.any else []

    def _leaves(self, spec: GroupSpec, old: GroupSpec) -> bool:
        """Whether workers may have to leave their Swarm. Managers are checked separately."""
        membership = self._topology.membership(old)
        if membership is None or membership.role is not Role.WORKER:
            return False
        return spec.flavor.plugin != old.flavor.plugin or membership != self._topology.membership(spec)

    def _hosted(self, old: GroupSpec) -> bool:
        """Whether the group's workers have joined a Swarm that is not one of skep's clusters."""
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
    group = spec.id
    old = before.spec.instance.plugin
    new = spec.instance.plugin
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


def _undrained(before: PreviousSpec, present: ExistingMachines, move: SwarmMove, hosted: bool) -> list[str]:
    """Reject moving workers to another Swarm: they would count as not joined, and be destroyed without a drain.

    Allowed if their cluster is gone, since no drain is possible. `hosted`: their Swarm is not one of skep's clusters.
    """
    left = move.left(present.listed)
    names = move.names(left)
    if names:
        there = f"in cluster {names[0]}"
    elif move.leaves and (present.making or present.silent or move.unsure(present.listed)):
        there = f"that may be in cluster {move.leaves}" + (f" ({present.silent})" if present.silent else "")
    elif left and hosted:
        there = "in the Swarm of its Host"
    elif left and move.unreached:
        there = f"that may be in cluster {move.unreached[0]}, which is unreachable"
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


async def all_here(spec: GroupSpec) -> str:
    """The `Elsewhere` of a single server."""
    return ""

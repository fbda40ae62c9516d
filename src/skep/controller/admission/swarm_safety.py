"""Refuses a change to a group that would endanger its Swarm."""

from collections.abc import Sequence

from skep.controller.admission.orphans import (
    Elsewhere,
    MachineLookup,
    OrphanCheck,
    PreviousSpec,
    SwarmLookup,
    all_here,
)
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import Topology
from skep.controller.groups.machine_reach import MachineReach
from skep.controller.loop.observations import Observations
from skep.controller.state.specs import SpecCatalog
from skep.model.errors import RefusedError
from skep.model.spec import GroupSpec, Spec
from skep.model.state import Role
from skep.ports import Plugins

_OTHER_NAME = "Give the group another ID, or rename the cluster in the settings"

_ROLL_OF_ONE = (
    "this spec would replace its machine, which would destroy the Swarm. Keep the current properties, or scale to 3 "
    "logical IDs before you change them"
)
"""The refusal of a rollout in a group with one manager, which cannot be replaced (semantics.md N4, N7)."""

_ROLL_TO_ONE = (
    "this spec would replace its machine, which would destroy the Swarm. Keep the current properties, or change them "
    "first and scale down afterwards (3 managers need Updating.MaxUnavailable: 1)"
)
"""The refusal of a spec that scales down to one manager and also replaces it.

It is rejected up front. Otherwise the other managers would be removed before the rollout is refused.
"""


class SafetyCheck:
    """Rejects specs that would break a Swarm or orphan machines. Used by apply, commit, rollback and plan."""

    def __init__(
        self,
        catalog: SpecCatalog,
        topology: Topology,
        plugins: Plugins,
        clusters: ClusterRegistry,
        static: StaticClusters,
        observations: Observations,
        elsewhere: Elsewhere = all_here,
        reach: MachineReach | None = None,
    ) -> None:
        self._reach = reach
        self._topology = topology
        self._clusters = clusters
        self._static = static
        self._machines = MachineLookup(catalog, plugins, observations, elsewhere)
        swarms = SwarmLookup(catalog, topology, clusters, static)
        self._orphans = OrphanCheck(self._machines, swarms, topology, plugins)

    async def refuse(self, specs: Sequence[Spec]) -> None:
        """Raise RefusedError with one line for each reason."""
        refusals = []
        for spec in specs:
            if isinstance(spec, GroupSpec):
                refusals += await self._of_group(spec) or await self._unreachable(spec)
        if refusals:
            raise RefusedError("\n".join(refusals))

    async def _unreachable(self, spec: GroupSpec) -> list[str]:
        """Reject a group whose machines skep would have no way to reach."""
        why = await self._reach.why_no_way(spec, self._topology.place_of(spec, ())) if self._reach else ""
        return [why] if why else []

    async def _of_group(self, spec: GroupSpec) -> list[str]:
        """Return the reasons why `spec` must not replace the group's previous spec, or create the group."""
        before = await self._machines.before(spec.key)
        if before is not None and self._topology.lender(before.spec):
            return [] if before.freed else self._of_hosts(spec, before)
        refusals = [] if self._topology.lender(spec) else self._name_taken(spec)
        if before is not None and self._topology.role(before.spec) is Role.MANAGER:
            refusals += await self._of_managers(spec, before)
        if before is not None:
            refusals += await self._orphans.refusals(spec, before)
        return refusals

    def _of_hosts(self, spec: GroupSpec, before: PreviousSpec) -> list[str]:
        """Check a change to a group of hosts. Nothing replaces a host, so the group keeps its kind."""
        old = self._topology.membership(before.spec)
        new = self._topology.membership(spec)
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
        refusals = self._of_kind(spec, before.spec) or self._of_ids(spec, before.spec)
        if not refusals:
            refusals = await self._of_roll(spec, before)
        if not refusals or not before.freed:
            return refusals
        return refusals if (await self._machines.present(before)).any else []

    def _of_kind(self, spec: GroupSpec, old: GroupSpec) -> list[str]:
        """Reject a change of role or cluster. In an unformed cluster, all managers would be replaced at once."""
        founded = self._topology.membership(old)
        wanted = self._topology.membership(spec)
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
        before = old.allocation.logical_ids
        after = spec.allocation.logical_ids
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
        listed = (await self._machines.present(before)).listed
        staying = [machine for machine in listed if not kept or machine.logical_id in kept]
        if not staying:
            return not self._topology.needs_new_machines(before.spec, spec)
        return any(self._topology.is_current(machine, spec, before.document) for machine in staying)


def _being_deleted(spec: GroupSpec) -> str:
    """Word the refusal to apply a manager group during its deletion.

    Managers of a deleted cluster are removed without regard to quorum, so it may already be lost (N16).
    """
    return f"group {spec.id} and its Swarm are being deleted. Apply the spec again when the deletion is complete"

"""Finds the objects that a deletion takes with it, or that keep it from happening."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from skep.controller.admission.checks import Checks
from skep.controller.admission.data_risks import DataRisks
from skep.controller.admission.leaving_hosts import LeavingHosts
from skep.controller.clusters.topology import Place, Topology
from skep.controller.groups.hosts.backend import HostGroups
from skep.controller.loop.observations import Observations
from skep.model.errors import RefusedError
from skep.model.spec import Key, Kind
from skep.model.stacks.risks import Risk
from skep.model.state import EVERYTHING, Role
from skep.planner.data_blocks import deletion_risks, unseen_deletion_risk
from skep.planner.stacks.risks import Acceptance, Judgement, judge_risks
from skep.specs.parse import SourceFile, parse, require_one
from skep.store.documents import SpecDocument, spec_of


async def to_delete(
    keys: set[Key], checks: Checks, topology: Topology, *, cascade: bool, dissolve: bool = False
) -> dict[Key, bool]:
    """Return the objects to delete, workloads first, each with whether it has hosts that leave their Swarm.

    Refuses if objects would lose their cluster, unless `cascade` is set. A stack deletes its own workloads. Without
    `dissolve`, a Swarm of hosts outlives its managers' group, and so do the workers that are deleted with it.
    """
    await checks.refuse_owned("delete", sorted(keys))
    others = await checks.catalog.list() if any(key.kind is Kind.GROUP for key in keys) else ()
    places = topology.places([document for document in others if document.owner is None])
    hosts = {other.key for other in others if other.key.kind is Kind.GROUP and topology.lender(spec_of(other.spec))}
    # These groups of managers are deleted, but their Swarms stay, so nothing loses its cluster.
    kept = [p for p in places if p.key in keys & hosts and p.role is Role.MANAGER and not dissolve]
    dependants = _dependants(keys if cascade else keys - {p.key for p in kept}, places)
    if dependants and not cascade:
        names = ", ".join(str(p.key) for p in dependants)
        raise RefusedError(f"the cluster is still used by {names}. Delete these first, or use --cascade")
    if dissolve:  # these may be waiting to be freed
        lost = {p.cluster for p in places if p.key in keys & hosts and p.role is Role.MANAGER}
        dependants += [p for p in places if p.removed and p.key in hosts and p.cluster in lost]
    leaving = hosts - {p.key for p in places if p.cluster in {one.cluster for one in kept}}
    return {key: key in leaving for key in groups_last(keys | {p.key for p in dependants})}


def keys_in(files: Sequence[SourceFile], if_generation: int | None) -> list[Key]:
    """The objects that the files name, in the order of their deletion."""
    keys = groups_last({one.spec.key for one in parse(files)})
    require_one(keys, if_generation)
    return keys


def groups_last(keys: set[Key]) -> list[Key]:
    """Sort the keys into the order in which objects are deleted or freed."""
    return sorted(keys, key=lambda key: (key.kind is Kind.GROUP, key.name))


def _dependants(keys: set[Key], places: Sequence[Place]) -> list[Place]:
    """Return the other objects that would lose their cluster if `keys` were deleted.

    Raises RefusedError if a worker group's cluster is unknown. A wrong guess would strand or destroy its machines.
    """
    lost = {p.cluster for p in places if p.key in keys and p.role is Role.MANAGER}
    others = [p for p in places if p.key not in keys and not p.removed]
    if unclear := [str(p.key) for p in others if lost and p.unclear and p.role is Role.WORKER]:
        raise RefusedError(
            f"cannot tell whether the cluster is still used by {', '.join(unclear)}. Set Cluster in each of these "
            "groups, or delete or free them first"
        )
    return [p for p in others if p.cluster in lost]


async def judge_removals(
    doomed: Mapping[Key, bool], data: DataRisks, hosts: HostGroups, acceptance: Acceptance
) -> dict[Key, Judgement]:
    """Judge the data that would go with the objects of `to_delete`, unless they are already going.

    That is the data outside volumes, the volumes of a rescue, the pinned volumes of a group's machines, and the
    unpinned data of hosts that leave.
    """
    observations = data.observations
    judgements = {}
    for key, leaves in doomed.items():
        document = await data.catalog.require(key)
        if document.removed:
            continue
        if key.kind is Kind.GROUP:
            risks = await _group_risks(document, hosts.topology, observations)
            risks += await _host_risks(key, doomed, data, hosts) if leaves else ()
            judgements[key] = judge_risks(key.name, risks, acceptance)
        elif cluster := (await observations.record(key)).made_in:
            verdict = await data.unsaved.of_removal(cluster, await _workloads(key, observations))
            risks = [*verdict.risks]
            for find in data.of_removals:
                risks += await find(document, acceptance.accepted)
            judgements[key] = judge_risks(key.name, risks, acceptance, verdict.settlement)
    return judgements


async def _workloads(key: Key, observations: Observations) -> list[str]:
    """The names of a stack's workloads, or the name of a workload."""
    return [key.name] if key.kind is Kind.WORKLOAD else [owned.key.name for owned in await observations.owned_by(key)]


async def _host_risks(key: Key, doomed: Mapping[Key, bool], data: DataRisks, hosts: HostGroups) -> list[Risk]:
    """The risks of a group whose hosts leave. If the managers leave too, no service is left to miss its data."""
    after = [replace(group, removed=True) if group.key in doomed else group for group in await hosts.stored()]
    groups = hosts.among(after)
    ended = {group.cluster for other, group in groups.items() if group.role is Role.MANAGER and doomed.get(other)}
    if key not in groups or groups[key].cluster in ended:
        return []
    ending = [name for other in doomed for name in await _workloads(other, data.observations)]
    return await LeavingHosts(hosts, data.pins).risks(key, after, ending)


async def _group_risks(document: SpecDocument, topology: Topology, observations: Observations) -> list[Risk]:
    """The loss of a group's pinned volumes. Unlisted machines, as just after skep's start, may have some."""
    seen = await observations.seen_fresh(document.key)
    risks = [*deletion_risks(seen.desired, seen.observed.members)] if seen else []
    if risks or (seen and EVERYTHING not in seen.observed.silent):
        return risks
    spec = spec_of(document.spec)
    destroys_nodes = topology.role(spec) is not None and topology.lender(spec) is None
    return [unseen_deletion_risk(document.key.name)] if destroys_nodes else []

"""Finds the volumes and stacks that have a backup policy, from the store alone."""

import math
from collections.abc import Callable, Mapping, Sequence

from skep.controller.clusters.topology import Topology
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import policy_of
from skep.controller.state.stack_workloads import wanted_workloads
from skep.controller.volume_pins import Pins
from skep.model.backup_policy import BackupPolicy, CoveredVolume, StackPolicy, full_name
from skep.model.spec import Key, Kind, Spec, WorkloadSpec
from skep.model.volumes.volumes import backup_policies
from skep.planner.volume_backups.members import CoveredStack, members_of, services_of
from skep.planner.volume_backups.upkeep import Covered
from skep.store.documents import SpecDocument, spec_of


class Policies:
    """Knows which volumes and stacks have a backup policy, by following the changes of specs.

    `listeners` are called whenever the policies may have changed.
    """

    def __init__(self, catalog: SpecCatalog, topology: Topology, pins: Pins) -> None:
        self._catalog = catalog
        self._topology = topology
        self._pins = pins
        self._stacks: set[str] = set()
        """The names of the stacks that have a policy for the whole stack."""
        self._declaring: dict[Key, SpecDocument] = {}
        """The workloads that have a volume with a policy of its own."""
        self._found: Mapping[str, CoveredVolume] | None = {}
        """The result of `all`, or None if it is outdated."""
        self._covered: Mapping[str, CoveredStack] = {}
        self._covered_from: object = None
        """The last result of `stacks` without options, and its inputs. Each step of a transfer asks for it again."""
        self.listeners: list[Callable[[], None]] = []
        catalog.listeners.append(self._spec_changed)

    def _spec_changed(self, key: Key, document: SpecDocument | None) -> None:
        """Note a changed or deleted spec, and tell the listeners if it may affect a policy."""
        if document and _policies_of(document):
            self._declaring[key] = document
        elif document and policy_of(document):
            self._stacks.add(key.name)
        elif key.kind is Kind.STACK and key.name in self._stacks:
            self._stacks.remove(key.name)
        elif key in self._declaring:
            del self._declaring[key]
        else:
            # Any workload can change the volumes of a stack. A group can change the cluster of one that names none.
            may_move_volumes = key.kind is Kind.GROUP and bool(self._declaring)
            if not (self._stacks or may_move_volumes):
                return
        self._found = None
        for listener in self.listeners:
            listener()

    async def all(self) -> Mapping[str, CoveredVolume]:
        """The volumes with their own policy, by `full_name`. A workload that has no cluster yet does not count."""
        if self._found is not None:
            return self._found
        groups = await self._catalog.list(Kind.GROUP)
        documents = [self._declaring[key] for key in sorted(self._declaring)]
        found: dict[str, CoveredVolume] = {}
        for document, place in zip(documents, self._topology.places([*documents, *groups]), strict=False):
            if not place.cluster:
                continue
            changed_s = document.history[0].when_s if document.history else math.inf
            for volume, policy in _policies_of(document).items():
                found.setdefault(
                    full_name(place.cluster, volume),
                    CoveredVolume(place.cluster, volume, policy, changed_s, owner_of(spec_of(document.spec))),
                )
        self._found = found
        return found

    async def declared(self, cluster: str) -> Sequence[WorkloadSpec]:
        """The cluster's workloads with mounts, whether they have a policy or not."""
        return await self._pins.declared(cluster)

    async def stacks(self, *, declared: bool = False, only: str = "") -> Mapping[str, CoveredStack]:
        """The stacks that have a policy, by name. Each has its newest one, and its services as they run, with orphans.

        With `declared`, and before its first workload, it has the services of its newest file.
        `only` selects one stack, even without a policy. It then gets the defaults, and no repository.
        """
        documents = []
        if self._stacks or only:
            documents = [document for document in await self._catalog.list() if not document.fault]
        clusters = {place.key: place.cluster for place in self._topology.places(documents)}
        if declared or only:
            return await self._find_stacks(documents, clusters, declared=declared, only=only)
        used = {
            cluster
            for key, cluster in clusters.items()
            if cluster and key.kind is Kind.STACK and key.name in self._stacks
        }
        inputs = (documents, clusters, [dict(await self._pins.stored(cluster)) for cluster in sorted(used)])
        if inputs != self._covered_from:
            self._covered = await self._find_stacks(documents, clusters)
            self._covered_from = inputs
        return self._covered

    async def _find_stacks(
        self, documents: Sequence[SpecDocument], clusters: Mapping[Key, str], *, declared: bool = False, only: str = ""
    ) -> Mapping[str, CoveredStack]:
        specs = [spec_of(document.spec) for document in documents if not document.removed]
        found = {}
        for document in documents:
            name = document.key.name
            is_named = document.key.kind is Kind.STACK and name == only
            policy = policy_of(document) or (StackPolicy("") if is_named else None)
            is_selected = is_named or not only
            if policy and is_selected and (cluster := clusters.get(document.key)):
                workloads = (spec for spec in specs if isinstance(spec, WorkloadSpec))
                here = {spec.name: spec for spec in workloads if clusters.get(spec.key) == cluster}
                if declared or not services_of(name, here.values()):
                    here |= {spec.name: spec for spec in wanted_workloads(document.spec, cluster).values()}
                data = members_of(name, policy, [*here.values()], await self._pins.stored(cluster))
                services = services_of(name, here.values())
                changed_s = document.history[0].when_s
                found[name] = CoveredStack(cluster, name, policy, data.members, data.outside, services, changed_s)
        return found

    async def using(self, repository: str) -> list[Covered]:
        """The volumes and stacks whose policy names the repository."""
        covered: list[Covered] = [*(await self.all()).values(), *(await self.stacks()).values()]
        return [user for user in covered if user.policy.to == repository]


def owner_of(spec: Spec) -> str:
    """The key of the object that a user deploys to change this one."""
    return str(Key(Kind.STACK, spec.stack.stack) if isinstance(spec, WorkloadSpec) and spec.stack else spec.key)


def _policies_of(document: SpecDocument) -> Mapping[str, BackupPolicy]:
    if document.key.kind is not Kind.WORKLOAD or document.removed or document.fault:
        return {}
    spec = spec_of(document.spec)
    return backup_policies([spec]) if isinstance(spec, WorkloadSpec) else {}

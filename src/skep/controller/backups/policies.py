"""Finds the volumes that have a backup policy, from the stored workloads alone."""

import math
from collections.abc import Callable, Mapping

from skep.controller.clusters.topology import Topology
from skep.controller.repository.specs import SpecCatalog
from skep.model.backup_policy import BackupPolicy, CoveredVolume, full_name
from skep.model.spec import Key, Kind, Spec, WorkloadSpec
from skep.model.volumes import backup_policies
from skep.store.documents import SpecDocument, spec_of


class Policies:
    """`listeners` are called whenever the policies may have changed."""

    def __init__(self, catalog: SpecCatalog, topology: Topology) -> None:
        self._catalog, self._topology = catalog, topology
        self._declaring: dict[Key, SpecDocument] = {}
        self._found: Mapping[str, CoveredVolume] | None = {}
        self.listeners: list[Callable[[], None]] = []
        catalog.listeners.append(self._spec_changed)

    def _spec_changed(self, key: Key, document: SpecDocument | None) -> None:
        """A group can change the cluster of a workload that names none."""
        if document and _policies_of(document):
            self._declaring[key] = document
        elif not self._declaring.pop(key, None) and not (key.kind is Kind.GROUP and self._declaring):
            return
        self._found = None
        for listener in self.listeners:
            listener()

    async def all(self) -> Mapping[str, CoveredVolume]:
        """By `full_name`. A workload that has no cluster yet does not count."""
        if self._found is not None:
            return self._found
        groups = await self._catalog.list(Kind.GROUP)
        documents = [self._declaring[key] for key in sorted(self._declaring)]
        found: dict[str, CoveredVolume] = {}
        for document, place in zip(documents, self._topology.places([*documents, *groups]), strict=False):
            changed_s = document.history[0].when_s if document.history else math.inf
            for volume, policy in _policies_of(document).items() if place.cluster else ():
                found.setdefault(
                    full_name(place.cluster, volume),
                    CoveredVolume(place.cluster, volume, policy, changed_s, owner_of(spec_of(document.spec))),
                )
        self._found = found
        return found


def owner_of(spec: Spec) -> str:
    """The key of the object that a user deploys to change this one."""
    return str(Key(Kind.STACK, spec.stack.stack) if isinstance(spec, WorkloadSpec) and spec.stack else spec.key)


def _policies_of(document: SpecDocument) -> Mapping[str, BackupPolicy]:
    if document.key.kind is not Kind.WORKLOAD or document.removed or document.fault:
        return {}
    spec = spec_of(document.spec)
    return backup_policies([spec]) if isinstance(spec, WorkloadSpec) else {}

"""Lets all stacks of a cluster share one listing at a resync, so that an idle stack causes no call of its own."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeVar

from skep.model.docker.engine import Service
from skep.model.stack import NAMESPACE_LABEL, StackContents
from skep.model.stacks.stack_objects import ClusterObject, ObjectRef
from skep.planner.stacks.objects import Inventory, data_of, labels_of, leftovers

T = TypeVar("T", ClusterObject, Service)


@dataclass(frozen=True, slots=True)
class ClusterListing:
    """A cluster's networks, configs, secrets and services. `owned` and `services` are by stack."""

    objects: Mapping[ObjectRef, ClusterObject]
    owned: Mapping[str, Sequence[ClusterObject]]
    services: Mapping[str, Sequence[Service]]

    @classmethod
    def of(cls, objects: Iterable[ClusterObject], services: Iterable[Service]) -> "ClusterListing":
        by_ref = {one.ref: one for one in objects}
        return cls(by_ref, _by_stack(by_ref.values()), _by_stack(services))

    def is_in_order(self, stack: str, history: Sequence[StackContents]) -> bool:
        """Whether the stack has no object to create, relabel or remove. `history` starts with its newest revision."""
        inventory = Inventory(stack, {one.ref: one for one in self.owned.get(stack, ())})
        if any(("network", str(body["Name"])) not in inventory.objects for body in history[0].networks):
            return False
        for kind, data in data_of(history[0]):
            found = self.objects.get((kind, data.deployed_as))
            if found is None or (inventory.owns(found) and not found.fixed_labels and found.labels != labels_of(data)):
                return False
        return all(one.change != "removed" for one in leftovers(inventory, history, (), prune=False))


def _by_stack(items: Iterable[T]) -> dict[str, list[T]]:
    found: dict[str, list[T]] = {}
    for item in items:
        found.setdefault(item.labels.get(NAMESPACE_LABEL, ""), []).append(item)
    return found

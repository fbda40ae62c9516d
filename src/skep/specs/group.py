"""The schema of a group, and its conversion to `GroupSpec`. Extends InfraKit's format (infrakit-compat.md 1.3)."""

import re
from collections.abc import Iterator, Mapping
from typing import Annotated, Literal

from msgspec import Meta

from skep.model.errors import Fault
from skep.model.json import RawJson
from skep.model.spec import Allocation, Amount, GroupSpec, PluginRef, Updating, share
from skep.specs.maintenance_policy import MaintenancePart
from skep.specs.schema import Properties
from skep.specs.short_forms import name_fault
from skep.specs.validation import COUNT_MAX, Image, Name, RawProperties, duplicate_faults, validated_by
from skep.specs.workload import amount_of, both_zero

_LOGICAL_ID = re.compile(r"[a-zA-Z0-9][-a-zA-Z0-9._:]*")
LOGICAL_ID_MAX = 253
"""The length of a host name, the longest thing that a logical ID is used for."""


def _logical_id_fault(text: str) -> str:
    if _LOGICAL_ID.fullmatch(text) and len(text) <= LOGICAL_ID_MAX:
        return ""
    return f"must be an address or a host name: up to {LOGICAL_ID_MAX} letters, digits and - . _ :"


def _plugin_fault(text: str) -> str:
    """Validate a plugin's name, which is that of its socket. `lookup/kind` selects one of its kinds."""
    lookup, slash, kind = text.partition("/")
    return name_fault(lookup) or (name_fault(kind) if slash else "")


Machines = Annotated[Amount, amount_of("machines")]
"""A number of machines, or a percentage of the group's size."""


class AllocationPart(Properties):
    """The machines in `Properties.Allocation`: a size or a list of logical IDs."""

    size: Annotated[int, Meta(ge=0, le=COUNT_MAX)] | None = None
    logical_ids: Annotated[tuple[Annotated[str, validated_by(_logical_id_fault)], ...], Meta(max_length=COUNT_MAX)] = ()

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        """Require exactly one. InfraKit writes the unused one as `Size: 0` or `LogicalIDs: null`."""
        ids = given.get("LogicalIDs")
        if ids and given.get("Size"):
            yield Fault("takes only one of Size and LogicalIDs")
        if not ids and "Size" not in given:
            yield Fault("needs Size or LogicalIDs")
        yield from duplicate_faults(given, "LogicalIDs")


class PluginPart(Properties):
    """A plugin by name, and properties that only it understands."""

    plugin: Annotated[str, validated_by(_plugin_fault)]
    properties: RawProperties = "null"


class UpdatingPart(Properties):
    """The limits in `Properties.Updating`: how far a rollout may go above or below the size."""

    max_surge: Machines | None = None
    max_unavailable: Machines | None = None

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        yield from both_zero(given)


class GroupPart(Properties):
    """The settings in a group's `Properties`."""

    allocation: AllocationPart
    instance: PluginPart
    flavor: PluginPart
    images: tuple[Image, ...] = ()
    updating: UpdatingPart = UpdatingPart()
    maintenance: MaintenancePart | None = None

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        yield from duplicate_faults(given, "Images")
        allocation = given.get("Allocation")
        updating = given.get("Updating")
        has_logical_ids = isinstance(allocation, Mapping) and allocation.get("LogicalIDs")
        if not has_logical_ids or not isinstance(updating, Mapping):
            return
        if updating.get("MaxSurge", 0) not in (0, "0%"):
            yield Fault("must be 0 with LogicalIDs: a logical ID can't exist twice", "Updating.MaxSurge")
        if updating.get("MaxUnavailable") in (0, "0%"):
            yield Fault("must be at least 1 with LogicalIDs: a logical ID can't exist twice", "Updating.MaxUnavailable")


class GroupDocument(Properties, kw_only=True):
    """A group in a spec file."""

    kind: Literal["group"] = "group"
    id: Name
    properties: GroupPart

    def spec(self) -> GroupSpec:
        part = self.properties
        allocation = Allocation(part.allocation.size or 0, part.allocation.logical_ids)
        return GroupSpec(
            id=self.id,
            allocation=allocation,
            instance=_plugin(part.instance),
            flavor=_plugin(part.flavor),
            images=part.images,
            updating=resolve_updating(part.updating.max_surge, part.updating.max_unavailable, allocation.count),
            maintenance=part.maintenance.spec() if part.maintenance else None,
        )


def _plugin(part: PluginPart) -> PluginRef:
    return PluginRef(part.plugin, RawJson(part.properties.encode()))


def resolve_updating(surge: Amount | None, unavailable: Amount | None, count: int) -> Updating:
    """Convert percentages to machines. Surge rounds up and unavailable rounds down (semantics.md W41).

    If the surge is 0, at least one machine may be unavailable, as in Kubernetes' ResolveFenceposts.
    """
    max_surge = None if surge is None else share(surge, count, up=True)
    max_unavailable = None if unavailable is None else share(unavailable, count, up=False)
    if max_surge == 0 and not max_unavailable:
        max_unavailable = 1
    return Updating(max_surge, max_unavailable)


def host_group_faults(spec: GroupSpec) -> Iterator[Fault]:
    """The fields that a group of hosts cannot have."""
    if spec.allocation.size:
        yield Fault("skep cannot create hosts: list their addresses in LogicalIDs", "Properties.Allocation.Size")
    if spec.images:
        yield Fault("skep copies no images to hosts: push them to a registry", "Properties.Images")
    if spec.updating != Updating():
        yield Fault("has no effect, because skep never replaces a host", "Properties.Updating")

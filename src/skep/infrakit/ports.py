"""The interfaces and stored types of InfraKit's group plugin and manager (infrakit-compat.md 3.9)."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from types import MappingProxyType
from typing import Protocol

from skep.model.json import RawJson
from skep.model.machine import CommittedGroup, GroupDescription

NO_KEYS: Mapping[str, RawJson] = MappingProxyType({})


@dataclass(frozen=True, slots=True)
class LeaderStatus:
    """Whether this manager is the leader. `leader` is the leader's name; empty if there is no known leader."""

    leads: bool
    leader: str = ""


@dataclass(frozen=True, slots=True)
class StoredGroup:
    """A stored group. `plugin` names the group plugin that it was committed to.

    `other` holds unknown keys. `written` is the raw entry, which is written back unchanged; empty for a new entry.
    """

    group: CommittedGroup
    plugin: str = ""
    other: Mapping[str, RawJson] = field(default_factory=lambda: NO_KEYS)
    written: bytes = b""


NO_GROUPS: Mapping[str, StoredGroup] = MappingProxyType({})


@dataclass(frozen=True, slots=True)
class GroupDocument:
    """Everything that the managers store: their groups, by ID.

    The leader keeps destroying those in `destroying`. `other` holds unknown keys.
    """

    groups: Mapping[str, StoredGroup] = field(default_factory=lambda: NO_GROUPS)
    destroying: Mapping[str, StoredGroup] = field(default_factory=lambda: NO_GROUPS)
    other: Mapping[str, RawJson] = field(default_factory=lambda: NO_KEYS)

    def committed(self, group: CommittedGroup, plugin: str) -> "GroupDocument":
        """A copy with this group added or updated."""
        before = self.groups.get(group.id)
        entry = StoredGroup(group, plugin, before.other if before else NO_KEYS)
        return replace(self, groups={**self.groups, group.id: entry})

    def doomed(self, group: str) -> "GroupDocument":
        """A copy with this group moved to `destroying`; unchanged if it is not in `groups`."""
        if group not in self.groups:
            return self
        doomed = {**self.destroying, group: self.groups[group]}
        return replace(self, groups=_without(self.groups, group), destroying=doomed)

    def without(self, group: str) -> "GroupDocument":
        """A copy without this group."""
        return replace(self, groups=_without(self.groups, group), destroying=_without(self.destroying, group))


def _without(groups: Mapping[str, StoredGroup], group: str) -> Mapping[str, StoredGroup]:
    return {id: stored for id, stored in groups.items() if id != group}


class GroupPlugin(Protocol):
    """InfraKit's Group interface, with its error texts. `who` names the caller (infrakit-compat.md 2.4, 3, 3.8)."""

    async def commit(self, group: CommittedGroup, *, pretend: bool, who: str = "") -> str:
        """Apply the group, unless `pretend` is set. Returns a summary in InfraKit's wording."""

    async def free(self, group: str, who: str = "") -> None:
        """Forget the group and leave its machines."""

    async def describe(self, group: str) -> GroupDescription: ...
    async def destroy(self, group: str, who: str = "") -> None:
        """Destroy the group's machines and forget it. Returns when all are gone.

        RejectedError names the machines that failed. Retries continue in the background.
        """

    async def inspect(self) -> Sequence[CommittedGroup]:
        """The groups as they were committed."""

    async def size(self, group: str) -> int:
        """The committed size, or the number of logical IDs."""

    async def set_size(self, group: str, size: int, who: str = "") -> None:
        """Change only the size. Groups with logical IDs are refused."""

    async def destroy_instances(self, group: str, instances: Sequence[str], who: str = "") -> None:
        """Drain and destroy these machines, and lower the size by the number that are gone, even after an error."""


class Leadership(Protocol):
    """Finds the leader among several managers."""

    async def status(self) -> LeaderStatus:
        """Raises UnavailableError if the leader cannot be determined."""


class GroupStore(Protocol):
    """The document that managers share. Raises InvalidError if it is malformed (infrakit-compat.md 3.9)."""

    async def load(self) -> GroupDocument: ...
    async def change(self, edit: Callable[[GroupDocument], GroupDocument]) -> GroupDocument:
        """Edit the document atomically and return the result. `edit` may be called several times.

        Raises RefusedError if the result is too large, and UnavailableError if the write fails.
        """

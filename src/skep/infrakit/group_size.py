"""Reads and changes the size of a committed group, with InfraKit's error texts (infrakit-compat.md 2.6)."""

from skep.infrakit.codec import allocation_from_wire
from skep.model.errors import RefusedError
from skep.model.json import NULL, RawJson
from skep.model.machine import CommittedGroup
from skep.model.spec import Allocation
from skep.specs.go_json import GoDecodeError, fields, members, string


def allocation_of(group: CommittedGroup) -> Allocation:
    """The group's size or logical IDs. Raises RefusedError if the group is malformed."""
    try:
        return allocation_from_wire(fields(group.properties, ("Allocation",)).get("Allocation", NULL))
    except GoDecodeError as error:
        raise RefusedError(f"Invalid properties: {error}") from error


def check_size(allocation: Allocation, size: int) -> None:
    """Raises RefusedError unless a group with this allocation can take the size."""
    if size < 0:
        raise RefusedError("size cannot be negative")
    if allocation.logical_ids:
        raise RefusedError("cannot set size when logical ids are explicitly set")


def resized(group: CommittedGroup, size: int) -> CommittedGroup:
    """The group with another size. Its other fields stay as written. Raises RefusedError."""
    check_size(allocation_of(group), size)
    found = {} if group.properties == NULL else members(group.properties, "", "struct")
    parts = {"Allocation" if name.lower() == "allocation" else name: value for name, value in found.items()}
    parts["Allocation"] = RawJson(b'{"Size":%d}' % size)
    pairs = b",".join(string(name) + b":" + value for name, value in parts.items())
    return CommittedGroup(group.id, RawJson(b"{%s}" % pairs))

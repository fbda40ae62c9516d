"""Marks: node labels that say what a restore or move has made of the node's copy of a volume.

The store knows that too, but it can be lost, or restored from a backup. The labels then still keep services off a
half-written copy.
"""

import re
from dataclasses import dataclass
from enum import StrEnum

from skep.model.docker.engine import Node

MARK_LABEL = "skep.copy."
"""The prefix of a mark's label. The volume's name follows it."""

TRIAL_S = 300.0
"""The *trial* of a moved volume: its services must run this long on the new node before the old one may go."""


class CopyState(StrEnum):
    """The state of one node's copy of a volume."""

    PARTIAL = "partial"
    """A job may have begun to write it. No service starts on it."""
    WHOLE = "whole"
    FALLBACK = "fallback"
    """Whole, and still needed: its services have left it, and have not yet run well on the new copy."""


@dataclass(frozen=True, slots=True)
class Mark:
    """The state of a copy, and the transfer that has set it. `transfer_ms` is the wall time of that one's creation."""

    state: CopyState
    transfer_ms: int

    def __str__(self) -> str:
        return f"{self.state}:{self.transfer_ms}"


_MARK = re.compile(rf"({'|'.join(CopyState)}):([0-9]{{1,15}})")


def marks_on(node: Node) -> dict[str, Mark]:
    """The node's marks, by volume."""
    labels = node.labels.items()
    return {name.removeprefix(MARK_LABEL): _parse(value) for name, value in labels if name.startswith(MARK_LABEL)}


def _parse(value: str) -> Mark:
    """Read the value of a label. One that cannot be read counts as partial, which is the safe side."""
    match = _MARK.fullmatch(value)
    return Mark(CopyState(match[1]), int(match[2])) if match else Mark(CopyState.PARTIAL, 0)


def marked(node: Node, state: CopyState) -> tuple[str, ...]:
    """The volumes whose copy on the node has this state."""
    return tuple(sorted(volume for volume, mark in marks_on(node).items() if mark.state is state))


def labels_with(node: Node, volume: str, mark: Mark | None) -> dict[str, str]:
    """The node's labels with this mark for the volume, or with none."""
    others = {name: value for name, value in node.labels.items() if name != MARK_LABEL + volume}
    return others | ({MARK_LABEL + volume: str(mark)} if mark else {})

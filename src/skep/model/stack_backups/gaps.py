"""Gaps: the parts of a cluster that its folder, key and repositories do not bring back after the loss of all hosts.

The docstring of `Gap` becomes an OpenAPI description.
"""

from dataclasses import dataclass
from enum import StrEnum


class GapKind(StrEnum):
    """The kinds of gaps, worst first."""

    REPOSITORY = "repository"
    VOLUME = "volume"
    BIND_MOUNT = "bind-mount"
    STACK = "stack"
    WORKLOAD = "workload"
    SECRET = "secret"
    CONFIG = "config"
    NETWORK = "network"
    IMAGE = "image"
    SOURCE = "source"
    """A build that no repository has. It comes back only if its source is at hand."""


@dataclass(frozen=True, slots=True)
class Gap:
    """An object that will not come back. `detail` says why, and `advice` what to do before the loss.

    `services` are those that use it.
    """

    kind: GapKind
    name: str
    detail: str
    advice: str
    services: tuple[str, ...] = ()

    def __str__(self) -> str:
        users = f" of {', '.join(self.services)}" if self.services else ""
        return f"{self.kind.replace('-', ' ')} {self.name}{users}: {self.detail}"

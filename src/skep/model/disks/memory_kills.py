"""The processes that the kernels of nodes have killed for lack of memory."""

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class KillCount:
    """A kernel's `oom_kill`, which counts from its boot. It includes the kills at a container's own limit."""

    boot_id: str
    total: int


@dataclass(frozen=True, slots=True)
class NodeKills:
    """The last count of a node. `recent` kills are reported, of which the last was seen at the wall time `seen_s`."""

    count: KillCount
    recent: int = 0
    seen_s: float = 0.0


@dataclass(frozen=True, slots=True)
class ClusterKills:
    """The stored counts of a cluster, by node ID. A new leader needs them, since the kill may have hit the old one."""

    nodes: Mapping[str, NodeKills] = field(default_factory=dict)

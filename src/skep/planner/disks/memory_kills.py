"""Decides when a node's kills for memory are a problem. The job that measures its disks also reads their count.

A killed child leaves its container running, so only the kernel's count shows every kill.
"""

from collections.abc import Mapping
from dataclasses import replace

from skep.model.disks.memory_kills import ClusterKills, KillCount, NodeKills
from skep.model.views.overview import ProblemView

KILLED = "KilledForMemory"

REPORTED_S = 3600.0
"""The problem ends after this time without another kill."""


def with_counts(before: ClusterKills, counts: Mapping[str, KillCount | None], now_s: float) -> ClusterKills:
    """The record after a measurement of all nodes. A count is None if it could not be read."""
    nodes = {}
    for id, count in counts.items():
        if known := before.nodes.get(id):
            nodes[id] = _with_count(known, count or known.count, now_s)
        elif count:
            nodes[id] = NodeKills(count)  # its kills so far may be months old
    return ClusterKills(nodes)


def _with_count(known: NodeKills, count: KillCount, now_s: float) -> NodeKills:
    counted = known.count.total if count.boot_id == known.count.boot_id else 0
    if count.total > counted:
        return NodeKills(count, known.recent + count.total - counted, now_s)
    return replace(known, count=count) if now_s - known.seen_s < REPORTED_S else NodeKills(count)


def problem_of(blank: ProblemView, kills: NodeKills | None) -> ProblemView | None:
    """Complete a `levels.node_problem`, if the node has recent kills."""
    if kills is None or not kills.recent:
        return None
    victims = "1 process was" if kills.recent == 1 else f"{kills.recent} processes were"
    return replace(
        blank,
        id=f"node/{blank.subject}/{KILLED}",
        reason=KILLED,
        cause=f"{victims} killed for lack of memory",
        advice="`journalctl --dmesg --grep oom-kill` on the node names each. Raise the memory limit of its service, "
        "or give the node more memory. This problem ends an hour after the last kill.",
        command="",
    )

"""Decides whether a service's replicas are kept together on the node of their volumes.

A local volume that several replicas write is pinned if it is new, or has only one copy. Otherwise a pin would take
the other copies out of use, so its record is `split`, and the replicas stay where they are.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from skep.model.databases.database_images import is_data_store
from skep.model.docker.engine import Node
from skep.model.spec import WorkloadSpec
from skep.model.volumes.volumes import Pin, kept_volumes
from skep.planner.volumes.databases import possible_database_volumes
from skep.planner.volumes.sites import pin_to


def may_share_node(spec: WorkloadSpec) -> bool:
    """Whether all containers of the workload may run on one node. Those of a database would destroy its files there."""
    if spec.mode == "global":
        return False
    if spec.count <= 1:
        return True
    takes_host_ports = "host" in spec.networks or any(port.mode == "host" for port in spec.ports)
    has_own_volumes = any("{{" in mount.source for mount in spec.mounts)
    is_spread = bool(spec.max_per_node or spec.spread)
    is_database = is_data_store(spec.image) or bool(possible_database_volumes(spec))
    return not (takes_host_ports or has_own_volumes or is_spread or is_database)


def is_of_replicas(volume: str, specs: Sequence[WorkloadSpec]) -> bool:
    """Whether the volume has writers that may share a node, and each of them has several replicas."""
    writers = (spec for spec in specs if volume in kept_volumes(spec, written=True))
    counts = [spec.count for spec in writers if may_share_node(spec)]
    return bool(counts) and min(counts) > 1


def split_record(volume: str, nodes: Sequence[Node], holders: Collection[str]) -> Pin:
    """The record of a volume that may have several copies. It names one of the `holders`, if any is known."""
    node = min(nodes, key=lambda node: (node.id not in holders, node.id))
    return replace(pin_to(volume, node, labelled=False), exempt="split")

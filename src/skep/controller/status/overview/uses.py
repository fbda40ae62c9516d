"""Adds up the measurements of containers for each service."""

from collections.abc import Iterable, Iterator, Sequence

from skep.controller.status.overview.readers import Measurements, cores, total
from skep.controller.status.overview.replicas import ReplicaFacts
from skep.model.views.overview import ReplicaState, ServiceUse

Place = tuple[str, str]
"""A container's node and ID: its two keys in `Measurements`."""

_RUNNING = frozenset({ReplicaState.RUNNING, ReplicaState.OLD, ReplicaState.UNHEALTHY})


def places_of(cluster: str, replicas: Iterable[ReplicaFacts]) -> Iterator[Place]:
    """Yield the place of each replica that may be running.

    A replica on a node that is down gets an empty one, so that its last measurement does not count.
    """
    for replica in replicas:
        state = replica.summary.state
        if state is ReplicaState.UNKNOWN:
            yield "", ""
        elif state in _RUNNING or (state is ReplicaState.STARTING and replica.container):
            yield replica.summary.node.removeprefix(f"{cluster}/"), replica.container


def use_of(service: str, places: Sequence[Place], measurements: Measurements) -> tuple[ServiceUse, ...]:
    """Sum up a service's use of CPU and memory, in a tuple of one. Empty if no replica is measured.

    Docker reports no memory for a container that it cannot measure.
    """
    found = (measurements[node].get(container) for node, container in places if node in measurements)
    uses = [use for use in found if use and use.memory_bytes]
    if not uses:
        return ()
    whole = total(uses)
    cpus_max = cores(max(use.nano_cpus for use in uses))
    memory_max = max(use.memory_bytes for use in uses)
    return (
        ServiceUse(service, len(places), len(uses), cores(whole.nano_cpus), cpus_max, whole.memory_bytes, memory_max),
    )

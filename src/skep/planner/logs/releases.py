"""Finds the releases of workloads in the containers that they have had."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby

from skep.model.builds.builds import readable
from skep.model.docker.images import unaliased
from skep.model.logs.logs import LogRelease


@dataclass(frozen=True, slots=True, order=True)
class Start:
    """The creation of a replica's container. `template` is a hash that changes with each release."""

    time_ns: int
    workload: str
    replica: str
    template: str
    image: str


def releases_in(starts: Iterable[Start]) -> list[LogRelease]:
    """The first container of each release after a workload's first, oldest first."""
    by_workload = groupby(sorted(starts, key=lambda start: (start.workload, start)), lambda start: start.workload)
    firsts = sorted(first for _, own in by_workload for first in _first_containers(own))
    return [LogRelease(one.time_ns, one.workload, readable(unaliased(one.image)).partition("@")[0]) for one in firsts]


def _first_containers(starts: Iterable[Start]) -> Iterator[Start]:
    """The containers that change their replica's template, unless that replica only catches up with the others.

    Two replicas of one release may have different templates, since variables can name the slot or the node.
    """
    templates: dict[str, str] = {}
    behind: set[str] = set()
    image = ""
    for start in starts:
        has_changed = templates.get(start.replica, start.template) != start.template
        templates[start.replica] = start.template
        if has_changed and start.replica in behind and start.image == image:
            behind.remove(start.replica)
        elif has_changed:
            behind = {replica for replica, template in templates.items() if template != start.template}
            image = start.image
            yield start

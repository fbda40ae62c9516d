"""Counts the exits of replicas that Swarm no longer lists. It keeps only four for each replica."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from skep.controller.workloads.swarm.status import Place, place_of
from skep.model.docker.engine import EXITED_STATES, Task
from skep.model.spec import Key

_Series = tuple[Place, str]
"""The tasks of one replica that have the same template."""


@dataclass(frozen=True, slots=True)
class _Known:
    """The exits of one workload: those `listed` in the last observation by task ID, and a count of earlier ones."""

    listed: Mapping[str, _Series]
    dropped: Counter[_Series]


class ExitCounts:
    """The dropped exits of each workload. They are kept in memory, so a new leader begins without them."""

    def __init__(self) -> None:
        self._known: dict[Key, _Known] = {}

    def observe(self, key: Key, tasks: Sequence[Task]) -> None:
        """Take all tasks of a service. A replica's count ends with its last task of that template."""
        before = self._known.pop(key, _Known({}, Counter()))
        listed = {task.id: _series(task) for task in tasks if task.state in EXITED_STATES}
        if not (listed or before.listed or before.dropped):
            return
        present = set(map(_series, tasks))
        counts = before.dropped + Counter(series for id, series in before.listed.items() if id not in listed)
        self._known[key] = _Known(listed, Counter({series: counts[series] for series in counts.keys() & present}))

    def dropped(self, key: Key, task: Task) -> int:
        """The exits of the task's replica and template that have left Swarm's history."""
        known = self._known.get(key)
        return known.dropped[_series(task)] if known else 0

    def forget(self, key: Key) -> None:
        self._known.pop(key, None)


def _series(task: Task) -> _Series:
    return place_of(task), task.template

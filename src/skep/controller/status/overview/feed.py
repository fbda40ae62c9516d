"""Holds the overview's items under a version, and tells each watcher what has changed since its own version."""

import asyncio
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import fields, replace
from itertools import islice
from typing import Any, Protocol

from skep.model.views.overview import Overview, OverviewChange, RemovedItems
from skep.planner.explain.problems import by_urgency

LISTS = tuple(field.name for field in fields(RemovedItems))
"""The names of the overview's lists, such as "nodes"."""

CHANGES_KEPT = 10_000
"""Changed items to remember, besides the newest version. A watcher that is further behind gets a snapshot."""


class Item(Protocol):
    """An item of one of the overview's lists."""

    @property
    def id(self) -> str: ...


class Feed:
    """The overview's lists, and a log of their recent changes.

    Changes are staged, and become visible together. `epoch` tells this server's versions from earlier ones.
    """

    def __init__(self, epoch: str) -> None:
        self._epoch = epoch
        self._number = 0
        self._lists: dict[str, dict[str, Any]] = {name: {} for name in LISTS}
        self._staged: dict[tuple[str, str], Item | None] = {}
        self._log: deque[tuple[tuple[str, str], ...]] = deque()  # the changed items of each version, by list and ID
        self._logged = 0
        self._messages: dict[int | None, Overview] = {}  # cached answers, by how many versions a watcher is behind
        self._published = asyncio.Event()

    @property
    def version(self) -> str:
        return f"{self._epoch}-{self._number}"

    def stage(self, name: str, old: Iterable[Item], new: Iterable[Item]) -> None:
        """Replace the items `old` of a list by `new`."""
        before = {item.id: item for item in old}
        for item in new:
            previous = before.pop(item.id, None)
            if previous is not item and previous != item:
                self._staged[name, item.id] = item
        self._staged.update({(name, id): None for id in before})

    def publish(self) -> None:
        """Make the staged changes a new version, if there are any."""
        if not self._staged:
            return
        for (name, id), item in self._staged.items():
            if item is None:
                self._lists[name].pop(id, None)
            else:
                self._lists[name][id] = item
        while self._logged > CHANGES_KEPT:
            self._logged -= len(self._log.popleft())
        self._log.append(tuple(self._staged))
        self._logged += len(self._staged)
        self._number += 1
        self._staged = {}
        self._messages = {}
        self._published.set()
        self._published = asyncio.Event()

    async def wait(self, version: str, seconds: float) -> None:
        """Wait for a version other than this one, at most `seconds`."""
        if seconds and version == self.version:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._published.wait(), seconds)

    def since(self, version: str, wall_s: float) -> Overview:
        """Return the changes since a version, or a snapshot if it is unknown. Watchers share the result."""
        behind = next((n for n in range(len(self._log) + 1) if version == f"{self._epoch}-{self._number - n}"), None)
        message = self._messages.get(behind) or (self._snapshot() if behind is None else self._change(behind))
        if behind is None or behind <= 1:
            self._messages[behind] = message
        return replace(message, at_s=wall_s)

    def _snapshot(self) -> Overview:
        lists = {name: tuple(items.values()) for name, items in self._lists.items()}
        return Overview(self.version, 0.0, **lists | {"problems": by_urgency(lists["problems"])})

    def _change(self, behind: int) -> OverviewChange:
        """Merge the changes of the last `behind` versions."""
        ids: dict[str, dict[str, None]] = {name: {} for name in LISTS}
        for changes in islice(reversed(self._log), behind):
            for name, id in changes:
                ids[name][id] = None
        changed = {name: tuple(items[id] for id in ids[name] if id in items) for name, items in self._lists.items()}
        removed = {name: tuple(id for id in ids[name] if id not in items) for name, items in self._lists.items()}
        return OverviewChange(self.version, 0.0, removed=RemovedItems(**removed), **changed)

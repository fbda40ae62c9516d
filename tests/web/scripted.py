"""The real web server with an overview that the caller scripts, for states and sizes that no simulation reaches."""

import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

from playwright.sync_api import Page

from skep.controller.status.overview.feed import LISTS, Feed
from skep.model.domains.domain_history import DomainHistoryView
from skep.model.installation.installed import Installed
from skep.model.state import Event
from skep.model.views.overview import Overview
from tests.api.front_double import INFO, FrontDouble
from tests.api.web_running import WebRunning, web_running
from tests.cli.top.overviews import EVENTS, NOW_S
from tests.web.browser import TIMEOUT_S

_HAS_VERSION = """async ([version, seconds]) => {
    const {store} = await import("/web/core/store.js");
    return store.version === version || new Promise((resolve) => {
        store.subscribe(() => store.version === version && resolve(true));
        setTimeout(resolve, seconds * 1000, false);
    });
}"""


class _Front(FrontDouble):
    """Its clock starts at the time of the sample overviews."""

    def __init__(self) -> None:
        super().__init__()
        self.log, self._offset_s = list(EVENTS), NOW_S - time.monotonic()
        self.runs = SimpleNamespace(listed=AsyncMock(return_value=()))

    async def overview(self, since: str = "", wait_s: float = 0.0) -> Overview:
        return replace(await super().overview(since, wait_s), at_s=time.monotonic() + self._offset_s)


class ScriptedSite:
    def __init__(self, server: WebRunning, front: _Front) -> None:
        self._server, self._front = server, front

    def link(self, role: str = "admin") -> str:
        return f"http://127.0.0.1:{self._server.port}/#key={self._server.key(role)}"

    def show(self, overview: Overview) -> None:
        """Replace everything. Watchers receive the difference."""
        current = self._front.feed.since("", 0)
        self._publish({name: (getattr(current, name), getattr(overview, name)) for name in LISTS})

    def update(self, **lists: Any) -> None:
        """Add or replace items."""
        self._publish({name: ((), items) for name, items in lists.items()})

    def upgrade(self, overview: Overview, events: list[Event]) -> None:
        """Act like a newer server with another history. Watchers receive a snapshot."""
        old, new = self._front.feed, Feed("upgraded")
        for name in LISTS:
            new.stage(name, (), getattr(overview, name))
        new.publish()

        async def switch() -> None:
            self._front.feed, self._front.log = new, events
            self._front.server = replace(self._front.server, info=replace(INFO, version="99.0"))
            old.stage("nodes", (), overview.nodes)
            old.publish()  # wakes its watchers

        self._server.run(switch())

    def name_installation(self, name: str) -> None:
        """Act like a server that `skep install` has set up. Only a page that loads later sees that."""
        self._front.installed = Installed(name, "10.0.0.1", "")

    def set_events(self, events: Iterable[Event]) -> None:
        """Replace the event log. Only a page that loads later sees that."""
        self._front.log = list(events)

    def set_histories(self, *histories: DomainHistoryView) -> None:
        self._front.histories = histories

    def wait_until_shown(self, page: Page) -> None:
        assert page.evaluate(_HAS_VERSION, [self._front.feed.version, TIMEOUT_S])

    def _publish(self, changes: dict[str, tuple[Any, Any]]) -> None:
        async def publish() -> None:
            for name, (old, new) in changes.items():
                self._front.feed.stage(name, old, new)
            self._front.feed.publish()

        self._server.run(publish())


@contextmanager
def scripted_site(state_dir: Path, overview: Overview) -> Iterator[ScriptedSite]:
    front = _Front()
    with web_running(front, state_dir) as server:
        site = ScriptedSite(server, front)
        site.show(overview)
        yield site


def in_stacks(overview: Overview, size: int) -> Overview:
    """Put the services `worker-N` into stacks of `size` services."""
    names = {}
    for number, service in enumerate(one for one in overview.services if one.id.startswith("worker-")):
        names[service.id] = f"app{number // size + 1}_{service.id}"
    services = (
        replace(one, id=names[one.id], stack=names[one.id].partition("_")[0]) if one.id in names else one
        for one in overview.services
    )
    replicas = (
        replace(one, service=names[one.service], id=one.id.replace(one.service, names[one.service]))
        if one.service in names
        else one
        for one in overview.replicas
    )
    return replace(overview, services=tuple(services), replicas=tuple(replicas))

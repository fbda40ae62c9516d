"""Logs in to hosts in the background, and remembers the last result. A reconcile never waits for a login."""

import asyncio
import math
from collections.abc import Callable
from dataclasses import dataclass

from skep.model.errors import RejectedError, SkepError
from skep.model.hosts.hosts import HostFacts
from skep.ports import Clock, LendsHosts

RECENT_S = 5.0
"""The age up to which an action relies on a login, such as that of the apply. Docker itself refuses a second Swarm."""


@dataclass(frozen=True, slots=True)
class Login:
    """The result of the login that began at `began_s`: facts, or the last of `failures` errors in a row."""

    began_s: float = -math.inf
    ended_s: float = -math.inf
    facts: HostFacts | None = None
    error: str = ""
    failures: int = 0


class HostLogins:
    """The last login to each endpoint."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._last: dict[str, Login] = {}
        self._running: dict[str, asyncio.Task[None]] = {}

    def last(self, endpoint: str) -> Login:
        return self._last.get(endpoint, Login())

    def known(self) -> list[HostFacts]:
        """The facts of all hosts whose last login has succeeded."""
        return [login.facts for login in self._last.values() if login.facts]

    def refresh(
        self, plugin: LendsHosts, endpoint: str, age_max_s: float, changed: Callable[[], None] | None = None
    ) -> asyncio.Task[None] | None:
        """Start a login unless the last one is recent, and return the one that runs. Calls `changed` if it has news."""
        if endpoint not in self._running and self._clock.monotonic_s() - self.last(endpoint).ended_s >= age_max_s:
            task = asyncio.create_task(self._log_in(plugin, endpoint, changed))
            self._running[endpoint] = task
            task.add_done_callback(lambda _: self._running.pop(endpoint))
        return self._running.get(endpoint)

    async def facts(self, plugin: LendsHosts, endpoint: str, age_max_s: float = RECENT_S) -> HostFacts:
        """Return facts that are at most so old. Raises RejectedError if the login fails."""
        since_s = self._clock.monotonic_s() - age_max_s
        last = self.last(endpoint)
        if last.facts is None or last.began_s <= since_s:
            await self._log_in(plugin, endpoint, None)
        if (facts := self.last(endpoint).facts) is None:
            raise RejectedError(self.last(endpoint).error)
        return facts

    def note(self, endpoint: str, facts: HostFacts) -> HostFacts:
        """Record and return the facts after skep has changed a host. Logins that began earlier no longer count."""
        now_s = self._clock.monotonic_s()
        self._last[endpoint] = Login(now_s, now_s, facts)
        return facts

    def forget(self, endpoint: str) -> None:
        """Discard all that is known of a host, including the results of running logins."""
        self._last[endpoint] = Login(self._clock.monotonic_s())

    def cancel(self) -> None:
        for task in self._running.values():
            task.cancel()

    async def _log_in(self, plugin: LendsHosts, endpoint: str, changed: Callable[[], None] | None) -> None:
        began_s = self._clock.monotonic_s()
        facts = None
        error = ""
        try:
            facts = await plugin.examine(endpoint)
        except SkepError as caught:
            error = str(caught)
        before = self.last(endpoint)
        if began_s < before.began_s:  # a later login, `note` or `forget` has overtaken this one
            return
        failures = before.failures + 1 if error else 0
        self._last[endpoint] = Login(began_s, self._clock.monotonic_s(), facts, error, failures)
        if changed and (error != before.error or _state(facts) != _state(before.facts)):
            changed()


def _state(facts: HostFacts | None) -> tuple[object, ...]:
    """The facts whose change is worth a reconcile."""
    return (facts.machine_id, facts.has_docker, facts.node_id, facts.outside_swarms) if facts else ()

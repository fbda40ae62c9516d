"""Asks the proxies whether they can reach a held service, and whether they have its hold."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from skep.controller.domains.connections import Connections
from skep.controller.domains.proxies import Proxies
from skep.model.domains.domains import router_mark
from skep.model.domains.urls import RoutedResponse, UrlCheck, UrlFault, UrlReply
from skep.model.stack import ServiceOptions
from skep.planner.domains.proxies import Proxy
from skep.planner.domains.targets import Target
from skep.ports import Clock, UrlProbes

CONFIRM_S = 15.0
"""A release waits this long for the proxies to read its hold. That takes about 1 s, and up to 7 s on slow hosts."""

CONFIRM_POLL_S = 0.2
_RECHECK_S = 2.0

ASK_S = 5.0
"""The time for the answer of the service's own router."""


@dataclass(frozen=True, slots=True)
class Held:
    """A service whose requests may wait. `service` is its full name."""

    cluster: str
    service: str
    options: ServiceOptions


@dataclass(frozen=True, slots=True)
class HoldChecks:
    """The questions of a hold. The listeners in `on_responses` get the responses that the proxies have counted."""

    proxies: Proxies
    probes: UrlProbes
    tester: Connections
    clock: Clock
    on_responses: list[Callable[[Sequence[RoutedResponse]], None]] = field(default_factory=list)

    async def connections(self, held: Held) -> dict[str, bool]:
        """Whether each proxy can connect to the service, by its node's name. A proxy that cannot tell is left out."""
        return await self.tester.test(held.cluster, held.service, held.service, held.options.port)

    async def answers(self, held: Held) -> bool:
        """Whether the service's own router answers through a proxy."""
        check = _check(held)
        with suppress(TimeoutError):
            async with asyncio.timeout(ASK_S):
                proxies = await self.proxies.of(held.cluster, held.service) or ()
                for proxy in proxies:
                    if check.is_answer(await self._request(check, proxy)):
                        return True
        return False

    async def lacking(self, held: Held, token: str, age_s: float) -> list[str]:
        """Wait until all working proxies have the hold of this token and age. Returns the nodes of those that lack it.

        A proxy that refuses skep's connection has no visitors either, unless all do: then skep's own way is broken.
        """
        check = replace(_check(held), hold=token)
        proxies = await self.proxies.of(held.cluster, held.service) or ()
        confirmed: set[str] = set()
        refusing: set[str] = set()

        async def confirm(proxy: Proxy) -> None:
            while not (reply := await self._request(check, proxy)).is_marked:
                if reply.fault is UrlFault.CONNECTION and confirmed:
                    refusing.add(proxy.node)
                    return
                await self.clock.sleep(CONFIRM_POLL_S)
            confirmed.add(proxy.node)

        with suppress(TimeoutError):
            async with asyncio.timeout(max(CONFIRM_S - age_s, _RECHECK_S)):
                await asyncio.gather(*map(confirm, proxies))
        return [proxy.node for proxy in proxies if proxy.node not in confirmed | refusing]

    async def _request(self, check: UrlCheck, proxy: Proxy) -> UrlReply:
        reply = await self.probes.probe(Target("", check).through(proxy))
        for listener in self.on_responses:
            listener(reply.routed)
        return reply


def _check(held: Held) -> UrlCheck:
    """A request for the first domain. One is enough, because a proxy reads all labels of a service at once."""
    url = f"https://{held.options.domains[0]}/"
    return UrlCheck(url, mark=router_mark(held.service), verifies=False, logins=UrlCheck.of(held.options).logins)

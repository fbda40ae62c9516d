"""The reports of a hold: visitors who wait are no outage and no downtime, unless no successor answers."""

import pytest

from skep.model.domains.domain_history import DomainHistoryView, Wait
from skep.model.domains.urls import UrlState
from tests.sim.own_hosts import A, B, C
from tests.sim.site.held_site import HeldSite, held, shop

pytestmark = pytest.mark.slow


async def history(site: HeldSite) -> DomainHistoryView:
    [view] = await site.core.domain_histories.views()
    return view


async def downtime(site: HeldSite) -> tuple[list[str], bool]:
    """The reasons of the outages, and whether the counts of requests have downtime."""
    view = await history(site)
    assert view.requests
    return [outage.reason for outage in view.outages], bool(view.requests.down_minutes)


def answer(site: HeldSite, status_in_blackout: int) -> None:
    site.probes.sites["https://shop.test/"] = lambda: 200 if site.is_listening() else status_in_blackout


def test_a_blackout_is_a_wait_that_the_next_leader_still_knows() -> None:
    async def body(site: HeldSite) -> None:
        answer(site, 502)
        await site.send("shop", shop("2"))
        await site.blackout()
        domain = await site.domain()
        assert (domain.state, domain.is_held, domain.cause, domain.advice) == (UrlState.FAILING, True, "", "")
        await site.when(lambda: site.ends)
        await site.clock.sleep(130)
        assert await downtime(site) == ([], False)
        assert not (await site.domain()).is_held
        await site.restart(20)
        [end] = site.ends
        assert (await history(site)).waits == (Wait(end.stopped_s, end.waited_s),)

    held(body)


def test_proxies_that_find_the_successor_late_cause_no_outage() -> None:
    async def body(site: HeldSite) -> None:
        await site.send("shop", shop("2"))
        await site.blackout()
        site.probes.unrouted = {A, B, C}
        site.probes.sites["https://shop.test/"] = lambda: 503
        await site.when(lambda: site.ends)
        await site.clock.sleep(10)
        assert (await site.domain()).is_held
        site.probes.unrouted = set()
        answer(site, 502)
        await site.clock.sleep(70)
        assert await downtime(site) == ([], False)

    held(body)


def test_an_error_of_the_application_is_an_outage_during_a_hold_too() -> None:
    async def body(site: HeldSite) -> None:
        answer(site, 500)
        await site.send("shop", shop("2"))
        await site.blackout()
        assert not (await site.domain()).is_held
        await site.when(lambda: site.ends)
        await site.clock.sleep(70)
        [reason], was_down = await downtime(site)
        assert (reason[:8], was_down) == ("HTTP 500", True)

    held(body)


def test_a_hold_without_an_answer_is_an_outage_since_the_stop() -> None:
    async def body(site: HeldSite) -> None:
        answer(site, 502)
        await site.send("shop", shop("deaf"))
        await site.blackout()
        await site.clock.sleep(30)
        assert await downtime(site) == ([], False)
        await site.when(lambda: site.ends)
        await site.clock.sleep(10)
        view = await history(site)
        assert ([outage.start_s for outage in view.outages], view.waits) == ([site.ends[0].stopped_s], ())
        [reason], was_down = await downtime(site)
        assert (reason[:8], was_down) == ("HTTP 502", True)
        assert not (await site.domain()).is_held

    held(body)

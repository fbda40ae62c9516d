"""A server that is missing or differs is a problem, unless an install, a patch round or a dead host explains it."""

from dataclasses import replace

import pytest

from skep.model.installation.installed import ExpectedServers
from skep.model.maintenance import RoundStep
from skep.planner.explain.installed_problems import INSTALL_S
from tests.fakes.host_control import Outcome
from tests.sim.installation.served_site import CURRENT, EXPECTED, SILENT, ServedSite, served
from tests.sim.own_hosts import A, B, C
from tests.sim.site.installation import OPS

pytestmark = pytest.mark.slow


async def told_after(site: ServedSite, seconds: float) -> list[str]:
    await site.clock.sleep(seconds)
    return [alert.reason for alert in site.alerts()]


@pytest.mark.parametrize(
    ("reply", "reason", "words"),
    [
        (SILENT, "ServerMissing", "does not respond"),
        (replace(CURRENT, build="older"), "ServerDiffers", "another version"),
        (replace(CURRENT, settings="edited"), "ServerDiffers", "other settings"),
    ],
)
def test_a_lasting_difference_is_one_alert_until_it_is_fixed(reply, reason, words):
    async def body(site: ServedSite) -> None:
        await site.core.installation.servers.expect(EXPECTED)
        site.replies[B] = reply
        assert (await told_after(site, 150), await told_after(site, 200)) == ([], [reason])
        [problem] = await site.needs_you()
        assert (problem.subject, problem.command, words in problem.cause) == (B, "skep install", True)
        await site.restart()
        await site.clock.sleep(300)
        await site.core.installation.servers.announce()
        await site.restart()
        assert (await told_after(site, 300), len(site.open_alerts())) == ([reason], 1)
        site.replies[B] = CURRENT
        assert (await told_after(site, 300), site.open_alerts()) == ([reason], [])

    served(body)


def test_only_a_lone_server_without_a_heartbeat_is_told_so():
    async def body(site: ServedSite) -> None:
        async def lacks(expected: ExpectedServers) -> bool:
            await site.restart()
            await site.core.installation.servers.expect(expected)
            return await site.core.lacks_heartbeat()

        alone = replace(EXPECTED, settings={A: CURRENT.settings})
        assert not await lacks(alone)
        site.sim.receivers = (OPS,)
        assert (await lacks(alone), await lacks(EXPECTED)) == (True, False)
        site.sim.installed = replace(site.sim.installed, wants_alerts=False)
        assert not await lacks(alone)

    served(body)


def test_the_leader_compares_itself_too():
    async def body(site: ServedSite) -> None:
        await site.core.installation.servers.expect(replace(EXPECTED, settings={A: "newer"}))
        await site.clock.sleep(250)
        assert [(problem.subject, problem.reason) for problem in await site.needs_you()] == [(A, "ServerDiffers")]

    served(body)


@pytest.mark.parametrize("is_first", [True, False])
def test_an_install_is_silent_until_it_counts_as_interrupted(is_first):
    async def body(site: ServedSite) -> None:
        if not is_first:
            await site.core.installation.servers.expect(EXPECTED)
            await site.core.installation.servers.announce()
        site.replies[B] = SILENT
        await site.restart()
        assert (await told_after(site, INSTALL_S - 60), await site.core.status.problems()) == ([], ())
        assert await told_after(site, 400) == ["ServerMissing"]

    served(body)


def test_a_dead_host_is_one_alert_that_names_the_install():
    async def body(site: ServedSite) -> None:
        await site.core.installation.servers.expect(EXPECTED)
        site.site.switch(B if site.db_host != B else C, on=False)
        assert await told_after(site, 600) == ["HostDown"]
        [problem] = await site.core.status.problems()
        assert "`skep install`" in problem.advice

    served(body)


def test_a_server_may_be_away_during_its_hosts_turn_in_a_round():
    async def body(site: ServedSite) -> None:
        await site.core.installation.servers.expect(EXPECTED)
        site.systems[B].outcome = Outcome(takes_s=500)
        await site.start()
        await site.reach(RoundStep.RUN, B)
        site.replies[B] = SILENT
        await site.clock.sleep(400)
        await site.reach(RoundStep.ACTIVATE, B)
        site.replies[B] = CURRENT
        assert ((await site.result()).state, await told_after(site, 300)) == ("succeeded", [])

    served(body)

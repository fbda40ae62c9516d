"""The leader reads each host's live table, for `skep status` and `skep doctor`."""

from dataclasses import replace

import pytest

from skep.model.doctor.doctor import Check
from skep.model.hosts.firewall import FirewallTable, merged
from tests.sim.installation.served_site import EXPECTED, ServedSite, served
from tests.sim.own_hosts import A, B, C
from tests.sim.site.installation import CLUSTER

pytestmark = pytest.mark.slow

CURRENT = FirewallTable(merged((A, B, C)), (2377, 7538, 7946), (4789, 7946))
OLD = replace(CURRENT, sources=merged((A, B)))


async def install(site: ServedSite, *, firewall: bool | None) -> None:
    for address in (A, B, C):
        site.systems[address].firewall = CURRENT if firewall else None
    await site.core.installation.record_install(replace(EXPECTED, firewall=firewall))
    await site.clock.sleep(5)


async def reasons(site: ServedSite) -> list[str]:
    return [problem.reason for problem in await site.core.status.problems()]


async def exposure(site: ServedSite) -> list[str]:
    checkup = await site.core.doctor.examine(CLUSTER)
    return [finding.result for finding in checkup.findings if finding.check is Check.EXPOSURE]


@pytest.mark.parametrize(
    ("table", "reason", "stays_on"), [(OLD, "FirewallStale", True), (None, "FirewallNotLoaded", False)]
)
def test_a_wrong_table_is_one_alert_until_an_install(table, reason, stays_on):
    async def body(site: ServedSite) -> None:
        await install(site, firewall=True)
        site.systems[B].firewall = table
        await site.clock.sleep(120)
        assert await exposure(site) == ["ok", "failed", "ok"]
        await site.restart()
        await site.clock.sleep(120)
        await site.core.installation.servers.announce()
        await site.restart()
        await site.clock.sleep(300)
        assert await reasons(site) == [reason]
        assert [alert.reason for alert in site.alerts()] == [reason]
        await install(site, firewall=stays_on)
        assert await reasons(site) == []

    served(body)


def test_a_table_that_cannot_be_read_keeps_its_problem():
    async def body(site: ServedSite) -> None:
        await install(site, firewall=True)
        site.systems[B].firewall = OLD
        await site.clock.sleep(70)
        site.systems[B].has_sudo = False
        await site.clock.sleep(70)
        assert await reasons(site) == ["FirewallStale"]
        assert await exposure(site) == ["ok", "unknown", "ok"]

    served(body)


def test_a_table_that_missed_its_removal_is_still_watched():
    async def body(site: ServedSite) -> None:
        await install(site, firewall=False)
        site.systems[B].firewall = OLD
        site.site.change(B, has_firewall=True)
        await site.clock.sleep(180)
        assert await reasons(site) == ["FirewallStale"]

    served(body)


def test_the_doctor_suggests_the_setting_until_the_folder_decides():
    async def body(site: ServedSite) -> None:
        for firewall in (None, False, True):
            await install(site, firewall=firewall)
            suggestions = await site.core.installation.servers.suggestions()
            assert any("`firewall_allow`" in text for text in suggestions) == (firewall is None)
            assert await reasons(site) == []

    served(body)

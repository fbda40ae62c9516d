"""The shop's URL among the other features: alerts, stops, backups, lost hosts and patch rounds."""

import pytest

from skep.model.maintenance import RoundStep
from skep.model.spec import Key
from skep.model.volume_backups.transfers import TransferKind
from tests.sim.maintenance.maintained import ANN
from tests.sim.own_hosts import B, C
from tests.sim.site.installation import URL, Installation, installed

pytestmark = pytest.mark.slow

FRONT, DB = Key.parse("workload/shop_front"), Key.parse("workload/db")


async def state(site: Installation) -> str:
    return (await site.core.status.view(FRONT)).url.state


def test_each_problem_is_told_once_through_backups_and_restarts() -> None:
    async def body(site: Installation) -> None:
        probes, now_s = site.sim.url_probes, site.clock.wall_s()
        site.status, probes.valid_s = 502, (now_s - 80_000, now_s + 6000)
        await site.clock.sleep(400)
        await site.restart()
        await site.transfer(TransferKind.BACKUP)
        await site.clock.sleep(400)
        told = [("CertificateExpiring", ""), ("UrlFailing", "HTTP 502")]
        assert [(alert.reason, alert.error) for alert in site.open_alerts()] == told
        assert not [message for message in site.events("Resolved") if "shop.test" in message]
        site.status, probes.valid_s = 200, (now_s, now_s + 86_000)
        await site.clock.sleep(300)
        assert (len(site.alerts()), site.open_alerts()) == (2, [])

    installed(body)


@pytest.mark.parametrize("offset_s", [0, 1, 15, 29])
def test_a_stop_alarms_nobody_and_a_lost_host_explains_a_dead_url(offset_s: int) -> None:
    """If the host dies just before a probe, the URL is a problem before the Swarm misses the host."""

    async def body(site: Installation) -> None:
        for key in (Key.parse("stack/shop"), DB):
            await site.core.lifecycle.carry_out("stop", key, (), ANN)
            await site.clock.sleep(300)
            assert (await state(site), site.alerts()) == ("stopped", [])
            await site.core.lifecycle.carry_out("start", key, (), ANN)
            await site.clock.sleep(60)
        await site.clock.sleep(offset_s)
        site.site.switch(site.db_host, on=False)
        await site.clock.sleep(200)
        causes = {alert.reason: alert.cause for alert in site.alerts()}
        assert await state(site) == "failing"
        assert "HostDown" in causes
        assert causes["UrlFailing"].startswith(f"{URL} does not answer (node {site.db_host}: host is down")

    installed(body)


def test_the_history_has_the_backup_and_names_the_lost_host() -> None:
    async def body(site: Installation) -> None:
        await site.transfer(TransferKind.BACKUP)
        await site.clock.sleep(120)
        site.site.switch(site.db_host, on=False)
        await site.clock.sleep(200)
        [history] = await site.core.domain_histories.views()
        assert f"node {site.db_host}: host is down" in history.outages[-1].reason
        assert {one.kind for one in history.annotations} == {"release", "backup"}

    installed(body)


def test_a_node_that_was_drained_long_ago_hides_nothing() -> None:
    async def body(site: Installation) -> None:
        await site.core.nodes.drain(B, "managers", ANN)
        await site.clock.sleep(240)
        site.status = 502
        await site.restart()
        await site.clock.sleep(600)
        assert [alert.reason for alert in site.alerts()] == ["UrlFailing"]

    installed(body)


@pytest.mark.parametrize("force", [False, True])
def test_a_round_stops_for_a_lost_url_under_a_new_leader(force: bool) -> None:
    async def body(site: Installation) -> None:
        await site.start(nodes=(B, C))
        await site.reach(RoundStep.RUN)
        site.status = 502
        await site.hand_over()
        round = await site.result()
        assert (round.error, site.out()) == (f"{URL} (HTTP 502) no longer answers, for 5m", set())
        await site.clock.sleep(300)
        reasons = [alert.reason for alert in site.alerts()]
        assert (reasons, site.reboots()[C]) == (["MaintenanceStopped", "UrlFailing"], 0)
        site.status = 502 if force else 200
        round = await site.resume(force=force)
        assert (round.state, any("URLs have not" in text for text in round.warnings)) == ("succeeded", force)

    installed(body)


@pytest.mark.parametrize("was_broken", [True, False])
def test_a_round_awaits_no_url_that_was_broken_or_is_stopped(was_broken: bool) -> None:
    async def body(site: Installation) -> None:
        site.status = 502 if was_broken else 200
        await site.start(nodes=(B,))
        await site.reach(RoundStep.RUN)
        if not was_broken:
            await site.core.lifecycle.carry_out("stop", DB, (), ANN)
        assert (await site.result()).state == "succeeded"

    installed(body)


def test_a_long_backup_delays_a_round_and_alarms_nobody() -> None:
    async def body(site: Installation) -> None:
        await site.clock.sleep(60)
        site.restic.last_pass_s = 500
        await site.transfer(TransferKind.BACKUP)
        await site.clock.sleep(60)
        assert await state(site) == "halted"
        await site.start(nodes=(B,))
        await site.until(lambda round: f"that has stopped {URL}" in round.message, 400)
        site.restic.last_pass_s = 3
        assert ((await site.result()).state, site.events("NeedsYou")) == ("succeeded", [])

    installed(body)

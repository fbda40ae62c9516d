"""The pause of a rebuilt site, with every feature turned on."""

from copy import deepcopy

import pytest

from skep.model.errors import RefusedError, RejectedError
from skep.model.restic import restic
from skep.model.volume_backups.transfers import TransferKind
from skep.planner.alerts.text import title_of
from skep.store.documents import PAUSES_PATH, UPKEEP_PATH
from tests.fakes.restic import REPOSITORY
from tests.sim.installation.served_site import ServedSite, served
from tests.sim.loop import run
from tests.sim.own_hosts import A, B, C, managers
from tests.sim.site.installation import ALIVE, BACKUP_S, CLUSTER, OPS, VOLUME, Installation, installed

pytestmark = pytest.mark.slow


def heartbeats(site: Installation) -> int:
    return sum(attempt.receiver == ALIVE.name for attempt in site.sim.senders.attempts)


def test_nothing_fires_in_a_pause_and_nothing_catches_up_after_it() -> None:
    async def body(site: Installation) -> None:
        async def traces() -> object:
            runs, backups = await site.core.runs.history("job"), site.core.transfers.records.of(CLUSTER, VOLUME)
            checkup = await site.core.doctor.records.get(CLUSTER)
            upkeep, snapshots = await site.disk.get(UPKEEP_PATH + REPOSITORY.name), site.restic.repository.snapshots
            return runs.last_due_s, backups.last_due_s, checkup.last_due_s, upkeep, deepcopy(snapshots)

        await site.clock.sleep(2 * BACKUP_S - site.clock.wall_s() % BACKUP_S + 150)
        view = await site.core.site_pause.pause("ann")
        assert {schedule.name for schedule in view.schedules} == {"job", f"{CLUSTER}/{VOLUME}", CLUSTER}
        before, beats = await traces(), heartbeats(site)
        await site.clock.sleep(4 * BACKUP_S)
        await site.restart()
        await site.clock.sleep(4 * BACKUP_S)
        assert not (await site.core.alerts.test(ALIVE.name)).accepted
        assert (await traces(), heartbeats(site)) == (before, beats)
        assert [(job.suspended, job.next_s) for job in await site.core.schedules.list()] == [("paused", 0)]

        await site.core.site_pause.resume("ann")
        await site.clock.sleep(30)
        assert (await traces(), heartbeats(site)) == (before, beats + 1)
        assert not (await site.core.site_pause.pause("ann")).is_paused
        resumed_s = site.clock.wall_s()
        await site.clock.sleep(BACKUP_S)
        runs, backups = await site.core.runs.history("job"), site.core.transfers.records.of(CLUSTER, VOLUME)
        assert min(runs.last_due_s, backups.last_due_s) > resumed_s
        assert {work.state for work in (*runs.runs, *backups.transfers)} == {"succeeded"}
        titles = [title_of(message) for message in site.sim.senders.accepted(OPS.name)]
        assert titles == ["(Rehearsal or rebuild) Needs you: server skep", "Resolved: server skep"]
        assert [alert.reason for alert in site.alerts()] == ["SitePaused"]

    installed(body)


@pytest.mark.parametrize("is_rebuild", [False, True])
def test_a_new_server_sends_no_heartbeat_before_it_can_be_paused(is_rebuild: bool) -> None:
    async def main() -> None:
        site = ServedSite()
        try:
            await site.begin()
            await site.clock.sleep(120)
            assert not heartbeats(site)
            if is_rebuild:
                await site.core.site_pause.pause("ann")
            await site.site.apply(managers(A, B, C))
            await site.clock.sleep(120)
            assert bool(heartbeats(site)) is not is_rebuild
        finally:
            await site.life.kill()

    run(main)


def test_a_paused_copy_can_get_a_repository_of_its_own():
    async def body(site: ServedSite) -> None:
        await site.core.site_pause.pause("ann")
        assert [delivery.change for delivery in await site.deliver("secret")] == ["created"]

    served(body)


def test_a_paused_site_reads_its_repository_and_refuses_to_write() -> None:
    async def body(site: ServedSite) -> None:
        await site.deliver("secret")
        assert await site.back_up() == "succeeded"
        await site.core.site_pause.pause("ann")
        with pytest.raises(RefusedError, match="skep resume"):
            await site.transfer(TransferKind.BACKUP)
        with pytest.raises(RefusedError, match="skep resume"):
            await site.transfer(TransferKind.MOVE, node=min({A, B, C} - {site.db_host}))
        with pytest.raises(RefusedError, match=r"skep resume.*--no-save"):
            await site.transfer(TransferKind.RESTORE, force=True)
        for action in (restic.Init(), restic.Check(), restic.Prune(), restic.Forget(("0a",))):
            with pytest.raises(RejectedError, match="skep resume"):
                await site.core.restic_jobs.create(restic.Order("job", CLUSTER, "", REPOSITORY.name, action))
        for options in ({"no_save": True, "force": True}, {"as_name": "trial"}):
            await site.transfer(TransferKind.RESTORE, **options)
            restore = await site.ended()
            assert (restore.state, restore.error, restore.warning) == ("succeeded", "", "")

    served(body)


def test_an_unreadable_pause_lasts_until_it_is_resumed() -> None:
    async def body(site: ServedSite) -> None:
        await site.disk.put(f"{PAUSES_PATH}site", b"[")
        await site.restart()
        assert (await site.core.site_pause.view()).is_paused
        await site.core.site_pause.resume("ann")
        await site.restart()
        assert not (await site.core.site_pause.view()).is_paused

    served(body)

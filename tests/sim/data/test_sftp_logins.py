"""The jobs of all nodes and transfers share the logins of an SFTP repository."""

import asyncio
from dataclasses import replace

import pytest

from skep.controller.volume_backups.sftp_logins import LOGINS_MAX, ROUTINE_MAX, UNSEEN_S, LoginsTakenError, SftpLogins
from skep.model.restic.restic import Backup, BatchPlace, Order
from skep.model.volume_backups.transfers import TransferKind, TransferState
from skep.planner.volume_backups.restic_batches import SLOTS_MAX
from skep.planner.volume_backups.restic_requests import JobInputs, service_body
from skep.planner.volume_backups.transitions import STALL_S
from tests.fakes.restic import REPOSITORY
from tests.sim.data.backed_up import with_repository
from tests.sim.loop import SimClock, run

SFTP = replace(REPOSITORY, url="sftp:backups.test:skep")


def batch(name: str, volumes: int = 30) -> list[Order]:
    places = (BatchPlace(number, volumes) for number in range(volumes))
    return [Order(name, "prod", "A", "offsite", Backup(f"v{place.number}"), place=place) for place in places]


def test_the_batches_of_all_nodes_stay_within_the_limit():
    async def test():
        clock = SimClock()
        logins = SftpLogins(clock)
        assert [logins.take(batch(name), SFTP, is_urgent=False) for name in "abcda"] == [4, 2, 1, 1, 4]
        with pytest.raises(LoginsTakenError):
            logins.take(batch("e"), SFTP, is_urgent=False)
        assert logins.take(batch("e"), REPOSITORY, is_urgent=False) == SLOTS_MAX
        assert sum(logins.take(batch(name), SFTP, is_urgent=True) for name in "fg") == LOGINS_MAX - ROUTINE_MAX
        with pytest.raises(LoginsTakenError):
            logins.take(batch("h"), SFTP, is_urgent=True)
        await clock.sleep(UNSEEN_S)
        logins.keep(batch("a"), SFTP)
        assert logins.take(batch("h"), SFTP, is_urgent=False) == 2

    run(test)


def test_a_batch_is_told_its_share():
    body = service_body(JobInputs(batch("a"), replace(SFTP, secrets={}), "restic", "origin", {}, slots=2), "a", {}, "")
    assert "SKEP_SLOTS=2" in body["TaskTemplate"]["ContainerSpec"]["Env"]


@pytest.mark.slow
@with_repository
async def test_backups_wait_for_a_login_however_long_the_others_take(shop):
    shop.sim.repositories = {SFTP.name: SFTP}
    await shop.restart()
    keys = [f"v{number}" for number in range(LOGINS_MAX + 1)]
    for key in keys:
        shop.set_policy(key, **{"while": "running"})
        shop.db["volumes"].append(f"{key}:/{key}")
    await shop.deploy()
    for key in keys:
        shop.restic.write(shop.node().host, f"shop_{key}", "row")
    await shop.transfer(TransferKind.BACKUP, "shop_v0")
    shop.restic.delays_s = {f"shop_{key}": STALL_S + 20 for key in keys[:ROUTINE_MAX]}
    backups = asyncio.gather(*(shop.transfer(TransferKind.BACKUP, f"shop_{key}") for key in keys))
    most = 0
    while not backups.done():
        most = max(most, len(shop.restic.repositories[SFTP.url].locks))
        await shop.sim.clock.sleep(1)
    assert (most, set(await backups)) == (ROUTINE_MAX, {TransferState.SUCCEEDED})

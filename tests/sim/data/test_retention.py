"""The backups that retention must spare, and the report of those that are gone."""

from copy import deepcopy
from dataclasses import replace

import pytest

from skep.controller.state.records import RESTORED_PATH
from skep.model.views.overview import Attention
from skep.model.views.views import ApplyOptions, Caller
from skep.model.volume_backups.transfers import TransferKind, TransferRequest
from skep.store.memory import MemoryStore
from tests.fakes.restic import REPOSITORY
from tests.sim.data.backed_up import BackedUp, with_repository
from tests.sim.database import VOLUME
from tests.sim.stack_files import request

pytestmark = pytest.mark.slow


async def begin(shop: BackedUp, **keep: int) -> None:
    """Deploy a policy, and take its first backup. No check is due."""
    shop.sim.repositories = {REPOSITORY.name: replace(REPOSITORY, check="0 0 29 2 *")}
    await shop.restart()
    shop.set_policy(keep=keep)
    await shop.deploy()
    shop.restic.write(shop.node().host, VOLUME, "row")
    await shop.back_up_as_scheduled()


def backups(shop: BackedUp) -> int:
    return len(shop.restic.repository.tagged())


async def events(shop: BackedUp, reason: str) -> list[str]:
    return [event.message for event in await shop.core.status.events(0, 0) if event.reason == reason]


async def restore_store(shop: BackedUp, documents, *, is_marked: bool = True) -> None:
    await shop.life.kill()
    shop.sim.store = MemoryStore()
    for document in documents:
        await shop.sim.store.put(document.key, document.value)
    if is_marked:
        await shop.sim.store.put(RESTORED_PATH, b"1")
    await shop.restart()


@with_repository
async def test_a_manual_backup_outlasts_the_next_one_of_its_day(shop: BackedUp):
    await begin(shop, daily=7)
    await shop.transfer(TransferKind.BACKUP)
    for _ in range(2):
        await shop.back_up_as_scheduled()
    oldest, manual, _, newest = (transfer.snapshot for transfer in shop.history())
    assert [snapshot.id for snapshot in shop.restic.repository.tagged()] == [oldest, manual, newest]


@pytest.mark.parametrize("kind", [TransferKind.BACKUP, TransferKind.MOVE])
def test_only_a_scheduled_backup_replaces_another_and_an_event_says_so(kind: TransferKind):
    async def test(shop: BackedUp):
        await begin(shop, last=1)
        [other] = (node.host.name for node in shop.workers if node is not shop.node())
        await shop.transfer(kind, node=other if kind is TransferKind.MOVE else "")
        await shop.sim.clock.sleep(30)
        assert (backups(shop), await events(shop, "BackupForgotten")) == (2, [])
        nightly = shop.restic.repository.tagged()[0].id
        await shop.back_up_as_scheduled()
        [event] = await events(shop, "BackupForgotten")
        assert (backups(shop), f"the backup {nightly[:8]} of " in event, "(scheduled)" in event) == (2, True, True)

    with_repository(test)()


@with_repository
async def test_an_append_only_repository_is_not_said_to_have_deleted_anything(shop: BackedUp):
    shop.restic.repository.append_only = True
    await begin(shop, last=1)
    await shop.back_up_as_scheduled()
    assert "append-only" in (await shop.problems(30))["RetentionFailed"].error
    assert (await events(shop, "BackupForgotten"), await events(shop, "Pruned")) == (
        [],
        ["the prune found nothing to delete"],
    )


@pytest.mark.guard
@pytest.mark.parametrize(("last", "is_marked"), [(1, True), (3, True), (3, False)])
def test_a_restored_keep_waits_for_a_deploy_and_a_check(last: int, is_marked: bool):
    async def test(shop: BackedUp):
        await begin(shop, last=1)
        documents = await shop.sim.store.list("")
        shop.set_policy(keep={"last": 3})
        await shop.deploy()
        await shop.back_up_as_scheduled()
        await restore_store(shop, documents, is_marked=is_marked)
        await shop.restart()
        shop.set_policy(keep={"last": 1})
        await shop.core.commands.apply(request(shop.spec()), Caller("page"), ApplyOptions(is_from_store=True))
        assert ("RetentionHeld" in await shop.problems(10)) is is_marked
        await shop.back_up_as_scheduled()
        [problem] = (await shop.problems(0)).values()
        assert problem.reason == "RetentionHeld"
        assert "stack/shop" in problem.advice
        assert backups(shop) == 3
        shop.set_policy(keep={"last": last})
        await shop.deploy()
        await shop.back_up_as_scheduled()
        assert (await shop.problems(30), backups(shop), shop.jobs("check")) == ({}, last, 1)

    with_repository(test)()


@with_repository
async def test_a_restored_keep_asks_the_folder_for_one_delivery(shop: BackedUp):
    await begin(shop, last=1)
    delivery = request(shop.spec()), Caller("ann"), ApplyOptions(marks={"shop": "mark"})
    await shop.core.commands.apply(*delivery)
    await restore_store(shop, await shop.sim.store.list(""), is_marked=True)
    await shop.restart()
    assert [view.restored for view in await shop.core.deliveries.views()] == [True]
    await shop.core.commands.apply(*delivery)
    assert [view.restored for view in await shop.core.deliveries.views()] == [False]


@with_repository
async def test_damage_that_a_restore_finds_ends_retention_for_good(shop: BackedUp):
    await begin(shop, last=1)
    shop.restic.repository.lost_rows, documents = {"row"}, await shop.sim.store.list("")
    await shop.core.transfers.start(TransferRequest(TransferKind.RESTORE, VOLUME, "ann", force=True))
    assert "RepositoryDamaged" in await shop.problems(30)
    await shop.back_up_as_scheduled()
    await restore_store(shop, documents)
    await shop.deploy()
    await shop.back_up_as_scheduled()
    assert ([*await shop.problems(0)], backups(shop)) == (["RepositoryDamaged"], 3)


@pytest.mark.parametrize("is_made_anew", [False, True])
def test_an_emptied_repository_needs_you_and_backups_go_on(is_made_anew: bool):
    async def test(shop: BackedUp):
        shop.db["volumes"] += ["log:/log"]
        shop.set_policy("log")
        await begin(shop, last=2)
        await shop.transfer(TransferKind.BACKUP, "shop_log")
        repository, password = shop.restic.repository, shop.restic.repository.password
        repository.empty()
        if is_made_anew:
            repository.password, repository.id = password, "another"
        await shop.back_up_as_scheduled()
        await shop.restart()
        [problem] = (await shop.problems(10)).values()
        assert (problem.reason, problem.attention, backups(shop)) == ("RepositoryLost", Attention.NEEDS_YOU, 1)
        assert problem.advice.endswith("for shop_log.")
        volumes = (await shop.core.volumes.list()).volumes
        assert [(bool(volume.backup_s), volume.is_backup_lost) for volume in volumes] == [(True, False), (False, True)]

    with_repository(test)()


@with_repository
async def test_a_repository_that_returns_or_gets_a_new_url_is_not_lost(shop: BackedUp):
    await begin(shop, last=2)
    before = deepcopy(shop.restic.repository)
    shop.restic.repository.empty()
    await shop.core.transfers.history(VOLUME)
    assert [*await shop.problems(5)] == ["RepositoryLost"]
    shop.restic.repositories[REPOSITORY.url] = before
    await shop.core.transfers.history(VOLUME)
    assert (await shop.problems(5), (await shop.core.volumes.list()).volumes[0].backup_s > 0) == ({}, True)
    shop.sim.repositories = {REPOSITORY.name: replace(REPOSITORY, url="rest:http://new.test")}
    await shop.restart()
    await shop.back_up_as_scheduled()
    assert await shop.problems(0) == {}

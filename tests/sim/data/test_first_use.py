"""A new volume whose repository has its data, as after the loss of the whole Swarm."""

import re
from dataclasses import replace

import pytest

from skep.model.errors import RefusedError
from skep.model.restic.backup_sets import BackupSet, SetName
from skep.model.restic.restic import Listing, Snapshot, SnapshotKind
from skep.model.views.overview import Attention
from skep.model.views.views import Caller
from skep.model.views.volume_views import VolumeRequest
from skep.model.volume_backups.transfers import BackupSearch, TransferKind, TransferRequest, TransferState
from skep.planner.volumes.first_use import NewVolume, held_pins, search_of
from tests.fakes.restic import SECRET, Content, SimSnapshot
from tests.planner.volume_backups.swarms import node
from tests.sim.controller import workload
from tests.sim.data.backed_up import CLUSTER, BackedUp, with_repository
from tests.sim.database import VOLUME

ASKED = VolumeRequest(VOLUME, "ann")


def inherit(shop: BackedUp, cluster: str = CLUSTER, kind: str = "backup") -> None:
    """Give the volume a policy, and a snapshot from an earlier Swarm."""
    shop.set_policy(keep={"last": 1})
    repository, tags = shop.restic.repository, (f"skep.{kind}", f"skep.volume={VOLUME}", "skep.origin=lost")
    repository.password = SECRET
    repository.snapshots.append(SimSnapshot("a" * 64, cluster, f"/volumes/{VOLUME}", tags, 1e9, Content(("row",), 9)))


@with_repository
async def test_the_service_waits_for_the_restore_even_after_a_restart(shop):
    inherit(shop)
    shop.set_policy(schedule="@every 30s")
    await shop.send()
    await shop.sim.clock.sleep(10)
    shop.restic.repository.cut = True
    await shop.restart()
    problems = await shop.problems(100)
    problem = problems.pop("WaitingForVolume")
    assert (problem.attention, list(problems), shop.copies()) == (Attention.NEEDS_YOU, [], [])
    assert f"skep volume restore {VOLUME} --from offsite" in problem.advice
    shop.restic.repository.cut = False
    assert await shop.transfer(TransferKind.RESTORE) is TransferState.SUCCEEDED
    assert shop.restic.content(shop.node().host, VOLUME).rows == ("row",)
    shop.set_policy()
    await shop.send()
    await shop.settle()
    await shop.transfer(TransferKind.BACKUP)
    assert await shop.problems() == {}


@pytest.mark.slow
@with_repository
async def test_backups_are_excused_only_while_their_service_waits(shop):
    inherit(shop)
    shop.db["volumes"].append("log:/log")
    for key in ("data", "log"):
        shop.set_policy(key, schedule="@every 1m")
    await shop.send()
    [problem] = (await shop.problems(140)).values()
    assert "all its new volumes" in problem.advice
    assert {due.state for due in shop.history("shop_log")} == {TransferState.SKIPPED}
    await shop.core.volumes.pin(replace(ASKED, force=True), shop.workers[0].host.name)
    shop.set_node(shop.workers[0], availability="pause")
    assert "BackupFailed" in await shop.problems(70)


@with_repository
async def test_a_restore_records_that_it_has_passed_over_an_earlier_swarm(shop):
    await shop.deploy()
    inherit(shop)
    await shop.transfer(TransferKind.BACKUP)
    begun = await shop.core.transfers.start(TransferRequest(TransferKind.RESTORE, VOLUME, "ann", force=True))
    assert "--at aaaaaaaa" in begun.warning


@pytest.mark.parametrize("is_deployed", [False, True])
def test_an_empty_start_needs_force_and_deletes_no_backup(is_deployed):
    async def test(shop):
        inherit(shop)
        node = shop.workers[0].host.name
        if is_deployed:
            await shop.send()
        with pytest.raises(RefusedError, match=r"would start empty.*--force"):
            await shop.core.volumes.pin(ASKED, node)
        await shop.core.volumes.pin(replace(ASKED, force=True), node)
        await shop.deploy()
        await shop.transfer(TransferKind.BACKUP)
        assert (await shop.problems(), shop.runs_on(), len(shop.restic.repository.tagged())) == ({}, [node], 2)

    with_repository(test)()


@pytest.mark.parametrize("case", ["another cluster", "a draft", "on a node"])
def test_other_snapshots_hold_nothing(case):
    async def test(shop):
        inherit(shop, "test" if case == "another cluster" else CLUSTER, "draft" if case == "a draft" else "backup")
        if case == "on a node":
            shop.restic.write(shop.workers[1].host, VOLUME, "newer")
        await shop.deploy()
        assert (await shop.problems(0), shop.runs_on()) == ({}, shop.copies())

    with_repository(test)()


@with_repository
async def test_a_volume_that_was_given_up_starts_empty(shop):
    inherit(shop)
    await shop.transfer(TransferKind.RESTORE, node=shop.workers[0].host.name)
    await shop.deploy()
    await shop.core.commands.delete(shop.spec().key, Caller("ann"))
    await shop.settle()
    await shop.core.volumes.remove(ASKED)
    await shop.deploy()
    assert shop.restic.content(shop.node().host, VOLUME).rows == ()


@with_repository
async def test_the_consent_in_an_earlier_swarm_does_not_count(shop):
    inherit(shop)
    await shop.core.transfers.records.change(CLUSTER, VOLUME, lambda now: replace(now, search=BackupSearch("lost")))
    await shop.send()
    assert (list(await shop.problems(20)), shop.copies()) == (["WaitingForVolume"], [])


@with_repository
async def test_a_job_that_gets_the_volume_later_waits_too(shop):
    job = workload("load", 1) | {"Restart": {"Policy": "never"}}
    await shop.sim.apply(job)
    await shop.sim.clock.sleep(20)
    inherit(shop)
    mount = {"Type": "volume", "Source": VOLUME, "Target": "/data", "Backup": {"To": "offsite"}}
    await shop.sim.apply(job | {"Mounts": [mount]})
    assert (list(await shop.problems(20)), shop.copies()) == (["WaitingForVolume"], [])


@with_repository
async def test_an_unreadable_repository_holds_the_service_until_it_shows_its_backups(shop):
    inherit(shop)
    shop.restic.repository.cut = True
    await shop.send()
    problem = (await shop.problems(90))["WaitingForVolume"]
    assert (problem.attention, shop.copies()) == (Attention.NEEDS_YOU, [])
    assert "cannot reach repository offsite" in problem.cause + problem.error
    shop.restic.repository.cut = False
    assert f"skep volume restore {VOLUME} --from offsite" in (await shop.problems(60))["WaitingForVolume"].advice
    assert shop.copies() == []


@pytest.mark.parametrize("fault", ["hangs", "wrong_password", "unread"])
def test_a_service_starts_by_itself_once_its_repository_shows_no_backup(fault):
    async def test(shop):
        inherit(shop, "another")
        repository = shop.restic.repository
        sound = getattr(repository, fault)
        setattr(repository, fault, {"b" * 64} if fault == "unread" else True)
        await shop.send()
        assert ("WaitingForVolume" in await shop.problems(200), shop.copies()) == (True, [])
        setattr(repository, fault, sound)
        await shop.until(shop.copies, 60)

    with_repository(test)()


@with_repository
async def test_the_advised_pin_deploys_while_the_repository_is_down(shop):
    inherit(shop)
    shop.restic.repository.cut = True
    await shop.send()
    advice = (await shop.problems(90))["WaitingForVolume"].advice
    [node] = re.findall(rf"`skep volume pin {VOLUME} (\S+) --force`", advice)
    with pytest.raises(RefusedError, match=r"cannot tell whether it has backups.*--force"):
        await shop.core.volumes.pin(ASKED, node)
    await shop.core.volumes.pin(replace(ASKED, force=True), node)
    await shop.send()
    await shop.settle()
    assert (await shop.problems(0), shop.runs_on()) == ({}, [node])


@with_repository
async def test_one_job_searches_for_all_volumes_of_a_first_deploy(shop):
    shop.set_policy()
    for number in range(12):
        shop.set_policy(f"v{number}")
    shop.db["volumes"] += [f"v{number}:/v{number}" for number in range(10)]
    shop.file["services"]["web"] = {"image": "web:1", "volumes": ["v10:/a", "v11:/b"], "depends_on": ["db"]}
    await shop.deploy()
    assert shop.jobs("snapshots") == 1


@with_repository
async def test_a_folder_is_searched_on_the_node_of_each_volume(shop):
    inherit(shop)
    shop.set_policy("log")
    shop.sim.repositories["offsite"] = replace(shop.sim.repositories["offsite"], url="/srv/backups")
    home, other = (worker.host.name for worker in shop.workers[:2])
    shop.restic.unshared_folders[home] = shop.restic.repository
    shop.db["deploy"] = {"placement": {"constraints": [f"node.hostname=={home}"]}}
    placed = {"placement": {"constraints": [f"node.hostname=={other}"]}}
    shop.file["services"]["app"] = {"image": "web:1", "volumes": ["log:/log"], "deploy": placed}
    shop.db["depends_on"] = ["app"]
    await shop.send()
    problems = await shop.problems(60)
    assert (shop.copies("shop_log"), shop.copies()) == ([other], [])
    assert "has its data" in problems["WaitingForVolume"].cause


@pytest.mark.parametrize(("volume", "is_held"), [(VOLUME, True), ("named", True), ("blog_data", False)])
def test_a_set_of_a_later_skep_holds_only_the_volumes_that_it_may_have(volume: str, is_held: bool) -> None:
    sealed = BackupSet("a", "shop", 1.0, cluster="managers", is_readable=False)
    part = Snapshot("1", "named", SnapshotKind.DRAFT, 1.0, "managers", "old", part_of=sealed.name)
    other = Snapshot("2", "wiki_data", SnapshotKind.BACKUP, 2.0, "managers", "old")
    new = NewVolume("managers", volume, "offsite", node("a"), "new")
    assert search_of(new, Listing((part, other), sets=(sealed,))).blocks_service is is_held


def test_a_saved_old_copy_is_no_backup_for_the_search() -> None:
    saved = Snapshot("2", VOLUME, SnapshotKind.REPLACED, 2.0, "managers", "old", old_node="b")
    assert not search_of(NewVolume("managers", VOLUME, "offsite", node("a"), "new"), Listing((saved,))).snapshot_s


def test_data_that_a_restore_has_replaced_does_not_hide_the_set() -> None:
    dump = Snapshot("1", VOLUME, SnapshotKind.DUMP, 1.0, "managers", "old", part_of=SetName("shop", "a"))
    saved = Snapshot("2", VOLUME, SnapshotKind.REPLACED, 2.0, "managers", "old")
    new = NewVolume("managers", VOLUME, "offsite", node("a"), "new")
    assert (
        "`skep stack restore shop --wait`"
        in held_pins(new, search_of(new, Listing((dump, saved), "new")), ()).trouble.advice
    )

"""The upkeep of a repository that only a stack uses, and the volumes of a set taken one by one."""

from dataclasses import replace
from functools import partial

import pytest

from skep.controller.volume_backups import retention
from skep.model.errors import RefusedError
from skep.model.views.views import Caller
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferRequest
from skep.planner.volume_backups.restic_tags import SET_TAG
from tests.fakes.restic import SECRET, Content, SimSnapshot
from tests.planner.stack_backups.test_format import RECORDED
from tests.sim.data.backed_up import CLUSTER
from tests.sim.data.test_retention import restore_store
from tests.sim.stack_backups.application import BACKUP, DATA, DRILL, RESTORE, UPLOADS, Application, with_application

pytestmark = pytest.mark.slow

with_overview = partial(with_application, overview=True)


async def scheduled(app: Application, then_s: float = 20) -> str:
    """Take a set that `keep` may forget, and leave time for the retention."""
    backup = await app.do(BACKUP, due_s=app.sim.clock.wall_s())
    await app.sim.clock.sleep(then_s)
    return backup.set_id


def kept(app: Application) -> list[str]:
    """The sets in the repository. Each must have its seal, its two parts and nothing else."""
    tags = [tag for snapshot in app.restic.repository.snapshots for tag in snapshot.tags if tag.startswith(SET_TAG)]
    assert {*map(tags.count, tags)} == {3}, tags
    return [tag.removeprefix(SET_TAG) for tag in dict.fromkeys(tags)]


def jobs(app: Application, command: str) -> int:
    return sum(words[0] == command for _, words in app.restic.calls)


async def alone(app: Application, kind: TransferKind, volume: str, node: str = "") -> Transfer:
    begun = await app.core.transfers.start(TransferRequest(kind, volume, "ann", node=node, force=True))
    ended = await app.core.transfers.get(volume, begun.id, wait_s=900)
    assert ended.state == "succeeded", ended
    return ended


def test_keep_spares_the_manual_the_proven_and_the_releases_set(monkeypatch):
    monkeypatch.setattr(retention, "FORGET_MAX", 3)

    async def test(app):
        app.policy |= {"keep": {"last": 1}, "drill": "@yearly", "before_release": True}
        await app.open()
        manual, proven = (await app.do(BACKUP)).set_id, await scheduled(app)
        await app.do(DRILL)
        nightly = await scheduled(app)
        app.web["image"] = "web:2"
        await app.open()
        await app.sim.clock.sleep(20)
        release = (await app.result()).set_id
        assert kept(app) == [manual, proven, nightly, release]
        last = await scheduled(app)
        assert (kept(app), jobs(app, "prune"), await app.problems(0)) == ([manual, proven, release, last], 1, {})

    with_overview(test)()


@pytest.mark.guard
@with_application
async def test_a_keep_that_comes_with_a_release_waits_for_the_next_backup(app):
    await app.open()
    old = [await scheduled(app), await scheduled(app)]
    app.policy |= {"keep": {"last": 1}, "before_release": True}
    app.web["image"] = "web:2"
    await app.open()
    await app.sim.clock.sleep(20)
    assert kept(app) == [*old, (await app.result()).set_id]


@pytest.mark.parametrize("command", ["snapshots", "forget"])
def test_a_restore_that_meets_the_retention_keeps_its_set_or_touches_nothing(command):
    async def test(app):
        app.policy["keep"] = {"last": 1}
        await app.open()
        old = await scheduled(app)
        app.restic.holds_s[command] = 12
        new = await scheduled(app, 4)
        await app.start(RESTORE, set_id=old, force=True)
        restore = await app.result()
        await app.sim.clock.sleep(30)
        if command == "snapshots":
            assert (restore.state, kept(app)) == ("succeeded", [old, new])
        else:
            assert ("just being removed" in restore.error, restore.outage_s, kept(app)) == (True, 0, [new])

    with_application(test)()


@with_overview
async def test_damage_holds_the_retention_and_an_emptied_repository_is_noticed(app):
    app.policy["keep"] = {"last": 1}
    app.sim.repositories["offsite"] = replace(app.sim.repositories["offsite"], check="*/2 * * * *")
    await app.restart()
    await app.open()
    await scheduled(app)
    app.restic.repository.damaged = True
    assert list(await app.problems(130)) == ["RepositoryDamaged"]
    await scheduled(app)
    assert len(app.sealed()) == 2
    app.restic.repository.empty()
    await app.core.transfers.history(UPLOADS)
    assert "`skep stack backup` for shop" in (await app.problems(10))["RepositoryLost"].advice
    await scheduled(app)
    assert "ends after a day" in (await app.problems(0))["RepositoryLost"].advice


@with_overview
async def test_a_seal_that_cannot_be_read_for_a_while_keeps_its_parts(app):
    await app.open()
    old, repository = await scheduled(app), app.restic.repository
    repository.unread = {seal.id for seal in repository.tagged("skep.seal")}
    new = await scheduled(app)
    assert "stack shop" in (await app.problems(0))["RetentionFailed"].cause
    repository.unread = set()
    assert (await app.problems(60), kept(app)) == ({}, [old, new])


@with_application
async def test_the_parts_of_a_lost_seal_stay_as_long_as_their_set_would(app):
    app.policy["keep"] = {"last": 2}
    await app.open()
    old, repository = await scheduled(app), app.restic.repository
    repository.snapshots.remove(*repository.tagged("skep.seal"))
    newer = [await scheduled(app)]
    assert len(repository.tagged(SET_TAG + old)) == 2
    newer.append(await scheduled(app))
    assert kept(app) == newer


@with_application
async def test_a_due_drill_waits_for_the_first_set_in_a_new_repository(app):
    app.sim.repositories["other"] = replace(app.sim.repositories["offsite"], name="other", url="rest:http://other/")
    await app.restart()
    await app.open()
    await scheduled(app)
    app.policy["to"] = "other"
    await app.open()
    assert (await app.start(DRILL, due_s=app.sim.clock.wall_s())).state == "skipped"


@pytest.mark.parametrize("is_marked", [True, False])
def test_a_restored_keep_waits_for_a_deploy_and_a_check(is_marked):
    async def test(app):
        app.policy["keep"] = {"last": 1}
        await app.open()
        await scheduled(app)
        documents = await app.sim.store.list("")
        app.policy["keep"] = {"last": 3}
        await app.open()
        await scheduled(app)
        await restore_store(app, documents, is_marked=is_marked)
        await scheduled(app)
        assert ("stack shop" in (await app.problems(0))["RetentionHeld"].cause, len(app.sealed())) == (True, 3)
        await app.open()
        await scheduled(app)
        assert (await app.problems(10), len(kept(app)), jobs(app, "check")) == ({}, 3, 1)

    with_overview(test)()


# --- Single volumes


@pytest.mark.guard
@pytest.mark.parametrize("format", ["1", "2"])
def test_new_volumes_wait_for_the_set_of_an_earlier_swarm(format):
    async def test(app):
        del app.web["depends_on"]
        app.restic.repository.password = SECRET
        for entry in RECORDED:
            tags = tuple(tag.replace("format=1", f"format={format}") for tag in entry["tags"])
            snapshot = SimSnapshot(entry["id"], CLUSTER, entry["paths"][0], tags, 1e9, Content(("row",), 9))
            app.restic.repository.snapshots.append(snapshot)
        await app.send()
        assert "`skep stack restore shop --wait`" in (await app.problems())["WaitingForVolume"].advice
        assert app.copies(DATA) == app.copies(UPLOADS) == []
        if format == "1":
            await app.start(RESTORE)
            assert (await app.result()).state == "succeeded"
            await app.open()
            assert app.content(DATA).rows[0] == app.content(UPLOADS).rows[0] == "row"

    with_overview(test)()


@with_application
async def test_a_volume_is_restored_from_a_newer_set_but_never_from_a_dump(app):
    await app.open()
    singles = [await alone(app, TransferKind.BACKUP, volume) for volume in (DATA, UPLOADS)]
    await app.do(BACKUP)
    (dump, _), (files, _) = [(await app.core.transfers.history(volume)).snapshots for volume in (DATA, UPLOADS)]
    assert [(view.purpose, view.stack) for view in (dump, files)] == [("dump", "shop"), ("backup", "shop")]
    request = TransferRequest(TransferKind.RESTORE, DATA, "ann")
    for snapshot in ("", dump.id):
        with pytest.raises(RefusedError, match=r"is a dump.*`skep stack restore shop --at "):
            await app.core.transfers.plan(replace(request, snapshot=snapshot))
    assert (await app.core.transfers.plan(replace(request, snapshot=singles[0].snapshot))).snapshot
    plan = await app.core.transfers.plan(replace(request, volume=UPLOADS))
    assert (plan.snapshot, "other volumes stay as they are" in str(plan.notes)) == (files.id, True)
    await alone(app, TransferKind.MOVE, DATA, app.home(UPLOADS).host.name)


@with_overview
async def test_the_advice_brings_back_a_dump_and_a_volume_with_its_own_policy(app):
    app.db["volumes"].append("log:/log")
    app.file["volumes"]["log"] = {"x-skep": {"backup": {"to": "offsite"}}}
    await app.open()
    await alone(app, TransferKind.BACKUP, "shop_log")
    set_id = (await app.do(BACKUP)).set_id[:8]
    node = app.home(UPLOADS).host.name
    app.rows.clear()  # the newest are lost with the node
    app.sim.world.vanish(app.home(DATA))
    advice = (
        f"`skep stack restore shop db --from offsite --node {node} --at {set_id} --wait` and "
        "`skep volume restore shop_log"
    )
    assert advice in str(await app.problems(90))
    with pytest.raises(RefusedError, match="is a dump"):
        await alone(app, TransferKind.RESTORE, "shop_log", node)
    with pytest.raises(RefusedError, match="skep stack stop shop"):
        await app.plan(RESTORE, node=node)
    await app.core.lifecycle.carry_out("stop", app.spec().key, (), Caller("ann"))
    await app.sim.clock.sleep(15)
    assert "skep stack restore shop" in (await alone(app, TransferKind.RESTORE, "shop_log", node)).warning
    await app.restart()
    await app.core.lifecycle.carry_out("start", app.spec().key, (), Caller("ann"))
    problems = await app.problems(30)
    assert not app.serving(DATA)
    assert "`skep stack restore shop --at " in problems["VolumeDamaged"].error
    await app.do(RESTORE, force=True)
    await app.sim.clock.sleep(15)
    rows = app.sealed()[0][DATA].rows
    assert (app.content(DATA).rows[: len(rows)], len(app.serving(DATA))) == (rows, 1)


@with_application
async def test_a_plan_names_the_volume_that_it_takes_out_of_another_stacks_set(app):
    app.web["volumes"] = ["uploads:/up:ro"]
    await app.open()
    writer = {"image": "web:1", "volumes": [f"{UPLOADS}:/up"]}
    app.name, app.file = "blog", {"services": {"web": writer}, "volumes": {UPLOADS: {"external": True}}}
    assert "stack shop no longer backs up volume shop_uploads" in str((await app.send()).notes)

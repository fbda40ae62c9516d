"""Backups, restores and moves on a simulated Swarm. `transfer_run.py` checks the data throughout."""

import asyncio
from dataclasses import replace
from itertools import count

import pytest

from skep.controller.state.records import RESTORED_PATH
from skep.model.errors import NotFoundError, RefusedError
from skep.model.runs.runs import RunRequest
from skep.model.spec import Key
from skep.model.views.overview import Attention
from skep.model.views.views import Caller
from skep.model.views.volume_views import VolumeRequest, VolumeView
from skep.model.volume_backups.transfers import TransferRequest, TransferStep
from skep.model.volumes.copy_marks import TRIAL_S
from skep.planner.volume_backups.transitions import STALL_S
from skep.store.memory import MemoryStore
from tests.fakes.restic import SECRET, STALE_S, Content, SimLock
from tests.sim.controller import workers
from tests.sim.data.transfer_run import BACKUP, MOVE, RESTORE, Shop, with_shop
from tests.sim.database import VOLUME
from tests.sim.stack_files import request

DB, ANN = Key.parse("workload/shop_db"), Caller("ann")
ASKED = VolumeRequest(VOLUME, "ann")
ON_WORKERS = {"placement": {"constraints": ["node.role==worker"]}}


async def view(shop: Shop, volume: str = VOLUME) -> VolumeView:
    return next(one for one in (await shop.core.volumes.list()).volumes if one.name == volume)


def drafts(shop: Shop) -> int:
    return len(shop.restic.repository.tagged("skep.draft"))


def with_overview(test):
    return with_shop(test, overview=True)


# --- Backups


@with_overview
async def test_a_backup_stops_the_writer_on_purpose_and_keeps_one_snapshot(shop):
    once = {"restart_policy": {"condition": "none"}, **ON_WORKERS}
    shop.file["services"] |= {
        "migrate": {"image": "web:1", "command": ["sh", "-c", "exit 0"], "volumes": ["data:/d"], "deploy": once},
        "reader": {"image": "web:1", "volumes": ["data:/d:ro"]},
    }
    source, _ = await shop.open()
    shop.restic.last_pass_s = 60
    others = [[task.id for task in shop.swarm.services.named(f"shop_{name}").tasks] for name in ("migrate", "reader")]
    plan = await shop.core.transfers.plan(TransferRequest(BACKUP, VOLUME, "ann"))
    assert (plan.stops, plan.stop_s, plan.source, plan.losses) == (("shop_db",), 600, source.id, ())
    await shop.start(BACKUP)
    await shop.reach(TransferStep.BACKUP)
    rows, problems = tuple(shop.rows), await shop.problems(45)
    assert {(one.reason, one.attention) for one in problems.values()} == {("Halted", Attention.ON_PURPOSE)}
    assert "stopped for the backup of volume shop_data, for at most 10m" in problems["Halted"].cause
    assert (await view(shop)).transfer.bytes_done > 0
    assert not any(one.converged for one in await shop.sim.views() if one.name in ("shop", "shop_db"))
    done = await shop.result()
    [kept] = shop.restic.repository.snapshots
    assert (done.state, done.snapshot, kept.content.rows, kept.content.torn) == ("succeeded", kept.id, rows, False)
    assert (shop.runs_on(), shop.jobs(), 60 < done.outage_s < 75) == ([source.id], [], True)
    assert others == [[task.id for task in shop.swarm.services.named(f"shop_{n}").tasks] for n in ("migrate", "reader")]
    listed = await view(shop)
    assert (listed.size_bytes, listed.backup_s, listed.transfer) == (4096, pytest.approx(kept.time_s), None)
    reasons = [one.reason for one in shop.core.event_log.since(0)]
    assert [one for one in reasons if one.startswith("Backup")] == ["BackupStarted", "BackupSucceeded"]
    assert "NeedsYou" not in reasons
    assert [one.message for one in shop.core.event_log.since(0) if "by a user" in one.message] == []
    assert await shop.problems(20) == {}


@with_shop
async def test_the_service_returns_at_the_deadline_and_the_snapshot_is_discarded(shop):
    shop.file["volumes"]["data"] = {"x-skep": {"backup": {"to": "offsite", "stop_deadline": "1m"}}}
    source, _ = await shop.open()
    await shop.start(BACKUP)
    await shop.reach(TransferStep.BACKUP)
    await shop.sim.clock.sleep(1)
    await shop.life.kill()
    await shop.sim.clock.sleep(70)
    assert drafts(shop) == 2
    await shop.restart()
    done = await shop.result()
    assert (done.state, done.failed_step, "deadline of 1m" in done.error) == ("failed", TransferStep.BACKUP, True)
    assert (shop.runs_on(), shop.restic.repository.snapshots) == ([source.id], [])


@with_shop
async def test_the_workload_keeps_the_deadline_even_if_the_transfer_hangs(shop):
    shop.file["volumes"]["data"] = {"x-skep": {"backup": {"to": "offsite", "stop_deadline": "1m"}}}
    source, _ = await shop.open()
    await shop.start(BACKUP)
    await shop.reach(TransferStep.BACKUP)
    [task] = [one for one in asyncio.all_tasks() if one.get_name().startswith("transfers ")]
    shop.core.transfers.records.listeners.pop(0)  # the driver's, which would give it a new task
    task.cancel()
    await shop.sim.clock.sleep(50)
    assert shop.runs_on() == []
    await shop.sim.clock.sleep(15)
    assert shop.runs_on() == [source.id]


@with_shop
async def test_a_users_stop_and_start_keep_their_meaning(shop):
    source, _ = await shop.open()
    shop.restic.last_pass_s = 20
    await shop.start(BACKUP)
    await shop.reach(TransferStep.BACKUP)
    await shop.core.lifecycle.carry_out("stop", DB, (), ANN)
    assert (await shop.result()).state == "succeeded"
    await shop.sim.clock.sleep(40)
    assert shop.runs_on() == []
    await shop.start(BACKUP)
    await shop.reach(TransferStep.BACKUP)
    await shop.core.lifecycle.carry_out("start", DB, (), ANN)
    await shop.sim.clock.sleep(10)
    assert shop.runs_on() == []
    assert (await shop.result()).state == "succeeded"
    await shop.sim.until(lambda _: shop.runs_on() == [source.id], 10)


@with_shop
async def test_a_deploy_during_the_stop_waits_and_succeeds(shop):
    source, _ = await shop.open()
    shop.restic.last_pass_s = 200
    await shop.start(BACKUP)
    await shop.reach(TransferStep.BACKUP)
    shop.db["image"] = "web:2"
    shop.file["services"]["second"] = {"image": "web:1", "volumes": ["data:/d"]}
    await shop.core.commands.apply(request(shop.spec()), ANN)
    await shop.sim.clock.sleep(150)
    stack = await shop.core.status.summary(Key.parse("stack/shop"))
    assert ({one.life for one in stack.members}, shop.swarm.services.find("shop_second")) == ({"deploying"}, None)
    assert (await shop.result()).state == "succeeded"
    await shop.sim.converged(100)
    assert shop.runs_on() == shop.runs_on("shop_second") == [source.id]
    assert not shop.restic.repository.tagged()[0].content.torn


@with_shop
async def test_a_backup_waits_for_runs_and_new_runs_wait_for_it(shop):
    idle = {"replicas": 0, "restart_policy": {"condition": "none"}}
    shop.file["services"]["dump"] = {"image": "web:1", "volumes": ["data:/d"], "deploy": idle}
    await shop.open()
    first = await shop.core.runs.start(RunRequest("shop_dump", "ann"))
    await shop.start(BACKUP)
    await shop.reach(TransferStep.WAIT)
    await shop.sim.clock.sleep(1)
    ask = RunRequest("shop_dump", "ann", command=("sh", "-c", "exit 0"), share_volumes=True, timeout_s=5)
    second = await shop.core.runs.start(ask)
    second = await shop.core.runs.get("shop_dump", second.name, 100)
    assert (second.state, second.message) == ("starting", "waiting for the backup of volume shop_data")
    assert (await shop.core.transfers.get(VOLUME)).message == f"waiting until {first.name} has ended"
    assert shop.runs_on()
    await shop.core.runs.cancel("shop_dump", first.name, "ann")
    assert (await shop.result()).state == "succeeded"
    assert (await shop.core.runs.get("shop_dump", second.name, 30)).state == "succeeded"
    assert not shop.restic.repository.tagged()[0].content.torn


@with_shop
async def test_a_writer_that_skep_does_not_manage_is_named_or_voids_the_snapshot(shop):
    source, _ = await shop.open()
    spec = {"Name": "rogue", "TaskTemplate": shop.swarm.services.named("shop_db").spec["TaskTemplate"]}
    shop.swarm.services.create(spec)
    await shop.sim.clock.sleep(5)
    with pytest.raises(RefusedError, match=r"skep does not manage rogue.*--while running"):
        await shop.start(BACKUP)
    await shop.manager.remove_service(shop.swarm.services.named("rogue").id)
    await shop.sim.clock.sleep(15)
    await shop.start(BACKUP)
    await shop.reach(TransferStep.BACKUP)
    await shop.sim.clock.sleep(1)
    await shop.life.kill()
    brief = {
        "Image": "web:1",
        "Command": ["sh", "-c", "exit 0"],
        "Mounts": spec["TaskTemplate"]["ContainerSpec"]["Mounts"],
    }
    template = {**spec["TaskTemplate"], "ContainerSpec": brief, "RestartPolicy": {"Condition": "none"}}
    shop.swarm.services.create({"Name": "rogue", "TaskTemplate": template})
    await shop.sim.clock.sleep(20)
    await shop.restart()
    done = await shop.result()
    assert (done.state, "was started during the copy" in done.error) == ("failed", True)
    assert (shop.runs_on(), shop.restic.repository.snapshots) == ([source.id], [])


@with_shop
async def test_a_backup_while_running_stops_nothing_and_a_due_time_starts_once(shop):
    await shop.open()
    tasks, due_s = shop.tasks(), shop.sim.clock.wall_s()
    first = await shop.start(BACKUP, during="running", due_s=due_s)
    assert (await shop.start(BACKUP, due_s=due_s)).id == first.id
    assert (await shop.start(BACKUP, due_s=due_s + 1)).state == "skipped"
    with pytest.raises(RefusedError, match="the backup of volume shop_data is running"):
        await shop.start(BACKUP)
    assert ((await shop.result()).state, shop.tasks()) == ("succeeded", tasks)
    assert (await shop.start(BACKUP, due_s=due_s + 2, repository="other")).state == "failed"
    assert len(shop.restic.repository.snapshots) == 1


@with_shop
async def test_a_backup_does_not_interrupt_a_release(shop):
    shop.db["deploy"]["update_config"] = {"monitor": "60s"}
    await shop.open()
    shop.db["image"] = "web:2"
    await shop.send()
    await shop.sim.clock.sleep(3)
    await shop.start(BACKUP)
    await shop.reach(TransferStep.STOP)
    record = await shop.core.observations.record(DB)
    assert record.settled == record.observed_generation == 2
    assert (await shop.result()).state == "succeeded"


@with_shop
async def test_two_volumes_of_one_service_are_backed_up_at_once(shop):
    shop.db["volumes"].append("log:/log")
    shop.file["volumes"]["log"] = {}
    source, _ = await shop.open()
    await asyncio.gather(shop.do(BACKUP), shop.do(BACKUP, "shop_log"))
    assert [one.content.torn for one in shop.restic.repository.tagged()] == [False, False]
    assert (drafts(shop), shop.runs_on()) == (0, [source.id])


# --- Moves


@with_shop
async def test_a_move_takes_every_row_along_and_leaves_an_old_copy(shop):
    shop.db["volumes"].append("log:/log")
    shop.file["volumes"]["log"] = {}
    source, target = await shop.open()
    shop.restic.write(source.host, "shop_log", "entry")
    plan = await shop.core.transfers.plan(TransferRequest(MOVE, VOLUME, "ann", node=target.id))
    assert (plan.volumes, plan.stops, shop.jobs(), shop.copies()) == (
        (VOLUME, "shop_log"),
        ("shop_db",),
        [],
        [source.id],
    )
    await shop.start(MOVE, node=target.id)
    for volume in plan.volumes:
        with pytest.raises(RefusedError, match="the move of volume shop_data is running"):
            await shop.core.volumes.remove(VolumeRequest(volume, "ann", accepted_losses=(volume,)))
        with pytest.raises(RefusedError, match="the move of volume shop_data is running"):
            await shop.core.volumes.pin(VolumeRequest(volume, "ann", accepted_losses=(volume,)), target.id)
    assert (await shop.result()).state == (await shop.core.transfers.get("shop_log")).state == "succeeded"
    assert shop.runs_on() == shop.labelled() == shop.labelled("shop_log") == [target.id]
    assert (shop.content(target).rows, shop.content(target, "shop_log").rows) == (tuple(shop.rows), ("entry",))
    assert target.host.volumes[VOLUME].labels == source.host.volumes[VOLUME].labels
    assert ([one.node for one in (await view(shop)).old_copies], drafts(shop)) == ([source.id], 0)
    with pytest.raises(RefusedError, match="is the one in use"):
        await shop.core.volumes.remove(ASKED, target.id)
    assert (await shop.core.volumes.remove(ASKED, source.id)).error == ""
    assert (shop.copies(), (await view(shop)).old_copies) == ([target.id], ())


@pytest.mark.guard
@pytest.mark.slow
@with_shop
async def test_a_move_back_saves_the_old_copy_and_an_old_copy_is_never_used_by_itself(shop):
    source, target = await shop.open()
    await shop.do(MOVE, node=target.id)
    old = shop.content(source)
    back = await shop.do(MOVE, node=source.id)
    [saved] = shop.restic.repository.tagged("skep.replaced")
    assert (saved.id, saved.content, [one.node for one in (await view(shop)).old_copies]) == (
        back.saved_snapshot,
        old,
        [target.id],
    )
    await shop.core.commands.delete(shop.spec().key, ANN)
    await shop.sim.converged(100)
    shop.rows.clear()
    await shop.core.volumes.remove(ASKED)
    assert (shop.copies(), (await view(shop)).state) == ([target.id], "unknown")
    await shop.open()
    assert shop.runs_on() == [source.id]


@with_shop
async def test_the_progress_of_a_pass_over_existing_files_counts_the_whole_volume(shop):
    _, target = await shop.open()
    shop.restic.last_pass_s = 60
    await shop.start(MOVE, node=target.id)
    await shop.reach(TransferStep.RESTORE)
    await shop.sim.clock.sleep(30)
    transfer = (await view(shop)).transfer
    assert (transfer.bytes_done, transfer.bytes_total) == (pytest.approx(2048, rel=0.2), 4096)


@pytest.mark.slow
@with_shop
async def test_a_slow_volume_goes_on_after_a_larger_one_is_copied(shop):
    shop.db["volumes"].append("log:/log")
    shop.file["volumes"]["log"] = {}
    source, target = await shop.open()
    shop.restic.write(source.host, "shop_log", "line", size_bytes=1000)
    shop.restic.delays_s["shop_log"] = STALL_S + 30
    await shop.start(MOVE, node=target.id)
    assert ((await shop.result(within_s=900)).error, shop.runs_on()) == ("", [target.id])


@with_shop
async def test_a_move_is_refused_with_every_fault(shop):
    source, target = await shop.open()
    [manager] = shop.sim.world.group("managers")
    with pytest.raises(RefusedError, match=f"is on node {source.id} already"):
        await shop.start(MOVE, node=source.id)
    with pytest.raises(NotFoundError, match="did you mean shop_data"):
        await shop.start(MOVE, "shop_dat", node=target.id)
    shop.restic.free_bytes[target.id] = 100
    with pytest.raises(RefusedError, match="has 100B free, and the data needs 4KiB"):
        await shop.start(MOVE, node=target.id)
    shop.set_node(shop.node(), availability="pause")
    with pytest.raises(RefusedError, match=r"which is paused.*\n.*does not meet node.role==worker of shop_db"):
        await shop.start(MOVE, node=manager.id)
    assert (shop.core.transfers.records.all(), shop.copies()) == ([], [source.id])


@with_shop
async def test_a_move_gives_an_unpinned_service_its_constraint_before_the_first_copy(shop):
    await shop.deploy_with_docker()
    await shop.deploy(adopt=True)
    target = next(one for one in shop.workers if one is not shop.node()).host.name
    assert shop.pins() == ()
    await shop.start(MOVE, node=target)
    await shop.reach(TransferStep.FIRST_RESTORE)
    assert shop.pins() == (VOLUME,)
    shop.sim.world.kill_task("shop_db")
    assert (await shop.result()).state == "succeeded"
    assert (shop.pins(), shop.runs_on(), (await view(shop)).state) == ((VOLUME,), [target], "pinned")


@with_shop
async def test_a_backup_fails_if_an_unpinned_service_leaves_its_data_behind(shop):
    await shop.deploy_with_docker()
    await shop.deploy(adopt=True)
    shop.restic.repository.password = SECRET
    shop.restic.pass_s, shop.is_restoring, source = 60, True, shop.node()
    await shop.start(BACKUP)
    await shop.reach(TransferStep.FIRST_BACKUP)
    await shop.sim.clock.sleep(2)
    shop.set_node(source, availability="pause", labels=source.labels)
    shop.sim.world.kill_task("shop_db")
    await shop.sim.until(lambda _: shop.runs_on() not in ([], [source.host.name]), 20)
    shop.set_node(source, availability="active", labels=source.labels)
    assert "without its data" in (await shop.result()).error
    assert shop.restic.repository.tagged() == []


@with_shop
async def test_a_cancelled_move_returns_and_marks_the_half_copy(shop):
    source, target = await shop.open()
    await shop.start(MOVE, node=target.id)
    await shop.reach(TransferStep.RESTORE)
    await shop.sim.clock.sleep(2)
    await shop.core.transfers.cancel(VOLUME, "bob", "not now")
    done = await shop.result()
    assert (done.state, done.error, shop.runs_on()) == ("cancelled", "cancelled by bob: not now", [source.id])
    assert [(one.node, one.is_whole) for one in (await view(shop)).old_copies] == [(target.id, False)]
    assert "is incomplete" in (await shop.core.volumes.pin(replace(ASKED, dry_run=True), target.id)).losses[0]
    await shop.start(MOVE, node=target.id)
    await shop.reach(TransferStep.START)
    with pytest.raises(RefusedError, match="too late"):
        await shop.core.transfers.cancel(VOLUME, "bob")
    assert ((await shop.result()).state, shop.restic.repository.tagged("skep.replaced")) == ("succeeded", [])


@pytest.mark.slow
@with_shop
async def test_a_move_fails_unless_the_service_is_seen_running(shop):
    _, target = await shop.open()
    await shop.start(MOVE, node=target.id)
    await shop.reach(TransferStep.RESTORE)
    shop.sim.world.mark_bad("web:1")
    done = await shop.result(within_s=700)
    assert (done.state, done.failed_step, shop.labelled()) == ("failed", TransferStep.START, [target.id])


@with_shop
async def test_a_rollout_spares_both_machines_of_a_move_and_then_takes_the_old_one(shop):
    source, target = await shop.open()
    shop.restic.pass_s = 100
    await shop.start(MOVE, node=target.id)
    await shop.sim.apply(workers(2, Note="new"))
    assert (await shop.result()).state == "succeeded"
    await shop.sim.until(lambda _: source.id not in shop.sim.world.machines, 200 + TRIAL_S)
    assert (shop.runs_on(), (await view(shop)).old_copies) == ([target.id], ())


@with_shop
async def test_a_move_outlives_the_deletion_of_its_stack(shop):
    _, target = await shop.open()
    await shop.start(MOVE, node=target.id)
    await shop.reach(TransferStep.WAIT)
    await shop.core.commands.delete(shop.spec().key, ANN)
    assert (await shop.result()).state == "succeeded"
    assert (shop.labelled(), shop.content(target)) == ([target.id], replace(shop.content(target), torn=False))


@with_shop
async def test_a_transfer_in_a_restored_store_is_not_resumed(shop):
    _, target = await shop.open()
    await shop.start(MOVE, node=target.id)
    await shop.reach(TransferStep.FIRST_RESTORE)
    documents = {one.key: one.value for one in await shop.sim.store.list("")}
    await shop.result()
    await shop.life.kill()
    shop.sim.store, calls = MemoryStore(), len(shop.restic.calls)
    for key, value in (documents | {RESTORED_PATH: b"1"}).items():
        if not key.startswith("pin/"):
            await shop.sim.store.put(key, value)
    await shop.restart()
    assert "restored from a backup" in (await shop.result()).error
    assert (len(shop.restic.calls), shop.runs_on()) == (calls, [target.id])


# --- Restores


@pytest.mark.guard
@pytest.mark.slow
@with_shop
async def test_a_restore_needs_consent_and_keeps_what_it_overwrites(shop):
    source, _ = await shop.open()
    with pytest.raises(NotFoundError, match="has no backup of volume shop_data"):
        await shop.start(RESTORE, force=True)
    first, second = await shop.do(BACKUP), await shop.do(BACKUP)
    with pytest.raises(RefusedError, match=r"is replaced by that of .* use --yes"):
        await shop.start(RESTORE)
    done = await shop.do(RESTORE, force=True, at_s=second.snapshot_s - 1)
    rows = {one.id: one.content.rows for one in shop.restic.repository.snapshots}
    assert done.snapshot == first.snapshot
    assert set(shop.content(source).rows) & set(rows[done.saved_snapshot]) == set(rows[first.snapshot])
    assert (await shop.core.transfers.plan(TransferRequest(RESTORE, VOLUME, "ann"))).snapshot == second.snapshot
    history = await shop.core.transfers.history(VOLUME)
    assert [one.purpose for one in history.snapshots] == ["saved", "backup", "backup"]
    assert [one.kind for one in history.transfers] == [RESTORE, BACKUP, BACKUP]
    await shop.do(RESTORE, force=True, snapshot=done.saved_snapshot[:8])
    assert set(shop.content(source).rows) >= set(rows[done.saved_snapshot])


@pytest.mark.slow
@with_shop
async def test_a_restore_waits_for_a_stale_lock_before_it_stops_the_service(shop):
    await shop.open()
    await shop.do(BACKUP)
    tasks, killed_s = shop.tasks(), shop.sim.clock.monotonic_s() - STALE_S + 200
    shop.restic.repository.locks.append(SimLock("a dead node", exclusive=True, killed_s=killed_s))
    await shop.start(RESTORE, force=True)
    assert ((await shop.core.transfers.get(VOLUME, wait_s=150)).step, tasks <= shop.tasks()) == (
        TransferStep.LOCK,
        True,
    )
    done = await shop.result()
    assert (done.state, done.outage_s < 30) == ("succeeded", True)


@with_shop
async def test_a_restore_under_another_name_touches_no_service(shop):
    source, _ = await shop.open()
    await shop.do(BACKUP)
    tasks = shop.tasks()
    await shop.do(RESTORE, as_name="yesterday")
    assert shop.content(source, "yesterday") == shop.restic.repository.tagged()[0].content
    assert (shop.tasks(), (await view(shop, "yesterday")).node) == (tasks, source.id)
    with pytest.raises(RefusedError, match="live data of shop_db, in volume shop_data"):
        await shop.start(RESTORE, "yesterday", as_name=VOLUME)


@with_shop
async def test_a_cancelled_restore_returns_to_the_earlier_data(shop):
    source, _ = await shop.open()
    await shop.do(BACKUP)
    await shop.start(RESTORE, force=True)
    await shop.reach(TransferStep.RESTORE)
    await shop.sim.clock.sleep(2.5)
    assert shop.content(source).torn
    await shop.core.transfers.cancel(VOLUME, "bob")
    assert (await shop.result()).state == "cancelled"
    assert (shop.content(source).rows, shop.runs_on(), (await view(shop)).damage) == (tuple(shop.rows), [source.id], "")


@pytest.mark.parametrize(
    ("kind", "step", "fault"),
    [
        (RESTORE, TransferStep.SAVE, "hangs"),
        (RESTORE, TransferStep.READ_BACK, "cut"),
        pytest.param(RESTORE, TransferStep.READ_BACK, "hangs", marks=pytest.mark.slow),
        pytest.param(RESTORE, TransferStep.SAVE, "full", marks=pytest.mark.slow),
        pytest.param(BACKUP, TransferStep.BACKUP, "hangs", marks=pytest.mark.slow),
        pytest.param(MOVE, TransferStep.RESTORE, "hangs", marks=pytest.mark.slow),
    ],
)
def test_services_return_soon_while_their_data_is_unwritten(kind, step, fault):
    async def test(shop):
        source, target = await shop.open()
        await shop.do(BACKUP)
        shop.restic.last_pass_s = 20
        await shop.start(kind, **{RESTORE: {"force": True}, MOVE: {"node": target.host.name}, BACKUP: {}}[kind])
        await shop.reach(step)
        await shop.sim.clock.sleep(5)
        setattr(shop.restic.repository, fault, True)
        assert shop.runs_on() == []
        await shop.sim.until(lambda _: shop.runs_on() == [source.id], 90)
        setattr(shop.restic.repository, fault, False)
        done = await shop.result(within_s=900)
        assert (done.state, done.failed_step, shop.content(source).rows) == ("failed", step, tuple(shop.rows))
        assert ("has not responded" in done.error) == (fault == "hangs")
        assert f"{kind.capitalize()}Failed" in await shop.problems()

    with_overview(test)()


@with_shop
async def test_a_restore_that_has_begun_to_write_outlasts_a_hung_repository(shop):
    await shop.open()
    await shop.do(BACKUP)
    await shop.start(RESTORE, force=True)
    await shop.reach(TransferStep.RESTORE)
    shop.restic.repository.hangs = True
    await shop.sim.clock.sleep(120)
    shop.restic.repository.hangs = False
    assert (await shop.result()).state == "succeeded"


@pytest.mark.parametrize(
    ("step", "reason"),
    [(TransferStep.SAVE, "RestoreFailed"), pytest.param(TransferStep.RESTORE, "VolumeDamaged", marks=pytest.mark.slow)],
)
def test_the_problem_of_a_failed_restore_lasts_until_the_next_has_succeeded(step, reason):
    async def test(shop):
        await shop.open()
        await shop.do(BACKUP)
        await shop.start(RESTORE, force=True)
        await shop.reach(step)
        shop.restic.repository.cut = True
        assert (await shop.result(within_s=1500)).state == "failed"
        shop.restic.repository.cut = False
        shop.restic.last_pass_s = 20
        await shop.start(RESTORE, force=True)
        await shop.reach(TransferStep.RESTORE)
        assert reason in await shop.problems(5)
        assert (await shop.result()).state == "succeeded"
        assert reason not in await shop.problems(5)

    with_overview(test)()


@pytest.mark.slow
@with_shop
async def test_no_service_starts_on_a_half_restored_copy(shop):
    source, _ = await shop.open()
    await shop.do(BACKUP)
    await shop.start(RESTORE, force=True)
    await shop.reach(TransferStep.RESTORE)
    await shop.sim.clock.sleep(2.5)
    shop.restic.repository.cut = True
    done = await shop.result(within_s=1500)
    await shop.restart()
    await shop.sim.clock.sleep(60)
    assert (done.state, shop.runs_on()) == ("failed", [])
    assert f"--at {done.saved_snapshot[:8]} --yes" in (await view(shop)).damage
    with pytest.raises(RefusedError, match="incomplete"):
        await shop.start(BACKUP)
    with pytest.raises(RefusedError, match="--accept-loss shop_data"):
        await shop.core.volumes.pin(ASKED)
    shop.restic.put(source.host, VOLUME, Content(tuple(shop.rows)))
    await shop.core.volumes.pin(replace(ASKED, accepted_losses=(VOLUME,)))
    await shop.sim.until(lambda _: shop.runs_on() == [source.id], 10)


@with_shop
async def test_the_volume_of_a_dead_node_is_restored_elsewhere_and_its_stale_copy_stays_unused(shop):
    source, target = await shop.open()
    await shop.let_machines_stay_dead()
    await shop.do(BACKUP)
    shop.sim.world.sicken(source)
    await shop.sim.clock.sleep(40)
    with pytest.raises(RefusedError, match=r"which is down\. Add --node"):
        await shop.start(RESTORE, force=True)
    await shop.do(RESTORE, node=target.id, force=True)
    shop.sim.world.sicken(source, sick=False)
    await shop.sim.clock.sleep(60)
    assert shop.runs_on() == shop.labelled() == [target.id]
    assert [one.node for one in (await view(shop)).old_copies] == [source.id]


@pytest.mark.slow
@pytest.mark.parametrize("is_deployed", [False, True])
def test_a_rebuilt_cluster_finds_its_backups(is_deployed):
    async def first(shop):
        await shop.open()
        await shop.do(BACKUP)
        repositories.update(shop.restic.repositories)

    async def second(shop):
        shop.restic.repositories.update(repositories)
        shop.restic.numbers = count(1000)
        [backup] = (await shop.core.transfers.history(VOLUME)).snapshots
        home = (await shop.open())[0] if is_deployed else shop.sim.world.group("workers")[1]
        if not is_deployed:
            with pytest.raises(RefusedError, match="Add --node"):
                await shop.start(RESTORE)
        await shop.do(RESTORE, **({"force": True} if is_deployed else {"node": home.id}))
        await shop.open()
        rows = next(one.content.rows for one in shop.restic.repository.snapshots if one.id == backup.id)
        assert (shop.runs_on(), shop.content(home).rows[: len(rows)]) == ([home.id], rows)

    repositories = {}
    with_shop(first)()
    with_shop(second, seed=2)()

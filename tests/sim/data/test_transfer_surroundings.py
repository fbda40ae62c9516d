"""Transfers among what happens around them: deploys, rebuilt nodes, second repositories and other commands."""

import re
from dataclasses import replace

import pytest

from skep.model.errors import RefusedError, UnavailableError
from skep.model.restic.restic import CACHE_VOLUME
from skep.model.views.views import Caller
from skep.model.views.volume_views import VolumeRequest
from skep.model.volume_backups.transfers import TransferRequest, TransferStep
from tests.fakes.instances import Machine
from tests.fakes.restic import REPOSITORY, SimRepository
from tests.sim.data.transfer_run import BACKUP, MOVE, RESTORE, Shop, with_shop
from tests.sim.database import VOLUME

ANN, LOG = Caller("ann"), "shop_log"
NEARBY = replace(REPOSITORY, name="nearby", url="rest:http://nearby.test:8000/skep")


def add_log(shop: Shop) -> None:
    shop.db["volumes"].append("log:/log")
    shop.file["volumes"]["log"] = {}


def set_policy(shop: Shop, key: str, repository: str) -> None:
    shop.file["volumes"][key] = {"x-skep": {"backup": {"to": repository}}}


async def add_nearby(shop: Shop) -> SimRepository:
    shop.sim.repositories[NEARBY.name] = NEARBY
    await shop.restart()
    return shop.restic.repositories[NEARBY.url]


async def break_restore(shop: Shop, repository: SimRepository, /, volume: str = VOLUME, **fields: str) -> None:
    """Let a restore fail after its first write, without a way back."""
    await shop.start(RESTORE, volume, force=True, **fields)
    await shop.reach(TransferStep.RESTORE, volume)
    await shop.sim.clock.sleep(2.5)
    repository.cut = True
    assert (await shop.result(volume, 2400)).state == "failed"
    repository.cut = False


# --- Nodes


async def rebuilt(shop: Shop) -> Machine:
    """The database's machine joins again under its name and address, with an empty disk."""
    source, _ = await shop.open()
    await shop.let_machines_stay_dead()
    await shop.do(BACKUP)
    address, shop.is_restoring = shop.node().addr, True
    source.host.leave()
    source.host.volumes.clear()
    shop.rows.clear()
    shop.swarm.admit(source.host, shop.swarm.tokens().worker, address)
    await shop.sim.clock.sleep(60)
    return source


@pytest.mark.guard
@pytest.mark.slow
@with_shop
async def test_the_pin_does_not_follow_a_rebuilt_machine_onto_an_unfinished_restore(shop):
    source = await rebuilt(shop)
    shop.restic.last_pass_s = 200
    await break_restore(shop, shop.restic.repository, node=source.id)
    await shop.sim.clock.sleep(120)
    assert shop.runs_on() == []
    await shop.do(RESTORE, node=source.id, force=True)
    assert shop.runs_on() == [source.id]


@with_shop
async def test_a_restore_does_not_choose_between_the_copies_of_a_volume_that_was_left_behind(shop):
    await shop.deploy_with_docker()
    await shop.deploy(adopt=True)
    await shop.do(BACKUP, during="running")
    shop.is_restoring, source = True, shop.node()
    shop.set_node(source, availability="pause", labels=source.labels)
    shop.sim.world.kill_task("shop_db")
    await shop.sim.clock.sleep(40)
    shop.set_node(source, availability="active", labels=source.labels)
    for node in (source.host.name, *shop.runs_on()):
        with pytest.raises(RefusedError, match="Choose one: `skep volume pin shop_data NODE --accept-loss shop_data`"):
            await shop.start(RESTORE, node=node, force=True)


@with_shop
async def test_a_move_whose_target_dies_at_the_start_leaves_a_known_backup_and_a_guarded_old_copy(shop):
    source, target = await shop.open()
    await shop.let_machines_stay_dead()
    await shop.start(MOVE, node=target.id)
    await shop.reach(TransferStep.START)
    shop.sim.world.stop(target)
    assert (await shop.result()).failed_step is TransferStep.START
    good = shop.core.transfers.records.of("managers", VOLUME).last_good
    assert [good and good.snapshot] == [one.id for one in shop.restic.repository.tagged()]
    with pytest.raises(RefusedError, match=r"may be the last one.*--accept-loss shop_data"):
        await shop.core.volumes.remove(VolumeRequest(VOLUME, "ann"), source.id)
    assert (
        await shop.core.volumes.remove(VolumeRequest(VOLUME, "ann", accepted_losses=(VOLUME,)), source.id)
    ).error == ""


@with_shop
async def test_a_plan_says_if_a_volume_without_a_backup_is_incomplete_on_the_target(shop):
    add_log(shop)
    source, target = await shop.open()
    shop.restic.write(source.host, LOG, "entry")
    await shop.do(BACKUP)
    await shop.start(MOVE, node=target.id)
    await shop.reach(TransferStep.RESTORE)
    await shop.sim.clock.sleep(2)
    await shop.core.transfers.cancel(VOLUME, "bob")
    await shop.result()
    with pytest.raises(RefusedError, match=f"shop_log has no backup, and its copy on {target.id} is incomplete"):
        await shop.start(RESTORE, node=target.id, force=True)


# --- Deploys and other commands


@pytest.mark.slow
@pytest.mark.parametrize("change", ["volume", "constraint"])
def test_a_move_gives_way_to_a_deploy_that_ties_the_service_to_its_node(change):
    async def test(shop):
        source, target = await shop.open()
        shop.restic.pass_s = 60
        await shop.start(MOVE, node=target.id)
        await shop.reach(TransferStep.FIRST_RESTORE)
        if change == "volume":
            add_log(shop)
        else:
            shop.db["deploy"] = {"placement": {"constraints": [f"node.hostname=={source.id}"]}}
        await shop.send()
        done = await shop.result(within_s=900)
        await shop.sim.clock.sleep(30)
        assert (done.state, done.outage_s, shop.runs_on()) == ("failed", 0, [source.id])
        assert (LOG if change == "volume" else "node.hostname") in done.error

    with_shop(test)()


@with_shop
async def test_a_move_is_no_success_if_a_deploy_has_released_the_pin(shop):
    _, target = await shop.open()
    shop.restic.pass_s = 20
    await shop.start(MOVE, node=target.id)
    await shop.reach(TransferStep.FIRST_RESTORE)
    shop.file["volumes"]["data"] = {"x-skep": {"disposable": True}}
    await shop.send()
    done = await shop.result()
    assert (done.state, "marked as disposable" in done.error) == ("failed", True)


@with_shop
async def test_a_service_is_not_freed_while_a_transfer_has_to_start_it_again(shop):
    source, _ = await shop.open()
    await shop.start(BACKUP)
    await shop.reach(TransferStep.BACKUP)
    with pytest.raises(RefusedError, match="the backup of volume shop_data is running"):
        await shop.core.commands.free(shop.spec().key, ANN)
    await shop.result()
    await shop.core.commands.free(shop.spec().key, ANN)
    assert shop.runs_on() == [source.id]


@pytest.mark.parametrize(
    ("settings", "why"),
    [
        ({"x-skep": {"disposable": True}}, "it is marked as disposable"),
        ({"driver_opts": {"type": "nfs", "o": "addr=files.test", "device": ":/other"}}, "driver options"),
    ],
)
def test_no_restore_goes_into_a_volume_that_skep_cannot_pin(settings, why):
    async def test(shop):
        shop.file["services"]["other"] = {"image": "web:1", "volumes": ["other:/data"]}
        shop.file["volumes"]["other"] = settings
        source, _ = await shop.open()
        await shop.do(BACKUP)
        for volume, fields in ((VOLUME, {"as_name": "shop_other"}), ("shop_other", {})):
            with pytest.raises(RefusedError, match=why):
                await shop.start(RESTORE, volume, node=source.id, force=True, **fields)

    with_shop(test)()


@with_shop
async def test_no_restore_goes_into_the_cache_of_its_own_jobs(shop):
    with pytest.raises(RefusedError, match="cache"):
        await shop.start(RESTORE, as_name=CACHE_VOLUME)


@pytest.mark.slow
def test_a_restore_does_not_wait_for_a_service_that_another_damaged_volume_keeps_stopped():
    async def test(shop):
        add_log(shop)
        source, _ = await shop.open()
        shop.restic.write(source.host, LOG, "entry")
        await shop.do(BACKUP)
        await shop.do(BACKUP, LOG)
        await break_restore(shop, shop.restic.repository, LOG)
        await shop.start(RESTORE, force=True)
        done = await shop.result(within_s=900)
        assert (done.state, done.outage_s, shop.runs_on()) == ("succeeded", 0, [])
        await shop.core.volumes.pin(VolumeRequest(LOG, "ann", accepted_losses=(LOG,)))
        await shop.sim.until(lambda _: shop.runs_on() == [source.id], 10)

    with_shop(test)()


# --- Several repositories


@with_shop
async def test_a_restore_takes_the_last_backup_also_if_that_went_to_another_repository(shop):
    set_policy(shop, "data", "offsite")
    nearby = await add_nearby(shop)
    await shop.open()
    first, last = await shop.do(BACKUP), await shop.do(BACKUP, repository="nearby")

    async def chosen(**fields):
        plan = await shop.core.transfers.plan(TransferRequest(RESTORE, VOLUME, "ann", **fields))
        return plan.repository, plan.snapshot

    assert await chosen() == await chosen(snapshot=last.snapshot[:8]) == ("nearby", last.snapshot)
    assert await chosen(at_s=last.snapshot_s - 1) == ("offsite", first.snapshot)
    nearby.cut = True
    with pytest.raises(UnavailableError, match=r"cannot read repository nearby: .* add --from offsite"):
        await chosen()
    assert await chosen(repository="offsite") == ("offsite", first.snapshot)


@pytest.mark.slow
@with_shop
async def test_each_volume_of_a_service_is_restored_from_its_own_repository(shop):
    add_log(shop)
    set_policy(shop, "data", "offsite")
    set_policy(shop, "log", "nearby")
    nearby = await add_nearby(shop)
    source, target = await shop.open()
    shop.restic.write(source.host, LOG, "entry")
    await shop.do(BACKUP)
    await shop.do(BACKUP, LOG)
    nearby.cut = True
    plan = await shop.core.transfers.plan(TransferRequest(RESTORE, VOLUME, "ann", repository="offsite", node=target.id))
    assert ("shop_log has no backup" in plan.losses[1], "cannot read repository nearby" in plan.notes[0]) == (
        True,
        True,
    )
    nearby.cut = False
    await shop.do(RESTORE, node=target.id, force=True, repository="offsite")
    assert (shop.runs_on(), shop.content(target, LOG).rows) == ([target.id], ("entry",))


@pytest.mark.slow
def test_the_ways_out_of_a_failed_restore_name_its_repository():
    async def test(shop):
        set_policy(shop, "data", "offsite")
        nearby = await add_nearby(shop)
        await shop.open()
        await shop.do(BACKUP, repository="nearby")
        await shop.do(BACKUP)
        await break_restore(shop, nearby, repository="nearby")
        commands = re.findall(r"`skep volume restore [^`]*`", shop.core.transfers.records.of("managers", VOLUME).damage)
        assert ["--from nearby" in one for one in commands] == [True, True]

    with_shop(test)()


@with_shop
async def test_the_history_reads_no_repository_that_only_a_failed_backup_has_named(shop):
    set_policy(shop, "data", "offsite")
    (await add_nearby(shop)).cut = True
    await shop.open()
    await shop.do(BACKUP)
    await shop.start(BACKUP, repository="nearby")
    assert (await shop.result()).state == "failed"
    history = await shop.core.transfers.history(VOLUME)
    assert (history.errors, len(history.snapshots)) == ((), 1)


@pytest.mark.slow
def test_the_start_after_a_long_stop_is_neither_a_restore_nor_overdue() -> None:
    async def scene(shop: Shop) -> None:
        shop.file["volumes"]["data"] = {"x-skep": {"backup": {"to": REPOSITORY.name, "stop_deadline": "1d"}}}
        await shop.open()
        shop.restic.last_pass_s = 700
        await shop.start(BACKUP)
        await shop.reach(TransferStep.START)
        seen = set()
        for _ in range(100):
            seen |= {(problem.attention, problem.cause) for problem in await shop.core.status.problems()}
            await shop.sim.clock.sleep(0.05)
        assert {cause: attention for attention, cause in seen if attention != "on-purpose"} == {
            "bringing back shop_db.1": "under-way"
        }

    with_shop(scene, overview=True)()

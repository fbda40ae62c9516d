"""No second server opens a directory while the first one is being deleted, or when a deploy is undone."""

from dataclasses import replace

import pytest

from skep.model.errors import InvalidError, RefusedError
from skep.model.runs.runs import RunRequest
from skep.model.spec import Key, Kind
from skep.model.views.views import Caller
from tests.sim.container_farm import Farm, farmed
from tests.sim.controller import Simulation
from tests.sim.data.test_volume_checks import never_two, stored_in
from tests.sim.database import VOLUME, Database, with_database
from tests.sim.recovery.test_restored_backups import either_copy
from tests.sim.stack_files import SHOP

STOP_S = 40.0
NOTES = Key(Kind.WORKLOAD, "notes")


def stop_slowly(sim: Simulation) -> None:
    kernel = sim.world.kernel
    kernel.timings = replace(kernel.timings, grace_s=STOP_S)


async def starts_after_the_stop(shop: Database, name: str, old: str) -> None:
    await shop.sim.clock.sleep(10)
    assert shop.swarm.services.stopping
    assert old in " ".join((await shop.core.status.view(Key(Kind.WORKLOAD, name))).waiting)
    while shop.swarm.services.stopping:
        assert shop.swarm.services.find(name) is None
        await shop.sim.clock.sleep(0.5)
    await shop.sim.clock.sleep(10)
    assert shop.runs_on(name)


@pytest.mark.slow
@pytest.mark.parametrize("after_s", [0, 5])
@pytest.mark.parametrize("crashes", [False, True])
def test_a_workload_waits_for_a_deleted_one_to_stop(after_s, crashes):
    async def test(shop):
        await shop.sim.apply(stored_in("notes"))
        await shop.settle()
        stop_slowly(shop.sim)
        await shop.core.commands.delete(NOTES, Caller("ann"))
        await shop.sim.clock.sleep(after_s)
        await shop.sim.apply(stored_in("memos"))
        await shop.sim.clock.sleep(2)
        if crashes:
            await shop.restart()
        await starts_after_the_stop(shop, "memos", "notes")

    with_database(test)()


@with_database
async def test_a_stack_waits_for_a_deleted_one_to_stop(shop):
    await shop.deploy()
    stop_slowly(shop.sim)
    await shop.core.commands.delete(SHOP, Caller("ann"))
    await shop.sim.clock.sleep(5)
    shop.name, shop.file["volumes"] = "store", {"data": {"external": True, "name": VOLUME}}
    await shop.send()
    await starts_after_the_stop(shop, "store_db", "shop_db")


@with_database
async def test_a_deletion_delays_neither_its_sharers_nor_other_volumes(shop):
    await shop.sim.apply(stored_in("notes"), stored_in("memos"))
    await shop.settle()
    stop_slowly(shop.sim)
    await shop.core.commands.delete(NOTES, Caller("ann"))
    await shop.sim.apply(stored_in("memos", Env={"A": "1"}), stored_in("todos", Mounts=["todos:/data"]))
    await shop.sim.clock.sleep(STOP_S - 10)
    assert shop.swarm.services.stopping
    assert [(await shop.core.status.view(Key(Kind.WORKLOAD, name))).converged for name in ("memos", "todos")] == [
        True,
        True,
    ]


def test_a_container_waits_for_a_deleted_one_to_stop():
    async def body(farm: Farm) -> None:
        await farm.up(1, name="notes", Mounts=["notes:/data"], StopGrace=60)
        stop_slowly(farm.sim)
        await farm.sim.core.commands.delete(NOTES, Caller("ann"))
        await farm.clock.sleep(1)
        assert farm.containers("notes")
        await farm.apply(1, name="memos", Mounts=["notes:/data"])
        for _ in range(60):
            await farm.clock.sleep(1)
            assert not (farm.containers("notes") and farm.containers("memos"))
        assert farm.containers("memos")

    farmed(body)


async def fail_a_deploy(shop: Database, **options: bool) -> str:
    """Returns the message of the stack's progress, after its automatic rollback."""
    shop.file["services"]["web"] = {"image": "missing:1"}
    await shop.send(rollback_on_failure=True, **options)
    await shop.sim.clock.sleep(300)
    conditions = {one.type.value: one.message for one in (await shop.core.status.view(SHOP)).conditions}
    assert "RolledBack" in conditions
    return conditions["Progressing"]


@pytest.mark.guard
@pytest.mark.slow
@with_database
async def test_an_automatic_rollback_starts_no_second_writer(shop):
    await shop.deploy()
    await shop.core.commands.scale(Key(Kind.WORKLOAD, "shop_db"), 0, Caller("ann"))
    await shop.settle()
    await shop.sim.apply(stored_in("postgres", Mounts=[f"{VOLUME}:/data"]))
    await shop.settle()
    never_two(shop, "shop_db", "postgres")
    shop.db["deploy"]["replicas"] = 0
    assert f"shop_db would write to volume {VOLUME} while postgres still does" in await fail_a_deploy(shop)
    assert shop.runs_on() == []


@with_database
async def test_an_automatic_rollback_undoes_a_rename(shop):
    await shop.deploy()
    never_two(shop, "shop_db", "shop_postgres")
    shop.file["services"] = {"postgres": shop.db}
    assert await fail_a_deploy(shop, prune=True) == ""
    assert shop.runs_on() == shop.copies()


@pytest.mark.slow
@with_database
async def test_a_rollback_starts_no_twin_of_a_service_that_it_keeps(shop):
    await shop.deploy()
    never_two(shop, "shop_db", "shop_postgres")
    shop.file["services"] = {"postgres": shop.db | {"x-skep": {"rollback": "keep"}}}
    assert "while shop_postgres still does" in await fail_a_deploy(shop, prune=True)


@with_database
async def test_a_volume_is_not_free_while_the_release_that_drops_it_may_be_undone(shop):
    await shop.sim.apply(stored_in("notes"))
    await shop.settle()
    await shop.sim.apply(stored_in("notes", Mounts=[]), losses=("notes",))
    await shop.sim.clock.sleep(3)
    with pytest.raises(InvalidError, match="memos would write to volume notes while notes still does"):
        await shop.sim.apply(stored_in("memos"))
    await shop.settle()
    await shop.sim.apply(stored_in("memos"))
    with pytest.raises(RefusedError, match="notes would write to volume notes while memos still does"):
        await shop.core.commands.rollback(NOTES, 1, Caller("ann"))


@pytest.mark.guard
@pytest.mark.slow
@either_copy
def test_a_store_from_before_a_rename_starts_no_second_writer(take):
    async def test(shop):
        await shop.deploy()
        copy = await take(shop.sim)
        shop.file["services"] = {"postgres": shop.db}
        await shop.deploy(prune=True)
        tasks, shop.sim.store = shop.tasks(), copy
        never_two(shop, "shop_db", "shop_postgres")
        await shop.restart()
        await shop.sim.clock.sleep(120)
        assert "differs from the restored backup" in " ".join((await shop.core.status.view(SHOP)).doing)
        with pytest.raises(RefusedError, match="while shop_postgres still does"):
            await shop.core.commands.retry(SHOP, Caller("ann"))
        await shop.send(prune=True, adopt=True)
        await shop.settle()
        assert shop.tasks() == tasks

    with_database(test)()


@with_database
async def test_a_finished_run_does_not_free_the_volume_of_a_stopped_workload(shop):
    await shop.sim.apply(stored_in("notes"))
    await shop.settle()
    await shop.core.lifecycle.carry_out("stop", NOTES, (), Caller("ann"))
    await shop.sim.clock.sleep(30)
    await shop.core.runs.start(RunRequest("notes", "ann", command=("sh", "-c", "exit 0")))
    await shop.sim.clock.sleep(60)
    with pytest.raises(InvalidError, match="memos would write to volume notes"):
        await shop.sim.apply(stored_in("memos"))

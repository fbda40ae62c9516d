"""A writer that needs longer to stop than Swarm waits never runs beside its successor."""

import pytest

from skep.model.docker.images import unaliased
from skep.model.errors import RejectedError
from skep.model.spec import Key, Kind
from skep.model.views.views import Caller
from tests.sim.data.test_volume_checks import stored_in
from tests.sim.database import Database, with_database
from tests.sim.stack_files import SHOP

ANN = Caller("ann")
NOTES = Key(Kind.WORKLOAD, "notes")
STOP_S = 70


def images(shop: Database, name: str) -> list[str]:
    """The images of the service's containers, including those that are stopping."""
    tasks = shop.swarm.services.named(name).tasks
    return [unaliased(task.image).partition("@")[0] for task in tasks if task.state == "running"]


async def watch(shop: Database, for_s: int, name: str = "shop_db") -> None:
    for _ in range(for_s * 4):
        assert len(images(shop, name)) <= 1
        await shop.sim.clock.sleep(0.25)


async def deploy_writer(shop: Database, grace: str = "5m", stop_s: float = STOP_S) -> None:
    shop.db["stop_grace_period"] = grace
    await shop.deploy()
    shop.swarm.services.stop_times_s["shop_db"] = stop_s


async def release(shop: Database) -> None:
    shop.db["image"] = "web:2"
    await shop.send()


async def restart(shop: Database) -> None:
    await shop.core.lifecycle.carry_out("restart", SHOP, (), ANN)


async def release_and_crash(shop: Database) -> None:
    await release(shop)
    await watch(shop, 10)
    await shop.life.kill()
    await watch(shop, 55)
    await shop.restart()


async def release_and_roll_back(shop: Database) -> None:
    await release(shop)
    await watch(shop, 10)
    await shop.core.commands.rollback(SHOP, None, ANN)


async def stop_and_start(shop: Database) -> None:
    await shop.core.lifecycle.carry_out("stop", SHOP, (), ANN)
    await watch(shop, 5)
    await shop.core.lifecycle.carry_out("start", SHOP, (), ANN)


async def scale_down_and_up(shop: Database) -> None:
    for replicas in (0, 1):
        shop.db["deploy"]["replicas"] = replicas
        await shop.send()
        await watch(shop, 5)


async def drain_briefly(shop: Database) -> None:
    node = shop.node()
    shop.set_node(node, availability="drain")
    await watch(shop, 5)
    shop.set_node(node, availability="active")


def is_replaced_safely(change, image: str, grace: str, stop_s: int) -> None:
    async def test(shop):
        await deploy_writer(shop, grace, stop_s)
        old = shop.tasks()
        await change(shop)
        await watch(shop, stop_s + 10)
        await shop.sim.converged(60)
        assert images(shop, "shop_db") == [image]
        assert not old & shop.tasks()

    with_database(test)()


@pytest.mark.slow
@pytest.mark.guard
@pytest.mark.parametrize(
    ("change", "image"),
    [
        (release_and_crash, "web:2"),
        (release, "web:2"),
        (restart, "web:1"),
        (release_and_roll_back, "web:1"),
        (stop_and_start, "web:1"),
        (scale_down_and_up, "web:1"),
    ],
)
def test_a_successor_waits_for_a_slow_writer(change, image):
    is_replaced_safely(change, image, "5m", STOP_S)


@pytest.mark.slow
@pytest.mark.guard
@pytest.mark.parametrize("change", [release_and_roll_back, stop_and_start, scale_down_and_up])
def test_a_second_change_waits_for_any_writer(change):
    is_replaced_safely(change, "web:1", "30s", 25)


def test_swarms_own_successor_is_held_back():
    is_replaced_safely(drain_briefly, "web:1", "5m", STOP_S)


@pytest.mark.slow
@with_database
async def test_a_new_label_stops_no_slow_writer(shop):
    await deploy_writer(shop)
    old = shop.tasks()
    shop.db["deploy"]["labels"] = {"team": "data"}
    await shop.deploy()
    assert shop.tasks() == old


@pytest.mark.slow
@with_database
async def test_a_stop_may_outlast_the_usual_deadline(shop):
    await deploy_writer(shop, "20m", 700)
    await release(shop)
    await watch(shop, 690)
    assert "DeployFailed" not in {one.reason for one in (await shop.core.status.view(SHOP)).conditions}
    await shop.settle()


@pytest.mark.slow
@with_database
async def test_swarms_rollback_brings_a_slow_writer_back(shop):
    shop.db["deploy"]["update_config"] = {"failure_action": "rollback"}
    await deploy_writer(shop)
    shop.swarm.services.bad_images.add("web:2")
    await release(shop)
    await watch(shop, 120)
    restored = shop.tasks()
    await watch(shop, 60)
    assert (images(shop, "shop_db"), shop.tasks()) == (["web:1"], restored)
    conditions = {one.reason: one.message for one in (await shop.core.status.view(SHOP)).conditions}
    assert "non-zero exit (1)" in conditions["DeployFailed"]

    shop.swarm.services.bad_images.clear()
    await release(shop)
    await shop.settle()
    assert images(shop, "shop_db") == ["web:2"]


@pytest.mark.slow
@pytest.mark.parametrize("failure_action", ["pause", "rollback"])
def test_a_rollback_ends_a_slow_writers_failed_release(failure_action):
    async def test(shop):
        shop.db["deploy"]["update_config"] = {"failure_action": failure_action}
        await deploy_writer(shop, stop_s=5)
        shop.swarm.services.bad_images.add("web:2")
        await release(shop)
        await watch(shop, 60)
        await shop.core.commands.rollback(SHOP, None, ANN)
        await shop.sim.converged(90)
        assert images(shop, "shop_db") == ["web:1"]

    with_database(test)()


@pytest.mark.slow
@pytest.mark.parametrize("updating", [{}, {"FailureAction": "rollback"}])
def test_a_workloads_failed_release_is_undone(updating):
    async def test(shop):
        notes = stored_in("notes", StopGrace="5m", Updating=updating)
        await shop.sim.apply(notes)
        await shop.settle()
        shop.swarm.services.stop_times_s["notes"] = STOP_S
        shop.swarm.services.bad_images.add("web:2")
        await shop.sim.apply(notes | {"Image": "web:2"})
        await watch(shop, 120, "notes")
        restored = shop.tasks()
        await watch(shop, 60, "notes")
        assert (images(shop, "notes"), shop.tasks()) == (["web:1"], restored)
        assert "non-zero exit (1)" in str((await shop.core.status.view(NOTES)).conditions)

    with_database(test)()


@pytest.mark.slow
@with_database
async def test_a_refused_release_brings_a_slow_writer_back(shop):
    def refuse_new_image(name, version, spec, login):
        if "web:2" in str(spec):
            raise RejectedError("port 80 is already in use")
        update(name, version, spec, login)

    await deploy_writer(shop, stop_s=5)
    update = shop.swarm.services.update
    shop.swarm.services.update = refuse_new_image
    await release(shop)
    await watch(shop, 20)
    assert images(shop, "shop_db") == ["web:1"]
    conditions = {one.reason: one.message for one in (await shop.core.status.view(SHOP)).conditions}
    assert "port 80" in conditions["DeployFailed"]

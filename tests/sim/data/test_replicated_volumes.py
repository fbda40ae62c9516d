"""Replicas that write a volume share its node and its backups, unless they have several copies already."""

from dataclasses import replace

import pytest

from skep.model.errors import InvalidError
from skep.model.spec import Key
from skep.model.views.views import Caller
from skep.model.views.volume_views import VolumeRequest
from tests.fakes.restic import REPOSITORY
from tests.sim.data.backed_up import CLUSTER, BackedUp, with_repository
from tests.sim.database import VOLUME

DB = Key.parse("workload/shop_db")
SHARED_HOST = "all replicas of shop_db share one host"


def with_two_replicas(shop: BackedUp, while_: str = "running") -> None:
    shop.db["deploy"]["replicas"] = 2
    shop.file["x-skep"] = {"backup": {"to": REPOSITORY.name, "while": while_}}


async def adopt(shop: BackedUp, *, on_one_node: bool, while_: str = "running") -> str:
    """Take over two running replicas that have no pin. Returns the plan's notes."""
    with_two_replicas(shop, while_)
    spare = shop.workers[-1]
    shop.set_node(spare, availability="pause" if on_one_node else "active")
    await shop.deploy_with_docker()
    shop.set_node(spare, availability="active")
    assert len(shop.copies()) == (1 if on_one_node else 2)
    return "\n".join((await shop.deploy(adopt=True)).notes)


async def release(shop: BackedUp) -> str:
    """Replace the containers. Returns the plan's notes."""
    shop.db["image"] = "web:2"
    return "\n".join((await shop.deploy()).notes)


async def saved(shop: BackedUp) -> list[str]:
    """The volumes that the stack's next backup has."""
    return sorted(await shop.core.pins.set_policies(CLUSTER))


@with_repository
async def test_new_replicas_share_a_node_and_get_the_usual_backups(shop):
    shop.db["deploy"]["replicas"] = 2
    del shop.file["x-skep"]
    notes = "\n".join((await shop.deploy()).notes)
    assert SHARED_HOST in notes and "disposable: true" in notes
    assert shop.runs_on() == 2 * shop.labelled() == 2 * shop.copies()
    assert (shop.pins(), await saved(shop), await shop.problems()) == ((VOLUME,), [VOLUME], {})


@with_repository
async def test_pinned_replicas_spread_only_once_their_volume_is_disposable(shop):
    with_two_replicas(shop)
    await shop.deploy()
    shop.db["deploy"]["placement"]["max_replicas_per_node"] = 1
    with pytest.raises(InvalidError, match=f"volume {VOLUME} keeps all replicas on node .* only 1 of 2 could start"):
        await shop.deploy()
    shop.file["volumes"]["data"] = {"x-skep": {"disposable": True}}
    await shop.send()
    await shop.settle()
    assert shop.pins() == ()


@with_repository
async def test_spread_replicas_come_together_on_a_new_volume(shop):
    with_two_replicas(shop)
    mounts = shop.db.pop("volumes")
    await shop.deploy()
    assert len(set(shop.runs_on())) == 2
    shop.db["volumes"] = mounts
    await shop.deploy()
    assert shop.runs_on() == 2 * shop.labelled() == 2 * shop.copies()


@with_repository
async def test_the_only_copy_is_saved_at_once_and_pinned_by_the_next_release(shop):
    await adopt(shop, on_one_node=True)
    home, tasks = shop.copies(), shop.tasks()
    assert list(await shop.problems()) == ["NotPinned"]
    assert (await saved(shop), shop.labelled(), shop.tasks()) == ([VOLUME], [], tasks)
    assert SHARED_HOST in await release(shop)
    assert (shop.runs_on(), shop.copies(), shop.pins()) == (2 * home, home, (VOLUME,))
    assert await shop.problems() == {}


@with_repository
async def test_no_backup_stops_running_replicas_before_their_pin(shop):
    await adopt(shop, on_one_node=True, while_="stopped")
    assert await saved(shop) == []
    await release(shop)
    assert await saved(shop) == [VOLUME]


@with_repository
async def test_two_copies_stay_in_use_and_out_of_the_backup(shop):
    assert SHARED_HOST not in await adopt(shop, on_one_node=False)
    assert await saved(shop) == []
    assert SHARED_HOST not in await release(shop)
    assert (sorted(shop.runs_on()), shop.labelled(), shop.pins()) == (sorted(shop.copies()), [], ())
    assert (await saved(shop), await shop.problems()) == ([], {})


@with_repository
async def test_a_new_volume_takes_no_replica_from_its_copy_of_another(shop):
    await adopt(shop, on_one_node=False)
    shop.file["volumes"]["more"] = {}
    shop.db["volumes"].append("more:/more")
    await shop.deploy()
    assert (len(set(shop.runs_on())), shop.pins(), await saved(shop)) == (2, (), [])


@with_repository
async def test_volumes_are_pinned_once_their_other_copies_are_gone(shop):
    shop.file["volumes"]["more"] = {}
    shop.db["volumes"].append("more:/more")
    await adopt(shop, on_one_node=False)
    spare = shop.workers[-1]
    shop.set_node(spare, availability="drain")
    await shop.sim.clock.sleep(60)
    spare.host.volumes.clear()
    shop.set_node(spare, availability="active")
    await release(shop)
    assert [*shop.pins()] == await saved(shop) == [VOLUME, "shop_more"]
    assert shop.runs_on() == 2 * shop.copies()


@with_repository
async def test_a_single_writer_takes_no_replica_from_its_copy(shop):
    await adopt(shop, on_one_node=False)
    await shop.pin_apart(VOLUME)
    shop.file["services"]["worker"] = {"image": "web:1", "command": "work", "volumes": ["data:/data"]}
    await release(shop)
    assert (len(set(shop.runs_on())), shop.pins()) == (2, ())
    assert "copies that no backup has" in (await shop.problems())["NotPinned"].cause
    await shop.core.lifecycle.carry_out("stop", Key.parse("stack/shop"), ["db"], Caller("ann"))
    await shop.sim.clock.sleep(30)
    await shop.core.volumes.pin(VolumeRequest(VOLUME, "ann", accepted_losses=(VOLUME,)), *shop.labelled())
    await shop.core.lifecycle.carry_out("start", Key.parse("stack/shop"), ["db"], Caller("ann"))
    assert ([*await shop.problems()], shop.runs_on()) == (["UnsavedCopy"], 2 * shop.labelled())


@with_repository
async def test_a_copy_that_no_replica_uses_now_counts(shop):
    await adopt(shop, on_one_node=True)
    [home] = (node.host for node in shop.workers if VOLUME in node.host.volumes)
    shop.workers[-1].host.volumes[VOLUME] = replace(home.volumes[VOLUME])
    await release(shop)
    assert (shop.labelled(), shop.pins(), await saved(shop)) == ([], (), [])


@with_repository
async def test_a_second_copy_before_the_pin_takes_the_volume_out_of_the_backup(shop):
    await adopt(shop, on_one_node=True)
    await shop.core.commands.scale(DB, 3, Caller("ann"))
    assert await shop.problems() == {}
    assert (len(shop.copies()), await saved(shop)) == (2, [])


@with_repository
async def test_a_node_that_does_not_respond_may_have_a_copy(shop):
    await shop.let_machines_stay_dead()
    with_two_replicas(shop)
    await shop.deploy_with_docker()
    [machine] = (one for one in shop.sim.world.machines.values() if one.host is shop.workers[-1].host)
    shop.sim.world.stop(machine)
    await shop.sim.clock.sleep(120)
    await shop.deploy(adopt=True)
    await release(shop)
    assert (shop.labelled(), shop.pins(), await saved(shop)) == ([], (), [])

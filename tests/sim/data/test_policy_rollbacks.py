"""Every kind of rollback keeps the newest backup policy of a volume."""

import pytest

from skep.model.docker.images import unaliased
from skep.model.errors import RefusedError
from skep.model.spec import Key
from skep.model.views.views import Caller, DryRun
from tests.sim.controller import workload
from tests.sim.data.backed_up import BackedUp, with_repository
from tests.sim.database import VOLUME
from tests.sim.stack_files import SHOP

DB = Key.parse("workload/db")
KEPT = f"volume {VOLUME} keeps its newest backup policy"


async def in_force(shop: BackedUp, service: str = "shop_db") -> tuple[str, str]:
    """The service's image, and the backups that its volume keeps."""
    [volume] = (await shop.core.volumes.list()).volumes
    return unaliased(shop.swarm.services.named(service).image), volume.policy.partition("keeps ")[2]


async def roll_back(shop: BackedUp, key: Key, to: int | None = None) -> list[str]:
    """Require that the plan and the rollback agree, and return the start of each note."""
    [plan] = await shop.core.dry_runs.of_command(key, DryRun("rollback", to=to))
    done = await shop.core.commands.rollback(key, to, Caller("ann"))
    assert plan.stack == done.stack
    assert set(done.notes) <= set(plan.notes)
    await shop.settle()
    return [note.partition(",")[0] for note in (done.stack or done).notes]


async def apply_db(shop: BackedUp, image: str, keep: int) -> None:
    mount = {"Source": VOLUME, "Target": "/data", "Backup": {"To": "offsite", "Keep": {"Last": keep}}}
    fields = {"Image": image, "Mounts": [mount], "Updating": {"FailureAction": "rollback"}}
    await shop.sim.apply(workload("db", 1) | fields)
    await shop.settle()


@with_repository
async def test_manual_rollbacks_of_a_stack_keep_the_policy(shop: BackedUp):
    await shop.deploy()
    shop.set_policy(keep={"last": 1})
    await shop.deploy()
    tasks = shop.tasks()
    notes = await roll_back(shop, SHOP)
    assert (await in_force(shop), notes, shop.tasks()) == (("web:1", "last 1"), [KEPT], tasks)
    shop.db["image"] = "web:2"
    shop.set_policy(keep={"last": 30})
    await shop.deploy()
    assert await roll_back(shop, SHOP, 2) == ["warning: this brings back generation 2", KEPT]
    assert await in_force(shop) == ("web:1", "last 30")
    assert await roll_back(shop, SHOP) == ["warning: this brings back generation 4"]
    assert await in_force(shop) == ("web:2", "last 30")


@with_repository
async def test_an_automatic_rollback_of_a_stack_keeps_the_policy(shop: BackedUp):
    await shop.deploy()
    shop.db["image"] = "missing:1"
    shop.set_policy(keep={"last": 30})
    await shop.send(rollback_on_failure=True)
    await shop.sim.clock.sleep(200)
    assert (await shop.core.status.history(SHOP))[0].automatic
    assert await in_force(shop) == ("web:1", "last 30")


@with_repository
async def test_a_policy_that_a_failed_release_has_dropped_returns(shop: BackedUp):
    del shop.file["x-skep"]
    shop.set_policy(keep={"last": 30})
    await shop.deploy()
    shop.db["image"], shop.file["volumes"]["data"] = "missing:1", {}
    await shop.send(rollback_on_failure=True)
    await shop.sim.clock.sleep(200)
    assert await in_force(shop) == ("web:1", "last 30")


@with_repository
async def test_the_policy_of_an_orphan_counts_as_the_newest(shop: BackedUp):
    await shop.deploy()
    shop.set_policy(keep={"last": 30})
    await shop.deploy()
    shop.file = {"services": {"reader": {"image": "web:1", "volumes": ["data:/data:ro"]}}, "volumes": {"data": {}}}
    await shop.deploy()
    await roll_back(shop, SHOP, 1)
    assert await in_force(shop) == ("web:1", "last 30")


@with_repository
async def test_manual_rollbacks_of_a_workload_keep_the_policy_and_skip_its_changes(shop: BackedUp):
    await apply_db(shop, "web:1", keep=1)
    await apply_db(shop, "web:2", keep=2)
    await apply_db(shop, "web:2", keep=30)
    assert [revision.restorable for revision in await shop.core.status.history(DB)] == [False, False, True]
    assert (await roll_back(shop, DB), await in_force(shop, "db")) == ([KEPT], ("web:1", "last 30"))
    assert (await roll_back(shop, DB), await in_force(shop, "db")) == ([], ("web:2", "last 30"))
    assert (await roll_back(shop, DB, 2), await in_force(shop, "db")) == ([KEPT], ("web:2", "last 30"))


@with_repository
async def test_an_automatic_rollback_of_a_workload_keeps_the_policy(shop: BackedUp):
    await apply_db(shop, "web:1", keep=1)
    await apply_db(shop, "missing:1", keep=30)
    assert await in_force(shop, "db") == ("web:1", "last 30")
    with pytest.raises(RefusedError, match="no earlier successful release"):
        await roll_back(shop, DB)

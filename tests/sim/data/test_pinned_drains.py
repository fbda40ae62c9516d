"""Drains of a node on which data lives."""

import pytest

from skep.model.errors import RefusedError
from skep.model.json import list_at
from skep.model.views.views import Caller
from skep.model.volumes.volumes import constraint_of
from tests.sim.database import VOLUME, Database, with_database


def constraints(shop: Database, service: str = "shop_db") -> set[object]:
    return set(list_at(shop.swarm.services.named(service).spec, "TaskTemplate", "Placement", "Constraints"))


async def drained(shop: Database, name: str, within_s: float) -> None:
    deadline_s = shop.sim.clock.monotonic_s() + within_s
    while {one.name: one.availability for one in (await shop.core.nodes.list("")).nodes}[name] != "drained":
        assert shop.sim.clock.monotonic_s() < deadline_s
        await shop.sim.clock.sleep(1)


@with_database
async def test_a_refusal_says_that_a_pinned_service_would_wait(shop):
    await shop.deploy()
    with pytest.raises(RefusedError, match=f"safely: shop_db: it would stop, and wait for volume {VOLUME} until"):
        await shop.core.nodes.drain(shop.node().id, "", Caller("ann"))


@pytest.mark.guard
@with_database
async def test_a_service_without_its_constraint_starts_empty_only_by_its_name(shop):
    await shop.deploy_with_docker()
    await shop.deploy(adopt=True)
    for force, flags in ((False, "--accept-loss shop_db --force"), (True, "--accept-loss shop_db")):
        refusal = rf"shop_db: it would start empty elsewhere, .* \({VOLUME}\).*`{flags}`.* --move-data"
        with pytest.raises(RefusedError, match=refusal):
            await shop.core.nodes.drain(shop.node().id, "", Caller("ann"), force=force)
    with pytest.raises(RefusedError, match="use --force"):
        await shop.core.nodes.drain(shop.node().id, "", Caller("ann", accepted_losses=("shop_db",)))
    assert (
        await shop.core.nodes.drain(shop.node().id, "", Caller("ann", accepted_losses=("shop_db",)), force=True)
    ).changed


@with_database
async def test_a_forced_drain_completes_and_activation_brings_the_service_back(shop):
    gentle = {"update_config": {"order": "start-first"}}
    shop.file["services"] |= {
        "reader": {"image": "web:1", "volumes": ["data:/data:ro"], "deploy": gentle},
        "web": {"image": "web:1", "deploy": gentle | {"replicas": 3}},
    }
    await shop.deploy()
    [home], names = shop.runs_on(), ("shop_db", "shop_reader", "shop_web")
    before = [constraints(shop, name) for name in names]
    versions = [shop.swarm.services.named(name).version for name in names[:2]]
    await shop.core.nodes.drain(home, "", Caller("ann"), force=True)
    await drained(shop, home, 40)
    assert (shop.runs_on(), shop.labelled(), len(shop.runs_on("shop_web"))) == ([], [home], 3)
    assert f"skep activate {home}" in (await shop.problems())["WaitingForVolume"].advice
    await shop.core.nodes.activate(home, "", Caller("ann"))
    assert await shop.problems() == {}
    assert shop.runs_on() == shop.runs_on("shop_reader") == shop.copies() == [home]
    assert [constraints(shop, name) for name in names] == before
    assert [shop.swarm.services.named(name).version for name in names[:2]] == versions


@with_database
async def test_a_release_on_a_drained_node_keeps_the_pin(shop):
    await shop.deploy()
    [home] = shop.runs_on()
    await shop.core.nodes.drain(home, "", Caller("ann"), force=True)
    shop.db["image"] = "web:2"
    await shop.send()
    await drained(shop, home, 60)
    await shop.sim.clock.sleep(60)
    await shop.core.nodes.activate(home, "", Caller("ann"))
    await shop.settle()
    assert shop.runs_on() == shop.copies() == [home]
    assert constraints(shop) == {"node.role==worker", constraint_of(VOLUME)}

"""Rescues: their data, their silence, the names that they refuse, and their removal."""

from dataclasses import replace
from typing import Any
from unittest.mock import patch

import pytest

from skep.api.routes.metrics import exposition, sample_of
from skep.model.app_jobs import OWNER_LABEL
from skep.model.errors import InvalidError, NotFoundError, RefusedError
from skep.model.spec import Key
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferRequest
from skep.model.views.views import Caller
from tests.sim.stack_backups.application import BACKUP, DATA, RESTORE, UPLOADS, Application, with_application
from tests.sim.stack_backups.test_dumps import failed_at_files

pytestmark = pytest.mark.slow

RESCUE = Key.parse("stack/rescue")
REQUEST = StackTransferRequest(RESTORE, "shop", "ann", selected=("db",))
CONSENT = Caller("ann", accepted_losses=("rescue",))


async def start(app: Application, name: str = "rescue", **fields: Any) -> StackTransfer:
    return await app.core.rescues.start(name, replace(REQUEST, **fields), Caller("ann"))


async def rescued(app: Application, **fields: Any) -> None:
    await start(app, **fields)
    restore = await app.core.sets.get("rescue", wait_s=3600)
    assert (restore.state, restore.warning) == ("succeeded", ""), restore
    await app.settle()


async def backed_up(app: Application) -> None:
    await app.open()
    await app.back_up_and_go_on()
    await app.sim.clock.sleep(30)  # for its retention


async def remove(app: Application) -> None:
    await app.core.commands.delete(RESCUE, Caller("ann"))
    await app.sim.clock.sleep(60)


def inventory(app: Application) -> dict[str, object]:
    machines = app.sim.world.machines.values()
    return {
        "services": sorted(service.name for service in app.swarm.services.listed()),
        "volumes": {machine.host.name: sorted(machine.host.volumes) for machine in machines},
        "labels": [sorted(node.labels) for node in app.swarm.nodes.values()],
        **{kind: sorted(app.names(kind)) for kind in ("network", "config", "secret")},
    }


def create_volume(app: Application, name: str) -> Any:
    machine = app.home(UPLOADS)
    app.restic.write(machine.host, name, "foreign")
    return machine


@pytest.mark.guard
@with_application
async def test_a_rescue_gets_the_backup_and_its_removal_leaves_only_the_original(app: Application) -> None:
    await backed_up(app)
    before = inventory(app)
    tasks = app.tasks()
    plan = await app.core.rescues.plan("rescue", REQUEST)
    assert plan.steps[1].endswith(" into rescue_data")
    assert inventory(app) == before

    await rescued(app)
    assert app.content("rescue_data").rows == app.sealed()[-1][DATA].rows
    assert app.runs_on("rescue_db") == app.labelled("rescue_data")
    assert not app.copies("rescue_uploads")

    await remove(app)
    assert await app.core.catalog.get(RESCUE) is None
    assert inventory(app) == before
    assert tasks <= app.tasks()
    assert [volume.name for volume in (await app.core.volumes.list()).volumes] == [DATA, UPLOADS]

    await rescued(app, selected=())
    assert app.content("rescue_uploads").rows == app.sealed()[-1][UPLOADS].rows
    assert app.runs_on("rescue_web")
    await remove(app)
    assert inventory(app) == before


@with_application
async def test_a_rescue_takes_a_dump_without_a_set(app: Application) -> None:
    await app.open()
    await failed_at_files(app)
    await rescued(app)
    assert app.content("rescue_data").rows == app.restic.repository.tagged("skep.dump")[0].content.rows


@with_application
async def test_a_rescue_takes_the_backup_of_its_time(app: Application) -> None:
    await backed_up(app)
    at_s = app.sim.clock.wall_s()
    await app.sim.clock.sleep(30)
    await app.do(BACKUP)
    await rescued(app, at_s=at_s)
    assert app.content("rescue_data").rows == app.sealed()[0][DATA].rows != app.sealed()[1][DATA].rows


@with_application
async def test_its_services_wait_for_the_data_also_under_a_new_leader(app: Application) -> None:
    await backed_up(app)
    app.databases.times_s["load"] = 100
    await start(app)
    await app.reach("load")
    await app.restart()
    await app.sim.clock.sleep(20)
    assert "rescue_db" not in inventory(app)["services"]
    await app.core.sets.get("rescue", wait_s=3600)
    await app.settle()
    assert app.runs_on("rescue_db")
    assert app.content("rescue_data").rows == app.sealed()[-1][DATA].rows


@pytest.mark.guard
@pytest.mark.parametrize("kind", ["volume", "stack", "original", "rescue", "declared volume", "unmanaged stack"])
def test_a_rescue_over_anything_that_exists_is_refused(kind: str) -> None:
    async def test(app: Application) -> None:
        name = "shop" if kind == "original" else "rescue"
        if kind == "declared volume":
            app.file["services"]["idle"] = {"image": "web:1", "volumes": ["old:/old"], "deploy": {"replicas": 0}}
            app.file["volumes"]["old"] = {"name": "rescue_data", "x-skep": {"disposable": True}}
        await backed_up(app)
        if kind == "volume":
            create_volume(app, "rescue_data")
        if kind == "rescue":
            await rescued(app)
        if kind in ("stack", "unmanaged stack"):
            await deploy_ordinary(app)
        if kind == "unmanaged stack":
            await app.core.commands.free(RESCUE, Caller("ann"))
        before = inventory(app)
        with pytest.raises(RefusedError, match=r"[Cc]hoose another name"):
            await start(app, name)
        await app.sim.clock.sleep(60)
        assert inventory(app) == before

    with_application(test)()


async def deploy_ordinary(app: Application) -> None:
    original = app.file
    app.name, app.file = "rescue", {"services": {"tool": {"image": "web:1"}}}
    try:
        await app.send()
    finally:
        app.name, app.file = "shop", original
    await app.settle()


@with_application
async def test_no_file_is_deployed_over_a_rescue(app: Application) -> None:
    await backed_up(app)
    await rescued(app)
    with pytest.raises(InvalidError, match="rescue is a rescue of stack shop"):
        await deploy_ordinary(app)


@pytest.mark.guard
@with_application
async def test_a_removal_deletes_no_volume_without_its_label(app: Application) -> None:
    await backed_up(app)
    await rescued(app)
    other = create_volume(app, "rescue_data")
    assert other is not app.home("rescue_data")
    await remove(app)
    assert await app.core.catalog.get(RESCUE) is None
    assert app.copies("rescue_data") == [other.host.name]


@with_application
async def test_a_removal_leaves_a_volume_that_another_tool_has_mounted(app: Application) -> None:
    await backed_up(app)
    await rescued(app)
    container = {"Image": "web:1", "Mounts": [{"Type": "volume", "Source": "rescue_data", "Target": "/data"}]}
    reader = {"Name": "reader", "Mode": {"Replicated": {"Replicas": 0}}, "TaskTemplate": {"ContainerSpec": container}}
    await app.manager.create_service(reader)
    await remove(app)
    assert await app.core.catalog.get(RESCUE) is None
    assert app.content("rescue_data").rows == app.sealed()[0][DATA].rows


@with_application
async def test_a_removal_cancels_the_restore(app: Application) -> None:
    await backed_up(app)
    before = inventory(app)
    app.databases.times_s["load"] = 1000
    await start(app)
    await app.reach("load")
    await remove(app)
    await app.sim.clock.sleep(120)
    assert await app.core.catalog.get(RESCUE) is None
    assert inventory(app) == before
    assert [volume.name for volume in (await app.core.volumes.list()).volumes] == [DATA, UPLOADS]


@with_application
async def test_a_removal_waits_for_the_node_of_its_volume(app: Application) -> None:
    await backed_up(app)
    await app.let_machines_stay_dead()
    await rescued(app)
    app.expect_losses()
    app.sim.world.cut(app.home("rescue_data"), 300)
    await app.sim.clock.sleep(60)
    await remove(app)
    await app.sim.clock.sleep(120)
    assert "skep volume rm rescue_data --yes" in str((await app.core.status.view(RESCUE)).conditions)
    await app.sim.clock.sleep(240)
    assert await app.core.catalog.get(RESCUE) is None
    assert not app.copies("rescue_data")


@with_application
async def test_a_refused_restore_leaves_no_rescue(app: Application) -> None:
    await backed_up(app)
    before = inventory(app)
    with pytest.raises(NotFoundError):
        await start(app, node="nowhere")
    await app.sim.clock.sleep(30)
    assert await app.core.catalog.get(RESCUE) is None
    assert inventory(app) == before


@with_application
async def test_a_job_is_refused_by_name_and_otherwise_left_out(app: Application) -> None:
    app.file["services"]["migrate"] = {"image": "web:1", "deploy": {"replicas": 0}, "x-skep": {"schedule": "0 3 1 1 *"}}
    await backed_up(app)
    with pytest.raises(RefusedError, match="a rescue runs no job"):
        await start(app, selected=("db", "migrate"))
    plan = await app.core.rescues.plan("rescue", replace(REQUEST, selected=()))
    assert plan.steps[-1] == "start rescue_db, rescue_web"


def test_a_rescue_raises_no_problem_and_no_gap() -> None:
    async def test(app: Application) -> None:
        app.use_recipe()
        await backed_up(app)
        await app.sim.clock.sleep(400)
        await start(app)
        await app.reach("load")
        assert not await app.problems(3)
        await app.core.sets.cancel("rescue", "ann")
        assert not await app.problems(600)
        view = await app.core.status.view(RESCUE)
        assert "its restore has not succeeded" in str(view.conditions)
        assert view.sandbox
        assert view.sandbox.of == "shop"
        assert "rescue_db" not in inventory(app)["services"]

        await remove(app)
        assert not await app.problems()
        await rescued(app)
        await app.core.sets.start(StackTransferRequest(BACKUP, "rescue", "ann"))
        assert not await app.problems(3 * 3600)
        assert [transfer.kind for transfer in app.core.sets.records.of("rescue").transfers[:2]] == [BACKUP, RESTORE]
        assert [ages.stack for ages in await app.core.backup_ages.all()] == ["shop"]

    with_application(test, overview=True)()


@with_application
async def test_a_service_without_replicas_runs_only_if_it_is_named(app: Application) -> None:
    app.file["services"]["reset"] = {"image": "web:1", "deploy": {"replicas": 0}}
    await backed_up(app)
    for selected, started in (((), "rescue_db, rescue_web"), (("db", "reset"), "rescue_db, rescue_reset")):
        plan = await app.core.rescues.plan("rescue", replace(REQUEST, selected=selected))
        assert plan.steps[-1] == f"start {started}"


@with_application
async def test_a_rescue_is_in_no_checkup_and_no_metric(app: Application) -> None:
    await backed_up(app)
    await rescued(app)
    assert [spec.name for spec in await app.core.doctor.workloads("managers")] == ["shop_db", "shop_web"]
    text = exposition(await sample_of(app.core)).decode()
    assert 'name="shop_db"' in text
    assert "rescue" not in text


@with_application
async def test_a_removal_waits_for_a_job_of_skep_that_mounts_its_volume(app: Application) -> None:
    await backed_up(app)
    await rescued(app)
    container = {"Image": "web:1", "Mounts": [{"Type": "volume", "Source": "rescue_data", "Target": "/data"}]}
    job = {
        "Name": "load",
        "Labels": {OWNER_LABEL: "ended"},
        "Mode": {"Replicated": {"Replicas": 0}},
        "TaskTemplate": {"ContainerSpec": container},
    }
    id = await app.manager.create_service(job)
    await remove(app)
    await app.manager.remove_service(id)
    await app.sim.clock.sleep(120)
    assert await app.core.catalog.get(RESCUE) is None
    assert not app.copies("rescue_data")


@with_application
async def test_a_removal_waits_for_a_silent_node_that_may_have_a_volume_without_a_pin(app: Application) -> None:
    app.db["volumes"] = [*app.db["volumes"], "cache:/cache"]
    app.file["volumes"]["cache"] = {"x-skep": {"disposable": True}}
    await backed_up(app)
    await rescued(app)
    assert app.copies("rescue_cache")
    pins = app.core.rescues.planner.cluster_volumes.pins
    look_for = pins.look_for

    async def silent(cluster: str, volume: str, nodes: Any) -> Any:
        seen = await look_for(cluster, volume, nodes)
        errors = dict.fromkeys(seen.has, "no response")
        return replace(seen, has=frozenset(), errors=errors) if volume == "rescue_cache" else seen

    with patch.object(pins, "look_for", silent):
        await remove(app)
    await app.sim.clock.sleep(120)
    assert await app.core.catalog.get(RESCUE) is None
    assert not app.copies("rescue_cache")


@pytest.mark.parametrize("step", ["load", "dump"])
def test_a_failed_restore_or_backup_is_no_problem_after_the_removal(step: str) -> None:
    async def test(app: Application) -> None:
        await backed_up(app)
        app.databases.failures[step] = (1, "broken")
        if step == "load":
            await start(app)
        else:
            await rescued(app)
            await app.core.sets.start(StackTransferRequest(BACKUP, "rescue", "ann"))
        assert (await app.core.sets.get("rescue", wait_s=3600)).state == "failed"
        assert not await app.problems()
        await remove(app)
        assert not await app.problems()

    with_application(test, overview=True)()

"""Dumps and copies end whatever their programs do, and their scratch volumes go, but no other volume."""

import pytest

from skep.controller.operations.node_engines import NodeEngines
from skep.model.app_jobs import OWNER_LABEL, scratch_name
from skep.model.docker.engine import Volume
from skep.planner.render.service_spec import CONTROLLER_LABEL
from skep.planner.stack_backups import app_outcomes
from skep.planner.stack_backups.app_requests import GRACE_S
from tests.fakes.restic import Content
from tests.sim.stack_backups.application import (
    BACKUP,
    DATA,
    DRILL,
    RESTORE,
    Application,
    repository_of_a_lost_swarm,
    with_application,
)

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("role", "words"), [("dump", "no progress"), ("copy", "health check"), ("load", "no progress")]
)
def test_a_stall_ends(monkeypatch: pytest.MonkeyPatch, role: str, words: str) -> None:
    async def test(app: Application) -> None:
        await app.open()
        await app.do(BACKUP)
        app.databases.times_s[role] = 9999
        await app.start(BACKUP if role == "dump" else DRILL)
        assert words in (await app.result(200)).error
        assert app.leftovers() == []

    monkeypatch.setattr(app_outcomes, "START_S", 30)
    monkeypatch.setattr(app_outcomes, "SILENCE_S", dict.fromkeys(app_outcomes.SILENCE_S, 30))
    with_application(test)()


async def slow_down_the_copys_stop(app: Application, stop_s: float) -> None:
    await app.reach("load")
    [copy] = [service.name for service in app.swarm.services.listed() if service.name.startswith("skep-copy-")]
    app.swarm.services.stop_times_s[copy] = stop_s


@with_application
async def test_a_drill_that_gives_way_kills_its_copy(app: Application) -> None:
    app.use_recipe()
    await app.open()
    await app.do(BACKUP)
    await slow_down_the_copys_stop(app, GRACE_S)
    await app.do(DRILL)
    assert app.leftovers() == []


@with_application
async def test_a_loaded_copy_keeps_its_time_to_stop(app: Application) -> None:
    await app.open()
    await app.do(BACKUP)
    await app.start(RESTORE, force=True)
    await slow_down_the_copys_stop(app, 60)
    assert (await app.result()).state == "succeeded"


@pytest.mark.guard
def test_no_service_starts_on_the_files_of_a_killed_copy() -> None:
    async def test(app: Application) -> None:
        await app.inherit(repository)
        await app.start(RESTORE)
        await slow_down_the_copys_stop(app, GRACE_S)
        await app.reach("finish")
        await app.sim.clock.sleep(2)
        await app.core.sets.cancel("shop", "ann")
        assert (await app.result(within_s=50)).state == "cancelled"
        await app.sim.clock.sleep(20)
        assert not app.serving(DATA)
        assert app.leftovers() == []
        await app.do(RESTORE, force=True)

    repository = repository_of_a_lost_swarm()
    with_application(test)()


@with_application
async def test_errors_hide_variables_and_commands(app: Application) -> None:
    app.db["environment"] = {"KEY": "Zq7Xvalue"}
    app.db["x-skep"]["load"] = "load --with Zq7Xword"
    await app.open()
    await app.do(BACKUP)
    for role in ("load", "copy"):
        app.databases.failures[role] = (2, "refused Zq7Xvalue and Zq7Xword")
        await app.start(DRILL)
        assert "exited with code 2: refused [hidden] and [hidden]" in (await app.result()).error


@pytest.mark.guard
@with_application
async def test_a_sweep_needs_the_name_and_both_labels(app: Application) -> None:
    await app.open()
    await app.start(BACKUP)
    await app.reach("seal")
    volumes = app.home(DATA).host.volumes
    [labels] = [{**volume.labels, OWNER_LABEL: "lost"} for volume in volumes.values() if OWNER_LABEL in volume.labels]
    kept = {"users": labels, scratch_name("a", "1"): {}, scratch_name("b", "1"): labels | {CONTROLLER_LABEL: "other"}}
    made = kept | {scratch_name("lost", "1"): labels}
    volumes.update({name: Volume(name, labels, 0) for name, labels in made.items()})
    await app.result()
    await app.sim.clock.sleep(5)
    assert volumes.keys() & made.keys() == kept.keys()


@pytest.mark.parametrize("has_endpoint", [True, False])
def test_a_node_that_returns_loses_its_scratch_data(monkeypatch: pytest.MonkeyPatch, has_endpoint: bool) -> None:
    async def no_engine(*_: object) -> None:
        return None

    async def test(app: Application) -> None:
        await app.open()
        home = app.home(DATA)
        await app.start(BACKUP)
        assert ("empty scratch volumes stay" in (await app.result()).warning) != has_endpoint
        await app.start(DRILL)
        await app.reach("load")
        app.sim.world.sicken(home)
        drill = await app.result()
        assert ("is down" in drill.error, "scratch volumes" in drill.warning) == (True, True)
        app.sim.world.calm()
        await app.sim.clock.sleep(200)
        hosts = [machine.host for machine in app.sim.world.machines.values()]
        emptied = [name for host in hosts for name in host.volumes if app.restic.content(host, name) == Content()]
        assert set(app.leftovers()) <= set(() if has_endpoint else emptied)

    if not has_endpoint:
        monkeypatch.setattr(NodeEngines, "if_known", no_engine)
    with_application(test)()

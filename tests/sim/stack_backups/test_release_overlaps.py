"""The work around the backup before a release: copies of builds run beside it, and retention waits for the rollout."""

from collections.abc import AsyncIterator
from typing import Any

import pytest

from skep.controller.volume_backups.upkeep import Upkeep
from skep.model.builds.builds import BUILD_PREFIX
from skep.model.errors import RejectedError
from tests.fakes.engine_local import LocalCalls
from tests.fakes.restic import REPOSITORY
from tests.sim.stack_backups.application import BACKUP, Application, with_application
from tests.sim.stack_backups.test_before_release import MIGRATE, backups, image, stated
from tests.sim.stack_files import SHOP

pytestmark = pytest.mark.slow

BUILD = f"{BUILD_PREFIX}shop/web:two"


async def send_build(app: Application, patch: pytest.MonkeyPatch, copy_s: float, error: str = "") -> None:
    """Open the stack, and begin the release of a build that only one node has."""
    load = LocalCalls.load_images

    async def slow_load(engine: LocalCalls, tar: AsyncIterator[bytes]) -> None:
        await app.sim.clock.sleep(copy_s)
        if error:
            raise RejectedError(error)
        await load(engine, tar)

    await app.open()
    patch.setattr(LocalCalls, "load_images", slow_load)
    next(iter(app.swarm.nodes.values())).host.images[BUILD] = "sha256:two"
    app.web["image"] = BUILD
    await app.send()


@pytest.mark.guard
@pytest.mark.parametrize(
    ("policy", "copy_s", "are_early"), [("auto", 70, [True, False]), ("auto", 25, [True]), (True, 5, [False])]
)
def test_a_backup_beside_the_copies_stops_nothing_and_counts_only_while_fresh(
    monkeypatch: pytest.MonkeyPatch, policy: str | bool, copy_s: float, are_early: list[bool]
) -> None:
    async def body(app: Application) -> None:
        app.policy["before_release"] = policy
        await send_build(app, monkeypatch, copy_s)
        await app.sim.clock.sleep(copy_s - 1)
        copying_s = app.sim.clock.wall_s()
        assert image(app) == "web:1"
        await app.settle()
        assert image(app) == BUILD
        assert [backup.created_s < copying_s for backup in backups(app)] == are_early
        assert (await app.core.status.view(SHOP)).deploy.backup_id == backups(app)[-1].set_id

    with_application(body)()


@pytest.mark.parametrize("failing", ["copy", "backup"])
def test_a_failure_of_either_changes_no_service(monkeypatch: pytest.MonkeyPatch, failing: str) -> None:
    async def body(app: Application) -> None:
        app.policy["before_release"] = "auto"
        await send_build(app, monkeypatch, 20, "broken" if failing == "copy" else "")
        if failing == "backup":
            await app.reach("dump")
            await app.core.sets.cancel("shop", "bob")
        assert ("broken" if failing == "copy" else "cancelled by bob") in await stated(app, "DeployFailed", 300)
        assert (image(app), len(backups(app))) == ("web:1", 1)

    with_application(body)()


@pytest.mark.parametrize("end", ["rollout", "deadline"])
def test_retention_waits_for_the_rollout_but_not_for_ever(monkeypatch: pytest.MonkeyPatch, end: str) -> None:
    async def body(app: Application) -> None:
        app.policy |= {"before_release": True, "keep": {"last": 1}}
        await app.open()
        await app.do(BACKUP, due_s=app.sim.clock.wall_s())
        await app.sim.clock.sleep(20)
        runs.clear()
        app.file["services"]["migrate"] = MIGRATE
        app.web["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
        await app.send()
        await app.reach("dump")
        await app.result()
        await app.sim.clock.sleep(40)
        assert not runs
        assert not upkeeps[-1].has_turn(REPOSITORY.name), "the frequent backups of other stacks must go on"
        if end == "rollout":
            app.swarm.services.end("shop_migrate", 1, 0)
        await app.sim.clock.sleep(20 if end == "rollout" else 60)
        assert runs

    runs: list[object] = []
    upkeeps: list[Upkeep] = []
    do = Upkeep._do

    async def noted(upkeep: Upkeep, *arguments: Any) -> float:
        upkeeps.append(upkeep)
        runs.append(arguments)
        return await do(upkeep, *arguments)

    monkeypatch.setattr(Upkeep, "_do", noted)
    monkeypatch.setattr("skep.controller.volume_backups.upkeep.DEPLOY_MAX_S", 90)
    with_application(body)()

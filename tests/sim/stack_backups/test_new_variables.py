"""A job that runs again only for new variables needs no backup, if it has done its work on this data."""

import pytest

from skep.model.views.views import StackPlanView
from tests.sim.stack_backups.application import Application, with_application
from tests.sim.stack_backups.test_before_release import backups
from tests.sim.stack_backups.test_undone_jobs import end_job, opened, release, restore


async def send_variable(app: Application, value: str = "blue") -> StackPlanView:
    for service in (app.web, app.file["services"]["migrate"]):
        service["environment"] = {"THEME": value}
    return await app.send()


@with_application
async def test_the_job_runs_without_a_backup_and_the_plan_says_so(app: Application) -> None:
    await opened(app)
    app.policy["before_release"] = "auto"
    plan = await send_variable(app)
    assert not plan.backs_up
    assert "no backup comes first, because only variables change" in str(plan.notes)
    await end_job(app)
    await app.settle()
    assert not backups(app)


@pytest.mark.guard
@pytest.mark.parametrize("doubt", ["always", "command", "file", "moved tag", "failed", "undone"])
def test_any_doubt_brings_the_backup_back(doubt: str) -> None:
    async def body(app: Application) -> None:
        if doubt == "always":
            app.policy["while"] = "running"  # `end_job` expects that nothing stops
        app.sim.world.registry["web:1"] = "sha256:a"
        backup = await opened(app)
        job = app.file["services"]["migrate"]
        if doubt == "command":
            job["command"] = "migrate --all"
        elif doubt == "file":
            app.file["configs"], app.contents["steps"] = {"steps": {"file": "steps"}}, b"drop table orders"
            job["configs"] = ["steps"]
        elif doubt == "moved tag":
            app.sim.world.registry["web:1"] = "sha256:b"
        elif doubt == "failed":
            await send_variable(app, "red")
            await end_job(app, 1)
            await app.sim.clock.sleep(60)
        elif doubt == "undone":
            await release(app, 2)
            await restore(app, backup)
        app.policy["before_release"] = True if doubt == "always" else "auto"
        assert (await send_variable(app)).backs_up
        await end_job(app)
        await app.settle()
        assert len(backups(app)) == 1

    with_application(body)()

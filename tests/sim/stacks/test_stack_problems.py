"""The problems of a stack name the right generation, and recommend a rollback only if it helps."""

from skep.model.views.views import Caller
from tests.sim.stack_files import SHOP, service
from tests.sim.stacks.test_stack_deploys import MISSING, Shop, scenario


@scenario
async def test_a_rollback_inherits_no_problem_of_the_failed_deploy(it: Shop) -> None:
    await it.deploy(service("web"))
    await it.send(service("web", MISSING))
    await it.message("DeployFailed")
    await it.core.commands.rollback(SHOP, None, Caller("ann"))
    for _ in range(100):
        for problem in await it.core.status.problems():
            assert problem.kind == "workload"
            assert "generation 3" not in problem.cause or (problem.attention, problem.error) == ("under-way", "")
        await it.sim.clock.sleep(0.1)
    await it.sim.converged(120)


@scenario
async def test_a_crash_loop_recommends_a_rollback_that_would_undo_its_release(it: Shop) -> None:
    await it.deploy(service("api"), service("web"))
    await it.deploy(service("api", "web:2"), service("web"))
    await it.deploy(service("api", "web:2"), service("web", "web:2"))
    for _ in range(2):
        await it.sim.clock.sleep(10)
        await it.core.status.overview()
        assert all(it.sim.world.kill_task(name) for name in ("shop_api", "shop_web"))
    await it.sim.clock.sleep(10)
    assert {(one.reason, one.command) for one in await it.core.status.problems()} == {
        ("CrashLooping", "skep logs shop api"),
        ("CrashLooping", "skep rollback shop"),
    }

"""A job that stops succeeding is a problem, even if none of its runs fails."""

import pytest

from skep.model.runs.runs import RunRequest
from skep.model.spec import Key
from skep.model.views.views import Caller
from tests.sim.runs.schedule_run import DAY, HOUR, SLOW, Site, job, on_site

JOB, ANN = Key.parse("workload/job"), Caller("ann")


async def problems(site: Site, for_s: int) -> set[tuple[str, str]]:
    """The reason and error of each problem that needs a user at some time."""
    found = set()
    for _ in range(for_s // 10):
        await site.sleep(10)
        shown = await site.core.status.problems()
        found |= {(problem.reason, problem.error) for problem in shown if problem.attention == "needs-you"}
    return found


def test_a_job_that_is_replaced_again_and_again_is_overdue() -> None:
    async def body(site: Site) -> None:
        await site.sleep(1)
        await site.sim.apply(job("* * * * *", Image=SLOW, Overlap="replace"))
        assert not await problems(site, 170)
        [(reason, error)] = await problems(site, 30)
        assert (reason, "the next run replaces it" in error) == ("RunOverdue", True)
        await site.sim.apply(job("* * * * *", Overlap="replace"))
        await site.sleep(60)
        assert not await problems(site, 30)

    on_site(body)


@pytest.mark.parametrize("overlap", ["skip", "allow"])
def test_a_job_may_take_longer_than_its_interval(overlap: str) -> None:
    async def body(site: Site) -> None:
        await site.sim.apply(job("@every 40s", Image=SLOW, Overlap=overlap))
        assert not await problems(site, 400)

    on_site(body)


@pytest.mark.slow
def test_a_run_that_hangs_is_overdue_long_before_its_timeout() -> None:
    async def body(site: Site) -> None:
        await site.sim.apply(job("@every 10m", Args=["sleep"]))
        await site.sleep(HOUR + 1100)
        assert not await problems(site, 10)
        [(reason, error)] = await problems(site, 200)
        assert (reason, "had not ended" in error) == ("RunOverdue", True)

    on_site(body)


def test_one_missed_daily_run_is_a_problem_until_a_success() -> None:
    async def body(site: Site) -> None:
        await site.sim.apply(job("0 9 * * *"))
        for outage_s in (3 * HOUR, 60):
            await site.outage(outage_s)
            [(reason, error)] = await problems(site, 10)
            assert (reason, "could not start it within 1h" in error) == ("RunOverdue", True)
        await site.core.runs.start(RunRequest("job", "ann"))
        assert not await problems(site, 10)

    on_site(body)


def test_a_job_that_catches_up_after_a_restart_is_no_problem() -> None:
    async def body(site: Site) -> None:
        await site.sim.apply(job("* * * * *", Image=SLOW))
        await site.outage(600)
        assert not await problems(site, 200)

    on_site(body)


def test_a_pause_excuses_its_due_times() -> None:
    async def body(site: Site) -> None:
        await site.sim.apply(job("0 9 * * *"))
        await site.core.commands.pause(JOB, ANN)
        await site.outage(3 * DAY)
        assert not await problems(site, 10)
        await site.core.commands.resume(JOB, ANN)
        assert not await problems(site, 10)

    on_site(body)

"""A backup whose stop kills a writer is a problem until one kills none. A slow stop is no kill."""

from dataclasses import replace

import pytest

from skep.model.docker.engine import KILLED_CODE
from skep.model.views.overview import Attention
from tests.sim.container_farm import Farm
from tests.sim.data.backed_up import BackedUp, with_repository
from tests.sim.data.test_transfers_on_engines import BACKUP, deploy, on_engines, result
from tests.sim.stack_backups.application import Application
from tests.sim.stack_backups.test_schedules import history, sleep_past, told, with_alerts


@with_repository
async def test_a_kill_needs_you_and_a_slow_stop_does_not(shop: BackedUp) -> None:
    shop.set_policy(schedule="@every 5m")
    await shop.deploy()
    shop.swarm.services.ignoring_sigterm.add("shop_db")
    await shop.sleep_past(300, 100)
    await shop.restart()
    problem = (await shop.problems(5))["WriterKilled"]
    assert problem.attention is Attention.NEEDS_YOU
    assert "shop_db" in problem.cause

    shop.swarm.services.ignoring_sigterm.clear()
    kernel = shop.sim.world.kernel
    kernel.timings = replace(kernel.timings, task_stop_s=30)
    await shop.sleep_past(300, 150)
    assert shop.history()[-1].outage_s > 20
    assert await shop.problems(0) == {}


@pytest.mark.slow
@with_alerts
async def test_a_stack_alerts_of_its_killed_writers_only(app: Application) -> None:
    app.policy["schedule"] = "*/5 * * * *"
    app.file["services"]["front"] = {"image": "web:1", "depends_on": ["web"]}
    await app.open()
    app.swarm.services.ignoring_sigterm |= {"shop_web", "shop_front"}
    await sleep_past(app, 300, 200)
    assert "Docker killed shop_web in the stop" in history(app)[-1].warning
    assert told(app) == [("stack/shop/Stop", False)]

    app.swarm.services.ignoring_sigterm.remove("shop_web")
    await sleep_past(app, 300, 250)
    assert "shop_front" in history(app)[-1].services
    assert told(app) == [("stack/shop/Stop", False), ("stack/shop/Stop", True)]


@on_engines
async def test_a_plain_engine_shows_a_kill_by_its_exit_code(site: Farm) -> None:
    async with site.sim.running():
        await deploy(site)
        assert (await result(site, BACKUP)).killed == ()
        [(_, container)] = site.containers("db")
        container.stop_code = KILLED_CODE
        assert (await result(site, BACKUP)).killed == ("db",)

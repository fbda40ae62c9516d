"""A round keeps its outages short, and raises no alarm for their effects."""

import asyncio

import pytest

from skep.model.maintenance import RoundStep, Work
from tests.fakes.host_control import Outcome
from tests.sim.maintenance.maintained import ANN, HOSTS, Fleet, maintained

pytestmark = pytest.mark.slow

SHOP = """
services:
  app:
    image: web:1
    healthcheck: {test: "true", interval: 20s}
  db:
    image: web:1
    volumes: [data:/data]
    deploy: {placement: {constraints: [node.hostname==HOST]}}
volumes:
  data:
"""


async def open_shop(fleet: Fleet, *, is_together: bool) -> str:
    """Deploy a single replica that stops first, and its pinned database. Returns the database's host."""
    await fleet.deploy("shop", SHOP.partition("  db:")[0])
    [app_host] = fleet.replicas("shop_app")
    host = app_host if is_together else next(other for other in HOSTS if other != app_host)
    await fleet.deploy("shop", SHOP.replace("HOST", host))
    await fleet.clock.sleep(60)
    return host


async def when_the_database_stops(fleet: Fleet) -> dict[str, int]:
    """The replicas of the application at that moment."""
    while fleet.replicas("shop_db"):
        await fleet.clock.sleep(0.1)
    return fleet.replicas("shop_app")


def test_a_single_replica_needs_no_force_and_runs_elsewhere_before_the_database_stops() -> None:
    async def test(fleet: Fleet) -> None:
        host = await open_shop(fleet, is_together=True)
        [node] = (await fleet.start(Work(reboot="always"), nodes=(host,))).nodes
        assert [outage.service for outage in node.outages if outage.is_brief] == ["shop_app"]
        assert set(await when_the_database_stops(fleet)) - {host}
        await fleet.until(lambda _: fleet.reboots()[host], within_s=10)
        assert (await fleet.result()).state == "succeeded"
        assert not fleet.site.swarm.services.named("shop_app").constraints

    maintained(test)


def test_a_forced_drain_stops_the_database_last_too() -> None:
    async def test(fleet: Fleet) -> None:
        host = await open_shop(fleet, is_together=True)
        await fleet.core.nodes.drain(host, "managers", ANN, force=True)
        assert set(await when_the_database_stops(fleet)) - {host}

    maintained(test)


def test_the_database_runs_on_if_a_single_replica_cannot_start_elsewhere() -> None:
    async def test(fleet: Fleet) -> None:
        host = await open_shop(fleet, is_together=True)
        await fleet.site.apply({"Name": "web", "Image": "web:1", "Count": 0})
        await fleet.sim.converged(300)
        tasks = [task.id for task in fleet.site.swarm.services.named("shop_db").tasks]
        for other in set(HOSTS) - {host}:
            del fleet.site.hosts[other].engine.images["web:1"]
        await fleet.start(nodes=(host,))
        round = await fleet.result()
        assert round.error.endswith("the drain was cancelled: shop_app.1 had not started elsewhere after 600 s")
        assert [task.id for task in fleet.site.swarm.services.named("shop_db").tasks] == tasks

    maintained(test)


async def exit_without_database(fleet: Fleet, every_s: float, *, recovers: bool = True) -> None:
    await when_the_database_stops(fleet)
    while not (recovers and fleet.replicas("shop_db")):
        fleet.site.swarm.services.end("shop_app", 1, 1)
        await fleet.clock.sleep(every_s)


@pytest.mark.parametrize(("is_together", "every_s"), [(True, 1), (False, 1), (False, 8), (False, 70)])
def test_crashes_for_the_lack_of_a_stopped_database_alarm_nobody(is_together: bool, every_s: float) -> None:
    async def test(fleet: Fleet) -> None:
        host = await open_shop(fleet, is_together=is_together)
        fleet.systems[host].outcome = Outcome(takes_s=900)
        crashes = asyncio.create_task(exit_without_database(fleet, every_s))
        await fleet.start(nodes=(host,))
        await fleet.reach(RoundStep.RUN)
        await fleet.clock.sleep(100)
        await fleet.restart()
        assert (await fleet.result()).state == "succeeded"
        assert fleet.replicas("shop_app").total() == 1
        await fleet.clock.sleep(400)
        assert crashes.done()
        assert not fleet.events("NeedsYou", "UnderWay")

    maintained(test)


def test_crashes_that_outlast_the_turn_stop_the_round_and_need_the_user() -> None:
    async def test(fleet: Fleet) -> None:
        host = await open_shop(fleet, is_together=False)
        crashes = asyncio.create_task(exit_without_database(fleet, 1, recovers=False))
        await fleet.start(nodes=(host,))
        assert (await fleet.result()).error.startswith("shop_app lacks replicas since node")
        await fleet.clock.sleep(10)
        assert {problem.reason for problem in await fleet.needs_you()} == {"MaintenanceStopped", "CrashLooping"}
        crashes.cancel()

    maintained(test)

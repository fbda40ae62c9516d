"""A start that Docker fails by chance fails no release on a Swarm. A start that keeps failing does."""

from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from skep.model.docker.images import unaliased
from skep.model.docker.swarm_errors import START_ATTEMPTS
from skep.model.spec import Key, Kind
from skep.model.views.views import Caller
from tests.fakes.tasks import SimTask
from tests.sim.controller import workload
from tests.sim.database import Database, with_database
from tests.sim.stack_files import SHOP

pytestmark = pytest.mark.slow

ANN = Caller("ann")
WEB = Key(Kind.WORKLOAD, "web")
ALWAYS = 1000
FAILURES = {"DeployFailed", "RevisionFailed", "RollFailed", "JobFailed", "RetriesExhausted", "CrashLooping"}

ROLLS_BACK = {"update_config": {"failure_action": "rollback"}}
SERVICES: dict[str, dict[str, Any]] = {
    "stop-first": {"deploy": {"replicas": 3}},
    "start-first": {"deploy": {"replicas": 2, "update_config": {"order": "start-first"}}},
    "global": {"deploy": {"mode": "global"}},
    "rollback": {"deploy": {"replicas": 2, **ROLLS_BACK}},
    "start-first rollback": {"deploy": {"update_config": {"order": "start-first", "failure_action": "rollback"}}},
    "no restart": {"deploy": {"restart_policy": {"condition": "none"}}},
    "writer": {"volumes": ["data:/data"]},
    "slow writer": {"volumes": ["data:/data"], "stop_grace_period": "5m"},
    "slow writer with rollback": {"volumes": ["data:/data"], "stop_grace_period": "5m", "deploy": ROLLS_BACK},
}

Change = Callable[[Database], Awaitable[str]]
"""Starts a change of the deployed stack, and returns the image that it leads to."""


def tasks(shop: Database, name: str = "shop_db") -> list[SimTask]:
    service = shop.swarm.services.find(name)
    return service.tasks if service else []


def image(task: SimTask) -> str:
    return unaliased(task.image).partition("@")[0]


def running(shop: Database, name: str = "shop_db") -> list[str]:
    return [image(task) for task in tasks(shop, name) if task.state == "running"]


def begun(shop: Database, name: str) -> list[str]:
    return [image(task) for task in tasks(shop, name) if task.started_s is not None]


async def watch(shop: Database, for_s: int = 50, name: str = "shop_db") -> tuple[set[str], set[int]]:
    """The failures that were reported in this time, and the numbers of containers that ran together."""
    reasons, counts = set(), set()
    for _ in range(for_s * 2):
        await shop.sim.clock.sleep(0.5)
        reasons |= {condition.reason for view in await shop.sim.views() for condition in view.conditions}
        counts.add(len(running(shop, name)))
    return reasons & FAILURES, counts


async def succeeds(shop: Database, name: str = "shop_db") -> set[int]:
    """Require a convergence without any failure or crash. Returns the numbers of containers that ran together."""
    failures, counts = await watch(shop, name=name)
    assert not failures
    await shop.sim.converged(30)
    assert not shop.swarm.services.false_starts
    assert "Ended" not in {event.reason for event in shop.core.event_log.since(0)}
    return counts


async def deploy(shop: Database, kind: str) -> None:
    shop.file["services"]["db"] = shop.db = {"image": "web:1", **SERVICES[kind]}
    await shop.deploy()


async def release(shop: Database) -> str:
    shop.db["image"] = "web:2"
    await shop.send()
    return "web:2"


async def restart(shop: Database) -> str:
    await shop.core.lifecycle.carry_out("restart", SHOP, (), ANN)
    return "web:1"


async def roll_back(shop: Database) -> str:
    await release(shop)
    await shop.settle()
    await shop.core.commands.rollback(SHOP, None, ANN)
    return "web:1"


# --- Services of stacks


@pytest.mark.parametrize(
    ("kind", "change"),
    [
        *((kind, release) for kind in SERVICES),
        *((kind, change) for kind in ("stop-first", "rollback") for change in (restart, roll_back)),
    ],
)
def test_a_change_survives_races(kind: str, change: Change) -> None:
    async def test(shop: Database) -> None:
        await deploy(shop, kind)
        replicas = len(running(shop))
        wanted = await change(shop)
        shop.swarm.services.false_starts = START_ATTEMPTS - 1
        old = shop.tasks()
        counts = await succeeds(shop)
        assert running(shop) == [wanted] * replicas
        assert not old & shop.tasks()
        if kind != "global":  # the simulated Swarm does not pace a global update
            assert min(counts) >= (replicas if "start-first" in kind else replicas - 1)
        assert "start-first" in kind or max(counts) == replicas

    with_database(test)()


@pytest.mark.parametrize("kind", ["writer", "no restart"])
def test_a_first_deploy_survives_races(kind: str) -> None:
    async def test(shop: Database) -> None:
        shop.file["services"]["db"] = {"image": "web:1", **SERVICES[kind]}
        shop.swarm.services.false_starts = START_ATTEMPTS - 1
        await shop.send()
        assert max(await succeeds(shop)) == 1

    with_database(test)()


@pytest.mark.parametrize("kind", ["stop-first", "start-first", "no restart", "rollback"])
def test_a_start_that_keeps_failing_fails_the_release(kind: str) -> None:
    async def test(shop: Database) -> None:
        await deploy(shop, kind)
        shop.swarm.services.false_starts = ALWAYS
        await release(shop)
        failures, _ = await watch(shop)
        assert "DeployFailed" in failures
        assert "device or resource busy" in str((await shop.core.status.view(SHOP)).conditions)

    with_database(test)()


@pytest.mark.parametrize("kind", ["no restart", "start-first rollback"])
def test_a_new_leader_keeps_the_count_of_attempts(kind: str) -> None:
    async def test(shop: Database) -> None:
        await deploy(shop, kind)
        shop.swarm.services.false_starts = ALWAYS
        await release(shop)
        for _ in range(10):
            await shop.sim.clock.sleep(7)
            await shop.restart()
        assert "DeployFailed" in (await watch(shop, 10))[0]
        version = shop.swarm.services.named("shop_db").version
        await shop.restart()
        await watch(shop, 30)
        assert shop.swarm.services.named("shop_db").version == version

    with_database(test)()


@with_database
async def test_a_race_does_not_let_a_bad_release_go_on(shop: Database) -> None:
    await deploy(shop, "stop-first")
    shop.sim.world.mark_bad("web:2")
    shop.swarm.services.false_starts = 1
    await release(shop)
    failures, counts = await watch(shop)
    assert "DeployFailed" in failures
    assert min(counts) == 2


# --- Migrations


async def release_migration(shop: Database, races: int, command: str = "exit 0", **deploy: Any) -> None:
    """Deploy a migration that the database awaits, and then release another version of both."""
    migrate = {"image": "web:1", "command": ["exit 0"], "deploy": {"restart_policy": {"condition": "none"}, **deploy}}
    shop.file["services"]["migrate"] = migrate
    shop.db["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
    await shop.deploy()
    migrate |= {"image": "web:2", "command": [command]}
    shop.swarm.services.false_starts = races
    await release(shop)


@pytest.mark.parametrize("policy", ["none", "on-failure"])
def test_a_migration_runs_once_after_races(policy: str) -> None:
    async def test(shop: Database) -> None:
        await release_migration(shop, START_ATTEMPTS - 1, restart_policy={"condition": policy})
        await succeeds(shop)
        assert begun(shop, "shop_migrate") == ["web:1", "web:2"]
        [successor] = [task for task in tasks(shop) if image(task) == "web:2"]
        assert successor.created_s >= tasks(shop, "shop_migrate")[-1].since_s

    with_database(test)()


@pytest.mark.parametrize(
    ("races", "command", "replicas", "runs"),
    [(START_ATTEMPTS, "exit 0", 1, 0), (1, "exit 1", 1, 1), (1, "exit 0", 2, 1)],
)
def test_a_migration_fails_without_running_twice(races: int, command: str, replicas: int, runs: int) -> None:
    async def test(shop: Database) -> None:
        await release_migration(shop, races, command, replicas=replicas, update_config={"parallelism": 0})
        assert "DeployFailed" in (await watch(shop))[0]
        assert begun(shop, "shop_migrate").count("web:2") == runs
        assert running(shop) == ["web:1"]

    with_database(test)()


@with_database
async def test_a_first_migration_starts_once_although_its_file_asks_for_a_rollback(shop: Database) -> None:
    deploy = {"restart_policy": {"condition": "none"}, **ROLLS_BACK}
    shop.file["services"]["migrate"] = {"image": "web:1", "command": ["exit 0"], "deploy": deploy}
    shop.db["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
    shop.swarm.services.false_starts = 1
    await shop.send()
    assert "DeployFailed" not in (await watch(shop))[0]
    assert begun(shop, "shop_migrate") == ["web:1"]


# --- Workloads outside stacks


@pytest.mark.parametrize(
    "updating",
    [{}, {"FailureAction": "rollback"}, {"FailureAction": "continue"}, {"MaxUnavailable": 0, "MaxSurge": 1}],
    ids=["undo", "rollback", "continue", "canary"],
)
def test_a_workload_survives_a_race(updating: dict[str, object]) -> None:
    async def test(shop: Database) -> None:
        await shop.sim.apply({**workload("web", 3), "Updating": updating})
        await shop.settle()
        shop.swarm.services.false_starts = 1
        await shop.sim.apply({**workload("web", 3, "web:2"), "Updating": updating})
        assert min(await succeeds(shop, "web")) >= 2
        assert running(shop, "web") == ["web:2"] * 3
        assert (await shop.core.status.view(WEB)).generation == 2

    with_database(test)()


@with_database
async def test_a_job_runs_once_after_a_race(shop: Database) -> None:
    shop.swarm.services.false_starts = 1
    await shop.sim.apply({**workload("web", 1), "Command": ["exit 0"], "Restart": {"Policy": "never"}})
    await succeeds(shop, "web")
    assert begun(shop, "web") == ["web:1"]

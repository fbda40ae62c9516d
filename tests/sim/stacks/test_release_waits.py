"""A release waits for nothing but its work. No client polls here, as in a deploy from git."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from skep.model.stack import Dependency
from skep.store.memory import MemoryStore
from tests.sim.stack_files import SHOP, service
from tests.sim.stacks.test_stack_deploys import HEALTHY_DB, MIGRATED, Shop, play


async def seconds_until(it: Shop, condition: Callable[[], object]) -> float:
    for step in range(1200):
        if condition():
            return step * 0.05
        await it.sim.clock.sleep(0.05)
    pytest.fail("that has not happened in a minute")


async def migrating(it: Shop, image: str, mode: str = "") -> None:
    """Send a release, and return once its migration runs."""
    migrate = service("migrate", image, HEALTHY_DB, job=True)
    if mode:
        migrate = replace(migrate, body={**migrate.body, "Mode": {mode: {}}})
    await it.send(service("db"), migrate, service("web", image, MIGRATED))
    await seconds_until(it, lambda: "migrate" in it.images())
    job = it.swarm.services.named("shop_migrate")
    await seconds_until(it, lambda: any(task.state == "running" for task in job.tasks))


@pytest.mark.parametrize(("takes_s", "delay_max_s"), [(1.1, 0.4), (17, 1.2)])
def test_a_service_follows_its_migration_at_once(takes_s: float, delay_max_s: float) -> None:
    async def release(it: Shop, image: str) -> None:
        await migrating(it, image)
        await it.sim.clock.sleep(takes_s)
        assert it.images().get("web") != image
        it.swarm.services.end("shop_migrate", 1, 0)
        assert await seconds_until(it, lambda: it.images().get("web") == image) <= delay_max_s
        await it.sim.converged(60)

    async def steps(it: Shop) -> None:
        await release(it, "web:1")
        await release(it, "web:2")

    play(steps, overview=False)


def test_a_migration_that_was_shut_down_starts_no_service() -> None:
    async def steps(it: Shop) -> None:
        await migrating(it, "web:1")
        it.swarm.services.end("shop_migrate", 1, 0)
        [task] = it.swarm.services.named("shop_migrate").tasks
        task.state = "shutdown"  # Swarm reports no error if a program answers SIGTERM with exit code 0
        assert "the Swarm stopped it" in await it.message("DeployFailed")
        assert "web" not in it.images()

    play(steps, overview=False)


@pytest.mark.parametrize("end", ["exit code 1", "restart of Docker"])
def test_the_last_migration_does_not_stand_in_for_one_that_has_failed(end: str) -> None:
    async def steps(it: Shop) -> None:
        await migrating(it, "web:1")
        it.swarm.services.end("shop_migrate", 1, 0)
        await it.sim.converged(60)
        await migrating(it, "web:2")
        await it.sim.clock.sleep(1)
        if end == "exit code 1":
            it.swarm.services.end("shop_migrate", 1, 1)
        else:
            task = it.swarm.services.named("shop_migrate").tasks[-1]
            host = it.swarm.nodes[task.node_id].host
            host.exits_cleanly = True
            host.halt()
            await it.sim.clock.sleep(1)
            host.boot()
        assert "migrate" in await it.message("DeployFailed")
        assert it.images()["web"] == "web:1"

    play(steps, overview=False)


def test_an_awaited_job_fails_if_a_restart_of_docker_ends_it() -> None:
    async def steps(it: Shop) -> None:
        await migrating(it, "web:1", "ReplicatedJob")
        job = it.swarm.services.named("shop_migrate")
        host = it.swarm.nodes[job.tasks[-1].node_id].host
        await it.sim.clock.sleep(1)
        host.exits_cleanly = True
        host.halt()
        await it.sim.clock.sleep(1)
        host.boot()
        assert "a restart of Docker" in await it.message("DeployFailed")
        await it.restart()
        await it.sim.clock.sleep(120)
        assert [task.state for task in job.tasks] == ["complete"]
        assert {row.slot: row.life for row in (await it.view()).members}["migrate"] == "failed"
        assert "web" not in it.images()
        await migrating(it, "web:2", "ReplicatedJob")
        it.swarm.services.end("shop_migrate", 1, 0)
        await it.sim.converged(60)
        assert it.images()["web"] == "web:2"

    play(steps, overview=False)


@pytest.mark.parametrize(
    ("case", "turns"),
    [
        ("steady", ["api, db, web"]),
        ("tags may move", ["db", "api", "web"]),
        ("db changes", ["db"]),
        ("db has died unseen", ["db"]),
    ],
)
def test_only_steady_services_take_no_turn_of_their_own(case: str, turns: list[str]) -> None:
    async def steps(it: Shop) -> None:
        api = service("api", "web:1", HEALTHY_DB)
        after_api = Dependency("api", "healthy")
        resolve = "always" if case == "tags may move" else "changed"
        await it.deploy(service("db"), api, service("web", "web:1", after_api), resolve_image=resolve)
        await it.view()
        if case == "db has died unseen":
            await it.sim.clock.sleep(3)
            it.swarm.services.end("shop_db", 1, 1)
        db = service("db", "web:2" if case == "db changes" else "web:1")
        await it.deploy(db, api, service("web", "web:2", after_api), resolve_image=resolve)
        told = [event.message for event in await it.core.status.events(0, 0, str(SHOP)) if event.reason == "Deploying"]
        assert told[3 : 3 + len(turns)] == [f"generation 2: {names}" for names in turns]

    play(steps, overview=False)


def test_the_services_of_one_turn_do_not_wait_for_each_others_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    async def steps(it: Shop) -> None:
        put = MemoryStore.put
        began_s = []

        async def slow_put(store: MemoryStore, key: str, value: bytes, **conditions: Any) -> int:
            if key.startswith("spec/workload/"):
                began_s.append(it.sim.clock.monotonic_s())
                await it.sim.clock.sleep(1)
            return await put(store, key, value, **conditions)

        monkeypatch.setattr(MemoryStore, "put", slow_put)
        await it.deploy(service("api"), service("web"), service("worker"))
        assert len(began_s) == 3
        assert max(began_s) - min(began_s) < 1

    play(steps, overview=False)

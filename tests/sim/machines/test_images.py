"""Images of this host on the machines of groups, and other spellings of one image."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

import pytest

from skep.controller.loop.backend import Resolved
from skep.controller.workloads.swarm.backend import NODES_WAIT_S, ServiceBackend
from skep.controller.workloads.swarm.group_images import LIST_IMAGES_TIMEOUT_S
from skep.model.docker.engine import Image
from skep.model.docker.images import alias
from skep.model.state import ConditionType
from tests.fakes.host import Host
from tests.fakes.instances import SimInstances
from tests.sim.container_farm import HOUR_S, Farm, farmed
from tests.sim.controller import Simulation, managers, simulation, workers, workload
from tests.sim.loop import run
from tests.sim.releases.test_resolving import asked_again, ids

Document = dict[str, object]


def scenario(body: Callable[[Simulation], Awaitable[None]]) -> None:
    async def main() -> None:
        sim = simulation(seed=1)
        sim.overview = True
        sim.world.host_images["own:1"] = "sha256:own"
        async with sim.running():
            await body(sim)

    run(main, HOUR_S)


def listing(group: Document, *images: str) -> Document:
    properties = group["Properties"]
    assert isinstance(properties, dict)
    return group | {"Properties": properties | {"Images": images}}


def tasks(sim: Simulation) -> dict[str, str]:
    """The image of every task that web has had, by task."""
    [swarm] = sim.world.swarms()
    return {task.id: task.image for task in swarm.services.named("web").tasks}


async def messages(sim: Simulation, kind: ConditionType) -> list[str]:
    return [c.message for view in await sim.views() for c in view.conditions if c.type is kind]


def test_an_image_that_all_groups_copy_runs_under_its_alias() -> None:
    async def body(sim: Simulation) -> None:
        await sim.apply(managers(1), workers(2), workload("web", 3, "web:1"))
        await sim.converged(120)
        both = ("web:1", "docker.io/library/own:1")
        await sim.apply(listing(managers(1), *both), listing(workers(2), *both), workload("web", 3, "own:1"))
        await sim.converged(120)
        assert sorted(tasks(sim).values()) == [alias("own:1")] * 3 + [alias("web:1")] * 3

    scenario(body)


@pytest.mark.slow
@pytest.mark.parametrize("listed", [("own:1",), ()], ids=["another is listed", "none is listed"])
def test_new_machines_get_an_image_that_is_no_longer_listed_until_its_replicas_are_replaced(listed: tuple[str]) -> None:
    async def body(sim: Simulation) -> None:
        sim.world.registry["own:1"] = "sha256:own"
        await sim.apply(managers(1), workers(2), workload("web", 6, "web:1"))
        await sim.converged(120)
        groups = listing(managers(1), *listed), listing(workers(2, Size="big"), *listed)
        await sim.apply(*groups, workload("web", 6, "own:1"))
        await sim.until(lambda _: any("own:1" in image for image in tasks(sim).values()), 600)
        assert "No such image: " + alias("web:1") not in "".join(sim.world.kernel.history)

    scenario(body)


def test_a_new_machine_does_not_get_an_image_that_is_neither_listed_nor_used() -> None:
    async def body(sim: Simulation) -> None:
        await sim.apply(managers(1), workers(1), workload("web", 2, "web:1"))
        await sim.converged(120)
        await sim.apply(listing(managers(1), "own:1"), listing(workers(1), "own:1"), workload("web", 2, "own:1"))
        await sim.converged(120)
        await sim.apply(listing(workers(2), "own:1"))
        await sim.converged(120)
        [swarm] = sim.world.swarms()
        assert sorted(alias("web:1") in node.host.images for node in swarm.nodes.values()) == [False, True, True]

    scenario(body)


@pytest.mark.slow
def test_replicas_that_run_the_tag_survive_the_return_from_a_failed_release() -> None:
    async def body(sim: Simulation) -> None:
        await sim.apply(managers(1), listing(workers(0)), workload("web", 3, "web:1"))
        await sim.converged(120)
        await sim.apply(workers(0), workload("web", 3, "typo:1"))
        await sim.clock.sleep(60)
        await sim.apply(workload("web", 3, "web:1"))
        await sim.converged(120)
        assert set(tasks(sim).values()) == {"web:1", "typo:1"}

    scenario(body)


def test_an_image_that_some_nodes_must_pull_keeps_its_name() -> None:
    async def body(sim: Simulation) -> None:
        await sim.apply(managers(1), listing(workers(0)), workload("web", 1, "web:1"))
        await sim.converged(120)
        assert list(tasks(sim).values()) == ["web:1"]

    scenario(body)


def join_by_hand(sim: Simulation) -> None:
    [swarm] = sim.world.swarms()
    host = Host("by-hand", "10.7.0.1", sim.world.kernel, running=True)
    swarm.admit(host, swarm.tokens().worker, "10.7.0.1")


def prune_host(sim: Simulation) -> None:
    del sim.world.host_images["web:1"]


@pytest.mark.parametrize("change", [join_by_hand, prune_host])
def test_no_alias_is_used_if_a_node_gets_no_copy(change: Callable[[Simulation], None]) -> None:
    async def body(sim: Simulation) -> None:
        await sim.apply(managers(1))
        await sim.converged(120)
        change(sim)
        await sim.clock.sleep(10)
        await sim.apply(workload("web", 1, "web:1"))
        await sim.clock.sleep(60)
        assert set(tasks(sim).values()) == {"web:1"}

    scenario(body)


def test_replicas_that_run_a_digest_survive_the_return_from_a_failed_release(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(sim: Simulation) -> None:
        sim.world.registry["web:1"] = "sha256:1"
        await sim.apply(managers(1), listing(workers(0)), workload("web", 3, "web:1"))
        await sim.converged(120)
        await sim.apply(workers(0), workload("web", 3, "typo:1"))
        await sim.clock.sleep(60)
        await sim.apply(workload("web", 3, "web:1"))
        await sim.converged(120)
        assert set(tasks(sim).values()) == {"web:1@sha256:1", "typo:1"}

    monkeypatch.setattr("tests.fakes.engine_local.Image", lambda id, *_: Image(id))  # a copy has no digest
    scenario(body)


def test_a_node_without_the_copy_points_to_resolve() -> None:
    async def body(sim: Simulation) -> None:
        await sim.apply(managers(1), workload("web", 1, "web:1"))
        await sim.converged(120)
        await sim.apply(listing(managers(1)), listing(workers(1)))
        await sim.converged(120)
        await sim.apply(workload("web", 4, "web:1"))
        await sim.clock.sleep(40)
        [told] = await messages(sim, ConditionType.IMAGE_PULL_FAILED)
        assert told.endswith("to use a registry, apply with --resolve")

    scenario(body)


@pytest.mark.parametrize(
    ("image", "advice"),
    [
        ("own:1", "; this host has the image: to copy it to the machines, add it to Images of group/managers"),
        ("typo:1", ""),
    ],
)
def test_a_failed_pull_points_to_images_if_this_host_has_the_image(image: str, advice: str) -> None:
    async def body(sim: Simulation) -> None:
        await sim.apply(managers(1), workload("web", 1, image))
        await sim.clock.sleep(40)
        told = await messages(sim, ConditionType.IMAGE_PULL_FAILED)
        assert told == [f"could not pull the image: No such image: {image}{advice}"]

    scenario(body)


def test_a_listed_image_that_this_host_lacks_is_a_problem_until_it_is_built() -> None:
    async def body(sim: Simulation) -> None:
        assert sim.core is not None
        await sim.apply(listing(managers(1), "own:1", "later:1"))
        await sim.converged(120)
        [problem] = await sim.core.status.problems()
        assert (problem.reason, problem.error.partition(", which")[0]) == ("ImageMissing", "Images lists later:1")
        sim.world.host_images["later:1"] = "sha256:later"
        await sim.clock.sleep(120)
        assert await messages(sim, ConditionType.IMAGE_MISSING) == []

    scenario(body)


FIRST, SECOND = (f"sha256:{digit * 64}" for digit in "12")


def running(sim: Simulation) -> list[str]:
    [swarm] = sim.world.swarms()
    return [task.image for task in swarm.services.named("web").tasks if task.state == "running"]


async def release_a_rebuild(sim: Simulation, copy_s: float = 2.0) -> None:
    await sim.apply(managers(1), workers(1), workload("web", 2, "web:1"))
    await sim.converged(120)
    sim.world.kernel.timings = replace(sim.world.kernel.timings, load_image_s=copy_s)
    sim.world.host_images["web:1"] = FIRST
    await asked_again(sim, 2)
    await sim.clock.sleep(1)
    assert await messages(sim, ConditionType.WAITING) == [
        "image web:1 is not yet loaded on all machines of group/managers, group/workers"
    ]
    await sim.converged(copy_s + 120)


@pytest.mark.slow
@pytest.mark.parametrize("copy_s", [2.0, NODES_WAIT_S + 30])
def test_resolving_right_after_a_rebuild_releases_the_new_build(copy_s: float) -> None:
    async def body(sim: Simulation) -> None:
        await release_a_rebuild(sim, copy_s)
        assert running(sim) == [FIRST] * 2
        assert "No such image" not in "".join(sim.world.kernel.history)

    scenario(body)


def test_resolving_waits_for_healthy_machines_that_are_slow_to_list_their_images(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def body(sim: Simulation) -> None:
        async def slowly(*arguments: Any) -> Any:
            await sim.clock.sleep(LIST_IMAGES_TIMEOUT_S + 1 if sim.clock.monotonic_s() < slow_until_s else 0)
            return await original(*arguments)

        await sim.apply(managers(1), workers(1), workload("web", 2, "web:1"))
        await sim.converged(120)
        original, slow_until_s = SimInstances.outdated_images, sim.clock.monotonic_s() + 8
        monkeypatch.setattr(SimInstances, "outdated_images", slowly)
        sim.world.host_images["web:1"] = FIRST
        await asked_again(sim, 2)
        await sim.converged(300)
        assert running(sim) == [FIRST] * 2

    scenario(body)


def test_a_new_machine_gets_the_build_that_a_service_is_pinned_to() -> None:
    async def body(sim: Simulation) -> None:
        await release_a_rebuild(sim)
        sim.world.host_images.update({"web:1": SECOND, FIRST: FIRST})
        await sim.apply(workers(2))
        await sim.converged(120)
        await sim.apply(workload("web", 6, "web:1"))
        await sim.converged(120)
        assert running(sim) == [FIRST] * 6

    scenario(body)


async def pull_advice(sim: Simulation) -> list[str]:
    assert sim.core is not None
    await sim.clock.sleep(40)
    return [problem.advice for problem in await sim.core.status.problems() if problem.reason == "ImagePullFailed"]


@pytest.mark.slow
def test_a_pinned_build_that_this_host_has_lost_points_to_resolve() -> None:
    async def body(sim: Simulation) -> None:
        await release_a_rebuild(sim)
        sim.world.host_images["web:1"] = SECOND
        await sim.apply(workers(2))
        await sim.converged(120)
        await sim.apply(workload("web", 6, "web:1"))
        assert await pull_advice(sim) == ["Run `skep apply --resolve` with the workload's file."]
        await asked_again(sim, 6)
        await sim.converged(300)
        assert running(sim) == [SECOND] * 6

    scenario(body)


@pytest.mark.parametrize(
    ("image", "advice"),
    [
        ("own:1", "Add the image to Images of the groups, or push it."),
        ("later:1", "Build or pull the image on this host."),
        ("typo:1", "Push the image, or fix its name or the credentials."),
    ],
)
def test_the_advice_for_a_failed_pull_follows_its_cause(image: str, advice: str) -> None:
    async def body(sim: Simulation) -> None:
        await sim.apply(listing(managers(1), "later:1"), workload("web", 1, image))
        assert await pull_advice(sim) == [advice]

    scenario(body)


def test_a_group_that_shrinks_is_not_said_to_lack_the_image(monkeypatch: pytest.MonkeyPatch) -> None:
    holds = []

    async def resolve(*arguments: Any, **options: Any) -> Resolved:
        resolved = await original(*arguments, **options)
        holds.append(resolved.desired.hold)
        return resolved

    async def body(sim: Simulation) -> None:
        await sim.apply(managers(1), workers(3), workload("web", 3, "web:1"))
        await sim.converged(120)
        holds.clear()
        await sim.apply(workers(2), workload("web", 4, "web:1"))
        await sim.converged(120)
        assert holds
        assert [hold for hold in holds if "not yet loaded" in hold] == []

    original = ServiceBackend.resolve
    monkeypatch.setattr(ServiceBackend, "resolve", resolve)
    scenario(body)


def test_another_spelling_of_the_image_replaces_no_task() -> None:
    async def body(sim: Simulation) -> None:
        await sim.apply(managers(1), workload("web", 2, "web:1"))
        await sim.converged(120)
        before = tasks(sim)
        await sim.apply(workload("web", 2, "docker.io/library/web:1"))
        await sim.converged(120)
        assert tasks(sim) == before

    scenario(body)


def test_another_spelling_of_the_image_replaces_no_container() -> None:
    async def body(farm: Farm) -> None:
        await farm.up(2)
        before = ids(farm)
        await farm.sim.apply(workload("web", 2, "docker.io/library/web:1"))
        await farm.sim.converged(120)
        assert ids(farm) == before

    farmed(body, engines=2)

"""`skep drain` and `skep activate` under crashes, rollouts and changes made with docker."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from random import Random
from unittest.mock import AsyncMock, Mock

import pytest

from skep.controller.control_plane import ControlPlane
from skep.controller.features.dependencies import Options
from skep.model.docker.engine import StaticCluster, Task
from skep.model.errors import NotFoundError, RefusedError, UnavailableError
from skep.model.spec import Key
from skep.model.swarm.service_drain import excluded_nodes, with_nodes_allowed, with_nodes_excluded
from skep.model.views.views import Caller, NodeView
from skep.node_drain import UNPLACED_S, ServiceMover
from tests.fakes.kernel import Observer
from tests.sim.controller import Simulation, managers, simulation, workers, workload
from tests.sim.faults import Gate
from tests.sim.loop import run
from tests.sim.machines.test_clusters import found
from tests.sim.machines.test_drains import image, keeps, settled, waiting

Body = Callable[[Simulation, ControlPlane, NodeView], Awaitable[None]]


def on_a_swarm(body: Body, *more: object) -> None:
    """Run `body` with the older of two workers, in a Swarm of three nodes with nine replicas of web."""

    async def main() -> None:
        sim = simulation(seed=1)
        async with sim.running() as core:
            await sim.apply(managers(), workers(1))
            await sim.converged(200)
            node = (await core.nodes.list()).nodes[1]
            await sim.apply(workers(2), workload(count=9), *more)
            await settled(sim, 9, 200)
            sim.world.watch(one_drain_at_a_time(sim))
            await body(sim, core, node)
            assert_nothing_left(sim)
        assert not sim.world.violations, sim.world.violations[0]

    run(main)


def one_drain_at_a_time(sim: Simulation) -> Observer:
    return lambda what, by_us: f"{what}: replicas leave {avoided(sim)}" if len(avoided(sim)) > 1 else None


def unconstrained_before_active(sim: Simulation) -> Observer:
    """A real Swarm stops the tasks of an active node that violate a constraint."""

    def observe(what: str, by_us: bool) -> str | None:
        active = {node.id for node in sim.world.swarms()[0].nodes.values() if node.availability == "active"}
        return f"{what}: an active node is avoided" if active & avoided(sim) else None

    return observe


def avoided(sim: Simulation) -> set[str]:
    return {node for service in sim.world.swarms()[0].services.listed() for node in excluded_nodes(service.spec)}


def assert_nothing_left(sim: Simulation) -> None:
    [swarm] = sim.world.swarms()
    assert not any("node.id!=" in str(s.spec) or "skep.leaving" in s.labels for s in swarm.services.listed())
    assert not any(node.labels for node in swarm.nodes.values() if node.availability == "active")


async def current(core: ControlPlane, node: NodeView) -> NodeView:
    return next(one for one in (await core.nodes.list()).nodes if one.id == node.id)


async def outcome(sim: Simulation, core: ControlPlane, node: NodeView) -> NodeView:
    """Wait until the node is no longer draining."""
    for _ in range(200):
        await sim.clock.sleep(5)
        if (now := await current(core, node)).availability != "draining":
            return now
    raise AssertionError(now)


async def drain(sim: Simulation, core: ControlPlane, node: NodeView, force: bool = False) -> None:
    await core.nodes.drain(node.name, "", Caller("ada", "new disk"), force=force)
    assert (await outcome(sim, core, node)).availability == "drained"


def docker_node_update(sim: Simulation, node: NodeView, availability: str) -> None:
    [swarm] = sim.world.swarms()
    swarm.update_node(node.id, swarm.nodes[node.id].version, availability, None, None)


@pytest.mark.parametrize("killed_after_s", [0.0, 2.0, 9.0, 14.0, 60.0])
@pytest.mark.parametrize(("updating", "least"), [({}, 9), ({"MaxSurge": 0, "MaxUnavailable": 1}, 8)])
def test_a_drain_keeps_to_max_unavailable_across_a_crash(updating: object, least: int, killed_after_s: float) -> None:
    async def main() -> None:
        sim = simulation(seed=1)
        await found(sim, "10.9.5.1", "10.9.5.2", "10.9.5.3")
        async with sim.running() as core:
            await sim.apply({**workload(count=9), "Updating": updating})
            await settled(sim, 9, 200)
            sim.world.watch(keeps(sim.world, "web", least))
            change = await core.nodes.drain("10.9.5.2", "prod", Caller("ada", "new disk"))
            assert [effect.replicas for effect in change.effects] == [3]
            await sim.clock.sleep(killed_after_s)
        async with sim.running() as core:
            node = await outcome(sim, core, change.node)
            assert (node.availability, node.drained_by, node.why, node.detail) == ("drained", "ada", "new disk", "")
            await settled(sim, 9, 60)
            assert node.id not in {m.node_id for m in (await core.status.view(Key.parse("workload/web"))).members}
            assert [e.message for e in await core.status.events(0, 0, "cluster/prod")] == [
                f"node {node.name} is being drained by ada: new disk",
                f"node {node.name} was drained by ada: new disk",
            ]
        assert_nothing_left(sim)
        assert not await sim.store.list("draining/")
        assert not sim.world.violations, sim.world.violations[0]

    run(main)


@pytest.mark.parametrize("after_s", [0.0, 3.0])
@pytest.mark.parametrize("with_docker", [False, True])
def test_activating_in_mid_drain_leaves_nothing_behind(after_s: float, with_docker: bool) -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        sim.world.watch(keeps(sim.world, "web", 9))
        await core.nodes.drain(node.name, "", Caller("ada"))
        await sim.clock.sleep(after_s)
        assert (await current(core, node)).availability == "draining"
        if with_docker:
            docker_node_update(sim, node, "active")
        else:
            sim.world.watch(unconstrained_before_active(sim))
            await core.nodes.activate(node.name, "", Caller("bob"))
        await sim.clock.sleep(60)
        assert await current(core, node) == node
        await settled(sim, 9, 0)

    on_a_swarm(body)


def test_drains_queue_and_the_last_node_is_refused() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        sim.world.watch(keeps(sim.world, "web", 9))
        last, *others = (await core.nodes.list()).nodes
        for other in others:
            assert (await core.nodes.drain(other.name, "", Caller("ada"))).changed
        again = await core.nodes.drain(node.name, "", Caller("bob"))
        assert (again.changed, again.node.drained_by) == (False, "ada")
        with pytest.raises(RefusedError, match="web: there is no other active node"):
            await core.nodes.drain(last.name, "", Caller("ada"))
        assert [(await outcome(sim, core, other)).availability for other in others] == ["drained"] * 2

    on_a_swarm(body)


@pytest.mark.parametrize("rollout_first", [False, True])
def test_a_drain_and_a_group_rollout_take_turns(rollout_first: bool) -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        sim.world.watch(keeps(sim.world, "web", 9))
        manager = (await core.nodes.list()).nodes[0]
        if not rollout_first:
            await core.nodes.drain(manager.name, "", Caller("ada"))
        await sim.apply(workers(2, Size="big"))
        await sim.until(lambda _: bool(avoided(sim)), 100)
        if rollout_first:
            with pytest.raises(RefusedError, match="is being removed by its group"):
                await core.nodes.activate(avoided(sim).pop(), "", Caller("ada"))
        await drain(sim, core, manager)
        await settled(sim, 9, 600)
        assert sim.world.acts["remove node"] == 2

    on_a_swarm(body)


def test_a_release_waits_for_a_drain() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        await core.nodes.drain(node.name, "", Caller("ada"))
        await sim.apply(workload(count=9, image="web:2"))
        await sim.clock.sleep(3)
        assert "a node is being drained" in str(await waiting(sim))
        await settled(sim, 9, 600)
        assert (image(sim), (await current(core, node)).availability) == ("web:2", "drained")

    on_a_swarm(body)


def test_a_pinned_service_needs_force() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        await sim.apply({**workload("db", 1), "Constraints": [f"node.hostname=={node.name}"]})
        await sim.converged(100)
        effects = (await core.nodes.drain(node.name, "", Caller("ada"), dry_run=True)).effects
        assert [(e.service, e.effect, e.needs_force) for e in effects] == [("db", "stop", True), ("web", "move", False)]
        with pytest.raises(RefusedError, match="db: no other active node satisfies"):
            await core.nodes.drain(node.name, "", Caller("ada"))
        assert await current(core, node) == node
        sim.world.watch(keeps(sim.world, "web", 9))
        await drain(sim, core, node, force=True)
        assert (await current(core, node)).detail == "db.1 had not started elsewhere when the drain ended"
        await core.nodes.activate(node.name, "", Caller("ada"))
        await sim.until(lambda _: sim.world.running("db") == 1, 60)

    on_a_swarm(body)


def test_a_forced_drain_does_not_wait_for_a_pinned_replica() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        await sim.apply(workload(count=0), {**workload("db", 1), "Constraints": [f"node.hostname=={node.name}"]})
        await sim.converged(100)
        await core.nodes.drain(node.name, "", Caller("ada"), force=True)
        for _ in range(int(UNPLACED_S)):
            await sim.clock.sleep(0.4)
            assert "moving" not in (await current(core, node)).detail
        assert (await current(core, node)).availability == "drained"

    on_a_swarm(body)


@pytest.mark.parametrize(
    ("failed_s", "began_s", "shown"), [(5, 0, "web.1"), (15, 20, "web.1"), (25, 20, "web.1 (exit 255)")]
)
def test_progress_omits_errors_from_before_the_drain(failed_s: float, began_s: float, shown: str) -> None:
    async def main() -> None:
        running = Task("t1", "s1", "n1", 1, "running", "running", "", "", "", 0, created_s=10)
        failed = replace(running, node_id="n2", state="failed", desired_state="shutdown", error="exit 255")
        service = Mock(id="s1", placement="", update_began_s=began_s)
        service.name, service.spec = "web", with_nodes_excluded({}, ["n1"])
        manager = AsyncMock()
        manager.services.return_value = [service]
        manager.tasks.return_value = [running, replace(failed, created_s=failed_s, since_s=failed_s)]
        assert await ServiceMover(AsyncMock(return_value=manager), Mock(), Random(1)).remaining(Mock(id="n1")) == [
            shown
        ]

    run(main)


def test_a_drain_is_cancelled_if_replicas_cannot_move() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        sim.world.watch(keeps(sim.world, "web", 9))
        await core.nodes.drain(node.name, "", Caller("ada"))
        await sim.clock.sleep(2)
        sim.world.watch(unconstrained_before_active(sim))
        for other in (await core.nodes.list()).nodes:
            docker_node_update(sim, other, "pause")
        now = await outcome(sim, core, node)
        assert now.availability == "active"
        assert "could not move web." in now.detail
        await settled(sim, 9, 100)

    on_a_swarm(body)


def test_a_drained_machine_is_not_replaced_until_it_is_activated() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        await drain(sim, core, node)
        sim.world.sicken(sim.world.machines[node.machine])
        await sim.clock.sleep(400)
        now = await current(core, node)
        assert (now.state, now.availability) == ("down", "drained")
        await core.nodes.activate(node.name, "", Caller("ada"))
        await sim.until(lambda _: node.machine not in sim.world.machines, 400)

    on_a_swarm(body)


@pytest.mark.parametrize("group", [workers(1), workers(2, Size="big")], ids=["scale-down", "rollout"])
def test_a_group_removes_its_drained_machine_first(group: object) -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        await drain(sim, core, node)
        before = set(sim.world.machines)
        await sim.apply(group)
        await sim.until(lambda _: bool(before - set(sim.world.machines)), 200)
        assert before - set(sim.world.machines) == {node.machine}
        await settled(sim, 9, 600)

    on_a_swarm(body)


def test_a_global_workload_is_ready_without_the_drained_node() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        await drain(sim, core, node)
        await sim.converged(60)
        assert sim.world.running("agent") == 2
        await core.nodes.activate(node.name, "", Caller("ada"))
        await sim.until(lambda _: sim.world.running("agent") == 3, 60)

    on_a_swarm(body, {"Name": "agent", "Image": "web:1", "Mode": "global"})


@pytest.mark.parametrize(("availability", "shown"), [("pause", "paused"), ("drain", "drained")])
def test_a_change_with_docker_is_shown_and_can_be_undone(availability: str, shown: str) -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        docker_node_update(sim, node, availability)
        await sim.clock.sleep(40)
        assert await current(core, node) == replace(node, availability=shown)
        assert {m.availability for m in (await core.status.view(Key.parse("group/workers"))).members} == {
            "active",
            shown,
        }
        assert (await core.nodes.activate(node.name, "", Caller("ada"))).node == node

    on_a_swarm(body)


def test_a_node_is_found_by_each_of_its_names() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        manager = (await core.nodes.list()).nodes[0]
        for name in (manager.id, manager.id[:4], manager.name, manager.address, manager.machine, manager.logical_id):
            assert (await core.nodes.activate(name, "", Caller("ada"))).node == manager
        with pytest.raises(NotFoundError, match=f"Did you mean {node.name}"):
            await core.nodes.drain(f"{node.name}x", "", Caller("ada"))
        with pytest.raises(NotFoundError, match="there is no cluster moon; known: managers"):
            await core.nodes.drain(node.name, "moon", Caller("ada"))

    on_a_swarm(body)


def test_an_ambiguous_name_needs_a_cluster() -> None:
    async def main() -> None:
        sim = simulation(seed=1)
        await found(sim, "10.9.5.1")
        sim.static += (replace(sim.static[0], name="twin"),)
        sim.doctor = dict.fromkeys(("prod", "twin"), "@yearly")  # an unused second name would be hidden
        async with sim.running() as core:
            with pytest.raises(RefusedError, match=r"matches 2 nodes: .* in prod.* in twin.* or --cluster"):
                await core.nodes.drain("10.9.5.1", "", Caller("ada"))
            assert (await core.nodes.drain("10.9.5.1", "twin", Caller("ada"))).node.cluster == "twin"

    run(main)


def test_plain_engines_and_unreachable_clusters_are_explained() -> None:
    async def main() -> None:
        sim = simulation(seed=1)
        await found(sim, "10.9.5.1")
        sim.world.add_engine("e1")
        sim.static += (StaticCluster("edge", ("sim://e1",)),)
        async with sim.running() as core:
            with pytest.raises(RefusedError, match="Cluster edge is not a Swarm"):
                await core.nodes.drain("e1", "", Caller("ada"))
        sim.static += (StaticCluster("moon", ("sim://nowhere",)),)
        async with sim.running() as core:
            listed = await core.nodes.list()
            assert (len(listed.nodes), len(listed.errors)) == (1, 1)
            with pytest.raises(UnavailableError, match="add --cluster prod"):
                await core.nodes.drain("10.9.5.1", "", Caller("ada"))

    run(main)


# --- Drains that cannot finish


@pytest.fixture
def short_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.sim.controller.Options", partial(Options, drain_wait_s=30.0))


def on_prod(body: Callable[[Simulation, NodeView], Awaitable[None]], count: int = 9, **updating: object) -> None:
    """Run `body` with one of the three nodes of a Swarm from the settings. It starts its own controllers."""

    async def main() -> None:
        sim = simulation(seed=1)
        await found(sim, "10.9.5.1", "10.9.5.2", "10.9.5.3")
        async with sim.running() as core:
            await sim.apply({**workload(count=count), "Updating": updating})
            await settled(sim, count, 300)
            node = (await core.nodes.list()).nodes[1]
        await body(sim, node)
        assert_nothing_left(sim)
        assert not sim.world.violations, sim.world.violations[0]

    run(main)


@pytest.mark.parametrize(("count", "surge", "down_s"), [(9, 0, 0), (9, 0, 60), (9, 1, 0), (3, 1, 0)])
def test_a_crashing_replacement_cancels_the_drain(count: int, surge: int, down_s: float) -> None:
    async def body(sim: Simulation, node: NodeView) -> None:
        async with sim.running() as core:
            sim.world.watch(keeps(sim.world, "web", count - 1))
            sim.world.mark_bad("web:1")
            await core.nodes.drain(node.name, "", Caller("ada"))
            await sim.until(lambda _: bool(avoided(sim)), 10)
        await sim.clock.sleep(down_s)
        async with sim.running() as core:
            now = await outcome(sim, core, node)
            assert now.availability == "active"
            assert len({task.slot for task in sim.world.swarms()[0].services.tasks() if task.state == "failed"}) == 1
            assert "failed on its new node (task: non-zero exit (1))" in now.detail
            sim.world.swarms()[0].services.bad_images.clear()
            await settled(sim, count, 600)
            assert "RevisionFailed" not in {event.reason for event in await core.status.events(0, 0, "workload/web")}

    on_prod(body, count, MaxSurge=surge, MaxUnavailable=1)


@pytest.mark.usefixtures("short_timeout")
def test_force_drains_a_node_although_replacements_crash() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        sim.world.mark_bad("web:1")
        await core.nodes.drain(node.name, "", Caller("ada"))
        await sim.until(lambda _: bool(avoided(sim)), 10)
        await drain(sim, core, node, force=True)

    on_a_swarm(body)


@pytest.mark.usefixtures("short_timeout")
def test_a_slow_drain_continues_while_replicas_move() -> None:
    async def body(sim: Simulation, node: NodeView) -> None:
        async with sim.running() as core:
            sim.world.watch(keeps(sim.world, "web", 9))
            await drain(sim, core, node)

    on_prod(body, MaxSurge=1, MaxUnavailable=0, MinReady="20s")


@pytest.mark.usefixtures("short_timeout")
def test_a_container_that_never_stops_does_not_block_releases() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        sim.world.kernel.timings = replace(sim.world.kernel.timings, task_stop_s=1e6)
        await drain(sim, core, node)
        assert "containers were still stopping" in (await current(core, node)).detail
        await sim.apply(workload(count=9, image="web:2"))
        await sim.until(lambda _: image(sim) == "web:2", 100)

    on_a_swarm(body)


@pytest.mark.parametrize(("force", "availability"), [(False, "active"), (True, "drained")])
@pytest.mark.usefixtures("short_timeout")
def test_a_drain_does_not_wait_for_ever_for_a_group(
    monkeypatch: pytest.MonkeyPatch, force: bool, availability: str
) -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        monkeypatch.setattr("skep.controller.loop.reconciler.is_awaited", lambda *_: True)
        await core.nodes.drain(node.name, "", Caller("ada"), force=force)
        assert (await outcome(sim, core, node)).availability == availability

    on_a_swarm(body)


# --- Other changes during and after a drain


@pytest.mark.parametrize("availability", ["active", "pause"])
def test_a_drain_that_docker_has_ended_is_forgotten(availability: str) -> None:
    async def body(sim: Simulation, node: NodeView) -> None:
        async with sim.running() as core:
            await drain(sim, core, node)
        async with sim.running() as core:
            for step in (availability, "drain"):
                await sim.clock.sleep(2)
                docker_node_update(sim, node, step)
                for machine in sim.world.machines.values():
                    machine.host.emit("node", "update", node.id)
            assert await current(core, node) == replace(node, availability="drained")
        assert not await sim.store.list("drained/")

    on_prod(body)


def test_a_drain_can_be_continued_after_the_state_is_lost() -> None:
    async def body(sim: Simulation, node: NodeView) -> None:
        sim.world.watch(keeps(sim.world, "web", 9))
        async with sim.running() as core:
            await core.nodes.drain(node.name, "", Caller("ada"))
            await sim.clock.sleep(2)
        sim.store = type(sim.store)()
        async with sim.running() as core:
            assert "run `skep drain` again" in (await current(core, node)).detail
            await sim.apply(workload(count=9))
            await drain(sim, core, node)
            await settled(sim, 9, 200)

    on_prod(body)


def test_a_drain_is_cancelled_if_its_constraint_is_removed() -> None:
    """`docker service rollback` does that, and so does `skep activate` on another server."""

    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        sim.world.watch(keeps(sim.world, "web", 9))
        await core.nodes.drain(node.name, "", Caller("ada"))
        await sim.clock.sleep(3)
        services = sim.world.swarms()[0].services
        services.update("web", services.named("web").version, with_nodes_allowed(services.named("web").spec, [node.id]))
        assert (await outcome(sim, core, node)).availability == "active"

    on_a_swarm(body)


@pytest.mark.slow
def test_releases_and_growth_continue_while_a_drained_machine_is_down() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        await drain(sim, core, node)
        sim.world.sicken(sim.world.machines[node.machine])
        await sim.clock.sleep(40)
        await sim.apply(workers(3), workload(count=9, image="web:2"))
        await sim.until(lambda _: image(sim) == "web:2" and len(sim.world.group("workers")) == 3, 400)
        assert node.machine in sim.world.machines

    on_a_swarm(body)


def test_managers_scale_down_with_their_quorum_while_one_is_drained_and_down() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        manager = next(one for one in (await core.nodes.list()).nodes if one.logical_id == "10.9.0.14")
        await drain(sim, core, manager)
        sim.world.sicken(sim.world.machines[manager.machine])
        await sim.clock.sleep(40)
        await sim.apply(managers(3))
        await settled(sim, 9, 600)
        assert manager.machine not in sim.world.machines

    on_a_swarm(body, managers(5))


def test_a_workload_can_be_scaled_during_a_drain() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        sim.world.watch(keeps(sim.world, "web", 9))
        await core.nodes.drain(node.name, "", Caller("ada"))
        await sim.clock.sleep(1)
        await sim.apply(workload(count=10))
        service = sim.world.swarms()[0].services.named("web")
        await sim.until(lambda _: service.replicas == 10, 3)
        assert (avoided(sim), service.config("FailureAction", "")) == ({node.id}, "pause")
        assert (await outcome(sim, core, node)).availability == "drained"

    on_a_swarm(body)


@pytest.mark.slow
def test_a_machine_that_vanishes_during_its_drain_is_replaced() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        await core.nodes.drain(node.name, "", Caller("ada"))
        await sim.clock.sleep(2)
        sim.world.vanish(sim.world.machines[node.machine])
        await sim.apply(workload(count=9, image="web:2"))
        await settled(sim, 9, 300)
        assert [one.availability for one in (await core.nodes.list()).nodes] == ["active"] * 3

    on_a_swarm(body)


def test_a_cluster_can_be_deleted_during_a_drain() -> None:
    async def main() -> None:
        sim, specs = simulation(seed=1), (managers(), workers(2), workload(count=9))
        async with sim.running() as core:
            await sim.apply(*specs)
            await settled(sim, 9, 200)
            await core.nodes.drain("10.9.0.10", "", Caller("ada"))
            await sim.clock.sleep(2)
            await sim.delete(*specs)
            await sim.until(lambda views: not views, 120)
            await sim.clock.sleep(5)
            assert not [*await sim.store.list("draining/"), *await sim.store.list("drained/")]

    run(main)


def test_a_follower_lists_a_node_that_is_being_drained() -> None:
    async def body(sim: Simulation, core: ControlPlane, node: NodeView) -> None:
        await core.nodes.drain(node.name, "", Caller("ada"))
        follower = sim._build(Gate(sim.world, 0))
        await follower.stand_by()
        shown = await current(follower, node)
        assert (shown.availability, shown.detail) == ("draining", "")
        await outcome(sim, core, node)

    on_a_swarm(body)

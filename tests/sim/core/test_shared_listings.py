"""Listings that are shared, or that leave engines out, still show what a workload's own listings would."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace

import pytest

from skep.controller.clusters.static import PROBE_WAIT_S
from skep.controller.control_plane import ControlPlane
from skep.controller.loop import cohorts
from skep.model.docker.engine import Container, EngineEvent, Node, Service
from skep.model.errors import RefusedError, UnavailableError
from tests.sim.core.test_scale import played
from tests.sim.large import LargeCluster, apply, delete, name_of


def test_a_deletion_removes_a_container_that_an_engine_created_late() -> None:
    async def create_late(cluster: LargeCluster, core: ControlPlane) -> None:
        engine, id = cluster.places[name_of(1)]
        other = next(one for one in cluster.engines if not one.held)
        other.change(other.add(replace(engine.held[id], name="late", state="created")), "create")
        await asyncio.sleep(1)
        await delete(core, 1)
        await asyncio.sleep(5)

    left = [container.name for engine in played(create_late, 2).engines for container in engine.held.values()]
    assert "late" not in left


def test_two_cohorts_may_wait_for_the_same_slow_engine() -> None:
    errors: list[object] = []

    async def overlap(cluster: LargeCluster, core: ControlPlane) -> None:
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
        engine, _ = cluster.places[name_of(1)]
        containers = engine.containers

        async def slow(labels: dict[str, str]) -> list[Container]:
            await asyncio.sleep(2 * PROBE_WAIT_S)
            return list(await containers(labels))

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(engine, "containers", slow)
            engine._emit(EngineEvent("skep", "subscribed", "", {}))
            await asyncio.sleep(0.1)
            cluster.kill(5)
            await asyncio.sleep(20)

    played(overlap, 6)
    assert not errors


def test_a_lost_node_is_not_blamed_on_a_release_whose_page_is_read_later(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cohorts, "PAGE", 2)
    first, last = name_of(0), name_of(3)

    async def lose_node(cluster: LargeCluster, core: ControlPlane) -> None:
        swarm = cluster.swarm
        assert swarm is not None
        services, nodes = swarm.services, list(await swarm.nodes())
        stopping, culprit = swarm.tasks_of[first][0], swarm.tasks_of[last][0]
        swarm.tasks_of[first].append(replace(stopping, id="stopping", desired_state="shutdown"))

        async def copied() -> Sequence[Node]:
            return list(nodes)

        async def slow(filters: dict[str, list[str]]) -> Sequence[Service]:
            if last in filters["name"] and not swarm.named[last].update_state:
                await asyncio.sleep(1)
                nodes[:] = [replace(n, state="down") if n.id == culprit.node_id else n for n in nodes]
                message = f"update paused due to failure or early termination of task {culprit.id}"
                swarm.named[last] = replace(swarm.named[last], update_state="paused", update_message=message)
            return await services(filters)

        async def update(service: str, *arguments: object) -> None:
            cluster.calls["update_service"] += 1
            swarm.named[service] = replace(swarm.named[service], update_state="completed")

        monkeypatch.setattr(swarm, "nodes", copied)
        monkeypatch.setattr(swarm, "services", slow)
        monkeypatch.setattr(swarm, "update_service", update, raising=False)
        monkeypatch.setattr(swarm, "earlier_specs", lambda service: asyncio.sleep(0, {}), raising=False)
        swarm._emit(EngineEvent("node", "update", "n0", {}))
        await asyncio.sleep(5)
        assert "RevisionFailed" not in [event.reason for event in await core.status.events(0, 0)]

    assert played(lose_node, 4, swarm=True).calls["update_service"] == 1, "the interrupted update is resumed"


def test_a_spec_whose_write_got_no_response_still_conflicts() -> None:
    async def write_blindly(cluster: LargeCluster, core: ControlPlane) -> None:
        put, ports = cluster.store.put, ["8080:80"]

        async def unanswered(key: str, value: bytes, **conditions: int | None) -> int:
            await put(key, value, **conditions)
            raise UnavailableError("no response")

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(cluster.store, "put", unanswered)
            with pytest.raises(UnavailableError):
                await apply(core, 7, Ports=ports)
        with pytest.raises(RefusedError, match="both publish port 8080"):
            await apply(core, 8, Ports=ports)

    played(write_blindly, 1, swarm=True)

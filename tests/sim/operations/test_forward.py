"""The targets and the events of forward sessions."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from skep.controller.control_plane import ControlPlane
from skep.model.errors import DisconnectedError, RefusedError
from skep.model.swarm.forward import ForwardTarget
from tests.sim.controller import Simulation, workload
from tests.sim.operations.test_exec import on_clusters


async def leave(target: ForwardTarget, until_stopped: Callable[[], Awaitable[None]]) -> None:
    assert target.login == f"ssh://{target.address}"
    await asyncio.sleep(90)
    raise DisconnectedError("the client disconnected")


async def stay(target: ForwardTarget, until_stopped: Callable[[], Awaitable[None]]) -> None:
    await until_stopped()


def forward_events(core: ControlPlane) -> list[str]:
    return [event.message for event in core.event_log.since(0) if event.reason.startswith("Forward")]


def test_events_show_who_has_reached_which_port() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        with pytest.raises(DisconnectedError):
            await core.forwards.run("web.2", 8080, "ann", leave)
        core.forwards.end_interrupted()
        started, ended = forward_events(core)
        assert " to port 8080 of web.2 on " in started
        assert ended == started.replace("ann started", "ann ended after 1 min: the client disconnected")

    on_clusters(body)


def test_a_session_lasts_until_its_container_stops() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        session = asyncio.create_task(core.forwards.run("web", 80, "ann", stay))
        await asyncio.sleep(60)
        assert not session.done()
        await sim.apply(workload("web", 0))
        await asyncio.wait_for(session, 120)
        assert forward_events(core)[-1].endswith(": the container stopped")

    on_clusters(body)


def test_the_next_server_ends_a_session_that_was_left_open() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        async def take_over(*_: object) -> None:
            core.forwards.end_interrupted()

        await core.forwards.run("web", 80, "ann", take_over)
        assert forward_events(core)[1].endswith("by ann ended: the server stopped unexpectedly")

    on_clusters(body)


def test_a_refused_session_leaves_no_event() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        for name, port, text in (("web", 0, "name its port"), ("idle", 80, "no running replica"), ("db", 80, "by SSH")):
            with pytest.raises(RefusedError, match=text):
                await core.forwards.run(name, port, "ann", stay)
        assert forward_events(core) == []

    on_clusters(body)

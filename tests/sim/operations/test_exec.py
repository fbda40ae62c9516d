"""Finding replicas and their engines, and the events of exec sessions."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from unittest.mock import patch

import pytest

from skep.controller.control_plane import ControlPlane
from skep.controller.operations.exec_sessions import LEFT_RUNNING, SESSIONS_MAX
from skep.controller.operations.node_engines import NoNodeEndpointError
from skep.model.docker.engine import StaticCluster
from skep.model.docker.exec import MARK, ExecRequest, ExecTarget, hang_up_request
from skep.model.errors import DisconnectedError, NotFoundError, RefusedError, RejectedError, UnavailableError
from skep.model.spec import Key
from skep.ports import Attach, Process
from tests.fakes.process import EchoProcess
from tests.sim.container_hosts import AloneEngine
from tests.sim.controller import Simulation, managers, simulation, workers, workload
from tests.sim.loop import run

REQUEST = ExecRequest(("secret", "secret"), env=("A=secret",))


def on_clusters(body: Callable[[Simulation, ControlPlane], Awaitable[None]]) -> None:
    """`web` and the global `agent` run on a Swarm of three nodes. `db` and the empty `idle` are on a plain Engine."""

    async def main() -> None:
        sim = simulation(seed=1)
        sim.world.add_engine("farm", "web:1")
        async with sim.running():
            await sim.apply(
                managers(), workers(2), workload("web", 3), {"Name": "agent", "Image": "web:1", "Mode": "global"}
            )
            await sim.converged(120)
        sim.static = (StaticCluster("farm", ("sim://farm",)),)
        async with sim.running() as core:
            await sim.apply(workload("db", 2) | {"Cluster": "farm"}, workload("idle", 0) | {"Cluster": "farm"})
            await sim.converged(120)
            await body(sim, core)

    run(main)


def attach(seconds: float, error: Exception | None = None) -> Attach:
    async def wait(target: ExecTarget, process: Process) -> None:
        await asyncio.sleep(seconds)
        if error:
            raise error

    return wait


async def exec_events(core: ControlPlane) -> list[str]:
    return [e.message.partition(" in ")[2] for e in await core.status.events(0, 0, "workload/db") if "Exec" in e.reason]


def test_each_row_of_describe_leads_to_its_own_engine() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        for name, count in (("web", 3), ("agent", 3), ("db", 2)):
            rows = (await core.status.view(Key.parse(f"workload/{name}"))).members
            assert len(rows) == len(await core.replicas.running(name)) == count
            for row in rows:
                [replica] = await core.replicas.running(f"agent.{row.node}" if name == "agent" else row.slot)
                assert (replica.id[:12], replica.node_name) == (row.id, row.node)
                assert replica in await core.replicas.find(f"{name}.{row.id}")
                assert (await (await core.node_engines.of_replica(replica)).info()).name == row.node
                assert await core.replicas.running(f"{replica.name}@{row.node}") == (replica,)

    on_clusters(body)


def test_errors_name_the_alternatives() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        for name, kind, text in (
            ("web.9", NotFoundError, "has no replica web.9; running: web.1, web.2, web.3"),
            ("web.1@other", NotFoundError, "has no replica web.1@other"),
            ("10.20.0.10", NotFoundError, "10.20.0.10 is an address"),
            ("other.1", NotFoundError, "other"),
            ("idle", RefusedError, "no running replica: see `skep workload describe idle`"),
        ):
            with pytest.raises(kind, match=text):
                await core.replicas.running(name)
        node = (await core.replicas.running("web"))[0].node
        assert node is not None
        with pytest.raises(UnavailableError, match="is down"):
            await core.node_engines.of_node("managers", replace(node, state="down"))
        with pytest.raises(NoNodeEndpointError, match=r"node_endpoint in \[clusters.managers\]"):
            await core.node_engines.of_node("managers", replace(node, id="joined-by-hand"))

    on_clusters(body)


def test_events_show_who_and_the_outcome_but_no_secret() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        await core.exec.run("db", REQUEST, "ann", attach(90))
        for error in (
            DisconnectedError("the client disconnected"),
            RejectedError("secret"),
            UnavailableError("secret"),
        ):
            with pytest.raises(type(error)):
                await core.exec.run("db.2", REQUEST, "bob", attach(0, error))
        events = [event.replace(LEFT_RUNNING, "…") for event in await exec_events(core)]
        assert events[::2] == ["db.1 on farm by ann started", *["db.2 on farm by bob started"] * 3]
        assert events[1::2] == [
            "db.1 on farm by ann ended after 1 min: exit code 3",
            "db.2 on farm by bob ended after 0 s: the client disconnected…",
            "db.2 on farm by bob ended after 0 s: the engine refused the command…",
            "db.2 on farm by bob ended after 0 s: the connection to node farm failed…",
        ]

    on_clusters(body)


def test_a_terminal_is_hung_up_when_its_client_leaves() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        with pytest.raises(DisconnectedError):
            await core.exec.run(
                "db", replace(REQUEST, tty=True), "ann", attach(0, DisconnectedError("the client left"))
            )
        assert (await exec_events(core))[-1].endswith(": the client left")

    on_clusters(body)


def test_sessions_above_the_limit_are_refused_until_one_ends() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        sessions = [core.exec.run("db", REQUEST, "ann", attach(30)) for _ in range(SESSIONS_MAX + 1)]
        results = await asyncio.gather(*sessions, return_exceptions=True)
        assert ["limit" in str(result) for result in results if isinstance(result, Exception)] == [True]
        assert (await core.exec.run("db", REQUEST, "ann", attach(0))).code == 3

    on_clusters(body)


def test_the_next_leader_hangs_up_the_terminals_of_the_last_one() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        requests: list[ExecRequest] = []

        def record(engine: object, container: str, request: ExecRequest) -> EchoProcess:
            requests.append(request)
            return EchoProcess(request)

        async def take_over(target: ExecTarget, process: Process) -> None:
            core.exec.end_interrupted()
            await core.exec.hang_up_interrupted()

        with patch.object(AloneEngine, "exec", record):
            for tty in (False, True):
                await core.exec.run("db", replace(REQUEST, tty=tty), "ann", take_over)
        _, terminal, hang_up = requests
        assert hang_up == hang_up_request(f"{MARK}={terminal.session}")

    on_clusters(body)

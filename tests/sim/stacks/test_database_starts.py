"""A migration waits for a database that is healthy while its init scripts run."""

from dataclasses import replace

import pytest

from skep.model.errors import UnavailableError
from skep.model.spec import HealthCheck, Mount, WorkloadSpec
from skep.planner.stacks.database_starts import is_network_database
from tests.sim.stack_files import service
from tests.sim.stacks.test_stack_deploys import HEALTHY_DB, Shop, play

DOCKERS_DNS = "  sl  local_address rem_address   st\n   0: 0B00007F:A1B2 00000000:0000 0A 0\n"
LISTENING = f"{DOCKERS_DNS}   1: 00000000:1538 00000000:0000 0A 0\n"


@pytest.mark.parametrize("end", ["listens", "has no cat", "is old"])
def test_a_migration_waits_while_its_database_is_seen_closed(monkeypatch: pytest.MonkeyPatch, end: str) -> None:
    answers: list[str | Exception] = [DOCKERS_DNS]

    async def sockets(*_: object) -> str:
        if isinstance(answer := answers[-1], Exception):
            raise answer
        return answer

    async def steps(it: Shop) -> None:
        for node in it.swarm.nodes.values():
            node.host.images["postgres:17"] = "sha256:17"
        await it.send(service("db", "postgres:17"), service("migrate", "web:1", HEALTHY_DB, job=True))
        await it.sim.clock.sleep(30)
        answers.append(UnavailableError("connection reset"))
        await it.sim.clock.sleep(5)
        assert [*it.images()] == ["db"]
        assert "accepts no connections yet" in str(await it.view())
        answers.append({"listens": LISTENING, "has no cat": "", "is old": DOCKERS_DNS}[end])
        await it.sim.clock.sleep(30 if end == "is old" else 5)
        assert "migrate" in it.images()

    monkeypatch.setattr("skep.controller.operations.listeners._sockets", sockets)
    monkeypatch.setattr("skep.controller.stacks.database_starts.INIT_S", 55)
    play(steps, overview=False)


DB = WorkloadSpec("db", "postgres:17", 1)
DATA = Mount("volume", "/var/lib/postgresql/data", "data")
SOCKET = Mount("volume", "/var/run/postgresql", "socket")


@pytest.mark.parametrize(
    ("spec", "is_awaited"),
    [
        (DB, True),
        (replace(DB, image="mysql:8", args=("--datadir=/data",)), True),
        (replace(DB, image="own:1", mounts=(DATA,), health_check=HealthCheck(("CMD", "pg_isready"))), True),
        (replace(DB, image="own:1", mounts=(DATA,)), False),
        (replace(DB, args=("sh", "-c", "while sleep 60; do pg_dump; done")), False),
        (replace(DB, mounts=(SOCKET,)), False),
    ],
)
def test_only_a_server_without_a_shared_socket_must_listen(spec: WorkloadSpec, is_awaited: bool) -> None:
    assert is_network_database(spec, WorkloadSpec("web", "web:1", 1, mounts=(SOCKET,))) == is_awaited

"""The control plane that one of several servers shows as a follower, as the leader, and after its term."""

import asyncio
import gc
import time
import weakref
from collections.abc import Callable
from pathlib import Path

import pytest
from starlette.types import Message

from skep.api.gateway import Gateway
from skep.controller.leadership.election import POLL_S
from skep.model.errors import NotFoundError, RefusedError
from skep.model.leadership import STEADY_S, Candidate, Lease, LeaseLosses
from skep.server.assembly import HostEngine
from skep.server.daemon import collect_everything, tear_down
from skep.server.shared_server import SharedServer
from skep.server.store_commands import back_up
from skep.server.stores import close_local_store
from skep.settings import load
from skep.store.replicated import ReplicatedStore
from skep.store.sqlite import SqliteStore
from skep.system.clock import BootClock
from tests.conditions import until
from tests.fakes.store_driver import FakeReplicas
from tests.log_lines import capture_logs


async def holds(condition: Callable[[], bool]) -> None:
    async def read() -> bool:
        return condition()

    await until(read, True)


async def readiness(gateway: Gateway) -> int:
    sent: list[Message] = []

    async def receive() -> Message:
        return {"type": "http.request"}

    async def send(message: Message) -> None:
        sent.append(message)

    scope = {"type": "http", "method": "GET", "path": "/readyz", "query_string": b"", "headers": [], "state": {}}
    await gateway(scope, receive, send)
    return int(sent[0]["status"])


async def test_a_server_follows_leads_keeps_its_view_and_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("INFRAKIT_PLUGINS_DIR", str(tmp_path / "plugins"))
    replicas, b = FakeReplicas(), Candidate("b", "b:1", "2")
    store, other = ReplicatedStore(replicas.driver()), ReplicatedStore(replicas.driver())
    settings = load({"state_dir": str(tmp_path), "store": "etcd://127.0.0.1", "lease_s": "15"}, {})
    server = SharedServer(settings, store, HostEngine("", error=NotFoundError("no engine")), Candidate("a", "a:1", "1"))

    async def set_lease(lease: Lease) -> None:
        await other.replace_lease(await other.refresh(), lease)

    await set_lease(Lease(1, b, 600))
    running, gateway = asyncio.create_task(server.run()), Gateway(server, None)
    try:
        await holds(lambda: server.view().leader == "b")
        assert (server.view().role, server.holder_address(), server.plane().is_ready()) == ("follower", "b:1", False)
        assert replicas.documents == {}

        await set_lease(Lease(2))
        await holds(lambda: server.plane().is_ready())
        assert (server.view().role, server.view().term, await server.peer_secret() is None) == ("leader", 3, False)
        assert await readiness(gateway) == 200
        assert [event.message for event in await server.plane().status.events(0, 30)] == [
            "a leads instead of b, in term 3"
        ]
        led = weakref.ref(server.plane())
        gc.freeze()  # as the daemon does with all that survives a full collection

        await set_lease(Lease(0))  # the store was restored, so nobody may lead for one lease
        await server.refresh()
        await asyncio.sleep(2 * POLL_S)  # lets the server look at the lease
        assert (server.view().role, server.plane() is led(), server.plane().is_ready()) == ("follower", True, False)

        await set_lease(Lease(9, b, 600))
        await holds(lambda: server.plane() is not led())
        assert await readiness(gateway) == 503
        await holds(lambda: gc.collect() >= 0 and led() is None)
    finally:
        gc.unfreeze()
        await gateway.close()
        running.cancel()
        await asyncio.wait([running])
    assert running.cancelled()


def joined(folder: Path, replicas: FakeReplicas, **flags: str) -> SharedServer:
    settings = load({"state_dir": str(folder), "store": "etcd://127.0.0.1", **flags}, {})
    folder.mkdir()
    no_engine = HostEngine("", error=NotFoundError("no engine"))
    return SharedServer(
        settings, ReplicatedStore(replicas.driver()), no_engine, Candidate(folder.name, "", folder.name)
    )


async def test_a_followers_api_is_freed_when_it_begins_to_lead(tmp_path: Path) -> None:
    server = joined(tmp_path / "a", FakeReplicas())
    gateway = Gateway(server, None, collect_garbage=collect_everything)
    assert await readiness(gateway) == 503
    followed = weakref.ref(server.plane())
    gc.freeze()  # as the daemon does with all that survives a full collection
    running = asyncio.create_task(server.run())
    try:
        await holds(lambda: server.plane().is_ready())
        assert await readiness(gateway) == 200
        assert followed() is None
    finally:
        gc.unfreeze()
        await gateway.close()
        running.cancel()
        await asyncio.wait([running])


async def test_lost_leases_are_a_problem_until_a_term_lasts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    replicas = FakeReplicas()
    store = ReplicatedStore(replicas.driver())
    expired = Lease(9, Candidate("b"), losses=LeaseLosses(4, time.time(), time.time()))
    await store.replace_lease(await store.refresh(), expired)
    server = joined(tmp_path / "a", replicas)

    async def problems() -> list[str]:
        return [f"{one.reason} {one.attention.name}" for one in server.plane().status.monitor.known_problems.values()]

    running = asyncio.create_task(server.run())
    try:
        await until(problems, ["LeaderUnstable NEEDS_YOU"])
        monkeypatch.setattr(BootClock, "wall_s", lambda _: time.time() + STEADY_S)
        await until(problems, [])
    finally:
        running.cancel()
        await asyncio.wait([running])


async def test_another_controller_name_is_refused_and_other_clusters_are_reported(tmp_path: Path) -> None:
    replicas = FakeReplicas()
    leader = joined(tmp_path / "a", replicas)
    running = [asyncio.create_task(leader.run())]
    try:
        await holds(lambda: leader.plane().is_ready())
        with pytest.RaisesGroup(pytest.RaisesExc(RefusedError, match="start it with --controller skep")):
            await joined(tmp_path / "b", replicas, controller="other").run()
        with capture_logs() as lines:
            running.append(asyncio.create_task(joined(tmp_path / "c", replicas, clusters="lab=unix:///x").run()))
            await holds(lambda: any(line.get("only_on_one") == "lab" for line in lines))
    finally:
        for task in running:
            task.cancel()
        await asyncio.wait(running)


async def test_a_shared_servers_directory_refuses_commands_without_its_store(tmp_path: Path) -> None:
    await close_local_store(load({"state_dir": str(tmp_path), "store": "etcd://127.0.0.1"}, {}))
    for command in (tear_down, lambda settings: back_up(settings, tmp_path.with_suffix(".backup"))):
        with pytest.raises(RefusedError, match=r"etcd://127\.0\.0\.1:2379/skep"):
            await asyncio.to_thread(command, load({"state_dir": str(tmp_path)}, {}))


async def test_a_shared_server_does_not_abandon_the_objects_of_its_directory(tmp_path: Path) -> None:
    local = SqliteStore(tmp_path / "skep.db")
    await local.put("spec/workload/web", b"{}")
    await local.close()
    with pytest.raises(RefusedError, match="skep store copy"):
        await close_local_store(load({"state_dir": str(tmp_path), "store": "etcd://127.0.0.1"}, {}))

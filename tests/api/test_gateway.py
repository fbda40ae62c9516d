"""Followers serve everything: they forward to the leader, wait through a hand-over, and read on without a store."""

import asyncio
import json
import socket
import time
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import ANY

import aiohttp
import pytest

from skep.api import gateway
from skep.api.gateway import Waits
from skep.api.limits import BODY_BYTES_MAX
from skep.api.peers import leader_watch
from skep.api.peers.keys import PeerKeys
from skep.api.routes import leader as leader_routes
from skep.model.person import person_headers
from skep.model.spec import Key
from skep.model.state import Event
from skep.model.views.views import Caller
from tests.api.front_double import WORKLOAD, FrontDouble
from tests.api.running import Running
from tests.api.shared_servers import PATIENT, Server, seen, serving
from tests.server_thread import DEADLINE_S
from tests.sim.seeds import first_in_ci

WEB = "/v1/workloads/web"
SCALE, EXEC = f"{WEB}/scale", f"{WEB}.3/exec"
HASTY = Waits(0.05, 0.05, 0.05)


@pytest.fixture
async def a(tmp_path: Path) -> AsyncIterator[Server]:
    """The leader."""
    async with serving("a", tmp_path) as server:
        server.follow(server)
        yield server


@pytest.fixture
async def b(a: Server, tmp_path: Path) -> AsyncIterator[Server]:
    """A follower. Its own front has seen no container of `web` run."""
    async with serving("b", tmp_path) as server:
        server.follow(a)
        server.front.shown[Key.parse(WORKLOAD.key)] = replace(WORKLOAD, current=0)
        yield server


@pytest.fixture
def frozen() -> Iterator[socket.socket]:
    """The port of a stopped process: the kernel accepts connections, and nothing responds."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        yield listener


def address_of(listener: socket.socket) -> str:
    return f"127.0.0.1:{listener.getsockname()[1]}"


def hold(front: FrontDouble, method: str) -> tuple[list[object], asyncio.Event]:
    """Calls of the method are listed, and wait for the event."""
    calls: list[object] = []
    release, call = asyncio.Event(), getattr(front, method)

    async def held(*arguments: Any, **named: Any) -> Any:
        calls.append(arguments)
        await release.wait()
        return await call(*arguments, **named)

    setattr(front, method, held)
    return calls, release


async def terminal(server: Server) -> aiohttp.ClientWebSocketResponse:
    opened = await server.client.ws_connect(EXEC)
    await opened.send_json({"type": "start", "stdin": True})
    assert (await opened.receive_json(timeout=DEADLINE_S))["type"] == "started"
    return opened


# --- With a leader


def test_a_single_server_leads_and_needs_no_hand_over(server: Running) -> None:
    for method, path in (("GET", "/v1/leader"), ("POST", "/v1/leader/take")):
        status, view = server.request(method, path)
        assert (status, view["role"], view["leader"]) == (200, "leader", view["server"])


async def test_a_follower_gives_the_leaders_responses(a: Server, b: Server) -> None:
    await a.front.tell(Event(1, 0.0, "workload/web", "Missing", "ü"))
    for method, path, body in (
        ("GET", "/v1/status?fresh=true", None),
        ("HEAD", WEB, None),
        ("HEAD", "/v1/events/stream", None),
        ("GET", "/v1/events?key=workload%2Fweb", None),
        ("GET", "/v1/workloads/%C3%BC%3F%25", None),
        ("GET", "/v1/status?unknown=1", None),
        ("PUT", WEB, None),
        ("POST", SCALE, {"count": "5"}),
        ("POST", "/v1/check", {"files": [{"name": "a", "text": '{"Name": "db", "Count": 1}'}]}),
    ):
        direct = await a.ask(method, path, body)
        assert await b.ask(method, path, body) == direct, path
        assert direct.headers["skep-leader"] == "a"
    assert (await b.ask("POST", SCALE, data=b"{}")).status == 415


async def test_a_change_is_made_by_the_leader_in_the_clients_name(a: Server, b: Server) -> None:
    await a.ask("POST", SCALE, {"count": 6})
    assert (await b.ask("POST", SCALE, {"count": 7, "why": "läuft"})).json()["generation"] == 5
    assert (a.front.asked_by[1], a.front.reasons[1], b.front.asked_by) == (a.front.asked_by[0], "läuft", [])


@pytest.mark.slow
async def test_routes_about_the_server_stay_local(a: Server, b: Server) -> None:
    paths = ("/healthz", "/readyz", "/v1/session", "/v1/leader", "/metrics")
    answers = {path: await b.ask("GET", path) for path in paths}
    assert [path for path, answer in answers.items() if answer.status != 200] == ["/readyz"]
    assert {answer.headers["skep-leader"] for answer in answers.values()} == {"a"}
    assert answers["/v1/leader"].json()["role"] == "follower"
    assert b"\nskep_leader 0.0\n" in answers["/metrics"].body
    assert b"skep_members" not in answers["/metrics"].body
    assert "turned off" in (await b.ask("POST", "/v1/web/link", {"role": "admin"})).json()["error"]
    assert set(a.forwarded) <= {"/v1/leader"}  # the probe


async def test_specs_come_from_the_store_after_a_refresh(a: Server, b: Server) -> None:
    answers = [await b.ask("GET", f"{WEB}/{part}") for part in ("spec", "history")]
    assert [(answer.status, "skep-stale" in answer.headers) for answer in answers] == [(200, False)] * 2
    assert (b.refreshes, a.forwarded) == (2, [])


async def test_a_follower_that_lost_the_store_alone_still_forwards(a: Server, b: Server) -> None:
    b.lose_store()
    for answer in (await b.ask("POST", SCALE, {"count": 7}), await b.ask("GET", f"{WEB}/spec")):
        assert (answer.status, answer.headers["skep-leader"], "skep-stale" in answer.headers) == (200, "a", False)
    assert answer.json()["Count"] == 7


@pytest.mark.slow
async def test_terminals_and_changes_outlast_a_followers_loss_of_the_store(a: Server, b: Server) -> None:
    opened, (calls, release) = await terminal(b), hold(a.front, "scale")
    change = asyncio.create_task(b.ask("POST", SCALE, {"count": 7}))
    await seen(lambda: calls)
    for step in (b.lose_store, lambda: vars(b).update(leader="a", store_error="", store_age_s=0.0)):
        step()
        assert (await b.ask("GET", WEB)).status == 200  # the gateway has seen the step
        await opened.send_bytes(b"echo")
        assert (await opened.receive(DEADLINE_S)).data == b"\x01echo"
    release.set()
    assert (await change).status == 200


async def test_a_person_is_forwarded_and_changes_no_identity(a: Server, b: Server) -> None:
    calls, release = hold(a.front, "scale")
    release.set()
    await b.ask("POST", SCALE, {"count": 7})
    await b.ask("POST", SCALE, json={"count": 7}, headers=person_headers("Zoë"))
    assert calls[1] == (ANY, 7, Caller(a.front.asked_by[0], person="Zoë"))


async def test_the_body_limit_applies_before_forwarding(a: Server, b: Server) -> None:
    answer = await b.ask("POST", "/submit", data=BytesIO(bytes(BODY_BYTES_MAX + 1)))
    assert (answer.status, answer.json()["reason"], a.forwarded) == (413, "TooLarge", [])
    large = BytesIO(b'{"files": []' + b" " * BODY_BYTES_MAX + b"}")
    answer = await b.ask("POST", "/v1/check?large=true", data=large, headers={"Content-Type": "application/json"})
    assert answer.json()["faults"][0]["path"] == "files"


@pytest.mark.slow
async def test_an_event_stream_resumes_and_follows_through_a_follower(a: Server, b: Server) -> None:
    await a.front.tell(Event(1, 0.0, "workload/web", "Missing", ""))
    async with b.client.get("/v1/events/stream", headers={"Last-Event-ID": "1"}) as stream:
        await a.front.tell(Event(2, 0.0, "workload/web", "Missing", ""))
        assert b"id: 1" not in await stream.content.readuntil(b"id: 2\n")


@pytest.mark.slow
async def test_a_log_is_closed_at_the_leader_when_its_client_leaves(a: Server, b: Server) -> None:
    a.front.containers.add("web.1").write("first line")
    async with b.client.get(f"{WEB}/logs?follow=true") as stream:
        await stream.content.readuntil(b"first line")
        await seen(lambda: a.front.containers.open)
    await seen(lambda: not a.front.containers.open)


async def test_a_terminal_works_through_a_follower(a: Server, b: Server) -> None:
    opened = await terminal(b)
    await opened.send_bytes(b"\0\xff")
    await opened.send_json({"type": "resize", "rows": 40, "columns": 120})
    await opened.send_json({"type": "eof"})
    received = [message.data async for message in opened]
    assert received == [b"\x01\0\xff", b"\x02done\n", '{"type":"exit","code":3,"error":""}']
    assert (opened.close_code, a.front.processes[0].size, a.front.asked_by[0][:3]) == (1000, (40, 120), "uid")


@pytest.mark.slow
async def test_a_terminal_that_is_not_read_is_slowed_until_it_closes(a: Server, b: Server) -> None:
    opened = await terminal(b)
    with pytest.raises(TimeoutError):
        for _ in range(2048):  # 128 MiB
            await asyncio.wait_for(opened.send_bytes(bytes(65536)), 0.3)
    opened.get_extra_info("socket").shutdown(socket.SHUT_RDWR)
    await seen(lambda: a.front.processes[0].ended == "the client disconnected")


# --- A hand-over


@pytest.mark.parametrize("through", first_in_ci(["the leader", "a follower of a frozen leader"]))
async def test_streams_polls_and_terminals_end_with_the_term(a: Server, b: Server, through: str) -> None:
    server = a if through == "the leader" else b
    a.front.containers.add("web.1")
    paths = ("/v1/events/stream", "/v1/overview/stream", f"{WEB}/logs?follow=true")
    streams = [await server.client.get(path) for path in paths]
    opened = await terminal(server)
    poll = asyncio.create_task(server.ask("GET", "/v1/events?wait_s=60&since=0"))
    await seen(lambda: "/v1/events" in a.arrived + a.forwarded)
    server.follow(b)
    for stream in streams:
        assert b"event: end" not in await stream.read()
    assert ((await opened.receive(DEADLINE_S)).data, (await poll).json()) == (1012, [])


@pytest.mark.slow
async def test_a_new_front_gets_new_routes(a: Server) -> None:
    assert (await a.ask("GET", WEB)).status == 200
    a.front = FrontDouble()
    assert (await a.ask("GET", WEB)).status == 404


async def test_requests_wait_for_the_next_leader(a: Server, b: Server) -> None:
    a.follow(None)
    b.follow(None)
    waiting = asyncio.gather(a.ask("POST", SCALE, {"count": 7}), a.ask("GET", WEB), b.ask("POST", f"{WEB}/pause"))
    await seen(lambda: len(a.arrived + b.arrived) == 3)
    a.follow(b)
    await seen(lambda: b.forwarded.count(SCALE) > 1)  # b is still starting
    b.follow(b)
    assert [(one.status, one.headers["skep-leader"]) for one in await waiting] == [(200, "b")] * 3
    assert (len(b.front.asked_by), a.front.asked_by) == (2, [])


async def test_a_change_that_a_frozen_leader_never_got_goes_to_the_next(
    a: Server, b: Server, frozen: socket.socket
) -> None:
    b.leader, b.holder = "c", address_of(frozen)
    change = asyncio.create_task(b.ask("POST", SCALE, {"count": 7}))
    with (await asyncio.get_running_loop().sock_accept(frozen))[0]:
        b.follow(a)
        assert ((await change).status, len(a.front.asked_by)) == (200, 1)


async def test_after_a_freeze_a_read_is_sent_again_and_a_change_is_not(a: Server, b: Server) -> None:
    calls, release = hold(a.front, "view")
    waiting = asyncio.gather(b.ask("GET", WEB), b.ask("POST", SCALE, {"count": 7}))
    await seen(lambda: len(calls) == 2)
    b.follow(b)
    read, change = await waiting
    release.set()
    assert (read.json()["current"], change.status, b.front.asked_by) == (0, 503, [])
    assert "the outcome is unknown" in change.json()["error"]


async def test_a_delete_is_not_sent_again_when_its_connection_breaks(a: Server, b: Server) -> None:
    """aiohttp would repeat it, because HTTP counts DELETE as idempotent."""
    keys, requests = PeerKeys(a), []
    await keys.update()

    async def hang_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requests.append(await reader.readline())
        writer.transport.abort()

    async with await asyncio.start_server(hang_up, "127.0.0.1", 0, ssl=keys.context()) as crashing:
        b.holder = f"127.0.0.1:{crashing.sockets[0].getsockname()[1]}"
        assert "the outcome is unknown" in (await b.ask("DELETE", WEB)).json()["error"]
    assert len(requests) == 1


async def test_a_change_is_dropped_when_its_client_has_left(a: Server, b: Server) -> None:
    b.follow(None)
    change = asyncio.create_task(b.ask("POST", SCALE, {"count": 7}))
    await seen(lambda: b.running)
    change.cancel()
    await seen(lambda: not b.running)
    assert a.forwarded == []


async def test_two_followers_do_not_forward_in_a_loop(a: Server, tmp_path: Path) -> None:
    async with serving("c", tmp_path, HASTY) as c:
        a.follow(c)
        c.follow(a)
        answer = await c.ask("POST", SCALE, {"count": 7})
        assert (answer.status, c.forwarded) == (503, [])
        assert f"nothing was changed: server c cannot reach the leader a at {a.address}" in answer.json()["error"]


async def test_a_stopping_follower_ends_its_streams_and_waits(a: Server, b: Server) -> None:
    stream = await b.client.get("/v1/events/stream")
    poll = asyncio.create_task(b.ask("GET", "/v1/events?wait_s=60"))
    await seen(lambda: len(a.forwarded) == 2)
    b.stop.set()
    await stream.read()
    assert "skep is stopping" in (await poll).json()["error"]


@pytest.mark.slow
async def test_take_responds_when_the_server_leads(a: Server, b: Server) -> None:
    taking = asyncio.create_task(b.ask("POST", "/v1/leader/take"))
    await seen(lambda: b.asked)
    b.follow(b)
    assert (await taking).json()["role"] == "leader"
    await b.ask("POST", "/v1/leader/take")
    assert [(event.key, event.reason) for event in b.front.log] == [("server/b", "LeadTaken")]
    a.lose_store()
    assert (await a.ask("POST", "/v1/leader/take")).json()["error"] == "no member responds"


# --- A leader with a wrong address


@pytest.fixture
def refusing() -> Iterator[socket.socket]:
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound


async def renewing(server: Server, until: "asyncio.Future[Any]") -> None:
    while not until.done():
        server.renewed += 1
        await asyncio.wait([until], timeout=0.02)


@pytest.mark.parametrize(
    "fault", first_in_ci(["connection refused", "it does not respond", "the server there does not lead"])
)
async def test_a_follower_does_not_wait_for_a_live_leader_that_it_cannot_reach(
    tmp_path: Path, refusing: socket.socket, frozen: socket.socket, fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    is_silent = fault == "it does not respond"
    monkeypatch.setattr(leader_routes, "PROBE_S", 0.05 if is_silent else DEADLINE_S)
    async with serving("c", tmp_path, replace(PATIENT, probe_s=0.05) if is_silent else PATIENT) as c:
        c.leader, c.holder = "a", c.address if "lead" in fault else address_of(frozen if is_silent else refusing)
        asked = asyncio.gather(c.ask("POST", SCALE, {"count": 7}), c.ask("GET", WEB))
        await renewing(c, asked)
        change, read = await asked
        assert (
            f"nothing was changed: server c cannot reach the leader a at {c.holder}: {fault}" in change.json()["error"]
        )
        assert (read.headers["skep-stale"], read.headers["skep-leader"]) == ("0", "a")
        assert (await c.ask("GET", "/v1/leader")).json()["leaderError"] == fault


@pytest.mark.slow
async def test_arrived_requests_end_when_the_leader_falls_silent(
    a: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    faults, probes = [""], []

    async def probe(*_: object) -> str:
        probes.append(faults[-1])
        return faults[-1]

    monkeypatch.setattr(gateway, "probe", probe)
    monkeypatch.setattr(gateway, "GRACE_S", 0)
    calls, release = hold(a.front, "view")
    async with serving("c", tmp_path, replace(PATIENT, probe_s=0.05)) as c:
        c.follow(a)
        asked = asyncio.gather(c.ask("GET", WEB), c.ask("POST", SCALE, {"count": 7}))
        await seen(lambda: len(calls) == 2)
        c.gateway._watch.note_contact(is_reached=False)  # another request has failed once
        await renewing(c, asyncio.create_task(seen(lambda: probes)))
        assert c.running == 2, "a slow leader that responds to the probe is waited for"

        faults.append("it does not respond")
        c.gateway._watch.note_contact(is_reached=False)
        await renewing(c, asked)
        read, change = await asked
    release.set()
    assert ("skep-stale" in read.headers, change.status, a.forwarded.count(SCALE)) == (True, 503, 1)
    assert "the outcome is unknown" in change.json()["error"]


@pytest.mark.slow
async def test_a_starting_leader_is_waited_for_while_it_renews(
    a: Server, b: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(leader_routes, "PROBE_S", DEADLINE_S)
    a.front.ready = False
    change = asyncio.create_task(b.ask("POST", SCALE, {"count": 7}))
    await renewing(b, asyncio.create_task(seen(lambda: len(a.forwarded) > 4 or change.done())))
    a.front.ready = True
    assert ((await change).status, (await b.ask("GET", "/v1/leader")).json()["leaderError"]) == (200, "")


async def test_only_fresh_renewals_after_a_failure_prove_a_leader_alive(
    b: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = SimpleNamespace(monotonic=lambda: 0.0)
    monkeypatch.setattr(leader_watch, "time", clock)
    watch = leader_watch.LeaderWatch(b)

    def renew() -> bool:
        b.renewed += 1
        return watch.is_cut_off()

    assert [renew(), renew()] == [False, False]
    watch.note_contact(is_reached=False)
    assert [renew(), renew()] == [False, True]
    clock.monotonic = lambda: leader_watch.RENEWED_S  # the leader has crashed
    assert [watch.is_cut_off(), renew()] == [False, True]
    b.term += 1
    assert not renew()
    await watch.close()


# --- Without a leader


async def test_without_a_store_changes_and_terminals_fail_at_once(a: Server, b: Server) -> None:
    for server in (a, b):
        server.lose_store()
        answer = await server.ask("POST", SCALE, {"count": 7})
        assert (answer.status, "skep-leader" in answer.headers) == (503, False)
        assert "cannot use the store etcd://db:2379: no member responds" in answer.json()["error"]
        async with server.client.ws_connect(EXEC) as opened:
            await opened.send_json({"type": "start"})
            assert [json.loads(message.data)["reason"] async for message in opened] == ["Unavailable"]
    assert a.front.asked_by == []


@pytest.mark.slow
async def test_a_full_store_counts_as_lost_and_its_data_ages(a: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """Such a store still responds to reads, so its own age stays 0."""
    await a.ask("GET", WEB)
    a.lose_store(0.0)
    monkeypatch.setattr(leader_watch, "time", SimpleNamespace(monotonic=lambda: time.monotonic() + 1000))
    assert (await a.ask("POST", SCALE, {"count": 7})).json()["reason"] == "NoLeader"
    assert int((await a.ask("GET", WEB)).headers["skep-stale"]) >= 1000


async def test_the_state_managers_status_reports_no_counts_that_nobody_took(tmp_path: Path) -> None:
    async with serving("c", tmp_path, replace(PATIENT, read_s=0)) as c:
        c.front.script.extend([(replace(WORKLOAD, current=0, observed_age_s=-1),)] * 2)
        answer = await c.ask("GET", "/status")
        assert answer.json()["error"] == "this server reaches no leader, and has not counted the containers"


async def test_the_first_status_of_a_term_waits_for_observations(a: Server) -> None:
    a.front.script.extend([(replace(WORKLOAD, current=0, observed_age_s=-1),), (WORKLOAD,)])
    assert (await a.ask("GET", "/status")).json()[0]["CurrentCount"] == 2


async def test_without_a_store_reads_come_from_the_former_leader(a: Server, b: Server) -> None:
    a.lose_store(42.0)
    b.lose_store(43.0)
    for server in (a, b):
        answer = await server.ask("GET", WEB)
        assert (answer.json()["current"], answer.headers["skep-stale"]) == (2, "42")


async def test_without_the_former_leader_reads_come_from_the_copy(frozen: socket.socket, tmp_path: Path) -> None:
    async with serving("c", tmp_path, HASTY) as c:
        c.holder = address_of(frozen)
        c.lose_store()
        for path in (WEB, f"{WEB}/spec"):
            assert (await c.ask("GET", path)).headers["skep-stale"] == "42"
        c.lose_store(None)
        assert "cannot use the store" in (await c.ask("GET", WEB)).json()["error"]


@pytest.mark.slow
async def test_a_stale_stream_has_a_snapshot_and_ends_with_the_outage(a: Server, b: Server) -> None:
    a.lose_store()
    b.lose_store()
    for server in (b, a):
        async with server.client.get("/v1/overview/stream") as stream:
            assert (stream.headers["skep-stale"], await stream.content.readline()) == ("42", b"event: snapshot\n")
            server.follow(server)
            await stream.read()


async def test_a_stale_stream_ends_soon_if_the_leader_is_unreachable(frozen: socket.socket, tmp_path: Path) -> None:
    async with serving("c", tmp_path, HASTY) as c:
        c.leader, c.holder = "a", address_of(frozen)
        answer = await c.ask("GET", "/v1/overview/stream")
        assert (answer.headers["skep-stale"], answer.body[:15]) == ("0", b"event: snapshot")

"""The end of a client's access: by the expiry of its certificate, or by a revocation."""

import asyncio
import datetime
import json
from http.client import HTTPSConnection, IncompleteRead
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
from starlette.types import ASGIApp, Message
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from skep.api.access import Credential
from skep.api.app import create_api
from skep.api.revocations import RevocationGuard, Revocations
from skep.model.installation.installed import Installed
from skep.store.memory import MemoryStore
from skep.store.replicated import ReplicatedStore
from tests.api.front_double import FrontDouble
from tests.api.routes.test_exec import OPTIONS, PATH, start
from tests.api.running import Answer
from tests.api.tls_certificates import DAY, Subject
from tests.api.tls_running import tls_running
from tests.fakes.store_driver import FakeReplicas
from tests.server_thread import DEADLINE_S

ANN = Credential("ann")
LIST, REVOKE = "GET /v1/revocations", "POST /v1/revocations"


def test_streams_and_terminals_end_when_the_certificate_expires(front: FrontDouble, tmp_path: Path) -> None:
    with tls_running(front, tmp_path) as server:
        assert server.ask(server.authority.issue(Subject("bob")), "GET", "/v1/workloads").status == 200  # loads routes
        context = server.context(server.authority.issue(Subject(lasts=(-DAY, datetime.timedelta(seconds=5)))))
        stream = HTTPSConnection("127.0.0.1", server.port, timeout=DEADLINE_S, context=context)
        stream.request("GET", "/v1/events/stream")
        with (
            stream.getresponse() as events,
            connect(f"wss://127.0.0.1:{server.port}{PATH}", ssl=context, **OPTIONS) as shell,
        ):
            start(shell)
            with pytest.raises(ConnectionClosed):
                shell.recv(DEADLINE_S)
            with pytest.raises((IncompleteRead, ConnectionResetError)):
                events.read()
        stream.close()


async def ask(api: ASGIApp, credential: Credential, route: str, body: object = None, **state: Any) -> Answer:
    """Send a request such as `GET /` as an admin whom a listener has admitted."""
    method, path, query = route.replace("?", " ").split() + ([] if "?" in route else [""])
    state |= {"peer": credential.certificate, "credential": credential, "log_refusal": print}
    scope = {"type": "http", "method": method, "path": path, "query_string": query.encode(), "state": state}
    sent: list[Message] = []

    async def receive() -> Message:
        return {"type": "http.request", "body": json.dumps(body).encode()}

    async def send(message: Message) -> None:
        sent.append(message)

    await api(scope | {"headers": [(b"content-type", b"application/json")]}, receive, send)
    return Answer(sent[0]["status"], {}, sent[1]["body"])


@pytest.fixture
def revocations() -> Revocations:
    return Revocations(MemoryStore())


@pytest.fixture
def api(front: FrontDouble, revocations: Revocations) -> ASGIApp:
    return RevocationGuard(create_api(front, revocations=revocations), revocations)


async def test_a_revoked_name_is_refused_until_that_is_undone(api: ASGIApp, front: FrontDouble) -> None:
    zoe = Credential("Zoë / ops")
    undo = f"DELETE /v1/revocations?name={quote(zoe.certificate)}"
    made = [(await ask(api, ANN, REVOKE, {"name": zoe.certificate})).json() for _ in range(2)]
    assert (await ask(api, ANN, LIST)).json() * 2 == made
    refused = await ask(api, zoe, undo)
    assert (refused.status, "are revoked" in refused.json()["error"]) == (403, True)
    assert [(await ask(api, ANN, undo)).status for _ in range(2)] == [200, 404]
    assert (await ask(api, zoe, LIST)).json() == []
    assert [event.message for event in front.log] == ["revoked by ann", "accepted again by ann"]


async def test_an_admin_cannot_revoke_its_own_access(api: ASGIApp) -> None:
    assert ((await ask(api, ANN, REVOKE, {"name": "ann"})).status, (await ask(api, ANN, LIST)).json()) == (409, [])


async def test_only_the_links_of_earlier_epochs_are_refused(api: ASGIApp, revocations: Revocations) -> None:
    epochs = [await revocations.link_epoch()]
    for _ in range(2):
        await revocations.revoke_links()
        epochs.append(await revocations.link_epoch())
    assert [(await ask(api, Credential(link_epoch=epoch), LIST)).status for epoch in epochs] == [401, 401, 200]


async def test_a_running_request_is_cut_off(api: ASGIApp, revocations: Revocations) -> None:
    aborted = asyncio.Event()
    async with asyncio.timeout(DEADLINE_S), asyncio.TaskGroup() as tasks:
        tasks.create_task(ask(api, ANN, "GET /v1/events?wait_s=60", stop=aborted, abort=aborted.set))
        await asyncio.sleep(0)  # the guard admits the request in its first step
        await revocations.revoke("ann", "bob")
    assert aborted.is_set()


async def test_nothing_changes_before_the_revocations_are_known(front: FrontDouble) -> None:
    api = RevocationGuard(create_api(front), Revocations(ReplicatedStore(FakeReplicas().driver())))
    assert (await ask(api, ANN, "GET /v1/leader")).status == 200
    assert (await ask(api, ANN, "POST /v1/workloads/web/pause")).json()["reason"] == "NoLeader"
    assert front.asked_by == []


async def test_a_name_from_the_folder_is_refused_without_a_store_and_after_an_undo(front: FrontDouble) -> None:
    installed = Installed("prod", "192.0.2.11", "", revoked=frozenset({"bob"}))
    unread = RevocationGuard(create_api(front), Revocations(ReplicatedStore(FakeReplicas().driver()), installed))
    assert (await ask(unread, Credential("bob"), "GET /v1/leader")).status == 403
    revocations = Revocations(MemoryStore(), installed)
    api = RevocationGuard(create_api(front, revocations=revocations), revocations)
    assert (await ask(api, ANN, "DELETE /v1/revocations?name=bob")).status == 200
    assert (await ask(api, Credential("bob"), LIST)).status == 403
    assert ([one["name"] for one in (await ask(api, ANN, LIST)).json()], list(front.log)) == (["bob"], [])

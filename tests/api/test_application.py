"""HEAD works wherever GET does, and long answers let other requests run."""

import asyncio
import json
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from fastapi import FastAPI
from starlette.types import Message

from skep.api.app import OPEN, create_api
from skep.api.routes.metrics import MetricsSample
from skep.api.schemas import ENCODED_AT_ONCE
from skep.model.state import Event
from tests.api.front_double import FrontDouble
from tests.api.running import Running, UnixConnection
from tests.server_thread import DEADLINE_S


async def call(app: FastAPI, method: str, target: str, seen: Callable[[Message], None] = id) -> list[Message]:
    """The messages of the response. `seen` gets each one as it is sent."""
    path, _, query = target.partition("?")
    state = {"peer": "ann", "stop": asyncio.Event()}
    scope = {"type": "http", "method": method, "path": path, "query_string": query.encode(), "headers": []}
    sent: list[Message] = []
    requests: asyncio.Queue[Message] = asyncio.Queue()
    requests.put_nowait({"type": "http.request"})

    async def send(message: Message) -> None:
        sent.append(message)
        seen(message)

    await app({**scope, "state": state}, requests.get, send)
    return sent


@pytest.mark.parametrize("path", [*sorted(OPEN), "/v1/workloads/web", "/v1/events/stream", "/v1/overview/stream"])
def test_head_returns_only_headers_and_keeps_the_connection(server: Running, path: str) -> None:
    connection = UnixConnection(server.path)
    try:
        connection.request("HEAD", path)
        head = connection.getresponse()
        assert (head.status, head.read()) == (200, b"")
        connection.request("GET", "/healthz")
        assert connection.getresponse().read() == b"ok\n"
    finally:
        connection.close()


def test_head_has_the_status_and_length_of_get(server: Running, front: FrontDouble) -> None:
    front.ready = False
    head, get = server.ask("HEAD", "/readyz"), server.ask("GET", "/readyz")
    assert (head.status, head.headers) == (503, get.headers)
    assert server.ask("HEAD", "/submit").status == 405
    assert server.ask("PUT", "/healthz").headers["allow"] == "GET, HEAD"


async def test_other_requests_run_while_a_long_list_of_events_is_sent(front: FrontDouble) -> None:
    count = 40 * ENCODED_AT_ONCE + 1
    front.log = [Event(seq, 1.5, "workload/web", "Missing", "é") for seq in range(1, count + 1)]
    app, begun = create_api(front), asyncio.Event()
    listing = asyncio.create_task(call(app, "GET", "/v1/events?since=0", lambda _: begun.set()))
    await begun.wait()
    assert (await call(app, "GET", "/healthz"))[0]["status"] == 200
    assert not listing.done()
    body = b"".join(message["body"] for message in (await listing)[1:])
    first: dict[str, Any] = {"seq": 1, "atSeconds": 1.5, "key": "workload/web", "reason": "Missing", "message": "é"}
    assert json.loads(body) == [{**first, "seq": seq, "isRoutine": False} for seq in range(1, count + 1)]
    assert body.endswith(b"]\n")


def test_other_requests_run_while_metrics_are_written(server: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    writing, answered = threading.Event(), threading.Event()

    def write_until_answered(sample: MetricsSample) -> bytes:
        writing.set()
        assert answered.wait(DEADLINE_S)
        return b""

    monkeypatch.setattr("skep.api.routes.metrics.exposition", write_until_answered)
    with ThreadPoolExecutor(1) as pool:
        scrape = pool.submit(server.ask, "GET", "/metrics")
        assert writing.wait(DEADLINE_S)
        assert server.ask("GET", "/healthz").status == 200
        answered.set()
        assert scrape.result().status == 200

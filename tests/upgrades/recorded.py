"""Engines as a release left them: they answer what was recorded, and take down whoever wants to change something."""

import asyncio
import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import parse_qs, urlsplit

from tests.fakes.http_server import say

Object = Mapping[str, Any]


@dataclass
class Recorded:
    """What one engine answers to each path. `acts` are the requests that would have changed something."""

    answers: Mapping[str, Any]
    acts: list[str] = field(default_factory=list)

    async def answer(self, head: str, writer: asyncio.StreamWriter) -> None:
        """As tests.fakes.http_server.Answer."""
        method, target, _ = head.splitlines()[0].split()
        url = urlsplit(target)
        path = url.path.removeprefix("/").partition("/")[2]
        if method != "GET":
            self.acts.append(f"{method} {target}")
            await say(writer, b'{"message":"nothing was to change"}', "500 Internal Server Error")
        elif path == "events":
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n")
            await writer.drain()
            with suppress(ConnectionError):
                await writer.wait_closed()
        elif path in self.answers:
            filters = json.loads(parse_qs(url.query).get("filters", ["{}"])[0])
            await say(writer, json.dumps(_filtered(self.answers[path], filters)).encode())
        else:
            await say(writer, b'{"message":"no such thing"}', "404 Not Found")


def _filtered(answer: Any, filters: Mapping[str, Sequence[str]]) -> Any:
    if isinstance(answer, Mapping) and "Volumes" in answer:
        return {**answer, "Volumes": _filtered(answer["Volumes"], filters)}
    if not isinstance(answer, list):
        return answer
    return [one for one in answer if _has(one, filters)]


def _has(one: Object, filters: Mapping[str, Sequence[str]]) -> bool:
    labels = one.get("Labels") or {}
    for wanted in filters.get("label", ()):
        name, equals, value = wanted.partition("=")
        if name not in labels or (equals and labels[name] != value):
            return False
    if "service" in filters and one.get("ServiceID") not in filters["service"]:
        return False
    named = one.get("Spec", {}).get("Name", one.get("Name"))
    return "name" not in filters or any(name in (named or "") for name in filters["name"])

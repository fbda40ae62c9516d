"""The API version of a request that carries fields of newer engines."""

import asyncio
import json
from pathlib import Path

import pytest

from skep.docker.engine import DockerEngine
from skep.model.json import JsonObject
from tests.fakes.http_server import say, serving


@pytest.mark.parametrize(
    ("engine_api", "resources", "expected"),
    [
        ("1.53", {"SwapBytes": 0}, "1.52"),
        ("1.52", {"MemorySwappiness": 10}, "1.52"),
        ("1.53", {}, "1.48"),
        ("1.51", {"SwapBytes": 0}, "1.48"),
    ],
)
async def test_swap_settings_are_sent_with_the_version_that_keeps_them(
    tmp_path: Path, engine_api: str, resources: JsonObject, expected: str
) -> None:
    posted = []

    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        if "POST " in head:
            posted.append(head.partition("POST /v")[2].partition("/")[0])
        await say(writer, b'{"ID":"s1","Spec":{}}')

    async with serving(tmp_path / "s", answer, json.dumps({"ApiVersion": engine_api}).encode()) as endpoint:
        engine, spec = DockerEngine(endpoint), {"Name": "web", "TaskTemplate": {"Resources": resources}}
        await engine.create_service(spec)
        await engine.update_service("s1", 3, spec)
        await engine.close()
    assert posted == [expected, expected]

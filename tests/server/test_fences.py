"""After its term, a server's changes reach neither Docker nor a plugin. Its reads still do."""

import asyncio
import math
from pathlib import Path

import pytest

from skep.controller.leadership.term import Term
from skep.docker.connection import Connection, Request
from skep.docker.endpoints import Access
from skep.infrakit.remote_plugins import PluginFolder
from skep.model.errors import StaleTermError
from skep.system.clock import SystemClock
from tests.fakes.http_server import say, serving
from tests.infrakit.foreign_plugin import PluginDouble, implements, listening


async def test_docker_gets_only_reads_after_the_term(tmp_path: Path) -> None:
    term, seen = Term(1, SystemClock(), math.inf), []

    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        seen.append(head.split(maxsplit=1)[0])
        term.end("it was replaced")
        await say(writer, b"{}")

    async with serving(tmp_path / "s", answer) as endpoint:
        connection = Connection(endpoint, 1, access=Access(fence=term.check))
        first, queued = await asyncio.gather(
            *(connection.act("start", "POST", "x") for _ in "ab"), return_exceptions=True
        )
        assert (first, type(queued)) == (b"{}", StaleTermError)
        with pytest.raises(StaleTermError):
            await connection.remove("remove", "x")
        with pytest.raises(StaleTermError):
            await connection.upgrade("exec", "x", {})
        with pytest.raises(StaleTermError):
            async with connection.stream(Request("build", "POST", "build")):
                pass
        await connection.raw("read", "x")
        await connection.close()
    assert seen == ["POST", "GET"]


async def test_a_plugin_gets_only_reads_after_the_term(tmp_path: Path) -> None:
    term = Term(1, SystemClock(), math.inf)
    plugin = PluginDouble({"Plugin.Implements": implements("Instance")})
    plugin.answers["Instance.Destroy"] = lambda params: {"OK": True}
    plugin.answers["Instance.DescribeInstances"] = lambda params: {"Descriptions": None}
    folder = PluginFolder(tmp_path, fence=term.check)
    async with listening(plugin, tmp_path / "p"):
        await folder.instance("p").destroy("a")
        term.end("it was replaced")
        with pytest.raises(StaleTermError):
            await folder.instance("p").destroy("b")
        assert list(await folder.instance("p").describe({})) == []
        await folder.close()
    assert plugin.methods[1:] == ["Instance.Destroy", "Instance.DescribeInstances"]

"""The formats of the log."""

import asyncio
import json
import logging
import re

from skep.api.listeners.server import ApiServer, ServerTimeouts
from skep.system.logs import VALUE_MAX, configure, log

TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z"


def test_console_lines_sort_and_quote_their_fields(capsys):
    configure("info")
    log.debug("hidden")
    log.info("stopped")
    log.warning("a file was ignored", path="/a b", count=2, plain="x", broken="a\nb", escape="\x1b[2J")
    log.error("a call failed", exc_info=ValueError("broken"))
    assert re.sub(TIME, "TIME", capsys.readouterr().err).splitlines() == [
        "TIME [info     ] stopped",
        r"TIME [warning  ] a file was ignored             broken='a\nb' count=2 escape='\x1b[2J' path='/a b' plain=x",
        "TIME [error    ] a call failed",
        "ValueError: broken",
    ]


def test_json_lines_are_bounded_and_take_any_value(capsys):
    configure("debug", "json")
    log.debug("a call failed", long="x" * 2 * VALUE_MAX, odd={1}, exc_info=ValueError("broken"))
    line = json.loads(capsys.readouterr().err)
    assert re.fullmatch(TIME, line.pop("timestamp"))
    assert len(line.pop("long")) == VALUE_MAX + 1
    assert line == {"event": "a call failed", "level": "debug", "odd": "{1}", "exception": "ValueError: broken"}


async def test_a_request_that_outlasts_a_shutdown_leaves_no_traceback(capsys, monkeypatch, tmp_path_factory):
    configure("debug")
    monkeypatch.setattr(logging.root, "handlers", [])  # those of pytest
    path, begun, stop = tmp_path_factory.mktemp("s") / "s", asyncio.Queue(), asyncio.Event()

    async def hang(scope, receive, send):
        begun.put_nowait(asyncio.current_task())
        await asyncio.Event().wait()

    serving = asyncio.create_task(ApiServer(path, hang, ServerTimeouts(grace_s=0)).serve(stop))
    await asyncio.sleep(0)
    _, client = await asyncio.open_unix_connection(path)
    client.write(b"GET / HTTP/1.1\r\nhost: skep\r\n\r\n")
    request = await begun.get()
    stop.set()
    await asyncio.wait([serving, request])
    client.close()
    written = capsys.readouterr().err
    assert ("shutdown" in written, "Traceback" in written) == (True, False), written

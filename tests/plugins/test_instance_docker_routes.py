"""A listing of machines does not wait for an engine that is starting."""

import asyncio
import socket
import tempfile
from pathlib import Path
from unittest.mock import Mock

from skep.plugins.docker.containers import EngineEndpoints
from skep.plugins.docker.machine import Folder
from skep.system.clock import SystemClock

MACHINE = "skep-me-0123456789ab"


async def test_a_manager_that_starts_without_a_leader_holds_no_listing() -> None:
    with tempfile.TemporaryDirectory(dir="/tmp") as state, socket.socket(socket.AF_UNIX) as listener:
        folder = Folder.of(Path(state), MACHINE)
        folder.path.mkdir(parents=True)

        async def info() -> None:
            listener.bind(str(folder.socket))
            listener.listen()
            await asyncio.Event().wait()

        ways = EngineEndpoints(Mock(), Mock(engine=lambda url: Mock(info=info)), Path(state), SystemClock())
        await ways.look({MACHINE: Mock(state="running")}, ())
        assert ways.url(MACHINE) == f"unix://{folder.socket}"

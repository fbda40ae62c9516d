"""The state directory of an earlier release, with the engines that it left: today's skep looks, and does nothing."""

import asyncio
import json
import os
import shutil
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, closing
from pathlib import Path

import apsw

from tests.conditions import until
from tests.e2e.machine import ask
from tests.fakes.http_server import serving
from tests.upgrades.recorded import Recorded

SKEP = Path(sys.executable).parent / "skep"
RELEASED = Path(__file__).parents[1] / "data/releases/0.1.0"
WITHIN_S = 180
"""A deadline and no promise."""


@asynccontextmanager
async def opened() -> AsyncIterator[tuple[Path, dict[str, Recorded]]]:
    """A copy of the state directory, short enough for sockets, and its engines by name."""
    state = Path(tempfile.mkdtemp(prefix="skep-", dir="/tmp"))
    try:
        shutil.copytree(RELEASED / "state", state, dirs_exist_ok=True)
        _settle(state)
        text = (RELEASED / "world.json").read_text().replace("/STATE", str(state))
        engines = {name: Recorded(answers) for name, answers in json.loads(text).items()}
        async with AsyncExitStack() as stack:
            for name, engine in engines.items():
                folder = state / "m" / name if name != "host" else state
                folder.mkdir(exist_ok=True)
                (folder / "done").touch()
                await stack.enter_async_context(serving(folder / "e.sock", engine.answer))
            yield state, engines
    finally:
        shutil.rmtree(state)


def _settle(state: Path) -> None:
    """Where engines are stands in documents, too."""
    with closing(apsw.Connection(str(state / "skep.db"))) as store:
        for key, value in list(store.execute("SELECT key, value FROM document WHERE key LIKE 'cluster/%'")):
            settled = value.replace(b"/STATE", bytes(state))
            store.execute("UPDATE document SET value = ? WHERE key = ?", (settled, key))


@asynccontextmanager
async def running(state: Path) -> AsyncIterator[None]:
    """`skep serve` of today."""
    host = f"unix://{state / 'e.sock'}"
    environment = {k: v for k, v in os.environ.items() if not k.startswith(("SKEP_", "DOCKER_"))} | {
        "SKEP_STATE_DIR": str(state),
        "SKEP_CONTROLLER": "eaca5f055",
        "SKEP_ENGINE": host,
        "SKEP_CLUSTER": f"plain={host}",
    }
    process = await asyncio.create_subprocess_exec(SKEP, "serve", env=environment)
    try:
        yield
    finally:
        process.terminate()
        await process.wait()


async def shown(state: Path) -> dict[str, object]:
    """How each key is, in few words; empty while nobody answers."""
    status = await asyncio.to_thread(ask, state / "skep.sock", "/v1/status")
    views = [*status["groups"], *status["workloads"]] if status else []
    return {view["key"]: (view["converged"], view["outdated"], view["waiting"]) for view in views}


async def test_everything_is_current_and_nothing_is_done() -> None:
    async with opened() as (state, engines), running(state):
        await until(lambda: shown(state), dict.fromkeys(KEYS, (True, 0, [])), within_s=WITHIN_S)
        events = await asyncio.to_thread(ask, state / "skep.sock", "/v1/events")
        assert [act for engine in engines.values() for act in engine.acts] == []
        assert events[-1]["seq"] == LAST_EVENT


KEYS = (
    "group/managers",
    "group/workers",
    "workload/agent",
    "workload/api",
    "workload/everywhere",
    "workload/once",
    "workload/report",
    "workload/site",
    "workload/web",
)
LAST_EVENT = 40

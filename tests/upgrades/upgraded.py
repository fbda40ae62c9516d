"""A copy of a recorded release, with its engines, for today's skep to open."""

import asyncio
import json
import os
import shutil
import sys
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from skep.docker.engine import DockerEngine
from skep.ports import Store
from skep.store.copy import documents_of
from skep.store.replicated import ReplicatedStore
from skep.store.sqlite import SqliteStore
from skep.store.swarm import SwarmDriver
from tests.engines.etcd import etcd_cluster
from tests.engines.ports import reserved_port
from tests.upgrades.recorded import CONTROLLER, HOME, RECORDED, RELEASES, Recorded, folder_of, told_by

_SKEP_IN_THE_PAST = """
import time
now = time.time
time.time = lambda: now() - {age_s}
from skep.cli.main import main
main()
"""
WITHIN_S = 180
"""A deadline and no promise."""


@dataclass
class Upgraded:
    """`home` is the path of the state directory in the recording, and `state` that of its copy.

    `documents` are those that today's code has read from the store, before any server has run.
    `age_s` is the time since the recording. skep's clock is set back by it, or else backups would fall due over time.
    """

    recording: Path
    home: str
    state: Path
    engines: dict[str, Recorded] = field(default_factory=dict)
    settings: dict[str, str] = field(default_factory=dict)
    documents: dict[str, bytes] = field(default_factory=dict)
    age_s: float = 0.0

    @property
    def socket(self) -> Path:
        return self.state / "skep.sock"

    @property
    def program(self) -> tuple[str, ...]:
        return (sys.executable, "-c", _SKEP_IN_THE_PAST.format(age_s=self.age_s))

    @property
    def acts(self) -> list[str]:
        return [act for engine in self.engines.values() for act in engine.acts]

    @property
    def environment(self) -> dict[str, str]:
        """The periodic jobs that only read are off: a recorded engine can neither run them nor list mounts."""
        inherited = {k: v for k, v in os.environ.items() if not k.startswith(("SKEP_", "DOCKER_"))}
        return inherited | {"SKEP_STATE_DIR": str(self.state), "SKEP_DISK_CHECK_S": "0", **self.settings}

    def moved(self, text: str) -> str:
        """The text with the copy's path instead of the recorded one."""
        return text.replace(self.home, str(self.state))

    async def run(self, *arguments: str) -> str:
        """The output of a command, which must succeed."""
        pipes = {"stdout": asyncio.subprocess.PIPE, "stderr": asyncio.subprocess.PIPE}
        process = await asyncio.create_subprocess_exec(*self.program, *arguments, env=self.environment, **pipes)
        out, err = await asyncio.wait_for(process.communicate(), WITHIN_S)
        assert process.returncode == 0, f"skep {' '.join(arguments)}:\n{(out + err).decode()}"
        return out.decode()

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[None]:
        process = await asyncio.create_subprocess_exec(*self.program, "serve", env=self.environment)
        try:
            yield
        finally:
            if process.returncode is None:
                process.terminate()
            await process.wait()


@asynccontextmanager
async def upgraded(release: str, store: str = "sqlite", home: str = str(HOME)) -> AsyncIterator[Upgraded]:
    """`store` is one of STORES. The state directory is under /tmp, to be short enough for sockets."""
    async with AsyncExitStack() as stack:
        state = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="skep-", dir="/tmp")))
        skep = Upgraded(RELEASES / release, home, state, age_s=_age_s(release))
        shutil.copytree(skep.recording / "state", state, dirs_exist_ok=True)
        state.chmod(0o700)  # noqa: ASYNC240 - the copy has the mode of the checkout, which follows the umask
        for name, answers in json.loads(skep.moved((skep.recording / "world.json").read_text())).items():
            skep.engines[name], folder = Recorded(answers), folder_of(state, name)
            folder.mkdir(exist_ok=True)
            (folder / "done").touch()
            await stack.enter_async_context(skep.engines[name].serving(folder / "e.sock"))
        await _read_and_move(skep, await STORES[store](skep, stack))
        yield skep


async def _read_and_move(skep: Upgraded, store: Store) -> None:
    """The settings and the documents of clusters name the sockets of engines."""
    try:
        skep.documents = await documents_of(store)
        for one in await store.list("cluster/"):
            await store.put(one.key, skep.moved(one.value.decode()).encode())
    finally:
        await store.close()
    if (settings := skep.state / "skep.toml").exists():
        settings.write_text(skep.moved(settings.read_text()))


def _age_s(release: str) -> float:
    """The time since the end of a recording, which comes within minutes of its last revision."""
    if release not in RECORDED:
        return 0.0  # it has no schedules
    histories = told_by(release)["histories"].values()
    return time.time() - max(revision["whenSeconds"] for history in histories for revision in history) - 600


async def _sqlite(skep: Upgraded, _: AsyncExitStack) -> Store:
    return SqliteStore(skep.state / "skep.db")


async def _backup(skep: Upgraded, stack: AsyncExitStack) -> Store:
    """Everything that a backup holds is lost first."""
    for pattern in ("skep.db", "skep.toml", "m/*.tags.json"):
        for file in skep.state.glob(pattern):
            file.unlink()
    await skep.run("restore", "--force", str(shutil.copy(skep.recording / "backup.db", skep.state)))
    return await _sqlite(skep, stack)


async def _etcd(skep: Upgraded, stack: AsyncExitStack) -> Store:
    etcd = stack.enter_context(etcd_cluster(1, tls=False))
    for key, value in json.loads((skep.recording / "etcd.json").read_text()).items():
        assert etcd.call("kv/put", {"key": key, "value": value})
    _share(skep, stack, f"etcd://{etcd.endpoints[0]}")
    store = ReplicatedStore(etcd.driver("skep"))
    await store.refresh()
    return store


async def _swarm(skep: Upgraded, stack: AsyncExitStack) -> Store:
    key, manager = skep.recording / "store.key", DockerEngine(f"unix://{folder_of(skep.state, 'own')}/e.sock")
    stack.push_async_callback(manager.close)
    _share(skep, stack, "swarm://own", SKEP_STORE_KEY=str(key))
    store = ReplicatedStore(SwarmDriver([manager], CONTROLLER, key.read_bytes()))
    await store.refresh()
    return store


def _share(skep: Upgraded, stack: AsyncExitStack, store: str, **settings: str) -> None:
    (skep.state / "skep.db").unlink()
    peer = f"127.0.0.1:{stack.enter_context(reserved_port())}"
    skep.settings |= {"SKEP_STORE": store, "SKEP_PEER_LISTEN": peer, "SKEP_ADVERTISE": peer, **settings}


STORES = {"sqlite": _sqlite, "backup": _backup, "etcd": _etcd, "swarm": _swarm}
"""The parts of a recording that hold the state. Each function prepares its part, and opens the store."""

"""The ways to the engines of machines: the socket in a machine's private folder, and where that is lost, through the
host's engine.

A running machine keeps the folder that it was started with. Where the state directory was removed, or replaced by a
copy, the folder of that name is another one, and stays so until the machine is started again.
"""

import asyncio
import socket
from collections.abc import Iterable, Mapping
from pathlib import Path

import structlog

from skep.model.engine import Container, EngineInfo
from skep.model.errors import SkepError
from skep.plugins.docker.folder import Folder
from skep.plugins.flavor_swarm_nodes import ASSOCIATION
from skep.ports import Clock, Engine, Engines

log = structlog.get_logger()

ASK_AGAIN_S = 5.0
"""How often it is tried to reach a machine that has no socket: it may be starting, or its engine hang."""

SOCKET_POLL_S = 0.1

_SWARM_TAG = "swarm-id"


class Ways:
    """Looked at with each listing, and known until the next."""

    def __init__(self, engine: Engine, engines: Engines, state_dir: Path, clock: Clock) -> None:
        self._engine, self._engines, self._state_dir, self._clock = engine, engines, state_dir, clock
        self._sockets: dict[str, tuple[int, int]] = {}
        """Sockets that were answered on, by machine."""
        self._detached: dict[str, str] = {}
        """Containers of machines whose folder is not the one that is there."""
        self._asked: dict[str, float] = {}

    def is_detached(self, machine: str, container: Container | None) -> bool:
        """Whether the machine runs, and its folder of now is not the one that it has."""
        return container is not None and container.state == "running" and self._detached.get(machine) == container.id

    def url(self, machine: str) -> str:
        """The endpoint of the machine's engine."""
        if machine in self._detached:
            return f"exec://{machine}/{self._engine.endpoint}"
        return f"unix://{Folder.of(self._state_dir, machine).socket}"

    def inner(self, machine: str) -> Engine:
        """The machine's engine."""
        return self._engines.engine(self.url(machine))

    async def look(self, containers: Mapping[str, Container], booting: Iterable[str]) -> None:
        """Find out about the machines that run and have no socket where it should be."""
        running = {name: one for name, one in containers.items() if one.state == "running" and name not in booting}
        for name in set(self._detached) - running.keys():
            del self._detached[name]
        lost = [name for name in running if not self._has_socket(name) and self._is_due(name, running[name])]
        await asyncio.gather(*(self._reach(name, running[name]) for name in lost))

    def _is_due(self, machine: str, container: Container) -> bool:
        if self._detached.get(machine) == container.id:
            return False
        now_s = self._clock.monotonic_s()
        if now_s - self._asked.get(machine, -ASK_AGAIN_S) < ASK_AGAIN_S:
            return False
        self._asked[machine] = now_s
        return True

    def _has_socket(self, machine: str) -> bool:
        """Whether somebody listens on the socket in the folder; a copy of a socket has nobody."""
        path = Folder.of(self._state_dir, machine).socket
        try:
            status = path.lstat()
        except OSError:
            return False
        mark = (status.st_ino, status.st_mtime_ns)
        if self._sockets.get(machine) != mark:
            if not _listens(path):
                return False
            self._sockets[machine] = mark
        self._detached.pop(machine, None)
        return True

    async def _reach(self, machine: str, container: Container) -> None:
        """An engine opens all its sockets before it answers on any: one that answers here and has none there is
        detached."""
        engine = self._engines.engine(f"exec://{machine}/{self._engine.endpoint}")
        asked = asyncio.create_task(engine.info())
        try:
            # A manager that starts without a leader has its socket long before it answers.
            while not asked.done():
                if self._has_socket(machine):
                    return
                await asyncio.wait([asked], timeout=SOCKET_POLL_S)
            info = asked.result()
        except SkepError:
            return
        finally:
            asked.cancel()
        if self._has_socket(machine):
            return
        self._detached[machine] = container.id
        log.info("a machine is reached through this host's engine until it starts again", machine=machine)
        _remember(Folder.of(self._state_dir, machine), info)


def _remember(folder: Folder, info: EngineInfo) -> None:
    """The folder has to be there when the machine is started again. The tags that the machine got when it joined were
    lost with it; its engine has them."""
    folder.path.mkdir(mode=0o700, parents=True, exist_ok=True)
    told = {ASSOCIATION: info.labels.get(ASSOCIATION, ""), _SWARM_TAG: info.cluster_id}
    known = folder.tags()
    tags = {name: value for name, value in told.items() if value} | dict(known)
    if tags != known:
        folder.write_tags(tags)


def _listens(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        try:
            probe.connect(str(path))
        except BlockingIOError:  # it has more to do than it can take
            return True
        except OSError:
            return False
        return True

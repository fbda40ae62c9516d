"""Three applications with frequent backups, and a user who runs commands for them on a terminal of 100 columns."""

import asyncio
import io
import os
import re
import shlex
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

import pyte
import pytest

from skep.api.app import create_api
from skep.cli import main
from skep.cli.commands import clean, nodes
from skep.cli.connection import polling
from skep.cli.install.repositories import deliver_repositories
from skep.cli.views import volume_tables
from skep.cli.waits import dead_domains, transfer_wait
from skep.system.logs import log
from tests.cli.shell import exit_code
from tests.fakes.restic import REPOSITORY, writers
from tests.sim.installation.test_folder_stacks import WEB
from tests.sim.installation.test_rebuild import Admin, new_site
from tests.sim.stack_backups.application import POSTGRES_VARIABLES

COLUMNS = 100
LINES = 24
QUESTION = "Go ahead? [y/N] "

FREQUENT = {"x-skep": {"backup": {"to": REPOSITORY.name, "every": "15m", "while": "frozen"}}}
POSTGRES = {
    "volumes": ["data:/data"],
    "environment": POSTGRES_VARIABLES,
    "healthcheck": {"test": "true", "interval": "1s"},
    "x-skep": {"database": "postgres"},
}
VOLUMES = ("shop_data", "shop_uploads", "notes_data")


@dataclass(frozen=True)
class Shown:
    """The exit code and the rows of a command. `overlong` are the lines that the terminal itself had to break."""

    code: int
    rows: list[str]
    overlong: list[str]

    @property
    def text(self) -> str:
        return "\n".join(self.rows)


class _Stream(io.StringIO):
    def __init__(self, *, is_terminal: bool) -> None:
        super().__init__()
        self._is_terminal = is_terminal

    def isatty(self) -> bool:
        return self._is_terminal

    def fileno(self) -> int:
        return -1


def run(admin: Admin, command: str, *, answer: str = "y", is_terminal: bool = True) -> Shown:
    """Run a command line, and return the screen with its scrollback. A pipe has no width."""
    stream = _Stream(is_terminal=is_terminal)

    def read_answer() -> bytes:
        stream.write(f"{answer}\n")
        return answer.encode()

    keyboard = SimpleNamespace(isatty=lambda: is_terminal, buffer=SimpleNamespace(readline=read_answer))
    with pytest.MonkeyPatch.context() as patch, redirect_stdout(stream), redirect_stderr(stream):
        patch.setattr("sys.stdin", keyboard)
        patch.setattr(os, "get_terminal_size", lambda _: os.terminal_size((COLUMNS, 40)))
        patch.setattr(log, "write", lambda _: None)  # the simulated server shares stderr with the command
        patch.setattr(main, "find_client", lambda _: admin)
        for name, value in {"COLUMNS": str(COLUMNS), "NO_COLOR": "1", "TERM": "xterm"}.items():
            patch.setenv(name, value)
        code = exit_code(shlex.split(command))
    output = stream.getvalue()
    if not is_terminal:
        return Shown(code, output.splitlines(), [])
    screen = pyte.Screen(COLUMNS, 1000)
    pyte.Stream(screen).feed(output.replace("\n", "\r\n"))
    rows = "\n".join(row.rstrip() for row in screen.display).rstrip().splitlines()
    lines = re.sub(r"\x1b\[[0-9;?]*\w", "", output).splitlines()
    return Shown(code, rows, [line for line in lines if len(line) > COLUMNS])


async def _wall_s(admin: Admin) -> float:
    return admin.site.clock.wall_s()


@contextmanager
def data_site(path: Path, hours: float) -> Iterator[Admin]:
    """The stacks `shop`, `notes` and `blog`, after they have run for some hours."""
    with new_site(path) as admin, pytest.MonkeyPatch.context() as patch:

        def now_s() -> float:
            return admin.run(_wall_s(admin))

        for module in (clean, dead_domains, nodes, transfer_wait, volume_tables):
            patch.setattr(
                module, "time", SimpleNamespace(time=now_s, monotonic=polling.time.monotonic, sleep=admin.sleep)
            )
        _make_cheap(admin)
        _deploy(admin)
        admin.run(asyncio.sleep(hours * 3600))
        yield admin


def _deploy(admin: Admin) -> None:
    assert not deliver_repositories(admin, admin.settings)
    shutil.rmtree(admin.folder.stacks_path / "wiki")
    uploading = WEB | {"volumes": ["uploads:/uploads"], "depends_on": ["db"]}
    admin.write("shop", top=FREQUENT | {"volumes": {"data": {}, "uploads": {}}}, db=WEB | POSTGRES, web=uploading)
    admin.write("notes", top=FREQUENT | {"volumes": {"data": {}}}, app=WEB | {"volumes": ["data:/data"]})
    admin.write("blog", web=WEB | {"deploy": {"replicas": 2}})
    admin.install()
    for volume in VOLUMES:
        [host] = (host for host in admin.engines if writers(host, volume))
        admin.in_world(admin.restic.write, host, volume, "a row")


def _make_cheap(admin: Admin) -> None:
    """Shorten the jobs and observe rarely, because each simulated second of a job costs many observations."""
    sim = admin.site.sim
    sim.resync_s = 7200
    admin.restic.open_s = admin.restic.pass_s = admin.restic.last_pass_s = sim.world.databases.times_s["dump"] = 0.25
    admin.run(admin.site.restart())
    admin.app = create_api(admin.site.core)

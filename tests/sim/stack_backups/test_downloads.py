"""The choice of a download's data, and the life of its job.

tests/e2e/stack_backups/test_download.py runs real restic in it.
"""

import asyncio
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest

from skep.controller.stack_backups.downloads import DOWNLOADS_MAX
from skep.model.docker.exec import STDOUT, ExecRequest, ExecResult
from skep.model.errors import RejectedError, SkepError, UnavailableError
from skep.model.stack_backups.downloads import Download, DownloadRequest, Inventory
from tests.fakes.engine import FakeEngine
from tests.fakes.process import EchoProcess
from tests.sim.stack_backups.application import BACKUP, Application, with_application


class Restic(EchoProcess):
    """Each path is a file whose content is that path. The names `missing`, `fails` and `hangs` do as they say.

    Only `app.db` has journals, and its `-journal` is empty.
    """

    def __init__(self, request: ExecRequest) -> None:
        super().__init__(request)
        is_dump = "dump" in request.command
        path = request.command[-1 if is_dump else request.command.index("--recursive") + 2]
        self._fault = path.rpartition("/")[2] if is_dump else ""
        entry = {} if path.endswith("missing") else {"path": path, "type": "file", "size": len(path)}
        sizes = {f"{path}-wal": 9, f"{path}-journal": 0} if path.endswith("app.db") else {}
        journals = [{"path": name, "type": "file", "size": sizes[name]} for name in request.command if name in sizes]
        output = (path if is_dump else "".join(json.dumps(line) + "\n" for line in (entry, *journals))).encode()
        self._pieces = iter([(STDOUT, output[:2]), (STDOUT, output[2:])])

    async def read(self) -> tuple[int, bytes] | None:
        if self._fault == "hangs":
            await asyncio.Event().wait()
        return next(self._pieces, None)

    async def result(self) -> ExecResult:
        return ExecResult(int(self._fault == "fails"))


@pytest.fixture(autouse=True)
def _restic(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FakeEngine, "exec", lambda engine, container, request: Restic(request))


async def download(app: Application, source: str, **fields: Any) -> tuple[Download, str]:
    """The download's description, and the path that it has read."""
    received = []

    async def deliver(started: Download, content: AsyncIterator[bytes]) -> None:
        received.append((started, b"".join([data async for data in content]).decode()))

    service, _, path = source.partition(":")
    await app.core.downloads.run(DownloadRequest(app.name, service, "ann", path, **fields), deliver)
    return received[0]


def jobs(app: Application) -> list[str]:
    return [name for name in app.leftovers() if name.startswith("skep-download-")]


PATHS = {
    "db": "/dumps/shop_data/dump",
    "shop_db": "/dumps/shop_data/dump",
    "web:/up/": "/volumes/shop_uploads",
    "web://up/a/../*.png": "/volumes/shop_uploads/*.png",
    "web:/up/inner/a": "/volumes/shop_inner/a",
}
REFUSALS = {
    "wep": "has no service wep",
    "web": "has no dump of shop_web. For its files, name a path, as in web:/up",
    "web:/upper": "is in no volume of service web",
    "web:/up/../etc": "/etc is in no volume",
    "web:/host/a": "does not include /host: it is a path on the node",
    "web:/up/missing": "does not have /up/missing of shop_web",
    "db:/data": "has a dump in place of the files",
}


@with_application
async def test_a_path_is_read_from_the_innermost_mount(app: Application) -> None:
    app.web["volumes"] = ["uploads:/up", "inner:/up/inner", "/srv:/host:ro"]
    app.file["volumes"]["inner"] = {}
    await app.open()
    app.restic.write(app.home("shop_inner").host, "shop_inner", "row")
    await app.do(BACKUP)
    assert {source: (await download(app, source))[1] for source in PATHS} == PATHS
    for source, message in REFUSALS.items():
        with pytest.raises(SkepError, match=message):
            await download(app, source)
    started, _ = await download(app, "web:/up")
    assert started.notes == ("/up/inner is another mount, so this download lacks its files",)
    assert not jobs(app)


@with_application
async def test_a_file_names_its_journals_that_are_not_empty(app: Application) -> None:
    await app.open()
    await app.do(BACKUP)
    started, content = await download(app, "web:/up/app.db")
    assert started.inventory == Inventory(size=len(content), journals=("-wal",))
    assert "a part of this database is in /up/app.db-wal" in started.notes[0]
    assert (await download(app, "web:/up/logo.png"))[0].inventory.journals == ()


@with_application
async def test_a_dump_needs_no_complete_backup(app: Application) -> None:
    await app.open()
    whole = await app.do(BACKUP)
    await app.start(BACKUP, never_stops=True)
    dumps = await app.result()
    assert dumps.dumps_only
    assert (await download(app, "db"))[0].backup == dumps.set_id
    assert (await download(app, "db", at_s=dumps.set_s - 2))[0].backup == whole.set_id
    assert (await download(app, "web:/up"))[0].backup == whole.set_id
    with pytest.raises(SkepError, match="does not include /up"):
        await download(app, "web:/up", set_id=dumps.set_id)


@with_application
async def test_a_failure_of_restic_after_its_output_is_an_error(app: Application) -> None:
    await app.open()
    await app.do(BACKUP)
    with pytest.raises(RejectedError, match="restic failed"):
        await download(app, "web:/up/fails")
    assert not jobs(app)


@pytest.mark.slow
@with_application
async def test_jobs_outlast_sweeps_and_end_with_their_downloads(app: Application) -> None:
    await app.open()
    await app.do(BACKUP)
    first, *others = (asyncio.create_task(download(app, "web:/up/hangs")) for _ in range(DOWNLOADS_MAX))
    await app.do(BACKUP)
    await app.sim.clock.sleep(150)
    assert len(jobs(app)) == DOWNLOADS_MAX
    with pytest.raises(UnavailableError, match="the limit"):
        await download(app, "db")
    first.cancel()
    for other in others:
        with pytest.raises(UnavailableError, match="has sent nothing"):
            await other
    assert not jobs(app)

"""The output that is saved before a stop, in real files."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from skep.controller.operations.logs.previous import LINE_LENGTH, PreviousLogs
from skep.model.errors import NotFoundError, UnavailableError
from skep.model.logs import LogOptions
from skep.model.spec import Key, Kind
from skep.store.log_files import LogFolder
from skep.system.clock import SystemClock
from tests.fakes.logs import LogCluster, LoggingContainer


class Web:
    """The workload `web`, as the catalog and the lookup of replicas know it."""

    def __init__(self, folder: Path) -> None:
        self.uid, self.cluster = "first", LogCluster()
        own: Any = self
        self.logs = PreviousLogs(LogFolder(folder), own, own, self.cluster.connections(), SystemClock())

    def task(self, name: str, *texts: object, at_s: int = 0) -> LoggingContainer:
        container = self.cluster.add(name)
        record: Any = SimpleNamespace(id=container.replica.container, state="ready")
        container.replica = replace(container.replica, task=record, node=record)
        for number, text in enumerate(texts):
            container.write(str(text), at_s + number / 1e6)
        return container

    async def texts(self, name: str = "web", tail: int | None = None, cursor: str = "") -> list[str]:
        return [line.text for _, line in (await self.logs.open([name], LogOptions(tail), cursor)).lines]

    async def get(self, key: Key) -> Any:
        return self

    require = get

    async def list(self, kind: Kind) -> Any:
        return [self]

    async def split(self, name: str) -> tuple[Key, str]:
        return Key(Kind.WORKLOAD, "web"), name.partition(".")[2]

    async def of_workload(self, key: Key) -> Any:
        return await self.cluster.find(key.name)


async def test_each_replica_keeps_its_last_lines_through_several_stops(tmp_path: Path) -> None:
    web = Web(tmp_path)
    web.task("web.1", *range(1200))
    web.task("web.2", "x" * 5000, at_s=1)
    await web.logs.save(["web"])
    await web.logs.save(["web"])
    web.cluster.containers.clear()
    web.task("web.1", "started again", at_s=2)
    await web.logs.save(["web"])
    assert await web.texts("web.1") == [*map(str, range(201, 1200)), "started again"]
    assert await web.texts(tail=2) == ["1199", "x" * LINE_LENGTH + "…", "started again"]
    assert await web.texts(cursor="any") == []


async def test_a_new_workload_of_the_same_name_gets_no_old_output(tmp_path: Path) -> None:
    web = Web(tmp_path)
    web.task("web.1", "private")
    await web.logs.save(["web"])
    web.uid = "second"
    with pytest.raises(NotFoundError, match="no saved output of web"):
        await web.texts()
    await web.logs.save(["web"])
    assert await LogFolder(tmp_path).read("first") == b""


async def test_no_fault_fails_a_stop_and_missing_output_is_named(tmp_path: Path) -> None:
    for web in (Web(tmp_path / "no/such/folder"), Web(tmp_path)):
        await LogFolder(tmp_path).write("first", b"damaged", ())
        web.task("web.1", "read")
        web.task("web.2", "lost").error = UnavailableError("connection reset")
        await web.logs.save(["web"])
    [warning] = (await web.logs.open(["web"], LogOptions())).warnings
    assert (await web.texts(), warning.replicas) == (["read"], ("web.2",))

"""The output that is saved before a stop, in real files."""

from contextlib import closing
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from skep.controller.operations.logs.previous import LINE_LENGTH, PreviousLogs
from skep.model.errors import NotFoundError, UnavailableError
from skep.model.logs import SECOND_NS, LogBatch, LogOptions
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

    async def stop(self) -> None:
        await self.logs.save(["web"])
        self.cluster.containers.clear()

    async def merged(self, options: LogOptions, name: str = "web") -> tuple[list[str], list[str]]:
        """The texts and warnings of a stream that a new server resumes after each batch. Without `name`, a stack's."""
        batches: list[LogBatch] = []
        while not (batches and batches[-1].last):
            assert len(batches) < 100
            server = self.cluster.server(self.logs.of_removed)
            cursor = batches[-1].cursor if batches else ""
            opening = server.open(name, options, cursor) if name else server.open_several(self.names, options, cursor)
            with closing(await opening) as stream:
                batch = await stream.read(60)
            assert batch
            batches.append(batch)
        texts = [line.text for batch in batches for _, line in batch.lines]
        return texts, [warning.message for batch in batches for warning in batch.warnings]

    async def names(self) -> list[str]:
        return ["web"]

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


@pytest.mark.parametrize("name", ["web", "web.1", ""])
async def test_a_stream_has_the_saved_lines_and_names_the_gap(tmp_path: Path, name: str) -> None:
    web = Web(tmp_path)
    web.task("web.1", *range(1500), at_s=10)
    await web.stop()
    texts, [warning] = await web.merged(LogOptions(since_ns=1), name)
    assert texts == [*map(str, range(500, 1500))]
    assert warning.startswith("a stop deleted the lines before ")


async def test_a_gap_outside_the_request_is_no_warning(tmp_path: Path) -> None:
    web = Web(tmp_path)
    times_ns = [time_ns for time_ns, _ in web.task("web.1", *range(1500), at_s=10).entries]
    await web.stop()
    assert await web.merged(LogOptions(since_ns=times_ns[-1])) == (["1499"], [])
    assert await web.merged(LogOptions(tail=1, since_ns=1)) == (["1499"], [])
    assert await web.merged(LogOptions()) == ([*map(str, range(500, 1500))], [])


async def test_a_container_that_still_exists_is_read_once(tmp_path: Path) -> None:
    web = Web(tmp_path)
    web.task("web.1", *range(1500), at_s=10)
    await web.logs.save(["web"])
    assert await web.merged(LogOptions(since_ns=1)) == ([*map(str, range(1500))], [])


async def test_saved_lines_are_merged_by_time_and_resumed(tmp_path: Path) -> None:
    web = Web(tmp_path)
    several_batches = [f"{number:03000}" for number in range(600)]
    web.task("web.1", *several_batches, at_s=10)
    await web.stop()
    web.task("web.2", "earlier", at_s=5).write("later", 20)
    assert await web.merged(LogOptions(since_ns=1)) == (["earlier", *several_batches, "later"], [])


async def test_a_failed_save_is_a_gap_only_before_its_stop(tmp_path: Path) -> None:
    web = Web(tmp_path)
    web.task("web.1", "lost").error = UnavailableError("connection reset")
    await web.stop()
    assert await web.merged(LogOptions(since_ns=1)) == ([], ["node node-a: connection reset"])
    tomorrow_ns = int(SystemClock().wall_s() + 86400) * SECOND_NS
    assert await web.merged(LogOptions(since_ns=tomorrow_ns)) == ([], [])

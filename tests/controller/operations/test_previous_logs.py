"""The output that is saved before a stop, in real files."""

import tracemalloc
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from skep.controller.operations.logs import packed, previous
from skep.controller.operations.logs.previous import PreviousLogs
from skep.controller.operations.logs.recorder import LINE_LENGTH, Recorder
from skep.model.errors import NotFoundError, UnavailableError
from skep.model.logs.logs import SECOND_NS, LogBatch, LogOptions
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

    async def previous(self, name: str = "web", tail: int | None = None) -> list[LogBatch]:
        """The batches of `--previous`, which is resumed after each."""
        batches: list[LogBatch] = []
        while not (batches and batches[-1].last):
            stream = await self.logs.open([name], LogOptions(tail), batches[-1].cursor if batches else "")
            batches += filter(None, [await stream.read(60)])
        return batches

    async def texts(self, name: str = "web", tail: int | None = None) -> list[str]:
        return [line.text for batch in await self.previous(name, tail) for _, line in batch.lines]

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


@pytest.fixture
def _room_for_1000_lines(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each line counts for the same size, and is a block of its own."""
    monkeypatch.setattr(packed, "saved_size", lambda line: packed.BLOCK_BYTES)
    monkeypatch.setattr(previous, "REPLICA_BYTES", 1000 * packed.BLOCK_BYTES)
    monkeypatch.setattr(previous, "WORKLOAD_BYTES", 4000 * packed.BLOCK_BYTES)


@pytest.mark.usefixtures("_room_for_1000_lines")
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
    assert await web.texts() == [*map(str, range(201, 1200)), "x" * LINE_LENGTH + "…", "started again"]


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
    [warning] = (await web.previous())[0].warnings
    assert (await web.texts(), warning.replicas) == (["read"], ("web.2",))


@pytest.mark.parametrize("name", ["web", "web.1", ""])
@pytest.mark.usefixtures("_room_for_1000_lines")
async def test_a_stream_has_the_saved_lines_and_names_the_gap(tmp_path: Path, name: str) -> None:
    web = Web(tmp_path)
    web.task("web.1", *range(1500), at_s=10)
    await web.stop()
    texts, [warning] = await web.merged(LogOptions(since_ns=1), name)
    assert texts == [*map(str, range(500, 1500))]
    assert warning.startswith("a stop deleted the lines before ")


@pytest.mark.usefixtures("_room_for_1000_lines")
async def test_a_gap_outside_the_request_is_no_warning(tmp_path: Path) -> None:
    web = Web(tmp_path)
    times_ns = [time_ns for time_ns, _ in web.task("web.1", *range(1500), at_s=10).entries]
    await web.stop()
    assert await web.merged(LogOptions(since_ns=times_ns[-1])) == (["1499"], [])
    assert await web.merged(LogOptions(tail=1, since_ns=1)) == (["1499"], [])
    assert await web.merged(LogOptions()) == ([*map(str, range(500, 1500))], [])


@pytest.mark.usefixtures("_room_for_1000_lines")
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


async def test_ten_megabytes_are_saved_and_never_unpacked_at_once(tmp_path: Path) -> None:
    web = Web(tmp_path)
    written = [f"{number:02000}" for number in range(6000)]
    web.task("web.1", *written)
    await web.stop()
    texts = await web.texts()
    assert texts == written[-len(texts) :]
    assert 10e6 < sum(map(len, texts)) < 11e6
    tracemalloc.start()
    try:
        stream = await web.logs.open(["web"], LogOptions())
        while (batch := await stream.read(60)) and not batch.last:
            pass
        assert tracemalloc.get_traced_memory()[1] < 3e6
    finally:
        tracemalloc.stop()


@pytest.mark.usefixtures("_room_for_1000_lines")
async def test_many_replicas_share_the_room_of_four(tmp_path: Path) -> None:
    web = Web(tmp_path)
    for number in range(5):
        web.task(f"web.{number}", *range(801))
    await web.stop()
    assert await web.texts("web.4") == [*map(str, range(1, 801))]
    web.task("web.4", "scaled down", at_s=5)
    await web.stop()
    assert await web.texts("web.4") == [*map(str, range(1, 801)), "scaled down"]


@pytest.mark.parametrize("is_interrupted", [False, True])
async def test_a_long_read_loses_none_of_the_newest_lines(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_interrupted: bool
) -> None:
    web = Web(tmp_path)
    container = web.task("web.1", *range(1500), at_s=10)
    read_tail = Recorder._read_tail

    async def read_slowly(recorder: Recorder, tail: int) -> object:
        found = await read_tail(recorder, tail)
        if recorder.is_long:
            container.write("meanwhile", 20)
            if is_interrupted:
                raise TimeoutError
        return found

    monkeypatch.setattr(Recorder, "_read_tail", read_slowly)
    await web.stop()
    texts, gaps = await web.merged(LogOptions(since_ns=1))
    assert texts == [*map(str, range(500 if is_interrupted else 0, 1500)), "meanwhile"]
    assert bool(gaps) == is_interrupted


async def test_the_file_of_an_earlier_version_is_kept_with_its_gap(tmp_path: Path) -> None:
    source = {"replica": "web.1", "node": "node-a", "id": "old"}
    lines = [(source, (SECOND_NS + number, False, "old", False)) for number in range(1000)]
    await LogFolder(tmp_path).write("first", msgspec.msgpack.encode({"lines": lines, "warnings": []}), ())
    web = Web(tmp_path)
    web.task("web.1", "new")
    await web.stop()
    texts, gaps = await web.merged(LogOptions(since_ns=1))
    assert (texts, len(gaps)) == (["old"] * 1000 + ["new"], 1)


async def test_a_damaged_block_is_named(tmp_path: Path) -> None:
    web = Web(tmp_path)
    web.task("web.1", "line")
    await web.stop()
    files = LogFolder(tmp_path)
    saved = msgspec.msgpack.decode(await files.read("first"))
    saved["logs"][0]["blocks"][0]["data"] = b"rotten"
    await files.write("first", msgspec.msgpack.encode(saved), ())
    assert await web.merged(LogOptions(since_ns=1)) == ([], ["the file with the saved output is damaged"])

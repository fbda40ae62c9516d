"""Saves the last output of Swarm services before skep stops them, because Swarm deletes it with their tasks."""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

import msgspec

from skep.controller.operations.logs.connections import RESPONSE_TIMEOUT_S, LogConnections
from skep.controller.operations.logs.cursor import decode_cursor
from skep.controller.operations.logs.packed import PackedLog, by_replica, newest
from skep.controller.operations.logs.recorder import Recorder
from skep.controller.operations.logs.saved import SavedOutput, is_selected
from skep.controller.operations.logs.stream import MergedLog
from skep.controller.operations.node_engines import Replicas
from skep.controller.state.specs import SpecCatalog
from skep.model.errors import NotFoundError, SkepError, UnavailableError
from skep.model.formats.durations import time_text
from skep.model.logs.logs import SECOND_NS, LogLine, LogOptions, LogSource, LogWarning
from skep.model.spec import Key, Kind
from skep.ports import Clock, LogFiles
from skep.system.logs import log

REPLICA_BYTES = 10 * 2**20
WORKLOAD_BYTES = 4 * REPLICA_BYTES
"""The output that is saved of each replica, and of all replicas of a workload together, before its compression."""

READ_S = RESPONSE_TIMEOUT_S + 2
CATCH_UP_S = 2.0
"""Together the longest delay of a stop. The first outlasts the wait for a silent node."""

_OLD_LINES = 1000
"""The lines of each replica in a file without `logs`."""


@dataclass(frozen=True, slots=True)
class _File:
    """The format of a workload's file. Earlier versions of skep wrote `lines` in place of `logs`.

    saved_ns: the Unix time at which the file was written, or 0 if that is unknown.
    """

    logs: Sequence[PackedLog] = ()
    warnings: Sequence[LogWarning] = ()
    saved_ns: int = 0
    lines: Sequence[tuple[LogSource, LogLine]] = ()


@dataclass(frozen=True, slots=True)
class _Recording:
    """The recorders of a workload's tasks. `fault` says why these could not be listed."""

    key: Key
    recorders: Sequence[Recorder] = ()
    fault: str = ""

    def warnings(self) -> list[LogWarning]:
        """One warning for each cause, with all its replicas."""
        replicas: dict[str, list[str]] = {self.fault: []} if self.fault else {}
        for warning in (warning for recorder in self.recorders for warning in recorder.warnings):
            replicas.setdefault(warning.message, []).extend(warning.replicas)
        return [LogWarning(tuple(dict.fromkeys(names)), message) for message, names in replicas.items()]


@dataclass(frozen=True, slots=True)
class PreviousLogs:
    """Saves and serves the output from before a stop. Each workload has a file, named after its UID."""

    files: LogFiles | None
    catalog: SpecCatalog
    replicas: Replicas
    connections: LogConnections
    clock: Clock
    _writing: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def save(self, workloads: Iterable[str]) -> None:
        """Save the last output of these workloads. A failure never keeps a service from stopping."""
        if not self.files:
            return
        keys = [Key(Kind.WORKLOAD, name) for name in workloads]
        known = [key for key in keys if await self.catalog.get(key)]
        recordings = await asyncio.gather(*map(self._record, known))
        recorders = [recorder for recording in recordings for recorder in recording.recorders]
        if any(recorder.is_long for recorder in recorders):  # that took seconds, in which all have written on
            with suppress(TimeoutError):
                async with asyncio.timeout(CATCH_UP_S):
                    await asyncio.gather(*(recorder.catch_up() for recorder in recorders))
        for recording in recordings:
            try:
                await self._write(self.files, recording)
            except SkepError as error:
                log.warning("cannot save the output of a workload", workload=recording.key.name, error=str(error))

    async def _record(self, key: Key) -> _Recording:
        """Read the logs of the workload's Swarm tasks. A stopped container of a plain Engine keeps its log."""
        recording = _Recording(key, fault=f"it was not read within {READ_S:g} s before the stop")
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(READ_S):
                    tasks = [replica for replica in await self.replicas.of_workload(key) if replica.task]
                    size = _share(len({task.name for task in tasks}))
                    recording = _Recording(key, [Recorder(self.connections, self.clock, task, size) for task in tasks])
                    await asyncio.gather(*(recorder.record() for recorder in recording.recorders))
        except SkepError as error:
            return replace(recording, fault=str(error))
        return recording

    async def _write(self, files: LogFiles, recording: _Recording) -> None:
        """Add a recording to its workload's file.

        Earlier lines stay until new ones push them out: the backup of a second volume stops a service again.
        """
        new = {recorder.log.source: recorder.log for recorder in recording.recorders if recorder.log.blocks}
        warnings = recording.warnings()
        if not (new or warnings):
            return
        async with self._writing:
            uid = (await self.catalog.require(recording.key)).uid
            old = {packed.source: packed for packed in _decoded(await files.read(uid)).logs}
            logs = [*_trimmed((old | new).values(), {source.replica for source in new})]
            data = msgspec.msgpack.encode(_File(logs, warnings, int(self.clock.wall_s() * SECOND_NS)))
            await files.write(uid, data, {stored.uid for stored in await self.catalog.list(Kind.WORKLOAD)})

    async def open(self, names: Collection[str], options: LogOptions, cursor: str = "") -> MergedLog:
        """Start reading the saved output of workloads or replicas."""
        positions = decode_cursor(cursor) if cursor else None
        saved = _joined([await self._saved(name) for name in names])
        if not (saved.logs or saved.warnings):
            raise NotFoundError(
                f"this server has no saved output of {', '.join(names) or 'these services'}. It saves that before it "
                "stops a service of a Swarm. For the output of existing containers, omit --previous"
            )
        return MergedLog(self.connections, self.clock, options, (), positions, saved.part(options))

    async def of_removed(self, names: Collection[str], options: LogOptions, readable: Collection[str]) -> SavedOutput:
        """The saved output of the containers whose IDs, as in their sources, are not `readable` elsewhere.

        Its warnings name losses after the options' start time. A request without that time asks only for the lines
        that are left, as with a rotated log.
        """
        outputs = []
        for name in names:
            try:
                saved = await self._saved(name)
            except NotFoundError:  # a service of a stack that is not deployed yet
                continue
            except UnavailableError as error:
                saved = _File(warnings=[LogWarning((name,), str(error))])
            logs = SavedOutput([packed for packed in saved.logs if packed.source.id not in readable]).part(options).logs
            outputs.append(
                SavedOutput(logs, [*_loss_warnings(saved, logs, options.since_ns)] if options.since_ns else [])
            )
        return _joined(outputs)

    async def _saved(self, name: str) -> _File:
        key, selector = await self.replicas.split(name)
        saved = _decoded(await self.files.read((await self.catalog.require(key)).uid) if self.files else b"")
        logs = [packed for packed in saved.logs if not selector or is_selected(packed.source, name, selector)]
        return replace(saved, logs=logs)


def _share(replicas: int) -> int:
    """The bytes that are saved of each replica of a workload."""
    return min(REPLICA_BYTES, WORKLOAD_BYTES // max(1, replicas))


def _trimmed(logs: Iterable[PackedLog], current: Collection[str]) -> Iterator[PackedLog]:
    """Cut each replica's logs to its share. Replicas of earlier stops take nothing from the `current` ones."""
    replicas = by_replica(logs)
    for own in replicas:
        sharers = current if own[0].source.replica in current else replicas
        yield from reversed(newest(own, _share(len(sharers))))


def _joined(outputs: Sequence[SavedOutput | _File]) -> SavedOutput:
    logs = [packed for output in outputs for packed in output.logs]
    return SavedOutput(logs, [warning for output in outputs for warning in output.warnings])


def _loss_warnings(saved: _File, selected: Sequence[PackedLog], since_ns: int) -> Iterator[LogWarning]:
    """The output after this time that a stop has deleted. `selected` is the requested part of the file."""
    if not saved.saved_ns or since_ns < saved.saved_ns:
        yield from saved.warnings
    for packed in selected:
        if packed.is_cut:
            cause = f"a stop deleted the lines before {time_text(packed.blocks[0].first_ns / SECOND_NS)}"
            yield LogWarning((packed.source.replica,), f"{cause}. skep saves only the end of a long log")


def _decoded(data: bytes) -> _File:
    try:
        saved = msgspec.msgpack.decode(data, type=_File) if data else _File()
    except (msgspec.MsgspecError, ValueError):
        return _File(warnings=[LogWarning((), "the file with the saved output is damaged")])
    return replace(saved, logs=[*_packed(saved.lines)], lines=()) if saved.lines else saved


def _packed(old_lines: Sequence[tuple[LogSource, LogLine]]) -> Iterator[PackedLog]:
    """The lines of an earlier version's file, by container."""
    by_source = defaultdict(list)
    for source, line in old_lines:
        by_source[source].append(line)
    for logs in by_replica(PackedLog(source).with_lines(lines) for source, lines in by_source.items()):
        oldest, *newer = reversed(logs)
        yield replace(oldest, is_cut=sum(packed.count for packed in logs) >= _OLD_LINES)
        yield from newer

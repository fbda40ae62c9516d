"""Saves the last output of Swarm services before skep stops them, because Swarm deletes it with their tasks."""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace

import msgspec

from skep.controller.operations.logs.connections import RESPONSE_TIMEOUT_S, LogConnections
from skep.controller.operations.logs.reader import source_of
from skep.controller.operations.logs.saved import SavedOutput, last_lines
from skep.controller.operations.logs.stream import MergedLog
from skep.controller.operations.node_engines import ID_PREFIX_MIN, Replica, Replicas
from skep.controller.repository.specs import SpecCatalog
from skep.model.durations import time_text
from skep.model.errors import NotFoundError, SkepError, UnavailableError
from skep.model.logs import SECOND_NS, LogBatch, LogLine, LogOptions, LogSource, LogWarning
from skep.model.spec import Key, Kind
from skep.ports import Clock, LogFiles
from skep.system.logs import log

LINES = 1000
"""The lines that are saved of each replica."""

LINE_LENGTH = 4000
"""A longer line is cut, and ends in an ellipsis."""

READ_S = RESPONSE_TIMEOUT_S + 2
"""The longest delay of a stop. The logs of the other nodes arrive once a silent one has been given up."""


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
        """Save the last lines of these workloads. A failure never keeps a service from stopping."""
        if self.files:
            await asyncio.gather(*(self._save(self.files, Key(Kind.WORKLOAD, name)) for name in workloads))

    async def _save(self, files: LogFiles, key: Key) -> None:
        """Add the workload's current output to its file.

        Earlier lines stay until new ones push them out: the backup of a second volume stops a service again.
        """
        if (document := await self.catalog.get(key)) is None:
            return
        new = await self._read(key)
        if not (new.lines or new.warnings):
            return
        try:
            async with self._writing:
                old = _decoded(await files.read(document.uid))
                read_again = set(new.sources)
                lines = [*(entry for entry in old.lines if entry[0] not in read_again), *new.lines]
                now_ns = int(self.clock.wall_s() * SECOND_NS)
                data = msgspec.msgpack.encode(SavedOutput(last_lines(lines, LINES), new.warnings, now_ns))
                await files.write(document.uid, data, {stored.uid for stored in await self.catalog.list(Kind.WORKLOAD)})
        except SkepError as error:
            log.warning("cannot save the output of a workload", workload=key.name, error=str(error))

    async def _read(self, key: Key) -> SavedOutput:
        """Read the last lines of the workload's Swarm tasks. A stopped container of a plain Engine keeps its log."""
        batches: list[LogBatch] = []
        warnings: list[LogWarning] = []
        try:
            async with asyncio.timeout(READ_S):
                tasks = [replica for replica in await self.replicas.of_workload(key) if replica.task]
                with closing(MergedLog(self.connections, self.clock, LogOptions(LINES), tasks, None)) as stream:
                    while not (batches and batches[-1].last):
                        if batch := await stream.read(READ_S):
                            batches.append(batch)
        except (SkepError, TimeoutError) as error:
            warnings.append(LogWarning((), str(error) or f"it was not read within {READ_S:g} s before the stop"))
        lines = [(source, _cut(line)) for batch in batches for source, line in batch.lines]
        return SavedOutput(lines, [*warnings, *(warning for batch in batches for warning in batch.warnings)])

    async def open(self, names: Collection[str], options: LogOptions, cursor: str = "") -> SavedOutput:
        """The saved output of workloads or replicas, merged by time. A client with a `cursor` has all of it."""
        saved = _joined([await self._saved(name) for name in names])
        if not (saved.lines or saved.warnings):
            raise NotFoundError(
                f"this server has no saved output of {', '.join(names) or 'these services'}. It saves that before it "
                "stops a service of a Swarm. For the output of existing containers, omit --previous"
            )
        return SavedOutput() if cursor else saved.part(options)

    async def of_removed(self, names: Collection[str], options: LogOptions, existing: Sequence[Replica]) -> SavedOutput:
        """The saved output of the containers that are not among the `existing` ones, merged by time.

        Its warnings name the gaps after the options' start time. A request without that time asks only for the lines
        that are left, as with a rotated log.
        """
        readable = {source_of(replica).id for replica in existing}
        outputs = []
        for name in names:
            try:
                saved = await self._saved(name)
            except NotFoundError:  # a service of a stack that is not deployed yet
                continue
            except UnavailableError as error:
                saved = SavedOutput(warnings=[LogWarning((name,), str(error))])
            lines = [(source, line) for source, line in saved.lines if source.id not in readable]
            gaps = [*_gaps(saved, options, readable)] if options.since_ns else []
            outputs.append(SavedOutput(lines, gaps).part(options))
        return _joined(outputs)

    async def _saved(self, name: str) -> SavedOutput:
        key, selector = await self.replicas.split(name)
        saved = _decoded(await self.files.read((await self.catalog.require(key)).uid) if self.files else b"")
        selected = {source for source in saved.sources if not selector or _is_selected(source, name, selector)}
        return replace(saved, lines=[entry for entry in saved.lines if entry[0] in selected])


def _joined(outputs: Sequence[SavedOutput]) -> SavedOutput:
    lines = sorted((entry for output in outputs for entry in output.lines), key=lambda entry: entry[1].time_ns)
    return SavedOutput(lines, [warning for output in outputs for warning in output.warnings])


def _gaps(saved: SavedOutput, options: LogOptions, readable: Collection[str]) -> Iterator[LogWarning]:
    """The output that the options select, and that a stop has deleted. `readable` has the IDs of existing sources."""
    if not saved.saved_ns or options.since_ns < saved.saved_ns:
        yield from saved.warnings
    if options.tail is not None and options.tail <= LINES:
        return
    by_replica = defaultdict(list)
    for source, line in saved.lines:
        by_replica[source.replica].append((source, line))
    for replica, lines in by_replica.items():
        source, first = lines[0]
        if len(lines) >= LINES and options.since_ns < first.time_ns and source.id not in readable:
            cause = f"a stop deleted the lines before {time_text(first.time_ns / SECOND_NS)}"
            yield LogWarning((replica,), f"{cause}. skep saves only the last {LINES:,}")


def _is_selected(source: LogSource, name: str, selector: str) -> bool:
    is_id = len(selector) >= ID_PREFIX_MIN and source.id.startswith(selector[: len(source.id)])
    return is_id or selector == source.node or name in (source.replica, f"{source.replica}@{source.node}")


def _cut(line: LogLine) -> LogLine:
    return line._replace(text=f"{line.text[:LINE_LENGTH]}…") if len(line.text) > LINE_LENGTH else line


def _decoded(data: bytes) -> SavedOutput:
    try:
        return msgspec.msgpack.decode(data, type=SavedOutput) if data else SavedOutput()
    except (msgspec.MsgspecError, ValueError):
        return SavedOutput(warnings=[LogWarning((), "the file with the saved output is damaged")])

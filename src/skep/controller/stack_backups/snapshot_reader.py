"""Reads files from a snapshot as a stream, which touches no disk of a node.

Only a Swarm service gets a repository's secrets, and its log cannot carry data. So the job only idles, and restic runs
beside it in the same container, as with `docker exec`. It takes no lock, and so holds up no backup and no upkeep.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass

import msgspec

from skep.model.docker.exec import STDOUT, ExecRequest, ExecResult
from skep.model.errors import RefusedError, RejectedError, UnavailableError
from skep.model.logs.logs import LogLine
from skep.model.restic.restic import Cause, Order, Repository
from skep.model.runs.runs import RunState, Verdict
from skep.model.stack_backups.downloads import JOURNAL_SUFFIXES, Inventory
from skep.planner.volume_backups import restic_output
from skep.planner.volume_backups.restic_requests import SCRIPT
from skep.ports import Process, RunsCommands

SILENCE_S = 300.0
"""The longest wait for restic's next output. It first loads the repository's whole index."""

ERROR_BYTES = 64 * 1024
"""How much is kept of the end of restic's errors."""

SPECIALS_MAX = 100
"""The most sockets, pipes and devices that an inventory names."""

_SENT_TYPES = ("file", "dir", "symlink")

_MAY_BE_PRUNED = ". A prune during the download gives the same error, so first try again"


class _Entry(msgspec.Struct):
    """A line of `restic ls`. The first one describes the snapshot, and has none of these fields."""

    path: str = ""
    type: str = ""
    size: int = 0


_ENTRIES = msgspec.json.Decoder(_Entry)


@dataclass(frozen=True, slots=True)
class SnapshotReader:
    """Runs restic in the `container` of the order's idle job, on the node with the name `node`. Raises SkepError.

    `ls` and `dump` take their paths literally, and not as patterns.
    """

    engine: RunsCommands
    container: str
    order: Order
    repository: Repository
    node: str

    async def inventory(self, snapshot: str, path: str) -> Inventory | None:
        """Measure a file or folder. None if the snapshot lacks it, for which restic reports no error."""
        kind = ""
        size = 0
        count = 0
        specials: list[str] = []
        suffix_by_path = {path + suffix: suffix for suffix in JOURNAL_SUFFIXES}
        journals: list[str] = []
        async with aclosing(self._entries(snapshot, path, *suffix_by_path)) as entries:
            async for entry in entries:
                if entry.path in suffix_by_path and entry.type == "file" and entry.size:
                    journals.append(suffix_by_path[entry.path])
                if entry.path != path and not entry.path.startswith(f"{path}/"):
                    continue
                size += entry.size if entry.type == "file" else 0
                if entry.path == path:
                    kind = entry.type
                elif entry.type in _SENT_TYPES:
                    count += 1
                elif len(specials) < SPECIALS_MAX:
                    specials.append(entry.path.removeprefix(f"{path}/"))
        if kind not in ("", "file", "dir"):
            raise RefusedError(f"the backup has a {kind} at this path. Name a file or a folder")
        if kind == "dir":
            return Inventory(True, size, count, tuple(specials))
        return Inventory(size=size, journals=tuple(journals)) if kind else None

    def content(self, snapshot: str, path: str, inventory: Inventory) -> AsyncGenerator[bytes]:
        """The bytes of a file, or a tar archive of a folder's content. It is complete only if no error follows."""
        place = (f"{snapshot}:{path}", "/") if inventory.folder else (snapshot, path)
        return self._output("dump", "--no-lock", *place)

    async def _entries(self, snapshot: str, *paths: str) -> AsyncGenerator[_Entry]:
        rest = b""
        async with aclosing(self._output("ls", "--no-lock", "--recursive", snapshot, *paths)) as output:
            async for data in output:
                lines, _, rest = (rest + data).rpartition(b"\n")
                for entry in _ENTRIES.decode_lines(lines):
                    yield entry

    async def _output(self, *arguments: str) -> AsyncGenerator[bytes]:
        """The stdout of a call of restic. While the caller does not read, restic waits."""
        errors = bytearray()
        request = ExecRequest(("sh", "-c", SCRIPT, "restic", *arguments))
        async with self.engine.exec(self.container, request) as process:
            while data := await self._read(process, errors):
                yield data
                await asyncio.sleep(0)  # a fast stream must not monopolise the event loop
            result = await process.result()
        if result.code or result.error:
            raise RejectedError(self._failure(result, errors))

    async def _read(self, process: Process, errors: bytearray) -> bytes:
        """The next bytes of stdout, or none at its end. Those of stderr go to `errors`."""
        try:
            async with asyncio.timeout(SILENCE_S):
                while output := await process.read():
                    channel, data = output
                    if channel == STDOUT:
                        return data
                    errors += data
                    del errors[:-ERROR_BYTES]
        except TimeoutError:
            silence = f"restic on {self.node} has sent nothing for {SILENCE_S:g} s"
            detail = restic_output.progress(self.order, self.repository, self.node, _log(errors)).detail
            raise UnavailableError(f"{silence}: {detail}" if detail else silence) from None
        return b""

    def _failure(self, result: ExecResult, errors: bytearray) -> str:
        end = Verdict(RunState.FAILED, message=result.error or f"exit code {result.code}", exit_code=result.code)
        failure = restic_output.failure(self.order, self.repository, self.node, end, _log(errors))
        return failure.message + (_MAY_BE_PRUNED if failure.cause is Cause.DAMAGED else "")


def _log(errors: bytearray) -> list[LogLine]:
    return [LogLine(0, stderr=True, text=text) for text in errors.decode(errors="replace").splitlines()]

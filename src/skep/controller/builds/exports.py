"""Shares one export of an image between the nodes that lack the same layers.

The classic store compresses each layer that it exports, which costs five times the CPU of a `docker save`.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import aclosing, contextmanager
from itertools import count

from skep.model.builds.layers import ARRIVING, Blob
from skep.model.errors import UnavailableError
from skep.ports import Clock, Engine

GATHER_S = 1.0
"""The export of all layers waits this long for further nodes. Each export takes them until its first byte."""

STALL_S = 30.0
"""A node that takes no data for this long loses its share, so that the others go on."""

CHUNKS_AHEAD = 4


class Share:
    """One node's part in an export. The archive gives the image the `name`. At its end, `blobs` has all layers."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.blobs: Sequence[Blob] = ()
        self._queue: asyncio.Queue[bytes | Exception] = asyncio.Queue(CHUNKS_AHEAD)
        self._is_broken = False

    async def chunks(self) -> AsyncIterator[bytes]:
        while item := await self._queue.get():
            if isinstance(item, Exception):
                raise item
            yield item

    async def put(self, chunk: bytes) -> None:
        """Add a chunk once there is room. An empty one ends the archive."""
        if not self._is_broken:
            await self._queue.put(chunk)

    def break_off(self, error: Exception) -> None:
        """Make the reader's next step fail. This also frees a writer that waits."""
        self._is_broken = True
        while not self._queue.empty():
            self._queue.get_nowait()
        self._queue.put_nowait(error)


class _Export:
    """A running export. While it `is_open`, it has sent nothing, and takes more shares."""

    def __init__(self, source: Engine, image_id: str, omitted: frozenset[Blob], name: str, clock: Clock) -> None:
        self.is_open = True
        self._name = name
        self._shares: list[Share] = []
        self._task = asyncio.create_task(self._run(source, image_id, omitted, clock))

    def join(self) -> Share:
        self._shares.append(Share(self._name))
        return self._shares[-1]

    def leave(self, share: Share) -> None:
        """Remove a share. The export ends with its last one."""
        share.break_off(UnavailableError("the node has stopped taking data"))
        if share not in self._shares:
            return
        self._shares.remove(share)
        if not self._shares:
            self.is_open = False
            self._task.cancel()

    async def _run(self, source: Engine, image_id: str, omitted: frozenset[Blob], clock: Clock) -> None:
        try:
            if not omitted:
                await clock.sleep(GATHER_S)
            async with aclosing(source.export_layers(image_id, self._name, omitted, self._note_blobs)) as chunks:
                async for chunk in chunks:
                    await self._send(chunk)
            await self._send(b"")
        except Exception as error:  # each copy raises it as its own
            self.is_open = False
            for share in self._shares:
                share.break_off(error)

    def _note_blobs(self, blobs: Sequence[Blob]) -> None:
        for share in self._shares:
            share.blobs = blobs

    async def _send(self, chunk: bytes) -> None:
        self.is_open = False
        for share in [*self._shares]:
            try:
                async with asyncio.timeout(STALL_S if len(self._shares) > 1 else None):
                    await share.put(chunk)
            except TimeoutError:
                self.leave(share)


class SharedExports:
    """The exports of one Swarm."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._numbers = count()
        self._open: dict[tuple[str, str, frozenset[Blob]], _Export] = {}

    @contextmanager
    def share(self, source: Engine, image_id: str, omitted: frozenset[Blob]) -> Iterator[Share]:
        """Join an equal export, or start one."""
        self._open = {key: export for key, export in self._open.items() if export.is_open}
        key = (source.endpoint, image_id, omitted)
        if key not in self._open:
            name = f"{ARRIVING}:{self._clock.wall_s():.3f}-{next(self._numbers)}"
            self._open[key] = _Export(source, image_id, omitted, name, self._clock)
        export = self._open[key]
        share = export.join()
        try:
            yield share
        finally:
            export.leave(share)

"""Keeps a build from taking the disk or the memory that the builder's services need."""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager, suppress

from skep.installation.hosts.host import Host
from skep.installation.surroundings import Console
from skep.model.disks.disks import BuilderDisk, BuilderSample, DiskUse
from skep.model.errors import NoRoomError, RejectedError, SkepError
from skep.model.formats.sizes import size_text
from skep.planner.disks import room

MakeRoom = Callable[[str, int], str]
"""Has the leader free so many bytes on the node with an ID, and returns what it removed, or "". It blocks.

It raises NoRoomError if they do not fit, and another SkepError if no leader has tried.
"""

LAST_SAMPLE_S = 2.0
"""The longest wait for a sample after a failed build."""

_OTHER_BUILDER = "name another host as `builder` in skep.toml"


class BuildGuard:
    """Guards the builds of one command. `images` are the services' last builds, whose sizes predict the next."""

    def __init__(self, console: Console, images: Collection[str], make_room: MakeRoom) -> None:
        self._console = console
        self._images = images
        self._make_room = make_room
        self._readings: dict[str, BuilderDisk] = {}

    async def measure_early(self, host: Host) -> None:
        """Measure a likely builder beside other work, so that the build need not wait for that. Raises nothing."""
        with suppress(SkepError):
            self._readings[host.address] = await host.builder_disk(self._images)

    @asynccontextmanager
    async def building(self, host: Host, *, yields: bool = False) -> AsyncIterator[None]:
        """Make room, or raise NoRoomError. Then watch the host, and cancel the block before it fills the disk.

        A build that `yields` leaves busy CPUs to the services.
        """
        found = self._readings.pop(host.address, None) or await host.builder_disk(self._images)
        await self._require_room(host, found)
        watch = _Watch(host, self._console, yields=yields)
        try:
            async with watch.running():
                yield
        except TimeoutError:
            if watch.full_disk is None:
                raise
            with suppress(NoRoomError):
                self._clean(host, found.node_id, found.disk.free_bytes)
            raise RejectedError(
                f"the build was stopped, because it left only {size_text(watch.full_disk.free_bytes)} and "
                f"{100 - watch.full_disk.inode_percent}% of the inodes on the disk of {host.address}. "
                f"If that happens again, enlarge the disk, or {_OTHER_BUILDER}"
            ) from None

    async def _require_room(self, host: Host, found: BuilderDisk) -> None:
        needed_bytes = room.SIZE_FACTOR * found.image_bytes
        if not room.is_short(found.disk, needed_bytes):
            return
        try:
            self._clean(host, found.node_id, needed_bytes)
        except NoRoomError as error:
            raise NoRoomError(f"cannot build: {error}") from error
        disk = (await host.builder_disk(())).disk
        if not room.fits(disk, needed_bytes):
            raise NoRoomError(f"cannot build: {room.refusal(host.address, disk, needed_bytes)}")

    def _clean(self, host: Host, node_id: str, needed_bytes: int) -> None:
        """Ask the leader, which alone knows the builds that must stay. A host outside of a Swarm has none."""
        if not node_id:
            return
        self._console.progress(host.address, "making room on its disk")
        try:
            if removed := self._make_room(node_id, needed_bytes):
                self._console.note(host.address, f"its disk is nearly full: removed {removed}")
        except NoRoomError:
            raise
        except SkepError as error:
            self._console.note(host.address, f"Warning: its disk is nearly full, and was not cleaned: {error}")


class _Watch:
    """The samples of a host during one block. `full_disk` is the reading that has ended the block, if any."""

    def __init__(self, host: Host, console: Console, *, yields: bool) -> None:
        self._host = host
        self._yields = yields
        self._console = console
        self._kills = 0
        self._sampled = asyncio.Event()
        self._stop: asyncio.Timeout | None = None
        self.full_disk: DiskUse | None = None

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Start beside the block, and not before it. Raises TimeoutError once the disk has lost its reserve."""
        follower = asyncio.create_task(self._follow())
        try:
            async with asyncio.timeout(None) as self._stop:
                yield
        except RejectedError as error:
            self._stop = None
            await self._await_sample()
            if self._kills:
                raise RejectedError(f"{error}\n{self._kills_text()}") from error
            raise
        finally:
            self._stop = None
            follower.cancel()
            await asyncio.wait([follower])
        if self._kills:
            self._console.note("", f"Warning: {self._kills_text()}")

    async def _follow(self) -> None:
        try:
            await self._host.watch_builds(self._note, yields=self._yields)
        except SkepError as error:
            risk = "the build may take the memory or the disk of its services"
            self._console.note(self._host.address, f"Warning: {risk}, because skep cannot watch it: {error}")

    def _note(self, sample: BuilderSample) -> None:
        self._kills = sample.memory_kills
        self._sampled.set()
        if self._stop and self.full_disk is None and not room.fits(sample.disk, 0):
            self.full_disk = sample.disk
            self._stop.reschedule(0)

    async def _await_sample(self) -> None:
        """Wait for the next sample, since bake may report a killed step before the watch does."""
        self._sampled.clear()
        with suppress(TimeoutError):
            await asyncio.wait_for(self._sampled.wait(), LAST_SAMPLE_S)

    def _kills_text(self) -> str:
        victims = "1 process" if self._kills == 1 else f"{self._kills} processes"
        return (
            f"{self._host.address} has killed {victims} for lack of memory during the build. If a host runs out of "
            f"memory, the build dies before its services. Add memory or swap, or {_OTHER_BUILDER}"
        )

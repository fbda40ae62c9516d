"""Data volumes, which hold configs and secrets on a plain Engine, and empty volumes that every user can write.

The Engine API reaches a volume's files only through a container. Each access therefore creates a helper container from
an empty image, and removes it without starting it.
"""

import asyncio
import io
import tarfile
import time
import uuid
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from urllib.parse import quote
from weakref import WeakValueDictionary

from msgspec import Struct

from skep.docker.connection import ACT_TIMEOUT_S, OBJECT_BYTES_MAX, Connection, Request
from skep.model.docker.engine import DataVolume
from skep.model.errors import ConflictError, NotFoundError, RejectedError, SkepError, UnavailableError
from skep.model.json import JsonObject
from skep.ports import Engine

HELPER_IMAGE = "skep/empty:1"

ID_LABEL = "skep.data-id"
"""Marks a data volume, and distinguishes it from earlier volumes with the same name."""

MOUNT = "/volume"
_DIRECTORY = "private"
"""Has mode 0700, so that only root can reach the files, whatever their own owner and mode."""
_CONTENT = "content"


class _Volume(Struct):
    Mountpoint: str
    Labels: dict[str, str] | None = None


class _Mount(Struct):
    Name: str = ""


class _Container(Struct):
    Names: list[str] | None = None
    Mounts: list[_Mount] | None = None


class DockerDataVolumes:
    """Creates, reads and removes the data volumes of one engine. Implements `ports.DataVolumes`."""

    def __init__(self, engine: Engine, connection: Connection) -> None:
        self._engine = engine
        self._http = connection
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._copies: defaultdict[str, set[tuple[str, str]]] = defaultdict(set)
        """The copies known to exist in each volume, as (volume ID, file name)."""

    async def list(self) -> Sequence[DataVolume]:
        volumes = await self._engine.volumes({ID_LABEL: ""})
        users = await self._users() if volumes else {}
        return [
            DataVolume(
                name=volume.name,
                labels={name: value for name, value in volume.labels.items() if name != ID_LABEL},
                users=tuple(sorted(users[volume.name] - {_writer(volume.name), _reader(volume.name)})),
                complete=_writer(volume.name) not in users[volume.name],
            )
            for volume in volumes
        ]

    async def _users(self) -> Mapping[str, set[str]]:
        """The names of the containers that mount each volume."""
        users: defaultdict[str, set[str]] = defaultdict(set)
        for container in await self._http.read("list containers", "containers/json", list[_Container], [("all", "1")]):
            for mount in container.Mounts or ():
                users[mount.Name].update(name.lstrip("/") for name in container.Names or ())
        return users

    async def create(self, name: str, labels: Mapping[str, str], content: bytes) -> None:
        """Create a volume with this content. Raises ConflictError if a complete one exists.

        The helper that writes is created together with the volume and removed last, so it marks an incomplete volume.
        """
        async with self._lock(name):
            if await self._engine.container(_writer(name)) is not None:
                await self._remove(name)
            with suppress(NotFoundError):
                await self._inspect(name)
                raise ConflictError(f"volume {name} already exists on {self._http.endpoint}")
            await self._create_helper(_writer(name), name, {**labels, ID_LABEL: uuid.uuid4().hex})
            try:
                await self._write(_writer(name), _archive(_CONTENT, content, 0, 0, 0o400))
            except SkepError:
                with suppress(SkepError):
                    await self._remove(name)
                raise
            await self._engine.remove_container(_writer(name))

    async def create_writable(self, name: str, labels: Mapping[str, str]) -> None:
        """Create an empty volume with mode 0777, unless it exists. As in `create`, its helper marks it as incomplete.

        If the image of a later container has the mount's folder, Docker copies that with its owner and mode.
        """
        helper = _writer(name)
        async with self._lock(name):
            if await self._engine.container(helper) is None:
                with suppress(NotFoundError):
                    await self._inspect(name)
                    return
                await self._create_helper(helper, name, labels)
            try:
                await self._write(helper, _volume_root(0o777), "/")
            except RejectedError:
                await self._engine.remove_container(helper)
                raise
            await self._engine.remove_container(helper)

    async def read(self, name: str) -> bytes:
        async with self._lock(name):
            await self._inspect(name)
            async with self._reader_container(name) as helper:
                return await self._read(helper, _CONTENT)

    async def file(self, name: str, uid: int, gid: int, mode: int) -> str:
        """The host path of a copy of the content with this owner and mode.

        An existing copy is never rewritten, because containers may have mounted it.
        """
        file = f"{uid}-{gid}-{mode:o}"
        async with self._lock(name):
            volume = await self._inspect(name)
            copy = ((volume.Labels or {}).get(ID_LABEL, ""), file)
            if copy not in self._copies[name]:
                async with self._reader_container(name) as helper:
                    try:
                        await self._read(helper, file)
                    except NotFoundError:
                        content = await self._read(helper, _CONTENT)
                        await self._write(helper, _archive(file, content, uid, gid, mode))
                self._copies[name].add(copy)
        return f"{volume.Mountpoint}/{_DIRECTORY}/{file}"

    async def remove(self, name: str) -> None:
        async with self._lock(name):
            await self._remove(name)

    async def _remove(self, name: str) -> None:
        for helper in (_reader(name), _writer(name)):
            await self._engine.remove_container(helper)
        await self._engine.remove_volume(name)
        self._copies.pop(name, None)

    def _lock(self, name: str) -> asyncio.Lock:
        return self._locks.setdefault(name, asyncio.Lock())

    async def _inspect(self, name: str) -> _Volume:
        return await self._http.read(f"inspect volume {name}", f"volumes/{quote(name)}", _Volume)

    @asynccontextmanager
    async def _reader_container(self, name: str) -> AsyncIterator[str]:
        """Provide a helper for an existing volume. A helper left by a crash is reused."""
        with suppress(ConflictError):
            await self._create_helper(_reader(name), name, {})
        try:
            yield _reader(name)
        finally:
            await self._engine.remove_container(_reader(name))

    async def _create_helper(self, helper: str, volume: str, labels: Mapping[str, str]) -> None:
        async with self._lock(HELPER_IMAGE):
            await create_helper(self._engine, helper, volume, labels)

    async def _write(self, helper: str, archive: AsyncIterator[bytes], folder: str = MOUNT) -> None:
        path = f"containers/{quote(helper)}/archive"
        query = [("path", folder)]
        async with self._http.stream(Request(f"copy a file to {helper}", "PUT", path, query, archive), ACT_TIMEOUT_S):
            pass

    async def _read(self, helper: str, file: str) -> bytes:
        what = f"copy a file from {helper}"
        query = [("path", f"{MOUNT}/{_DIRECTORY}/{file}")]
        data = await self._http.raw(what, f"containers/{quote(helper)}/archive", query, OBJECT_BYTES_MAX)
        try:
            with tarfile.open(fileobj=io.BytesIO(data), mode="r:") as archive:
                if (content := archive.extractfile(file)) is None:
                    raise RejectedError(f"could not {what} on {self._http.endpoint}: {file} is not a regular file")
                return content.read()
        except (tarfile.TarError, KeyError) as error:
            raise UnavailableError(f"could not {what} on {self._http.endpoint}: invalid archive") from error


async def create_helper(engine: Engine, helper: str, volume: str, labels: Mapping[str, str]) -> None:
    """Create a container that has the volume at MOUNT. A missing one gets these labels, and "" is anonymous."""
    options: JsonObject = {"NoCopy": True, "Labels": labels, "DriverConfig": {"Name": "local"}}
    mount: JsonObject = {"Type": "volume", "Source": volume, "Target": MOUNT, "VolumeOptions": options}
    host: JsonObject = {"NetworkMode": "none", "Mounts": [mount]}
    if await engine.image(HELPER_IMAGE) is None:
        await engine.import_image(HELPER_IMAGE, _archive("empty", b"", 0, 0, 0o400), ())
    await engine.create_container(helper, {"Image": HELPER_IMAGE, "Cmd": ["unused"], "HostConfig": host})


def _writer(volume: str) -> str:
    return f"{volume}.writer"


def _reader(volume: str) -> str:
    return f"{volume}.reader"


async def _volume_root(mode: int) -> AsyncIterator[bytes]:
    """A tar stream for a helper's root, which sets the mode of its volume."""
    directory = tarfile.TarInfo(MOUNT.lstrip("/"))
    directory.type = tarfile.DIRTYPE
    directory.mode = mode
    directory.mtime = int(time.time())
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as archive:
        archive.addfile(directory)
    yield data.getvalue()


async def _archive(name: str, content: bytes, uid: int, gid: int, mode: int) -> AsyncIterator[bytes]:
    """A tar stream with one file. A final hard link gives it its name, so an interrupted upload never has that name."""
    directory, upload, link = (tarfile.TarInfo(f"{_DIRECTORY}/{part}") for part in ("", ".upload", name))
    directory.type = tarfile.DIRTYPE
    directory.mode = 0o700
    upload.size = len(content)
    link.type = tarfile.LNKTYPE
    link.linkname = upload.name
    for entry in (upload, link):
        entry.uid = uid
        entry.gid = gid
        entry.mode = mode
        entry.mtime = int(time.time())
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as archive:
        archive.addfile(directory)
        archive.addfile(upload, io.BytesIO(content))
        archive.addfile(link)
    yield data.getvalue()

"""The files of simulated tasks, and the calls that list and copy them. `World.probes.files` has them."""

import hashlib
import json
import posixpath
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from skep.model.databases.databases import is_within
from skep.model.docker.engine import Container, Volume, VolumeUse
from skep.model.docker.images import unaliased
from skep.model.errors import NotFoundError, RejectedError, UnavailableError
from skep.model.unsaved import SQLITE_COMPANIONS, FillPart, FillSize, LeftOut, ListedFile, Listing
from skep.model.volumes.owners import ImageFile, VolumeOwners
from skep.planner.unsaved.merging import Merge, MergeEntry, kind_of_file
from tests.fakes.engine_calls import Calls
from tests.fakes.kernel import Kernel
from tests.fakes.tasks import HISTORY, SimService, SimTask, slot_of

if TYPE_CHECKING:
    from tests.fakes.host import Host

COPY_S = 5.0
"""The time for each file of a fill."""


@dataclass
class TaskContainer:
    """The container of a task. `written` has the content and the time of each file outside its named volumes."""

    id: str
    host: "Host"
    service: SimService
    task: SimTask
    started_s: float
    name: str
    written: dict[str, tuple[str, float]] = field(default_factory=dict)
    is_removed: bool = False

    @property
    def runs(self) -> bool:
        return not self.task.over and self.task.desired != "remove"

    @property
    def exists(self) -> bool:
        """Swarm deletes it by its name, with its task."""
        slot = [task for task in self.service.tasks if slot_of(self.service, task) == slot_of(self.service, self.task)]
        has_task = self.task.desired != "remove" and any(task is self.task for task in slot[-HISTORY:])
        return not self.is_removed and (has_task or not self.name.endswith(self.task.id))

    @property
    def mounts(self) -> dict[str, str]:
        """The sources of its spec's mounts, by their targets."""
        mounts = json.loads(self.task.made_of)["ContainerSpec"].get("Mounts") or ()
        return {mount["Target"]: mount.get("Source", "") for mount in mounts}

    @property
    def image(self) -> str:
        return unaliased(self.task.image).partition("@")[0]


class TaskFiles:
    """The files of all tasks' containers.

    `image_volumes` has the paths of each image's `VOLUME`s, and whether its containers have written there.
    `image_databases` has the SQLite files that each image's containers write beside the code, unless they have a mount
    at /database. `broken` has the names of the hosts whose engines list no files, and `unlisted` the IDs of
    the containers whose changes time out.
    `refused` has the names of the files that no engine unpacks, and `file_bytes` is the size of each file.
    A trial copy takes `trial_s` for each.
    `trials` has the hosts and volumes of the trial copies that exist, and `writes_s` the times at which copies began.
    `image_users` and `image_files` have the `USER` and the files of images by their IDs, and `owners` goes by volume.
    """

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self.image_volumes: dict[str, dict[str, bool]] = {}
        self.image_databases: dict[str, list[str]] = {}
        self.image_users: dict[str, str] = {}
        self.image_files: dict[str, dict[str, ImageFile]] = {}
        self.owners: dict[str, VolumeOwners] = {}
        self.broken: set[str] = set()
        self.unlisted: set[str] = set()
        self.refused: set[str] = set()
        self.file_bytes = 1
        self.trial_s = 0.5
        self.trials: set[tuple[str, str]] = set()
        self.writes_s: list[float] = []
        self.containers: dict[str, TaskContainer] = {}
        self._volumes: dict[tuple[str, str], tuple[Volume, dict[str, str]]] = {}

    def start(self, host: "Host", service: SimService, task: SimTask) -> None:
        name = f"{service.name}.{task.slot or task.node_id}.{task.id}"
        id = task.container_id
        self.containers[id] = TaskContainer(id, host, service, task, self._kernel.clock.wall_s(), name)

    def running(self, service: str) -> list[TaskContainer]:
        return [
            container for container in self.containers.values() if container.service.name == service and container.runs
        ]

    def volume(self, host: "Host", name: str) -> dict[str, str]:
        """The contents of a volume's files, by their relative paths."""
        if name not in host.volumes:
            return {}
        if self._volumes.get((host.name, name), (None,))[0] is not host.volumes[name]:
            self._volumes[host.name, name] = host.volumes[name], {}
        return self._volumes[host.name, name][1]

    def write(self, container: TaskContainer, path: str, content: str) -> None:
        if target := self._named_target(container, path):
            self.volume(container.host, container.mounts[target])[posixpath.relpath(path, target)] = content
        else:
            container.written[path] = content, self._kernel.clock.wall_s()

    def seen_by(self, container: TaskContainer) -> dict[str, str]:
        """The contents of all files that the container sees, by their paths."""
        seen = {path: content for path, (content, _) in self.own(container).items()}
        for target, source in container.mounts.items():
            seen |= {f"{target}/{path}": content for path, content in self.volume(container.host, source).items()}
        return seen

    def own(self, container: TaskContainer) -> dict[str, tuple[str, float]]:
        """The files in its layer and its anonymous volumes."""
        databases = [] if "/database" in container.mounts else self.image_databases.get(container.image, [])
        declared = [f"{path}/file" for path, is_written in self._declared(container).items() if is_written]
        usual = (path for path in (*databases, *declared) if not self._named_target(container, path))
        return dict.fromkeys(usual, (container.id, container.started_s)) | container.written

    def matters(self, id: str) -> bool:
        """Whether a test cares about the container's files. The others are known only as tasks."""
        container = self.containers.get(id)
        return bool(
            container and (container.written or container.image in (*self.image_volumes, *self.image_databases))
        )

    def find(self, host: "Host", id: str) -> TaskContainer | None:
        container = self.containers[id] if self.matters(id) else None
        return container if container and container.host is host and container.exists else None

    def shown(self, container: TaskContainer) -> Container:
        anonymous = (
            VolumeUse(hashlib.sha256(f"{container.id}{path}".encode()).hexdigest(), path)
            for path in self._declared(container)
        )
        named = (VolumeUse(source, target) for target, source in container.mounts.items() if source)
        state = "running" if container.runs else "exited"
        shown = (container.id, container.name, container.image, state, {}, container.started_s)
        return Container(*shown, volumes=(*anonymous, *named), started_s=container.started_s, oom_killed=False)

    def listed(self, container: TaskContainer, path: str, skipped: Collection[str] = ()) -> Iterator[ListedFile]:
        for own, (_, time_s) in sorted(self.own(container).items()):
            if is_within(own, posixpath.normpath(path)) and not any(is_within(own, other) for other in skipped):
                yield ListedFile(own, 1, time_s, own.endswith((".db", ".sqlite3")))

    def changes(self, container: TaskContainer) -> dict[str, bool]:
        """The image has the folder /app, and no other."""
        paths = [
            path for path in self.own(container) if not any(is_within(path, top) for top in self._declared(container))
        ]
        folders = {"/".join(path.split("/")[:end]) for path in paths for end in range(2, path.count("/") + 2)}
        return {path: path != "/app" for path in sorted(folders)}

    def _declared(self, container: TaskContainer) -> dict[str, bool]:
        """Only a mount at the very path replaces a `VOLUME`."""
        declared = self.image_volumes.get(container.image, {})
        return {path: is_written for path, is_written in declared.items() if not container.mounts.get(path)}

    def _named_target(self, container: TaskContainer, path: str) -> str:
        around = (target for target in (*container.mounts, *self._declared(container)) if is_within(path, target))
        target = max(around, key=len, default="")
        return target if container.mounts.get(target) else ""


class FakeContainerFiles(Calls):
    """Implements ports.ContainerFileAccess."""

    @property
    def _files(self) -> TaskFiles:
        return self._kernel.probes.files

    async def _opened(self, id: str) -> TaskContainer:
        host = await self._reach()
        if host.name in self._files.broken:
            raise RejectedError("the storage driver has failed")
        if container := self._files.find(host, id):
            return container
        raise NotFoundError(f"No such container: {id}")

    async def changes(self, container: str) -> Mapping[str, bool]:
        if container in self._files.unlisted:
            raise UnavailableError("no response in time")
        return self._files.changes(await self._opened(container))

    async def listing(self, container: str, path: str, skipped: Collection[str] = ()) -> Listing:
        return Listing(tuple(self._files.listed(await self._opened(container), path, skipped)))

    async def is_empty(self, volume: str) -> bool:
        host = await self._reach()
        content = self._kernel.restic.content(host, volume) if self._kernel.restic else None
        return not (self._files.volume(host, volume) or (content and content.rows))

    async def owners(self, volume: str, subpath: str = "") -> VolumeOwners:
        host = await self._reach()
        if host.name in self._files.broken:
            raise RejectedError("the storage driver has failed")
        return self._files.owners.get(volume, VolumeOwners()) if volume in host.volumes else VolumeOwners()

    async def image_files(self, image: str, paths: Collection[str]) -> Mapping[str, ImageFile]:
        await self._reach()
        return {path: file for path, file in self._files.image_files.get(image, {}).items() if path in paths}

    async def measure(self, parts: Sequence[tuple[Any, FillPart]], limit_bytes: int) -> FillSize:
        files, _ = await self._merged(parts)
        return sum((FillSize().with_file(self._files.file_bytes) for _ in files), FillSize())

    async def trial(self, volume: str, parts: Sequence[tuple[Any, FillPart]]) -> None:
        await self._act("create container", lambda host: self._files.trials.add((host.name, volume)))
        await self._unpack(parts, lambda host: {}, self._files.trial_s)

    async def discard_trial(self, volume: str) -> None:
        await self._act("remove container", lambda host: self._files.trials.discard((host.name, volume)))

    async def fill(
        self, volume: str, labels: Mapping[str, str], parts: Sequence[tuple[Any, FillPart]]
    ) -> Sequence[LeftOut]:
        made = Volume(volume, dict(labels), self._kernel.clock.wall_s())
        await self._act("create volume", lambda host: host.volumes.setdefault(volume, made))
        if any(self._files.containers[part.container].runs for _, part in parts):
            raise UnavailableError("the test has caught a copy from a running container")
        return await self._unpack(parts, lambda host: self._files.volume(host, volume), COPY_S)

    async def _unpack(
        self, parts: Sequence[tuple[Any, FillPart]], volume_on: Callable[["Host"], dict[str, str]], file_s: float
    ) -> list[LeftOut]:
        self._files.writes_s.append(self._kernel.clock.monotonic_s())
        files, left_out = await self._merged(parts)
        for name, content in files.items():
            is_refused = name in self._files.refused
            await self._kernel.clock.sleep(file_s)
            if is_refused:
                raise RejectedError(f"could not unpack {name}")
            volume_on(await self._reach())[name] = content
        return left_out

    async def _merged(self, parts: Sequence[tuple[Any, FillPart]]) -> tuple[dict[str, str], list[LeftOut]]:
        """The contents of the files that a volume gets, by their names, and the files that it does not get."""
        merge, taken, left_out = Merge(), {}, []
        for engine, part in parts:
            files = dict(self._of_part(await engine.container_files._opened(part.container), part))
            if not files:
                raise NotFoundError(f"could not find the file {part.path}")
            for name, content in files.items():
                merge.add(name, MergeEntry(kind_of_file(name, b""), content.encode()))
            taken |= {name: content for name, content in files.items() if merge.has_taken(name)}
            folder = posixpath.dirname(part.path) if part.is_database else part.path
            left_out += (LeftOut(part.container, f"{folder}/{name}") for name in merge.end_part())
        return taken, left_out

    def _of_part(self, source: TaskContainer, part: FillPart) -> Iterator[tuple[str, str]]:
        folder = posixpath.dirname(part.path) if part.is_database else part.path
        for ending in ("", *SQLITE_COMPANIONS) if part.is_database else ("",):
            for file in self._files.listed(source, part.path + ending, part.skipped):
                yield posixpath.relpath(file.path, folder), self._files.own(source)[file.path][0]

    async def discard(self, volume: str) -> None:
        await self._act("remove volume", lambda host: host.volumes.pop(volume, None))

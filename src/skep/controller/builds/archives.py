"""Moves a build between a node's engine and a backup repository.

No job gets Docker's socket, so the files of `docker save` pass through a scratch volume. The leader streams them in or
out through a container that never starts, and a restic job saves or fetches the volume. `restic backup --stdin` would
need no volume, but accepts a truncated stream.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from random import Random

from skep.controller.builds.copies import EngineOf
from skep.controller.builds.streams import load_checked
from skep.controller.runs.helper_image import HelperImage
from skep.controller.runs.jobs import Jobs
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.model.app_jobs import SCRATCH_PREFIX
from skep.model.builds.builds import readable
from skep.model.builds.saved_builds import SavedBuild, SavedRelease
from skep.model.docker.engine import Node
from skep.model.errors import ConflictError, NotFoundError, NotReadyError, RejectedError, SkepError, UnavailableError
from skep.model.formats.sizes import size_text
from skep.model.json import JsonObject
from skep.model.restic import restic
from skep.model.restic.restic import Cause, JobFailure, Listing, Order, Outcome
from skep.piping import pipe
from skep.planner.volume_backups.saved_builds import layers_digest
from skep.ports import Clock, Engine

LABEL = "skep.build-scratch"
"""The label of the scratch volumes and their containers. Its value is the controller's name."""

SEAL_FRESH_S = 5.0
"""How long the listing of a seal counts as current."""

LIST_S = 300.0
COPY_S = 6 * 3600.0
"""The time limit of a job that saves, fetches or reads an image."""

SPACE_FACTOR = 3
"""The free space that a save needs, in sizes of the image: for Docker's temporary copy, the volume, and a reserve."""

REMOVAL_TRIES = 15
"""Swarm removes a job's container, which holds the volume, some seconds after its service."""

_PATH = "/scratch"


class ArchiveError(RejectedError):
    """A restic job for a build has failed."""

    def __init__(self, failure: JobFailure) -> None:
        super().__init__(failure.message)
        self.failure = failure


def failure_of(error: SkepError) -> JobFailure:
    """An error of `BuildArchives`, with its cause."""
    return error.failure if isinstance(error, ArchiveError) else JobFailure(Cause.OTHER, str(error))


@dataclass(frozen=True, slots=True)
class _SealListing:
    """The listing with which a seal has ended, at the monotonic `time_s`.

    subject: its cluster, repository and stack.
    node_id: set if it holds only for this node, because the repository is a folder.
    """

    listing: Listing
    subject: tuple[str, str, str]
    node_id: str | None
    time_s: float


class BuildArchives:
    """Lists, saves, loads and reads builds. It stores nothing, so each call can be repeated. All raise SkepError."""

    def __init__(
        self, jobs: Jobs, restic_jobs: ResticJobs, image: HelperImage, engine_of: EngineOf, clock: Clock, rng: Random
    ) -> None:
        self._jobs = jobs
        self._restic_jobs = restic_jobs
        self._image = image
        self._engine_of = engine_of
        self._clock = clock
        self._rng = rng
        self._in_use: set[str] = set()
        self._sealed: _SealListing | None = None
        restic_jobs.listeners.append(self._note_outcome)

    async def _note_outcome(self, repository: restic.Repository, order: Order, state: restic.JobState) -> None:
        """Keep the listing of a seal, until any other job may have changed a repository."""
        self._sealed = None
        if isinstance(order.action, restic.Seal) and state.listing and not state.listing.unread:
            subject = (order.cluster, order.repository, order.action.backup.stack)
            only_node = order.node if repository.folder else None
            self._sealed = _SealListing(state.listing, subject, only_node, self._clock.monotonic_s())

    async def listing(self, cluster: str, node: Node, repository: str, stack: str) -> Listing:
        """List a stack's sets and builds. Right after a backup, the listing of its seal serves once instead."""
        sealed, self._sealed = self._sealed, None
        is_fresh = sealed is not None and self._clock.monotonic_s() - sealed.time_s < SEAL_FRESH_S
        if sealed and is_fresh and sealed.subject == (cluster, repository, stack) and sealed.node_id in (None, node.id):
            return sealed.listing
        outcome = await self._run(cluster, node, repository, restic.ListSets(stack), LIST_S)
        assert isinstance(outcome, Listing)
        return outcome

    async def save(self, cluster: str, node: Node, repository: str, stack: str, builds: Sequence[str]) -> SavedBuild:
        """Save the first of the builds. The others come along if they are names of the same image."""
        engine = await self._engine_of(cluster, node)
        image = await engine.image(builds[0])
        held = next((held for held in await engine.images() if image and held.id == image.id), None)
        if image is None or held is None:
            raise UnavailableError(f"node {node.name} does not have {readable(builds[0])} any more")
        await self._require_space(cluster, node, SPACE_FACTOR * held.size_bytes)
        ids = await engine.image_ids()
        names = (builds[0], *(build for build in builds[1:] if ids.get(build) == image.id))
        build = SavedBuild(stack, names, node.architecture, layers_digest(image.layers))
        async with self._scratch(cluster, engine) as scratch:
            await pipe(engine.save_images(names), partial(engine.put_files, scratch, _PATH))
            outcome = await self._run(cluster, node, repository, restic.SaveBuild(scratch, build), COPY_S, stack)
        assert isinstance(outcome, SavedBuild)
        return outcome

    async def save_release(self, cluster: str, node: Node, repository: str, release: SavedRelease) -> None:
        """Save a release, and see it listed."""
        await self._run(cluster, node, repository, restic.SaveRelease(release), LIST_S, release.stack)

    async def load(self, cluster: str, node: Node, repository: str, saved: SavedBuild) -> None:
        """Give the node the image of a snapshot, and check its layers."""
        engine = await self._engine_of(cluster, node)
        async with self._scratch(cluster, engine) as scratch:
            await self._run(cluster, node, repository, restic.FetchBuild(scratch, saved), COPY_S)
            await load_checked(engine.get_files(scratch, f"{_PATH}/."), engine, saved.images, saved.layers)

    async def read(self, cluster: str, node: Node, repository: str, saved: SavedBuild) -> None:
        """Read and verify every byte of a snapshot."""
        await self._run(cluster, node, repository, restic.Read(saved.id), COPY_S)

    async def _run(
        self, cluster: str, node: Node, repository: str, action: restic.Action, limit_s: float, saves_for: str = ""
    ) -> Outcome:
        """Run a job. Those that write for the stack `saves_for` never overlap."""
        lane = f"builds of {saves_for}" if saves_for else ""
        order = Order(f"skep-{self._new_name()}", cluster, node.id, repository, action, lane)
        outcome = await self._restic_jobs.run(order, limit_s)
        if isinstance(outcome, JobFailure):
            raise ArchiveError(outcome)
        return outcome

    def _new_name(self) -> str:
        return f"build-{self._rng.getrandbits(48):012x}"

    async def _require_space(self, cluster: str, node: Node, needed_bytes: int) -> None:
        """Raise unless the node's disk has room. A full disk would harm the live data on it."""
        space = await self._restic_jobs.measure(cluster, node.id, restic.CACHE_VOLUME, is_expected=True)
        if isinstance(space, JobFailure):
            raise ArchiveError(space)
        if space.free_bytes < needed_bytes:
            free = size_text(space.free_bytes)
            raise RejectedError(f"node {node.name} has {free} free, and the copy needs {size_text(needed_bytes)}")

    # --- Scratch volumes

    @asynccontextmanager
    async def _scratch(self, cluster: str, engine: Engine) -> AsyncIterator[str]:
        """An empty volume, and a container of the same name that mounts it. `sweep` removes both afterwards."""
        name = SCRATCH_PREFIX + self._new_name()
        async with self._jobs.manager(cluster) as manager:
            image = await self._image.reference(cluster, manager)
        labels = {LABEL: self._jobs.controller}
        options: JsonObject = {"NoCopy": True, "Labels": labels}
        mount: JsonObject = {"Type": "volume", "Source": name, "Target": _PATH, "VolumeOptions": options}
        body: JsonObject = {"Image": image, "Cmd": ["version"], "Labels": labels, "HostConfig": {"Mounts": [mount]}}
        self._in_use.add(name)
        try:
            try:
                await engine.create_container(name, body)
            except NotFoundError:
                await engine.fetch_image(image)
                await engine.create_container(name, body)
            yield name
        finally:
            self._in_use.remove(name)

    async def sweep(self, cluster: str, nodes: Sequence[Node]) -> None:
        """Remove the scratch volumes that are not in use, also a former leader's. A later sweep repeats a failure."""
        for node in nodes:
            with suppress(UnavailableError, NotReadyError, RejectedError, ConflictError):
                engine = await self._engine_of(cluster, node)
                for volume in await engine.volumes({LABEL: self._jobs.controller}):
                    if volume.name.startswith(SCRATCH_PREFIX) and volume.name not in self._in_use:
                        await self._remove(engine, volume.name)

    async def _remove(self, engine: Engine, name: str) -> None:
        await engine.remove_container(name)
        for _ in range(REMOVAL_TRIES):
            with suppress(ConflictError):
                await engine.remove_volume(name)
                return
            await self._clock.sleep(1.0)

"""Keeps the bulk of skep's key-value store in Swarm configs, and compacts them in the background, like an LSM tree.

A *run* is a batch of changes. It is encrypted and split into *segments*, each an immutable config. Its *weight* is its
size before compression. A *commit*, in `swarm.py`, replaces the list of runs with one compare-and-set. A merged run
counts only once a commit lists it, so an interrupted merge leaves only unused segments behind.
"""

import asyncio
import secrets
from base64 import b64decode
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from skep.model.errors import ConflictError, NotFoundError, SkepError
from skep.model.json import JsonObject
from skep.model.stacks.stack_objects import ClusterObject
from skep.ports import Engine, Versioned
from skep.store.memory import Mirror
from skep.store.swarm_format import Cipher, Entries, Run, segments_of, weight
from skep.store.swarm_managers import Managers
from skep.system.logs import log

STORE_LABEL = "skep.store"
"""On every config of a store. Its value is the controller name."""

MERGE_RUNS = 4
MERGE_WEIGHT = 256 * 1024
"""A merge needs this many runs, or this weight."""

SCAN_COMMITS = 1000
"""Commits between two searches for segments that other writers have left. A new writer searches at once."""

RETRY_S = 5.0


class Segments:
    """Reads and writes runs. The names of their configs start with `prefix`."""

    def __init__(self, managers: Managers, cipher: Cipher, controller: str, prefix: str) -> None:
        self._managers = managers
        self._cipher = cipher
        self._controller = controller
        self._prefix = prefix

    async def write(self, entries: Entries, until: int) -> Run:
        """Store the changes up to the commit with the sequence number `until` as a new run."""
        ids = []
        for content in await self._cipher.seal_run(entries):
            ids.append(await self._managers.write(partial(self._create, content)))
        return Run(tuple(ids), until, weight(entries))

    async def read(self, run: Run) -> Entries:
        """The changes in a run. Raises NotFoundError if a segment is gone."""
        return self._cipher.open_run([await self._managers.read(partial(_content, id)) for id in run.segments])

    async def existing(self) -> set[str]:
        """The IDs of all segments. This can be slow, because Docker lists configs with their content."""
        configs = await self._managers.preferred.cluster_objects("config")
        ours = [config for config in configs if config.labels.get(STORE_LABEL) == self._controller]
        return {config.id for config in ours if config.name.startswith(self._prefix)}

    async def remove(self, id: str) -> None:
        await self._managers.write(lambda engine: engine.remove_data(ClusterObject("config", id, id, {})))

    async def _create(self, content: bytes, engine: Engine) -> str:
        body: JsonObject = {"Name": self._prefix + secrets.token_hex(8), "Labels": {STORE_LABEL: self._controller}}
        return await engine.create_data("config", body, content)


async def _content(id: str, engine: Engine) -> bytes:
    return b64decode(str((await engine.config(id)).spec.get("Data", "")))


@dataclass(frozen=True, slots=True)
class Proposal:
    """Background work that the next commit completes.

    `merged` takes the place of the runs `replaced`. `suspects` are the IDs of segments that may be unused. They are
    garbage unless that commit refers to them.
    """

    replaced: tuple[Run, ...] = ()
    merged: Run | None = None
    suspects: Collection[str] = ()

    def applied_to(self, runs: tuple[Run, ...]) -> tuple[Run, ...]:
        """The runs, with the merged one in the place of those that it replaces."""
        if self.merged is None:
            return runs
        first = runs.index(self.replaced[0])
        return (*runs[:first], self.merged, *runs[first + len(self.replaced) :])


class Compactor:
    """Merges runs and removes unused segments, one task at a time.

    Its work holds for one *series*: this server's successful commits, with no other commit in between.

    A segment is removed only if it existed before a commit began, and that commit has succeeded without it. No later
    commit can add it: a commit that was on its way has lost its compare-and-set, and `abandon` drops a pending merge
    when the series breaks.
    """

    def __init__(self, segments: Segments) -> None:
        self._segments = segments
        self._task: asyncio.Task[Proposal] | None = None
        self._commits_to_scan = 0
        self._is_damaged = False  # a needed segment is missing, so the next merge rewrites all runs from memory

    def proposal(self) -> Proposal:
        """The result of a finished task. Call it when a commit begins, and then either `committed` or `abandon`."""
        if self._task is None or not self._task.done():
            return Proposal()
        task = self._task
        self._task = None
        return task.result()

    def committed(self, runs: tuple[Run, ...], garbage: Collection[str], documents: Mirror) -> None:
        """Start the next task. `documents` is the content before the commit, and includes all changes in `runs`."""
        self._commits_to_scan -= 1
        if self._task is not None:
            return
        first = 0 if self._is_damaged else merge_start(runs)
        if self._commits_to_scan <= 0 or garbage or first < len(runs):
            everything = documents.list("") if runs and first == 0 else None
            self._task = asyncio.create_task(self._work(garbage, runs, first, everything), name="store upkeep")

    async def abandon(self) -> None:
        """End the series. The next one searches for the segments that this one leaves."""
        task = self._task
        self._task = None
        self._commits_to_scan = 0
        if task is not None:
            task.cancel()
            await asyncio.wait([task])

    async def _work(
        self, garbage: Collection[str], runs: tuple[Run, ...], first: int, everything: Sequence[Versioned] | None
    ) -> Proposal:
        """Remove the garbage, list the segments if that is due, and merge the runs from index `first` on."""
        try:
            for id in sorted(garbage):
                with suppress(ConflictError):  # a service refers to it
                    await self._segments.remove(id)
            suspects = await self._scan(runs) if self._commits_to_scan <= 0 else set()
            merged = await self._merge(runs[first:], everything) if runs[first:] else None
        except NotFoundError:
            self._is_damaged = True
        except SkepError as error:
            log.warning("cannot merge the store's segments", reason=str(error))
            await asyncio.sleep(RETRY_S)
        else:
            return Proposal(runs[first:], merged, suspects | segments_of(runs[first:]))
        self._commits_to_scan = 0
        return Proposal()

    async def _scan(self, runs: Sequence[Run]) -> set[str]:
        """The IDs of all existing segments. Notes whether one that `runs` need is missing."""
        existing = await self._segments.existing()
        self._commits_to_scan = SCAN_COMMITS
        self._is_damaged = self._is_damaged or not segments_of(runs) <= existing
        return existing

    async def _merge(self, runs: Sequence[Run], everything: Sequence[Versioned] | None) -> Run:
        """Write one run that replaces `runs`. `everything` has all documents if the oldest run is among them.

        The oldest run is written from memory. This drops the deletions, and replaces segments that were lost.
        """
        entries: dict[str, tuple[int, bytes] | int] = {}
        if everything is None:
            for run in runs:
                entries |= await self._segments.read(run)
            return await self._segments.write(entries, runs[-1].until)
        entries = {document.key: (document.version, document.value) for document in everything}
        merged = await self._segments.write(entries, runs[-1].until)
        self._is_damaged = False
        return merged


def merge_start(runs: Sequence[Run]) -> int:
    """The index from which the runs, oldest first, are to be merged, or `len(runs)` if no merge is due.

    A run joins a merge once the newer runs together have half of its weight.

    Weights therefore fall geometrically: the number of runs, and of rewrites of a change, is logarithmic.
    """
    newer = sum(run.weight for run in runs)
    for index, run in enumerate(runs[:-1]):
        is_worthwhile = len(runs) - index >= MERGE_RUNS or newer >= MERGE_WEIGHT
        newer -= run.weight
        if is_worthwhile and run.weight <= 2 * newer:
            return index
    return len(runs)

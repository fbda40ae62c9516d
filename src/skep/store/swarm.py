"""The driver for a store in a Swarm's own raft.

A label of the *head* config holds the manifest, and an update of that label by its version is the compare-and-set.
The manifest has the latest changes, and lists the segments with all older ones. The content of a config is immutable.

A write that has returned is on a majority of the managers. A raft leader that is cut off answers reads until it steps
down. A server that uses it can therefore see old data, but can neither write nor renew its lease.

`swarm_format.py` defines the manifest and its encryption, `swarm_segments.py` writes and merges the segments, and
`swarm_managers.py` finds a manager that responds.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from hashlib import sha256

from skep.model.errors import ConflictError, NotFoundError, RefusedError, UnavailableError
from skep.model.stacks.stack_objects import ClusterObject
from skep.ports import Engine, Versioned
from skep.store.memory import Mirror
from skep.store.replicated import Changes, Head, Update, decode_head, encode_head
from skep.store.swarm_format import Cipher, Entries, Manifest, Run, segments_of, weight
from skep.store.swarm_managers import Managers
from skep.store.swarm_segments import STORE_LABEL, Compactor, Segments

MANIFEST_LABEL = "skep.store.manifest"

RECENT_WEIGHT = 32 * 1024
"""More recent changes than this move to a segment. Every commit and every poll carries them."""

IDLE_WEIGHT = 2 * 1024
"""The same limit for a commit that only renews the lease."""

READS_MAX = 50
"""Attempts to load the segments of a manifest before a merge replaces them. Each attempt keeps its progress."""

_HEAD_CONTENT = b"The labels of this config hold the head of a skep store. Removing it deletes the store.\n"
_NAME_MAX = 32
"""A config's name has at most 64 characters."""


@dataclass(frozen=True, slots=True)
class Position:
    """One state of the store. `label` is unique to its commit, and empty for an unused store."""

    label: str = field(default="", repr=False)
    manifest: Manifest = field(default_factory=Manifest, repr=False)
    head: Head = field(default_factory=Head)


class SwarmDriver:
    """Reads and commits a ReplicatedStore in a Swarm's configs. Implements `StoreDriver`. The caller closes the
    engines.
    """

    batch_max = (1000, 512 * 1024)

    def __init__(self, managers: Sequence[Engine], name: str, key: bytes) -> None:
        """Set up the driver for the controller `name`. Does no I/O. Raises RefusedError for a key that is too short."""
        short = name if len(name) <= _NAME_MAX else f"{name[: _NAME_MAX - 9]}-{sha256(name.encode()).hexdigest()[:8]}"
        self._controller = name
        self._name = f"skep-store-{short}"
        self._cipher = Cipher(key, self._name)
        self._managers = Managers(managers)
        self._segments = Segments(self._managers, self._cipher, name, f"skep-segment-{short}-")
        self._compactor = Compactor(self._segments)
        self._written: str | None = None  # the label of this driver's last commit, if that has succeeded

    async def read(self, known: Position | None) -> Update[Position]:
        """Read the manifest, and load the changes since `known`. Starts over if a merge removes a segment meanwhile."""
        known = known or Position()
        loaded: dict[Run, Entries] = {}
        _, position = await self._current(known)
        for _ in range(READS_MAX):
            try:
                return await self._update(known, position, loaded)
            except NotFoundError as error:
                failed = position
                _, position = await self._current(position)
                if position.label == failed.label:
                    raise RefusedError(
                        f"a segment of the store in config {self._name} was removed: restore a backup ({error})"
                    ) from error
        raise UnavailableError("the store in the Swarm changes faster than it can be loaded")

    async def commit(self, known: Position, head: Head, changes: Changes, documents: Mirror) -> Position:
        """Write a new manifest, and before it a segment if the recent changes have grown too large.

        Reads the head first, because the response to an update lacks the new version.
        """
        config, current = await self._current(known)
        if current.label != known.label:
            raise ConflictError("another server has changed the store")
        before = known.manifest
        proposal = self._compactor.proposal()
        writers = before.next_writers(is_same=known.label == self._written)
        self._written = None
        older = proposal.applied_to(before.runs)
        runs = older
        recent = before.recent | {key: _entry(document, documents.get(key)) for key, document in changes.items()}
        if weight(recent) > (RECENT_WEIGHT if changes else IDLE_WEIGHT):
            runs = (*runs, await self._segments.write(recent, before.sequence + 1))
            recent = {}
        manifest = Manifest(encode_head(head), before.sequence + 1, writers, runs, recent)
        label = self._cipher.seal_manifest(manifest)
        await self._managers.write(partial(self._replace, config, label))
        self._written = label
        self._compactor.committed(older, set(proposal.suspects) - segments_of(runs), documents)
        return Position(label, manifest, head)

    async def close(self) -> None:
        await self._compactor.abandon()

    async def _replace(self, config: ClusterObject | None, label: str, engine: Engine) -> None:
        """Create the head config, or update its label. Raises ConflictError if the config has changed."""
        labels = {STORE_LABEL: self._controller, MANIFEST_LABEL: label}
        if config is None:
            await engine.create_data("config", {"Name": self._name, "Labels": labels}, _HEAD_CONTENT)
            return
        try:
            await engine.set_data_labels(config, labels)
        except NotFoundError as error:
            raise ConflictError(f"config {self._name} was removed") from error

    async def _current(self, known: Position) -> tuple[ClusterObject | None, Position]:
        """The head config and its state. Any state but this driver's last successful commit ends its merges."""
        try:
            config, position = await self._managers.read(partial(self._inspect, known), unanimous=True)
        except NotFoundError:
            config = None
            position = Position()
        if position.label != self._written:
            await self._compactor.abandon()
        return config, position

    async def _inspect(self, known: Position, engine: Engine) -> tuple[ClusterObject | None, Position]:
        config = await engine.config(self._name)
        label = config.labels.get(MANIFEST_LABEL, "")
        if label and label == known.label:
            return config, known
        manifest = self._cipher.open_manifest(label)
        if manifest.sequence <= known.manifest.sequence:
            # Either the Swarm was restored, or a deposed raft leader has responded. That one cannot write.
            await engine.set_data_labels(config, config.labels)
        return config, Position(label, manifest, decode_head(manifest.head))

    async def _update(self, known: Position, position: Position, loaded: dict[Run, Entries]) -> Update[Position]:
        """The changes from `known` to `position`. `loaded` keeps the runs of earlier attempts.

        Loads the newest runs first, since merges replace them soonest. The oldest run lacks the deletions.
        """
        old = known.manifest
        new = position.manifest
        if position.label and position.label == known.label:
            return Update(known, known.head, {})
        has_missed_deletions = bool(new.runs) and new.runs[0].until > old.sequence
        is_complete = not new.continues(old) or has_missed_deletions
        runs = [run for run in new.runs if is_complete or run.until > old.sequence]
        for run in reversed(runs):
            if run not in loaded:
                loaded[run] = await self._segments.read(run)
        oldest_first = [*(loaded[run] for run in runs), new.recent]
        entries = {key: entry for part in oldest_first for key, entry in part.items()}
        changes = {
            key: None if isinstance(entry, int) else Versioned(key, entry[1], entry[0])
            for key, entry in entries.items()
            if is_complete or entry != old.recent.get(key)
        }
        return Update(position, position.head, changes, is_complete)


def _entry(new: Versioned | None, old: Versioned | None) -> tuple[int, bytes] | int:
    """The entry for a change: the new version and value, or for a deletion the size of the old document."""
    if new:
        return new.version, new.value
    return len(old.value) if old else 0

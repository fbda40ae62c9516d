"""Decides which layers the copy of a build can leave out, from the record of the earlier copies to its node."""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from skep.model.builds.layers import Blob, CopiedBuild, CopiedBuilds
from skep.model.docker.images import repository

COPIES_OF_A_SERVICE = 2
"""A record keeps this many. After a rollback, the node may lose the newest one."""


@dataclass(frozen=True, slots=True)
class Base:
    """A build that a node has, and its blobs that the copy of another build can leave out."""

    build: str
    blobs: frozenset[Blob]

    @property
    def size_bytes(self) -> int:
        return sum(blob.size_bytes for blob in self.blobs)


def best_base(diff_ids: Sequence[str], record: CopiedBuilds, held: Collection[str]) -> Base | None:
    """The `held` build that saves the most bytes for an image with these layers. Of equal ones, it is the newest."""
    bases = (Base(build, _shared_blobs(diff_ids, copy)) for build, copy in _newest_first(record) if build in held)
    return max((base for base in bases if base.blobs), key=lambda base: base.size_bytes, default=None)


def _shared_blobs(diff_ids: Sequence[str], copy: CopiedBuild) -> frozenset[Blob]:
    """The blobs of the layers with which both images begin.

    An engine reuses a layer only on top of the same layers. So it needs the blob of one that comes again later.
    """
    common = []
    for diff_id, layer in zip(diff_ids, copy.layers, strict=False):
        if diff_id != layer.diff_id:
            break
        common.append(layer)
    later = diff_ids[len(common) :]
    return frozenset(layer.blob for layer in common if layer.diff_id not in later)


def pruned(record: CopiedBuilds, held: Collection[str]) -> CopiedBuilds:
    """The record with only the last copies of each service that the node still has."""
    counts: Counter[str] = Counter()
    kept = {}
    for build, copy in _newest_first(record):
        if build in held and counts[repository(build)] < COPIES_OF_A_SERVICE:
            counts[repository(build)] += 1
            kept[build] = copy
    return CopiedBuilds(kept)


def _newest_first(record: CopiedBuilds) -> list[tuple[str, CopiedBuild]]:
    return sorted(record.builds.items(), key=lambda item: -item[1].copied_s)

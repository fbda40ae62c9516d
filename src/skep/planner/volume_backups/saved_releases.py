"""Decides when a stack's release is recorded in its repository, which one a rebuild takes, and which are forgotten.

A *release* here is a `SavedRelease`: the records of the builds that a deploy or a rollback has left running.
"""

from collections.abc import Collection, Iterable, Iterator

from skep.model.builds.builds import commit_label, readable
from skep.model.builds.saved_builds import SavedRelease
from skep.model.builds.stack_records import NamedRecord
from skep.model.formats.durations import time_text
from skep.model.restic.restic import Listing


def releases_of(listing: Listing, cluster: str, stack: str) -> list[SavedRelease]:
    """The stack's releases, oldest first. Those of any Swarm with this name count."""
    return [release for release in listing.releases if (release.cluster, release.stack) == (cluster, stack)]


def last_release(listing: Listing, cluster: str, stack: str, at_s: float = 0.0) -> SavedRelease | None:
    """The stack's last release. Those after the wall time `at_s` do not count, unless it is 0."""
    newest_first = reversed(releases_of(listing, cluster, stack))
    return next((release for release in newest_first if not at_s or int(release.time_s) <= at_s), None)


def next_release(listing: Listing, cluster: str, stack: str, builds: tuple[NamedRecord, ...]) -> SavedRelease | None:
    """The release to save for these running builds. None if the last one has them, and is this Swarm's."""
    last = last_release(listing, cluster, stack)
    if last and (last.origin, last.builds) == (listing.origin, builds):
        return None
    return SavedRelease(stack, last.number + 1 if last else 1, builds)


def commits_of(builds: Iterable[NamedRecord]) -> dict[str, str]:
    """The label of each build's commit, by image."""
    return {build.image: commit_label(build.record.commit, dirty=build.record.dirty) for build in builds}


def surplus_releases(listing: Listing, cluster: str, stack: str, needed: Collection[str]) -> list[str]:
    """The IDs of this Swarm's releases that name a build which is not `needed`.

    The last record of each needed build stays, since a set names its builds without their records.
    """
    releases = releases_of(listing, cluster, stack)
    last_with = {image: release.id for release in releases for image in release.images if image in needed}
    own = (release for release in releases if release.origin == listing.origin)
    return [release.id for release in own if release.images.difference(needed) and release.id not in last_with.values()]


def release_lines(release: SavedRelease, repository: str) -> Iterator[str]:
    """Describe a release for the plan of a rebuild."""
    yield f"stack/{release.stack}: the release of {time_text(release.time_s)}, from repository {repository}"
    for image, commit in commits_of(release.builds).items():
        yield f"  {readable(image)}, from commit {commit}" if commit else f"  {readable(image)}"

"""Lists the images that stored objects need.

Objects of all clusters count: two clusters may share an engine, and `Images` are copied from the engine of skep's host.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from skep.controller.loop.observations import Observations
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import policy_of, rollback_target
from skep.model.builds.builds import is_build
from skep.model.builds.saved_builds import BuildBackupRecord
from skep.model.disks.cleaning import Keep, NeededImage
from skep.model.errors import RefusedError
from skep.model.spec import GroupSpec, Kind, StackSpec, WorkloadSpec
from skep.model.state import Record, Revision
from skep.planner.disks.images import images_in
from skep.store.documents import SpecDocument, is_readable, spec_of


class StoredNeeds:
    """Lists the images that specs and their revisions name, each with the reason to keep it.

    `helpers` are the images of skep's own jobs and machines.
    """

    def __init__(self, catalog: SpecCatalog, observations: Observations, helpers: Sequence[str]) -> None:
        self._catalog = catalog
        self._observations = observations
        self._helpers = [NeededImage(image, Keep.HELPER, "a helper of skep") for image in helpers if image]

    async def all(self) -> list[NeededImage]:
        """The needs of all objects. Raises RefusedError if a spec is unreadable, because it could need any image."""
        needs = list(self._helpers)
        for document in await self._documents():
            needs += _needs_of(document, await self._observations.record(document.key))
            needs += _needs_of_revisions(document, document.history)
        return [need for need in needs if need.image]

    async def when_tight(self, records: Mapping[str, BuildBackupRecord]) -> list[NeededImage]:
        """Like `all`, but a stack's revision needs no saved build, unless a rollback would return to it.

        `records` are those of one cluster, by stack.
        """
        needs = list(self._helpers)
        documents = await self._documents()
        saved = {build for document in documents for build in _saved_builds(document, records)}
        for document in documents:
            needs += _needs_of(document, await self._observations.record(document.key))
            needs += _needs_of_revisions(document, _nearest_revisions(document))
            for need in _needs_of_revisions(document, document.history):
                if need.image not in saved:
                    needs.append(replace(need, reason=Keep.UNSAVED) if is_build(need.image) else need)
        return [need for need in needs if need.image]

    async def _documents(self) -> Sequence[SpecDocument]:
        documents = await self._catalog.list()
        for document in documents:
            if document.fault:
                raise RefusedError(f"cannot tell which images {document.key} needs: {document.fault}")
        return documents


def _saved_builds(document: SpecDocument, records: Mapping[str, BuildBackupRecord]) -> Collection[str]:
    """The builds of a stack that were seen to be saved in the repository of its present policy, if that opens."""
    policy = policy_of(document)
    record = records.get(document.key.name)
    return record.recoverable if policy and record and policy.to == record.repository else ()


def _nearest_revisions(document: SpecDocument) -> Sequence[Revision]:
    """The revisions whose rollback must not depend on a repository. A stack speaks for its services."""
    if document.key.kind is not Kind.STACK:
        return () if document.owner else document.history
    try:
        return [rollback_target(document, None)]
    except RefusedError:
        return ()


def _needs_of(document: SpecDocument, record: Record) -> Iterator[NeededImage]:
    """The images of an object's present spec, and of its last good release."""
    name = f"{document.key.kind} {document.key.name}"
    reason, detail = _reason_to_keep(document, name)
    yield from (
        NeededImage(image, reason, detail) for image in (*_images(document.spec), record.image, record.image_id)
    )
    paused = (document.paused.begun, document.paused.settled) if document.paused else ()
    paused_images = [image for text in paused for image in _images(text)]
    for image in (record.settled_image, record.settled_image_id, *paused_images):
        yield NeededImage(image, Keep.REVISION, f"the last good release of {name}")


def _needs_of_revisions(document: SpecDocument, revisions: Sequence[Revision]) -> Iterator[NeededImage]:
    name = f"{document.key.kind} {document.key.name}"
    for revision in revisions:
        for image in _images_of_revision(revision):
            yield NeededImage(image, Keep.REVISION, f"revision {revision.generation} of {name}")


def _reason_to_keep(document: SpecDocument, name: str) -> tuple[Keep, str]:
    """The reason to keep the images of the present spec, and its text for users."""
    spec = spec_of(document.spec)
    if document.key.kind is Kind.GROUP:
        return Keep.LISTED, f"Images of {name}"
    if isinstance(spec, WorkloadSpec) and spec.schedule:
        return Keep.SCHEDULED, f"scheduled {name}"
    return (Keep.STOPPED, f"stopped {name}") if document.stopped else (Keep.WORKLOAD, name)


def _images_of_revision(revision: Revision) -> Iterator[str]:
    yield from _images(revision.spec)
    if deploy := revision.deploy:
        yield from (image for displaced in deploy.displaced for image in _images(displaced.workload))
        for pinned in (*deploy.images, *(displaced.image for displaced in deploy.displaced if displaced.image)):
            yield from (pinned.image, pinned.image_id)


def _images(text: bytes) -> Sequence[str]:
    """The images that a stored spec names. An unreadable revision has none, because no rollback can return to it."""
    spec = spec_of(text) if is_readable(text) else None
    if isinstance(spec, WorkloadSpec):
        return [spec.image, *(mount.source for mount in spec.mounts if mount.type == "image")]
    if isinstance(spec, StackSpec):
        return [image for service in spec.contents.services for image in images_in(service.body)]
    return spec.images if isinstance(spec, GroupSpec) else ()

"""Lists the images that stored objects need.

Objects of all clusters count: two clusters may share an engine, and `Images` are copied from the engine of skep's host.
"""

from collections.abc import Iterator, Sequence

from skep.controller.loop.observations import Observations
from skep.controller.repository.specs import SpecCatalog
from skep.model.cleaning import Keep, Need
from skep.model.errors import RefusedError
from skep.model.spec import GroupSpec, Kind, StackSpec, WorkloadSpec
from skep.model.state import Record, Revision
from skep.planner.disks.images import images_in
from skep.store.documents import SpecDocument, is_readable, spec_of


class StoredNeeds:
    """`helpers` are the images of skep's own jobs and machines."""

    def __init__(self, catalog: SpecCatalog, observations: Observations, helpers: Sequence[str]) -> None:
        self._catalog = catalog
        self._observations = observations
        self._helpers = [Need(image, Keep.HELPER, "a helper of skep") for image in helpers if image]

    async def all(self) -> list[Need]:
        """Raises RefusedError if a spec is unreadable, because it could need any image."""
        needs = list(self._helpers)
        for document in await self._catalog.list():
            if document.fault:
                raise RefusedError(f"cannot tell which images {document.key} needs: {document.fault}")
            needs += _needs_of(document, await self._observations.record(document.key))
        return [need for need in needs if need.image]


def _needs_of(document: SpecDocument, record: Record) -> Iterator[Need]:
    name = f"{document.key.kind} {document.key.name}"
    reason, detail = _present(document, name)
    yield from (Need(image, reason, detail) for image in (*_images(document.spec), record.image, record.image_id))
    paused = (document.paused.begun, document.paused.settled) if document.paused else ()
    for image in (record.settled_image, record.settled_image_id, *(one for text in paused for one in _images(text))):
        yield Need(image, Keep.REVISION, f"the last good release of {name}")
    for revision in document.history:
        for image in _images_of_revision(revision):
            yield Need(image, Keep.REVISION, f"revision {revision.generation} of {name}")


def _present(document: SpecDocument, name: str) -> tuple[Keep, str]:
    spec = spec_of(document.spec)
    if document.key.kind is Kind.GROUP:
        return Keep.LISTED, f"Images of {name}"
    if isinstance(spec, WorkloadSpec) and spec.schedule:
        return Keep.SCHEDULED, f"scheduled {name}"
    return (Keep.STOPPED, f"stopped {name}") if document.stopped else (Keep.WORKLOAD, name)


def _images_of_revision(revision: Revision) -> Iterator[str]:
    yield from _images(revision.spec)
    if deploy := revision.deploy:
        yield from (image for one in deploy.displaced for image in _images(one.workload))
        for pinned in (*deploy.images, *(one.image for one in deploy.displaced if one.image)):
            yield from (pinned.image, pinned.image_id)


def _images(text: bytes) -> Sequence[str]:
    """No rollback can return to an unreadable revision."""
    spec = spec_of(text) if is_readable(text) else None
    if isinstance(spec, WorkloadSpec):
        return [spec.image, *(one.source for one in spec.mounts if one.type == "image")]
    if isinstance(spec, StackSpec):
        return [image for service in spec.contents.services for image in images_in(service.body)]
    return spec.images if isinstance(spec, GroupSpec) else ()

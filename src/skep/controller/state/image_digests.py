"""Pins the image tag of a revision to a digest, and decides when to resolve it again (W40).

The pin is stored in the workload's record, so all replicas run one image even if the tag moves. The *settled*
image is that of the last completed rollout. `held` are the copies of an image that engines have locally.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import TypeVar

from skep.controller.state.revisions import is_automatic
from skep.model.builds.builds import is_build
from skep.model.docker.engine import Image, PinnedImage
from skep.model.docker.images import is_id, is_of_tag, registry_host, repository, same_image, unaliased
from skep.model.docker.lookups import OLDER_COPY, LookupFailure, RegistryError, Unresolved
from skep.model.errors import SkepError
from skep.model.state import Record
from skep.ports import Engine
from skep.store.documents import SpecDocument

T = TypeVar("T")

PLATFORMS_TIMEOUT_S = 5.0

FindAlias = Callable[[], Awaitable[str]]
"""Returns the alias under which all nodes hold a workload's image, or "" (group_images.py)."""


def pinned(record: Record, image: str) -> str:
    """The reference that the tag `image` is pinned to, or the tag until then."""
    return record.image if record.image and same_image(record.image_spec, image) else image


def is_awaited(document: SpecDocument, record: Record) -> bool:
    """Whether a request to resolve the tag again is pending. The request survives a crash."""
    return document.resolve > record.resolved


def is_due(document: SpecDocument, record: Record, image: str) -> bool:
    """Whether to resolve the tag now. A request to resolve it again waits while rollouts are paused."""
    return not same_image(record.image_spec, image) or (document.paused is None and is_awaited(document, record))


def was_provided(running: str, image: str) -> bool:
    """Whether the running reference came from the repository of `image` in a registry."""
    return "@" in running and repository(running) == repository(image)


async def answer_of(lookup: Awaitable[T]) -> T | RegistryError:
    """The result of a lookup, or the registry's failure. An engine's failure is raised."""
    try:
        return await lookup
    except RegistryError as error:
        return error


def unresolved(image: str, error: RegistryError | None, running: str, held: Sequence[Image]) -> Unresolved | None:
    """Describe a lookup that gave no digest. Without `error`, the tag is missing. None if the image is a local one."""
    provided = was_provided(running, image)
    is_built = any(copy.is_built for copy in held)
    is_local = not provided and (is_built or (held and error is None))
    if is_id(image) or is_build(image) or "@" in image or is_local:
        return None
    if error is None:
        message = f"{registry_host(image)} has no image {image}"
        return Unresolved(LookupFailure.MISSING, message, provided, bool(held), is_built)
    stays = provided and not is_built and is_of_tag(running, image)
    outcome = "the running build stays" if stays else OLDER_COPY
    return Unresolved(error.failure, f"{error}; {outcome}", provided, bool(held), is_built)


def pin(
    document: SpecDocument, record: Record, image: str, answer: str | RegistryError | None, held: Sequence[Image]
) -> Record:
    """Return the record with the tag `image` pinned.

    `answer` is the reference from a registry or the engines, or the failure of the lookup. Without a digest, containers
    use the tag itself. When resolved again, a rebuilt local image is pinned by its ID if all copies in `held` agree.
    Otherwise the pin stays. A build's name is never pinned: its ID differs between the image stores.
    """
    if is_build(image):
        return replace(record, image_spec=image, image=image, image_id="", resolved=document.resolve, unresolved=None)
    ids = {copy.id for copy in held}
    id = ids.pop() if len(ids) == 1 else ""
    failure = None if isinstance(answer, str) else unresolved(image, answer, record.image, held)
    done = replace(record, image_spec=image, resolved=document.resolve, unresolved=failure)
    if isinstance(answer, str) and "@" in answer:
        return _with_digest(done, answer)
    if not same_image(record.image_spec, image):
        return replace(done, image=image, image_id=id)
    has_no_new_copy = id in ("", record.image_id, record.image.partition("@")[2])
    if has_no_new_copy or (failure and failure.needs_registry):
        return done
    name = image_held(image, held)
    return _with_digest(done, name) if "@" in name else replace(done, image=id, image_id=id)


def _with_digest(record: Record, reference: str) -> Record:
    """Pin a reference with a digest. The same image keeps its spelling, because another one would replace the
    containers.
    """
    return replace(record, image=record.image if same_image(record.image, reference) else reference, image_id="")


async def pin_on_swarm(
    document: SpecDocument, record: Record, image: str, manager: Engine | None, find_alias: FindAlias
) -> Record:
    """Pin the image through a manager, if one is reachable. It checks the registry and its local images.

    No registry is asked about an image that this host has copied to all nodes, unless one has provided it before. While
    paused, the image stays that of the update that the Swarm is finishing (W49).
    """
    is_finishing = document.paused is not None and record.begun != record.settled
    if not is_finishing or is_automatic(document) or not same_image(record.image_spec, image):
        record = pin_settled(document, record, image) or record
    if manager is None or not is_due(document, record, image):
        return record
    if is_build(image):
        return replace(pin(document, record, image, None, ()), platforms=())
    held = await manager.image(image)
    alias = "" if "@" in pinned(record, image) else await find_alias()
    answer: str | RegistryError | None = image
    if not alias:
        answer = await answer_of(manager.resolve_digest(image, insist=was_provided(record.image, image)))
    done = pin(document, record, image, answer, [held] if held else [])
    is_new = not same_image(record.image_spec, image)
    if (is_new and alias) or (not alias and unaliased(done.image) != done.image):
        done = replace(done, image=alias or image)
    if done.image == record.image:
        return done
    # Do not wait again for a registry that did not respond.
    is_known = isinstance(answer, str) or (held and (answer is None or held.is_built or is_id(done.image)))
    platforms = await _platforms(manager, done.image) if is_known else ()
    return replace(done, platforms=platforms)


async def confirmed(engine: Engine, image: str, held: Image) -> Image:
    """Return an engine's copy of an image. An unconfirmed digest counts only if the image's registry knows it."""
    digest = "" if "@" in image else _digest_of(image, held.unconfirmed)
    answer = await answer_of(engine.pin_image(f"{image}@{digest}")) if digest else None
    return Image(held.id, held.unconfirmed) if isinstance(answer, PinnedImage) else held


async def _platforms(manager: Engine, image: str) -> tuple[str, ...]:
    try:
        async with asyncio.timeout(PLATFORMS_TIMEOUT_S):
            return tuple(await manager.platforms(image))
    except (SkepError, TimeoutError):
        return ()  # unknown, so no node is ruled out


def goes_back(document: SpecDocument) -> bool:
    """Whether the workload follows an earlier template, which must keep its pinned image (W40)."""
    return document.paused is not None or is_automatic(document)


def pin_settled(document: SpecDocument, record: Record, image: str) -> Record | None:
    """Return the record with the settled image pinned again, or None if the workload does not return to it.

    If the tag was resolved for the paused template, it is resolved again on resume.
    """
    if not goes_back(document) or not same_image(record.settled_image_spec, image):
        return None
    before = settled_image(record)
    is_left = document.paused is not None and same_image(record.image_spec, image) and record.image != before
    return replace(
        record,
        image=before,
        image_spec=image,
        image_id=record.settled_image_id,
        resolved=0 if is_left else record.resolved,
        platforms=record.settled_platforms,
    )


def pin_restored(document: SpecDocument, record: Record) -> Record:
    """Pin the image that a stack's rollback asks for, instead of resolving the tag again.

    An image without a digest is named by its ID if its tag has moved.
    """
    wanted = document.owner.image if document.owner else None
    if wanted is None or document.paused or not is_awaited(document, record):
        return record
    image = wanted.image
    if "@" not in image and wanted.image_id and same_image(record.image_spec, wanted.image_spec):
        image = record.image if record.image_id == wanted.image_id else wanted.image_id
    return replace(
        record,
        image=image,
        image_spec=wanted.image_spec,
        image_id=wanted.image_id,
        platforms=wanted.platforms,
        resolved=document.resolve,
    )


def settled_image(record: Record) -> str:
    """Return the settled image. An image without a digest is named by its ID if its tag has moved."""
    is_moved = has_tag_moved(record) and same_image(record.settled_image, record.settled_image_spec)
    return record.settled_image_id if is_moved and record.settled_image_id else record.settled_image


def has_tag_moved(record: Record) -> bool:
    """Whether the settled tag has since been resolved to another image."""
    return record.image != record.settled_image and same_image(record.image_spec, record.settled_image_spec)


def image_held(image: str, held: Sequence[Image]) -> str:
    """Derive a reference for all engines from their local images. Returns "" if a registry must decide.

    The result is `name:tag@sha256:…` if all copies agree. A built or loaded image has no digest, and keeps its tag.
    """
    if "@" in image:
        return image
    digests = {_digest_of(image, copy.digests) for copy in held}
    if "" in digests:
        return image
    return f"{image}@{digests.pop()}" if len(digests) == 1 else ""


def _digest_of(image: str, digests: Sequence[str]) -> str:
    """The digest in the image's own repository, or ""."""
    return next((digest.partition("@")[2] for digest in digests if repository(digest) == repository(image)), "")

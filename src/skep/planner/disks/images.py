"""Decides whether an image may leave a node: only if nothing needs it, and its registry can provide it again.

A build has no registry, and leaves once nothing needs it. The caller counts the recent ones as needed.

A `NeededImage` is a reason to keep an image. `decide` does no I/O: it returns a `Lookup`, and the caller asks the
registry and calls again with the answer.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model.builds.builds import is_build, readable
from skep.model.disks.cleaning import HeldImage, ImageView, Keep, NeededImage, NodeCleaningView
from skep.model.docker.engine import Container, Service
from skep.model.docker.images import build_of, is_id, normal, repository, unaliased
from skep.model.docker.lookups import RegistryError
from skep.model.json import JsonObject, list_at, object_at, value_at

Answers = Mapping[str, str | RegistryError]
"""The digest that the registry has for each reference. It is empty if the registry has no such image."""

_SHORT_ID = re.compile(r"(?:sha256:)?([0-9a-f]{4,64})")


@dataclass(frozen=True, slots=True)
class Lookup:
    """A request to the caller: ask the registry about this reference, and decide again."""

    reference: str


# --- Needs


def images_in(service: JsonObject) -> Iterator[str]:
    """The image of a service's spec, and the images that it mounts."""
    container = object_at(service, "TaskTemplate", "ContainerSpec")
    mounted = (
        value_at(mount, "Source") for mount in list_at(container, "Mounts") if value_at(mount, "Type") == "image"
    )
    return (str(image) for image in (container.get("Image"), *mounted) if image)


def service_needs(services: Iterable[Service]) -> Iterator[NeededImage]:
    """The images that services need, in their current and previous specs.

    Any service can get a task on any node, and Docker can roll it back.
    """
    for service in services:
        yield from (NeededImage(image, Keep.SERVICE, f"service {service.name}") for image in images_in(service.spec))
        for image in images_in(service.previous_spec or {}):
            yield NeededImage(image, Keep.SERVICE, f"the previous version of service {service.name}")


def container_needs(containers: Iterable[Container]) -> Iterator[NeededImage]:
    """The images that containers need, which they hold in every state. Running ones come first."""
    for container in sorted(containers, key=lambda container: container.state != "running"):
        state = "" if container.state == "running" else f" ({container.state})"
        yield NeededImage(container.image_id or container.image, Keep.IN_USE, f"container {container.name}{state}")


def by_reason(needs: Iterable[NeededImage]) -> list[NeededImage]:
    """One need for each reference, the most telling first."""
    order = list(Keep)
    first: dict[str, NeededImage] = {}
    for need in sorted(needs, key=lambda need: order.index(need.reason)):
        first.setdefault(need.image, need)
    return list(first.values())


# --- One image


def decide(image: HeldImage, needs: Sequence[NeededImage], answers: Answers) -> NeededImage | Lookup | None:
    """The reason to keep the image, or the next question for a registry. None if the image may be removed."""
    if need := next((need for need in needs if _is_named(image, need.image)), None):
        return need
    if not any(map(is_build, image.tags)):
        return _unless_provided(image, needs, answers)
    rest = _without_builds(image)
    return _unless_provided(rest, needs, answers) if rest.tags or rest.digests else None


def _unless_provided(image: HeldImage, needs: Sequence[NeededImage], answers: Answers) -> NeededImage | Lookup | None:
    """Keep the image, unless registries can provide it under all its names, and no needed tag resolves to it."""
    repositories = dict.fromkeys(map(repository, (*image.tags, *image.digests)))
    if not image.digests:
        return NeededImage(image.id, Keep.NO_REGISTRY, "built or loaded here, so no registry has it")
    for name in repositories:
        if obstacle := _unless_in_registry(image, name, answers):
            return obstacle
    for tag in map(normal, filter(_is_tag, image.tags)):
        if obstacle := _unless_same_in_registry(image, tag, answers):
            return obstacle
    for need in needs:
        is_related = _is_tag(need.image) and repository(need.image) in repositories
        if is_related and (obstacle := _if_tagged_in_registry(image, need, answers)):
            return obstacle
    return None


def _without_builds(image: HeldImage) -> HeldImage:
    """The image with only its other names, such as a user's own tag."""
    tags = tuple(tag for tag in image.tags if not is_build(tag))
    return replace(image, tags=tags, digests=tuple(digest for digest in image.digests if not is_build(digest)))


def _is_named(image: HeldImage, reference: str) -> bool:
    """Whether a reference names the image by its ID, a digest or a tag."""
    name, _, digest = reference.partition("@")
    if (short := _SHORT_ID.fullmatch(name)) and image.id.removeprefix("sha256:").startswith(short[1]):
        return True
    if reference == image.id or digest in _digests(image):
        return True
    has_tag = not digest or ":" in name.rpartition("/")[2]
    return has_tag and normal(name) in map(normal, image.tags)


def _is_tag(reference: str) -> bool:
    return "@" not in reference and not is_id(reference)


def _digests(image: HeldImage) -> set[str]:
    return {image.id, *(digest.partition("@")[2] for digest in image.digests)}


def _unless_in_registry(image: HeldImage, name: str, answers: Answers) -> NeededImage | Lookup | None:
    """Keep the image, unless the repository `name` still has one of its digests.

    A digest proves nothing by itself: the image may be built here, or deleted from the registry since its pull.
    """
    failure = None
    for reference in dict.fromkeys(unaliased(digest) for digest in image.digests if repository(digest) == name):
        answer = answers.get(reference)
        if answer is None:
            return Lookup(reference)
        if isinstance(answer, RegistryError):
            failure = NeededImage(image.id, Keep.UNKNOWN, str(answer))
        elif answer:
            return None
    return failure or NeededImage(image.id, Keep.NO_REGISTRY, f"no registry has this build of {name}")


def _unless_same_in_registry(image: HeldImage, tag: str, answers: Answers) -> NeededImage | Lookup | None:
    """Keep the image, unless the registry has the same build under this tag.

    A tag goes with its image, and may be all that says which build it was, as in `app:before-upgrade`.
    """
    answer = answers.get(tag)
    if answer is None:
        return Lookup(tag)
    if isinstance(answer, RegistryError):
        return NeededImage(image.id, Keep.UNKNOWN, str(answer))
    why = f"the tag {tag} names another build in the registry" if answer else f"no registry has the tag {tag}"
    return None if answer in _digests(image) else NeededImage(image.id, Keep.NO_REGISTRY, why)


def _if_tagged_in_registry(image: HeldImage, need: NeededImage, answers: Answers) -> NeededImage | Lookup | None:
    """Keep the image if the registry resolves the needed tag to it.

    Nodes pull by digest, so only the registry knows which of their images the tag of a revision names.
    """
    answer = answers.get(reference := normal(need.image))
    if answer is None:
        return Lookup(reference)
    if isinstance(answer, RegistryError):
        return NeededImage(image.id, Keep.UNKNOWN, f"{need.detail} may need it: {answer}")
    return need if answer in _digests(image) else None


# --- Results


def oldest_first(images: Iterable[HeldImage]) -> list[HeldImage]:
    """Sort images by the time of their build. An engine does not record when an image was last used."""
    return sorted(images, key=lambda image: (image.created_s, image.id))


def image_view(image: HeldImage, kept: NeededImage | None) -> ImageView:
    """The image as users see it, named by a tag, or else by the start of its digest or ID."""
    digests = (f"{repository(digest)}@{build_of(digest)}" for digest in image.digests)
    name = next(iter([*sorted(map(unaliased, image.tags)), *digests]), build_of(image.id))
    reason = kept.reason if kept else None
    detail = kept.detail if kept else ""
    return ImageView(image.id, readable(name), image.created_s, image.size_bytes, image.own_bytes, reason, detail)


def node_view(name: str, id: str, images: Sequence[ImageView], error: str) -> NodeCleaningView:
    """Sum up the images of a node."""
    removed = tuple(image for image in images if image.reason is None)
    least = sum(image.own_bytes or 0 for image in removed)
    most = sum(image.size_bytes for image in removed)
    return NodeCleaningView(name, id, removed, tuple(image for image in images if image.reason), least, most, error)

"""Finds the images that a deploy brings back although their last release failed, as the next one after a rollback may.

Images are compared as the files name them. The history has no digests of a failed release.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from skep.controller.repository.stack_history import since_deletion, stack_of
from skep.model.builds import is_build, readable
from skep.model.remarks import Remark
from skep.model.spec import StackSpec
from skep.model.state import Deploy, Revision
from skep.model.views import ServicePlanView
from skep.planner.render.service_spec import image_of
from skep.store import documents
from skep.store.documents import SpecDocument

_Release = tuple[Revision, dict[str, str]]
"""A revision, and its images by the full names of their services."""


def with_failed_images(
    plans: Sequence[ServicePlanView], spec: StackSpec, before: SpecDocument | None
) -> tuple[ServicePlanView, ...]:
    """The plans of a deploy of `spec`, with their `failed_in`. `before` is the stored stack."""
    history = since_deletion(before) if before else []
    if not any(map(_has_failed, history[1:])):
        return tuple(plans)
    releases = [(revision, _images(stack_of(revision.spec))) for revision in documents.readable(history)]
    failed = {name: _failed_in(name, image, releases) for name, image in _images(spec).items()}
    return tuple(replace(plan, failed_in=failed.get(plan.name, 0)) for plan in plans)


def failed_image_warnings(plans: Sequence[ServicePlanView], spec: StackSpec) -> Iterator[Remark]:
    """A warning for each plan that has a `failed_in`."""
    for plan in (plan for plan in plans if plan.failed_in):
        image = _images(spec)[plan.name]
        advice = "run `skep install --build` with a corrected source" if is_build(image) else "name another one"
        yield (
            Remark.warning(
                f"{plan.name} may fail again, because this deploy brings back {readable(image)}, whose last "
                f"release failed in generation {plan.failed_in}. If the image was the cause, {advice}"
            )
        )


def _failed_in(service: str, image: str, releases: Sequence[_Release]) -> int:
    """The generation of the image's last release, if that failed and the stack has left the image since. Otherwise 0.

    A failure does not count if the last good release before it had the same image.
    """
    last = next((index for index, (_, images) in enumerate(releases) if images.get(service) == image), None)
    if last is None or last == 0:
        return 0
    revision, _ = releases[last]
    good = next((images for earlier, images in releases[last:] if earlier.deploy and earlier.deploy.succeeded), {})
    return revision.generation if _has_failed(revision) and good.get(service) != image else 0


def _has_failed(revision: Revision) -> bool:
    """Whether the deploy has failed for good. A held one has changed no service, and a blameless one met an outage."""
    deploy = revision.deploy or Deploy()
    return deploy.failed and not (deploy.succeeded or deploy.held or deploy.blameless)


def _images(spec: StackSpec) -> dict[str, str]:
    return {f"{spec.name}_{service.name}": image_of(service.body) for service in spec.contents.services}

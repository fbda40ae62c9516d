"""Finds the images that a deploy brings back although their last release failed, as the next one after a rollback may.

Images are compared as the files name them. The history has no digests of a failed release.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from skep.controller.state.stack_history import since_deletion, stack_of
from skep.model import suggest
from skep.model.builds.builds import is_build, readable
from skep.model.spec import StackSpec
from skep.model.stacks.risks import Risk, RiskKind
from skep.model.state import Deploy, Revision
from skep.model.suggest import SiteKind
from skep.model.views.views import ServicePlanView
from skep.planner.render.service_spec import image_of
from skep.store import documents
from skep.store.documents import SpecDocument

_Release = tuple[Revision, dict[str, str]]
"""A revision, and its images by the full names of their services."""


def with_failed_images(
    plans: Sequence[ServicePlanView], spec: StackSpec, before: SpecDocument | None
) -> tuple[ServicePlanView, ...]:
    """The plans of a deploy of `spec`, with their `failed_in`. `before` is the stored stack."""
    failed = _failures(spec, before)
    return tuple(replace(plan, failed_in=failed.get(plan.name, 0)) for plan in plans)


def failed_image_risks(
    spec: StackSpec, before: SpecDocument | None, outdated: Collection[str], site: SiteKind
) -> Iterator[Risk]:
    """A risk for each failed image that returns. `outdated` are the services whose source is newer than their build.

    With an unchanged source, the failure may have had another cause.
    """
    build = suggest.build(site, spec.name)
    for service, generation in _failures(spec, before).items():
        image = _images(spec)[service]
        if service in outdated:
            yield Risk(
                RiskKind.OUTDATED_FAILED_BUILD,
                f"the last release of {readable(image)} failed in generation {generation}, and its source has changed "
                f"since. Run `{build}`",
                names=(service,),
            )
        elif not _corrects_job(spec, before, generation):
            advice = f"Run `{build}` with a fixed source" if is_build(image) else "Name another image"
            yield Risk(
                RiskKind.FAILED_IMAGE,
                f"{service} may fail again, because this deploy brings back {readable(image)}, whose last release "
                f"failed in generation {generation}",
                remedy=f"{advice}, unless the failure had another cause",
            )


def _corrects_job(spec: StackSpec, before: SpecDocument | None, generation: int) -> bool:
    """Whether `spec` changes a job that had not completed when this generation was rolled back.

    That job was the likely cause of the failure, and no service that waits for it has tried the image.
    """
    revisions = {revision.generation: revision for revision in documents.readable(before.history if before else ())}
    rollback = (revisions[generation + 1].deploy or Deploy()) if generation + 1 in revisions else Deploy()
    unfinished = rollback.kept_jobs if rollback.succeeded else ()
    failed = {service.name: service.body for service in stack_of(revisions[generation].spec).contents.services}
    return any(job.body != failed.get(job.name) for job in spec.contents.services if job.name in unfinished)


def _failures(spec: StackSpec, before: SpecDocument | None) -> dict[str, int]:
    """For each service whose image has failed before, the generation of that failure."""
    history = since_deletion(before) if before and not before.removed else []
    if not any(map(_has_failed, history[1:])):
        return {}
    releases = [(revision, _images(stack_of(revision.spec))) for revision in documents.readable(history)]
    return {name: failed for name, image in _images(spec).items() if (failed := _failed_in(name, image, releases))}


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

"""A stack's deploys: their summaries, and the one that a rollback returns to."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import takewhile

from skep.controller.state.revisions import image_change, is_automatic, revision_to
from skep.model.backup_policy import StackPolicy
from skep.model.builds.builds import COMMIT_FIELD
from skep.model.errors import NotFoundError, RefusedError
from skep.model.json import JsonObject
from skep.model.phrases import DEPLOYED_OUTSIDE
from skep.model.spec import Kind, StackSpec
from skep.model.stack import StackContents
from skep.model.state import Deploy, Revision, ServiceImage
from skep.model.views.views import ObjectPlanView, ServicePlanView, StackPlanView
from skep.planner.render.stack_service import OLDEST_API, differences
from skep.planner.stacks.objects import data_of, with_deployed_names
from skep.store.documents import SpecDocument, readable, spec_of

NAMES_MAX = 3
"""A summary counts the created or adopted services if there are more than this."""


def stack_of(text: bytes) -> StackSpec:
    """Parse the stored text of a stack."""
    spec = spec_of(text)
    assert isinstance(spec, StackSpec)
    return spec


def policy_of(document: SpecDocument) -> StackPolicy | None:
    """The backup policy, if the document is a stack that has one."""
    is_stack = document.key.kind is Kind.STACK and not (document.removed or document.fault)
    return stack_of(document.spec).contents.backup if is_stack else None


def spared_sets(document: SpecDocument) -> frozenset[str]:
    """The IDs of the backups that were taken before the stack's kept revisions. The policy's `keep` spares them."""
    deploys = (revision.deploy for revision in document.history if revision.deploy)
    return frozenset(id for deploy in deploys for id in (deploy.set_id, deploy.later_set_id) if id)


def resolves_tags(document: SpecDocument) -> bool:
    """Whether the stack's newest deploy also looks up the tags that it does not change."""
    return stack_of(document.spec).resolve_image == "always" or document.resolve == document.generation


def current_deploy(document: SpecDocument) -> Deploy:
    """The state of the newest generation's deploy."""
    return (document.history[0].deploy if document.history else None) or Deploy()


def adopts(document: SpecDocument) -> bool:
    """Whether the deploy may take over services and workloads. A rollback does not inherit --adopt."""
    return document.adopt and not current_deploy(document).restores


def retried(document: SpecDocument) -> tuple[StackSpec, Deploy | None]:
    """The spec and deploy that repeat the newest generation. --prune ends with the deploy that succeeded."""
    spec = stack_of(document.spec)
    last = current_deploy(document)
    rollback = replace(last, succeeded=False, failed=False, failed_later=(), held="") if last.restores else None
    return replace(spec, prune=spec.prune and not last.succeeded), rollback


def successful(document: SpecDocument) -> list[Revision]:
    """The earlier revisions whose deploys succeeded, newest first."""
    earlier = readable(since_deletion(document)[1:])
    return [revision for revision in earlier if revision.deploy and revision.deploy.succeeded]


def good_releases(document: SpecDocument) -> list[Revision]:
    """Like `successful`, but without the releases that a rollback has left, even if that rollback has failed."""
    left = left_generations(document)
    return [revision for revision in successful(document) if revision.generation not in left]


def left_generations(document: SpecDocument) -> set[int]:
    """The generations between each rollback and its target. A rollback that was itself left does not count."""
    left: set[int] = set()
    for revision in since_deletion(document):
        if revision.deploy and revision.deploy.restores and revision.generation not in left:
            left.update(range(revision.deploy.restores + 1, revision.generation))
    return left


def unfinished_jobs(document: SpecDocument, generation: int) -> dict[str, str]:
    """The jobs that the rollback of this generation has kept unfinished, each with its last good image, or ""."""
    deploys = {entry.generation: entry.deploy for entry in since_deletion(document) if entry.deploy}
    rollback = deploys.get(generation, Deploy())
    jobs = dict.fromkeys(rollback.kept_jobs if rollback.succeeded else (), "")
    for deploy in (deploy for deploy in reversed(deploys.values()) if deploy.succeeded):
        completed = jobs.keys() - {*deploy.kept_jobs, *deploy.failed_later}
        jobs |= {image.service: image.image for image in deploy.images if image.service in completed}
    return jobs


def is_deploy_open(document: SpecDocument) -> bool:
    """Whether the stack's newest deploy waits or is under way, and needs no user to go on."""
    deploy = current_deploy(document)
    return not (deploy.succeeded or deploy.failed or document.removed or document.paused or document.stopped)


def running_revisions(document: SpecDocument) -> list[StackSpec]:
    """The specs that may be running. Until the newest deploy has succeeded, the last successful one comes first."""
    last = [] if current_deploy(document).succeeded else successful(document)[:1]
    return [*(stack_of(revision.spec) for revision in last), stack_of(document.spec)]


def since_deletion(document: SpecDocument) -> list[Revision]:
    """The revisions since the stack was last deleted, newest first."""
    return list(takewhile(lambda revision: not revision.removed, document.history))


def differs(revision: Revision, document: SpecDocument, images: Sequence[ServiceImage]) -> bool:
    """Whether a revision has other contents or images than the newest one. The options of a deploy do not count.

    Another tool's deploy is recorded from the live services and not from a file, so only its meaning is compared.
    """
    pinned = revision.deploy.images if revision.deploy else ()
    has_same_images = {one.service: one.identity for one in pinned} == {one.service: one.identity for one in images}
    old = stack_of(revision.spec).contents
    new = stack_of(document.spec).contents
    outside = {one.spec for one in document.history if one.why == DEPLOYED_OUTSIDE}
    is_outside = revision.spec in outside or document.spec in outside
    return not has_same_images or (_services_differ(old, new) if is_outside else old != new)


def _services_differ(old: StackContents, new: StackContents) -> bool:
    """Compare the services, except for their pinned images."""
    names = {service.name for service in (*old.services, *new.services)}
    return any(service_differs(name, old, new, ignored=("Image", "Placement.Platforms")) for name in names)


def service_differs(name: str, old: StackContents, new: StackContents, ignored: Sequence[str] = ()) -> bool:
    """Compare two revisions of a service by meaning, except for the `ignored` fields. True if either lacks it."""
    before = _deployed_body(name, old)
    after = _deployed_body(name, new)
    if before is None or after is None:
        return True
    return any(field.name not in ignored for field in differences(before, after, {}, OLDEST_API))


def _deployed_body(name: str, contents: StackContents) -> JsonObject | None:
    service = next((service for service in contents.services if service.name == name), None)
    return with_deployed_names(service, contents).body if service else None


def rollback_target(document: SpecDocument, generation: int | None) -> Revision:
    """Return the revision `generation`, or else the last successful deploy that differs from the running one.

    A release that a rollback has left is skipped. Only right after a successful rollback does another one undo it, as
    in Docker.
    """
    if generation is not None:
        kept = [str(entry.generation) for entry in document.history]
        if str(generation) not in kept:
            raise NotFoundError(f"{document.key} has no generation {generation}; its history has {', '.join(kept)}")
        revision = revision_to(document, generation)
        if revision not in since_deletion(document):
            raise RefusedError(
                f"{document.key} was deleted after revision {generation}, together with its configs and secrets. "
                "Deploy the files of that revision instead"
            )
        return revision
    deploy = current_deploy(document)
    undone = successful(document)[:1] if deploy.restores and deploy.succeeded and not is_automatic(document) else []
    for revision in (*undone, *good_releases(document)):
        is_restored = revision.generation == deploy.restores
        if not deploy.succeeded or (not is_restored and differs(revision, document, deploy.images)):
            return revision
    raise RefusedError(
        f"{document.key} has no earlier successful deploy to roll back to. Choose a revision with `--to`"
    )


def rotated_objects(document: SpecDocument) -> tuple[ObjectPlanView, ...]:
    """The configs and secrets that are deployed under another name than `docker stack deploy` would use."""
    if document.fault or document.removed:
        return ()
    return tuple(
        ObjectPlanView(kind, data.name, "rotated", data.deployed_as)
        for kind, data in data_of(stack_of(document.spec).contents)
        if data.deployed_as != data.name
    )


def summary(stack: str, plan: StackPlanView) -> Iterator[str]:
    """Summarise a plan for the history. Viewers can read it, so the only values are images and counts."""
    prefix = f"{stack}_"

    def services(change: str) -> list[str]:
        return [one.name.removeprefix(prefix) for one in plan.services if one.change == change]

    for change in ("created", "adopted"):
        if names := services(change):
            yield f"{len(names)} services {change}" if len(names) > NAMES_MAX else f"{', '.join(names)} {change}"
    yield from (f"{name} removed" for name in services("removed"))
    yield from (
        f"{one.kind} {one.name.removeprefix(prefix)} {one.change}"
        for one in plan.objects
        if one.change in ("rotated", "replaced")
    )
    for service in plan.services:
        yield from _service_summary(service.name.removeprefix(prefix), service)
    yield from (f"{name} orphaned" for name in services("orphaned"))


def _service_summary(name: str, service: ServicePlanView) -> Iterator[str]:
    others = []
    for field in service.fields:
        if field.field == "Image":
            yield image_change(name, field.old, field.new)
        elif field.field in ("Replicas", "Count") and field.change == "changed":
            yield f"{name}.Replicas {field.old} -> {field.new}"
        elif field.field != COMMIT_FIELD:
            others.append(field.field.partition(".")[0])
    if others:
        yield f"{name}: {', '.join(dict.fromkeys(others))} changed"

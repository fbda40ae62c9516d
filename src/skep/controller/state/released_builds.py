"""Tells from a stack's history which builds are released, and which jobs are abandoned.

A rollback leaves a kept job with the build of the release that it undoes. That job is then *abandoned*. A
*rolled-back* job has anything of that release, such as a registry's image or a command.
Services go by their short names.
"""

from collections.abc import Sequence

from skep.controller.state import stack_jobs
from skep.controller.state.stack_history import left_generations, service_differs, since_deletion, stack_of
from skep.model.builds import build_record
from skep.model.builds.builds import is_build
from skep.model.spec import StackSpec
from skep.model.state import Deploy, Revision
from skep.planner.render.service_spec import image_of
from skep.store import documents
from skep.store.documents import SpecDocument


def released_builds(stack: SpecDocument) -> dict[str, str]:
    """By service, its own build in the stack's last good deploy or rollback. Empty if none has succeeded.

    A rebuild runs every job. So an abandoned one gets its build from before the undone release, or else none.
    """
    history = live_history(stack)
    left = left_generations(stack)
    released: dict[str, str] = {}
    unsettled: set[str] | None = None
    for index, revision in enumerate(history):
        if deploy_of(revision).succeeded and revision.generation not in left:
            builds = _own_builds(stack.key.name, revision)
            wanted = {*builds} if unsettled is None else unsettled.intersection(builds)
            unsettled = wanted & abandoned_in(history[index:])
            released |= {service: builds[service] for service in wanted - unsettled}
            if not unsettled:
                break
    return released


def _own_builds(stack: str, revision: Revision) -> dict[str, str]:
    """The builds, without the services that only name another one's. These have no record."""
    builds = revision_builds(revision).items()
    return {name: image for name, image in builds if image.startswith(build_record.image_of(f"{stack}/{name}", ""))}


def abandoned_in(history: Sequence[Revision]) -> set[str]:
    """The abandoned jobs of the first revision. If the history has lost a rollback's target, all kept jobs count."""
    deploy = deploy_of(history[0])
    if not deploy.restores:
        return set(deploy.abandoned_jobs)
    builds = revision_builds(history[0])
    jobs = _kept_jobs(history) & builds.keys()
    if not (until_target := _until_target(history)):
        return jobs
    restored = revision_builds(until_target[0])
    return {job for job in jobs if builds[job] != restored.get(job)} | (jobs & abandoned_in(until_target))


def rolled_back_jobs(stack: str, history: Sequence[Revision]) -> set[str]:
    """The full names of the first revision's rolled-back jobs. No advice may tell a user to run one."""
    return {f"{stack}_{job}" for job in _rolled_back_in(history)} if history else set()


def _rolled_back_in(history: Sequence[Revision]) -> set[str]:
    """Like `abandoned_in`, but any difference from the rollback's target counts, even a moved tag."""
    deploy = deploy_of(history[0])
    if not deploy.restores:
        return set(deploy.abandoned_jobs)
    jobs = _kept_jobs(history)
    if not (until_target := _until_target(history)):
        return jobs
    kept = stack_of(history[0].spec).contents
    restored = stack_of(until_target[0].spec).contents
    changed = {job for job in jobs if service_differs(job, restored, kept)}
    moved = {job for job in jobs if _last_pin(job, history) != _last_pin(job, until_target)}
    return changed | moved | (jobs & _rolled_back_in(until_target))


def _until_target(history: Sequence[Revision]) -> Sequence[Revision]:
    """The history as it was at the target of its first revision, a rollback. Empty if it has lost that target."""
    target = deploy_of(history[0]).restores
    revisions = [revision for revision in history if revision.generation <= target]
    return revisions if revisions and revisions[0].generation == target else ()


def _last_pin(service: str, history: Sequence[Revision]) -> str:
    """The identity of the service's image in the newest deploy that has recorded one, or ""."""
    images = (image for revision in history for image in deploy_of(revision).images)
    return next((image.identity for image in images if image.service == service), "")


def _kept_jobs(history: Sequence[Revision]) -> set[str]:
    """The first revision's jobs, which a rollback leaves as they are."""
    services = stack_of(history[0].spec).contents.services
    return {service.name for service in services if stack_jobs.is_job(service.name, service, history)}


def live_history(document: SpecDocument) -> Sequence[Revision]:
    """The readable revisions since the stack was last deleted, newest first."""
    return () if document.fault else documents.readable(since_deletion(document))


def deploy_of(revision: Revision) -> Deploy:
    """The state of a revision's deploy."""
    return revision.deploy or Deploy()


def revision_builds(revision: Revision) -> dict[str, str]:
    """The `service_builds` of a revision."""
    return service_builds(stack_of(revision.spec))


def service_builds(spec: StackSpec) -> dict[str, str]:
    """The image of each service that runs a build."""
    images = {service.name: image_of(service.body) for service in spec.contents.services}
    return {name: image for name, image in images.items() if is_build(image)}

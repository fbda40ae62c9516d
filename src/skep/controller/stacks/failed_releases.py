"""Collects the facts that decide how much of a failed release skep undoes by itself.

A release from an install or a push is rolled back if that can harm no data: see `planner/releases/changes.py`. In a
release that stays, a service whose old containers all still run gets its previous spec again. Otherwise Swarm would go
on starting the failed version beside them, and use it for each replacement.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from itertools import takewhile

from skep.controller.state.revisions import revision_at, with_current_policies
from skep.controller.state.stack_history import current_deploy, good_releases, stack_of, successful
from skep.controller.state.stack_workloads import wanted_workloads
from skep.model.docker.engine import Task
from skep.model.docker.images import same_image, unaliased
from skep.model.spec import WorkloadSpec
from skep.model.state import Deploy, Record, Revision, ServiceImage
from skep.planner.releases.changes import NO_SUCCESS, Reach, Release, data_obstacle, has_never_run
from skep.planner.stacks.deploy import ServiceFacts
from skep.specs.canonical import to_json
from skep.store.documents import SpecDocument, readable, spec_of

# --- Rollbacks


def release_of(document: SpecDocument, cluster: str, images: Collection[ServiceImage]) -> Release:
    """The stack's revisions since its last good release. `images` are those that its services are pinned to now.

    A rollback is compared with the release that it leaves.
    """
    earlier = successful(document) if current_deploy(document).restores else good_releases(document)
    last = next(iter(earlier), None)
    since = [wanted_workloads(revision.spec, cluster) for revision in _revisions_since(document, last)]
    if last is None or last.deploy is None:
        return Release({}, since)
    ran = {image.service: image.identity for image in last.deploy.images}
    moved = {image.service for image in images if ran.get(image.service, image.identity) != image.identity}
    retried = {*last.deploy.failed_later, *last.deploy.kept_jobs}
    deploys = [revision.deploy or Deploy() for revision in _revisions_since(document, last)]
    reruns = {job for deploy in deploys for job in deploy.reruns}
    abandoned = current_deploy(document).abandoned_jobs
    left_alone = {
        job for job in abandoned if all(job in deploy.abandoned_jobs or deploy.restores for deploy in deploys)
    }
    return Release(wanted_workloads(last.spec, cluster), since, moved | retried | reruns, left_alone)


def _revisions_since(document: SpecDocument, last: Revision | None) -> list[Revision]:
    return list(takewhile(lambda revision: revision is not last and not revision.removed, readable(document.history)))


def asks_for_rollback(document: SpecDocument) -> bool:
    """Whether a failure of the stack's deploy is rolled back, unless it has an obstacle. A rollback never is."""
    spec = stack_of(document.spec)
    deploy = current_deploy(document)
    if document.removed or deploy.succeeded or deploy.restores:
        return False
    return spec.rollback_on_failure or deploy.undoes_if_safe


def obstacle_of(
    document: SpecDocument,
    release: Release,
    services: Sequence[ServiceFacts],
    records: Mapping[str, Record],
    tasks: Mapping[str, Sequence[Task]],
) -> str:
    """The reason why a deploy that asks for a rollback does not get one, or "".

    `records` and `tasks` are those of its services, as last observed.
    """
    spec = stack_of(document.spec)
    if decided := current_deploy(document).cannot_undo:
        return decided
    if not good_releases(document):
        return NO_SUCCESS
    return "" if spec.rollback_on_failure else data_obstacle(release, _reach(document, services, records, tasks))


def _reach(
    document: SpecDocument,
    services: Sequence[ServiceFacts],
    records: Mapping[str, Record],
    tasks: Mapping[str, Sequence[Task]],
) -> Reach:
    """Work out how far the release has come. The stack must have a good one before it."""
    last = good_releases(document)[0]
    since = _revisions_since(document, last)

    def is_untouched(service: ServiceFacts) -> bool:
        if service.view is None:
            return len(since) == 1  # an earlier deploy may have run it, and another pruned it
        return service.generation <= last.generation and not service.view.removed

    def is_unstarted(name: str) -> bool:
        is_first_try = len(since) == 1  # Swarm may have forgotten the tasks of an earlier one
        return is_first_try and _has_started_nothing(tasks[name], records[name], since[0].when_s)

    awaited = {name for revision in (*since, last) for name in stack_of(revision.spec).contents.awaited}
    return Reach(
        untouched={service.name for service in services if is_untouched(service)},
        idle={service.name for service in services if _is_idle(service, since[-1].when_s)},
        jobs=awaited | {name for name, record in records.items() if record.ledger.completed},
        unstarted={name for name in records if is_unstarted(name)},
    )


def _has_started_nothing(tasks: Sequence[Task], record: Record, since_s: float) -> bool:
    """Whether Swarm has tried a release since this wall time, and no program of it has run, as without its image.

    A task is new by its age or by its image, because clocks may differ. A plain Engine has no tasks.
    """
    new_image = record.image if record.image != record.settled_image else ""
    new = [task for task in tasks if task.created_s >= since_s or (new_image and same_image(task.image, new_image))]
    return has_never_run(new)


def _is_idle(service: ServiceFacts, since_s: float) -> bool:
    """Whether the service is a scheduled job that has had no run since this wall time."""
    schedule = service.view.schedule if service.view else None
    if schedule is None or schedule.active:
        return False
    return schedule.last is None or max(schedule.last.result_s, schedule.last.due_s) < since_s


# --- Services that were not replaced


@dataclass(frozen=True, slots=True)
class ServingSpec:
    """The stored text and the image of the workload's revision that its containers run."""

    text: bytes
    image: ServiceImage


def serving_spec(
    service: ServiceFacts, workload: SpecDocument, record: Record, tasks: Sequence[Task]
) -> ServingSpec | None:
    """The last rolled-out spec of a Swarm service, if later ones have replaced none of its containers.

    A task runs only once it is healthy. It is old by its age and by its image, because clocks may differ.
    """
    settled = revision_at(workload.history, record.settled)
    later = [revision for revision in workload.history if revision.generation > record.settled]
    if settled is None or not later or service.view is None or any(revision.removed for revision in later):
        return None
    spec = spec_of(settled.spec)
    assert isinstance(spec, WorkloadSpec)
    running = [task for task in tasks if task.runs]
    wanted = service.view.desired if spec.mode == "global" else min(spec.count, service.view.desired)
    if spec.restart.once or not 0 < wanted <= len(running):
        return None
    if any(task.created_s >= later[-1].when_s for task in running):
        return None
    if not all(same_image(unaliased(task.image), unaliased(record.settled_image)) for task in running):
        return None
    image = ServiceImage(
        service.name, record.settled_image_spec, record.settled_image, record.settled_image_id, record.settled_platforms
    )
    return ServingSpec(to_json(with_current_policies(spec, workload)), image)

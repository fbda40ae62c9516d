"""Reads from an object's history whether it is being scaled, and which release a rollback would undo."""

from itertools import takewhile

from skep.controller.state.image_digests import has_tag_moved
from skep.controller.state.revisions import complete_generations, is_in_force, revision_at, revision_to
from skep.controller.state.stack_history import current_deploy, rollback_target
from skep.controller.status.overview.replicas import ObjectState
from skep.controller.workloads.swarm.group_readiness import has_unsettled_template
from skep.model.errors import RefusedError
from skep.model.spec import GroupSpec, Kind, WorkloadSpec
from skep.model.state import Revision
from skep.planner.explain.object_problems import Release
from skep.store.documents import SpecDocument, is_readable, spec_of


def is_scaling(state: ObjectState) -> bool:
    """Whether the generations after the last complete one have changed the count, and nothing else."""
    document = state.document
    record = state.record
    if document.key.kind is Kind.STACK or not 0 < record.settled < document.generation or has_tag_moved(record):
        return False
    settled = revision_at(document.history, record.settled)
    alike = _newest_alike(document)
    if settled is None or settled not in alike:
        return False
    since_settled = alike[: alike.index(settled) + 1]
    return len({_count(revision) for revision in since_settled}) > 1


def _count(revision: Revision) -> int:
    spec = spec_of(revision.spec)
    assert isinstance(spec, GroupSpec | WorkloadSpec)
    return spec.allocation.count if isinstance(spec, GroupSpec) else spec.count


def _newest_alike(document: SpecDocument) -> list[Revision]:
    """The revisions since the template last changed, newest first."""
    return list(takewhile(lambda revision: _has_template(revision, document), document.history))


def _has_template(revision: Revision, document: SpecDocument) -> bool:
    return not revision.removed and is_readable(revision.spec) and is_in_force(document, revision)


def is_rolled_back(state: ObjectState) -> bool:
    """Whether the object is a stack, or the service of one, whose newest generation is a rollback."""
    return bool(current_deploy(state.stack or state.document).restores)


def restored_by_rollback(state: ObjectState) -> Revision | None:
    """Return the revision that a rollback would restore, if one may be advised. A stack's service has its stack's."""
    document = state.stack or state.document
    if document.fault or document.removed or is_rolled_back(state):
        return None
    try:
        if document.key.kind is Kind.STACK:
            return rollback_target(document, None)
        return revision_to(document, None, complete_generations(state.record))
    except RefusedError:
        return None


def undoable_release(state: ObjectState) -> Release | None:
    """Return the newest release, if it has begun and a rollback would return to an earlier complete one.

    A template that was complete before is not a suspect: undoing a rollback would bring the failed release back.
    """
    document = state.document
    record = state.record
    alike = _newest_alike(document)
    target = restored_by_rollback(state)
    if not alike or target is None:
        return None
    is_new_image = state.stack is not None and has_tag_moved(record)
    release = alike[0] if is_new_image else alike[-1]
    earlier = [revision_at(document.history, number) for number in record.complete if number < release.generation]
    is_known = not is_new_image and any(revision and _has_template(revision, document) for revision in earlier)
    is_kept = state.stack is not None and not _precedes(target, release, state.stack)
    if not earlier or is_known or is_kept or record.begun < release.generation:
        return None
    return Release(release.generation, release.when_s, complete=not has_unsettled_template(document, record))


def _precedes(target: Revision, release: Revision, stack: SpecDocument) -> bool:
    """Whether the stack's revision `target` was already replaced when a service's `release` was deployed."""
    return any(later.generation > target.generation and later.when_s <= release.when_s for later in stack.history)

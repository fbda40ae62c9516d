"""Refuses the commands for a single workload that would run a job which its stack's rollback has left.

That job may be the migration that the user has just fled from. Only a deploy takes a backup before it.
"""

from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_workloads import is_left_job
from skep.model import suggest
from skep.model.errors import RefusedError
from skep.model.spec import Key, Kind, Spec, WorkloadSpec
from skep.store.documents import SpecDocument


async def refuse_left_job(catalog: SpecCatalog, document: SpecDocument, spec: Spec) -> None:
    """Raise RefusedError if `spec` as the next generation would run such a job. Without replicas, it runs nothing."""
    if document.owner is None or not isinstance(spec, WorkloadSpec) or (spec.mode == "replicated" and not spec.count):
        return
    name = document.owner.stack
    stack = await catalog.get(Key(Kind.STACK, name))
    if is_left_job(document, stack):
        raise RefusedError(
            f"cannot run {document.key} again: stack {name} was rolled back, and the job would repeat the changes of "
            f"that release, without a backup. Correct the stack and {suggest.to_release(catalog.site_of(stack), name)}"
        )

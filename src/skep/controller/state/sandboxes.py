"""Recognises sandboxes among the stored stacks."""

from collections.abc import Iterator

from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import since_deletion, stack_of
from skep.model.sandboxes import Sandbox, SandboxKind, SandboxView
from skep.model.spec import Key, Kind
from skep.planner.sandboxes.guards import named_volumes
from skep.store.documents import SpecDocument

Subject = tuple[str, str]
"""The kind and the name of a stack, workload or volume, as a problem has them."""


def sandbox_of(document: SpecDocument | None) -> Sandbox | None:
    """The mark of a sandbox, also while it is being removed. None for any other object."""
    if document is None or document.key.kind is not Kind.STACK or document.fault:
        return None
    return stack_of(document.spec).contents.sandbox


def sandbox_view(document: SpecDocument | None) -> SandboxView | None:
    """Like `sandbox_of`, with its kind and its times."""
    if document is None or (sandbox := sandbox_of(document)) is None:
        return None
    history = since_deletion(document) or document.history
    kind = sandbox.kind(document.key.name)
    deployed_s = max(history[0].when_s, document.delivery.renewed_s if document.delivery else 0.0)
    return SandboxView(sandbox.of, kind, sandbox.folder, history[-1].when_s, deployed_s)


def owns_volumes(document: SpecDocument) -> bool:
    """Whether the object is a sandbox whose removal deletes its volumes."""
    sandbox = sandbox_of(document)
    return sandbox is not None and sandbox.kind(document.key.name).owns_volumes


async def has_test_data(catalog: SpecCatalog, stack: str) -> bool:
    """Whether the stack is staging, a preview, or a rescue of one. Any other rescue has production's data."""
    seen = set()
    while stack not in seen and (sandbox := sandbox_of(await catalog.get(Key(Kind.STACK, stack)))):
        if sandbox.kind(stack) is not SandboxKind.RESCUE:
            return True
        seen.add(stack)
        stack = sandbox.of
    return False


async def sandboxed(catalog: SpecCatalog) -> set[Subject]:
    """All sandboxes, with their workloads and volumes."""
    documents = await catalog.list(Kind.STACK)
    return {subject for document in documents if sandbox_of(document) for subject in _subjects(document)}


def _subjects(document: SpecDocument) -> Iterator[Subject]:
    stack = stack_of(document.spec)
    yield Kind.STACK, stack.name
    yield from ((Kind.WORKLOAD, f"{stack.name}_{service.name}") for service in stack.contents.services)
    yield from (("volume", volume) for volume in named_volumes(stack))

"""Recognises sandboxes among the stored stacks, and lists the site without them."""

from collections.abc import Iterator
from dataclasses import dataclass

from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import since_deletion, stack_of
from skep.controller.state.stack_workloads import OwnedWorkloads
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


async def sandbox_with(catalog: SpecCatalog, volume: str) -> str:
    """The name of the sandbox whose newest spec mounts the volume, or ""."""
    sandboxes = (stack_of(document.spec) for document in await catalog.list(Kind.STACK) if sandbox_of(document))
    return next((sandbox.name for sandbox in sandboxes if volume in named_volumes(sandbox)), "")


async def has_test_data(catalog: SpecCatalog, stack: str) -> bool:
    """Whether the stack is staging, a preview, or a rescue of one. Any other rescue has production's data."""
    seen = set()
    while stack not in seen and (sandbox := sandbox_of(await catalog.get(Key(Kind.STACK, stack)))):
        if sandbox.kind(stack) is not SandboxKind.RESCUE:
            return True
        seen.add(stack)
        stack = sandbox.of
    return False


@dataclass(frozen=True, slots=True)
class Production:
    """The site without its sandboxes. Backups, drills, problems, alerts and metrics go by this listing alone.

    left_out: the sandboxes, with their workloads and volumes.
    """

    left_out: frozenset[Subject] = frozenset()

    def has(self, kind: str, name: str) -> bool:
        """Whether an object or volume belongs to no sandbox. It need not exist."""
        return (kind, name) not in self.left_out


async def production_of(catalog: SpecCatalog) -> Production:
    """Find what the site's sandboxes own. This lists only stacks, so its cost does not grow with the workloads."""
    stacks = [document for document in await catalog.list(Kind.STACK) if not document.fault]
    sandboxes = [document for document in stacks if sandbox_of(document)]
    if not sandboxes:
        return Production()
    names = {sandbox.key.name for sandbox in sandboxes}
    left_out = {subject for sandbox in sandboxes for subject in _subjects(sandbox)}
    # These include the services that a sandbox's file no longer has.
    for name in names:
        owned = await OwnedWorkloads(catalog).of(name)
        left_out.update((Kind.WORKLOAD, workload.key.name) for workload in owned.values())
    # An earlier skep may have let a sandbox mount a volume of production, whose problems must still be reported.
    left_out.difference_update(*(_subjects(stack) for stack in stacks if stack.key.name not in names))
    return Production(frozenset(left_out))


async def production_specs(catalog: SpecCatalog) -> list[SpecDocument]:
    """The stored specs of all kinds outside sandboxes, sorted by key."""
    production = await production_of(catalog)
    return [document for document in await catalog.list() if production.has(document.key.kind, document.key.name)]


def _subjects(document: SpecDocument) -> Iterator[Subject]:
    stack = stack_of(document.spec)
    yield Kind.STACK, stack.name
    yield from ((Kind.WORKLOAD, f"{stack.name}_{service.name}") for service in stack.contents.services)
    yield from (("volume", volume) for volume in named_volumes(stack))

"""Finds the builds that stored specs name. A *build* is an image from users' own source."""

from skep.controller.repository.specs import SpecCatalog
from skep.controller.repository.stack_workloads import OwnedWorkloads
from skep.model.builds import BUILD_PREFIX
from skep.planner.builds import builds_in
from skep.store.documents import SpecDocument, readable, spec_of


def builds_of(document: SpecDocument) -> set[str]:
    """The builds that an object's present spec names."""
    return set() if document.removed or document.fault else _named_in(document.spec)


async def kept_builds(catalog: SpecCatalog, stack: SpecDocument) -> frozenset[str]:
    """The builds of a stack's kept revisions, and of its workloads, which include orphans and kept jobs."""
    of_revisions = (_named_in(revision.spec) for revision in readable(stack.history))
    of_workloads = map(builds_of, (await OwnedWorkloads(catalog).of(stack.key.name)).values())
    return frozenset(builds_of(stack)).union(*of_revisions, *of_workloads)


def _named_in(text: bytes) -> set[str]:
    """The builds in a spec's text. Most specs name none, and are not parsed."""
    return set(builds_in(spec_of(text)).values()) if BUILD_PREFIX.encode() in text else set()

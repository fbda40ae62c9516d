"""Finds the builds that stored specs name. A *build* is an image from users' own source."""

from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_workloads import OwnedWorkloads
from skep.model.builds.builds import BUILD_PREFIX
from skep.planner.builds import builds_in
from skep.store.documents import SpecDocument, readable, spec_of


def builds_of(document: SpecDocument) -> set[str]:
    """The builds that an object's present spec names."""
    return set() if document.removed or document.fault else named_in(document.spec)


def builds_in_history(document: SpecDocument) -> set[str]:
    """The builds of an object's kept revisions."""
    return {build for revision in readable(document.history) for build in named_in(revision.spec)}


async def kept_builds(catalog: SpecCatalog, stack: SpecDocument) -> frozenset[str]:
    """The builds of a stack's kept revisions, and of its workloads, which include orphans and kept jobs."""
    of_workloads = map(builds_of, (await OwnedWorkloads(catalog).of(stack.key.name)).values())
    return frozenset(builds_of(stack)).union(builds_in_history(stack), *of_workloads)


def named_in(text: bytes) -> set[str]:
    """The builds in a spec's text. Most specs name none, and are not parsed."""
    return set(builds_in(spec_of(text)).values()) if BUILD_PREFIX.encode() in text else set()

"""Decides which stacks of an installation's folder are deployed, and in which order.

A *delivery* is the last deploy of a stack from the folder, and its *mark* identifies the content. A *maker* is the
stack that declares a network, config or secret which others use.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto

from skep.model.spec import StackSpec
from skep.model.stacks.delivery import DeliveryView
from skep.planner.explain.messages import DEPLOYED_ELSEWHERE, STACK_REMOVED
from skep.planner.stacks.objects import declared, external
from skep.planner.stacks.routes import domains_of


class Verdict(Enum):
    """The state of a folder's stack on the server."""

    CHANGED = auto()
    """The folder has not delivered this content, or the stack was deleted since."""
    UNCONFIRMED = auto()
    """Its deploy has failed, or nobody waited for the end."""
    INCOMPLETE = auto()
    """The cluster has lost its services, or an object that only a deploy can bring back."""
    RESTORED = auto()
    """The store has gone back in time, so its mark may not be the last one."""
    DELIVERED = auto()
    MOVED = auto()
    """It is delivered, but `skep install --pull` has not found all of its tags unchanged."""
    PRUNABLE = auto()
    """It is delivered, but `skep deploy --prune` has found parts that are in no file."""
    UNSAVED = auto()
    """It is delivered, but lacks the usual backups, and the user has asked for it by name."""
    SCALED = auto()
    """It is delivered, but a user has scaled a service since, and has now asked for the stack by name."""
    REPLACED = auto()
    """A user has deployed or rolled back since. That stays."""
    ABANDONED = auto()
    """Like REPLACED, but the folder's version was never seen to succeed. skep itself may have rolled it back."""
    NAMED = auto()
    """It is replaced or abandoned, but the user has asked for it by name."""

    @property
    def deploys(self) -> bool:
        return self not in (Verdict.DELIVERED, Verdict.REPLACED, Verdict.ABANDONED)


def judge(mark: str, last: DeliveryView | None, reasons: Collection[str]) -> Verdict:
    """Compare the folder's mark with the last delivery. `reasons` are those of the stack's conditions."""
    if last is None or last.mark != mark:
        return Verdict.CHANGED
    if last.replaced or DEPLOYED_ELSEWHERE in reasons:
        return Verdict.REPLACED if last.confirmed else Verdict.ABANDONED
    if not last.confirmed:
        return Verdict.UNCONFIRMED
    if last.restored:
        return Verdict.RESTORED
    return Verdict.INCOMPLETE if STACK_REMOVED in reasons or "ObjectMissing" in reasons else Verdict.DELIVERED


def needs_of(stacks: Sequence[StackSpec], deliveries: Iterable[DeliveryView | None] = ()) -> dict[str, set[str]]:
    """For each stack: itself, and the stacks whose networks, configs or secrets it needs, also through others.

    With the last `deliveries`, a stack also needs the one that gives up a domain for it.
    """
    makers = {ref: stack.name for stack in stacks for ref in declared(stack.contents)}
    needs = {
        stack.name: {stack.name, *(makers[ref] for ref in external(stack.contents) if ref in makers)}
        for stack in stacks
    }
    for name, rivals in _rivals(stacks, {view.stack: view.hosts for view in deliveries if view}):
        needs[name] |= rivals
    # The transitive closure, by Warshall's algorithm.
    for between, further in needs.items():
        for needed in needs.values():
            if between in needed:
                needed.update(further)
    return needs


def _rivals(stacks: Sequence[StackSpec], held: Mapping[str, Collection[str]]) -> Iterator[tuple[str, set[str]]]:
    """Each stack with a new domain, and those of `stacks` that have it now or want it too.

    So a domain is given up before it is taken, and two stacks that both want a free one are refused together.
    """
    claimed = {stack.name: domains_of(stack).union(held.get(stack.name, ())) for stack in stacks}
    for stack in stacks:
        domains = {domain for service in stack.contents.services for domain in service.options.routed_names}
        if new := domains.difference(held.get(stack.name, ())):
            yield stack.name, {name for name, theirs in claimed.items() if new & theirs}


def held_back(stacks: Sequence[StackSpec], unopened: Mapping[str, str]) -> set[str]:
    """The stacks whose new volumes could start empty although they have backups, and the stacks that need those.

    `unopened` has the network of each repository that did not open. That network's maker cannot wait for it.
    """
    at_risk = {
        stack.name
        for stack in stacks
        for policy in stack.contents.policies.values()
        if policy.to in unopened and ("network", unopened[policy.to]) not in declared(stack.contents)
    }
    return {name for name, needed in needs_of(stacks).items() if needed & at_risk}


def waves(needs: Mapping[str, set[str]]) -> Iterator[list[tuple[str, ...]]]:
    """The requests that can run in parallel, makers first. Only stacks that need each other share a request."""
    left = set(needs)
    while left:
        free = {name for name in left if all(name in needs[other] for other in needs[name] & left)}
        yield sorted({tuple(sorted(needs[name] & left)) for name in free})
        left -= free


def awaited_first(stacks: Sequence[StackSpec]) -> set[str]:
    """The stacks whose deploys end before the next wave starts.

    A stack with a domain or URL is not among them: the proxy that serves it may be the stack that needs its network.
    """
    used = {ref for stack in stacks for ref in external(stack.contents)}
    makers = (stack for stack in stacks if declared(stack.contents) & used)
    return {stack.name for stack in makers if not _is_probed(stack)}


def _is_probed(stack: StackSpec) -> bool:
    return any(service.options.url or service.options.domains for service in stack.contents.services)

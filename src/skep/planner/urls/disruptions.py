"""Finds the known events that may explain why a service's URL fails.

skep does not know which proxy or database a URL needs. So these are only suspects: `watch.py` clears each one during
which the URL goes on answering.
"""

from collections.abc import Iterable, Mapping

from skep.model.overview import ProblemView
from skep.model.spec import WorkloadSpec
from skep.model.urls import UrlState
from skep.model.views import KeyView
from skep.planner.stacks.deploy import halt_of

Disruptions = Mapping[str, UrlState]
"""The present disruptions by ID, each with the state of a URL that fails during it."""


def may_need(service: WorkloadSpec, other: WorkloadSpec) -> bool:
    """Whether `other` is the service, a part of its stack, or may be its proxy or database."""
    is_for_runs = other.restart.is_one_shot and other.mode == "replicated" and not other.count
    if other.restart.once or other.schedule or is_for_runs:
        return False
    if other.ports or "host" in other.networks:
        return True
    if service.stack and other.stack and service.stack.stack == other.stack.stack:
        return True
    is_other_site = other.stack and other.stack.options.url
    return not is_other_site and not set(service.networks).isdisjoint(other.networks)


def outage_of(spec: WorkloadSpec, view: KeyView) -> UrlState | None:
    """Why the workload serves nothing, or None if it has a ready replica."""
    if view.stopped or view.removed:
        return UrlState.STOPPED
    if halt_of(view):
        return UrlState.HALTED
    if view.ready:
        return None
    return UrlState.STOPPED if spec.mode == "replicated" and not view.desired else UrlState.FAILING


def disruptions(
    cluster: str, needed: Iterable[tuple[WorkloadSpec, KeyView]], problems: Iterable[ProblemView]
) -> Disruptions:
    """The outages of the needed workloads, of the cluster and of its nodes, and a round that has stopped."""
    outages = ((view.key, outage_of(spec, view)) for spec, view in needed if view.cluster == cluster)
    found = {f"{key}/{state}": state for key, state in outages if state}
    for problem in problems:
        is_outage = problem.kind in ("node", "cluster") and problem.id == f"{problem.kind}/{problem.subject}"
        if problem.cluster == cluster and (is_outage or problem.reason == "MaintenanceStopped"):
            found[f"{problem.id}/{problem.reason}"] = UrlState.FAILING
    return found

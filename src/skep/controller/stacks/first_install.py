"""Runs the checks of admission on a folder's stacks without a server, for the plan of a first install."""

from collections.abc import Iterator, Sequence

from skep.controller.stacks.admission import (
    stack_faults,
    swarm_service_faults,
    undecided_faults,
)
from skep.controller.stacks.routing import routing_notes
from skep.controller.stacks.survey import StackSurvey
from skep.controller.state.stack_workloads import workloads_of
from skep.model.docker.engine import ClusterKind, ClusterSnapshot
from skep.model.domains.domains import PROXY_NETWORK
from skep.model.errors import Fault
from skep.model.remarks import Remark, as_notes
from skep.model.spec import StackSpec
from skep.model.stacks.risks import Road
from skep.model.suggest import SiteKind
from skep.model.volumes.volumes import backup_policies, kept_volumes
from skep.planner.stack_backups.policy_checks import policy_effects, set_faults, set_notes, summaries
from skep.planner.stacks.domains import NO_PROXY, domain_path
from skep.planner.stacks.objects import Inventory, declared
from skep.planner.stacks.risks import Acceptance, judge_risks
from skep.planner.volume_backups.database_upgrades import moving_tag_risks
from skep.planner.volume_backups.policy_checks import ClusterFacts, policy_faults, policy_notes
from skep.planner.volumes.checks import pin_faults, unpinned_data
from skep.planner.volumes.pins import pinned_by


def faults_on_any_swarm(spec: StackSpec) -> Iterator[Fault]:
    """The faults of a stack that no running service or existing object can excuse."""
    return swarm_service_faults(workloads_of(spec, spec.cluster))


def faults_on_new_swarm(spec: StackSpec, folder: Sequence[StackSpec]) -> Iterator[Fault]:
    """The faults of a stack on a Swarm that gets nothing but the stacks of its `folder`.

    A missing external object is none, because users can create it only once the Swarm exists.
    """
    survey = _survey(spec, folder)
    yield from stack_faults(survey, adopt=False)
    yield from undecided_faults(survey)
    yield from _data_faults(survey)
    routed = [service for service in spec.contents.services if service.options.domains]
    if routed and not any(("network", PROXY_NETWORK) in declared(stack.contents) for stack in folder):
        yield Fault(NO_PROXY, domain_path(routed[0]))


def remarks_on_new_swarm(spec: StackSpec, folder: Sequence[StackSpec], now_s: float) -> Iterator[Remark]:
    """The server's remarks about the stack's domains, volumes and backups, as far as the `folder` decides them."""
    survey = _survey(spec, folder)
    yield from routing_notes(survey)
    pinned = {volume for workload in survey.workloads for volume in pinned_by(workload)}
    for workload in survey.workloads:
        yield from as_notes(unpinned_data(workload, pinned.intersection(kept_volumes(workload))))
    risks = (risk for workload in survey.workloads for risk in moving_tag_risks(workload))
    yield from judge_risks(spec.name, risks, Acceptance(Road.INSTALL)).remarks
    workloads = [workload for stack in folder for workload in workloads_of(stack, stack.cluster)]
    yield from policy_notes(backup_policies(survey.workloads), (), workloads, now_s)
    if effects := policy_effects(spec.name, spec.contents, workloads, {}):
        yield from set_notes(spec.name, effects, {}, now_s, is_first=True)


def brief_remarks(folder: Sequence[StackSpec], now_s: float) -> dict[Remark, Remark]:
    """The brief form of each stack's note about its first backup policy, by that note."""
    workloads = [workload for stack in folder for workload in workloads_of(stack, stack.cluster)]
    briefs: dict[Remark, Remark] = {}
    for stack in folder:
        if effects := policy_effects(stack.name, stack.contents, workloads, {}):
            briefs |= summaries(stack.name, effects, now_s)
    return briefs


def _survey(spec: StackSpec, folder: Sequence[StackSpec]) -> StackSurvey:
    return StackSurvey(
        spec,
        controller="",
        cluster=ClusterSnapshot(spec.cluster, ClusterKind.SWARM, ()),
        before=None,
        stored={},
        local=frozenset(),
        reserved={},
        other_stacks=(),
        neighbours=[other for other in folder if other.key != spec.key],
        inventory=Inventory(spec.name),
        workloads=workloads_of(spec, spec.cluster),
        unreachable="the Swarm does not exist yet",
        site=SiteKind.FOLDER,
    )


def _data_faults(survey: StackSurvey) -> Iterator[Fault]:
    """The faults of volumes and backup policies. The folder's reader has checked the names of the repositories."""
    contents = survey.spec.contents
    facts = ClusterFacts(survey.workloads, engines=0, sites={})
    repositories = {policy.to for policy in contents.policies.values()}
    for service, workload in zip(contents.services, survey.workloads, strict=True):
        path = f"services.{service.name}.deploy.placement.constraints"
        yield from (Fault(text, path) for text in pin_faults(workload, None, {}))
        yield from policy_faults(workload, facts, repositories)
    yield from set_faults(survey.spec.name, contents, facts, repositories)

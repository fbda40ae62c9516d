"""Runs the checks of admission on a folder's stacks without a server, so that a first install can refuse them early."""

from collections.abc import Iterator, Sequence

from skep.controller.repository.stack_workloads import workloads_of
from skep.controller.stacks.admission import stack_faults, swarm_service_faults
from skep.controller.stacks.survey import StackSurvey
from skep.model.domains import PROXY_NETWORK
from skep.model.engine import ClusterKind, ClusterSnapshot
from skep.model.errors import Fault
from skep.model.spec import StackSpec
from skep.planner.backups.policy_checks import ClusterFacts, policy_faults
from skep.planner.sets.policy_checks import set_faults
from skep.planner.stacks.domains import NO_PROXY, domain_path
from skep.planner.stacks.objects import Inventory, declared
from skep.planner.volumes.checks import pin_faults


def faults_on_any_swarm(spec: StackSpec) -> Iterator[Fault]:
    """The faults of a stack that no running service or existing object can excuse."""
    return swarm_service_faults(workloads_of(spec, spec.cluster))


def faults_on_new_swarm(spec: StackSpec, folder: Sequence[StackSpec]) -> Iterator[Fault]:
    """The faults of a stack on a Swarm that gets nothing but the stacks of its `folder`.

    A missing external object is none, because users can create it only once the Swarm exists.
    """
    survey = StackSurvey(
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
    )
    yield from stack_faults(survey, adopt=False)
    yield from _data_faults(survey)
    routed = [service for service in spec.contents.services if service.options.domains]
    if routed and not any(("network", PROXY_NETWORK) in declared(stack.contents) for stack in folder):
        yield Fault(NO_PROXY, domain_path(routed[0]))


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

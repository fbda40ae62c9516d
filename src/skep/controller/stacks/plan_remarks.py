"""Collects the notes and warnings of a stack's plan that follow from its survey alone."""

from collections.abc import Sequence

from skep.controller.stacks.network_changes import left_network_warnings
from skep.controller.stacks.objects import contents_of
from skep.controller.stacks.rollbacks import rollback_remarks
from skep.controller.stacks.routing import release_notes, routing_notes
from skep.controller.stacks.survey import StackSurvey
from skep.controller.state.stack_history import since_deletion
from skep.controller.workloads.backend import CONTAINER_CLUSTERS
from skep.model.remarks import Remark, as_notes
from skep.model.views.views import ServicePlanView
from skep.planner.stacks import compose_projects
from skep.planner.stacks import on_engine as engine_stacks
from skep.planner.stacks.domains import lan_notes
from skep.planner.stacks.objects import data_of
from skep.planner.stacks.ports import port_remarks
from skep.planner.volumes.paths import path_notes
from skep.store.documents import SpecDocument


def survey_remarks(survey: StackSurvey, services: Sequence[ServicePlanView]) -> list[Remark]:
    """The remarks about the stack's files, in the order of the plan. `services` are the plans of its services."""
    return [
        *as_notes(() if survey.rollback else path_notes(survey.spec.contents, survey.earlier_contents())),
        *routing_notes(survey),
        *release_notes(survey, services),
        *left_network_warnings(survey),
        *rollback_remarks(survey),
        *lan_notes(survey.spec.contents.services),
        *_open_ports(survey, services),
    ]


def _open_ports(survey: StackSurvey, services: Sequence[ServicePlanView]) -> list[Remark]:
    """List the ports on a Swarm, unless the deploy changes no service."""
    has_changes = any(service.change not in ("unchanged", "orphaned") for service in services)
    return port_remarks(survey.spec) if has_changes and survey.cluster.kind not in CONTAINER_CLUSTERS else []


def cluster_remarks(survey: StackSurvey, before: SpecDocument | None) -> list[Remark]:
    """Return the plan's notes about the cluster, about Compose projects, and about a pause."""
    notes = (
        list(engine_stacks.notes(survey.workloads, survey.cluster)) if survey.cluster.kind in CONTAINER_CLUSTERS else []
    )
    notes += compose_projects.notes(survey.new_workloads(), survey.containers)
    if survey.unreachable:
        waits = "the rollback is checked when it responds" if survey.rollback else "the deploy waits for it"
        notes.append(f"not compared with the cluster, and {waits}: {survey.unreachable}")
        notes += _memory_notes(survey, before)
    if before and before.paused and not before.paused.automatic:
        notes.append(f"the stack is paused: services change after `skep stack resume {survey.spec.name}`")
    return [*as_notes(notes)]


def _memory_notes(survey: StackSurvey, before: SpecDocument | None) -> list[str]:
    """Name the configs and secrets that no successful deploy has sent to the unreachable cluster."""
    history = since_deletion(before) if before else ()
    deployed = contents_of([one for one in history if one.deploy and one.deploy.succeeded])
    known = {(kind, data.deployed_as) for contents in deployed for kind, data in data_of(contents)}
    sent = ((kind, data) for kind, data in data_of(survey.spec.contents) if data.content is not None)
    names = ", ".join(f"{kind} {data.name}" for kind, data in sent if (kind, data.deployed_as) not in known)
    loss = "A restart or a change of leader drops it; then deploy the same files again"
    return [f"the content of {names} waits only in this server's memory. {loss}"] if names else []

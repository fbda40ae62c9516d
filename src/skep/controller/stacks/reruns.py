"""Decides which undone jobs a deploy runs again, and says so in its plan.

A job is *undone* if a restore has brought back data from before its run. `controller/volume_backups/undone_jobs.py`
tracks that.
A deploy skips an unchanged job, so its release would start on data that lacks the migration. Therefore a deploy that
changes the stack, and is no rollback, *reruns* the undone jobs that a service waits for. Any other job might send mail
or import data twice, and is left to the user. `undone` always has full names.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import takewhile

from skep.controller.stacks.rollbacks import kept_job_warnings
from skep.controller.stacks.survey import StackSurvey
from skep.controller.state.released_builds import live_history, rolled_back_jobs
from skep.controller.state.stack_history import current_deploy, since_deletion, stack_of
from skep.model.remarks import Remark
from skep.model.spec import StackSpec
from skep.model.stack import Dependency, StackContents
from skep.model.state import Deploy, Revision
from skep.model.views.views import ServicePlanView
from skep.planner.stack_backups.undone_jobs import undone_note
from skep.planner.stacks.deploy import ServiceFacts
from skep.specs.canonical import to_json
from skep.store.documents import SpecDocument, readable

_RUNS_AGAIN = "the job runs again, because a restore has undone it"


def _due(spec: StackSpec, history: Sequence[Revision], undone: Collection[str], *, has_changes: bool) -> list[str]:
    """The short names of the jobs that a deploy of `spec` reruns, unless it is a rollback."""
    jobs = [service.name for service in spec.contents.services if f"{spec.name}_{service.name}" in undone]
    if not jobs or not (has_changes or _is_release(spec.contents, history)):
        return []
    return [job for job in jobs if _waiting_for(job, spec.contents, history)]


def _is_release(contents: StackContents, history: Sequence[Revision]) -> bool:
    """Whether the stack has changed since its last successful deploy. So the retry of a release is one too."""
    deploys = (revision.deploy or Deploy() for revision in history)
    unfinished = list(takewhile(lambda deploy: not deploy.succeeded, deploys))
    if len(unfinished) == len(history) or any(deploy.changes_services for deploy in unfinished):
        return True
    return stack_of(history[len(unfinished)].spec).contents != contents


def _waiting_for(job: str, contents: StackContents, history: Sequence[Revision]) -> dict[str, Dependency]:
    """The services that wait for the job to complete, each with that dependency.

    A rollback strips all dependencies of a kept job, and a deploy without the files builds on that spec. The revision
    before the rollback then still counts. A dependency that a user has removed does not.
    """
    has_own_needs = any(service.name == job and service.depends_on for service in contents.services)
    if job in contents.awaited or has_own_needs:
        return _dependencies_on(job, contents)
    precedes_rollback = False
    for revision in history:
        if waiting := _dependencies_on(job, stack_of(revision.spec).contents):
            return waiting if precedes_rollback else {}
        precedes_rollback = bool(revision.deploy and revision.deploy.restores)
    return {}


def _dependencies_on(job: str, contents: StackContents) -> dict[str, Dependency]:
    needs = ((service.name, need) for service in contents.services for need in service.depends_on)
    return {name: need for name, need in needs if need.service == job and need.condition == "completed"}


def _history(document: SpecDocument) -> Sequence[Revision]:
    return readable(since_deletion(document))


# --- Plans


def changes_services(services: Sequence[ServicePlanView]) -> bool:
    """Whether a plan changes a service. A moved tag does, although the stack's contents stay."""
    return any(service.change in ("created", "configured", "removed") for service in services)


def planned_reruns(survey: StackSurvey, services: Sequence[ServicePlanView], undone: Collection[str]) -> list[str]:
    """The full names of the jobs that the request reruns, if it makes a new generation."""
    if survey.rollback or survey.before is None or not undone:
        return []
    jobs = _due(survey.spec, _history(survey.before), undone, has_changes=changes_services(services))
    return [f"{survey.spec.name}_{job}" for job in jobs if job not in survey.abandoned_jobs]


def with_reruns(
    survey: StackSurvey, services: Sequence[ServicePlanView], undone: Collection[str]
) -> tuple[ServicePlanView, ...]:
    """Show the reruns in the plans of the jobs that would otherwise not run."""
    reruns = planned_reruns(survey, services, undone)

    def rerun(plan: ServicePlanView) -> ServicePlanView:
        if plan.name not in reruns or plan.restarts or plan.change == "created":
            return plan
        other = plan.note if plan.name in survey.services else ""  # a removed job's note says that it stays away
        note = "; ".join(filter(None, (other, _RUNS_AGAIN)))
        return replace(plan, change="configured", restarts=plan.replicas, note=note)

    return tuple(map(rerun, services))


def skipped_job_warnings(
    survey: StackSurvey, services: Sequence[ServicePlanView], undone: Collection[str]
) -> Iterator[Remark]:
    """Warn of the jobs that a deploy skips, although the data lacks their work, or may lack it."""
    services = [plan for plan in services if not survey.leaves(plan.name)]
    yield from kept_job_warnings(survey, [plan for plan in services if plan.name not in undone])
    for plan in services:
        if plan.name in undone and plan.change == "unchanged":
            yield Remark.warning(undone_note([plan.name], _rolled_back_after(survey)))


def rerun_warnings(
    survey: StackSurvey, services: Sequence[ServicePlanView], undone: Collection[str]
) -> Iterator[Remark]:
    """Warn of the reruns that repeat the work which a user has both rolled back and taken out of the data."""
    if survey.before is None or not (reruns := planned_reruns(survey, services, undone)):
        return
    rolled_back = rolled_back_jobs(survey.spec.name, live_history(survey.before))
    for plan in services:
        is_corrected = any(field.field in ("Image", "Command", "Args") for field in plan.fields)
        if plan.name in reruns and plan.name in rolled_back and not is_corrected:
            yield Remark.warning(
                f"{plan.name} runs again with the image of a release that was rolled back. "
                "If that job has damaged the data, correct it first"
            )


def _rolled_back_after(survey: StackSurvey) -> set[str]:
    """The jobs that a planned rollback leaves with an undone release. Any other deploy releases its jobs."""
    if survey.rollback is None or survey.before is None or not (history := live_history(survey.before)):
        return set()
    generation = survey.before.generation + 1
    planned = replace(history[0], generation=generation, spec=to_json(survey.spec), deploy=survey.rollback)
    return rolled_back_jobs(survey.spec.name, [planned, *history])


# --- Deploys


def reruns_of(document: SpecDocument, owned: Mapping[str, SpecDocument], undone: Collection[str]) -> tuple[str, ...]:
    """The `reruns` of the stack's deploy. A restore or a run changes them until the deploy has reached the job."""
    deploy = current_deploy(document)
    if document.removed or deploy.succeeded or deploy.restores:
        return deploy.reruns
    reached = {name for name, own in owned.items() if own.owner and own.owner.generation == document.generation}
    due = _due(stack_of(document.spec), _history(document), undone, has_changes=False)
    return tuple(sorted(reached.intersection(deploy.reruns) | set(due).difference(reached, deploy.abandoned_jobs)))


def waiting_for_reruns(document: SpecDocument, services: Sequence[ServiceFacts]) -> tuple[ServiceFacts, ...]:
    """Give the services back the dependencies on the deploy's reruns that a rollback has stripped."""
    contents = stack_of(document.spec).contents
    stripped = (job for job in current_deploy(document).reruns if job not in contents.awaited)
    waits = [_waiting_for(job, contents, _history(document)) for job in stripped]

    def with_waits(service: ServiceFacts) -> ServiceFacts:
        needs = [waiting[service.name] for waiting in waits if service.name in waiting]
        return replace(service, depends_on=(*service.depends_on, *needs)) if needs else service

    return tuple(map(with_waits, services))

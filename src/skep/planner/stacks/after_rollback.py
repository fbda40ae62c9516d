"""The advice for a stack whose old version runs again, and fails its visitors.

A rollback restores no data. If the release has migrated that, no retry helps, and a backup only saves the mismatch.
There are two *ways out*: the old data for the old version, or the newer version for the current data.
The same holds for a failed release whose migration has run, and whose old containers were never replaced.
If the rollback has restored a database's old password, that is the likely cause, and the data is not blamed.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from http import HTTPStatus

from skep.model import suggest
from skep.model.domains.urls import UrlState
from skep.model.formats.durations import time_text
from skep.model.spec import Kind
from skep.model.state import Deploy, Revision
from skep.model.views.overview import ProblemView, RootFault, ServiceSummary, Suspect
from skep.planner.stacks.before_release import restore_command

_NOTICES = frozenset({"DataNotRolledBack", "DataMayBeMigrated"})
_SYMPTOMS = frozenset(
    {
        "UrlFailing",
        "RequestsFailing",
        "CrashLooping",
        "RevisionFailed",
        "RolloutFailed",
        "RollFailed",
        "DeployFailed",
        "ProgressDeadlineExceeded",
    }
)
"""The reasons of the problems that newer data can cause, or that tell of the release which has left it."""


def ways_out(stack: str, history: Sequence[Revision], *, keeps_old_containers: bool) -> tuple[str, ...]:
    """The sentences for the case that the stack fails its visitors. Empty unless its data may be newer than its code.

    history: the revisions since the stack was last deleted, newest first.
    keeps_old_containers: its newest release has failed, and the previous specs of the failed services are restored.
    """
    deploy = (history[0].deploy if history else None) or Deploy()
    has_failed = deploy.failed and not deploy.succeeded
    if not deploy.restores:
        return _sentences(stack, deploy, 0) if has_failed and keeps_old_containers else ()
    if deploy.login_note:
        return (deploy.login_note,)
    if not (has_failed or (deploy.succeeded and deploy.data_note)):
        return ()
    undone = {one.generation: one.deploy for one in history if one.deploy and one.generation > deploy.restores}
    releases = {generation: one for generation, one in undone.items() if not one.restores}
    newer = max((generation for generation, one in releases.items() if one.succeeded), default=0)
    saved = (undone[generation] for generation in sorted(undone) if undone[generation].set_id)
    # Without the notice, a user has restored the data already, or has chosen to keep it.
    return _sentences(stack, next(saved, Deploy()) if deploy.data_note else Deploy(), newer)


def _sentences(stack: str, saved: Deploy, newer: int) -> tuple[str, ...]:
    """`saved` is the deploy with the backup from before the release. `newer` is a generation that worked, or 0."""
    forward = "deploy a corrected version"
    if newer:
        forward = f"return to the newer version: `{suggest.roll_back(stack)} --to {newer} --wait`"
    sentences = (
        "The old version may be unable to use the data that the release has left.",
        f"To keep that data, {forward}.",
    )
    if not saved.set_id:
        return sentences
    restore = (
        f"To keep the old version, and lose all changes since {time_text(saved.set_s)}, restore the backup from before "
        f"the release: `{restore_command(stack, saved, saved.set_repository)}`."
    )
    return (*sentences, restore)


def with_ways_out(
    problems: Iterable[ProblemView], ways: Mapping[str, Sequence[str]], services: Mapping[str, ServiceSummary]
) -> list[ProblemView]:
    """Give the problems of each stack that fails its visitors one suspect, and the stack's `ways` as their advice.

    `services` are the workloads that have a problem, by name.
    """
    found = {problem.id: problem for problem in problems}
    for stack, sentences in ways.items():
        own = {name: service for name, service in services.items() if service.stack == stack}
        related = [problem for problem in found.values() if _concerns(problem, stack, own)]
        if any(map(_is_other_cause, related)) or not _fails_visitors(related, own.values()):
            continue
        found |= {problem.id: problem for problem in _advised(related, stack, " ".join(sentences))}
    return list(found.values())


def _concerns(problem: ProblemView, stack: str, own: Mapping[str, ServiceSummary]) -> bool:
    return (problem.kind, problem.subject) == (Kind.STACK, stack) or not own.keys().isdisjoint(problem.services)


def _is_other_cause(problem: ProblemView) -> bool:
    """Whether a service is down for a reason that no data explains, such as a dead host or a missing image."""
    is_main = problem.id == f"{problem.kind}/{problem.subject}"
    return is_main and problem.reason not in (*_SYMPTOMS, "Repairing")


def _fails_visitors(problems: Iterable[ProblemView], services: Iterable[ServiceSummary]) -> bool:
    """Whether visitors get server errors. A failed rollback shows that before its domain has a problem of its own."""
    for problem in problems:
        has_server_error = Suspect(RootFault.BROKEN_SERVICE, problem.subject) in problem.suspects
        if problem.reason == "RequestsFailing" or (problem.reason == "UrlFailing" and has_server_error):
            return True
    domains = (domain for service in services if service.url for domain in service.url.domains)
    proxies = (proxy for domain in domains if domain.state is UrlState.FAILING for proxy in domain.proxies)
    return any(proxy.status >= HTTPStatus.INTERNAL_SERVER_ERROR for proxy in proxies)


def _advised(problems: Iterable[ProblemView], stack: str, advice: str) -> Iterator[ProblemView]:
    for problem in problems:
        if problem.reason not in _NOTICES | _SYMPTOMS:
            continue
        yield replace(
            problem,
            error="" if problem.reason in _NOTICES else problem.error,  # it would repeat the restore
            advice=advice,
            command=f"skep stack logs {stack}",
            remedy=None,
            suspects=(*problem.suspects, Suspect(RootFault.FAILED_RELEASE, stack)),
        )

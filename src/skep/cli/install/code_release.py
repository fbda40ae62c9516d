"""The requests with which a deployer, or an admin beside a source, releases builds and changes nothing else."""

import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import TypeVar
from urllib.parse import urlencode

from skep.cli import responses
from skep.cli.connection.api_requests import path_of
from skep.cli.connection.client import Client
from skep.cli.connection.polling import poll
from skep.cli.grammar.command_table import WAIT_S
from skep.cli.inputs.spec_files import FILES_TIMEOUT_S
from skep.cli.install.builds import SUBJECT_MAX
from skep.cli.install.short.steps import ReleaseSteps
from skep.cli.install.stacks.server import effects_of
from skep.cli.responses import ChangeView
from skep.cli.terminal.errors import CommandError, ServerRefusalError
from skep.cli.terminal.output import plain, say
from skep.cli.waits.earlier_release import await_release
from skep.cli.waits.wait import goals, wait_for
from skep.model.builds.project import Project, ProjectBuild, ProjectFile, ProjectView, RunningCommit

T = TypeVar("T")

ATTEMPTS = 5
"""How often a release is sent while other releases come first."""


@dataclass(frozen=True, slots=True)
class CodeRelease:
    """One release of a stack, or of its `preview` if that is not empty. Each method may raise CommandError.

    `consent` has the further fields of the request, which only an admin may send.
    """

    client: Client
    stack: str
    preview: str = ""
    consent: Mapping[str, object] = field(default_factory=dict)

    @property
    def target(self) -> str:
        """The stack that gets the builds."""
        return self.preview or self.stack

    def fetch(self) -> ProjectView:
        """The stack's project. The server refuses it if it would refuse the release."""
        path = f"{path_of('stack', self.stack)}/project?{urlencode({'preview': self.preview})}"
        return _project_view(self.with_retries(lambda: self.client.get(path, returns=responses.ProjectView)))

    def send(self, tags: Mapping[str, str], subject: str, check: Callable[[ProjectView], None]) -> ChangeView:
        """Release the builds of a commit with this `subject`. Each attempt may `check` the stack as it is by then."""
        why = plain(f"release: {subject[:SUBJECT_MAX]}" if subject else "skep deploy")
        body = {"builds": tags, "preview": self.preview, "why": why, **self.consent}
        for _ in range(ATTEMPTS):
            generation = self.fetch().generation  # first, so that a release which the wait misses is a conflict
            await_release(self.client, self.target, WAIT_S)
            check(self.fetch())
            if change := self._attempt({**body, "ifGeneration": generation}):
                return change
        raise CommandError(f"nothing was deployed, because {self.stack} keeps changing. Repeat this command")

    def _attempt(self, body: Mapping[str, object]) -> ChangeView | None:
        """Send the release. None if another change has come first."""
        path = f"{path_of('stack', self.stack)}/release"
        try:
            return self.with_retries(lambda: self.client.post(path, body, FILES_TIMEOUT_S, returns=ChangeView))
        except ServerRefusalError as refusal:
            if refusal.body["reason"] != "Conflict":
                raise
            return None

    def finish(self, change: ChangeView, steps: ReleaseSteps, images: Collection[str] = (), *, no_watch: bool) -> None:
        """Wait and report as any deploy does. `images` are the builds that hosts copy from each other."""
        [goal] = goals([change])
        steps.begin(goal, effects_of(change, {}, are_built=True, is_code=True), (), images)
        goal = replace(goal, until_serving=no_watch, gives_way=True)
        wait_for(self.client, [goal], WAIT_S, names_domains=False, narrator=steps)

    def with_retries(self, call: Callable[[], T]) -> T:
        """The result of a call, also through a change of leader."""
        return next(poll(self.client, call, say, deadline_s=time.monotonic() + WAIT_S))


def _project_view(view: responses.ProjectView) -> ProjectView:
    sent = view["project"]
    builds = (
        ProjectBuild(
            build["service"], build["keys"], build["digest"], tuple(build["secrets"]), tuple(build["variables"])
        )
        for build in sent["builds"]
    )
    files = (ProjectFile(file["path"], tuple(file["versions"])) for file in sent["files"])
    project = Project(tuple(builds), tuple(files), tuple(sent["production"]), tuple(sent["kept"]))
    running = tuple(RunningCommit(build["service"], build["commit"]) for build in view["running"])
    return ProjectView(view["stack"], view["original"], view["generation"], view["platform"], project, running)

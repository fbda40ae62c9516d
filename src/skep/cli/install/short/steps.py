"""Prints a line for each step of a release, once the server has reported its end.

The server times copies and backups. Any other step lasts from the one before it to the poll that shows its end.
"""

import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from skep.cli.connection.client import Client
from skep.cli.install.builds import copies_of
from skep.cli.install.short.failure import FailedRelease, is_failed_release
from skep.cli.install.short.plan import effect_lines, jobs_of
from skep.cli.install.stacks.server import DeployEffects
from skep.cli.responses import DeployView, KeyView, MemberView
from skep.cli.terminal.board import tell_above
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import INDENT, plain
from skep.cli.views.domain_lines import domains, results_text
from skep.cli.waits.failed_release import workloads_of
from skep.cli.waits.wait import Goal, ProgressLine
from skep.cli.waits.watched import is_watched
from skep.model.formats.sizes import size_text
from skep.specs.compose.folder import FolderStack

_NAME_WIDTH = len("backed up")
_UP = ("ready", "completed")


def step_line(name: str, took_s: float, detail: str = "") -> str:
    """The line of a step, in aligned columns."""
    return f"{INDENT}{plain(name):{_NAME_WIDTH}} {took_s:3.0f} s  {plain(detail)}".rstrip()


@dataclass(slots=True)
class StackRelease:
    """The deploy of one stack.

    began_s, since_s: the monotonic times of its start, and of the end of its last step.
    is_prepared: its copies and its backup are over.
    told: the full names of the services that have had their step.
    """

    stack: FolderStack
    generation: int
    effects: DeployEffects
    began_s: float
    since_s: float
    is_prepared: bool = False
    told: set[str] = field(default_factory=set)


class ReleaseSteps:
    """Implements `StepReport` for all stacks of one command, whose deploys may overlap.

    new_images: the builds that the command has made. Without `builds`, it makes none.
    names_stacks: the command may deploy several, so each step names its own.
    """

    def __init__(
        self, client: Client, cluster: str, new_images: Collection[str], *, builds: bool, names_stacks: bool
    ) -> None:
        self._client = client
        self._cluster = cluster
        self._new_images = new_images
        self._builds = builds
        self._names_stacks = names_stacks
        self._releases: dict[str, StackRelease] = {}
        self._watched: set[str] = set()
        self._failed: set[str] = set()

    def begin(self, stack: FolderStack, goal: Goal, effects: DeployEffects, told: Collection[str]) -> None:
        is_earlier = not goal.is_release  # the server had this version already, and its backup may be old
        now_s = time.monotonic()
        self._releases[goal.key] = StackRelease(stack, goal.generation, effects, now_s, now_s, is_prepared=is_earlier)
        self._tell_changes(stack, effects, told)

    def _tell_changes(self, stack: FolderStack, effects: DeployEffects, told: Collection[str]) -> None:
        lines = effect_lines(effects, is_built=self._builds and bool(stack.stack.builds))
        repeated = () if all(row in told for row in effects.other_rows) else effects.other_rows
        if untold := [line for line in lines if line not in told or line in repeated]:
            tell_above(*([f"{stack.spec.name}:"] if self._names_stacks else []), *untold)

    def has_told_domains(self, workload: KeyView) -> bool:
        """Whether this new view of a workload adds nothing to the report's lines about its domains."""
        is_as_told = (one.name in self._watched and one.is_well and not one.advice for one in domains([workload]))
        return workload["stack"] in self._failed or all(is_as_told)

    def see(self, views: Mapping[str, KeyView], rows: Sequence[ProgressLine]) -> Sequence[ProgressLine]:
        for key, release in self._releases.items():
            view = views.get(key)
            deploy = view.get("deploy") if view else None
            if view and deploy and view["observedGeneration"] == view["generation"] == release.generation:
                self._advance(release, view, deploy)
        stacks = [row for row in rows if row.key.startswith("stack/")]
        if not all(row.key in views and views[row.key].get("deploy") for row in stacks):
            return rows
        if all(row.done for row in stacks):
            for row in stacks:
                self._finish(views[row.key], views)
            return []
        if any(row.failed for row in stacks):
            return [] if all(self.explains(row, views[row.key]) for row in stacks) else rows
        if any(row.key in self._releases and not self._releases[row.key].is_prepared for row in stacks):
            return stacks
        return [row for row in rows if row.detail] or stacks

    def explains(self, line: ProgressLine, view: KeyView) -> bool:
        release = self._releases.get(line.key)
        return release is not None and is_failed_release(line, view, release.generation)

    def failure(self, view: KeyView, views: Mapping[str, KeyView], output: Sequence[str]) -> CommandError:
        release = self._releases.pop(view["key"])
        self._step(release, "failed")
        tell_above(*output, *([""] if output else []))
        self._failed.add(view["name"])
        replaced = release.effects.started - jobs_of(release.stack)
        failed = FailedRelease(self._client, view, views, replaced, builds=self._builds, has_output=bool(output))
        return CommandError(failed.report())

    def _advance(self, release: StackRelease, view: KeyView, deploy: DeployView) -> None:
        """Print the steps that have ended since the last poll."""
        if not release.is_prepared:
            if not any(member["life"] in (*_UP, "deploying", "failed", "stopped") for member in view["members"]):
                return
            self._end_preparation(release, deploy)
        self._tell_services(release, view, deploy)

    def _tell_services(self, release: StackRelease, view: KeyView, deploy: DeployView) -> None:
        started = [member for member in view["members"] if member["id"] in release.effects.started - release.told]
        for job in (member for member in started if member["life"] == "completed"):
            self._step(release, job["slot"])
            release.told.add(job["id"])
        others = jobs_of(release.stack) | release.told
        services = [member for member in started if member["wanted"] and member["id"] not in others]
        if services and all(_serves(member, deploy) for member in services):
            self._step(release, "serving", ", ".join(member["slot"] for member in services))
            release.told.update(member["id"] for member in services)

    def _end_preparation(self, release: StackRelease, deploy: DeployView) -> None:
        release.is_prepared = True
        release.since_s = time.monotonic()
        self._print_copies(release)
        if deploy["backupId"]:
            limit = " (only the dumps, no files)" if deploy["dumpsOnly"] else ""
            self._print(release, "backed up", deploy["backupSeconds"], deploy["backupId"] + limit)

    def _print_copies(self, release: StackRelease) -> None:
        images = {build.image for build in release.stack.stack.builds}.intersection(self._new_images)
        try:
            copies = copies_of(self._client, self._cluster, images) if images else []
        except CommandError as error:  # the step only adds to the report
            note = f"Note: the time and size of the copies of {release.stack.spec.name} could not be read: {error}"
            tell_above(INDENT + plain(note))
            return
        if copies:
            took_s = max(copy["endedSeconds"] for copy in copies) - min(copy["beganSeconds"] for copy in copies)
            size = size_text(sum(copy["sentBytes"] for copy in copies))
            hosts = len({copy["node"] for copy in copies})
            self._print(release, "copied", took_s, f"{size} to {hosts} {'host' if hosts == 1 else 'hosts'}")

    def _finish(self, view: KeyView, views: Mapping[str, KeyView]) -> None:
        """Print the last steps of a stack that the wait has found ready, and the remarks on its services."""
        if release := self._releases.pop(view["key"], None):
            changed = [member for member in view["members"] if member["id"] in release.effects.changed]
            workloads = workloads_of(changed, views)
            if answering := [domain for domain in domains(workloads) if domain.is_routed and domain.is_well]:
                self._step(release, "answers" if is_watched(view) else "watched", results_text(answering))
                self._watched.update(domain.name for domain in answering)
            if others := [member["slot"] for member in changed if member["id"] not in release.told]:
                self._step(release, "updated", ", ".join(others))
        tell_above(*service_notes(view))

    def _step(self, release: StackRelease, name: str, detail: str = "") -> None:
        now_s = time.monotonic()
        self._print(release, name, now_s - release.since_s, detail)
        release.since_s = now_s

    def _print(self, release: StackRelease, name: str, took_s: float, detail: str) -> None:
        stack = release.stack.spec.name if self._names_stacks else ""
        tell_above(step_line(name, took_s, ": ".join(filter(None, (stack, detail)))))


def _serves(member: MemberView, deploy: DeployView) -> bool:
    is_serving = deploy["isServing"] or member["slot"] in deploy["serving"]
    return member["life"] == "ready" or (member["life"] == "deploying" and is_serving)


def service_notes(view: KeyView) -> Iterator[str]:
    """The details in the last rows of a wait, such as of a killed container. The plan has named the orphans."""
    for member in view["members"]:
        if member["detail"] and member["life"] not in ("orphaned", "deploying"):
            yield INDENT + plain(f"Note: {member['id']} is {member['life']}: {member['detail']}")

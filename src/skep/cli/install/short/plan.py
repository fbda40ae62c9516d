"""Words the short plan: each stack's commits, the course of its release, and every other change and remark."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from skep.cli.install.stacks.plan import PlannedStack, StacksPlan, service_names
from skep.cli.install.stacks.server import by_workload, workloads_in
from skep.cli.terminal.output import INDENT, cut, joined, plain
from skep.installation.builds.origins import Source
from skep.model.builds.builds import commit_label
from skep.model.stacks.service_roles import jobs_in
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.folder import FolderStack

COMMIT_CHARACTERS = 7
SUBJECT_WIDTH = 60


def short_plan(folder: Path, plan: StacksPlan, built: Sequence[FolderStack], *, verbose: bool) -> list[str]:
    """The lines of the plan. `built` are the stacks whose source the command builds."""
    names = {stack.spec.name for stack in built}
    planned = {entry.stack.spec.name for entry in plan.stacks}
    others = [PlannedStack(stack) for stack in built if stack.spec.name not in planned]
    lines: list[str] = []
    for entry in (*plan.stacks, *others):
        name = entry.stack.spec.name
        if name in names and not entry.refusal:
            lines += _commit_lines(folder, entry.stack, plan.commits)
            lines += (INDENT + line for line in _course_lines(entry))
        else:
            is_new = entry.effects and entry.effects.is_new
            lines.append(f"{name}: {entry.action}" + (f" ({service_names(entry.stack)})" if is_new else ""))
        if entry.effects:
            lines += entry.effects.lines(verbose=verbose, has_course=name in names)
        lines += entry.details
    return [*lines, *plan.notes]


# --- Commits


def _commit_lines(folder: Path, stack: FolderStack, commits: Mapping[str, str]) -> Iterator[str]:
    """A line for each version of the stack's sources. `commits` are those of the deployed services."""
    versions: dict[tuple[str, str], list[ServiceBuild]] = {}
    for build in stack.stack.builds:
        source = Source(folder, build)
        origin = source.origin()
        label = commit_label(origin.commit, dirty=origin.dirty)
        versions.setdefault((label, source.subject() if label else ""), []).append(build)
    jobs = jobs_in(stack.spec.contents)
    for (label, subject), builds in versions.items():
        workloads = {build.workload for build in builds}
        # A job keeps the commit of a release that has failed or was rolled back.
        deployed = {commits.get(workload, "") for workload in workloads - jobs or workloads}
        old = ", ".join(sorted(_short(commit) for commit in deployed if commit))
        new = f'{_short(label)} "{cut(subject, SUBJECT_WIDTH)}"' if label else "a source outside of git"
        services = f" ({', '.join(build.service for build in builds)})" if len(versions) > 1 else ""
        change = new if old in ("", _short(label)) else f"{old} -> {new}"
        yield plain(f"{stack.spec.name}{services}: {change}")


def _short(label: str) -> str:
    commit, plus, rest = label.partition("+")
    return commit[:COMMIT_CHARACTERS] + plus + rest


# --- The course of a release


def _course_lines(entry: PlannedStack) -> Iterator[str]:
    """Say what new images lead to. Only the build shows whether there are any, even for an unchanged source."""
    effects = entry.effects
    if not entry.is_ordinary:
        yield entry.action[0].upper() + entry.action[1:]
    if effects and effects.is_blocked:
        return
    builds = by_workload(entry.stack, entry.stack.stack.builds)
    expected = [name for name in builds if effects and name in effects.new_builds]
    if effects and expected:
        backup = ["back up"] if effects.backs_up else []
        yield f"If the image changes: {', '.join([*backup, *_steps(entry.stack, expected, effects.started)])}"
    elif effects and effects.backs_up:
        yield "The deploy takes a backup first"
    if others := [name for name, build in builds.items() if build.record and name not in expected]:
        started = [spec.name for spec in workloads_in(entry.stack) if not spec.schedule]
        yield f"If {'another' if expected else 'the'} image changes: {', '.join(_steps(entry.stack, others, started))}"


def _steps(stack: FolderStack, workloads: Sequence[str], started: Iterable[str]) -> list[str]:
    """The steps for new images of these workloads. Only the `started` ones get new containers at once."""
    starting = {*started}
    jobs = jobs_in(stack.spec.contents)
    names = {workload: workload.removeprefix(f"{stack.spec.name}_") for workload in workloads}
    services = {
        "run": [name for workload, name in names.items() if workload in starting & jobs],
        "replace": [name for workload, name in names.items() if workload in starting - jobs],
        "update": [name for workload, name in names.items() if workload not in starting],
    }
    return [f"{verb} {joined(names)}" for verb, names in services.items() if names]

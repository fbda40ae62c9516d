"""Words the short plan: each stack's commits, the course of its release, and every other change and remark."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from skep.cli.install.stacks.plan import PlannedStack, StacksPlan
from skep.cli.install.stacks.server import DeployEffects, workloads_in
from skep.cli.terminal.output import INDENT, cut, plain, remark_line
from skep.installation.builds.origins import Source
from skep.model.builds.builds import commit_label
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.folder import FolderStack

COMMIT_CHARACTERS = 7
SUBJECT_WIDTH = 60


def short_plan(folder: Path, plan: StacksPlan, built: Sequence[FolderStack]) -> list[str]:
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
            lines.append(f"{name}: {entry.action}")
        if entry.effects:
            lines += effect_lines(entry.effects, is_built=name in names)
        lines += entry.details
    return [*lines, *plan.notes]


def effect_lines(effects: DeployEffects, *, is_built: bool) -> list[str]:
    """The changes and remarks of a deploy. If the stack `is_built`, its course stands for the routine ones."""
    remarks = (remark for remark in effects.remarks if not (is_built and remark.is_routine))
    return [*effects.other_rows, *(INDENT + remark_line(remark) for remark in remarks)]


def jobs_of(stack: FolderStack) -> set[str]:
    """The full names of the services that run to completion."""
    awaited = {f"{stack.spec.name}_{service}" for service in stack.spec.contents.awaited}
    return awaited | {spec.name for spec in workloads_in(stack) if spec.restart.is_one_shot or spec.schedule}


def joined(names: Iterable[str]) -> str:
    """Such as `a, b and c`."""
    *others, last = names
    return f"{', '.join(others)} and {last}" if others else last


# --- Commits


def _commit_lines(folder: Path, stack: FolderStack, commits: Mapping[str, str]) -> Iterator[str]:
    """A line for each version of the stack's sources. `commits` are those of the deployed services."""
    versions: dict[tuple[str, str], list[ServiceBuild]] = {}
    for build in stack.stack.builds:
        source = Source(folder, build)
        origin = source.origin()
        label = commit_label(origin.commit, dirty=origin.dirty)
        versions.setdefault((label, source.subject() if label else ""), []).append(build)
    jobs = jobs_of(stack)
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
    builds = entry.stack.stack.builds
    expected = [build for build in builds if effects and build.workload in effects.new_builds]
    if effects and expected:
        backup = ["back up"] if effects.backs_up else []
        yield f"If the image changes: {', '.join([*backup, *_steps(entry.stack, expected, effects.started)])}"
    elif effects and effects.backs_up:
        yield "The deploy takes a backup first"
    if others := [build for build in builds if build.record and build not in expected]:
        started = [spec.name for spec in workloads_in(entry.stack) if not spec.schedule]
        yield f"If {'another' if expected else 'the'} image changes: {', '.join(_steps(entry.stack, others, started))}"


def _steps(stack: FolderStack, builds: Sequence[ServiceBuild], started: Iterable[str]) -> list[str]:
    """The steps for these builds. Only the `started` services get new containers at once."""
    starting = {*started}
    jobs = jobs_of(stack)
    services = {
        "run": [build.service for build in builds if build.workload in starting & jobs],
        "replace": [build.service for build in builds if build.workload in starting - jobs],
        "update": [build.service for build in builds if build.workload not in starting],
    }
    return [f"{verb} {joined(names)}" for verb, names in services.items() if names]

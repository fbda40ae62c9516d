"""Sums up the plans and the deploys of an install's stacks. A new stack gets a line, and then only its remarks."""

import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from skep.cli.connection.client import Client
from skep.cli.install.short.steps import ReleaseSteps, StackRelease, service_notes, step_line
from skep.cli.install.stacks.options import StackOptions
from skep.cli.install.stacks.plan import PlannedStack, StacksPlan, full_lines, service_names
from skep.cli.install.stacks.server import DeployEffects
from skep.cli.responses import DeployView, KeyView
from skep.cli.terminal.board import tell_above
from skep.cli.terminal.output import INDENT, remark_line
from skep.cli.waits.wait import ProgressLine
from skep.installation.stack_files import brief_remarks
from skep.specs.compose.folder import FolderStack


def summed_up(plan: StacksPlan, folder: Sequence[FolderStack], options: StackOptions) -> list[str]:
    """The short plan of an install's stacks."""
    lines = [line for entry in plan.stacks for line in _stack_lines(entry, options)]
    return _with_brief_remarks([*lines, *plan.notes], folder) if plan.has_work else [*lines, *plan.notes]


def _stack_lines(entry: PlannedStack, options: StackOptions) -> Iterator[str]:
    effects = entry.effects
    if effects and effects.is_new:
        yield f"stack/{entry.stack.spec.name}: {entry.action} ({service_names(entry.stack)})"
        yield from _effect_lines(effects)
        yield from entry.details
    else:
        yield from (line for line in full_lines(entry, options) if not (effects and line == effects.totals))


def _effect_lines(effects: DeployEffects) -> list[str]:
    return [*_rows(effects), *(INDENT + remark_line(remark) for remark in effects.remarks)]


def _rows(effects: DeployEffects) -> Sequence[str]:
    return effects.unusual_rows if effects.is_new else effects.rows


def _with_brief_remarks(lines: Iterable[str], folder: Sequence[FolderStack]) -> list[str]:
    """The lines, with the brief form of each remark that has one."""
    pairs = brief_remarks(folder).items()
    briefs = {INDENT + remark_line(full): INDENT + remark_line(brief) for full, brief in pairs}
    return [briefs.get(line, line) for line in lines]


class InstallSteps(ReleaseSteps):
    """Implements `StepReport` with one step for each stack, and one for a backup before its deploy.

    A failure gets the full report, because its remedy may be another install. In a rebuild, the server's plan of a
    deploy would call the restored volumes new, so it is not shown.
    """

    def __init__(self, client: Client, cluster: str, folder: Sequence[FolderStack], *, is_rebuild: bool) -> None:
        super().__init__(client, cluster, (), builds=False, names_stacks=True)
        self._folder = folder
        self._is_rebuild = is_rebuild

    def _tell_changes(self, stack: FolderStack, effects: DeployEffects, told: Collection[str]) -> None:
        if self._is_rebuild:
            return
        rows = () if all(row in told for row in _rows(effects)) else _rows(effects)
        if untold := [line for line in _effect_lines(effects) if line not in told or line in rows]:
            tell_above(f"{stack.spec.key}:", *_with_brief_remarks(untold, self._folder))

    def explains(self, line: ProgressLine, view: KeyView) -> bool:
        return False

    def _tell_services(self, release: StackRelease, view: KeyView, deploy: DeployView) -> None:
        """The stack's one step stands for those of its services."""

    def _finish(self, view: KeyView, views: Mapping[str, KeyView]) -> None:
        if release := self._releases.pop(view["key"], None):
            tell_above(step_line("deployed", time.monotonic() - release.began_s, view["name"]))
        tell_above(*service_notes(view))

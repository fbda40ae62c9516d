"""Prints the short plan, and the steps of the builds and the hosts."""

import re
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from skep.cli.install.short.reminders import remind
from skep.cli.install.short.steps import step_line
from skep.cli.install.terminal import Terminal
from skep.cli.terminal.board import active_board, tell_above
from skep.cli.terminal.output import say, without_controls
from skep.installation.builds.builder import FolderBuilder
from skep.installation.hosts.host import Host
from skep.installation.surroundings import BuildPlan
from skep.model.installation.installation import HostState

_ABOUT_BUILD = re.compile(r"(?P<severity>\w+): (?P<build>[\w.-]+/[\w.-]+): (?P<text>.*)")
_ABOUT_SUBJECT = re.compile(r"(?P<subject>[\w./-]+): (?P<text>.*)")


class ShortTerminal(Terminal):
    """Implements Console. The stacks and builds need no headings, and a finished build leaves no row."""

    def show(self, sections: Mapping[str, Sequence[str]], notes: Sequence[str]) -> None:
        others = dict(sections)
        lines = [*others.pop("Stacks", ()), *others.pop("Builds", ())]
        say(*map(without_controls, _merged(lines)))
        super().show(others, notes)

    def confirm(self, otherwise: str = "nothing was changed") -> None:
        if self._is_confirmed:
            return
        remind()
        super().confirm(otherwise)
        if board := active_board():
            board.transcript += "\n"  # the terminal itself has printed the end of the answer

    def end_progress(self, done: Collection[str]) -> None:
        if board := active_board():
            board.show({})


class InstallTerminal(ShortTerminal):
    """Implements Console. Builds and volumes with the same plan share a line, and all hosts share one step."""

    def show(self, sections: Mapping[str, Sequence[str]], notes: Sequence[str]) -> None:
        for heading, full in sections.items():
            lines = _joined(_merged(full)) if heading in ("Builds", "Data") else full
            if heading in ("Builds", "Repositories", "Stacks"):  # their lines name their kinds
                say(*map(without_controls, lines))
            else:
                Terminal.show(self, {heading: lines}, ())
        Terminal.show(self, {}, notes)

    def end_progress(self, done: Collection[str]) -> None:
        board = active_board()
        changed = [address for address in done if board and address in board.subjects]
        super().end_progress(done)
        if changed:
            tell_above(step_line("set up", time.monotonic() - self._began_s, ", ".join(changed)))
        self._began_s = time.monotonic()


def _joined(lines: Iterable[str]) -> list[str]:
    """The lines, of which those that differ only in their subjects are joined in the place of the first."""
    subjects: dict[str, list[str]] = {}
    for line in lines:
        found = _ABOUT_SUBJECT.fullmatch(line)
        if found and found["subject"] != "Warning":
            subjects.setdefault(found["text"], []).append(found["subject"])
        else:
            subjects[line] = []
    return [f"{', '.join(names)}: {text}" if names else text for text, names in subjects.items()]


def _merged(lines: Iterable[str]) -> list[str]:
    """The lines, in which builds share a warning that each has word for word. Those warnings come last."""
    others = []
    builds: dict[tuple[str, str], list[str]] = {}
    for line in lines:
        if found := _ABOUT_BUILD.fullmatch(line):
            builds.setdefault((found["severity"], found["text"]), []).append(found["build"])
        else:
            others.append(line)
    return [*others, *(f"{severity}: {', '.join(names)}: {text}" for (severity, text), names in builds.items())]


@dataclass(frozen=True, slots=True)
class TimedBuilder:
    """Implements `Builder`, and prints one step for all builds. `on_built` gets their new images."""

    builder: FolderBuilder
    on_built: Callable[[Collection[str]], None] = lambda _: None

    async def plan(self, states: Sequence[HostState], hosts: Mapping[str, Host], *, needs_all: bool) -> BuildPlan:
        return await self.builder.plan(states, hosts, needs_all=needs_all)

    async def build(self, host: Host) -> bool:
        began_s = time.monotonic()
        has_changes = await self.builder.build(host)
        images = self.builder.new_images
        tell_above(step_line("built", time.monotonic() - began_s, "" if images else "no image has changed"))
        self.on_built(images)
        return has_changes

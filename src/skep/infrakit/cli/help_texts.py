"""The help and the usage of `infrakit`, in cobra's layout."""

from collections.abc import Iterable

from skep.infrakit.cli.command_table import COMMANDS, SECTIONS, Flag, inherited
from skep.infrakit.cli.parser import Line

TITLE = "infrakit cli"
OTHERS = {"version": "Print build version information"}


def help_text(line: Line) -> str:
    """The output of `--help`."""
    return f"{_title(line)}\n\n{usage_text(line)}"


def usage_text(line: Line) -> str:
    """The usage line, subcommands and flags."""
    name = " ".join(("infrakit", *line.path))
    command = line.command
    if command is None:
        parts = [f"Usage:\n  {name} [command]\n", _commands(line.path)]
    else:
        parts = [f"Usage:\n  {' '.join((name, *command.arguments))} [flags]\n"]
    own = command.flags if command else ()
    parts += [_flag_section("Flags", own), _flag_section("Global Flags" if own else "Flags", inherited(line.path))]
    if command is None:
        parts.append(f'Use "{name} [command] --help" for more information about a command.\n')
    return "\n".join(part for part in parts if part)


def _title(line: Line) -> str:
    if line.command:
        return line.command.help
    return SECTIONS[line.path[0]][0] if line.path else TITLE


def _commands(path: tuple[str, ...]) -> str:
    if path:
        below = {command.path[1]: command.help for command in COMMANDS if command.path[:1] == path}
    else:
        below = {**{name: title for name, (title, _) in SECTIONS.items()}, **OTHERS}
    return "Available Commands:\n" + "".join(f"  {name:<12}{title}\n" for name, title in sorted(below.items()))


def _flag_section(title: str, flags: Iterable[Flag]) -> str:
    rows = [(_spelled(flag), _meaning(flag)) for flag in sorted(flags, key=lambda flag: flag.name)]
    if not rows:
        return ""
    width = max(len(spelled) for spelled, _ in rows)
    return f"{title}:\n" + "".join(f"{spelled:<{width}}   {meaning}\n" for spelled, meaning in rows)


def _spelled(flag: Flag) -> str:
    short = f"-{flag.short}, " if flag.short else "    "
    kind = f" {flag.kind}" if flag.kind else ""
    return f"  {short}--{flag.name}{kind}"


def _meaning(flag: Flag) -> str:
    shown = f'"{flag.default}"' if isinstance(flag.default, str) else str(flag.default)
    return f"{flag.help} (default {shown})" if flag.default else flag.help

"""Reads a command line with Click, by the command table: help, usage errors and shell completion."""

from difflib import get_close_matches
from typing import Any, NoReturn

import click
from click.shell_completion import CompletionItem

import skep
from skep.cli.grammar.command_table import (
    ALIASES,
    COMMANDS,
    CONNECTION,
    DAILY,
    SECTIONS,
    STACK_TASKS,
    STARTS_A_SERVER,
    TASKS,
)
from skep.cli.grammar.hints import COMMAND_HINTS, option_hint
from skep.cli.grammar.parameters import Command, offered_names
from skep.installation.selection import FOLDER_FLAG, FOLDER_VARIABLE, real_folder

HELP_WORDS = {
    "group": {"name": "workers", "members": "machines", "kept": " Your own hosts are never destroyed."},
    "workload": {"name": "web", "members": "replicas", "kept": ""},
    "stack": {"name": "shop", "members": "services", "kept": ""},
}
"""The values of the placeholders in the help of the commands that several kinds share."""

SHOWS_ALL = "skep.help_all"
"""The key in a context's `meta` that --help-all sets."""

Read = tuple[Command, dict[str, Any]]


def read(arguments: list[str]) -> Read:
    """Return the command and its values. Raises ClickException for wrong usage, and Exit after printing help."""
    with cli.make_context("skep", list(arguments)) as context:
        found: Read = cli.invoke(context)
        return found


def complete(arguments: list[str]) -> NoReturn:
    """Answer a shell's completion request."""
    cli.main(arguments, prog_name="skep")
    raise AssertionError("Click ends the process itself")


def _help(row: Command) -> str:
    """The function's docstring. Placeholders are filled in for the commands that several kinds share."""
    text = row.load().__doc__ or ""
    if row.short_for:
        return text.replace(f"  skep {row.short_for} ", f"  skep {row.name} ")
    return text.format(kind=row.path[0], command=row.path[-1], **HELP_WORDS[row.path[0]]) if row.fixed else text


def summary(command: click.Command) -> str:
    """The first line of a command's help."""
    return (command.help or "").partition("\n")[0]


def _help_all_option(text: str) -> click.Option:
    def show(context: click.Context, _: click.Parameter, is_given: bool) -> None:
        if is_given and not context.resilient_parsing:
            context.meta[SHOWS_ALL] = True
            click.echo(context.get_help())
            context.exit()

    return click.Option(["--help-all"], is_flag=True, is_eager=True, expose_value=False, callback=show, help=text)


def folder_option(*, hidden: bool = False) -> click.Option:
    """The option -C. It selects the installation while the line is parsed, so shell completion follows it too."""
    return click.Option(
        ["-C", "--folder", "installation_folder"],
        metavar="FOLDER",
        multiple=True,
        expose_value=False,
        hidden=hidden,
        callback=_select_folder,
        shell_complete=click.Path(file_okay=False).shell_complete,
        help=f"The installation. [default: here or above, or else {FOLDER_VARIABLE}]",
    )


def _select_folder(_context: click.Context, _option: click.Parameter, paths: tuple[str, ...]) -> None:
    for path in paths:
        if not path:  # usually an unset variable in a script
            raise click.BadParameter("the folder's name is empty")
        if FOLDER_FLAG.path is not None and real_folder(FOLDER_FLAG.path) != real_folder(path):
            raise click.BadParameter(f"name one installation, not both {FOLDER_FLAG.path} and {path}")
        FOLDER_FLAG.path = path


class TableCommand(click.Command):
    """One row of the command table. Invoking it returns the row and the parsed values."""

    def __init__(self, row: Command) -> None:
        self.row = row
        super().__init__(
            row.path[-1],
            params=[*row.parameters, *(CONNECTION if row.client else ()), folder_option(hidden=row.settings)],
            callback=lambda **values: (row, {**values, **self._passed}),
            help=_help(row),
        )
        self._passed: dict[str, Any] = {}
        self._options = {
            flag: option for option in self.params if isinstance(option, click.Option) for flag in option.opts
        }

    def get_params(self, ctx: click.Context) -> list[click.Parameter]:
        if not self.row.settings:
            return super().get_params(ctx)
        from skep.cli.grammar.settings_flags import flags  # noqa: PLC0415 - the server's settings

        shows_all = SHOWS_ALL in ctx.meta or ctx.resilient_parsing or self.row.name in STARTS_A_SERVER
        help_all = _help_all_option("Show this message with all of the server's settings.")
        return [*flags(shows_all=shows_all), *super().get_params(ctx), help_all]

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Split off the words after `--`, which Click would treat as positional arguments."""
        args, self._passed = self._split(args)
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            if hint := option_hint(self.row.full_path, error.option_name):
                ctx.fail(f"{error.message} {hint}")
            raise
        except click.MissingParameter as error:
            if self.row.name == "stack wait":
                hint = "To wait for a deploy, run `skep wait stack/NAME`."
                raise click.MissingParameter(hint, ctx, error.param) from error
            raise

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Offer options and, where a command to run may begin, the services of the named stack."""
        if self.row.runs_command and not self._passed[self.row.passes_on] and not incomplete.startswith("-"):
            return [CompletionItem(name) for name in offered_names("service", incomplete, ctx)]
        return super().shell_complete(ctx, incomplete)

    def _split(self, words: list[str]) -> tuple[list[str], dict[str, Any]]:
        """Separate this command's own words from those that it passes on, which are returned under their keyword."""
        if self.row.full_path[0] == "stack":
            return self._without_docker_spellings(words), {}
        if not self.row.passes_on:
            return words, {}
        has_argument = False
        rest = enumerate(words)
        for at, word in rest:
            if word == "--":
                return words[:at], {self.row.passes_on: tuple(words[at + 1 :])}
            if self._awaits_value(word):
                next(rest, None)
            elif word[:1] != "-" and self.row.runs_command:
                if has_argument:
                    return words[:at], {self.row.passes_on: tuple(words[at:])}
                has_argument = True
        return words, {self.row.passes_on: ()}

    def _without_docker_spellings(self, words: list[str]) -> list[str]:
        """Rewrite `-c=FILE` and `--switch=BOOLEAN`, which docker accepts. `--detach=false` becomes `--wait`."""
        rewritten: list[str] = []
        for word in words:
            flag, equals, value = word.partition("=")
            option = self._options.get(flag)
            if not equals or option is None or (rewritten and self._awaits_value(rewritten[-1])):
                rewritten.append(word)
            elif not option.is_flag:
                rewritten += [flag, value]
            elif value.lower() in {"false", "f", "0"}:
                if option.name == "detach":
                    rewritten.append("--wait")
            else:
                rewritten.append(flag if value.lower() in {"true", "t", "1"} else word)
        return rewritten

    def _awaits_value(self, word: str) -> bool:
        """Whether the next word is this option's value, as after `--user`, `-u` or `-itu`."""
        switches = "".join(flag[1] for flag, option in self._options.items() if option.is_flag and len(flag) == 2)
        flag = word[:1] + word[1:].lstrip(switches)
        return flag in self._options and not self._options[flag].is_flag

    def make_context(self, *args: Any, **options: Any) -> click.Context:
        try:
            return super().make_context(*args, **options)
        except click.ClickException as error:
            if self.row.failure_code:
                vars(error).update(exit_code=self.row.failure_code)
            raise


class TableGroup(click.Group):
    """The subcommands of `path`, in table order, built on demand."""

    def __init__(self, path: tuple[str, ...], **options: Any) -> None:
        super().__init__(**options)
        self._rows = {row.path[len(path)]: row for row in COMMANDS if row.path[: len(path)] == path}
        self._path = path

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(self._rows)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        cmd_name = ALIASES.get(" ".join((*self._path, cmd_name)), cmd_name)
        return self._command(cmd_name) if cmd_name in self._rows else None

    def _command(self, name: str) -> click.Command:
        row = self._rows[name]
        path = (*self._path, name)
        return (
            TableCommand(row)
            if row.path == path
            else TableGroup(path, name=name, help=SECTIONS[name], params=[folder_option(hidden=True)])
        )

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands by task, in one column. Click would cut long summaries off."""
        width = max(map(len, self._rows))
        tasks = {"": TASKS, "stack": STACK_TASKS}.get(" ".join(self._path), {"Commands": tuple(self._rows)})
        for heading, names in tasks.items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), summary(self._command(name))) for name in names])

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Suggest similar names. Click cannot, because the commands are built on demand."""
        try:
            return super().resolve_command(ctx, args)
        except click.NoSuchCommand as error:
            if self._path == ("env",) and (len(args) == 1 or args[1].startswith("-")):  # `skep env STACK`
                return super().resolve_command(ctx, ["ls", *args])
            if self._path == ("env",) and any("=" in word for word in args[1:]):
                ctx.fail("To set a variable, run `skep env set STACK NAME=VALUE`.")
            if hint := COMMAND_HINTS.get(" ".join((*self._path, error.command_name))):
                ctx.fail(f"{error.message} {hint}")
            if not self._path and any(row.path == ("stack", error.command_name) for row in COMMANDS):
                ctx.fail(f"{error.message} For a stack, run `skep stack {error.command_name}`.")
            names = [name for name in self._rows if name != "down"]  # too destructive to suggest
            closest = get_close_matches(error.command_name, names, n=1)
            raise click.NoSuchCommand(error.command_name, possibilities=closest, ctx=ctx) from error


class RootGroup(TableGroup):
    """The top-level command, whose help fits one screen."""

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Describe the daily commands and only name the others, unless --help-all was given."""
        if SHOWS_ALL in ctx.meta:
            super().format_commands(ctx, formatter)
            return
        with formatter.section("Daily commands"):
            formatter.write_dl([(name, summary(self._command(name))) for name in DAILY])
        with formatter.section("Other commands"):
            formatter.write_text(", ".join(sorted(self._rows.keys() - DAILY)))


@click.version_option(skep.__version__, message="%(prog)s %(version)s")
def _cli() -> None:
    """Turn your own hosts and Compose files into a self-healing Docker Swarm, with HTTPS, backups and alerts.

    \b
    Examples:
      skep init prod admin@192.0.2.11 admin@192.0.2.12 admin@192.0.2.13
      skep install prod
      skep deploy shop  # in the folder prod

    `skep COMMAND --help` shows the options and examples of a command.
    """


cli = click.command(
    cls=RootGroup,
    path=(),
    params=[folder_option(), _help_all_option("Describe every command.")],
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
)(_cli)

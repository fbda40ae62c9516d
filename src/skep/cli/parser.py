"""The full parser, built with Click from the command table: help, usage errors and shell completion."""

from __future__ import annotations

from typing import Any, NoReturn

import click

import skep
from skep.cli.command_table import ALIASES, COMMANDS, SECTIONS, Command, Parameter
from skep.cli.completion import offered

HELP_WORDS = {
    "group": {"name": "workers", "members": "machines", "kept": " Your own hosts are never destroyed."},
    "workload": {"name": "web", "members": "replicas", "kept": ""},
    "stack": {"name": "shop", "members": "services", "kept": ""},
}

_DRAIN = "To move all replicas off a node and keep new ones away, run `skep drain NODE`."
_ACTIVATE = "To let a node take replicas again, run `skep activate NODE`."
_REPLICAS = "To list the replicas of a workload, run `skep workload describe NAME`."
_DESCRIBE = "Run `skep workload describe NAME`, `skep group describe ID` or `skep cluster describe NAME`."

COMMAND_HINTS = {
    "cordon": _DRAIN,
    "uncordon": _ACTIVATE,
    "service": "skep manages services as workloads. To list them, run `skep workload ls`.",
    "ps": f"To list workloads, run `skep workload ls`. {_REPLICAS}",
    "get": "Run `skep status`, `skep workload ls`, `skep group ls` or `skep node ls`.",
    "describe": _DESCRIBE,
    "node drain": _DRAIN,
    "node activate": _ACTIVATE,
    "node update": "To change a node's availability, run `skep drain NODE` or `skep activate NODE`.",
    "stack config": "Run `skep stack render -c FILE NAME`. Its output includes the values of secrets.",
    "workload exec": "To run a command in a replica, run `skep exec NAME`.",
    "workload ps": _REPLICAS,
    "workload delete": "To delete a workload, run `skep workload rm NAME`.",
    "stack delete": "To delete a stack, run `skep stack rm NAME`.",
    "compose": "To deploy a Compose file, run `skep stack deploy -c FILE NAME`.",
    "deploy": "Run `skep stack deploy -c FILE NAME`, or `skep apply -f FILE`.",
    "stack exec": "To run a command in a service, run `skep exec STACK_SERVICE`.",
    "stack scale": "To scale a service until the next deploy, run `skep workload scale STACK_SERVICE COUNT`.",
    "stack plan": "To preview a deploy, run `skep stack deploy --dry-run -c FILE NAME`.",
    "stack wait": "To wait for a stack, run `skep wait stack/NAME`.",
}
"""What to run instead of the commands that users know from docker and kubectl."""

CONTAINER_LOG_OPTIONS = ("--tail", "-n", "--timestamps", "-t", "--no-prefix")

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


class _Type(click.ParamType[Any]):
    """Adapts a parameter's converter to Click."""

    def __init__(self, parameter: Parameter) -> None:
        self.name = parameter.metavar or "text"
        self._convert = parameter.convert

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if not isinstance(value, str):
            return value
        try:
            return self._convert(value)
        except ValueError as error:
            self.fail(str(error), param, ctx)


def _parameter(one: Parameter) -> click.Parameter:
    if one.switch:
        return click.Option([*one.flags, one.name], is_flag=True, help=one.help)
    # Click treats default=None as a value, so required parameters get no default.
    default: dict[str, Any] = {} if one.required or one.many else {"default": one.default}
    kind: click.ParamType[Any] = click.Choice(one.choices) if one.choices else _Type(one)
    if not one.flags:
        return click.Argument(
            [one.name],
            type=kind,
            metavar=one.metavar,
            nargs=-1 if one.many else 1,
            required=one.required and not one.unless,
            shell_complete=_offer(one),
            **default,
        )
    return click.Option(
        [*one.flags, one.name],
        type=kind,
        metavar=one.metavar,
        multiple=one.many,
        required=one.required,
        show_default=bool(one.choices),
        help=one.help,
        shell_complete=_offer(one),
        **default,
    )


def _offer(one: Parameter) -> Any:
    if not one.completes:
        return None
    if one.completes == "file":
        return click.Path().shell_complete

    def names(context: click.Context, parameter: click.Parameter, begun: str) -> list[str]:
        return offered(one.completes, begun, context.params)

    return names


def _help(row: Command) -> str:
    """The function's docstring. Placeholders are filled in for the commands that several kinds share."""
    text = row.load().__doc__ or ""
    return text.format(kind=row.path[0], command=row.path[-1], **HELP_WORDS[row.path[0]]) if row.fixed else text


def _stack_option_hint(command: str, option: str) -> str:
    """The replacement for an option that users know from docker or docker compose, if any."""
    if option in {"-f", "--file"} and command in {"deploy", "render"}:
        return "Name the stack file with -c."
    if option in {"-f", "--filter"} and command in {"ps", "services"}:
        return f"To select services, run `skep stack {command} NAME SERVICE…`."
    return "For scripts, use -o json." if option == "--format" else ""


class TableCommand(click.Command):
    """One row of the command table. Invoking it returns the row and the parsed values."""

    def __init__(self, row: Command) -> None:
        self.row = row
        super().__init__(
            row.path[-1],
            params=[_parameter(one) for one in row.parameters],
            callback=lambda **values: (row, {**values, **self._passed}),
            help=_help(row),
        )
        self._passed: dict[str, Any] = {}

    def get_params(self, ctx: click.Context) -> list[click.Parameter]:
        if not self.row.settings:
            return super().get_params(ctx)
        from skep.cli.settings_flags import flags  # noqa: PLC0415 - slow to import

        return [*flags(), *super().get_params(ctx)]

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Split off the words after `--`, which Click would treat as positional arguments."""
        args, self._passed = self.row.split(args)
        try:
            rest = super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            if self.row.path == ("logs",) and error.option_name in CONTAINER_LOG_OPTIONS:
                ctx.fail(f"{error.message} For the output of containers, run `skep workload logs NAME`.")
            if self.row.path[0] == "stack" and (hint := _stack_option_hint(self.row.path[1], error.option_name)):
                ctx.fail(f"{error.message} {hint}")
            raise
        for one, parameter in zip(self.row.parameters, self.params, strict=True):
            if one.unless and not (ctx.resilient_parsing or ctx.params[one.name] or ctx.params[one.unless]):
                raise click.MissingParameter(ctx=ctx, param=parameter)
        return rest

    def make_context(self, *args: Any, **options: Any) -> click.Context:
        try:
            return super().make_context(*args, **options)
        except click.ClickException as error:
            if self.row.failure_code:
                error.__dict__["exit_code"] = self.row.failure_code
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
        row = self._rows.get(cmd_name)
        if row is None:
            return None
        path = (*self._path, cmd_name)
        if row.path == path:
            return TableCommand(row)
        return TableGroup(path, name=cmd_name, help=SECTIONS[cmd_name])

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Suggest similar names. Click cannot, because the commands are built on demand."""
        try:
            return super().resolve_command(ctx, args)
        except click.NoSuchCommand as error:
            if hint := COMMAND_HINTS.get(" ".join((*self._path, error.command_name))):
                ctx.fail(f"{error.message} {hint}")
            names = [name for name in self._rows if name != "down"]  # too destructive to suggest
            raise click.NoSuchCommand(error.command_name, possibilities=names, ctx=ctx) from error


@click.version_option(skep.__version__, message="%(prog)s %(version)s")
def _cli() -> None:
    """Keep Docker Swarms at their desired state, from bare machines to running containers.

    \b
    Examples:
      skep serve &
      skep apply -f examples/quickstart.yaml --wait
      skep status
    """


cli = click.command(
    cls=TableGroup, path=(), context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100}
)(_cli)

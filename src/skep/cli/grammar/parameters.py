"""The parts of a row in the command table: the command, and its options and arguments as Click's parameters."""

import gc
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from importlib import import_module
from types import ModuleType
from typing import Any

import click

COMPLETION_VARIABLE = "_SKEP_COMPLETE"
"""The variable with which a shell asks Click for completions."""

Convert = Callable[[str], Any]
"""Parses a value, or raises ValueError."""


@dataclass(frozen=True, slots=True)
class Command:
    """One row of the command table: a name, its function (`module:name` in `commands/`) and its parameters.

    fixed: extra keyword arguments.
    client: the function also gets a Client.
    settings: the command accepts the server's flags.
    failure_code: replaces exit codes 1 and 2 for errors.
    passes_on: the keyword that receives the words after `--`.
    runs_command: those words may also start at the second argument, without `--`, as in `docker exec`.
    short_for: the command that this one abbreviates, such as `stack ps`.
    """

    name: str
    function: str
    parameters: Sequence[click.Parameter] = ()
    fixed: Mapping[str, str] = field(default_factory=dict)
    client: bool = True
    settings: bool = False
    failure_code: int | None = None
    passes_on: str = ""
    runs_command: bool = False
    short_for: str = ""

    @property
    def path(self) -> tuple[str, ...]:
        return tuple(self.name.split())

    @property
    def full_path(self) -> tuple[str, ...]:
        """The path of the command's long form."""
        return tuple(self.short_for.split()) or self.path

    def load(self) -> Callable[..., int | None]:
        """Import the function, which returns an exit code or None."""
        module, name = self.function.split(":")
        function: Callable[..., int | None] = getattr(_imported(f"skep.cli.commands.{module}"), name)
        return function


def _imported(name: str) -> ModuleType:
    if name in sys.modules:
        return sys.modules[name]
    with importing():
        return import_module(name)


@contextmanager
def importing() -> Iterator[None]:
    """Keep the garbage collector from scanning the objects of the block's imports. They live as long as the process."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def switch(name: str, *flags: str, help: str) -> click.Parameter:
    """An option without a value. `name` is the function's keyword."""
    return click.Option([*flags, name], is_flag=True, help=help)


def option(
    name: str,
    *flags: str,
    convert: Convert = str,
    choices: Sequence[str] = (),
    many: bool = False,
    completes: str = "",
    **more: Any,
) -> click.Parameter:
    """An option with a value. The first of its `choices` is the default. `more` goes to Click.

    many: collects a tuple. completes: the kinds of names for shell completion, such as `stack key` or `file`.
    """
    if choices:
        more = {"default": choices[0], "show_default": True} | more
    kind = click.Choice(choices) if choices else _Type(convert)
    return click.Option([*flags, name], type=kind, multiple=many, shell_complete=_offer(completes), **more)


def argument(
    name: str,
    *,
    convert: Convert = str,
    choices: Sequence[str] = (),
    many: bool = False,
    completes: str = "",
    required: bool = True,
    unless: tuple[str, ...] = (),
    **more: Any,
) -> click.Parameter:
    """A positional argument; see `option`. `unless` names the options that can replace it."""

    def check(context: click.Context, parameter: click.Parameter, value: Any) -> Any:
        if unless and not (value or any(map(context.params.get, unless)) or context.resilient_parsing):
            raise click.MissingParameter(ctx=context, param=parameter)
        return value

    return click.Argument(
        [name],
        type=click.Choice(choices) if choices else _Type(convert),
        nargs=-1 if many else 1,
        required=required and not unless,
        callback=check,
        shell_complete=_offer(completes),
        **more,
    )


class _Type(click.ParamType[Any]):
    """Adapts a converter to Click."""

    name = "text"

    def __init__(self, convert: Convert) -> None:
        self._convert = convert

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        try:
            return self._convert(value) if isinstance(value, str) else value
        except ValueError as error:
            self.fail(str(error), param, ctx)


def _offer(kind: str) -> Any:
    """Click's completion callback for this kind of names. None if `kind` is empty."""
    if kind == "file":
        return click.Path().shell_complete
    return (lambda context, _, begun: offered_names(kind, begun, context)) if kind else None


def offered_names(kind: str, begun: str, context: click.Context) -> list[str]:
    """The names of this kind with which a shell may complete `begun`."""
    from skep.cli.grammar.completion import complete_names  # noqa: PLC0415 - the tables of many commands

    return complete_names(kind, begun, context.params)

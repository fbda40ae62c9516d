"""Entry point of `skep`: parses the arguments, runs the command and sets the exit code."""

import io
import os
import sys
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from typing import cast

import click

from skep import __version__
from skep.cli.connection.find_server import find_client
from skep.cli.grammar import parser
from skep.cli.grammar.command_table import COMMANDS, CONNECTION, SERVERS, STARTS_A_SERVER
from skep.cli.grammar.hints import file_hint
from skep.cli.grammar.parameters import COMPLETION_VARIABLE, Command
from skep.cli.grammar.service_names import resolve_service
from skep.cli.terminal.errors import CommandError, texts_of
from skep.cli.terminal.output import drop_output, flush, printing
from skep.installation.selection import (
    FOLDER_FLAG,
    forget_selection,
    repeat_server,
    selected_marker,
    with_site_commands,
)
from skep.model.errors import SkepError, leaf_errors

INTERRUPTED = 130
BROKEN_PIPE = 141
"""The shell's exit code for a process killed by SIGPIPE."""
INTERNAL = 70

RUN_THERE = "For another host, log in and run it there."


def main(arguments: Sequence[str] | None = None) -> None:
    """Run a command and exit with its code. Errors are printed without a traceback."""
    _replace_closed_streams()
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")  # escape unencodable characters, as stderr does
    sys.exit(_run(sys.argv[1:] if arguments is None else list(arguments)))


def _replace_closed_streams() -> None:
    """Make writes to a closed stdout raise OSError, and discard writes to a closed stderr."""
    if sys.stdout is None:
        sys.stdout = os.fdopen(os.open(os.devnull, os.O_RDONLY), "w")
    if sys.stderr is None:
        sys.stderr = os.fdopen(os.open(os.devnull, os.O_WRONLY), "w")


def _run(arguments: list[str]) -> int:
    try:
        return _parse_and_run(arguments)
    except KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError:
        drop_output()
        return BROKEN_PIPE
    except Exception as error:  # last resort
        if os.environ.get("SKEP_DEBUG"):
            raise
        causes = "; ".join(f"{type(cause).__name__}: {cause}" for cause in leaf_errors(error))
        sys.stderr.write(f"skep: internal error: {causes}; set SKEP_DEBUG=1 for a traceback\n")
        return INTERNAL
    finally:
        forget_selection()


def _misplaced_server(context: click.Context) -> click.UsageError:
    """The error for --server before the command, or on a command that works only on this host."""
    is_early = isinstance(context.command, click.Group)
    advice = "Put it after the command." if is_early else f"It works only on this host. {RUN_THERE}"
    return click.UsageError(f"`{context.command_path}` has no --server. {advice}", context)


def _parse_and_run(arguments: list[str]) -> int:
    try:
        if COMPLETION_VARIABLE in os.environ:
            printing(lambda: parser.complete(arguments))
        command, values = printing(lambda: parser.read(arguments))
        return run(command, values, arguments)
    except click.exceptions.Exit as error:
        return error.exit_code
    except click.ClickException as error:
        if isinstance(error, click.NoSuchOption) and error.ctx and error.option_name == "--server":
            error = _misplaced_server(error.ctx)
        usage = io.StringIO()
        error.show(usage)
        sys.stderr.write(with_site_commands(usage.getvalue()))
        return error.exit_code
    except click.Abort:
        return INTERRUPTED
    except CommandError as error:
        error.show()
        return 1


def run(command: Command, values: dict[str, object], arguments: list[str]) -> int:
    """Run the command, flush its output and return its exit code."""
    code = _exit_code_of(command, lambda: _call(command, values, arguments))
    return _exit_code_of(command, flush) or code


def _exit_code_of(command: Command, act: Callable[[], int | None]) -> int:
    """Call `act`, and return its exit code. Errors for the user are printed, and any other is raised."""
    try:
        return act() or 0
    except Exception as error:
        if (texts := texts_of(error)) is None:
            raise
        CommandError("\n".join(texts)).show()
        return command.failure_code or 1


def _call(command: Command, values: dict[str, object], arguments: list[str]) -> int | None:
    """Call the command's function, with a client if its row asks for one."""
    if FOLDER_FLAG.path is not None:
        selected_marker()  # a wrong -C is an error, also for a command that would not look at it
    if not command.client:
        if hint := file_hint(command.path, str(values.get("file", ""))):
            CommandError(f"note: {hint}").show()
        _refuse_another_host(command, values)
        return command.load()(**command.fixed, **values)
    servers = {option.name: cast(str | None, values[option.name]) for option in SERVERS}
    if values["no_color"]:
        os.environ["NO_COLOR"] = "1"
    repeat_server(_server_flags(servers), (row.name for row in COMMANDS if row.client))
    with closing(find_client(servers)) as client:
        if command.runs_command:
            values = resolve_service(client, command, values, arguments)
        connection = {option.name for option in CONNECTION}
        own = {name: value for name, value in values.items() if name not in connection}
        try:
            return command.load()(client, **command.fixed, **own)
        except KeyError as error:
            if client.server_version == __version__:
                raise
            raise CommandError(f"the response lacks the field {error}, because {client.other_version()}") from error


def _server_flags(servers: dict[str, str | None]) -> list[str]:
    """The options that name a server, as they were given. A certificate alone names none."""
    given = {option.opts[0]: value for option in SERVERS if (value := servers[option.name])}
    return [word for pair in given.items() for word in pair] if given.keys() - {"--cert-path"} else []


def _refuse_another_host(command: Command, values: dict[str, object]) -> None:
    """Refuse a command on this host's state while SKEP_SERVER names a server behind ssh.

    A user whose other commands go through ssh would take this host's state for the server's. In an installation's
    folder, the command only gets a note.
    """
    uses_state = command.settings and command.name not in STARTS_A_SERVER
    if not uses_state or values.get("state_dir"):
        return
    if "ssh://" in os.environ.get("SKEP_SERVER", ""):
        raise CommandError(
            f"`skep {command.name}` works only on this host, but SKEP_SERVER names a server behind ssh. "
            f"{RUN_THERE} For this host, pass --state-dir or unset SKEP_SERVER."
        )
    with suppress(SkepError):
        if found := selected_marker():
            CommandError(
                f"note: `skep {command.name}` works on this computer, not on the installation {found[1].name}"
            ).show()


if __name__ == "__main__":
    main()

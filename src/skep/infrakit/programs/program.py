"""Flags, logging, signals and exit codes shared by all plugin programs (infrakit-compat.md 1.1)."""

import asyncio
import gc
import os
import signal
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from typing import Any

import click

from skep.infrakit.plugin_server import Application, answer_on, plugin_socket
from skep.model.docker.engine import TlsFiles
from skep.model.errors import RefusedError, SkepError, leaf_errors
from skep.model.formats.durations import GO_UNITS_S, parse_duration
from skep.system.folders import home_folder, plugins_folder
from skep.system.logs import configure, log

LEVELS = ("critical", "critical", "error", "warning", "info", "debug")
"""Go's panic, fatal, error, warn, info and debug, by their numbers."""

Serve = Callable[[AsyncExitStack, asyncio.Event], Awaitable[Application]]
"""Builds the application and registers its cleanup on the stack. The event is set when the program stops."""

Main = Callable[..., None]

SETTINGS = {"max_content_width": 100, "help_option_names": ["-h", "--help"]}
"""Click settings. InfraKit's programs also accept `-h`."""


class ProgramGroup(click.Group):
    """A program that exits with 1 on usage errors, as InfraKit's do."""

    def make_context(self, *args: Any, **options: Any) -> click.Context:
        """Parses the program's flags."""
        with _errors_exit_with_1():
            return super().make_context(*args, **options)

    def invoke(self, ctx: click.Context) -> Any:
        """Parses and runs the subcommand."""
        with _errors_exit_with_1():
            return super().invoke(ctx)


@contextmanager
def _errors_exit_with_1() -> Iterator[None]:
    """Changes the exit code of click's errors to 1."""
    try:
        yield
    except click.ClickException as error:
        error.__dict__["exit_code"] = 1
        raise


def name_option(default: str) -> Callable[[Main], Main]:
    """The option `--name`, which names the socket."""
    return click.option("--name", default=default, show_default=True, help="Name of the plugin and its socket.")


def log_option() -> Callable[[Main], Main]:
    """The option `--log`, clamped to the range 0 to 5."""
    levels = "Log level: 0 panic, 1 fatal, 2 error, 3 warn, 4 info, 5 debug."
    return click.option("--log", type=click.IntRange(0, 5, clamp=True), default=4, show_default="4", help=levels)


def plugin_command(default_name: str, summary: str) -> Callable[[Main], ProgramGroup]:
    """Turns a function of `name`, `log` and its own options into a program with `version` and `--help`."""

    def decorated(main: Main) -> ProgramGroup:
        make = click.group(
            cls=ProgramGroup,
            name=f"infrakit-{default_name}",
            help=summary,
            invoke_without_command=True,
            context_settings=SETTINGS,
        )
        program = make(name_option(default_name)(log_option()(_unless_subcommand(main))))
        program.add_command(version_command())
        return program

    return decorated


def _unless_subcommand(main: Main) -> Main:
    """Wraps `main` to run only without a subcommand. Click calls a group's function before its subcommands too."""

    @click.pass_context
    def called(context: click.Context, /, **options: Any) -> None:
        if context.invoked_subcommand is None:
            main(**options)

    called.__click_params__ = getattr(main, "__click_params__", [])  # type: ignore[attr-defined]
    return called


def temporary_folder() -> str:
    """The default folder of machines in InfraKit's programs, as Go's os.TempDir finds it."""
    return os.environ.get("TMPDIR") or "/tmp"


def default_folder(name: str, instead: str) -> Path:
    """The path `~/.infrakit/NAME`.

    Without a home directory, raises a ClickException that suggests the flag `instead`.
    """
    try:
        return home_folder(instead) / ".infrakit" / name
    except RefusedError as error:
        raise click.ClickException(str(error)) from error


def version_command() -> click.Command:
    """The subcommand `version`, which prints two lines as InfraKit's programs do. The version is InfraKit's, not
    skep's.
    """

    def version() -> None:
        click.echo("Version: 0.1.0")
        click.echo("Revision: Unspecified")

    return click.Command("version", callback=version, help="Print the version.")


def run(name: str, level: int, serve: Serve) -> None:
    """Serves the plugin until SIGINT or SIGTERM. On failure, prints the error and exits with 1.

    The socket is claimed first, so that a second program with the same name changes nothing.
    """
    configure(LEVELS[level])
    gc.freeze()  # imported objects live as long as the process, so collections may skip them
    try:
        asyncio.run(_run(name, serve))
    except Exception as error:  # the traceback is shown only with --log 5
        log.debug("ended", exc_info=error)
        for text in map(_text, leaf_errors(error)):
            click.echo(f"{Path(sys.argv[0]).name}: {text}", err=True)
        raise SystemExit(1) from None


def _text(error: BaseException) -> str:
    if isinstance(error, SkepError):
        return str(error)
    return f"internal error ({type(error).__name__}): a bug in skep; --log 5 shows the traceback"


async def _run(name: str, serve: Serve) -> None:
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, stop.set)
    folder = plugins_folder(os.environ)
    with plugin_socket(name, folder) as listener:
        async with AsyncExitStack() as stack:
            app = await serve(stack, stop)
            log.info(f"Listening at: {folder / name}")  # InfraKit's words, which scripts wait for
            await answer_on(listener, app, stop)
    log.info("stopped", plugin=name)


# --- Engine and TLS flags

DEFAULT_HOST = "unix:///var/run/docker.sock"


def tls_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Adds `--tlscacert`, `--tlscert`, `--tlskey` and `--tlsverify`, the arguments of `tls_files`."""
    options = [
        click.option(
            "--tlscacert", default="", help="CA that signed the engine's certificate. Any TLS file enables TLS."
        ),
        click.option("--tlscert", default="", help="Client certificate."),
        click.option("--tlskey", default="", help="Private key for --tlscert."),
        click.option(
            "--tlsverify",
            type=bool,
            is_flag=False,
            flag_value=True,
            default=True,
            show_default="true",
            help="Verify the engine's certificate. Disable with --tlsverify=false.",
        ),
    ]
    for option in reversed(options):
        command = option(command)
    return command


def tls_files(tlscacert: str, tlscert: str, tlskey: str, tlsverify: bool) -> TlsFiles | None:
    """Collects the TLS flags. Returns None, meaning no TLS, if no file was given."""
    if not (tlscacert or tlscert or tlskey):
        return None
    return TlsFiles(tlscacert, tlscert, tlskey, tlsverify)


# --- Durations


class Duration(click.ParamType[float]):
    """A Go duration (`10s`, `1m30s`, `500ms`) in seconds. The minimum of 10 ms prevents busy loops."""

    name = "duration"
    min_s = 0.01

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        """Parses the flag's value."""
        if isinstance(value, float):
            return value
        seconds = parse_duration(str(value), GO_UNITS_S)
        if seconds is None:
            self.fail(f"{value!r} is not a duration such as 10s, 1m30s or 500ms", param, ctx)
        if seconds < self.min_s:
            self.fail(f"{value!r} is less than 10ms", param, ctx)
        return seconds

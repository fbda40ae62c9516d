"""Entry point of `infrakit`: runs the command and sets the exit code."""

import io
import os
import sys
from collections.abc import Sequence

from skep.infrakit.cli.commands import Call
from skep.infrakit.cli.help_texts import help_text, usage_text
from skep.infrakit.cli.log import Log, drop_output, flush, say
from skep.infrakit.cli.parser import read
from skep.model.errors import SkepError

INTERRUPTED = 130
BROKEN_PIPE = 141
"""The shell's exit code for a process killed by SIGPIPE."""


def main(arguments: Sequence[str] | None = None) -> None:
    """Run a command line and exit: 0, or 1 on any error (infrakit-compat.md 1.2)."""
    _replace_closed_streams()
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            # Always UTF-8, as in Go. Undecodable arguments are escaped.
            stream.reconfigure(encoding="utf-8", errors="backslashreplace")
    sys.exit(_run(sys.argv[1:] if arguments is None else list(arguments)))


def _replace_closed_streams() -> None:
    """Make writes to a closed stdout raise OSError, and discard writes to a closed stderr."""
    if sys.stdout is None:
        sys.stdout = os.fdopen(os.open(os.devnull, os.O_RDONLY), "w")
    if sys.stderr is None:
        sys.stderr = os.fdopen(os.open(os.devnull, os.O_WRONLY), "w")


def _run(words: list[str]) -> int:
    """Run the command, report any error, and return the exit code."""
    log = Log()
    try:
        code = _dispatch(words, log)
        flush()
        return code
    except SkepError as error:
        log.fatal(str(error))
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError:
        drop_output()
        return BROKEN_PIPE
    except Exception as error:  # last resort
        if os.environ.get("SKEP_DEBUG"):
            raise
        log.fatal(f"internal error: {type(error).__name__}: {error}; set SKEP_DEBUG=1 for a traceback")
        return 1


def _dispatch(words: list[str], log: Log) -> int:
    line = read(words)
    command = line.command
    log.set_level(line.flags["log"])
    if not line.help and line.has_valid_arguments and command is not None:
        command.function(Call(line.arguments, line.flags, log))
        return 0

    if line.help:
        say(*help_text(line).splitlines())
        return 0
    sys.stderr.write(usage_text(line))
    return 1


if __name__ == "__main__":
    main()

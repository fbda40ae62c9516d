"""The log: a constant message plus fields, on standard error as console text or JSON."""

import asyncio
import json
import logging
import sys
import traceback
import warnings
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime

VALUE_MAX = 16_000
"""Maximum characters of a logged value, so that no line can fill a disk."""

Line = dict[str, object]
"""The caller's fields, plus `event`, `level` and `timestamp`, and `exception` if there is a traceback."""


class Log:
    """Passes the lines of level `lowest` and above to `write`. The field `exc_info` adds a traceback."""

    def __init__(self, lowest: int, write: Callable[[Line], None]) -> None:
        self.lowest = lowest
        self.write = write

    def debug(self, event: str, /, **fields: object) -> None:
        self._log(logging.DEBUG, event, fields)

    def info(self, event: str, /, **fields: object) -> None:
        self._log(logging.INFO, event, fields)

    def warning(self, event: str, /, **fields: object) -> None:
        self._log(logging.WARNING, event, fields)

    def error(self, event: str, /, **fields: object) -> None:
        self._log(logging.ERROR, event, fields)

    def exception(self, event: str, /, **fields: object) -> None:
        """An error with the traceback of the exception that is being handled."""
        self._log(logging.ERROR, event, {"exc_info": True} | fields)

    def _log(self, level: int, event: str, fields: Line) -> None:
        if level < self.lowest:
            return
        error = fields.pop("exc_info", None)
        if error is True:
            error = sys.exception()
        now = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%fZ}"
        line = fields | {"event": event, "level": logging.getLevelName(level).lower(), "timestamp": now}
        if isinstance(error, BaseException):
            line["exception"] = "".join(traceback.format_exception(error)).rstrip("\n")
        self.write({name: _shortened(value) for name, value in line.items()})


def _shortened(value: object) -> object:
    if isinstance(value, str) and len(value) > VALUE_MAX:
        return f"{value[: VALUE_MAX // 2]}…{value[-VALUE_MAX // 2 :]}"
    return value


# --- Formats

_COLOURS = {"debug": "\x1b[2m", "info": "\x1b[32m", "warning": "\x1b[33m", "error": "\x1b[31m"}


def _write_console(line: Line) -> None:
    fields = dict(line)
    now, level, event = (str(fields.pop(name)) for name in ("timestamp", "level", "event"))
    trace = f"\n{fields.pop('exception')}" if "exception" in fields else ""
    shown = f"{_COLOURS[level]}{level:9}\x1b[0m" if sys.stderr.isatty() else f"{level:9}"
    pairs = " ".join(f"{name}={_quoted(fields[name])}" for name in sorted(fields))
    _write_text(f"{now} [{shown}] {event:30} {pairs}".rstrip(" ") + trace)


def _quoted(value: object) -> str:
    is_plain = isinstance(value, str) and value.isprintable() and set(value).isdisjoint(" =\"'")
    return str(value) if is_plain else repr(value)


def _write_json(line: Line) -> None:
    _write_text(json.dumps(line, default=repr))


def _write_text(text: str) -> None:
    with suppress(OSError):  # a server outlives its terminal
        sys.stderr.write(f"{text}\n")  # one write, so that the lines of threads do not mix
        sys.stderr.flush()


log = Log(logging.INFO, _write_console)


# --- Set-up


class _LibraryLines(logging.Handler):
    """Writes the warnings and errors of libraries, such as asyncio and uvicorn, in the log's format."""

    def emit(self, record: logging.LogRecord) -> None:
        error = record.exc_info and record.exc_info[1]
        if isinstance(error, asyncio.CancelledError):
            return  # a request has outlasted a shutdown, which uvicorn reports in a line of its own
        write = log.error if record.levelno > logging.WARNING else log.warning
        if record.name.startswith("uvicorn") and record.levelno == logging.WARNING:
            write = log.debug  # a malformed request: its client gets the error, and must not be able to fill the log
        write(record.getMessage(), logger=record.name, exc_info=error)


def _log_warning(message: Warning | str, category: type[Warning], *place: object, **rest: object) -> None:
    log.warning(str(message), logger=category.__name__)


def configure(level: str, format: str = "console", reword: Callable[[Line], Line] = dict) -> None:
    """Set up the log, and send the warnings of libraries to it.

    `level` is named as in `logging` (info, debug, …). `format` is console or json. `reword` may change each line.
    """
    write = _write_json if format == "json" else _write_console
    log.lowest = logging.getLevelNamesMapping()[level.upper()]
    log.write = lambda line: write(reword(line))
    logging.lastResort = _LibraryLines(logging.WARNING)
    warnings.showwarning = _log_warning

"""The log: a constant message plus fields, as console text or JSON.

Servers write it with structlog. Plugin programs write the same console text directly, and save structlog's import.
"""

import logging
import sys
import traceback
import warnings
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from structlog.typing import EventDict, Processor

VALUE_MAX = 16_000
"""Maximum characters of a logged value, so that no line can fill a disk."""


class Log:
    """Passes lines to structlog, unless `write_directly` was called. The field `exc_info` adds a traceback."""

    _lowest: int | None = None

    def write_directly(self, level: str) -> None:
        """Writes lines of this level and above to standard error, as console text without colours."""
        self._lowest = logging.getLevelNamesMapping()[level.upper()]

    def debug(self, event: str, /, **fields: object) -> None:
        self._write(logging.DEBUG, event, fields)

    def info(self, event: str, /, **fields: object) -> None:
        self._write(logging.INFO, event, fields)

    def warning(self, event: str, /, **fields: object) -> None:
        self._write(logging.WARNING, event, fields)

    def error(self, event: str, /, **fields: object) -> None:
        self._write(logging.ERROR, event, fields)

    def exception(self, event: str, /, **fields: object) -> None:
        """An error with the traceback of the exception that is being handled."""
        self._write(logging.ERROR, event, {"exc_info": True} | fields)

    def _write(self, level: int, event: str, fields: dict[str, object]) -> None:
        if self._lowest is None:
            import structlog  # noqa: PLC0415 - slow to import

            structlog.get_logger().log(level, event, **fields)
        elif level >= self._lowest:
            sys.stderr.write(_console_line(logging.getLevelName(level).lower(), event, fields))
            sys.stderr.flush()


log = Log()


def _console_line(level: str, event: str, fields: dict[str, object]) -> str:
    error = fields.pop("exc_info", None)
    error = sys.exception() if error is True else error
    trace = "".join(traceback.format_exception(error)) if isinstance(error, BaseException) else ""
    short = bounded(None, level, {**fields, "event": event, "exception": trace})
    pairs = " ".join(f"{name}={_shown(short[name])}" for name in sorted(fields))
    line = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%fZ} [{level:9}] {short['event']:30} {pairs}"
    return f"{line.rstrip(' ')}\n{short['exception']}"


def _shown(value: object) -> str:
    return value if isinstance(value, str) and set(value).isdisjoint(" \t\r\n=\"'") else repr(value)


def bounded(logger: object, method: str, event: "EventDict") -> "EventDict":
    """A processor that shortens long texts."""
    for name, value in event.items():
        if isinstance(value, str) and len(value) > VALUE_MAX:
            event[name] = f"{value[: VALUE_MAX // 2]}…{value[-VALUE_MAX // 2 :]}"
    return event


class _LibraryLines(logging.Handler):
    """Writes the warnings and errors of libraries, such as asyncio and uvicorn, in the log's format."""

    def emit(self, record: logging.LogRecord) -> None:
        write = log.error if record.levelno > logging.WARNING else log.warning
        if record.name.startswith("uvicorn") and record.levelno == logging.WARNING:
            write = log.debug  # a malformed request: its client gets the error, and must not be able to fill the log
        error = {"exc_info": record.exc_info[1]} if record.exc_info else {}
        write(record.getMessage(), logger=record.name, **error)


def _log_warning(message: Warning | str, category: type[Warning], *place: object, **rest: object) -> None:
    log.warning(str(message), logger=category.__name__)


def configure(level: str, format: str, wording: "Sequence[Processor]" = ()) -> None:
    """`level` as in logging (info, debug, …); `format` is console or json. Lines go to standard error.

    `wording` may change the words of a line before it is written.
    """
    import structlog  # noqa: PLC0415 - slow to import

    number = logging.getLevelNamesMapping()[level.upper()]
    renderer: Processor = (
        structlog.processors.JSONRenderer()
        if format == "json"
        else structlog.dev.ConsoleRenderer(colors=sys.stderr.isatty())
    )
    structlog.configure(
        processors=[
            *wording,
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            structlog.processors.format_exc_info,
            bounded,
            renderer,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(number),
        logger_factory=structlog.PrintLoggerFactory(sys.stderr),
    )
    logging.lastResort = _LibraryLines(logging.WARNING)
    warnings.showwarning = _log_warning

"""Configures logging: a constant message plus fields, as console text or JSON."""

import logging
import sys
from collections.abc import Sequence

import structlog

VALUE_MAX = 16_000
"""Maximum characters of a logged value, so that no line can fill a disk."""


def bounded(logger: object, method: str, event: structlog.typing.EventDict) -> structlog.typing.EventDict:
    """A processor that shortens long texts."""
    for name, value in event.items():
        if isinstance(value, str) and len(value) > VALUE_MAX:
            event[name] = f"{value[: VALUE_MAX // 2]}…{value[-VALUE_MAX // 2 :]}"
    return event


def configure(level: str, format: str, wording: Sequence[structlog.typing.Processor] = ()) -> None:
    """`level` as in logging (info, debug, …); `format` is console or json. Lines go to standard error.

    `wording` may change the words of a line before it is written.
    """
    number = logging.getLevelNamesMapping()[level.upper()]
    renderer: structlog.typing.Processor = (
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

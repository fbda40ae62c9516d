"""Collects the lines that code in this process logs."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from skep.system.logs import log


@contextmanager
def capture_logs() -> Iterator[list[dict[str, Any]]]:
    """The lines of every level, without their timestamps. They are not written."""
    lines: list[dict[str, Any]] = []
    before = log.lowest, log.write
    log.lowest = logging.DEBUG
    log.write = lambda line: lines.append({name: value for name, value in line.items() if name != "timestamp"})
    try:
        yield lines
    finally:
        log.lowest, log.write = before

"""The program that loads Apprise. It reads one JSON request from standard input, and prints the result.

`{"check": [URL, …]}` gives a list of `{"accepted", "warning"}`.
`{"url", "title", "text", "type"}` gives a ReceiverAnswer.
"""

import json
import logging
import sys
from contextlib import redirect_stdout
from typing import Any

from apprise import Apprise, AppriseAsset, NotifyBase, NotifyFormat, OverflowMode


class _LogCollector(logging.Handler):
    """Collects Apprise's log, the only place where it tells what went wrong.

    The cause is in a debug line after a warning.
    """

    def __init__(self) -> None:
        super().__init__()
        self.warnings: list[str] = []
        self.details: list[str] = []
        self._is_after_warning = False

    def emit(self, record: logging.LogRecord) -> None:
        if record.levelno >= logging.WARNING:
            self.warnings.append(record.getMessage())
        elif record.levelno == logging.INFO or self._is_after_warning:
            self.details.append(record.getMessage())
        self._is_after_warning = record.levelno >= logging.WARNING


def _service(url: str) -> NotifyBase | None:
    """Apprise's plugin for the URL, or None if it rejects the URL."""
    asset = AppriseAsset(
        app_id="skep",
        app_desc="skep",
        image_url_mask="",
        image_url_logo="",
        image_path_mask=False,
        http_redirects=False,
        async_mode=False,
    )
    return Apprise.instantiate(url, asset=asset)


def _check(url: str) -> dict[str, object]:
    """Whether Apprise accepts the URL, and its first warning about it."""
    lines = _LogCollector()
    logger = logging.getLogger("apprise")
    logger.addHandler(lines)
    accepted = _service(url) is not None
    logger.removeHandler(lines)
    return {"accepted": accepted, "warning": next(iter(lines.warnings), "")}


def _send(request: dict[str, str]) -> dict[str, object]:
    service = _service(request["url"])
    if service is None:
        return {"accepted": False, "status": "Apprise does not accept its URL"}
    if service.overflow_mode == OverflowMode.UPSTREAM:  # a service would refuse a long message at every attempt
        service.overflow_mode = OverflowMode.TRUNCATE
    apprise = Apprise(service)
    lines = _LogCollector()
    logger = logging.getLogger("apprise")
    logger.addHandler(lines)
    logger.setLevel(logging.DEBUG)
    accepted = bool(apprise.notify(request["text"], request["title"], request["type"], NotifyFormat.TEXT))
    status = "sent" if accepted else next(iter(lines.warnings), "Apprise could not send it")
    return {"accepted": accepted, "status": status, "detail": " ".join(lines.details)}


def main() -> None:
    """Answer one request. Whatever a plugin prints stays out of the result."""
    request: dict[str, Any] = json.load(sys.stdin)
    with redirect_stdout(sys.stderr):
        result = [*map(_check, request["check"])] if "check" in request else _send(request)
    json.dump(result, sys.stdout)


if __name__ == "__main__":
    main()

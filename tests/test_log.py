"""Plugin programs write the same log lines as the servers, without structlog."""

import re

import pytest
import structlog

from skep.logs import VALUE_MAX, Log, configure


def lines(log: Log, capsys: pytest.CaptureFixture[str], error: Exception) -> str:
    log.debug("hidden")
    log.info("stopped")
    log.warning("a file was ignored", path="/a b", count=2, plain="x", empty="", broken="a\nb", quoted="it's")
    log.error("a call failed", long="x" * 2 * VALUE_MAX, exc_info=error)
    return re.sub(r"(?m)^\d{4}-[\d\-T:.]+Z ", "TIME ", capsys.readouterr().err)


def test_direct_lines_equal_those_of_structlog(capsys: pytest.CaptureFixture[str]) -> None:
    before, direct, error = structlog.get_config(), Log(), ValueError("broken")
    direct.write_directly("info")
    configure("info", "console")
    try:
        expected = lines(Log(), capsys, error)
    finally:
        structlog.configure(**before)
    assert expected.count("TIME ") == 3
    assert lines(direct, capsys, error) == expected

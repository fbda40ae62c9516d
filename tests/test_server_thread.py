"""A server on another thread must not write into the output that a test compares."""

import threading
import time

import pytest

from skep.system.logs import log
from tests.api.front_double import FrontDouble
from tests.api.running import running
from tests.api.tls_running import tls_running
from tests.api.web_running import web_running
from tests.cli.shell import Result, run_skep
from tests.server_thread import DEADLINE_S


@pytest.mark.parametrize(
    "serving",
    [lambda front, folder: running(front, folder / "s"), tls_running, web_running],
    ids=["http", "tls", "web"],
)
def test_a_server_has_logged_its_address_when_its_test_begins(serving, tmp_path, monkeypatch):
    lines = []

    def write_on_a_busy_host(line):
        time.sleep(0.1)
        lines.append(line)

    monkeypatch.setattr(log, "write", write_on_a_busy_host)
    with serving(FrontDouble(), tmp_path) as server:
        assert f"127.0.0.1:{server.port}" in [line.get("address") for line in lines]


def test_a_log_line_begun_before_a_command_is_not_in_its_output(monkeypatch):
    begun, may_end, write = threading.Event(), threading.Event(), log.write
    server = threading.Thread(target=log.warning, args=["of the server"])

    def write_late(line):
        begun.set()
        may_end.wait(DEADLINE_S)
        write(line)

    def command(arguments):
        may_end.set()
        server.join(DEADLINE_S)
        raise SystemExit(0)

    monkeypatch.setattr(log, "write", write_late)
    monkeypatch.setattr("tests.cli.shell.main", command)
    server.start()
    assert begun.wait(DEADLINE_S)
    assert run_skep() == Result(0, "", "")

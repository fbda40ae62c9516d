import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.api.front_double import GROUP, WORKLOAD, FrontDouble
from tests.api.running import Running, running_shared
from tests.cli.shell import Shell
from tests.server_thread import DEADLINE_S


@pytest.fixture(autouse=True)
def clean_environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[None]:
    for name in ("SKEP_SERVER", "SKEP_CERT_PATH", "SKEP_SOCKET", "SKEP_STATE_DIR", "SKEP_CONFIG", "SKEP_DEBUG"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("NO_COLOR", "")  # set, so that it is as before afterwards, whatever --no-color makes of it
    monkeypatch.setenv("INFRAKIT_PLUGINS_DIR", str(tmp_path / "no-plugins"))
    monkeypatch.setattr("skep.cli.grammar.completion.ASK_S", DEADLINE_S)  # a busy host must not empty a completion
    monkeypatch.setattr("skep.cli.connection.client.NOTICE_S", DEADLINE_S)  # nor add a line to stderr
    monkeypatch.setattr("skep.cli.views.last_output.LAST_LINES_TIMEOUT_S", DEADLINE_S)
    monkeypatch.setattr("skep.cli.waits.revisions.HISTORY_TIMEOUT_S", DEADLINE_S)
    monkeypatch.setenv("TZ", "UTC")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


@pytest.fixture
def front() -> FrontDouble:
    return FrontDouble([GROUP, WORKLOAD])


@pytest.fixture
def server(front: FrontDouble, tmp_path: Path) -> Iterator[Running]:
    with running_shared(front, tmp_path / "api.sock") as server:
        yield server


@pytest.fixture
def shell(server: Running) -> Shell:
    return Shell(server.path)

"""The pytest plugin of scripts/test. It divides the tests in real time into stages, and notes a stage's progress."""

from pathlib import Path

import pytest

WITH_DOCKER = "with Docker"
IN_REAL_TIME = "in real time"
ALONE = "alone"


def stage_of(test: pytest.Item) -> str:
    if test.get_closest_marker("alone"):
        return ALONE
    return WITH_DOCKER if test.get_closest_marker("docker") else IN_REAL_TIME


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--stage", choices=(WITH_DOCKER, IN_REAL_TIME, ALONE), help="run only the tests of this stage")
    parser.addoption("--list-files", type=Path, help="list the test files of each stage in STAGE.files in this folder")
    parser.addoption("--progress", type=Path, help="add a line to this file whenever a test starts or ends")


def pytest_configure(config: pytest.Config) -> None:
    is_worker = hasattr(config, "workerinput")
    if config.option.progress and not is_worker:
        config.pluginmanager.register(Progress(config.option.progress))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.option.stage:
        items[:] = [test for test in items if stage_of(test) == config.option.stage]


def pytest_collection_finish(session: pytest.Session) -> None:
    folder = session.config.option.list_files
    if folder is None:
        return
    for stage in {stage_of(test) for test in session.items}:
        files = dict.fromkeys(_file_of(test.nodeid) for test in session.items if stage_of(test) == stage)
        (folder / f"{stage}.files").write_text("".join(f"{file}\n" for file in files))


def _file_of(nodeid: str) -> str:
    return nodeid.partition("::")[0]


class Progress:
    """Writes lines such as `3 of 6, 1 failed, at test_smoke.py`. The file is that of the oldest test that runs."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._total = 0
        self._ended = 0
        self._running: list[str] = []
        self._failed: set[str] = set()

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self._total = len(session.items)

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids: list[str]) -> None:
        self._total = len(ids)

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self._running.append(nodeid)
        self._write()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """A skip counts as a failure. The report of a crashed worker has no phase, and ends its test too."""
        if not report.passed:
            self._failed.add(report.nodeid)
        if report.when not in ("setup", "call"):
            self._ended += 1
            self._running = [nodeid for nodeid in self._running if nodeid != report.nodeid]
            self._write()

    def _write(self) -> None:
        facts = [f"{self._ended} of {self._total}"]
        if self._failed:
            facts.append(f"{len(self._failed)} failed")
        if self._running:
            facts.append(f"at {Path(_file_of(self._running[0])).name}")
        with self._path.open("a") as lines:
            print(", ".join(facts), file=lines)

"""Fixtures for every test. Of the workers that run tests marked `docker`, each has an engine of its own."""

import asyncio
import gc
import logging
import os
import signal
import warnings
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from xdist.remote import Producer

from skep.docker.engine import DockerEngine
from skep.docker.node_image import REGISTRY_IMAGE, NodeImages
from skep.installation.selection import forget_selection
from skep.system.logs import log
from tests.e2e.waiting import PHASES
from tests.engines import newer
from tests.engines.host import HostEngine, host_engine
from tests.engines.ports import reserved_port
from tests.engines.ssh_hosts import SshHosts, ssh_hosts
from tests.parts import QUICK
from tests.workers import Groups, rank

# The same examples in every run, and no time limit for each: a busy host is no fault. SKEP_EXAMPLES=2000 explores.
settings.register_profile(
    "suite", derandomize="SKEP_EXAMPLES" not in os.environ, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("suite")

# The usual threshold of 700 spends up to a tenth of the tests' time in the garbage collector.
gc.set_threshold(20_000)

# These helpers hold whole scenarios. Without this, their failed assertions show no values.
pytest.register_assert_rewrite(
    "tests.e2e.stacks.notes",
    "tests.sim.guards",
    "tests.contract.set_checks",
    "tests.e2e.containers.classic_faults",
    "tests.e2e.exec_checks",
    "tests.e2e.lasting_faults",
    "tests.e2e.containers.swarm_faults",
)

BEGAN_CPU_S = pytest.StashKey[float]()
QUICK_PATHS = frozenset(QUICK.paths())


def pytest_configure() -> None:
    """A script that starts the suite in its background has it ignore SIGINT, and all that it starts with it."""
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_itemcollected(item: pytest.Item) -> None:
    """Give the mark `quick` to the unmarked tests in the paths of scripts/test. Only a first case keeps `guard`."""
    if hasattr(item, "callspec") and any(item.callspec.indices.values()):
        item.own_markers[:] = [mark for mark in item.own_markers if mark.name != "guard"]
    is_marked = any(mark.name in ("docker", "slow", "ci") for mark in item.iter_markers())
    if not is_marked and _is_in_quick_paths(item.path):
        item.add_marker(pytest.mark.quick)


@cache
def _is_in_quick_paths(file: Path) -> bool:
    return not QUICK_PATHS.isdisjoint((file, *file.parents))


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """What takes longest with an engine comes first; workers are given groups in this order."""
    items.sort(key=lambda item: rank(item.nodeid) if item.get_closest_marker("docker") else 0)


def pytest_collection_finish() -> None:
    """Collected tests live until the end, so the garbage collector need not scan them again and again."""
    gc.freeze()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    item.stash[BEGAN_CPU_S] = cpu_s()
    if "host_engine" in getattr(item, "fixturenames", ()) and not item.get_closest_marker("docker"):
        pytest.fail("This test needs the mark `docker`. Without it, its Swarm runs among the cheap tests.")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> None:
    """Note the test's CPU time for scripts/test_report.py."""
    if call.when == "teardown" and BEGAN_CPU_S in item.stash:
        item.user_properties.append(("cpu_s", round(cpu_s() - item.stash[BEGAN_CPU_S], 3)))


def cpu_s() -> float:
    """Of this process, and of its children that have ended."""
    return sum(os.times()[:4])


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> Groups | None:
    """For `--dist loadscope`."""
    return Groups(config, log) if config.getvalue("dist") == "loadscope" else None


def pytest_sessionfinish(session: pytest.Session) -> None:
    """A worker hands the phases that it timed to who prints them."""
    output = getattr(session.config, "workeroutput", None)
    if output is not None:
        output["phases"] = PHASES


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: object) -> None:
    """A worker has ended."""
    PHASES.extend(getattr(node, "workeroutput", {}).get("phases", ()))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """How long each phase took."""
    if PHASES:
        terminalreporter.section("end to end, seconds")
        for name, seconds in PHASES:
            terminalreporter.line(f"{seconds:7.1f}  {name}")


@pytest.fixture(autouse=True)
def restored_process() -> Iterator[None]:
    """Commands that run in this process configure its log and ignore SIGHUP. The next test must not inherit that."""
    on_hangup = signal.getsignal(signal.SIGHUP)
    with pytest.MonkeyPatch.context() as patch:
        for owner, name in ((log, "lowest"), (log, "write"), (logging, "lastResort"), (warnings, "showwarning")):
            patch.setattr(owner, name, getattr(owner, name))
        yield
    signal.signal(signal.SIGHUP, on_hangup)


@pytest.fixture(scope="session", name="host_engine")
def _host_engine() -> Iterator[HostEngine]:
    """A Docker Engine of the session's own."""
    with host_engine() as engine:
        yield engine


@pytest.fixture(scope="session")
def node_image(host_engine: HostEngine) -> str:
    """A node image on that engine: the file system in SKEP_TEST_NODE_TAR, or else this host's programs."""
    if tar := os.environ.get("SKEP_TEST_NODE_TAR"):
        host_engine.docker("import", tar, REGISTRY_IMAGE)

    async def build() -> str:
        engine = DockerEngine(host_engine.endpoint)
        try:
            return await NodeImages(engine, pull_timeout_s=5).ensure()
        finally:
            await engine.close()

    with ThreadPoolExecutor(1) as thread:  # whoever asks first may have a loop running
        return thread.submit(asyncio.run, build()).result()


@pytest.fixture(scope="session")
def newer_node_image(host_engine: HostEngine, tmp_path_factory: pytest.TempPathFactory) -> str:
    """A node image on that engine with a newer engine inside."""
    tar = newer.node_tar(tmp_path_factory.mktemp("newer"))
    host_engine.docker("import", str(tar), newer.IMAGE)
    tar.unlink()
    return newer.IMAGE


@pytest.fixture(name="ssh_hosts")
def _ssh_hosts(host_engine: HostEngine) -> Iterator[SshHosts]:
    """An empty network for SSH hosts on that engine."""
    with ssh_hosts(host_engine) as hosts:
        yield hosts


@pytest.fixture
async def engine(host_engine: HostEngine) -> AsyncIterator[DockerEngine]:
    """A connection to that engine."""
    engine = DockerEngine(host_engine.endpoint)
    yield engine
    await engine.close()


@pytest.fixture(autouse=True)
def _own_selection() -> Iterator[None]:
    """`Folder.open` selects its site until the command ends. A test that calls it has no such end."""
    yield
    forget_selection()


@pytest.fixture
def free_port() -> Iterator[int]:
    """A loopback port on which nothing listens, unless the test starts a server there."""
    with reserved_port() as port:
        yield port

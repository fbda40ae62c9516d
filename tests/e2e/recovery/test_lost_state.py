"""The state directory is lost or restored: skep finds again what runs, and restarts, doubles or replaces no container.
What another running skep keeps stays its own."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.e2e.conftest import MakeSkep
from tests.e2e.proxied import IMAGE, ProxiedSkep, workload
from tests.e2e.specs import small
from tests.e2e.waiting import eventually, phase
from tests.engines.host import HostEngine
from tests.engines.host import host_engine as another_engine

pytestmark = pytest.mark.docker

STARTED = "{{.Id}} {{.State.StartedAt}}"
LIST = 'docker inspect -f "$0" $(docker ps -aq)'


def running(engine: HostEngine, *filters: str) -> list[str]:
    """The containers of an engine, whether they run or not, and when each was started last."""
    found = engine.docker("ps", "-aq", *(f"--filter={one}" for one in filters)).split()
    return sorted(engine.docker("inspect", "-f", STARTED, *found).splitlines()) if found else []


def machines_and_containers(engine: HostEngine, controller: str) -> list[str]:
    """The machines of a skep and what runs in them, asked from inside: their sockets are lost with the state."""
    ours = f"label=skep.controller={controller}"
    names = engine.docker("ps", "-q", f"--filter={ours}").split()
    inside = [engine.docker("exec", name, "sh", "-c", LIST, STARTED).splitlines() for name in names]
    return [*running(engine, ours), *sorted(line for lines in inside for line in lines)]


def test_a_swarm_and_its_machines_come_back_under_control(make_skep: MakeSkep, tmp_path: Path) -> None:
    skep = make_skep()
    skep.apply(small(skep))
    before = machines_and_containers(skep.engine, skep.controller)
    assert len(before) == 2 + 3
    skep.run("backup", str(tmp_path / "backup"))
    skep.stop()
    shutil.rmtree(skep.state)
    skep.start()
    with phase("the state is lost: apply to all under control"):
        skep.apply(small(skep))
    assert machines_and_containers(skep.engine, skep.controller) == before
    shutil.rmtree(skep.state)
    eventually(skep.socket.exists, True)
    skep.await_converged()
    assert machines_and_containers(skep.engine, skep.controller) == before
    skep.stop()
    shutil.rmtree(skep.state)
    skep.run("restore", str(tmp_path / "backup"))
    skep.start()
    with phase("an older state is restored: to all under control"):
        skep.await_converged()
    assert machines_and_containers(skep.engine, skep.controller) == before


@pytest.mark.slow
def test_of_two_with_one_name_the_second_touches_nothing_of_the_first(host_engine: HostEngine, tmp_path: Path) -> None:
    """On a Swarm of the settings and on an Engine alone. What the first leaves behind is the second's."""
    with host_engine_of_a_swarm() as swarm:
        clusters = {"prod": [swarm.endpoint], "farm": [host_engine.endpoint]}
        first, second = (ProxiedSkep(host_engine, "10.30.0", clusters=clusters) for _ in range(2))
        second.controller = first.controller
        ours = f"label=skep.controller={first.controller}"

        def containers() -> set[str]:
            return {*running(swarm), *running(host_engine, ours)}

        try:
            first.start()
            first.run("image", "example")
            host_engine.docker("save", "-o", str(tmp_path / "image"), IMAGE)
            swarm.docker("load", "-i", str(tmp_path / "image"))
            first.apply(both(2))
            before, service = containers(), swarm.docker("service", "inspect", "web")
            second.start()
            second.changes(both(1))
            for name in ("web", "plain"):
                eventually(lambda name=name: "NameConflict" in str(second.workload(name)), True)  # type: ignore[misc]
            first.await_converged()
            assert (containers(), swarm.docker("service", "inspect", "web")) == (before, service)
            first.kill()
            second.apply(both(3))
            assert before < containers()
            assert len(containers()) == 6
        finally:
            first.remove()
            second.remove()


def both(count: int) -> str:
    """One workload on each cluster."""
    return "\n---\n".join((workload("web", "prod", count), workload("plain", "farm", count)))


@contextmanager
def host_engine_of_a_swarm() -> Iterator[HostEngine]:
    """An engine that is a Swarm of one."""
    with another_engine() as engine:
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        yield engine

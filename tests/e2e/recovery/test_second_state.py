"""A second state directory with the same controller name neither removes nor doubles what the first one manages."""

import json
from collections.abc import Iterator

import pytest

from tests.e2e.proxied import ProxiedSkep, workload
from tests.e2e.waiting import eventually
from tests.engines.host import HostEngine

pytestmark = pytest.mark.docker

Two = tuple[ProxiedSkep, ProxiedSkep]


@pytest.fixture
def two(host_engine: HostEngine) -> Iterator[Two]:
    first = ProxiedSkep(host_engine, "", clusters={"local": [host_engine.endpoint]})
    second = ProxiedSkep(host_engine, "", first.controller)
    try:
        first.start()
        yield first, second
    finally:
        first.remove()
        second.remove()


@pytest.mark.slow
def test_down_is_refused_while_another_server_manages_the_containers(two: Two) -> None:
    first, second = two
    first.run("image", "example")
    first.apply(workload("web", "local", 1, StopGrace=1))
    listing = "ps", "-q", f"--filter=label=skep.controller={first.controller}"
    before, done = first.engine.docker(*listing), second.call("down")
    assert (done.returncode, first.engine.docker(*listing)) == (1, before)
    assert "manages workload web" in done.stderr
    first.stop()
    second.run("down")
    assert not first.engine.docker(*listing)


def test_a_copied_store_holds_the_groups_of_the_old_directory(two: Two) -> None:
    first, second = two
    plugins = {"Instance": {"Plugin": "instance-file"}, "Flavor": {"Plugin": "flavor-vanilla"}}
    group = json.dumps({"ID": "files", "Properties": {"Allocation": {"Size": 5}, **plugins}})

    def machines() -> list[int]:
        return [len(list((one.state / "instances").glob("instance-*"))) for one in two]

    first.apply(group)
    first.stop()
    first.run("store", "copy", str(first.state), f"{second.state}/")
    second.start()
    eventually(lambda: [one["attention"] for one in second.read("status")["problems"]], ["needs-you"])
    assert ("--state-dir" in second.run("status"), machines()) == (True, [5, 0])

    second.run("group", "free", "files")
    second.apply(group)
    assert machines() == [5, 5]
    second.stop()

    first.run("store", "copy", str(second.state), f"{first.state}/", "--force")
    first.run("store", "copy", str(first.state), f"{second.state}/", "--force")
    second.start()
    second.await_converged()

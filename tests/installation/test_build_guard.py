"""The guard of a builder's disk and memory, on a fake host and in virtual time."""

import asyncio

import pytest

from skep.cli.install.terminal import Terminal
from skep.installation.builds.guard import BuildGuard
from skep.model.disks.disks import DiskUse
from skep.model.errors import NoRoomError, RejectedError, SkepError, UnavailableError
from tests.fakes.installed_host import FakeHosts
from tests.sim.loop import run

ADDRESS = "192.0.2.11"


def disk(used: int) -> DiskUse:
    return DiskUse(100, used, 100 - used)


class Builder:
    """A disk of 100 bytes, whose last build has 10. The leader empties it, or raises `leader_error`."""

    def __init__(self, used: int, leader_error: SkepError | None = None) -> None:
        network = FakeHosts()
        network.add(ADDRESS, has_docker=True)
        self.host = network.hosts[ADDRESS]
        self.host.disk = disk(used)
        self.host.images["web:1"] = "one"
        self.host.image_bytes = 10
        self.leader_error = leader_error
        self.steps: list[str] = []

    def make_room(self, node_id: str, needed_bytes: int) -> str:
        self.steps.append("clean")
        if self.leader_error:
            raise self.leader_error
        self.host.disk = disk(0)
        return "build web:0"

    def build(self, *, writes: int = 0, kills: int = 0, fails: bool = False) -> None:
        async def main() -> None:
            async with BuildGuard(Terminal(is_confirmed=True), ["web:1"], self.make_room).building(self.host):
                self.steps.append("begin")
                self.host.disk = disk(self.host.disk.used_bytes + writes)
                await asyncio.sleep(1.1)
                self.host.memory_kills += kills
                if fails:
                    raise RejectedError("the build failed")
                await asyncio.sleep(1)
                self.steps.append("end")

        run(main, 60)


@pytest.mark.parametrize(("used", "steps"), [(64, ["begin", "end"]), (65, ["clean", "begin", "end"])])
def test_only_a_disk_that_would_be_nearly_full_is_cleaned(used: int, steps: list[str]) -> None:
    builder = Builder(used)
    builder.build()
    assert builder.steps == steps


@pytest.mark.parametrize(
    ("error", "text"),
    [(NoRoomError("run docker rmi"), "run docker rmi"), (UnavailableError("no leader"), "24B free, and needs 25B")],
)
def test_a_build_that_does_not_fit_never_begins(error: SkepError, text: str) -> None:
    builder = Builder(76, error)
    with pytest.raises(NoRoomError, match=text):
        builder.build()
    assert builder.steps == ["clean"]


def test_a_build_that_fits_needs_no_leader() -> None:
    builder = Builder(75, UnavailableError("no leader"))
    builder.build()
    assert builder.steps == ["clean", "begin", "end"]


def test_a_build_that_takes_the_reserve_is_stopped_and_cleaned_up() -> None:
    builder = Builder(10)
    with pytest.raises(RejectedError, match="stopped, because it left only 4B"):
        builder.build(writes=86)
    assert builder.steps == ["begin", "clean"]


@pytest.mark.parametrize("kills", [0, 1])
def test_a_failed_build_names_a_kill_for_memory(kills: int) -> None:
    with pytest.raises(RejectedError, match="the build failed") as caught:
        Builder(10).build(kills=kills, fails=True)
    assert ("killed 1 process for lack of memory" in str(caught.value)) == bool(kills)


def test_a_good_build_warns_of_kills_for_memory(capsys: pytest.CaptureFixture[str]) -> None:
    Builder(10).build(kills=2)
    assert f"Warning: {ADDRESS} has killed 2 processes" in "".join(capsys.readouterr())

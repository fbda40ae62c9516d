"""Swapper, on the fake and on a Debian host."""

from dataclasses import replace
from random import Random

import pytest

from skep.model.volume_backups.swaps import ASIDE_PREFIX, INCOMING_PREFIX, SwapAction, SwappedVolume, SwapState
from skep.system.clock import SystemClock
from skep.system.ssh.swapper import SshSwapper
from tests.engines.host_systems import WITH_SYSTEMD
from tests.engines.ssh_hosts import ssh_hosts
from tests.engines.sshd import closing_ssh
from tests.fakes.host import Host
from tests.fakes.host_control import System
from tests.fakes.kernel import QUICK, Faults, Kernel
from tests.fakes.restic import FakeRestic
from tests.fakes.swapper import FakeSwapper

CHECK, PREPARE, SWAP, SWAP_BACK, CLEAN = SwapAction
FOLDER = "/var/lib/docker/volumes"
VOLUMES = [SwappedVolume(name, INCOMING_PREFIX + name, ASIDE_PREFIX + name) for name in ("data", "mail")]


class Bed:
    """A host with two volumes that have the row `old`, and their restored copies with the row `new`."""

    def __init__(self, swapper, endpoint):
        self.swapper, self.endpoint = swapper, endpoint
        for one in VOLUMES:
            self.write(one.name, "old")
            self.write(one.source, "new")

    async def do(self, *actions, may_discard=False):
        for action in actions:
            volumes = [replace(one, may_discard=may_discard) for one in VOLUMES]
            report = await self.swapper.run(self.endpoint, action, volumes)
            assert report.state is SwapState.DONE, report
        return report

    async def refusal(self, action) -> str:
        report = await self.swapper.run(self.endpoint, action, VOLUMES)
        assert report.state is SwapState.FAILED, report
        return report.why

    def all_rows(self):
        return {volume: self.rows(volume) for volume in self.volumes()}


class FakeBed(Bed):
    def __init__(self):
        kernel = Kernel(SystemClock(), Random(1), Faults(), QUICK)
        self.host, self.restic = Host("host", "10.0.0.1", kernel, running=True), FakeRestic(kernel)
        super().__init__(FakeSwapper(self.restic, lambda _: self.host, {"host": System()}), "ssh://host")

    def write(self, volume, row):
        self.restic.write(self.host, volume, row)

    def rows(self, volume):
        return " ".join(self.restic.content(self.host, volume).rows)

    def volumes(self):
        return list(self.host.volumes)


class RealBed(Bed):
    def __init__(self, swapper, host):
        self.host = host
        host.run("docker ps -aq | xargs -r docker rm -f; docker volume prune -af")
        super().__init__(swapper, f"ssh://admin@{host.address}?sudo")

    def start(self, mount):
        self.host.run(f"docker run -d --net none --name user -v {mount}:/data --entrypoint sleep skep/web:1 999")

    def write(self, volume, row):
        self.host.run(f"docker volume create {volume}; echo {row} >>{FOLDER}/{volume}/_data/rows")

    def rows(self, volume):
        return self.host.run(f"cat {FOLDER}/{volume}/_data/rows")

    def volumes(self):
        return self.host.docker("volume", "ls", "-q").split()


@pytest.fixture(scope="module")
def host(host_engine):
    with ssh_hosts(host_engine) as network:
        yield network.create(1, WITH_SYSTEMD)[0]


@pytest.fixture
async def real(host):
    async with closing_ssh((*host.network.enter, "ssh")) as ssh:
        yield RealBed(SshSwapper(ssh), host)


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.docker)])
def bed(request):
    return FakeBed() if request.param == "fake" else request.getfixturevalue("real")


async def test_a_swap_happens_once_and_its_old_data_stays_until_it_may_go(bed):
    assert (await bed.do(CHECK, PREPARE, PREPARE, SWAP, SWAP, CLEAN, CLEAN)).kept == ("data", "mail")
    assert bed.all_rows() == {"data": "new", "mail": "new", **{one.aside: "old" for one in VOLUMES}}
    assert (await bed.do(CLEAN, CLEAN, may_discard=True)).kept == ()
    assert bed.all_rows() == {"data": "new", "mail": "new"}


@pytest.mark.parametrize("before", [(PREPARE,), (PREPARE, SWAP)])
async def test_no_swap_follows_a_swap_back_or_a_clean_up(bed, before):
    await bed.do(*before, SWAP_BACK, SWAP_BACK)
    assert "called off" in await bed.refusal(SWAP)
    assert (await bed.do(CLEAN)).kept == ()
    assert "called off" in await bed.refusal(SWAP)
    assert "is gone" in await bed.refusal(PREPARE)
    assert bed.all_rows() == {"data": "old", "mail": "old"}


@pytest.mark.docker
async def test_nothing_is_renamed_under_a_container(real):
    await real.do(PREPARE)
    real.start("mail")
    assert await real.refusal(SWAP) == "the volumes are in use by user"
    assert (real.rows("data"), real.rows("mail")) == ("old", "old")
    real.host.docker("kill", "user")
    await real.do(SWAP)
    real.host.docker("start", "user")
    assert await real.refusal(SWAP_BACK) == "the volumes are in use by user"
    assert real.host.docker("exec", "user", "cat", "/data/rows") == "new"


@pytest.mark.docker
async def test_a_clean_up_returns_the_folder_that_a_power_cut_has_left_aside(real):
    await real.do(PREPARE, SWAP)
    real.host.run(f"mv {FOLDER}/mail/_data {FOLDER}/{ASIDE_PREFIX}mail/new")
    assert (await real.do(CLEAN)).kept == ("data",)
    assert real.all_rows() == {"data": "new", "mail": "old", f"{ASIDE_PREFIX}data": "old"}


@pytest.mark.docker
async def test_a_clean_up_keeps_an_aside_that_no_swap_has_filled(real):
    real.write(f"{ASIDE_PREFIX}mail", "copied")
    assert (await real.do(CLEAN)).kept == ("mail",)
    assert real.all_rows() == {"data": "old", "mail": "old", f"{ASIDE_PREFIX}mail": "copied"}


@pytest.mark.docker
async def test_unusual_folders_are_refused(real):
    live = f"{FOLDER}/mail/_data"
    real.start(live)
    assert "volume mail is mounted by its path" in await real.refusal(CHECK)
    real.host.run(f"docker rm -f user; mkdir {live}/disk; mount -t tmpfs none {live}/disk")
    assert "volume mail is mounted by its path" in await real.refusal(CHECK)
    real.host.run(f"umount {live}/disk; mv {live} {FOLDER}/mail/real; ln -s real {live}")
    assert "volume mail is not a plain folder" in await real.refusal(CHECK)
    real.host.run(f"rm {live}; mv {FOLDER}/mail/real {live}")
    await real.do(CHECK)

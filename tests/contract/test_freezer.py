"""Freezer, on the fake and on a Debian host with systemd whose Docker is on this machine's disk."""

import asyncio
from random import Random
from uuid import uuid4

import pytest

from skep.model.volume_backups.freezes import FreezeAction, FreezeOrder, FreezeState, staged_name
from skep.planner.volume_backups.long_freezes import cause_text
from skep.system.clock import SystemClock
from skep.system.ssh.freezer import FREEZES, SshFreezer
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.freezes import held_freezes, noted_runs, paused
from tests.engines.host_systems import WITH_SYSTEMD
from tests.engines.ssh_hosts import ssh_hosts
from tests.engines.sshd import closing_ssh
from tests.fakes.freezer import FakeFreezer
from tests.fakes.host import Host
from tests.fakes.host_control import System
from tests.fakes.kernel import QUICK, Faults, Kernel
from tests.fakes.restic import FakeRestic

WATCH, FREEZE, COMPARE, SETTLE, CLEAN = FreezeAction
DONE, DISTURBED, FAILED = FreezeState.DONE, FreezeState.DISTURBED, FreezeState.FAILED
VOLUMES = "/var/lib/docker/volumes"


class Bed:
    """A host with the volumes `large` and `small`, each of which has the row `old`."""

    def __init__(self, freezer, endpoint):
        self.freezer, self.endpoint, self.owner = freezer, endpoint, uuid4().hex[:10]

    async def run(self, action, attempt=1, **fields):
        order = FreezeOrder(action, self.owner, attempt, ("large", "small"), **fields)
        async with asyncio.timeout(WITHIN_S):
            while (report := await self.freezer.run(self.endpoint, order)).state is FreezeState.RUNNING:
                pass
        return report

    async def do(self, action, attempt=1, **fields):
        report = await self.run(action, attempt, **fields)
        assert report.state is DONE, report
        return report

    async def stage(self):
        await self.do(WATCH)
        self.write("large", "new")
        return await self.do(FREEZE)


class FakeBed(Bed):
    def __init__(self):
        kernel = Kernel(SystemClock(), Random(1), Faults(), QUICK)
        self.host, self.restic = Host("host", "10.0.0.1", kernel, running=True), FakeRestic(kernel)
        super().__init__(FakeFreezer(self.restic, lambda _: self.host, {"host": System()}), "ssh://host")
        for volume in ("large", "small"):
            self.write(volume, "old")

    def write(self, volume, row):
        self.restic.write(self.host, volume, row)

    def write_busy_file(self, mib):
        self.restic.write(self.host, "large", "app db", size_bytes=mib * 2**20)

    def write_idle_file(self):
        self.write(staged_name(self.owner, "large"), "late")

    def rows(self, volume):
        return list(self.restic.content(self.host, volume).rows)

    def volumes(self):
        return sorted(self.host.volumes)


class RealBed(Bed):
    """Each volume has a writer of its name. `large` also has a reader, and is too large for a full copy."""

    def __init__(self, freezer, host):
        super().__init__(freezer, f"ssh://admin@{host.address}?sudo")
        self.host = host
        host.run(f"docker ps -aq | xargs -r docker rm -f; docker volume prune -af; rm -rf {FREEZES}")
        for name, mount in (("large", "large:/data"), ("small", "small:/data"), ("reader", "large:/data:ro")):
            self.start(name, mount)
        for volume in ("large", "small"):
            self.write(volume, "old")
        self.inside("large", "echo idle >idle; fallocate -l 400M photo")

    def start(self, name, mount):
        self.host.run(f"docker run -d --net none --name {name} -v {mount} --entrypoint sleep skep/web:1 999")

    def inside(self, volume, script):
        return self.host.run(f"cd {VOLUMES}/{volume}/_data; {script}")

    def write(self, volume, row):
        self.inside(volume, f"echo {row} >>rows")

    def write_busy_file(self, mib):
        self.inside("large", f"fallocate -l {mib}M 'app db'")

    def write_idle_file(self):
        self.inside("large", "echo late >>idle")

    def rows(self, volume):
        return self.inside(volume, "cat rows").split()

    def volumes(self):
        return sorted(self.host.docker("volume", "ls", "-q").split())

    async def begin_freeze(self):
        await self.do(WATCH)
        self.write("large", "new")
        await self.freezer.run(self.endpoint, FreezeOrder(FREEZE, self.owner, 1, ("large", "small")))
        eventually(lambda: paused(self.host), ["large"])


@pytest.fixture(scope="module")
def host(host_engine):
    with ssh_hosts(host_engine) as network:
        yield network.create(1, WITH_SYSTEMD)[0]


@pytest.fixture
async def real(host):
    async with closing_ssh((*host.network.enter, "ssh")) as ssh:
        yield RealBed(SshFreezer(ssh), host)
    assert paused(host) == []


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.docker)])
def bed(request):
    return FakeBed() if request.param == "fake" else request.getfixturevalue("real")


async def test_unchanged_volumes_are_staged_only_on_request(bed):
    assert await bed.freezer.obstacle(bed.endpoint) == ""
    await bed.do(WATCH)
    report = await bed.do(FREEZE)
    assert report.staged == ()
    assert report.frozen_s == 0
    await bed.do(WATCH, 2)
    assert (await bed.do(FREEZE, 2, stages_all=True)).staged == ("large", "small")


async def test_a_changed_volume_is_staged_once_and_removed(bed):
    report = await bed.stage()
    assert report.staged == ("large",)
    bed.write("large", "later")
    assert await bed.do(FREEZE) == report
    assert bed.rows(staged_name(bed.owner, "large")) == ["old", "new"]
    await bed.do(COMPARE)
    await bed.do(CLEAN)
    await bed.do(CLEAN)
    assert (await bed.run(FREEZE, 2)).state is DISTURBED
    assert bed.volumes() == ["large", "small"]
    assert bed.rows("large") == ["old", "new", "later"]


@pytest.mark.ci
async def test_a_write_to_a_linked_file_spoils_the_attempt(bed):
    await bed.stage()
    bed.write_idle_file()
    report = await bed.run(COMPARE)
    assert report.state is DISTURBED
    assert "idle files of volume large" in report.why


async def test_the_next_backup_removes_a_forgotten_copy(bed):
    await bed.stage()
    bed.owner = "next"
    await bed.do(WATCH)
    assert bed.volumes() == ["large", "small"]
    assert (await bed.do(FREEZE)).staged == ()


@pytest.mark.parametrize(
    ("mib", "is_frequent", "state"), [(200, True, FAILED), (200, False, DONE), (957, False, FAILED)]
)
async def test_a_long_freeze_is_estimated_against_its_own_limit(bed, mib, is_frequent, state):
    await bed.do(WATCH, is_frequent=is_frequent)
    bed.write_busy_file(mib)
    report = await bed.run(FREEZE, is_frequent=is_frequent)
    assert report.state is state, report
    assert report.long_freeze.volume == "large"
    assert report.long_freeze.file == "app db"
    assert report.long_freeze.size_bytes // 2**20 == mib
    assert report.long_freeze.seconds == pytest.approx(mib / 100, rel=0.05)


async def test_a_host_vouches_only_for_a_parent_that_it_has_recorded(bed):
    await bed.stage()
    await bed.do(CLEAN)
    parents = {"large": bed.owner, "small": "unknown"}
    bed.owner = "next"
    assert [*(await bed.do(WATCH, parents=parents)).changed_bytes] == ["large"]
    bed.write("small", "new")
    changed_bytes = (await bed.do(SETTLE)).changed_bytes
    assert changed_bytes["small"] > changed_bytes["large"] == 0


# --- Only on the real host

LISTING = "find . -printf '%p %y %m %U:%G %T@ %l\\n' -type f -printf '%p %s %b\\n' | sort | cat -v"
ODD_FILES = r"""
    mkdir -p "$n/-d ir/empty"; cd "$n/-d ir"; printf x >"$(printf 'new\nline\377')"; echo y >./-rf; ln ./-rf twin
    ln -s nowhere link; mkfifo pipe; truncate -s 1G holes; chown -hR 1234:99 ..; chmod 4751 twin; chmod 500 .
    python3 -c 'import os; os.setxattr("twin", "user.note", b"kept")'
"""


@pytest.mark.docker
@pytest.mark.parametrize("volume", ["large", "small"], ids=["links", "full copy"])
async def test_a_staged_copy_is_exact_and_changes_no_live_file(real, volume):
    real.inside(volume, f"chown 7:8 .; chmod 750 .; n=cold; {ODD_FILES}")
    await real.do(WATCH)
    real.inside(volume, f"echo new >>rows; n=hot; {ODD_FILES}")
    before = real.inside(volume, LISTING)
    assert (await real.do(FREEZE)).frozen_s > 0
    staged = staged_name(real.owner, volume)
    assert real.inside(staged, LISTING) == before
    read = """python3 -c 'import os; print(os.getxattr("twin", "user.note"))'"""
    assert real.inside(staged, f"cd hot/*; test twin -ef ./-rf; {read}") == "b'kept'"
    await real.do(COMPARE)
    await real.do(CLEAN)
    assert real.inside(volume, LISTING) == before


@pytest.mark.docker
@pytest.mark.parametrize(
    ("change", "state"),
    [
        ("rm idle", DONE),
        ("mv idle other", DONE),
        ("echo new >other; mv other idle", DONE),
        ("mv idle other; echo late >>other", DISTURBED),
        ("touch -r idle other; echo late >idle; touch -r other idle", DISTURBED),
    ],
)
async def test_only_a_write_in_place_reaches_a_staged_copy(real, change, state):
    await real.stage()
    real.inside("large", change)
    assert (await real.run(COMPARE)).state is state


@pytest.mark.docker
async def test_the_next_attempt_copies_the_file_that_spoiled_the_last(real):
    await real.stage()
    real.write_idle_file()
    await real.do(WATCH, 2)
    real.write("large", "again")
    assert (await real.do(FREEZE, 2)).staged == ("large", "small")
    real.write_idle_file()
    await real.do(COMPARE, 2)


@pytest.mark.docker
@pytest.mark.parametrize(
    "fault",
    [
        pytest.param("docker stop -t 0 large", marks=pytest.mark.ci),
        "docker unpause large",
        "docker rm -f large",
        "docker run --net none -v large:/data --entrypoint sleep skep/web:1 0",
        f"echo late >>{VOLUMES}/small/_data/rows",
        "systemctl kill -s KILL skep-freeze",
        "systemctl stop skep-freeze",
    ],
)
async def test_a_disturbed_freeze_does_not_count(real, fault):
    with held_freezes(real.host):
        await real.begin_freeze()
        real.host.run(fault)
    report = await real.run(FREEZE)
    assert report.state is DISTURBED, report


@pytest.mark.docker
@pytest.mark.slow
async def test_folders_have_their_own_share_of_an_estimate(real):
    real.inside("large", "seq 10600 | xargs mkdir")
    assert (await real.stage()).long_freeze is None
    real.inside("large", "seq 10601 17000 | xargs mkdir")
    real.owner = "next"
    await real.do(WATCH, is_frequent=True)
    real.write("large", "newer")
    freeze = (await real.run(FREEZE, is_frequent=True)).long_freeze
    assert (freeze.folder_count, freeze.file_count, freeze.copied_count, freeze.file) == (17_001, 3, 1, "rows")
    assert cause_text(freeze) == "a freeze would take about 2s, for the 17,001 folders of volume large"


@pytest.mark.docker
@pytest.mark.ci
async def test_the_host_ends_a_long_freeze_by_itself(real):
    with held_freezes(real.host):
        await real.begin_freeze()
        real.host.drop_connections()
        eventually(lambda: paused(real.host), [])
    report = await real.run(FREEZE)
    assert report.state is FreezeState.TIMED_OUT
    assert "did not end within 9s" in report.why
    assert real.volumes() == ["large", "small"]


@pytest.mark.docker
async def test_the_host_ends_a_frequent_freeze_sooner(real):
    await real.do(WATCH)
    real.write("large", "new")
    with (
        held_freezes(real.host),
        noted_runs(real.host, "docker", "systemctl show -P RuntimeMaxUSec skep-freeze") as runs,
    ):
        report = await real.run(FREEZE, is_frequent=True)
    assert report.state is FreezeState.TIMED_OUT
    assert runs["pause"] == "1.500000s"


@pytest.mark.docker
async def test_a_frequent_backup_has_a_low_priority_outside_its_freeze(real):
    await real.do(WATCH, is_frequent=True)
    real.write("large", "new")
    with noted_runs(real.host, "docker", "nice") as runs:
        await real.run(FREEZE, is_frequent=True)
    assert int(runs["container"]) > int(runs["pause"])


@pytest.mark.docker
async def test_the_last_attempt_first_copies_the_volume_that_spoiled_one(real):
    real.inside("small", "echo a >a; echo b >b; fallocate -l 600M table")
    for attempt, file, state in ((2, "a", DISTURBED), (3, "b", DONE)):
        await real.do(WATCH, attempt)
        real.write("large", "new")
        real.write("small", "new")
        await real.do(FREEZE, attempt, is_last=attempt == 3)
        real.inside("small", f"echo late >>{file}")
        assert (await real.run(COMPARE, attempt)).state is state


class CheckedService:
    """A Swarm service that writes `small`, and is healthy unless its container has the file `sick`."""

    def __init__(self, host, script=":"):
        self.host = host
        host.run(
            "docker service create -d --name checked --no-resolve-image --network host --mount src=small,dst=/data "
            "--health-cmd 'test ! -e /dev/shm/sick' --health-interval 1s --health-start-period 10m --restart-delay 1s "
            f"--stop-signal KILL --entrypoint sh skep/web:1 -c '{script}; exec sleep 999'"
        )
        eventually(lambda: bool(self.running()), True)
        self.first = self.running()

    def running(self):
        return self.host.docker("ps", "-qf", "name=checked")

    def state(self, field):
        return self.host.docker("inspect", "-f", f"{{{{.State.{field}}}}}", self.first)

    @property
    def sick_file(self):
        return f"/proc/{self.state('Pid')}/root/dev/shm/sick"

    def is_watched(self):
        return bool(self.host.run("systemctl list-units --no-legend 'skep-thawed-*'"))


@pytest.fixture
def in_swarm(real):
    real.host.docker("swarm", "init", "--advertise-addr", real.host.address)
    yield real
    real.host.docker("swarm", "leave", "--force")


@pytest.mark.docker
async def test_a_task_that_fails_its_checks_after_a_thaw_is_replaced(in_swarm):
    host = in_swarm.host
    service = CheckedService(host)
    eventually(lambda: service.state("Health.Status"), "healthy")
    await in_swarm.do(WATCH)
    in_swarm.write("small", "new")
    with noted_runs(host, "cp", f"touch {service.sick_file}"):
        await in_swarm.do(FREEZE)
    await in_swarm.do(CLEAN)
    eventually(lambda: service.running() in ("", service.first), False)
    eventually(service.is_watched, False)
    events = ("events", "--since=1h", "--until=0s", f"--filter=container={service.first}")
    assert "health_status: unhealthy" not in host.docker(*events)


@pytest.mark.docker
async def test_a_thawed_task_keeps_its_start_period(in_swarm):
    service = CheckedService(in_swarm.host, ": >/dev/shm/sick")
    await in_swarm.do(WATCH)
    in_swarm.write("small", "new")
    await in_swarm.do(FREEZE)
    eventually(lambda: int(service.state("Health.FailingStreak")) >= 9, True)
    assert service.is_watched()
    in_swarm.host.run(f"rm {service.sick_file}")
    eventually(service.is_watched, False)
    assert service.running() == service.first


@pytest.mark.docker
async def test_a_container_that_its_user_has_paused_stays_so(real):
    real.host.docker("pause", "large")
    await real.stage()
    assert paused(real.host) == ["large"]
    real.host.docker("unpause", "large")


@pytest.mark.docker
async def test_too_many_changes_freeze_nothing(real):
    await real.do(WATCH)
    real.inside("large", "fallocate -l 1G video")
    report = await real.run(FREEZE)
    assert report.state is FAILED
    assert "with 1024MiB to copy" in report.why
    assert report.frozen_s == 0


@pytest.mark.docker
@pytest.mark.parametrize(("size", "state", "staged"), [("1g", DONE, ("small",)), ("10m", FAILED, ())])
async def test_a_volume_on_tmpfs_is_always_copied_if_it_fits(real, size, state, staged):
    real.host.run(f"mount -t tmpfs -o size={size} disk {VOLUMES}/small/_data")
    try:
        await real.do(WATCH)
        report = await real.run(FREEZE)
    finally:
        real.host.run(f"umount {VOLUMES}/small/_data")
    assert report.state is state, report
    assert report.staged == staged

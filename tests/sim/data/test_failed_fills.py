"""A fill stops no service before its trial has succeeded, and a failed one leaves nothing behind."""

from dataclasses import replace
from itertools import pairwise

import pytest

from skep.model.disks.disks import DiskUse
from skep.model.unsaved import KEPT_PREFIX, FillState
from tests.fakes.container_files import COPY_S
from tests.fakes.probes import ROOMY
from tests.sim.data.notes import ANN, SHOP, Notes, with_notes

MIB = 2**20
SMALL = DiskUse(1000 * MIB, 830 * MIB, 170 * MIB)
"""It has room for one file of 100 MiB beside its reserve."""


def set_disks(notes: Notes, disk: DiskUse) -> None:
    """Give the volumes of each node this disk, beside a roomy one for the images."""
    notes.files.file_bytes = 100 * MIB
    world = notes.project.sim.world
    for machine in world.machines.values():
        world.probes.hosts[machine.host.name].data_disk = disk


def copies(notes: Notes) -> list[dict[str, str]]:
    """The contents of the volume on each node that has it."""
    hosts = (machine.host for machine in notes.project.sim.world.machines.values())
    return [notes.files.volume(host, "shop_data") for host in hosts if "shop_data" in host.volumes]


async def retry(notes: Notes) -> None:
    await notes.project.core.commands.retry(SHOP, ANN)
    await notes.project.settle()


async def await_trial(notes: Notes) -> None:
    while not notes.files.trials:
        await notes.sleep(0.01)


@pytest.mark.guard
@with_notes
async def test_a_fill_without_room_writes_nothing_and_stops_nothing(notes: Notes) -> None:
    notes.write(a="1", b="2")
    first = notes.container
    set_disks(notes, SMALL)
    notes.mount()
    await notes.send()
    problems = await notes.problems(90)
    assert (notes.container, notes.files.writes_s) == (first, [])
    assert "Add no further mount" in problems["UnsavedFiles"]
    assert "DataMayBeMigrated" not in str(await notes.project.core.status.view(SHOP))
    [failed] = (one for one in await notes.project.core.status.problems() if one.reason == "DeployFailed")
    assert ("has 170MiB free, and needs 250MiB" in failed.error, failed.command) == (True, "skep stack retry shop")
    set_disks(notes, ROOMY)
    await retry(notes)
    assert (notes.seen(), await notes.problems()) == ({"/app/media/a": "1", "/app/media/b": "2"}, {})


@pytest.mark.guard
@with_notes
async def test_a_failed_trial_stops_nothing_and_is_removed(notes: Notes) -> None:
    notes.write(a="1", b="2")
    first = notes.container
    notes.files.refused.add("b")
    notes.mount()
    await notes.send()
    assert "DeployFailed" in await notes.problems(300)
    assert (notes.container, notes.files.trials, copies(notes)) == (first, set(), [])
    assert len(notes.files.writes_s) <= 3


@pytest.mark.parametrize("after_s", [130, 400], ids=["during a failing trial", "later"])
def test_a_retry_does_not_fail_for_an_earlier_error(after_s: float) -> None:
    @with_notes
    async def test(notes: Notes) -> None:
        notes.write(a="1")
        notes.files.refused.add("a")
        notes.files.trial_s = 80
        notes.mount()
        await notes.send()
        assert "DeployFailed" in await notes.problems(after_s)
        notes.files.refused.clear()
        await retry(notes)
        assert notes.seen() == {"/app/media/a": "1"}

    test()


@pytest.mark.guard
@with_notes
async def test_a_file_that_is_deleted_after_the_trial_does_not_return(notes: Notes) -> None:
    notes.write(a="1", b="2")
    notes.mount()
    await notes.send()
    await await_trial(notes)
    await notes.sleep(notes.files.trial_s)
    del notes.container.written["/app/media/b"]
    await notes.project.settle()
    assert (notes.seen(), notes.files.trials) == ({"/app/media/a": "1"}, set())


@pytest.mark.parametrize("fault", ["room for one", "a failed copy", ""])
def test_a_service_with_two_new_volumes_stops_only_if_both_can_be_filled(fault: str) -> None:
    @with_notes
    async def test(notes: Notes) -> None:
        first = notes.container
        files = {"/app/media/a": "1", "/app/uploads/b": "2"}
        for path, content in files.items():
            notes.files.write(first, path, content)
        set_disks(notes, SMALL if fault == "room for one" else ROOMY)
        notes.files.refused |= {"b"} if fault == "a failed copy" else set()
        notes.project.file["volumes"]["uploads"] = {}
        notes.web["volumes"] = ["data:/app/media", "uploads:/app/uploads"]
        await notes.send()
        assert ("DeployFailed" in await notes.problems(90), notes.container is first) == (bool(fault), bool(fault))
        assert notes.seen() == files
        assert fault or len(notes.files.writes_s) == 4

    test()


@with_notes
async def test_the_room_is_checked_on_each_node(notes: Notes) -> None:
    notes.web["deploy"] = {"mode": "global"}
    notes.project.file["services"] = {"all": notes.web}
    await notes.deploy(prune=True)
    running = notes.files.running("shop_all")
    notes.files.write(running[0], "/app/media/a", "1")
    notes.project.sim.world.probes.hosts[running[-1].host.name].disk = replace(SMALL, free_bytes=MIB)
    notes.mount()
    await notes.send()
    assert "DeployFailed" in await notes.problems(90)
    assert notes.files.running("shop_all") == running


@with_notes
async def test_a_new_leader_removes_the_trial_of_a_fill_that_nobody_awaits(notes: Notes) -> None:
    notes.write(a="1")
    notes.files.refused.add("a")
    notes.mount()
    await notes.send()
    await notes.sleep(90)
    notes.files.trials.add((notes.container.host.name, "shop_data"))
    await notes.project.restart()
    await notes.sleep(60)
    assert notes.files.trials == set()


async def fail_after_the_stop(notes: Notes) -> None:
    notes.write(a="1", b="2")
    notes.mount()
    await notes.send()
    await notes.reach(FillState.STOPPING)
    notes.files.refused.add("b")
    notes.files.writes_s.clear()


@pytest.mark.guard
@with_notes
async def test_a_failed_copy_is_discarded_and_repeated_ever_more_rarely(notes: Notes) -> None:
    await fail_after_the_stop(notes)
    await notes.sleep(2 * COPY_S + 10)
    assert copies(notes) == []
    assert "starts once a copy succeeds" in (await notes.problems(420))["WaitingForVolume"]
    pauses_s = [after - before - 2 * COPY_S for before, after in pairwise(notes.files.writes_s)]
    assert pauses_s == pytest.approx([15, 25, 60, 120, 120], abs=5)
    notes.files.refused.clear()
    await notes.sleep(180)
    assert notes.seen() == {"/app/media/a": "1", "/app/media/b": "2"}


@with_notes
async def test_a_repeated_copy_waits_for_room(notes: Notes) -> None:
    await fail_after_the_stop(notes)
    set_disks(notes, SMALL)
    assert "needs 250MiB" in (await notes.problems(200))["WaitingForVolume"]
    assert len(notes.files.writes_s) == 1
    notes.files.refused.clear()
    set_disks(notes, ROOMY)
    await notes.project.core.commands.retry(SHOP, ANN)
    await notes.sleep(2 * COPY_S + 10)
    assert notes.seen() == {"/app/media/a": "1", "/app/media/b": "2"}


@with_notes
async def test_the_advice_after_a_failed_copy_starts_the_service(notes: Notes) -> None:
    first = notes.container.id
    await fail_after_the_stop(notes)
    assert "deploy with `--fill shop_data=none`" in (await notes.problems(90))["WaitingForVolume"]
    await notes.deploy(fill="none")
    assert (notes.seen(), notes.kept()) == ({}, [first])


@pytest.mark.guard
@with_notes
async def test_files_that_a_user_copies_after_a_failure_are_not_discarded(notes: Notes) -> None:
    host = notes.container.host
    await fail_after_the_stop(notes)
    await notes.sleep(2 * COPY_S + 10)
    world = notes.project.sim.world
    for machine in world.machines.values():
        await world.engine(machine).create_volume("shop_data", {})
        notes.files.volume(machine.host, "shop_data")["a"] = "by hand"
    assert "has files on node" in (await notes.problems(120))["WaitingForVolume"]
    assert notes.files.volume(host, "shop_data") == {"a": "by hand"}


@with_notes
async def test_a_failing_fill_of_0_9_0_ends(notes: Notes) -> None:
    """That release has left its failed copy in the volume, and the node in the fill's record."""
    notes.write(a="1", b="2")
    notes.mount()
    await notes.send()
    await notes.reach(FillState.COPYING)
    await notes.sleep(COPY_S + 1)
    [copy] = copies(notes)
    copy["deleted"] = "stale"
    records = notes.project.core._core.unsaved
    [fill] = records.all_fills()
    failed = replace(fill, error="invalid symlink")
    await records.change("managers", lambda record: record.with_fill(fill.volume, failed))
    await notes.project.restart()
    await notes.project.settle()
    assert notes.seen() == {"/app/media/a": "1", "/app/media/b": "2"}


@pytest.mark.guard
@with_notes
async def test_a_replica_stays_kept_if_the_volume_has_another_version_of_its_file(notes: Notes) -> None:
    notes.web["deploy"] = {"replicas": 3}
    await notes.deploy()
    oldest, *others = sorted(notes.files.running("shop_web"), key=lambda container: container.started_s)
    for container in (oldest, *others):
        notes.files.write(container, "/app/media/a", "mine" if container is oldest else "theirs")
    notes.mount()
    await notes.deploy()
    problem = (await notes.problems())["ContainerKept"]
    assert notes.kept() == [oldest.id]
    assert "the version of /app/media/a of container" in problem
    assert f"`docker cp {KEPT_PREFIX}shop_web-{oldest.id[:12]}:/app/media .`" in problem
    [filled] = (event for event in notes.project.core.event_log.since(0) if event.reason == "Filled")
    assert f"/app/media/a of {oldest.id[:12]}" in filled.message

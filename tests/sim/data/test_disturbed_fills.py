"""A fill keeps the files, whatever fails or is commanded meanwhile."""

import pytest

from skep.model.errors import InvalidError, RefusedError
from skep.model.spec import Key
from skep.model.unsaved import FillState
from skep.model.volume_backups.transfers import TransferKind, TransferRequest
from tests.fakes.container_files import COPY_S
from tests.sim.data.notes import ANN, SHOP, Notes, reach, with_notes
from tests.sim.stack_backups.application import BACKUP, DATA, UPLOADS, Application, with_application


@with_notes
async def test_a_fill_waits_for_a_container_that_has_become_unreadable(notes: Notes) -> None:
    notes.write(a="1")
    notes.mount()
    first = notes.container
    await notes.send()
    notes.files.broken.add(first.host.name)
    assert f"cannot read container {first.id[:12]}" in (await notes.problems(20))["WaitingForVolume"]
    assert notes.container is first
    notes.files.broken.clear()
    await notes.project.settle()
    assert notes.seen() == {"/app/media/a": "1"}


@with_notes
async def test_a_choice_lets_a_fill_go_on_without_a_container_that_is_gone(notes: Notes) -> None:
    notes.write(a="1")
    crashed = await notes.crash(90)
    notes.write(b="2")
    notes.mount()
    newest = notes.container.id
    await notes.send(fill=newest)
    await notes.reach(FillState.STOPPING)
    notes.files.containers[crashed].is_removed = True
    assert "it is gone" in (await notes.problems())["WaitingForVolume"]
    await notes.deploy(fill=newest)
    assert notes.seen() == {"/app/media/b": "2"}


@with_notes
async def test_a_choice_lets_a_fill_go_on_without_a_node_that_it_cannot_read(notes: Notes) -> None:
    notes.web["deploy"] = {"replicas": 2}
    await notes.deploy()
    first, second = notes.files.running("shop_web")
    notes.files.write(first, "/app/media/a", "1")
    notes.files.write(second, "/app/media/b", "2")
    notes.files.broken.add(second.host.name)
    notes.mount()
    with pytest.raises(InvalidError, match=f"To go on without those files, pass `--fill shop_data={first.id[:12]}`"):
        await notes.send()
    assert f"gets no files of container {second.id[:12]}" in await notes.deploy(fill=first.id[:12])
    assert [notes.files.seen_by(one) for one in notes.files.running("shop_web")] == [{"/app/media/a": "1"}] * 2
    assert notes.kept() == [second.id]


@with_notes
async def test_a_fill_does_not_stop_the_service_once_its_deploy_has_failed(notes: Notes) -> None:
    notes.write(a="1")
    notes.mount()
    first = notes.container
    await notes.send()
    notes.files.broken.add(first.host.name)
    assert "DeployFailed" in await notes.problems()
    notes.files.broken.clear()
    await notes.sleep(120)
    assert notes.files.running("shop_web") == [first]
    await notes.project.core.commands.retry(SHOP, ANN)
    await notes.project.settle()
    assert notes.seen() == {"/app/media/a": "1"}


@with_notes
async def test_the_service_starts_once_a_failing_copy_has_succeeded(notes: Notes) -> None:
    notes.write(a="1")
    notes.mount()
    host = notes.container.host
    await notes.send()
    await notes.reach(FillState.STOPPING)
    notes.files.broken.add(host.name)
    assert "WaitingForVolume" in await notes.problems(120)
    notes.files.broken.clear()
    await notes.sleep(120)
    assert notes.seen() == {"/app/media/a": "1"}


@pytest.mark.parametrize("command", ["stop", "scale", "remove", "prune"])
def test_no_command_deletes_the_containers_that_a_fill_has_stopped(command: str) -> None:
    @with_notes
    async def test(notes: Notes) -> None:
        notes.write(a="1")
        notes.mount()
        host = notes.container.host
        await notes.send()
        await notes.reach(FillState.STOPPING)
        notes.files.broken.add(host.name)
        await notes.sleep(5)
        core = notes.project.core
        notes.project.file["services"] = {"other": {"image": "web:1"}}
        commands = {
            "stop": lambda: core.lifecycle.carry_out("stop", SHOP, (), ANN),
            "scale": lambda: core.commands.scale(Key.parse("workload/shop_web"), 0, ANN),
            "remove": lambda: core.commands.delete(SHOP, ANN),
            "prune": lambda: notes.send(prune=True),
        }
        with pytest.raises((RefusedError, InvalidError), match=r"moving into volume shop_data.*--accept-loss shop_web"):
            await commands[command]()
        notes.files.broken.clear()
        await notes.project.settle()
        assert notes.seen() == {"/app/media/a": "1"}

    test()


@with_notes
async def test_a_fill_overwrites_no_files_that_appear_after_its_start(notes: Notes) -> None:
    notes.write(a="1")
    notes.mount()
    await notes.send()
    await notes.reach(FillState.STOPPING)
    world = notes.project.sim.world
    for machine in world.machines.values():
        await world.engine(machine).create_volume("shop_data", {})
        notes.files.volume(machine.host, "shop_data")["a"] = "by hand"
    assert "has files on node" in (await notes.problems())["WaitingForVolume"]
    await notes.deploy(fill="none")
    assert (notes.seen(), len(notes.kept())) == ({"/app/media/a": "by hand"}, 1)


@with_notes
async def test_a_deploy_that_adds_the_mount_and_scales_to_zero_keeps_the_files(notes: Notes) -> None:
    notes.write(a="1")
    notes.mount()
    notes.web["deploy"] = {"replicas": 0}
    await notes.deploy()
    await notes.sleep(60)
    notes.web["deploy"] = {"replicas": 1}
    await notes.deploy()
    assert notes.seen() == {"/app/media/a": "1"}


@with_application
async def test_a_half_filled_volume_is_in_no_backup(app: Application) -> None:
    app.policy["while"] = "running"
    await app.open()
    await app.do(BACKUP)
    files = app.sim.world.probes.files
    [first] = files.running("shop_web")
    for name in "abc":
        files.write(first, f"/app/media/{name}", "1")
    app.web["volumes"].append("media:/app/media")
    app.file["volumes"]["media"] = {}
    await app.send()
    await reach(app, FillState.COPYING)
    await app.sim.clock.sleep(COPY_S + 1)
    files.broken.add(first.host.name)
    await app.restart()
    await app.sim.clock.sleep(120)
    for request in (
        TransferRequest(TransferKind.BACKUP, "shop_media", "ann", during="running"),
        TransferRequest(TransferKind.RESTORE, UPLOADS, "ann", force=True),
    ):
        with pytest.raises(RefusedError, match="volume shop_media is being filled"):
            await app.core.transfers.start(request)
    await app.do(BACKUP)
    assert {*app.sealed()[-1]} == {DATA, UPLOADS}

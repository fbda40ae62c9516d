"""A fill keeps the files, whatever fails or is commanded meanwhile."""

import pytest

from skep.model.errors import InvalidError, RefusedError
from skep.model.spec import Key
from skep.model.unsaved import FillState
from tests.sim.data.notes import ANN, SHOP, Notes, with_notes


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

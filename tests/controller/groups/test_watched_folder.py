"""The controller with the plugin `file`, in real time."""

from pathlib import Path

from skep.system.clock import SystemClock
from tests.conditions import until
from tests.sim.machines.test_machines_alone import running


async def test_a_file_that_is_deleted_by_hand_is_back_at_once(tmp_path: Path) -> None:
    """Long before anybody would look by himself: the folder is watched."""
    folder = tmp_path / "instances"
    async with running(SystemClock(), folder) as site:
        await site.apply("instance-file", {"Size": 3})
        await site.converged()
        [gone, *_] = await site.files.describe({})
        (folder / gone.id).unlink()

        async def there() -> list[bool]:
            return [item.id == gone.id for item in await site.files.describe({})]

        await until(there, [False] * 3, within_s=5.0)

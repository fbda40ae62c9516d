"""All of skep's jobs use one digest of their image, which outlasts a restart without the registry."""

from random import Random

import pytest

from skep.controller.runs.helper_image import HelperImage
from skep.controller.state.leader_store import LeaderStore
from skep.model.docker.lookups import LookupFailure
from skep.store.memory import MemoryStore
from tests.sim.loop import SimClock, run
from tests.sim.world import World

OLD, NEW = (f"sha256:{digit * 64}" for digit in "ab")


@pytest.mark.parametrize(
    ("setting", "registry", "is_urgent", "expected"),
    [
        ("restic:1", LookupFailure.SILENT, False, f"restic:1@{OLD}"),
        ("restic:1", "", False, f"restic:1@{OLD}"),
        ("restic:1", NEW, False, f"restic:1@{NEW}"),
        ("restic:1", NEW, True, f"restic:1@{OLD}"),
        ("restic:2", LookupFailure.SILENT, False, "restic:2"),
        (f"restic:1@{NEW}", LookupFailure.SILENT, True, f"restic:1@{NEW}"),
    ],
)
def test_the_reference_after_a_restart(setting: str, registry: str, is_urgent: bool, expected: str) -> None:
    async def main() -> str:
        world, store = World(SimClock(), Random(1)), LeaderStore(MemoryStore())
        world.add_engine("a", "web:1")
        manager, world.registry["restic:1"] = world.engines.engine("sim://a"), OLD
        await store.acquire("first")
        await HelperImage(store, "restic:1").reference("prod", manager)
        if isinstance(registry, LookupFailure):
            world.registry_failure = registry
        else:
            world.registry["restic:1"] = registry
        return await HelperImage(store, setting).reference("prod", manager, is_urgent=is_urgent)

    assert run(main) == expected

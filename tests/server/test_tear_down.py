"""What `skep down` says of the work that it cuts short."""

import asyncio
from pathlib import Path

import pytest

from skep.model.maintenance import Maintenance, Round, RoundNode, RoundState, RoundStep, StoredRound, Work
from skep.server import daemon
from skep.settings import load
from skep.store.documents import MAINTENANCE_PATH, encode
from skep.store.sqlite import SqliteStore


async def no_host(settings: object) -> None:
    return None


def test_down_names_the_node_that_a_round_leaves_drained(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(daemon, "_host_with_machines", no_host)
    settings, nodes = load({"state_dir": str(tmp_path)}, {}), (RoundNode("a", "worker-1", "worker"),)

    async def main() -> tuple[str, ...]:
        store = SqliteStore(Path(settings.store.name), "--state-dir")
        for name, state in (("prod", RoundState.RUNNING), ("test", RoundState.SUCCEEDED)):
            round = Round("r", name, Work("true"), "ann", "", 0.0, nodes, state=state, step=RoundStep.RUN, node_id="a")
            await store.put(MAINTENANCE_PATH + name, encode(Maintenance(name, StoredRound(round))))
        await store.close()
        return await daemon._tear_down(settings)

    assert asyncio.run(main()) == ("the round of maintenance of cluster prod, and node worker-1 may still be drained",)

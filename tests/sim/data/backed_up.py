"""The simulated database of `database.py`, with a repository."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferRequest, TransferState
from tests.fakes.restic import REPOSITORY
from tests.sim.database import VOLUME, Database
from tests.sim.loop import as_test

CLUSTER = "managers"


class BackedUp(Database):
    """The repository is checked every half hour."""

    async def start(self) -> None:
        self.sim.repositories = {REPOSITORY.name: replace(REPOSITORY, check="@every 30m")}
        self.file["x-skep"] = {"backup": False}
        await self.restart()
        await self.form_swarm()
        self.restic = self.sim.world.restic
        self.restic.add_secret(self.swarm)

    def set_policy(self, key: str = "data", **fields: Any) -> None:
        self.file["volumes"][key] = {"x-skep": {"backup": {"to": REPOSITORY.name, "schedule": False, **fields}}}

    def history(self, volume: str = VOLUME) -> list[Transfer]:
        """Oldest first."""
        return list(self.core.transfers.records.of(CLUSTER, volume).transfers[::-1])

    def jobs(self, command: str) -> int:
        """The number of restic's jobs with this command so far."""
        return sum(words[0] == command for _, words in self.restic.calls)

    async def until(self, condition: Callable[[], object], within_s: float) -> None:
        deadline_s = self.sim.clock.monotonic_s() + within_s
        while not condition():
            assert self.sim.clock.monotonic_s() < deadline_s, self.history()
            await self.sim.clock.sleep(0.5)

    async def sleep_past(self, every_s: int, by_s: float) -> None:
        """Sleep until `by_s` after the next due time of an interval."""
        await self.sim.clock.sleep(every_s - self.sim.clock.wall_s() % every_s + by_s)

    async def transfer(self, kind: TransferKind, volume: str = VOLUME, node: str = "") -> TransferState:
        begun = await self.core.transfers.start(TransferRequest(kind, volume, "ann", node=node))
        return (await self.core.transfers.get(volume, begun.id, wait_s=900)).state

    async def back_up_as_scheduled(self) -> None:
        """Take a backup that retention does not spare, and leave time for that."""
        request = TransferRequest(TransferKind.BACKUP, VOLUME, "schedule", due_s=self.sim.clock.wall_s())
        begun = await self.core.transfers.start(request)
        assert (await self.core.transfers.get(VOLUME, begun.id, wait_s=900)).state is TransferState.SUCCEEDED
        await self.sim.clock.sleep(40)


def with_repository(test: Callable[[BackedUp], Awaitable[None]], seed: int = 1) -> Callable[[], None]:
    """Run a test in virtual time. The Swarm is formed, and the stack is not deployed yet."""

    async def main() -> None:
        shop = BackedUp(seed)
        try:
            await shop.start()
            await test(shop)
        finally:
            await shop.life.kill()
        assert shop.sim.world.violations == []

    return as_test(main, 86_400)

"""Ten stacks with `every: 15m` on two workers, for a week.

The week has 6,700 backups. To keep them cheap, each stack but the first has one service, and jobs are polled rarely.
"""

from collections import Counter
from dataclasses import replace
from itertools import pairwise

import pytest

from skep.controller.volume_backups import job_work, problems, restic_jobs
from skep.model.restic.backup_sets import SetReason
from tests.sim.loop import as_test
from tests.sim.site.installation import OPS
from tests.sim.stack_backups.application import BACKUP, DRILL, Application
from tests.sim.stack_backups.test_schedules import told

pytestmark = [pytest.mark.slow, pytest.mark.timeout(7200)]

DAY_S = 86_400
DAYS = 7
STACKS = {
    "store": ["data", "uploads"],
    **{f"wiki{number}": ["uploads"] for number in range(2)},
    **{f"blog{number}": ["data"] for number in range(7)},
}


class Site(Application):
    """`ended` has each transfer so far, since the history keeps only the last few."""

    def __init__(self) -> None:
        super().__init__(1, overview=True)
        self.ended = {}
        self.sim.receivers = (OPS,)
        self.sim.resync_s = 7200
        self.sim.node_endpoints["managers"] = "ssh://{hostname}"
        del self.policy["schedule"], self.policy["drill"]  # for the usual ones
        self.policy |= {"every": "15m", "while": "frozen"}
        self.use_recipe()
        # Each simulated second of a job costs many observations.
        self.restic.open_s = self.restic.pass_s = self.restic.last_pass_s = self.databases.times_s["dump"] = 0.25
        kernel = self.sim.world.kernel
        kernel.timings = replace(kernel.timings, task_start_s=0.1, task_stop_s=0.1)

    def _breach(self) -> None:
        """Nothing is restored."""

    async def open(self) -> None:
        await self.life.ready()
        await self.restart()
        await self.form_swarm()
        self.restic.add_secret(self.swarm)
        self.core.sets.records.listeners.append(self._note)
        del self.web["depends_on"]
        services = {"data": ("db", self.db), "uploads": ("web", self.web)}
        for name, volumes in STACKS.items():
            self.name = name
            self.file["services"] = dict(services[volume] for volume in volumes)
            self.file["volumes"] = {volume: {} for volume in volumes}
            await self.send()
            while not all(self.serving(f"{name}_{volume}") for volume in volumes):
                await self.sim.clock.sleep(0.2)
            self.write(name)

    def write(self, stack: str) -> None:
        for volume in (f"{stack}_{name}" for name in STACKS[stack]):
            self.restic.write(self.home(volume).host, volume, self.sim.clock.wall_s())

    def _note(self, stack: str) -> None:
        records = self.core.sets.records
        for stored in records.document(stack).transfers[:2]:
            if not stored.transfer.is_active:
                self.ended[stack, stored.transfer.id, stored.transfer.created_s] = stored.transfer
        backups = (stored.transfer for stored in records.unfinished() if stored.transfer.is_frequent)
        nodes = [node for backup in backups for node in {part.node for part in backup.parts}]
        if len(nodes) > len(set(nodes)):
            self.sim.world.violations.append("two frequent backups share a node")

    async def stored_bytes(self) -> int:
        """Without the events, which have a limit of their own, and are counted."""
        return sum(len(found.value) for found in await self.sim.store.list("") if not found.key.startswith("event/"))


async def check_stack(site: Site, stack: str) -> None:
    transfers = [transfer for transfer in site.ended.values() if transfer.stack == stack]
    assert {transfer.state for transfer in transfers} <= {"succeeded", "skipped"}
    good = [transfer for transfer in transfers if transfer.is_complete]
    times_s = sorted(backup.set_s for backup in good if backup.kind is BACKUP)
    assert len(times_s) >= 94 * DAYS
    assert max(later - earlier for earlier, later in pairwise(times_s)) < 1200
    assert Counter(transfer.kind for transfer in good if transfer.due_s) == {BACKUP: DAYS, DRILL: 1}
    listed = await site.core.sets.backups(stack)
    assert listed.errors == ()
    assert Counter(kept.kind for kept in listed.transfers if not kept.is_frequent and kept.is_complete).keys() == {
        BACKUP,
        DRILL,
    }
    assert sum(transfer.kind is DRILL for transfer in good) == 1 + ("data" in STACKS[stack])
    kept = Counter(backup.reason for backup in listed.sets)
    assert kept[SetReason.SCHEDULE] == DAYS
    assert 36 <= kept[SetReason.FREQUENT] <= 50


async def live_a_week() -> None:
    site = Site()
    try:
        await site.open()
        sizes = []
        for day in range(DAYS):
            await site.sim.clock.sleep(DAY_S)
            for stack in STACKS:
                site.write(stack)
            while site.core.sets.records.unfinished():
                await site.sim.clock.sleep(1)
            sizes.append(await site.stored_bytes())
            print(f"day {day + 1}: {len(site.ended)} transfers, {sizes[-1]} bytes in the store", flush=True)
            assert told(site) == []
            assert not [transfer for transfer in site.ended.values() if transfer.error]
            assert not site.sim.world.violations
        events = Counter(event.reason for event in await site.core.status.events(0, 0))
        print(events)
        for stack in STACKS:
            await check_stack(site, stack)
        assert events["Pruned"] >= DAYS
        assert events["Checked"] == 1
        assert events.total() < 500
        assert sizes[-1] < 1.05 * sizes[4], "the history is full after five nights"
    finally:
        await site.life.kill()


def test_a_week_has_its_nightly_work_and_no_alert(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(job_work, "POLL_MIN_S", 2.0)
    monkeypatch.setattr(restic_jobs, "POLL_MIN_S", 2.0)
    monkeypatch.setattr(problems, "PAUSE_S", 120.0)
    as_test(live_a_week, (DAYS + 1) * DAY_S)()

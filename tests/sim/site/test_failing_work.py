"""A bug in background work, or a full disk under the store: the server stays up, and somebody hears of it."""

from collections.abc import Awaitable, Callable
from typing import Any
from unittest.mock import patch

import pytest

from skep.controller.alerts.courier import Courier
from skep.controller.automation.doctor_schedules import DoctorSchedules
from skep.controller.automation.run_schedules import RunSchedules
from skep.controller.automation.volume_backup_schedules import BackupSchedules
from skep.controller.disks.disks import Disks
from skep.controller.loop.supervisor import Supervisor
from skep.controller.node_facts.probes import Probes
from skep.controller.operations.data_drains import DataDrains
from skep.controller.operations.drain_queue import DrainQueue
from skep.controller.runs.runner import Runner
from skep.controller.stack_backups.driver import StackTransferDriver
from skep.controller.status.overview.monitor import Monitor
from skep.controller.status.overview.readers import ClusterReader
from skep.controller.volume_backups.driver import TransferDriver
from skep.model.leadership import Host
from tests.log_lines import capture_logs
from tests.sim.maintenance.maintained import ANN
from tests.sim.site.installation import CLUSTER, JOB_S, Installation, installed

BUG = KeyError("hunter2")


async def check_healing(site: Installation) -> None:
    """skep repairs a service that was removed behind its back."""
    services = site.site.swarm.services
    services.remove(services.named("web").id)
    await site.clock.sleep(60)
    assert site.replicas().total() == 5


async def check_told(site: Installation, task: str) -> None:
    """If alerts themselves fail, the missing heartbeat tells."""
    [problem] = [problem for problem in await site.needs_you() if problem.reason == "WorkFailing"]
    assert (f"on {task} is failing" in problem.cause, "KeyError" in problem.error) == (True, True), problem
    assert "hunter2" not in repr(problem)
    assert (site.silence_s() > 61) == (task in ("alerts", "the overview")), task
    assert task == "alerts" or problem.id in [alert.id for alert in site.open_alerts()], task


@pytest.mark.slow
def test_each_leader_task_fails_in_turn() -> None:
    started, broken = dict[str, None](), set[str]()

    def breakable(start: Callable[..., None]) -> Callable[..., None]:
        def wrapped(supervisor: Supervisor, task: str, work: Callable[[], Awaitable[Any]], *rest: Any) -> None:
            async def run() -> Any:
                if task in broken:
                    raise BUG
                return await work()

            started[task] = None
            start(supervisor, task, run, *rest)

        return wrapped

    async def body(site: Installation) -> None:
        site.sim.host = Host("first", "first")
        await site.restart()
        assert len(started) >= 24
        for task in started:
            broken.add(task)
            with capture_logs():
                await site.restart()
                await site.clock.sleep(100)
                await (site.clock.sleep(60) if task == "workloads" else check_healing(site))
                await check_told(site, task)
            broken.clear()
            await site.clock.sleep(70)
            assert [problem for problem in await site.core.status.problems() if problem.kind == "server"] == []

    with patch.multiple(Supervisor, start=breakable(Supervisor.start), repeat=breakable(Supervisor.repeat)):
        installed(body)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owner", "step", "task", "within_s"),
    [
        (RunSchedules, "take", "job schedules", 400),
        (BackupSchedules, "take", "backup schedules", 700),
        (DoctorSchedules, "take", "checkups", 1000),
        (Runner, "_watch", "runs", 400),
        (TransferDriver, "_observe", "transfers", 700),
        (StackTransferDriver, "_observe", "stack transfers", 700),
        (Disks, "_check", "disks", 700),
        (Probes, "_remove_all", "the removal of probes", 400),
        (DrainQueue, "_drain", "drains", 300),
        (DataDrains, "_advance", "data drains", 100),
        (Monitor, "_update_problems", "the overview", 200),
        (ClusterReader, "_read_nodes", "the reading of clusters", 150),
        (Courier, "_decide", "alerts", 100),
    ],
)
def test_a_step_that_keeps_failing_is_told_until_it_works(owner: type, step: str, task: str, within_s: int) -> None:
    async def body(site: Installation) -> None:
        with patch.object(owner, step, side_effect=BUG), capture_logs():
            await check_healing(site)
            if "stack" in task:
                await site.deploy_wiki()
            if "drains" in task:
                await site.core.nodes.drain(site.db_host, CLUSTER, ANN, move_data=True)
            await site.clock.sleep(within_s)
            await check_told(site, task)
        await site.clock.sleep(420)
        assert (site.open_alerts(), site.silence_s() <= 60) == ([], True)

    installed(body)


@pytest.mark.slow
@pytest.mark.parametrize("free_bytes", [0, 10])
def test_a_full_disk_is_one_alert_and_ends_the_heartbeats(free_bytes: int) -> None:
    async def body(site: Installation) -> None:
        await site.clock.sleep(60)
        site.disk.free_bytes = free_bytes
        await site.clock.sleep(3 * JOB_S)
        [alert] = site.alerts()
        assert (alert.reason, "disk is full" in alert.error) == ("StoreNotWritable", True)
        assert site.silence_s() > 2 * JOB_S - 60
        site.disk.free_bytes = float("inf")
        await site.clock.sleep(JOB_S)
        assert (site.alerts(), site.open_alerts(), site.silence_s() <= 60) == ([alert], [], True)

    installed(body)

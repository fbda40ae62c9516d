"""Backups and jobs that are due while their node is being maintained."""

from dataclasses import replace

import pytest

from skep.model.backup_policy import StackPolicy
from skep.model.maintenance import RoundStep
from tests.fakes.host_control import Outcome
from tests.fakes.restic import REPOSITORY
from tests.sim.maintenance.maintained import ANN, DB, Fleet, maintained
from tests.sim.stack_files import request, service, shop


@pytest.mark.slow
@pytest.mark.parametrize(("every_s", "states"), [(86_400, {"succeeded"}), (120, {"succeeded", "skipped"})])
def test_due_times_wait_for_their_node_and_alarm_nobody(every_s: int, states: set[str]) -> None:
    async def test(fleet: Fleet) -> None:
        fleet.sim.repositories, schedule = {REPOSITORY.name: REPOSITORY}, f"@every {every_s}s"
        fleet.sim.world.restic.add_secret(fleet.site.swarm)
        fleet.clock.step((-fleet.clock.wall_s() - 100) % 86_400)
        await fleet.restart()
        job = {"Image": "web:1", "Count": 0, "Schedule": schedule, "Timeout": "1m", "Restart": {"Policy": "never"}}
        job |= {"Command": ["sh", "-c", "exit 0"]}
        await fleet.site.apply(
            DB | {"Mounts": [DB["Mounts"][0] | {"Backup": {"To": REPOSITORY.name, "Schedule": schedule}}]},
            job | {"Name": "dump", "Constraints": [f"node.hostname=={fleet.db_host}"]},
            job | {"Name": "free"},
        )
        await fleet.sim.converged(60)
        fleet.systems[fleet.db_host].outcome = Outcome(takes_s=600)
        await fleet.start(nodes=(fleet.db_host,))
        await fleet.reach(RoundStep.REBOOT)
        assert {run.state for run in await fleet.core.runs.listed("free")} == {"succeeded"}
        await fleet.restart()
        assert (await fleet.result()).state == "succeeded"
        await fleet.clock.sleep(120 + (90 - fleet.clock.wall_s()) % 120)
        assert {run.state for run in await fleet.core.runs.listed("dump")} == states
        assert {backup.state for backup in fleet.core.transfers.records.of("managers", "data").transfers} == states
        assert fleet.events("NeedsYou", "RunFailed", "RunMissed") == []

    maintained(test)


@pytest.mark.slow
def test_a_stacks_backup_and_drill_wait_for_their_node() -> None:
    async def test(fleet: Fleet) -> None:
        fleet.sim.repositories = {REPOSITORY.name: REPOSITORY}
        fleet.sim.world.restic.add_secret(fleet.site.swarm)
        fleet.clock.step((-fleet.clock.wall_s() - 100) % 86_400)
        await fleet.restart()
        stack = shop(service("files", Mounts=[{"Type": "volume", "Source": "shop_files", "Target": "/data"}]))
        policy = StackPolicy(REPOSITORY.name, "0 0 * * *", drill="1 0 * * *")
        await fleet.core.commands.apply(request(replace(stack, contents=replace(stack.contents, backup=policy))), ANN)
        await fleet.sim.converged(60)
        [home] = (view.node for view in (await fleet.core.volumes.list()).volumes if view.name == "shop_files")
        fleet.systems[home].outcome = Outcome(takes_s=300)
        await fleet.start(nodes=(home,))
        assert (await fleet.result()).state == "succeeded"
        await fleet.clock.sleep(180)
        drill, backup = fleet.core.sets.records.of("shop").transfers
        assert (backup.state, drill.state, fleet.events("NeedsYou")) == ("succeeded", "succeeded", [])
        assert drill.due_s < backup.created_s

    maintained(test)

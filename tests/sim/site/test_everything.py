"""The commands and schedules of all features at once, with and without faults."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from random import Random

import pytest

from skep.controller.state.records import RESTORED_PATH
from skep.model.errors import BugError, SkepError
from skep.model.maintenance import RoundState
from skep.model.runs.runs import RunRequest, RunState
from skep.model.spec import Key
from skep.model.stack_backups.stack_transfers import StackTransferKind
from skep.model.volume_backups.transfers import TransferKind
from tests.fakes.host_control import Outcome
from tests.fakes.kernel import Faults
from tests.sim.maintenance.maintained import ANN, COMMAND, HOSTS, WEB
from tests.sim.own_hosts import D, E, workers
from tests.sim.seeds import each
from tests.sim.site.installation import BACKUP_S, CLUSTER, JOB, JOB_S, SAVED_DB, VOLUME, Installation, installed

ROUND_S = 1800
CALM_S = 2 * BACKUP_S + ROUND_S


def patched_workers() -> dict:
    group = workers(D, E)
    policy = {"Schedule": f"@every {ROUND_S}s", "Run": COMMAND, "Reboot": "always", "AllowOutages": True}
    group["Properties"]["Maintenance"] = policy
    return group


@pytest.mark.slow
def test_a_healthy_site_never_needs_anybody() -> None:
    async def body(site: Installation) -> None:
        await site.site.apply(WEB | {"Image": "web:2"}, patched_workers())
        await site.deploy_wiki()
        await site.transfer(TransferKind.BACKUP)
        await site.clock.sleep(JOB_S)
        await site.restart(after_s=120)
        await site.start()
        await site.clock.sleep(CALM_S)
        assert (site.alerts(), site.events("NeedsYou"), site.lost_rows()) == ([], [], set())
        assert (await undone(site), min(site.reboots().values()), site.reboots()[D]) == (set(), 1, 2)

    installed(body)


class Mischief:
    """A user's commands, and faults that last until `fix`."""

    def __init__(self, site: Installation, random: Random) -> None:
        self.site, self.random, self.saved = site, random, dict[str, bytes]()

    def commands(self) -> dict[str, Callable[[], Awaitable[object]]]:
        site, core, choose = self.site, self.site.core, self.random.choice
        of_wiki = {
            "release the wiki": lambda: site.deploy_wiki(choose(["web:1", "web:2"])),
            **{f"wiki: {kind}": partial(site.transfer_wiki, kind) for kind in StackTransferKind},
        }
        return {
            "release": lambda: site.site.apply(choose([WEB, SAVED_DB, JOB]) | {"Env": [f"A={self.random.random()}"]}),
            "roll back": lambda: core.commands.rollback(Key.parse(f"workload/{choose(['web', 'db'])}"), None, ANN),
            "scale": lambda: core.commands.scale(Key.parse("workload/web"), choose([2, 7]), ANN),
            "restart": lambda: core.lifecycle.carry_out("restart", Key.parse("workload/db"), (), ANN),
            "run": lambda: core.runs.start(RunRequest("web", "ann", command=("sh", "-c", "exit 0"))),
            "run the job": lambda: core.runs.start(RunRequest("job", "ann")),
            "back up": lambda: site.transfer(TransferKind.BACKUP),
            "restore": lambda: site.transfer(TransferKind.RESTORE, force=True),
            "move": lambda: site.transfer(TransferKind.MOVE, node=choose([D, E])),
            **(of_wiki if site.has_wiki else {}),
            "drain": lambda: core.nodes.drain(choose(HOSTS), CLUSTER, ANN, move_data=True),
            "activate": self.activate,
            "patch": site.start,
            "resume": lambda: site.rounds.resume(CLUSTER, ANN),
            "examine": lambda: core.doctor.examine(CLUSTER),
            "clean": lambda: core.disks.clean(CLUSTER, ANN),
        }

    async def activate(self) -> None:
        for host in HOSTS:
            await self.site.core.nodes.activate(host, CLUSTER, ANN)

    async def strike(self) -> str:
        site, random, repository = self.site, self.random, self.site.restic.repository
        faults = ["crash", "leader", "host", "engines", "disk", "cut", "full", "read_only", "packs", "command", "past"]
        match fault := random.choice(faults):
            case "crash" | "leader" | "past":
                site.disk.free_bytes = float("inf")
                await {"crash": site.restart, "leader": site.hand_over, "past": self.restore_the_store}[fault]()
            case "host":
                site.site.switch(random.choice(HOSTS), on=False)
            case "engines":
                site.sim.world.kernel.faults = Faults(refuse=0.05, lose=0.1, slow=0.05, silent=0.05)
            case "disk":
                site.disk.free_bytes = 0
            case "packs":  # while a restore runs, the repository may have the only copy
                if not site.core.transfers.records.open():
                    repository.lost_rows.update(site.rows[:1])
            case "command":
                site.systems[random.choice(HOSTS)].outcome = Outcome(exit_code=1)
            case _:
                setattr(repository, fault, True)
        return fault

    async def save_the_store(self) -> None:
        """`skep restore` drops the state of clusters."""
        documents = await self.site.disk.list("")
        self.saved = {stored.key: stored.value for stored in documents if not stored.key.startswith("cluster/")}

    async def restore_the_store(self) -> None:
        await self.site.life.kill()
        for stored in await self.site.disk.list(""):
            await self.site.disk.delete(stored.key)
        for key, value in (self.saved | {RESTORED_PATH: b"1"}).items():
            await self.site.disk.put(key, value)
        await self.site.begin()

    async def tidy_up(self) -> None:
        """End the faults, and follow the advice of the problems."""
        site = self.site
        self.fix()
        await site.clock.sleep(JOB_S)
        with suppress(SkepError):
            await site.cancel(force=True)
        await self.activate()
        await site.site.apply(WEB, SAVED_DB, JOB)
        if site.has_wiki:
            await site.deploy_wiki()
        damaged = {problem.name for problem in await site.needs_you() if problem.reason == "VolumeDamaged"}
        if VOLUME in damaged:
            await site.transfer(TransferKind.RESTORE, force=True)
        if damaged - {VOLUME}:
            await site.transfer_wiki(StackTransferKind.RESTORE)

    def fix(self) -> None:
        site, repository = self.site, self.site.restic.repository
        site.sim.world.calm()
        site.disk.free_bytes = float("inf")
        repository.cut = repository.full = repository.read_only = False
        repository.lost_rows.clear()
        for host in HOSTS:
            site.systems[host].outcome = Outcome()
            if not site.site.hosts[host].is_on:
                site.site.switch(host, on=True)


async def undone(site: Installation) -> set[str]:
    """The names of the objects whose work has not happened lately."""
    now_s, round = site.clock.wall_s(), site.rounds.records.of(CLUSTER).last
    runs = [run.ended_s for run in (await site.core.runs.history("job")).runs if run.state is RunState.SUCCEEDED]
    backups = [snapshot.time_s for snapshot in site.restic.repository.tagged()]
    sealed_s = max((seal.time_s for seal in site.restic.repository.tagged("skep.seal")), default=0)
    proof = site.core.sets.records.of("wiki").last_proof
    has_happened = {
        "wiki": not site.has_wiki or (proof and now_s - min(sealed_s, proof.ended_s) < 3 * BACKUP_S),
        "job": now_s - max(runs, default=0) < 3 * JOB_S,
        VOLUME: now_s - max(backups, default=0) < 3 * BACKUP_S,
        CLUSTER: round and round.round.state is RoundState.SUCCEEDED and now_s - round.round.created_s < 2 * ROUND_S,
    }
    return {name for name, is_done in has_happened.items() if not is_done}


@pytest.mark.parametrize("seed", each(range(12), in_ci=1))
def test_all_work_happens_or_is_told_and_no_row_is_lost(seed: int) -> None:
    async def body(site: Installation) -> None:
        random = Random(seed)
        mischief = Mischief(site, random)
        await site.site.apply(patched_workers())
        if seed % 4 >= 2:  # its backups and drills make a run much longer
            await site.deploy_wiki()
        for turn in range(40):
            if turn % 9 == 0:
                await mischief.save_the_store()
            name, command = random.choice([*mischief.commands().items()])
            print(f"{site.clock.monotonic_s():.0f} s: {name}")
            try:
                await command()
            except SkepError as error:
                assert not isinstance(error, BugError)
                print("refused:", error)
            await site.clock.sleep(random.uniform(0, 30))
            if random.random() < 0.3:
                mischief.fix()
                print(f"{site.clock.monotonic_s():.0f} s: fault", await mischief.strike())
            await site.clock.sleep(random.uniform(0, 50))
        if is_tidied := seed % 2 == 0:  # otherwise the last fault stays
            await mischief.tidy_up()
        await site.clock.sleep(3 * ROUND_S - 60 - site.clock.wall_s() % ROUND_S)
        problems = {problem.id for problem in await site.needs_you()}
        told = [alert for alert in site.open_alerts() if alert.id in problems]
        print("open:", [(alert.id, alert.cause, alert.error) for alert in told])
        assert not (is_tidied and await undone(site))
        if not any(alert.reason == "StoreNotWritable" or alert.kind == "cluster" for alert in told):
            assert await undone(site) <= {alert.name for alert in told}
            assert not [run for run in (await site.core.runs.history("web")).runs if run.state.is_active]
        mischief.fix()
        assert (site.lost_rows(), len(site.rows) > 10) == (set(), True)

    installed(body, seed)

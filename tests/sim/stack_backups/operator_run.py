"""An operator who gives ordinary commands to a stack with PostgreSQL in a seeded order, while nights pass.

The oracle uses none of skep's planner. It reads the simulated repository and volumes, and has its own idea of `keep`.
"""

import re
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from hashlib import sha256
from random import Random
from typing import Any

from skep.model.errors import NotFoundError, RefusedError
from skep.model.spec import Key
from skep.model.views.views import ApplyOptions, Caller
from tests.fakes.databases import major_in
from tests.fakes.restic import REPOSITORY, Content, SimSnapshot
from tests.sim.loop import run
from tests.sim.stack_backups.application import BACKUP, RESTORE, Application
from tests.sim.stack_files import request

ANN = Caller("ann")
DAY_S = 86_400

POLICIES: tuple[tuple[Any, dict[str, int]], ...] = (
    (REPOSITORY.name, {"daily": 7, "weekly": 4}),
    ({"to": REPOSITORY.name, "schedule": "0 3 * * *", "keep": {"daily": 2}, "before_release": True}, {"daily": 2}),
    ({"to": REPOSITORY.name, "schedule": "0 3 * * *", "keep": {"last": 1}}, {"last": 1}),
)
"""Each value of `x-skep.backup`, and the `keep` that the manual promises for it."""

_PERIODS = {"last": "%F %T", "daily": "%F", "weekly": "%G %V"}


@dataclass(frozen=True)
class Seen:
    """A set as it has appeared in the repository. It `is_nightly` if that was while the operator slept."""

    id: str
    stack: str
    time_s: float
    is_nightly: bool
    snapshots: tuple[SimSnapshot, ...]

    @property
    def rows(self) -> tuple[object, ...]:
        """Those of the database."""
        return next(part.content.rows for part in self.snapshots if part.path.endswith("_data"))


class Operator(Application):
    """`story` has the commands so far with their outcomes, for the message of a failure.

    prefix: of the volumes' names. It differs from the stack's name after a rename that has kept them.
    files: by generation, the stack file of the present name.
    before_damage: the last nightly set from before the last damage.
    """

    def __init__(self, seed: int) -> None:
        super().__init__(seed, overview=False)
        self.rng = Random(seed)
        policy, self.keep = POLICIES[seed % len(POLICIES)]
        self.file["x-skep"] = {"backup": policy}
        self.db["image"] = "postgres:17"
        self.use_recipe()
        self.prefix = self.name
        self.files: dict[int, dict[str, Any]] = {}
        self.seen: dict[str, Seen] = {}
        self.announced: set[str] = set()
        self.before_damage: Seen | None = None
        self.story: list[str] = []

    def _breach(self) -> None:
        """An operator may well run a service on an empty volume."""

    # --- The world

    @property
    def key(self) -> Key:
        return Key.parse(f"stack/{self.name}")

    @property
    def data(self) -> str:
        return f"{self.prefix}_data"

    def server(self) -> str:
        """The major version of the database that runs, or ""."""
        if not self.serving(self.data):
            return ""
        return major_in(self.swarm.services.named(f"{self.name}_db").spec["TaskTemplate"]["ContainerSpec"]["Image"])

    def change_rows(self, change: Callable[[tuple[object, ...]], tuple[object, ...]]) -> bool:
        """Write to the database, if it runs and reads its files. It creates those in an empty volume."""
        if not (major := self.server()) or self.content(self.data).major not in ("", major):
            return False
        rows = change(self.content(self.data).rows)
        self.restic.put(self.home(self.data).host, self.data, Content(rows, 4096, False, len(self.story), major))
        for machine in self.serving(f"{self.prefix}_uploads"):
            self.restic.write(machine.host, f"{self.prefix}_uploads", len(self.story))
        return True

    def note_sets(self, *, is_night: bool) -> None:
        snapshots = self.restic.repository.snapshots
        for seal in self.restic.repository.tagged("skep.seal"):
            id = _tag(seal, "skep.set")
            parts = (part for part in snapshots if part.id in str(seal.tags))
            self.seen.setdefault(id, Seen(id, _tag(seal, "skep.stack"), seal.time_s, is_night, (seal, *parts)))

    def is_there(self, backup: Seen) -> bool:
        return all(snapshot in self.restic.repository.snapshots for snapshot in backup.snapshots)

    def promised(self) -> list[Seen]:
        """The nightly sets that `keep` covers, as if no other set had ever been taken."""
        promised: list[Seen] = []
        for stack in {backup.stack for backup in self.seen.values()}:
            nightly = [backup for backup in self.seen.values() if backup.is_nightly and backup.stack == stack]
            for rule, count in self.keep.items():
                last_of = {datetime.fromtimestamp(last.time_s, UTC).strftime(_PERIODS[rule]): last for last in nightly}
                promised += [*last_of.values()][-count:]
        return promised

    async def judge(self) -> None:
        lost = [backup.id[:8] for backup in self.promised() if not self.is_there(backup)]
        assert not lost, f"the scheduled sets {lost} are gone, although keep covers them"
        for event in await self.core.status.events(0, 0):
            if event.reason == "BackupForgotten":
                self.announced.update(re.findall(r"\b[0-9a-f]{8}\b", event.message))
        gone = {backup.id[:8] for backup in self.seen.values() if not self.is_there(backup)}
        assert gone == self.announced, "the events do not name the forgotten sets"
        assert not self.sim.world.violations

    async def rest(self) -> None:
        """Wait until skep has run no job for a while, so that deploys, drills and retentions have ended."""
        calls = -1
        while calls != len(self.restic.calls) or self.core.sets.records.of(self.name).active:
            calls = len(self.restic.calls)
            await self.sim.clock.sleep(16)

    # --- Commands. Each returns its outcome.

    async def work(self) -> str:
        return "done" if self.change_rows(lambda rows: (*rows, len(self.story))) else "no database"

    async def damage(self) -> str:
        if not self.change_rows(lambda rows: (f"damaged at {len(self.story)}",)):
            return "no database"
        nightly = (backup for backup in reversed(self.seen.values()) if backup.is_nightly)
        self.before_damage = next(nightly, None)
        return "done"

    async def night(self) -> str:
        """Skip to the next due time of the backup, which skep's own scheduler then starts."""
        policy = self.spec().contents.backup
        assert policy is not None
        due_s = 3 * 3600 + 60 * int(policy.schedule.split()[0])
        self.sim.clock.step((due_s - 30 - self.sim.clock.wall_s()) % DAY_S)
        known = len(self.seen)
        await self.sim.clock.sleep(95)
        await self.rest()
        self.note_sets(is_night=True)
        assert len(self.seen) == known + 1, f"the night has brought no set: {await self.result()}"
        return "done"

    async def back_up(self) -> str:
        await self.start(BACKUP)
        return (await self.result()).state

    async def stop(self) -> str:
        await self.core.lifecycle.carry_out("stop", self.key, (), ANN)
        return "done"

    async def resume(self) -> str:
        await self.core.lifecycle.carry_out("start", self.key, (), ANN)
        return "done"

    async def release(self) -> str:
        self.file["services"]["web"]["image"] = f"web:{len(self.story)}"
        database = self.file["services"]["db"]
        database["image"] = f"postgres:{major_in(database['image'])}.{len(self.story)}"
        return await self._deploy()

    async def upgrade(self) -> str:
        database = self.file["services"]["db"]
        database["image"] = "postgres:18" if major_in(database["image"]) == "17" else "postgres:17"
        return await self._deploy(f"{self.prefix}_data")

    async def _deploy(self, *losses: str) -> str:
        for image in (service["image"] for service in self.file["services"].values()):
            digest = self.sim.world.registry.setdefault(image, f"sha256:{sha256(image.encode()).hexdigest()}")
            for machine in self.sim.world.machines.values():
                machine.host.images.setdefault(image, digest)
        await self.core.commands.apply(request(self.spec()), ANN, ApplyOptions(accepted_losses=losses))
        self.files[(await self.core.catalog.require(self.key)).generation] = deepcopy(self.file)
        return str(self.file["services"]["db"]["image"])

    async def roll_back(self) -> str:
        if len(self.files) < 2:
            return "nothing to undo"
        target = sorted(self.files)[-2]
        await self.core.commands.rollback(self.key, target, ANN)
        self.file = deepcopy(self.files[target])
        self.files[(await self.core.catalog.require(self.key)).generation] = deepcopy(self.file)
        return str(self.file["services"]["db"]["image"])

    async def rename(self) -> str:
        """Remove the stack, and deploy it under another name: on its old volumes, or on empty ones to restore into."""
        old = self.name
        await self.core.commands.delete(self.key, ANN)
        await self.rest()
        self.name = f"shop{len(self.story)}"
        self.files = {}
        keeps_volumes = self.rng.random() < 0.5
        if not keeps_volumes:
            self.prefix = self.name
        self.file["volumes"] = {key: {"name": f"{self.prefix}_{key}"} for key in ("data", "uploads")}
        await self._deploy()
        await self.rest()
        await self.work()
        return "on its volumes" if keeps_volumes else f"and restore {await self._restore(None, old)}"

    async def restore_newest(self) -> str:
        return await self._restore(None, self.name)

    async def restore_any(self) -> str:
        """Restore a set that is left of this stack, or of its earlier names."""
        chosen = self.rng.choice([backup for backup in self.seen.values() if self.is_there(backup)])
        return await self._restore(chosen, chosen.stack)

    async def _restore(self, chosen: Seen | None, stack: str) -> str:
        """After a success, start the stack. Its database must then read the rows of the set."""
        source = "" if stack == self.name else stack
        await self.start(RESTORE, force=True, set_id=chosen.id if chosen else "", source_stack=source)
        restore = await self.result()
        assert restore.state == "succeeded", restore.error
        await self.resume()
        await self.rest()
        content = self.content(self.data)
        assert self.server(), "the database does not run after its restore"
        assert content.major in ("", self.server()), f"PostgreSQL {self.server()} got the files of {content.major}"
        assert replace(content, size_bytes=0, stamp=0) == Content(self.seen[restore.set_id].rows)
        return "files" if not restore.parts[0].service else "dump"

    async def undo_damage(self) -> str:
        """Restore the last nightly set from before the damage, if `keep` still covers it."""
        wanted = self.before_damage
        return await self._restore(wanted, wanted.stack) if wanted and wanted in self.promised() else "too late"

    async def give(self, command: Callable[[], Awaitable[str]]) -> str:
        """Give a command, let skep finish, and judge the result. Returns the command with its outcome."""
        self.story.append(command.__name__)
        outcome = "refused"
        with suppress(RefusedError, NotFoundError):
            outcome = await command()
        self.story[-1] += f": {outcome}"
        await self.rest()
        self.note_sets(is_night=False)
        await self.judge()
        return self.story[-1]


def _tag(snapshot: SimSnapshot, name: str) -> str:
    return next(tag.removeprefix(f"{name}=") for tag in snapshot.tags if tag.startswith(f"{name}="))


_WEIGHTS = {
    "night": 5,
    "work": 2,
    "damage": 3,
    "back_up": 4,
    "stop": 3,
    "resume": 1,
    "release": 2,
    "upgrade": 3,
    "roll_back": 2,
    "rename": 1,
    "restore_newest": 2,
    "restore_any": 3,
    "stop upgrade restore_newest": 1,
    "upgrade stop back_up restore_newest": 1,
}
"""How often each command is drawn. Chance alone would seldom give the two ways to upgrade."""


def drawn(seed: int, count: int) -> list[str]:
    """The names of some commands, in the order that a seed gives them."""
    return " ".join(Random(seed).choices([*_WEIGHTS], [*_WEIGHTS.values()], k=count)).split()


def play(seed: int, commands: list[str]) -> Counter[str]:
    """Give these commands to a stack that has had one night, and then undo the damage. Counts their outcomes."""

    async def main() -> Counter[str]:
        operator = Operator(seed)
        try:
            await operator.life.ready()
            await operator.form_swarm()
            operator.restic.add_secret(operator.swarm)
            names = ["_deploy", "work", "night", *commands, "undo_damage"]
            return Counter([await operator.give(getattr(operator, name)) for name in names])
        except AssertionError as error:
            error.add_note(f"seed {seed}: {', '.join(operator.story)}")
            raise
        finally:
            await operator.life.kill()

    return run(main, DAY_S)

"""Instance plugin `simulator`: in-memory machines with configurable delays and faults.

Use it to see how skep handles slow and failing machines. The machines are lost when skep exits.
"""

import asyncio
import hashlib
import heapq
import math
from collections import Counter
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from random import Random
from typing import Annotated

from msgspec import Meta

from skep.model.errors import NotFoundError, RejectedError, UnavailableError
from skep.model.json import RawJson
from skep.model.machine import InstanceDescription, InstanceSpec
from skep.model.state import Life
from skep.model.text_cache import cache_recent
from skep.plugins.registry import GROUP_TAG, REQUEST_TAG
from skep.ports import Clock
from skep.specs.schema import Properties
from skep.specs.validation import Duration, read

Chance = Annotated[float, Meta(ge=0)]
"""How often a fault occurs.

Below 1, a probability. From 1, every Nth call: 1 is every call, 3 every third. 0 is never.
"""


class SimulatorProperties(Properties):
    """Delays and faults of a group's machines. By default they are created at once and never fail."""

    provision_delay: Duration = 0.0
    boot_delay: Duration = 0.0
    destroy_delay: Duration = 0.0
    die_after: Duration = 0.0
    startable: bool = True
    fail_provision: Chance = 0.0
    lose_provision: Chance = 0.0
    fail_start: Chance = 0.0
    fail_destroy: Chance = 0.0
    seed: int = 0


class _Act(StrEnum):
    """A step that can be made to fail. The value is the property that does so."""

    PROVISION = "FailProvision"
    ANSWER = "LoseProvision"
    START = "FailStart"
    DESTROY = "FailDestroy"


@dataclass(slots=True)
class _Machine:
    """A machine that runs from `up_s` (infinite before Init) until `over_s`, in monotonic time.

    `inits` counts how often it received its Init.
    """

    id: str
    spec: InstanceSpec
    wanted: SimulatorProperties
    made_s: float
    created_s: float
    up_s: float = math.inf
    over_s: float = math.inf
    inits: int = 0

    @property
    def group(self) -> str:
        return self.spec.tags.get(GROUP_TAG, "")

    def life(self, now_s: float) -> Life:
        if now_s >= self.over_s:
            return Life.STOPPED if self.wanted.startable else Life.GONE
        return Life.RUNNING if now_s >= self.up_s else Life.PENDING

    def start(self, now_s: float) -> None:
        """Schedule the end of the boot and, with DieAfter, the stop."""
        self.up_s = now_s + self.wanted.boot_delay
        self.over_s = self.up_s + (self.wanted.die_after or math.inf)


class SimulatorInstances:
    """Keeps simulated machines in memory. Implements ports.InstancePlugin, Bootable, Startable and Watchable.

    Faults are deterministic: within a group, the same calls and the same `Seed` give the same faults.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._machines: dict[str, _Machine] = {}
        self._made = 0
        self._chances: dict[tuple[str, int], Random] = {}
        self._acts: Counter[tuple[str, _Act]] = Counter()
        self._watchers: list[_Watcher] = []

    def runs_no_machines(self) -> None:
        """Marks the plugin as ports.RunsNoMachines."""

    async def validate(self, properties: RawJson) -> None:
        _parse(properties)

    async def boot(self, spec: InstanceSpec) -> str:
        return (await self._make(spec)).id

    async def provision(self, spec: InstanceSpec) -> str:
        machine = await self._make(spec)
        if machine.up_s == math.inf:  # it has not had its Init
            machine.spec = spec
            machine.inits += 1
            machine.start(self._clock.monotonic_s())
            self._notify(machine)
        if self._should_fail(machine.group, machine.wanted, _Act.ANSWER, machine.wanted.lose_provision):
            raise UnavailableError(
                f"machine {machine.id} was created, but the simulator dropped the response: LoseProvision"
            )
        return machine.id

    async def _make(self, spec: InstanceSpec) -> _Machine:
        """Find or create the request's machine, and wait for ProvisionDelay."""
        wanted = _parse(spec.properties)
        request = spec.tags.get(REQUEST_TAG, "")
        machine = self._machines.get(_id(request)) if request else None
        now_s = self._clock.monotonic_s()
        if machine is None:
            if self._should_fail(spec.tags.get(GROUP_TAG, ""), wanted, _Act.PROVISION, wanted.fail_provision):
                await self._clock.sleep(wanted.provision_delay)
                raise RejectedError("the simulator refuses to create this machine: FailProvision")
            self._made += 1
            id = _id(request or f"{self._made}th")
            machine = _Machine(id, spec, wanted, now_s, self._clock.wall_s())
            self._machines[id] = machine
        left_s = machine.made_s + machine.wanted.provision_delay - now_s
        if left_s > 0:
            await self._clock.sleep(left_s)
        return machine

    def _should_fail(self, group: str, wanted: SimulatorProperties, act: _Act, chance: float) -> bool:
        """Whether a fault occurs, by call count or from the group's own random sequence."""
        if chance >= 1:
            self._acts[group, act] += 1
            return self._acts[group, act] % int(chance) == 0
        if not chance:
            return False
        sequence = self._chances.setdefault((group, wanted.seed), Random(f"{group} {wanted.seed}"))
        return sequence.random() < chance

    async def start(self, instance: str) -> None:
        machine = self._machines.get(instance)
        now_s = self._clock.monotonic_s()
        if machine is None or machine.life(now_s) is Life.GONE:
            raise NotFoundError(f"could not start machine {instance}: it does not exist")
        if self._should_fail(machine.group, machine.wanted, _Act.START, machine.wanted.fail_start):
            raise RejectedError(f"the simulator refuses to start machine {instance}: FailStart")
        if machine.life(now_s) is Life.STOPPED:
            machine.start(now_s)
            self._notify(machine)

    async def destroy(self, instance: str) -> None:
        machine = self._machines.get(instance)
        if machine is None:
            return
        if self._should_fail(machine.group, machine.wanted, _Act.DESTROY, machine.wanted.fail_destroy):
            raise RejectedError(f"the simulator refuses to destroy machine {instance}: FailDestroy")
        if machine.wanted.destroy_delay:
            await self._clock.sleep(machine.wanted.destroy_delay)
        if self._machines.pop(instance, None):
            self._notify(machine)

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        now_s = self._clock.monotonic_s()
        for machine in [m for m in self._machines.values() if m.life(now_s) is Life.GONE]:
            del self._machines[machine.id]
        found = [machine for machine in self._machines.values() if tags.items() <= machine.spec.tags.items()]
        return [InstanceDescription(m.id, m.spec.logical_id, m.spec.tags, m.life(now_s), m.created_s) for m in found]

    def stop(self, instance: str) -> None:
        """Stop a machine now, as DieAfter would."""
        machine = self._machines[instance]
        machine.over_s = self._clock.monotonic_s()
        self._notify(machine)

    def inits(self, instance: str) -> int:
        """How often the machine was given its Init."""
        return self._machines[instance].inits

    def _notify(self, machine: _Machine) -> None:
        for watcher in self._watchers:
            watcher.notify(machine)

    async def changes(self) -> AsyncIterator[str]:
        watcher = _Watcher(self._clock)
        self._watchers.append(watcher)
        try:
            for machine in self._machines.values():
                watcher.notify(machine)
            while True:
                for group in await watcher.groups():
                    yield group
        finally:
            self._watchers.remove(watcher)


class _Watcher:
    """Queue of one subscriber's changes, including scheduled boots and stops."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._due: list[tuple[float, str]] = []
        self._changed = asyncio.Event()

    def notify(self, machine: _Machine) -> None:
        moments = (self._clock.monotonic_s(), machine.up_s, machine.over_s)
        for moment_s in moments:
            if moment_s != math.inf:
                heapq.heappush(self._due, (moment_s, machine.group))
        self._changed.set()

    async def groups(self) -> set[str]:
        """Wait until changes are due, and return their groups."""
        while not (found := self._pop_due(self._clock.monotonic_s())):
            self._changed.clear()
            await self._until(self._due[0][0] if self._due else None)
        return found

    def _pop_due(self, now_s: float) -> set[str]:
        found = set()
        while self._due and self._due[0][0] <= now_s:
            found.add(heapq.heappop(self._due)[1])
        return found

    async def _until(self, moment_s: float | None) -> None:
        """Wait until `moment_s` or the next change."""
        waits: list[asyncio.Future[object]] = [asyncio.ensure_future(self._changed.wait())]
        if moment_s is not None:
            waits.append(asyncio.ensure_future(self._clock.sleep(moment_s - self._clock.monotonic_s())))
        try:
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for wait in waits:
                wait.cancel()


@cache_recent
def _parse(properties: RawJson) -> SimulatorProperties:
    return read(properties, SimulatorProperties)


def _id(request: str) -> str:
    """Derive a stable machine ID from the request."""
    return f"sim-{hashlib.sha256(request.encode()).hexdigest()[:12]}"

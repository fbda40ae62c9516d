"""Instance plugin `terraform`."""

import asyncio
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

import msgspec
import structlog

from skep.model.errors import BugError, Fault, InvalidError, RefusedError, RejectedError, SkepError, UnavailableError
from skep.model.json import NULL, RawJson
from skep.model.machine import InstanceDescription, InstanceSpec
from skep.model.state import Life
from skep.plugins.registry import REQUEST_TAG, numbered_name
from skep.plugins.terraform.folder import NAME, Kept, TerraformFolder
from skep.plugins.terraform.program import (
    DEFAULT_TIMEOUTS,
    Diagnostic,
    InState,
    Outcome,
    States,
    TerraformProgram,
    TerraformState,
    Timeouts,
)
from skep.plugins.terraform.resource import Wanted, encoded
from skep.ports import Clock
from skep.specs.redaction import redacted
from skep.specs.schema import Properties, RawProperties, read

# --- Many machines made and removed by one plan and one apply, each with an answer of its own.

_HARMLESS = frozenset({"noop", "no-op", "read", "move"})
"""What a plan may do with resources that are no machines of ours."""


class Act(StrEnum):
    """What a job asks for. FINISH is whatever an earlier process has begun with the machine."""

    MAKE = "make"
    REMOVE = "remove"
    FINISH = "finish"


@dataclass(frozen=True, slots=True)
class Job:
    """One machine; `wanted` and `spec` are there when it is to be made."""

    act: Act
    name: str
    wanted: Wanted | None = None
    spec: InstanceSpec = field(default_factory=InstanceSpec)


Answers = dict[str, SkepError | None]
"""By name of the machine; None is success."""

Work = Mapping[str, Job]
"""By address of the resource that Terraform has to look at."""


class Batches:
    """Carries out jobs in one folder."""

    def __init__(self, folder: TerraformFolder, program: TerraformProgram, state: TerraformState) -> None:
        self._folder, self._program, self._state = folder, program, state

    async def carry_out(self, jobs: Sequence[Job]) -> Answers:
        """An answer for each; a SkepError is for all of them. Holds the folder's lock meanwhile."""
        async with self._folder.locked() as lock:
            self._folder.make_ready()
            self._state.forget()
            before = await self._state.read(locked=True)
            answers: Answers = {}
            work: dict[str, Job] = {}
            for job in jobs:
                answers[job.name] = None
                try:
                    address = self._prepared(job, before)
                except SkepError as error:
                    answers[job.name] = error
                except OSError as error:
                    answers[job.name] = UnavailableError(f"could not write machine {job.name}: {error.strerror}")
                else:
                    work |= {address: job} if address else {}
            if work:
                answers |= await _Round(self._folder, self._program, self._state, before, lock).run(work)
        return answers

    def _prepared(self, job: Job, before: States) -> str:
        """Bring the machine's file to where it belongs; what Terraform has to look at, empty for nothing."""
        kept = self._folder.find(job.name)
        if job.wanted is not None:
            address = f"{job.wanted.type}.{job.name}"
            is_there = address in before and not before[address].is_tainted
            if not is_there or kept is None or kept.going:
                self._folder.write(job.name, encoded(job.name, job.wanted, job.spec))
            return "" if is_there else address
        address = kept.machine.address if kept else _address_of(job.name, before)
        if job.act is Act.REMOVE:
            self._folder.set_going(job.name)
        is_leaving = job.act is Act.REMOVE or (kept is not None and kept.going)
        if is_leaving and address not in before:
            self._folder.forget(job.name)
        return address if is_leaving == (address in before) else ""


def _address_of(name: str, states: States) -> str:
    """Of a machine that has no file here and is known from the state; empty where there is none."""
    return next((address for address, found in states.items() if found.machine and found.machine.name == name), "")


@dataclass(frozen=True, slots=True)
class _Round:
    """The work of one lock. `before`: what was in the state when it was taken."""

    folder: TerraformFolder
    program: TerraformProgram
    state: TerraformState
    before: States
    lock: int

    async def run(self, work: Work) -> Answers:
        """Plan, leave out whom the plan's errors blame, apply, and look at what is there then."""
        with self.folder.plan_file() as file:
            plan = await self._planned(list(work), file)
            if not plan.ok:
                return await self._without_the_blamed(work, plan)
            strangers = {a: c for a, c in plan.changes.items() if a not in work and c not in _HARMLESS}
            if strangers:
                return await self._without_strangers(work, strangers)
            applied = await self._applied(file, plan)
        return await self._settled(work, applied)

    async def _planned(self, targets: Sequence[str], file: Path) -> Outcome:
        """With `init` where it is needed: at first, and for a provider that is new."""
        plan = await self.program.plan(targets, file, self.lock)
        if plan.ok or not plan.needs_init:
            return plan
        initialised = await self.program.init(self.lock)
        return await self.program.plan(targets, file, self.lock) if initialised.ok else initialised

    async def _without_the_blamed(self, work: Work, plan: Outcome) -> Answers:
        blamed = {address: job for address, job in work.items() if _errors_of(plan, address, job.name)}
        answers = self._withdrawn(blamed or work, plan, self._inits(work), self.before)
        rest = {address: job for address, job in work.items() if blamed and address not in blamed}
        return answers | (await self.run(rest) if rest else {})

    async def _without_strangers(self, work: Work, strangers: Mapping[str, str]) -> Answers:
        """Whose machine it is that needs them is found by halving."""
        if len(work) > 1:
            items = list(work.items())
            half = len(items) // 2
            return await self.run(dict(items[:half])) | await self.run(dict(items[half:]))
        told = ", ".join(f"{change} {address}" for address, change in sorted(strangers.items()))
        [(address, job)] = work.items()
        self._withdraw(job, is_there=address in self.before)
        return {
            job.name: RefusedError(
                f"to change {address}, Terraform would also {told}, which this plugin does not manage. "
                f"Apply those changes manually in {self.folder.path} first"
            )
        }

    async def _applied(self, file: Path, plan: Outcome) -> Outcome:
        if not plan.changes:
            return plan
        try:
            return await self.program.apply(file, self.lock)
        except UnavailableError as error:  # interrupted: what it made until then is in the state
            return Outcome(False, (Diagnostic(str(error)),))
        finally:
            self.state.forget()

    async def _settled(self, work: Work, applied: Outcome) -> Answers:
        """By what is in the state. What was made halfway is removed again."""
        after = await self.state.read(locked=True)
        there = {a for a in work if a in after and not after[a].is_tainted}
        answers: Answers = {}
        halfway: dict[str, Job] = {}
        for address, job in work.items():
            is_wanted = self._is_wanted(job)
            if not is_wanted and address not in after:
                self.folder.forget(job.name)
            elif is_wanted != (address in there):
                answers |= self._withdrawn({address: job}, applied, self._inits(work), after)
                halfway |= {address: Job(Act.REMOVE, job.name)} if is_wanted and address in after else {}
        if halfway:
            await self.run(halfway)
        return {job.name: None for job in work.values()} | answers

    def _is_wanted(self, job: Job) -> bool:
        """Whether it shall be there in the end."""
        kept = self.folder.find(job.name)
        return job.act is not Act.REMOVE and kept is not None and not kept.going

    def _withdrawn(self, work: Work, outcome: Outcome, inits: Sequence[str], there: Collection[str]) -> Answers:
        answers: Answers = {}
        for address, job in work.items():
            errors = _errors_of(outcome, address, job.name) or outcome.errors
            text = redacted(Outcome(False, tuple(errors)).text, inits) or "Terraform's state does not show the change"
            verb = "create" if self._is_wanted(job) else "destroy"
            answers[job.name] = RejectedError(f"could not {verb} {address}: {text}")
            self._withdraw(job, is_there=address in there)
        return answers

    def _withdraw(self, job: Job, *, is_there: bool) -> None:
        """A machine that could not be made leaves no file, unless something of it is there."""
        if job.act is Act.MAKE:
            self.folder.set_going(job.name)
            if not is_there:
                self.folder.forget(job.name)

    def _inits(self, work: Work) -> list[str]:
        return [job.spec.init or self.folder.init_of(job.name) for job in work.values()]


def _errors_of(outcome: Outcome, address: str, name: str) -> list[Diagnostic]:
    """Those that blame this machine: by its address, its file, or a provider that only its kind of resource needs."""
    provider = address.partition("_")[0]
    return [
        error
        for error in outcome.errors
        if error.address == address
        or error.file == TerraformFolder.file_of(name)
        or (not error.address and not error.file and _names_provider(error, provider))
    ]


def _names_provider(error: Diagnostic, provider: str) -> bool:
    return re.search(rf"/{re.escape(provider)}\b", f"{error.summary} {error.detail}") is not None


# --- Instance plugin `terraform`: a machine is a resource in a file of its own (infrakit-compat.md 5.3).
#
# For all that Terraform or OpenTofu have a provider for. What InfraKit's did wrong and this one does not: names
# collided within a second, an apply without end, logical IDs that were never read back (infrakit-compat.md 5.3, 7: 16,
# 20, 21).

log = structlog.get_logger()

GATHER_S = 0.05
"""What is asked for within this time is one apply: a group asks for its machines at the same moment."""
FINISH_PAUSE_S = 60.0
FINISH_PAUSE_MAX_S = 3600.0
"""What an earlier process has begun is tried again, ever less often: each try asks the cloud."""

_TYPE = re.compile(r"[A-Za-z_][A-Za-z0-9_-]*")


class _Terraform(Properties):
    """Both are required; what is missing is told in InfraKit's words."""

    type: str = ""
    value: RawProperties = "null"


@dataclass(frozen=True, slots=True)
class _Asked:
    job: Job
    done: "asyncio.Future[None]"


class TerraformInstances:
    """Implements ports.InstancePlugin. One worker carries out what is asked for, as much as there is at once."""

    def __init__(
        self,
        folder: Path,
        program: str,
        environ: Mapping[str, str],
        clock: Clock,
        *,
        lenient: bool = False,
        timeouts: Timeouts = DEFAULT_TIMEOUTS,
    ) -> None:
        """program: the path of terraform or tofu. The folder is a root module, and may hold files of the user's:
        providers, a backend, networks. lenient: unknown properties are ignored, as over InfraKit's wire."""
        self._lenient = lenient
        self._folder, self._clock = TerraformFolder(folder, clock), clock
        commands = TerraformProgram(program, folder, environ, timeouts)
        self._state = TerraformState(commands, self._folder, clock)
        self._batches = Batches(self._folder, commands, self._state)
        self._waiting: list[_Asked] = []
        self._last: dict[str, _Asked] = {}
        self._worker: asyncio.Task[None] | None = None
        self._failures: dict[str, str] = {}

    async def validate(self, properties: RawJson) -> None:
        wanted_of(properties, lenient=self._lenient)

    async def provision(self, spec: InstanceSpec) -> str:
        """Returns when the resource is in the state. RejectedError has the end of what Terraform said."""
        wanted = wanted_of(spec.properties, lenient=self._lenient)
        name = numbered_name("instance", spec.tags.get(REQUEST_TAG, ""))
        await self._ask(Job(Act.MAKE, name, wanted, spec))
        return name

    async def destroy(self, instance: str) -> None:
        """A machine that could not be removed stays listed. What can't be the name of one is none."""
        if NAME.fullmatch(instance):
            await self._ask(Job(Act.REMOVE, instance))

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        """From the files, and from the state for what is in it. Nothing that runs is waited for."""
        kept, states = self._folder.machines(), await self._state.read()
        self._failures = {name: text for name, text in self._failures.items() if name in kept}
        found = [self._description(item, states.get(item.machine.address)) for item in kept.values()]
        found += [_elsewhere(s) for s in states.values() if s.machine is not None and s.machine.name not in kept]
        return [item for item in found if item is not None and tags.items() <= item.tags.items()]

    def _description(self, kept: Kept, there: InState | None) -> InstanceDescription | None:
        if kept.going and there is None:
            return None
        machine = kept.machine
        life = Life.PENDING if there is None or there.is_tainted else Life.RUNNING
        detail = self._failures.get(machine.name, "" if there is not None else "it is not in Terraform's state yet")
        return InstanceDescription(machine.name, machine.logical_id, machine.tags, life, kept.created_s, detail)

    async def finish(self) -> None:
        """Until cancelled: complete what is in files and not in the state, and remove what is half removed."""
        pause_s = FINISH_PAUSE_S
        while True:
            try:
                is_well = await self._finished()
            except SkepError as error:
                log.warning("could not look for unfinished machines", error=str(error))
                is_well = False
            except Exception:
                log.exception("looking for unfinished machines failed with an unexpected error")
                is_well = False
            pause_s = FINISH_PAUSE_S if is_well else min(2 * pause_s, FINISH_PAUSE_MAX_S)
            await self._clock.sleep(pause_s)

    async def _finished(self) -> bool:
        """Whether nothing is left undone."""
        kept, states = self._folder.machines(), await self._state.read()
        undone = [name for name, item in kept.items() if name not in self._last and _is_undone(item, states)]
        answers = await asyncio.gather(*(self._ask(Job(Act.FINISH, name)) for name in undone), return_exceptions=True)
        return not any(answers)

    # --- the worker -----------------------------------------------------------------------------------------------

    async def _ask(self, job: Job) -> None:
        """Until it is done; whoever asks for what was asked for last shares its answer."""
        asked = self._last.get(job.name)
        if asked is None or asked.job.act is not job.act:
            asked = self._last[job.name] = _Asked(job, asyncio.get_running_loop().create_future())
            asked.done.add_done_callback(lambda done: done.cancelled() or done.exception())
            self._waiting.append(asked)
        if self._worker is None:
            self._worker = asyncio.create_task(self._work(), name="terraform")
        await asyncio.shield(asked.done)

    async def _work(self) -> None:
        try:
            while self._waiting:
                await self._clock.sleep(GATHER_S)
                await self._carry_out(self._batch())
        finally:
            self._worker = None

    def _batch(self) -> dict[str, _Asked]:
        """All that waits, but for what was asked of the same machine later."""
        batch: dict[str, _Asked] = {}
        for asked in self._waiting:
            batch.setdefault(asked.job.name, asked)
        taken = {id(asked) for asked in batch.values()}
        self._waiting = [asked for asked in self._waiting if id(asked) not in taken]
        return batch

    async def _carry_out(self, batch: Mapping[str, _Asked]) -> None:
        failure: SkepError | None = None
        answers: Mapping[str, SkepError | None] = {}
        try:
            answers = await self._batches.carry_out([asked.job for asked in batch.values()])
        except SkepError as error:
            failure = error
        except Exception as error:
            log.exception("a batch of machines failed")
            failure = BugError(f"the plugin terraform failed: {type(error).__name__}")
        for name, asked in batch.items():
            self._answer(name, asked, failure or answers.get(name))

    def _answer(self, name: str, asked: _Asked, error: SkepError | None) -> None:
        if self._last.get(name) is asked:
            del self._last[name]
        self._failures.pop(name, None)
        if error is None:
            asked.done.set_result(None)
        else:
            self._failures[name] = str(error)
            asked.done.set_exception(error)


def wanted_of(properties: RawJson, *, lenient: bool = False) -> Wanted:
    """InvalidError in InfraKit's words: `no-properties`, `no-resource-type:…`, `no-value:…`."""
    if properties.strip() == NULL:
        raise InvalidError([Fault("no-properties")])
    given = read(properties, _Terraform, lenient=lenient)
    text = properties.decode()
    if not given.type:
        raise InvalidError([Fault(f"no-resource-type:{text}")])
    value = _object(given.value)
    if not value:
        raise InvalidError([Fault(f"no-value:{text}")])
    if not _TYPE.fullmatch(given.type):
        raise InvalidError([Fault("must be a type of resource, such as aws_instance", "Type")])
    return Wanted(given.type, value)


def _object(text: str) -> dict[str, msgspec.Raw]:
    """InvalidError for what is neither an object nor null."""
    try:
        return msgspec.json.decode(text, type=dict[str, msgspec.Raw] | None) or {}
    except msgspec.DecodeError as error:
        raise InvalidError([Fault("must be an object: the arguments of the resource", "Value")]) from error


def _is_undone(kept: Kept, states: States) -> bool:
    return kept.going or kept.machine.address not in states


def _elsewhere(there: InState) -> InstanceDescription | None:
    """A machine whose file is on another host: the state and its tags are enough."""
    if there.machine is None:
        return None
    life = Life.PENDING if there.is_tainted else Life.RUNNING
    return InstanceDescription(there.machine.name, there.machine.logical_id, there.machine.tags, life)

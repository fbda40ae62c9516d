"""Creates, observes, stops and removes the job of a restic order. Every step can be repeated, also after a crash."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from random import Random

from skep.controller.repository.site_pause import SitePause
from skep.controller.runs.helper_image import HelperImage
from skep.controller.runs.jobs import JobDriver, Jobs
from skep.model.app_jobs import OWNER_LABEL
from skep.model.engine import ClusterKind, EngineState
from skep.model.errors import NotFoundError, NotReadyError, RejectedError, UnavailableError, did_you_mean
from skep.model.logs import LogLine
from skep.model.restic import (
    HELPER_LABEL,
    TARGET_LABEL,
    VOLUME_LABEL,
    Action,
    Backup,
    Cause,
    CopyVolume,
    Forget,
    JobFailure,
    JobState,
    Listing,
    ListSets,
    ListSnapshots,
    Measure,
    Order,
    Outcome,
    Prune,
    Read,
    ReadOnly,
    Repository,
    Restore,
    Space,
)
from skep.model.runs import Job, JobPart, RunState
from skep.planner.backups import restic_output
from skep.planner.backups.policy_checks import access_fault
from skep.planner.backups.restic_requests import Helper, container_body, read_volume, service_body
from skep.planner.render.service_spec import CONTROLLER_LABEL
from skep.ports import Clock, Engine

PROBE_S = 45.0
"""Time for a job that a request waits for: the list of snapshots, or the size of a volume."""

PROGRESS_S = 1.0
"""The least time between two reads of a running job's log."""

POLL_MIN_S = 0.05
POLL_MAX_S = 2.0

CLEANUP_S = 30.0
"""How long `run` waits for a job to stop, so that restic can give its lock back."""

_STORED = "stored"
_PASSING = "passing"
"""Values of HELPER_LABEL. No document names a passing job, so the next term removes what a crash has left."""

DISK = "-disk"
"""Ends the name of a measurement's second job."""

_RETRIED = (UnavailableError, NotReadyError)


@dataclass(frozen=True, slots=True)
class _Place:
    """A Swarm, or the plain Engine `source`."""

    origin: str
    source: str = ""


class ResticJobs:
    """UnavailableError and NotReadyError mean that the cluster cannot be seen now: repeat the step."""

    def __init__(
        self,
        jobs: Jobs,
        repositories: Mapping[str, Repository],
        image: HelperImage,
        pause: SitePause,
        clock: Clock,
        rng: Random,
    ) -> None:
        self._jobs = jobs
        self.repositories = repositories
        self._image = image
        self._clock = clock
        self.pause = pause
        self._rng = rng
        self._progress: dict[str, tuple[float, JobState]] = {}
        self._swept: set[tuple[str, str]] = set()
        self._passing: dict[str, Order] = {}
        self.listeners: list[Callable[[Repository, Order, JobState], Awaitable[None]]] = []

    async def create(self, order: Order) -> None:
        """RejectedError if the job cannot start. On a plain Engine this may have to pull the image."""
        if self.pause.is_on and not isinstance(order.action, ReadOnly):
            raise RejectedError(self.pause.refusal())
        actions = (passing.action for passing in self._passing.values())
        forgotten = (id for action in actions if isinstance(action, Forget) for id in action.snapshots)
        if isinstance(order.action, Read | Restore) and order.action.snapshot in forgotten:
            raise RejectedError("this backup is just being removed, because `keep` no longer covers it")
        place = await self._place(order)
        for name, driver in self._drivers(order, place).items():
            own = {HELPER_LABEL: _PASSING} if order.name in self._passing else _stored_labels(order, place)
            labels = {**self._jobs.labels(name), **own}
            helper = Helper(order, self._repository(order), self._image.name, place.origin, labels, name == order.name)
            job = await (self._on_engine(helper, place.source) if place.source else self._on_swarm(helper, name))
            await driver.prepare(job)
            await driver.create(job)

    async def observe(self, order: Order) -> JobState | None:
        """None if the job does not exist. A job that has an outcome and `may_run` must still be stopped."""
        place = await self._place(order)
        state = None
        for driver in self._drivers(order, place).values():
            parts = await driver.observe()
            state = None if parts is None else await self._state(order, place, driver, parts)
            if not (state and isinstance(state.outcome, JobFailure) and state.outcome.cause is Cause.NO_VOLUME):
                break
        return state

    async def watch(self, order: Order) -> JobState | None:
        """Observe a job whose outcome is still awaited. That is news, so the `listeners` are told."""
        state = await self.observe(order)
        await self._tell(order, state)
        return state

    async def _tell(self, order: Order, state: JobState | None) -> None:
        if state and state.outcome and (repository := self.repositories.get(order.repository)):
            for listener in self.listeners:
                await listener(repository, order, state)

    async def stop(self, order: Order) -> bool:
        """Whether the job has certainly ended for good. It may write on as long as its node is down."""
        return all([await driver.end() for driver in self._drivers(order, await self._place(order)).values()])

    async def remove(self, order: Order) -> None:
        """Afterwards nothing tells whether it still runs, so stop it first if it `may_run`."""
        for driver in self._drivers(order, await self._place(order)).values():
            await driver.remove()
        self._progress.pop(order.name, None)

    async def access_fault(self, cluster: str, name: str) -> str:
        """Why no job in this Swarm could reach the repository, or ""."""
        repository = self.repositories[name]
        async with self._jobs.manager(cluster) as manager:
            return access_fault(repository, cluster, *await access_of(manager, repository))

    # --- Jobs without stored state

    async def run(self, order: Order, limit_s: float) -> Outcome:
        """Take a job from its start to its removal. Every trouble is a Failure, at the latest after `limit_s`.

        If the call is cancelled, the job goes on, and a call with the same order takes it over.
        """
        self._passing[order.name] = order
        try:
            state = await self._follow(order, limit_s)
            with suppress(*_RETRIED, RejectedError, TimeoutError):
                async with asyncio.timeout(CLEANUP_S):
                    while state.may_run and not _is_lost(state) and not await self.stop(order):
                        await self._clock.sleep(POLL_MAX_S / 4)
            await self.remove(order)
        except (*_RETRIED, RejectedError):
            self._swept.clear()
        except asyncio.CancelledError:
            self._swept.clear()
            raise
        finally:
            self._passing.pop(order.name, None)
        if state.outcome:
            return state.outcome
        cause = Cause.NOT_STARTED if not state.has_started else Cause.UNREACHABLE if state.detail else Cause.OTHER
        detail = f": {state.detail}" if state.detail else ""
        return JobFailure(
            cause, f"restic did not {'end' if state.has_started else 'start'} within {limit_s:g} s{detail}"
        )

    async def measure(self, cluster: str, node: str, volume: str) -> Space | JobFailure:
        outcome = await self._look(cluster, node, "", Measure(volume), PROBE_S)
        assert isinstance(outcome, Space | JobFailure)
        return outcome

    async def listing(
        self, cluster: str, node: str, repository: str, action: ListSnapshots | ListSets, limit_s: float = PROBE_S
    ) -> Listing | JobFailure:
        outcome = await self._look(cluster, node, repository, action, limit_s)
        assert isinstance(outcome, Listing | JobFailure)
        return outcome

    async def _look(self, cluster: str, node: str, repository: str, action: Action, limit_s: float) -> Outcome:
        name = f"skep-look-{self._rng.getrandbits(48):012x}"
        return await self.run(Order(name, cluster, node, repository, action), limit_s)

    def is_pruning(self, repository: str) -> bool:
        return any(order.repository == repository and order.action == Prune() for order in self._passing.values())

    async def _follow(self, order: Order, limit_s: float) -> JobState:
        state = JobState()
        exists = False
        since_s = self._clock.monotonic_s()
        used = self._used_by(order)
        with suppress(TimeoutError):
            async with asyncio.timeout(limit_s):
                while state.outcome is None:
                    try:
                        if not exists:
                            await self._sweep(order)
                            await self.create(order)
                            exists = True
                        gone = JobFailure(Cause.INTERRUPTED, f"job {order.name} was removed")
                        state = await self.observe(order) or JobState(gone)
                        if not order.candidate and used == self._used_by(order):  # its address may have changed
                            await self._tell(order, state)
                    except RejectedError as error:
                        state = JobState(JobFailure(Cause.NOT_STARTED, str(error)))
                    except _RETRIED as error:
                        state = state if state.has_started else replace(state, detail=str(error))
                    if state.outcome is None:
                        age_s = self._clock.monotonic_s() - since_s
                        await self._clock.sleep(min(POLL_MAX_S, max(POLL_MIN_S, age_s / 10)))
        return state

    async def _sweep(self, order: Order) -> None:
        """Remove the passing jobs that a crash or a failed removal has left. A killed one would leave its lock."""
        cluster = order.cluster
        source = (await self._place(order)).source
        if (cluster, source) in self._swept:
            return
        labels = {HELPER_LABEL: _PASSING, CONTROLLER_LABEL: self._jobs.controller}
        if source:
            names = [one.name for one in await self._jobs.static.engine(cluster, source).containers(labels)]
        else:
            async with self._jobs.manager(cluster) as manager:
                names = [one.name for one in await manager.services({"label": [*map("=".join, labels.items())]})]
        is_clean = True
        for name in names:
            driver = self._jobs.named(cluster, name, source)
            if any(part.may_run for part in await driver.observe() or ()):
                is_clean = is_clean and name.removesuffix(DISK) in self._passing
            elif name.removesuffix(DISK) not in self._passing:
                await driver.remove()
        if is_clean:
            self._swept.add((cluster, source))

    # --- Places

    async def _place(self, order: Order) -> _Place:
        cluster = order.cluster
        static = self._jobs.static
        if static.has(cluster):
            seen = static.known(cluster)
            seen = await static.snapshot(cluster) if seen.kind is ClusterKind.UNKNOWN else seen
            if seen.kind is ClusterKind.ENGINE:
                engine = _engine_of(order, seen.engines)
                return _Place(engine.id, engine.source)
            if seen.kind is ClusterKind.CLASSIC:
                raise RejectedError(f"cluster {cluster} is a classic Swarm. Backups need Swarm mode or plain Engines")
        state = await self._jobs.clusters.state(cluster)
        if not state.id:
            raise NotReadyError(f"cluster {cluster} is not formed yet")
        return _Place(state.id)

    def _drivers(self, order: Order, place: _Place) -> dict[str, JobDriver]:
        """A Swarm cannot be asked whether a node has a volume. If it has none, a second job measures its disk."""
        more = [order.name + DISK] if isinstance(order.action, Measure) and not place.source else []
        return {name: self._jobs.named(order.cluster, name, place.source) for name in (order.name, *more)}

    # --- Requests

    def _repository(self, order: Order) -> Repository | None:
        if isinstance(order.action, Measure | CopyVolume):
            return None
        if order.repository not in self.repositories:
            hint = did_you_mean(order.repository, self.repositories)
            raise RejectedError(f"the settings have no [repositories.{order.repository}]{hint}")
        return self._used_by(order)

    def _used_by(self, order: Order) -> Repository | None:
        return order.candidate or self.repositories.get(order.repository)

    async def _on_engine(self, helper: Helper, source: str) -> Job:
        order = helper.order
        repository = helper.repository
        if repository and not repository.files:
            raise RejectedError(f"a plain Engine has no secrets: add `files` to [repositories.{repository.name}]")
        if read := read_volume(order.action):
            volumes = await self._jobs.static.engine(order.cluster, source).volumes({})
            helper = replace(helper, has_volume=any(volume.name == read[0] for volume in volumes))
        return Job(order.cluster, container_body(helper), (source,))

    async def _on_swarm(self, helper: Helper, name: str) -> Job:
        cluster = helper.order.cluster
        repository = helper.repository
        async with self._jobs.manager(cluster) as manager:
            secrets, networks = await access_of(manager, repository) if repository else ({}, {})
            if repository and (fault := access_fault(repository, cluster, secrets, networks)):
                raise RejectedError(fault)
            network = networks[repository.network] if repository and repository.network else ""
            action = helper.order.action
            is_urgent = action.read_all if isinstance(action, Backup | Restore) else isinstance(action, CopyVolume)
            helper = replace(helper, image=await self._image.reference(cluster, manager, is_urgent=is_urgent))
        return Job(cluster, service_body(helper, name, secrets, network))

    # --- Observations

    async def _state(self, order: Order, place: _Place, driver: JobDriver, parts: Sequence[JobPart]) -> JobState:
        if not parts:
            return JobState()
        part = parts[0]
        repository = self._used_by(order)
        if part.end is None:
            if part.has_started:
                return await self._running(order, driver, part)
            closed = await self._jobs.closed_node(order.cluster, order.node) if part.detail and order.node else None
            return JobState(closed, detail=part.detail)
        has_succeeded = part.end.state is RunState.SUCCEEDED
        action = order.action
        log: Sequence[LogLine] = ()
        if restic_output.has_result(action) if has_succeeded else part.end.exit_code is not None:
            if part.task and (part.node is None or part.node.state == "down"):
                return JobState(JobFailure(Cause.NODE_DOWN, f"node {part.node_name} is down"), False, True)
            with suppress(NotFoundError, RejectedError):
                log = await driver.output(part, restic_output.lines_needed(action, part.end))
        if has_succeeded or restic_output.lacks_only_deleted_files(action, part.end, log):
            outcome = restic_output.result(order, place.origin, part.node_name, log)
        else:
            outcome = restic_output.failure(order, repository, part.node_name, part.end, log)
        id = restic_output.repository_id(log)
        backups_s = restic_output.backups_s(order, outcome, log)
        sets = restic_output.sets_beside(outcome, log)
        return JobState(outcome, part.may_run, part.has_started, repository_id=id, backups_s=backups_s, sets=sets)

    async def _running(self, order: Order, driver: JobDriver, part: JobPart) -> JobState:
        now_s = self._clock.monotonic_s()
        read_s, state = self._progress.setdefault(order.name, (now_s, JobState(has_started=True)))
        if now_s - read_s >= PROGRESS_S:
            with suppress(*_RETRIED, NotFoundError, RejectedError):
                log = await driver.output(part, restic_output.TAIL)
                state = restic_output.progress(order, self._used_by(order), part.node_name, log)
            self._progress[order.name] = self._clock.monotonic_s(), state
        return state


async def access_of(manager: Engine, repository: Repository) -> tuple[Mapping[str, str], Mapping[str, str]]:
    """The IDs of a Swarm's secrets, and of its networks if the repository needs one, by name."""
    return await manager.secret_ids(), await manager.network_ids() if repository.network else {}


def _stored_labels(order: Order, place: _Place) -> dict[str, str]:
    """By these, `marks.py` knows a job that the store has lost."""
    if order.owner:
        return {HELPER_LABEL: _STORED, OWNER_LABEL: order.owner}
    writes = isinstance(order.action, Restore | CopyVolume)
    target = {TARGET_LABEL: "" if place.source else order.node} if writes else {}
    return {HELPER_LABEL: _STORED, VOLUME_LABEL: order.lane, **target}


def _is_lost(state: JobState) -> bool:
    return isinstance(state.outcome, JobFailure) and state.outcome.cause is Cause.NODE_DOWN


def _engine_of(order: Order, engines: Sequence[EngineState]) -> EngineState:
    named = [one for one in engines if order.node in ("", one.source)]
    if not named:
        raise RejectedError(f"cluster {order.cluster} has no engine {order.node}")
    engine = next((one for one in named if one.answers), named[0])
    if not engine.id:
        raise NotReadyError(f"engine {engine.source} has not responded yet")
    return engine

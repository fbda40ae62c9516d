"""Creates, observes, stops and removes the job of a restic order. Every step can be repeated, also after a crash.

A job is a service in a Swarm, and a container on a plain Engine. A *stored* job belongs to a transfer, whose driver
takes it through these steps. A *passing* job, such as a listing or a prune, is in no document: `run` sees it through.
"""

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
    FetchBuild,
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
from skep.planner.backups.restic_requests import JobInputs, container_body, read_volume, service_body
from skep.planner.render.service_spec import CONTROLLER_LABEL
from skep.ports import Clock, Engine

PROBE_S = 45.0
"""The time limit of a job that a request waits for: the list of snapshots, or the size of a volume."""

PROGRESS_S = 1.0
"""The least time between two reads of a running job's log."""

# A passing job is observed after a tenth of its age, within these limits.
POLL_MIN_S = 0.05
POLL_MAX_S = 2.0

CLEANUP_S = 30.0
"""How long `run` waits for a job to stop, so that restic can give its lock back."""

# The values of HELPER_LABEL. No document names a passing job, so the next one removes what a crash has left.
_STORED = "stored"
_PASSING = "passing"

DISK = "-disk"
"""The suffix of the name of a measurement's second job, which measures the disk if the volume is missing."""

_RETRIED = (UnavailableError, NotReadyError)


@dataclass(frozen=True, slots=True)
class _Place:
    """Where a job runs: a Swarm, or the plain Engine `source`. `origin` is the ID of either."""

    origin: str
    source: str = ""


class ResticJobs:
    """Runs restic's jobs in any cluster. `listeners` are told the outcome of each.

    UnavailableError and NotReadyError mean that the cluster cannot be seen now: repeat the step.
    """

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
        """By job, the monotonic time at which its log was last read, and the state that this gave."""
        self._passing: dict[str, Order] = {}
        self.listeners: list[Callable[[Repository, Order, JobState], Awaitable[None]]] = []

    async def create(self, order: Order) -> None:
        """Create the job, unless it exists. Raises RejectedError if it cannot start.

        On a plain Engine this may have to pull the image.
        """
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
            has_volume = name == order.name  # the second job of a measurement mounts none
            inputs = JobInputs(order, self._repository(order), self._image.name, place.origin, labels, has_volume)
            if place.source:
                job = await self._on_engine(inputs, place.source)
            else:
                job = await self._on_swarm(inputs, name)
            await driver.prepare(job)
            await driver.create(job)

    async def observe(self, order: Order) -> JobState | None:
        """The job's state, or None if it does not exist. One with an outcome that `may_run` must still be stopped."""
        place = await self._place(order)
        state = None
        for driver in self._drivers(order, place).values():
            parts = await driver.observe()
            state = None if parts is None else await self._state(order, place, driver, parts)
            # The second job of a measurement counts only if the first has found no volume.
            if not (state and _has_failed_with(state, Cause.NO_VOLUME)):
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
        """Stop the job. Returns whether it has certainly ended for good: it may write on while its node is down."""
        return all([await driver.end() for driver in self._drivers(order, await self._place(order)).values()])

    async def remove(self, order: Order) -> None:
        """Remove the job. Afterwards nothing tells whether it still runs, so stop it first if it `may_run`."""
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
        """Take a job from its start to its removal. Any trouble gives a JobFailure, at the latest after `limit_s`.

        If the call is cancelled, the job goes on, and a call with the same order takes it over. A prune and a job
        that reads without a lock first wait for each other.
        """
        while any(_must_take_turns(order, other) for other in self._passing.values()):
            await self._clock.sleep(POLL_MAX_S)
        self._passing[order.name] = order
        try:
            state = await self._follow(order, limit_s)
            with suppress(*_RETRIED, RejectedError, TimeoutError):
                async with asyncio.timeout(CLEANUP_S):
                    while state.may_run and not _has_failed_with(state, Cause.NODE_DOWN) and not await self.stop(order):
                        await self._clock.sleep(POLL_MAX_S / 4)
            with suppress(*_RETRIED, RejectedError):  # the next job's sweep tries again
                await self.remove(order)
                await self._sweep(order)
        finally:
            self._passing.pop(order.name, None)
        return state.outcome or _timeout_failure(state, limit_s)

    async def measure(self, cluster: str, node: str, volume: str, *, is_expected: bool = False) -> Space | JobFailure:
        """Measure a volume on a node, and the free space of its disk.

        `is_expected` changes only the cost: it spares a job if the volume exists, and adds one if it is missing.
        """
        outcome = await self._look(cluster, node, "", Measure(volume, is_expected), PROBE_S)
        if is_expected and isinstance(outcome, JobFailure) and outcome.cause is Cause.NO_VOLUME:
            return await self.measure(cluster, node, volume)
        assert isinstance(outcome, Space | JobFailure)
        return outcome

    async def listing(
        self, cluster: str, node: str, repository: str, action: ListSnapshots | ListSets, limit_s: float = PROBE_S
    ) -> Listing | JobFailure:
        """List a repository's snapshots, with a job on this node, or on any if `node` is empty."""
        outcome = await self._look(cluster, node, repository, action, limit_s)
        assert isinstance(outcome, Listing | JobFailure)
        return outcome

    async def _look(self, cluster: str, node: str, repository: str, action: Action, limit_s: float) -> Outcome:
        name = f"skep-look-{self._rng.getrandbits(48):012x}"
        return await self.run(Order(name, cluster, node, repository, action), limit_s)

    def is_pruning(self, repository: str) -> bool:
        return any(order.repository == repository and order.action == Prune() for order in self._passing.values())

    async def _follow(self, order: Order, limit_s: float) -> JobState:
        """Create a passing job, observe it until it has an outcome or `limit_s` is over, and return its state."""
        state = JobState()
        exists = False
        since_s = self._clock.monotonic_s()
        used = self._used_by(order)
        with suppress(TimeoutError):
            async with asyncio.timeout(limit_s):
                while state.outcome is None:
                    try:
                        if not exists:
                            await self.create(order)
                            exists = True
                        gone = JobFailure(Cause.INTERRUPTED, f"job {order.name} was removed")
                        state = await self.observe(order) or JobState(gone)
                        # The outcome says nothing about a repository whose address has changed since the job began.
                        if not order.candidate and used == self._used_by(order):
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
        """Remove the passing jobs that a crash, a former leader or a failed removal has left in the order's place.

        One that still runs is left for a later sweep, because a killed one would leave its lock.
        """
        cluster = order.cluster
        source = (await self._place(order)).source
        labels = {HELPER_LABEL: _PASSING, CONTROLLER_LABEL: self._jobs.controller}
        if source:
            containers = await self._jobs.static.engine(cluster, source).containers(labels)
            names = [container.name for container in containers]
        else:
            async with self._jobs.manager(cluster) as manager:
                services = await manager.services({"label": [*map("=".join, labels.items())]})
                names = [service.name for service in services]
        for name in names:
            driver = self._jobs.named(cluster, name, source)
            may_run = any(part.may_run for part in await driver.observe() or ())
            is_followed = name.removesuffix(DISK) in self._passing  # by a call of `run`
            if not (may_run or is_followed):
                await driver.remove()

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
        """The drivers of an order's jobs, by name. There is one, except for a measurement in a Swarm.

        A Swarm cannot be asked whether a node has a volume. If it has none, a second job measures its disk.
        """
        may_lack_volume = isinstance(order.action, Measure) and not order.action.is_expected
        more = [order.name + DISK] if may_lack_volume and not place.source else []
        return {name: self._jobs.named(order.cluster, name, place.source) for name in (order.name, *more)}

    # --- Requests

    def _repository(self, order: Order) -> Repository | None:
        """The repository for a new job, or None if its action needs none. Raises RejectedError if it is unknown."""
        if isinstance(order.action, Measure | CopyVolume):
            return None
        if order.repository not in self.repositories:
            hint = did_you_mean(order.repository, self.repositories)
            raise RejectedError(f"the settings have no [repositories.{order.repository}]{hint}")
        return self._used_by(order)

    def _used_by(self, order: Order) -> Repository | None:
        return order.candidate or self.repositories.get(order.repository)

    async def _on_engine(self, inputs: JobInputs, source: str) -> Job:
        order = inputs.order
        repository = inputs.repository
        if repository and not repository.files:
            raise RejectedError(f"a plain Engine has no secrets: add `files` to [repositories.{repository.name}]")
        if read := read_volume(order.action):
            volumes = await self._jobs.static.engine(order.cluster, source).volumes({})
            inputs = replace(inputs, has_volume=any(volume.name == read[0] for volume in volumes))
        return Job(order.cluster, container_body(inputs), (source,))

    async def _on_swarm(self, inputs: JobInputs, name: str) -> Job:
        cluster = inputs.order.cluster
        repository = inputs.repository
        async with self._jobs.manager(cluster) as manager:
            secrets, networks = await access_of(manager, repository) if repository else ({}, {})
            if repository and (fault := access_fault(repository, cluster, secrets, networks)):
                raise RejectedError(fault)
            network = networks[repository.network] if repository and repository.network else ""
            is_urgent = _may_be_in_outage(inputs.order.action)
            inputs = replace(inputs, image=await self._image.reference(cluster, manager, is_urgent=is_urgent))
        return Job(cluster, service_body(inputs, name, secrets, network))

    # --- Observations

    async def _state(self, order: Order, place: _Place, driver: JobDriver, parts: Sequence[JobPart]) -> JobState:
        """Work out a job's state from its task or container, and from its log."""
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
        needs_log = restic_output.has_result(action) if has_succeeded else part.end.exit_code is not None
        if needs_log:
            if part.task and (part.node is None or part.node.state == "down"):  # only its node has the log
                failure = JobFailure(Cause.NODE_DOWN, f"node {part.node_name} is down")
                return JobState(failure, may_run=False, has_started=True)
            with suppress(NotFoundError, RejectedError):
                log = await driver.output(part, restic_output.lines_needed(action, part.end))
        if has_succeeded or restic_output.lacks_only_deleted_files(action, part.end, log):
            outcome = restic_output.result(order, repository, place.origin, part.node_name, log)
        else:
            outcome = restic_output.failure(order, repository, part.node_name, part.end, log)
        id = restic_output.repository_id(log)
        backups_s = restic_output.backups_s(order, outcome, log)
        sets = restic_output.sets_beside(outcome, log)
        return JobState(outcome, part.may_run, part.has_started, repository_id=id, backups_s=backups_s, sets=sets)

    async def _running(self, order: Order, driver: JobDriver, part: JobPart) -> JobState:
        """The progress of a running job. Its log is read at most once in PROGRESS_S."""
        now_s = self._clock.monotonic_s()
        read_s, state = self._progress.setdefault(order.name, (now_s, JobState(has_started=True)))
        if now_s - read_s >= PROGRESS_S:
            with suppress(*_RETRIED, NotFoundError, RejectedError):
                log = await driver.output(part, restic_output.TAIL)
                if restic_output.is_stuck_check(order.action, log):  # its retries bury any earlier damage
                    log = await driver.output(part, None)
                state = restic_output.progress(order, self._used_by(order), part.node_name, log)
            self._progress[order.name] = self._clock.monotonic_s(), state
        return state


async def access_of(manager: Engine, repository: Repository) -> tuple[Mapping[str, str], Mapping[str, str]]:
    """The IDs of a Swarm's secrets, and of its networks if the repository needs one, by name."""
    return await manager.secret_ids(), await manager.network_ids() if repository.network else {}


def _may_be_in_outage(action: Action) -> bool:
    """Whether services may be stopped while this runs."""
    if isinstance(action, Backup):
        return action.read_all or bool(action.parent)
    return action.read_all if isinstance(action, Restore) else isinstance(action, CopyVolume)


def _stored_labels(order: Order, place: _Place) -> dict[str, str]:
    """The labels of a stored job. By these, `marks.py` knows a job that the store has lost."""
    if order.owner:
        return {HELPER_LABEL: _STORED, OWNER_LABEL: order.owner}
    writes = isinstance(order.action, Restore | CopyVolume)
    target = {TARGET_LABEL: "" if place.source else order.node} if writes else {}
    return {HELPER_LABEL: _STORED, VOLUME_LABEL: order.lane, **target}


def _must_take_turns(one: Order, other: Order) -> bool:
    """Whether one job repacks the data that the other reads without a lock. The reader would take that for damage."""
    actions = (one.action, other.action)
    reads = any(isinstance(action, Read | FetchBuild) for action in actions)
    return one.repository == other.repository and reads and Prune() in actions


def _has_failed_with(state: JobState, cause: Cause) -> bool:
    return isinstance(state.outcome, JobFailure) and state.outcome.cause is cause


def _timeout_failure(state: JobState, limit_s: float) -> JobFailure:
    """The outcome of a job that was still in this state at its time limit."""
    detail = f": {state.detail}" if state.detail else ""
    if not state.has_started:
        return JobFailure(Cause.NOT_STARTED, f"restic did not start within {limit_s:g} s{detail}")
    cause = Cause.UNREACHABLE if state.detail else Cause.OTHER
    return JobFailure(cause, f"restic did not end within {limit_s:g} s{detail}")


def _engine_of(order: Order, engines: Sequence[EngineState]) -> EngineState:
    """The plain Engine that the order names, or else the first one that responds."""
    named = [engine for engine in engines if order.node in ("", engine.source)]
    if not named:
        raise RejectedError(f"cluster {order.cluster} has no engine {order.node}")
    engine = next((engine for engine in named if engine.answers), named[0])
    if not engine.id:
        raise NotReadyError(f"engine {engine.source} has not responded yet")
    return engine

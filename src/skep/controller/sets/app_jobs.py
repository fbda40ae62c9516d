"""Creates, observes, stops and removes the dumps, copies, loads and verifications. Every step can be repeated."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from skep.controller.repository.revisions import must_not_run
from skep.controller.repository.specs import SpecCatalog
from skep.controller.runs.helper_image import HelperImage
from skep.controller.runs.jobs import JobDriver, Jobs
from skep.controller.sets.scratch import EngineOf
from skep.controller.workloads.swarm.actuator import service_named
from skep.controller.workloads.swarm.backend import look_up_names
from skep.controller.workloads.swarm.stack_services import ClientLogins
from skep.model.app_jobs import OWNER_LABEL, AppOrder, AppRole
from skep.model.errors import ConflictError, NotFoundError, NotReadyError, RejectedError, UnavailableError
from skep.model.json import JsonObject
from skep.model.logs import LogLine
from skep.model.restic import Done, JobFailure, JobState
from skep.model.runs import Job, JobPart, Verdict
from skep.model.service_stop import is_stopped
from skep.model.spec import Key, Kind, StackSpec, WorkloadSpec
from skep.model.stack import StackOrigin, StackService
from skep.planner.render.service_spec import image_of
from skep.planner.render.stack_service import references, with_ids
from skep.planner.runs.progress import SUCCESS, is_stopping
from skep.planner.sets import app_outcomes, app_requests
from skep.planner.sets.app_requests import ERROR_LINES, Chore, Original
from skep.planner.stacks.objects import with_deployed_names
from skep.ports import Clock, Engine
from skep.specs.hidden_values import HiddenValues, values_of_service
from skep.store.documents import spec_of

PROGRESS_S = 5.0
"""The time between two reads of a command's log."""

_CHORE = "-vol"
"""Ends the name of the job that opens a dump's volume, or checks a copy's."""


@dataclass(slots=True)
class _Watch:
    """A container has been in `state` since `since_s`. Its log was last read at `read_s`."""

    state: JobState
    since_s: float
    read_s: float


class AppJobs:
    """UnavailableError and NotReadyError mean that the cluster cannot be seen now: repeat the step."""

    def __init__(
        self,
        jobs: Jobs,
        catalog: SpecCatalog,
        logins: ClientLogins,
        image: HelperImage,
        clock: Clock,
        engine_of: EngineOf,
    ) -> None:
        self._jobs = jobs
        self._catalog = catalog
        self._logins = logins
        self._image = image
        self._clock = clock
        self._engine_of = engine_of
        self._watches: dict[str, _Watch] = {}

    async def create(self, order: AppOrder) -> None:
        """RejectedError if the container cannot start."""
        original = await self._original(order)
        if fault := app_requests.order_fault(order, original):
            raise RejectedError(fault)
        with self._hidden(order, original).removed_from_errors():
            async with self._jobs.manager(order.cluster) as manager:
                body = await self._request(manager, order, original)
            if order.role is AppRole.DUMP:
                await self._create_chore(order, "open", order.dump)
            await self._driver(order).create(Job(order.cluster, body, login=self._logins.for_image(image_of(body))))

    async def observe(self, order: AppOrder) -> JobState | None:
        """None if the job does not exist. A healthy copy is `Done`, and runs on. A stall is a `JobFailure`."""
        if (parts := await self._driver(order).observe()) is None:
            return None
        part = parts[0] if parts else None
        if part and part.end:
            is_done = part.end == SUCCESS and order.role is not AppRole.COPY
            outcome = Done() if is_done else await self._failure(order, part, part.end)
            return JobState(outcome, part.may_run, part.has_started)
        if part and part.has_started and order.role is AppRole.COPY:
            self._watches.pop(order.name, None)
            is_unchecked = await self._lacks_health_check(order, part)
            return JobState(app_outcomes.no_health_check(order) if is_unchecked else Done(), has_started=True)
        for chore in await self._driver(order, _CHORE).observe() or () if order.role is AppRole.DUMP else ():
            if chore.end and chore.end != SUCCESS:
                return JobState(app_outcomes.failure(order, chore.node_name, chore.end))
        return await self._waiting(order, part)

    async def finish(self, order: AppOrder) -> Done | JobFailure | None:
        """Stop a loaded copy. `Done` if it has exited cleanly, and has left its data in the volume. None until then."""
        if (checks := await self._driver(order, _CHORE).observe()) is None:
            return await self._stop_and_check(order)
        if checks and (end := checks[0].end):
            return Done() if end == SUCCESS else app_outcomes.failed_check(order, checks[0].node_name, end)
        return await self._unfinished(order)

    async def stop(self, order: AppOrder) -> bool:
        """Whether the container has certainly ended for good. It may write on as long as its node is down."""
        return all([await self._driver(order, suffix).end() for suffix in ("", _CHORE)])

    async def remove(self, order: AppOrder) -> None:
        """Stop it first if it `may_run`. `Scratch` removes the networks and volumes."""
        for suffix in ("", _CHORE):
            await self._driver(order, suffix).remove()
        self._watches.pop(order.name, None)

    def _driver(self, order: AppOrder, suffix: str = "") -> JobDriver:
        return self._jobs.named(order.cluster, order.name + suffix)

    # --- Requests

    async def _original(self, order: AppOrder) -> Original:
        """The service as it runs, if it does: the stored stack may already be the release that waits for a backup."""
        name = f"{order.stack}_{order.service}"
        documents = [await self._catalog.get(key) for key in (Key(Kind.WORKLOAD, name), Key(Kind.STACK, order.stack))]
        declared: list[StackOrigin | StackService] = []
        for spec in (spec_of(document.spec) for document in documents if document and not document.fault):
            if isinstance(spec, WorkloadSpec) and spec.stack and spec.stack.stack == order.stack:
                declared.append(spec.stack)
            elif isinstance(spec, StackSpec):
                services = (service for service in spec.contents.services if service.name == order.service)
                declared += (with_deployed_names(service, spec.contents) for service in services)
        if (found := next((service for service in declared if service.options.commands), None)) is None:
            raise RejectedError(f"stack {order.stack} has no service {order.service} with x-skep.load or x-skep.verify")
        async with self._jobs.manager(order.cluster) as manager:
            live = await service_named(manager, str(found.body["Name"]))
        command = found.options.commands.get(order.role.title(), "")
        body = live.spec if live else found.body
        if is_stopped(body) or (documents[0] and must_not_run(documents[0])):
            body = app_requests.at_next_start(body, found.body)
        return Original(body, command, found.options.dump_of)

    async def _request(self, manager: Engine, order: AppOrder, original: Original) -> JsonObject:
        labels = self._labels(order)
        if order.role is AppRole.COPY and order.name not in await manager.network_ids():
            with suppress(ConflictError):
                await manager.create_network(app_requests.copy_network(order, labels))
        body = app_requests.app_service(order, original, labels)
        names, missing = await look_up_names(manager, *references(body))
        if missing:
            raise RejectedError(f"{app_outcomes.subject(order)} cannot start: {missing}")
        return with_ids(body, names)

    async def _create_chore(self, order: AppOrder, chore: Chore, volume: str, words: Sequence[str] = ()) -> None:
        async with self._jobs.manager(order.cluster) as manager:
            image = await self._image.reference(order.cluster, manager, is_urgent=True)
        labels = self._labels(order, _CHORE)
        body = app_requests.chore_service(chore, order.name + _CHORE, order.node, volume, image, labels, words)
        await self._driver(order, _CHORE).create(Job(order.cluster, body))

    def _labels(self, order: AppOrder, suffix: str = "") -> Mapping[str, str]:
        return {**self._jobs.labels(order.name + suffix), OWNER_LABEL: order.owner}

    def _hidden(self, order: AppOrder, original: Original) -> HiddenValues:
        stack, own = map(self._catalog.hidden_values, (Key(Kind.STACK, order.stack), Key(Kind.WORKLOAD, original.name)))
        return stack | own | HiddenValues(lambda: [values_of_service(original.spec)])

    # --- Observations

    async def _lacks_health_check(self, order: AppOrder, part: JobPart) -> bool:
        """Only the node's own engine tells. Without it, a command that comes too early fails by itself."""
        with suppress(UnavailableError, NotReadyError, RejectedError):
            if part.task and part.node and (engine := await self._engine_of(order.cluster, part.node)):
                container = await engine.container(part.task.container_id)
                return container is not None and container.state == "running" and not container.health
        return False

    async def _stop_and_check(self, order: AppOrder) -> JobFailure | None:
        parts = await self._driver(order).stop()
        if is_stopping(parts):
            return await self._unfinished(order)
        if failure := app_outcomes.unclean_stop(order, parts[0] if parts else None):
            return failure
        original = await self._original(order)
        volume = dict(order.volumes).get(original.dump_of, order.volumes[0][1])
        await self._create_chore(order, "check", volume, app_requests.other_data(original))
        return None

    async def _unfinished(self, order: AppOrder) -> JobFailure | None:
        closed = await self._jobs.closed_node(order.cluster, order.node)
        return closed or self._stall(order, JobState(has_started=True))

    async def _waiting(self, order: AppOrder, part: JobPart | None) -> JobState:
        if part and part.has_started:
            watch = self._watch(order)
            now_s = self._clock.monotonic_s()
            done = watch.state.done_bytes
            if now_s - watch.read_s >= PROGRESS_S:
                watch.read_s, done = now_s, max(done, app_outcomes.done_bytes(await self._log(order, part)))
            state = JobState(has_started=True, done_bytes=done)
        else:
            state = JobState(detail=part.detail if part else "")
        closed = await self._jobs.closed_node(order.cluster, order.node) if state.detail else None
        return replace(state, outcome=closed or self._stall(order, state))

    def _watch(self, order: AppOrder) -> _Watch:
        now_s = self._clock.monotonic_s()
        return self._watches.setdefault(order.name, _Watch(JobState(), now_s, now_s))

    def _stall(self, order: AppOrder, state: JobState) -> JobFailure | None:
        watch = self._watch(order)
        now_s = self._clock.monotonic_s()
        if (progress := replace(state, detail="")) != watch.state:
            watch.state = progress
            watch.since_s = now_s
        return app_outcomes.stall(order, state, now_s - watch.since_s)

    async def _failure(self, order: AppOrder, part: JobPart, end: Verdict) -> JobFailure:
        """Without the stack, its hidden values are unknown, and so the log stays out."""
        with suppress(RejectedError):
            if end.exit_code is not None:
                original = await self._original(order)
                log = await self._log(order, part)
                lines = [line.text.strip() for line in log if line.stderr and line.text.strip()][-ERROR_LINES:]
                errors = [*map(self._hidden(order, original).removed_from, lines)]
                if order.role is AppRole.COPY and (mounts := app_requests.left_out(order, original)):
                    errors.append(f"a copy runs without the mounts at {', '.join(mounts)}")
                return app_outcomes.failure(order, part.node_name, end, errors)
        return app_outcomes.failure(order, part.node_name, end)

    async def _log(self, order: AppOrder, part: JobPart) -> Sequence[LogLine]:
        with suppress(UnavailableError, NotReadyError, NotFoundError, RejectedError):
            return await self._driver(order).output(part, 4 * ERROR_LINES)
        return ()

"""Runs the jobs of a stack transfer that use a service's own image: dumps, copies, loads and verifications.

A stack file gives a database the commands `dump`, `load` and `verify` under `x-skep`. With `database`, the first two
are skep's own, of `planner/stack_backups/recipes.py`. `dump` connects to the live service, and writes to a scratch
volume. `load` and `verify` connect to a *copy*: a second instance of the service on an isolated network. Each of the
four is a Swarm service with one task that is never restarted, described by an `AppOrder`.

Two of them need a *helper job* of skep's own image. One makes the dump's volume writable for any user, and first checks
its space if the plan has not. The other checks that a loaded copy has left its data in its volume.
`planner/stack_backups/app_requests.py` builds all these services, and `planner/stack_backups/app_outcomes.py` judges
how they end.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from skep.controller.runs.helper_image import HelperImage
from skep.controller.runs.jobs import JobDriver, Jobs
from skep.controller.stack_backups.scratch import EngineOf
from skep.controller.state.revisions import must_not_run
from skep.controller.state.specs import SpecCatalog
from skep.controller.workloads.swarm.actuator import service_named
from skep.controller.workloads.swarm.backend import look_up_names
from skep.controller.workloads.swarm.early_stops import EarlyStops
from skep.controller.workloads.swarm.stack_services import ClientLogins
from skep.model.app_jobs import OWNER_LABEL, AppOrder, AppRole
from skep.model.errors import ConflictError, NotFoundError, NotReadyError, RejectedError, UnavailableError
from skep.model.json import JsonObject
from skep.model.logs.logs import LogLine
from skep.model.restic.restic import Done, JobFailure, JobState, Space
from skep.model.runs.runs import Job, JobPart, Verdict
from skep.model.spec import Key, Kind, StackSpec, WorkloadSpec
from skep.model.stack import StackOrigin, StackService
from skep.model.swarm.service_stop import is_stopped
from skep.planner.render.service_spec import image_of
from skep.planner.render.stack_service import references, with_ids
from skep.planner.runs.progress import SUCCESS, is_stopping
from skep.planner.stack_backups import app_outcomes, app_requests, recipes
from skep.planner.stack_backups.app_requests import ERROR_LINES, Chore, Original
from skep.planner.stacks.objects import with_deployed_names
from skep.ports import Clock, Engine
from skep.specs.hidden_values import HiddenValues, values_of_service
from skep.store.documents import spec_of

PROGRESS_S = 5.0
"""The time between two reads of a command's log."""

HELPER = "-vol"
"""Added to the name of an order's job, this gives the name of its helper job."""


@dataclass(slots=True)
class _Watch:
    """The last known progress of a job, by which a stall is noticed. Times are monotonic.

    The job has been in `state` since `since_s`. Its log was last read at `read_s`.
    """

    state: JobState
    since_s: float
    read_s: float


class AppJobs:
    """Creates, observes, stops and removes the jobs of `AppOrder`s. Each call can be repeated.

    UnavailableError and NotReadyError mean that the cluster cannot be seen now, and that the caller should try again.
    """

    def __init__(
        self,
        jobs: Jobs,
        catalog: SpecCatalog,
        logins: ClientLogins,
        image: HelperImage,
        clock: Clock,
        engine_of: EngineOf,
        early_stops: EarlyStops,
    ) -> None:
        self._jobs = jobs
        self._catalog = catalog
        self._logins = logins
        self._image = image
        self._clock = clock
        self._engine_of = engine_of
        self._early_stops = early_stops
        self._watches: dict[str, _Watch] = {}

    async def create(self, order: AppOrder) -> None:
        """Create the order's job, unless it exists. Raises RejectedError if it cannot start."""
        original = await self._original_service(order)
        if fault := app_requests.order_fault(order, original):
            raise RejectedError(fault)
        with self._hidden_values(order, original).removed_from_errors():
            async with self._jobs.manager(order.cluster) as manager:
                body = await self._service_spec(manager, order, original)
            if order.role is AppRole.DUMP:
                arguments = [str(order.room_bytes), app_requests.MEASURED] if order.measured else []
                await self._create_helper(order, "open", order.dump, arguments)
            await self._driver(order).create(Job(order.cluster, body, login=self._logins.for_image(image_of(body))))

    async def observe(self, order: AppOrder) -> JobState | None:
        """The state of the order's job, or None if it does not exist.

        A command is `Done` when it exits with code 0. A copy is `Done` once it is healthy, and then runs on; any exit
        is its failure. A job that makes no progress for too long has failed too.
        """
        parts = await self._driver(order).observe()
        if parts is None:
            return None
        part = parts[0] if parts else None  # the job's only container, once Swarm has made its task
        is_copy = order.role is AppRole.COPY
        if part and part.end:
            is_done = part.end == SUCCESS and not is_copy
            outcome = await (self._success(order, part) if is_done else self._failure(order, part, part.end))
            return JobState(outcome, part.may_run, part.has_started)
        if part and part.has_started and is_copy:
            # Swarm reports the start only once the health check passes. Without a check, the start proves nothing.
            self._watches.pop(order.name, None)
            is_unchecked = await self._lacks_health_check(order, part)
            return JobState(app_outcomes.no_health_check(order) if is_unchecked else Done(), has_started=True)
        if order.role is AppRole.DUMP:
            # The dump waits until its helper has made the volume writable, so the helper's failure is the dump's.
            for helper in await self._driver(order, HELPER).observe() or ():
                if helper.end and helper.end.exit_code == app_requests.NO_ROOM_CODE:
                    return JobState(app_outcomes.no_room(order, helper.node_name, await self._measurement(order)))
                if helper.end and helper.end != SUCCESS:
                    return JobState(app_outcomes.failure(order, helper.node_name, helper.end))
        return await self._progress(order, part)

    async def finish(self, order: AppOrder) -> Done | JobFailure | None:
        """Stop a loaded copy, and then check its volume with a helper job. Call this until it no longer returns None.

        The volume's files may become the live database. So the result is `Done` only if the copy has exited cleanly,
        and has left its data in that volume.
        """
        checks = await self._driver(order, HELPER).observe()
        if checks is None:  # the check is created only after a clean stop
            return await self._stop_and_check(order)
        if checks and (end := checks[0].end):
            return Done() if end == SUCCESS else app_outcomes.failed_check(order, checks[0].node_name, end)
        return await self._failure_while_finishing(order)

    async def stop(self, order: AppOrder) -> bool:
        """Stop the job and its helper. Returns whether both have certainly ended, and can never start again.

        That is not certain while their node is down: it may only be cut off, and the container may still write.
        """
        has_job_ended = await self._driver(order).end()
        has_helper_ended = await self._driver(order, HELPER).end()
        return has_job_ended and has_helper_ended

    async def remove(self, order: AppOrder) -> None:
        """Remove the services of the job and its helper. Call `stop` first if it may still run.

        `Scratch` removes the networks and volumes.
        """
        for suffix in ("", HELPER):
            await self._driver(order, suffix).remove()
        self._watches.pop(order.name, None)

    def _driver(self, order: AppOrder, suffix: str = "") -> JobDriver:
        """The handle of the order's job, or with `HELPER` that of its helper job."""
        return self._jobs.named(order.cluster, order.name + suffix)

    # --- Building the services

    async def _original_service(self, order: AppOrder) -> Original:
        """Find the service whose image and settings the job takes, and the command for its role.

        The command comes from the service's stored workload, or else from the stack file. The file comes last, because
        it may already be the next release, which waits for this backup. Raises RejectedError if neither has commands.

        The image and settings are those of the live service. If that is missing or stopped, the declared ones apply.
        """
        workload = await self._catalog.get(Key(Kind.WORKLOAD, f"{order.stack}_{order.service}"))
        stack = await self._catalog.get(Key(Kind.STACK, order.stack))
        candidates: list[StackOrigin | StackService] = []
        for spec in (spec_of(document.spec) for document in (workload, stack) if document and not document.fault):
            if isinstance(spec, WorkloadSpec) and spec.stack and spec.stack.stack == order.stack:
                candidates.append(spec.stack)
            elif isinstance(spec, StackSpec):
                services = (service for service in spec.contents.services if service.name == order.service)
                candidates += (with_deployed_names(service, spec.contents) for service in services)
        declared = next((service for service in candidates if service.options.has_jobs), None)
        if declared is None:
            keys = "x-skep.database, x-skep.load or x-skep.verify"
            raise RejectedError(f"stack {order.stack} has no service {order.service} with {keys}")
        async with self._jobs.manager(order.cluster) as manager:
            live = await service_named(manager, str(declared.body["Name"]))
        body = live.spec if live else declared.body
        if is_stopped(body) or (workload and must_not_run(workload)):
            body = app_requests.at_next_start(body, declared.body)
        return app_requests.original_of(order, body, declared.options)

    async def _service_spec(self, manager: Engine, order: AppOrder, original: Original) -> JsonObject:
        """Build the job's service, with the IDs of its networks, configs and secrets.

        For a copy, this creates its network first.
        """
        labels = self._labels(order)
        if order.role is AppRole.COPY and order.name not in await manager.network_ids():
            with suppress(ConflictError):
                await manager.create_network(app_requests.copy_network(order, labels))
        body = app_requests.app_service(order, original, labels)
        names, missing = await look_up_names(manager, *references(body))
        if missing:
            raise RejectedError(f"{app_outcomes.subject(order)} cannot start: {missing}")
        return with_ids(body, names)

    async def _create_helper(self, order: AppOrder, chore: Chore, volume: str, arguments: Sequence[str] = ()) -> None:
        """Create the order's helper job, with further `arguments` for its script.

        The `chore` "open" creates `volume` and makes it writable. "check" looks for the loaded data in it.
        """
        async with self._jobs.manager(order.cluster) as manager:
            image = await self._image.reference(order.cluster, manager, is_urgent=True)
        labels = self._labels(order, HELPER)
        body = app_requests.chore_service(
            chore, order.name + HELPER, order.node, volume, image, labels, arguments, measured=order.measured
        )
        await self._driver(order, HELPER).create(Job(order.cluster, body))

    def _labels(self, order: AppOrder, suffix: str = "") -> Mapping[str, str]:
        return {**self._jobs.labels(order.name + suffix), OWNER_LABEL: order.owner}

    def _hidden_values(self, order: AppOrder, original: Original) -> HiddenValues:
        """The values that no error may show, such as passwords: those of the stack, the workload and its service."""
        of_stack = self._catalog.hidden_values(Key(Kind.STACK, order.stack))
        of_workload = self._catalog.hidden_values(Key(Kind.WORKLOAD, original.name))
        return of_stack | of_workload | HiddenValues(lambda: [values_of_service(original.spec)])

    # --- Observations

    async def _lacks_health_check(self, order: AppOrder, part: JobPart) -> bool:
        """Whether the copy is known to run without a health check, from its service or from its image.

        Only the node's own engine can tell. If that cannot be asked, the answer is False: a command that connects too
        early then fails by itself.
        """
        with suppress(UnavailableError, NotReadyError, RejectedError):
            if part.task and part.node and (engine := await self._engine_of(order.cluster, part.node)):
                container = await engine.container(part.task.container_id)
                return container is not None and container.state == "running" and not container.health
        return False

    async def _stop_and_check(self, order: AppOrder) -> JobFailure | None:
        """Stop the copy. Once it has exited cleanly, create the helper job that checks its volume."""
        await self._signal_copy(order)
        parts = await self._driver(order).stop()
        if is_stopping(parts):
            return await self._failure_while_finishing(order)
        if failure := app_outcomes.unclean_stop(order, parts[0] if parts else None):
            return failure
        original = await self._original_service(order)
        _, first_mounted = order.volumes[0]
        loaded_volume = dict(order.volumes).get(original.dump_of, first_mounted)
        await self._create_helper(order, "check", loaded_volume, app_requests.other_data(original))
        return None

    async def _signal_copy(self, order: AppOrder) -> None:
        """Signal a copy before Swarm has its stop, which spares Swarm's pause if it ends at once. It never restarts."""
        tasks = [part.task for part in await self._driver(order).observe() or () if part.task and part.task.runs]
        async with self._jobs.manager(order.cluster) as manager:
            if tasks and (service := await service_named(manager, order.name)):
                await self._early_stops.signal(order.cluster, manager, service, tasks)

    async def _failure_while_finishing(self, order: AppOrder) -> JobFailure | None:
        """Why the stop or check of a copy is given up, if so: its node takes no tasks, or it takes too long."""
        node_failure = await self._jobs.closed_node(order.cluster, order.node)
        return node_failure or self._check_stall(order, JobState(has_started=True))

    async def _progress(self, order: AppOrder, part: JobPart | None) -> JobState:
        """The state of a job that has not ended. It fails if it cannot start on its node, or if it stalls."""
        if part and part.has_started:
            state = JobState(has_started=True, done_bytes=await self._done_bytes(order, part))
        else:
            state = JobState(detail=part.detail if part else "")
        node_failure = await self._jobs.closed_node(order.cluster, order.node) if state.detail else None
        return replace(state, outcome=node_failure or self._check_stall(order, state))

    async def _done_bytes(self, order: AppOrder, part: JobPart) -> int:
        """The bytes of the dump that a command has written or read. Its log is read at most once in PROGRESS_S."""
        watch = self._watch(order)
        now_s = self._clock.monotonic_s()
        known = watch.state.done_bytes
        if now_s - watch.read_s < PROGRESS_S:
            return known
        logged = app_outcomes.done_bytes(await self._read_log(order, part))
        watch.read_s = now_s
        return max(known, logged)

    def _watch(self, order: AppOrder) -> _Watch:
        now_s = self._clock.monotonic_s()
        return self._watches.setdefault(order.name, _Watch(JobState(), now_s, now_s))

    def _check_stall(self, order: AppOrder, state: JobState) -> JobFailure | None:
        """Note the job's state, and return a failure if that has not changed for too long."""
        watch = self._watch(order)
        now_s = self._clock.monotonic_s()
        progress = replace(state, detail="")  # another message about why it waits is no progress
        if progress != watch.state:
            watch.state = progress
            watch.since_s = now_s
        return app_outcomes.stall(order, state, now_s - watch.since_s)

    async def _success(self, order: AppOrder, part: JobPart) -> Done:
        """The result of a command that has exited with code 0."""
        report = await self._report(order, part)
        space = await self._measurement(order) if order.measured else None
        return replace(report, volume_bytes=space.size_bytes) if space else report

    async def _measurement(self, order: AppOrder) -> Space | None:
        """The measurement of a dump's helper job, or None if its log cannot be read."""
        helpers = await self._driver(order, HELPER).observe()
        return app_outcomes.measurement(await self._read_log(order, helpers[0])) if helpers else None

    async def _report(self, order: AppOrder, part: JobPart) -> Done:
        """The warnings and the report that a recipe leaves in its log."""
        with suppress(RejectedError):  # the service is no longer declared
            original = await self._original_service(order)
            if original.has_report:
                log = await self._read_log(order, part)
                return recipes.read_report(log, self._hidden_values(order, original).removed_from)
        return Done()

    async def _failure(self, order: AppOrder, part: JobPart, end: Verdict) -> JobFailure:
        """Describe a job's failure. If its process has exited, add its last error lines, without passwords."""
        # If the service is no longer declared, the values to hide are unknown, and so the log stays out.
        with suppress(RejectedError):
            if end.exit_code is not None:
                original = await self._original_service(order)
                log = await self._read_log(order, part)
                lines = [line.text.strip() for line in log if line.stderr and line.text.strip()][-ERROR_LINES:]
                hidden = self._hidden_values(order, original)
                errors = [hidden.removed_from(line) for line in lines]
                if order.role is AppRole.COPY and (mounts := app_requests.left_out(order, original)):
                    errors.append(f"a copy runs without the mounts at {', '.join(mounts)}")
                return app_outcomes.failure(order, part.node_name, end, errors)
        return app_outcomes.failure(order, part.node_name, end)

    async def _read_log(self, order: AppOrder, part: JobPart) -> Sequence[LogLine]:
        """The last lines of the job's log, or none if it cannot be read."""
        with suppress(UnavailableError, NotReadyError, NotFoundError, RejectedError):
            return await self._driver(order).output(part, 4 * ERROR_LINES)
        return ()

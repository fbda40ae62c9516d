"""Works out the state of a restic job's orders from its container and its log. `restic_jobs.py` calls this."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from skep.controller.runs.jobs import JobDriver
from skep.model.errors import NotFoundError, NotReadyError, RejectedError, UnavailableError
from skep.model.logs.logs import LogLine
from skep.model.restic.restic import Cause, JobFailure, JobState, Order, Repository
from skep.model.runs.runs import JobPart, RunState, Verdict
from skep.planner.runs.progress import SUCCESS, exited
from skep.planner.volume_backups import restic_batches, restic_output

BURIED_TAIL = 3600
"""The lines of progress that an order writes in an hour. Older errors are reported only by their exit code."""


@dataclass(frozen=True, slots=True)
class JobReading:
    """One look at a job whose container, the `part`, has started or ended. A batch's orders share its reads of the log.

    origin: the ID of the Swarm or plain Engine.
    """

    driver: JobDriver
    part: JobPart
    origin: str
    _logs: dict[int | None, Sequence[LogLine]] = field(default_factory=dict)

    async def recent_log(self, order: Order) -> Sequence[LogLine] | None:
        """The lines that show the progress of a running job, or None if they cannot be read now."""
        with suppress(UnavailableError, NotReadyError):
            log = await self._log(order, restic_output.TAIL)
            if restic_output.is_stuck_check(order.action, log):  # its retries bury any earlier damage
                log = await self._log(order, None)
            return log or None
        return None

    async def while_running(self, order: Order, repository: Repository | None, log: Sequence[LogLine]) -> JobState:
        """The state of an order by the `recent_log` of its running job. In a batch, the order may have ended."""
        if order.place:
            code = restic_batches.exit_code(order.place, log)
            log = restic_batches.own_lines(order.place, log)[-restic_output.TAIL :]
            if code == 0:
                return self._judged(order, repository, SUCCESS, log)
            if code is not None:
                return await self._ended(order, repository, exited(code))
        return restic_output.progress(order, repository, self.part.node_name, log)

    async def after_end(self, order: Order, repository: Repository | None, end: Verdict) -> JobState:
        """The state of an order whose job has this end. It shares a batch's failure unless the log has its own end."""
        if order.place and end.exit_code and not self._is_node_down:
            code = restic_batches.exit_code(order.place, await self._log(order, restic_output.TAIL))
            if code == 0:
                end = SUCCESS
            elif code is not None and code != end.exit_code:
                end = exited(code)
        return await self._ended(order, repository, end)

    @property
    def _is_node_down(self) -> bool:
        """Whether the log is out of reach. Only a task's node has it."""
        return self.part.task is not None and (self.part.node is None or self.part.node.state == "down")

    async def _ended(self, order: Order, repository: Repository | None, end: Verdict) -> JobState:
        """The state of an order with this end. Its log is read only if the outcome depends on that."""
        has_succeeded = end.state is RunState.SUCCEEDED
        needs_log = restic_output.has_result(order.action) if has_succeeded else end.exit_code is not None
        if not needs_log:
            return self._judged(order, repository, end, ())
        if self._is_node_down:
            failure = JobFailure(Cause.NODE_DOWN, f"node {self.part.node_name} is down")
            return JobState(failure, may_run=self.part.end is None, has_started=True)
        log = await self._own_log(order, restic_output.lines_needed(order.action, end))
        if order.place and not has_succeeded and not any(line.stderr for line in log):
            # The progress of the other orders may have buried its errors, while the leader waited for another node.
            log = await self._own_log(order, BURIED_TAIL)
        return self._judged(order, repository, end, log)

    def _judged(self, order: Order, repository: Repository | None, end: Verdict, log: Sequence[LogLine]) -> JobState:
        part = self.part
        if end.state is RunState.SUCCEEDED or restic_output.lacks_only_deleted_files(order.action, end, log):
            outcome = restic_output.result(order, repository, self.origin, part.node_name, log)
        else:
            outcome = restic_output.failure(order, repository, part.node_name, end, log)
        return JobState(
            outcome,
            part.may_run,
            part.has_started,
            repository_id=restic_output.repository_id(log),
            backups_s=restic_output.backups_s(order, outcome, log),
            listing=restic_output.listing_after_seal(outcome, log),
        )

    async def _own_log(self, order: Order, tail: int | None) -> Sequence[LogLine]:
        log = await self._log(order, tail)
        return restic_batches.own_lines(order.place, log) if order.place else log

    async def _log(self, order: Order, tail: int | None) -> Sequence[LogLine]:
        """The end of the job's log, with `tail` lines for each of its orders, or all of it. Empty if it is gone."""
        if tail and order.place:
            tail *= order.place.total
        if tail not in self._logs:
            try:
                self._logs[tail] = await self.driver.output(self.part, tail)
            except (NotFoundError, RejectedError):
                self._logs[tail] = ()
        return self._logs[tail]

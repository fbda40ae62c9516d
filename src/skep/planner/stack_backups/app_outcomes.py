"""Judges the jobs of `app_requests.py`: turns a bad exit, or too long a silence, into a failure with a message."""

import re
from collections.abc import Sequence

from skep.model.app_jobs import AppOrder, AppRole
from skep.model.databases.databases import KNOWN_RECIPES
from skep.model.docker.engine import KILLED_CODE
from skep.model.docker.swarm_errors import is_missing_volume, is_out_of_space
from skep.model.formats.durations import duration_text
from skep.model.logs.logs import LogLine
from skep.model.restic.restic import Cause, JobFailure, JobState, Space
from skep.model.runs.runs import JobPart, RunFailure, Verdict
from skep.planner.stack_backups.app_requests import CUT_CODE, EMPTY_CODE, FULL_CODE, LINK_CODE
from skep.planner.stack_backups.reports import MAY_FILL_DISK, space_text

START_S = 900.0
"""The longest wait for a start, with the pull of the image and a copy's first health check that passes."""

SILENCE_S = {AppRole.DUMP: 3600.0, AppRole.LOAD: 6 * 3600.0, AppRole.VERIFY: 3600.0}
"""The longest time in which a command writes or reads no byte of the dump. A load builds its indexes after the last."""

LINE_MAX = 300
"""The characters that a message shows of each error line."""

_MEASUREMENT = re.compile(r"(?P<free>\d+) (?P<size>\d+)")

_CAUSES = {
    RunFailure.NOT_STARTED: Cause.NOT_STARTED,
    RunFailure.NODE_DOWN: Cause.NODE_DOWN,
    RunFailure.INTERRUPTED: Cause.INTERRUPTED,
}


def subject(order: AppOrder) -> str:
    """The order's container, as messages name it."""
    return f"{'the copy' if order.role is AppRole.COPY else f'`{order.role}`'} of {order.stack}_{order.service}"


def shortened(line: str) -> str:
    """A line of a command's errors or warnings, as a message shows it."""
    return line if len(line) <= LINE_MAX else f"{line[:LINE_MAX]}…"


def done_bytes(log: Sequence[LogLine]) -> int:
    """The bytes of the dump that a command has written or read. Its script prints that number on stdout."""
    return max((int(line.text) for line in log if not line.stderr and line.text.isdecimal()), default=0)


def measurement(log: Sequence[LogLine]) -> Space | None:
    """The result in the log of a dump's helper job, or None if the log lacks it."""
    for line in log:
        if found := _MEASUREMENT.fullmatch(line.text):
            return Space(exists=True, is_empty=False, size_bytes=int(found["size"]), free_bytes=int(found["free"]))
    return None


def no_room(order: AppOrder, node: str, space: Space | None) -> JobFailure:
    """The failure of a dump whose helper job has found too little free space."""
    shortage = space_text(order.room_bytes, node, space.free_bytes if space else None)
    way = f"To go ahead, run `skep stack backup {order.stack} --yes`"
    return JobFailure(Cause.DISK_FULL, f"{MAY_FILL_DISK}: {shortage}. {way}")


def failure(order: AppOrder, node: str, end: Verdict, errors: Sequence[str] = ()) -> JobFailure:
    """Describe the end of a container that has not done its work. `errors` are its last lines, without passwords."""
    name = subject(order)
    code = end.exit_code
    said = " | ".join(map(shortened, errors))
    said = f": {said}" if said else ""
    if code == FULL_CODE or is_out_of_space(end.message + said):
        return JobFailure(Cause.DISK_FULL, f"{name} failed, because the disk of node {node} is full{said}")
    if (order.role, code) == (AppRole.DUMP, EMPTY_CODE):
        return JobFailure(
            Cause.OTHER, f"{name} wrote nothing to its standard output, and an empty dump is no backup{said}"
        )
    if (order.role, code) == (AppRole.LOAD, CUT_CODE):
        return JobFailure(Cause.OTHER, f"{name} did not run, because the dump is truncated or missing")
    if code is not None:
        return JobFailure(Cause.OTHER, f"{name} {end.message or 'exited with code 0'}{said}{_way_by_hand(order)}")
    if is_missing_volume(end.message):
        return JobFailure(Cause.NO_VOLUME, f"{name} failed, because its volume has vanished from node {node}")
    return JobFailure(_CAUSES[end.failure or RunFailure.INTERRUPTED], f"{name} failed: {end.message}")


def _way_by_hand(order: AppOrder) -> str:
    """The sentences that follow the errors of a failed load. Empty for any other job."""
    if order.role is not AppRole.LOAD:
        return ""
    way = ". To load the dump by hand, get its file with `skep stack download`"
    if recipe := KNOWN_RECIPES.get(order.recipe):
        return f"{way}. In the container of a new server, `{recipe.by_hand}` then shows each error, and loads the rest"
    return way


def stall(order: AppOrder, state: JobState, silent_s: float) -> JobFailure | None:
    """The failure of a container that has been in this state for too long, or None while it still has time."""
    limit_s = SILENCE_S.get(order.role, START_S) if state.has_started else START_S
    if silent_s < limit_s:
        return None
    if state.has_started:
        return JobFailure(Cause.OTHER, f"{subject(order)} has made no progress for {duration_text(limit_s)}")
    goal = "pass its health check and listen on the network" if order.role is AppRole.COPY else "start"
    why = f": {state.detail}" if state.detail else ""
    return JobFailure(Cause.NOT_STARTED, f"{subject(order)} did not {goal} within {duration_text(limit_s)}{why}")


def no_health_check(order: AppOrder) -> JobFailure:
    """The failure of a copy without a health check. Swarm calls it running as soon as its container has started."""
    why = "has no health check, so nothing tells when it is ready: add `healthcheck` to the service"
    return JobFailure(Cause.NOT_STARTED, f"{subject(order)} {why}")


def unclean_stop(order: AppOrder, part: JobPart | None) -> JobFailure | None:
    """The failure of a copy whose files cannot be trusted. None only if it was seen to exit with code 0 on its stop."""
    if part and part.end and part.end.failure is RunFailure.NODE_DOWN:
        return failure(order, part.node_name, part.end)
    code = part.task.exit_code if part and part.task else None
    if code == 0:
        return None
    why = "Swarm reports no exit code" if code is None else f"it exited with code {code}"
    advice = ". Check its stop_signal, stop_grace_period and memory limit" if code == KILLED_CODE else ""
    return JobFailure(Cause.OTHER, f"{subject(order)} did not stop cleanly, so its files are not used: {why}{advice}")


def failed_check(order: AppOrder, node: str, end: Verdict) -> JobFailure:
    """The failure of the job that checks whether a copy has left all its data in its volume."""
    faults = {
        EMPTY_CODE: "has left the volume of x-skep.dump_of empty. Mount that exactly where the image keeps its data",
        LINK_CODE: "keeps a part of its data in another mount, but a dump replaces only the volume of x-skep.dump_of",
    }
    fault = faults.get(end.exit_code or 0)
    return JobFailure(Cause.OTHER, f"{subject(order)} {fault}") if fault else failure(order, node, end)

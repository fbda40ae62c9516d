"""Recognises Swarm's error texts, for which its API has no codes. No other module knows their wording.

A task's error reaches skep in the task, and again in the label of an undone release. `docker/decode.py` turns the
errors of calls into types.
"""

import re

from skep.model.docker.engine import KILLED_CODE

# --- Tasks

_NO_IMAGE = re.compile(
    r"No such image|pull access denied|manifest (for|unknown)|error pulling image|failed to (resolve reference|pull)"
    r"|toomanyrequests|(^|: )(unauthorized|denied)\b|no basic auth credentials|error from registry"
    r"|no matching manifest|no match for platform|failed to (copy: httpReadSeeker|register layer|extract layer)"
    r"|(Get|Head) \"?https?://\S+/v2/|received unexpected HTTP status",
    re.IGNORECASE,
)
"""The errors of a failed pull. Engines before 29.7 report only the first; later ones pass on the cause."""

_PULL_LIMIT = re.compile(r"toomanyrequests|429 Too Many Requests|HTTP 429|pull rate limit", re.IGNORECASE)

_DENIED_PULL = re.compile(r"denied|unauthorized|forbidden|no basic auth|manifest unknown|not found", re.IGNORECASE)

_START_FAILED = "starting container failed"

_BUSY_SECRETS = re.compile(r"unable to remount dir as readonly: .*device or resource busy")

_NO_CONTAINER = "No such container"

_NODE_FAULTS = (_NO_CONTAINER, "node no longer meets constraints")

_EXIT = re.compile(r"non-zero exit \((-?\d+)\)")

_NO_PROGRAM = re.compile(
    r"^\S*sh: (line )?(\d+: )?\S+: (command )?not found$"
    r'|exec: "[^"]+": (executable file not found|stat \S+: no such file)'
)
"""The errors of shells and of runc. The exit code tells nothing, because most checks end with `|| exit 1`."""

STOPPED_CODE = 143
"""The exit code after SIGTERM."""

NODE_DIED_CODE = 255
"""The exit code of containers that died with their engine."""

START_ATTEMPTS = 3
"""How often a container is started if Docker fails by chance before its program runs. See `is_start_race`."""


def lacks_program(check_output: str) -> bool:
    """Whether the output of a health check says only that its program was not found."""
    return bool(_NO_PROGRAM.search(check_output))


def is_unhealthy(error: str) -> bool:
    """Whether Swarm ended the container because its health check failed."""
    return "dockerexec: unhealthy container" in error


def exit_code(error: str) -> int | None:
    """The exit code in a task's error, if it has one."""
    return int(found[1]) if (found := _EXIT.search(error)) else None


def is_own_exit(error: str) -> bool:
    """Whether the program ended by itself with an error. It was not killed, and its node did not restart."""
    return exit_code(error) not in (None, KILLED_CODE, STOPPED_CODE, NODE_DIED_CODE)


def is_killed(error: str) -> bool:
    """Whether the container was killed, and Swarm names no reason such as a failed health check."""
    return error.endswith(f"exit ({KILLED_CODE})")


def is_failed_pull(error: str) -> bool:
    """Whether the node could not get the image."""
    return bool(_NO_IMAGE.search(error)) and _START_FAILED not in error


def is_pull_limit(error: str) -> bool:
    """Whether the registry has refused a pull or a lookup because it has had too many."""
    return bool(_PULL_LIMIT.search(error))


def is_denied_pull(error: str) -> bool:
    """Whether the registry lacks the image of a failed pull, or hides it from these credentials."""
    return bool(_DENIED_PULL.search(error))


def hides_pull_error(error: str) -> bool:
    """Whether the error of a failed pull says only that the node lacks the image."""
    return "No such image" in error


def is_failed_start(error: str) -> bool:
    """Whether the container was created, but its program never ran."""
    return error.startswith(_START_FAILED)


def is_start_race(error: str) -> bool:
    """Whether the start failed by chance, as it now and then does with secrets or configs (moby#48783)."""
    return is_failed_start(error) and bool(_BUSY_SECRETS.search(error))


def is_out_of_space(error: str) -> bool:
    """Whether the node's disk has no block or inode left."""
    return "no space left on device" in error.lower()


MUST_EXIST = "skep-must-exist"
"""A volume's option that no driver knows. Docker rejects a task that would have to create the volume with it."""


def is_missing_volume(error: str) -> bool:
    """Whether the task's node lacks a volume that has the option MUST_EXIST."""
    return MUST_EXIST in error


def is_gone(error: str) -> bool:
    """Whether the task's node has come back without its container, as after a clean reboot."""
    return _NO_CONTAINER in error


def is_node_fault(error: str) -> bool:
    """Whether the task's node was restarted or drained."""
    return exit_code(error) == NODE_DIED_CODE or any(text in error for text in _NODE_FAULTS)


def is_unplaced(error: str) -> bool:
    """Whether the scheduler found no node."""
    return "no suitable node" in error


def blames_host_port(error: str) -> bool:
    """Whether a node was excluded because another task there has the same host-mode port."""
    return "host-mode port already in use" in error


def blames_constraints(error: str) -> bool:
    """Whether constraints excluded some of the nodes."""
    return "scheduling constraints not satisfied" in error


# --- Services

_CULPRIT = re.compile(r"termination of task (\w+)")


def failed_task(update_message: str) -> str:
    """The ID of the task that made Swarm pause or roll back an update, or ""."""
    return found[1] if (found := _CULPRIT.search(update_message)) else ""


# --- Managers

MANAGER_FAULTS = {
    "not a swarm manager": "is not a Swarm manager",
    "does not have a leader": "has no quorum: more than half of the Swarm's managers must be online",
    "needs to be unlocked": "is locked: run `docker swarm unlock` there",
}
"""The errors of an engine that cannot manage its Swarm now, and skep's words for each."""

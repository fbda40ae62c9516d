"""Explains a slow pull, and a failed one from the node's error and from the lookup of the image's tag.

A Swarm before Engine 29.7 says only `No such image`, whatever the registry has answered the node.
"""

from collections.abc import Iterable

from skep.model.docker.engine import WANTED_STATES, Task
from skep.model.docker.lookups import OLDER_COPY, LookupFailure, Unresolved
from skep.model.docker.swarm_errors import hides_pull_error, is_denied_pull, is_pull_limit
from skep.model.phrases import RAISE_PULL_LIMIT
from skep.model.plan import Cause

_HIDDEN = "Docker hides the registry's error, such as a pull limit: `docker pull` on the node shows it"

SLOW_S = 10.0
"""A pull is named after this time, which is before the earliest alert about a domain."""


def slow_pull(tasks: Iterable[Task], wall_s: float) -> str:
    """A message if a task has been waiting for its image for SLOW_S, or "".

    Swarm has one state for the pull and for the creation of the container, which is nearly always quick.
    """
    preparing = (task for task in tasks if task.state == "preparing" and task.desired_state in WANTED_STATES)
    is_slow = any(wall_s - max(task.since_s, task.created_s) >= SLOW_S for task in preparing)
    return "a node is still pulling its image, or creating its container" if is_slow else ""


def explain_pull(error: str, lookup: Unresolved | None) -> tuple[Cause | None, str]:
    """The cause of a failed pull, and a remark to follow its error. Without a cause, the image may be missing.

    `lookup` is the failed lookup of the image's tag, if any.
    """
    if is_pull_limit(error):
        return Cause.PULL_LIMIT, RAISE_PULL_LIMIT
    if not hides_pull_error(error):
        return None if is_denied_pull(error) else Cause.PULL_FAULT, ""
    if lookup is None:
        has_digest = "@" in error  # so the registry had the image at the lookup
        return (Cause.PULL_FAULT, _HIDDEN) if has_digest else (None, "")
    if lookup.failure is LookupFailure.MISSING:
        return None, ""
    remark = lookup.message.removesuffix(f"; {OLDER_COPY}")
    if is_pull_limit(remark):
        return Cause.PULL_LIMIT, remark
    return None if lookup.failure is LookupFailure.REFUSED else Cause.PULL_FAULT, remark

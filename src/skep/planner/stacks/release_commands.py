"""Decides whether the job of a `release` has reached its command.

The job keeps its image's entry point, which may load secrets, and passes the command as arguments. An entry point that
ignores them exits with code 0, or starts a second server. So the shell of a text command first prints `FIRST_LINE`, and
a job whose log lacks that line has failed. A log that may have lost its start proves nothing.
"""

import re
import shlex
from collections.abc import Callable, Sequence

from skep.model.docker.engine import Task
from skep.model.errors import shortened
from skep.model.logs.logs import SECOND_NS, LogLine
from skep.model.spec import WorkloadSpec
from skep.model.stack import RELEASE_SHELL, RELEASE_SUFFIX

ENTRY_POINT_S = 120.0
"""How long an entry point may work before it starts the command. Many wait for their database."""

EARLY_S = 5.0
"""A log whose oldest line is this close to its container's start has not been rotated."""

_SHOWN_MAX = 120

_SCRIPT_FLAG = re.compile(r"-[a-z]*c[a-z]*")


def has_text_command(spec: WorkloadSpec) -> bool:
    """Whether the workload has the form that the reader of stacks gives the job of a text command."""
    is_job = spec.stack is not None and spec.stack.service.endswith(RELEASE_SUFFIX) and spec.restart.policy == "none"
    return is_job and spec.args[:-1] == RELEASE_SHELL


def may_be_rotated(before: LogLine | None, now: LogLine | None, started_s: float) -> bool:
    """Whether a log may have lost its start, by its oldest line at the last read and now.

    The first read has no such past, and gives the time at which the container has started.
    """
    if started_s and now:
        return now.time_ns / SECOND_NS - started_s > EARLY_S
    return before is not None and not before.unfinished and before != now


def not_started(entry_point: Sequence[str], task: Task, hide: Callable[[str], str]) -> str:
    """The error of a job whose log lacks the line. `hide` removes secret values before the entry point is cut."""
    shown = shortened(hide(" ".join(map(_quoted, entry_point))), _SHOWN_MAX)
    if task.state == "running":
        end = f"had not started it after {ENTRY_POINT_S:g} s, so skep has stopped the job"
    elif task.state == "failed":
        end = f"failed before it ({task.error})"
    else:
        end = "exited without starting it"
    return f"the release command never ran: the entry point `{shown}` {end}. {_cure(entry_point)}"


def _quoted(word: str) -> str:
    """The word for a shell. One with quotes of its own stays, since quoting would disguise a secret in it."""
    return word if "'" in word else shlex.quote(word)


def _cure(entry_point: Sequence[str]) -> str:
    if _takes_one_script(entry_point):
        return 'It takes one script, so write a list with one item: `release: ["COMMAND"]`'
    return (
        'An entry point must end with `exec "$@"`: add that, or make it the CMD. '
        "A `release` that is a list goes to it unchecked"
    )


def _takes_one_script(entry_point: Sequence[str]) -> bool:
    """Whether it is a shell such as `sh -lc`, which runs only its first argument."""
    return len(entry_point) > 1 and entry_point[0].endswith("sh") and bool(_SCRIPT_FLAG.fullmatch(entry_point[-1]))

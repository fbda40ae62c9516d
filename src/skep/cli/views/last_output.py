"""The last output of a failed container or release, for `describe` and `--wait`."""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from http import HTTPStatus

from skep.cli.connection.api_requests import path_of
from skep.cli.connection.client import Client
from skep.cli.connection.event_stream import EventStream, LogMessage
from skep.cli.responses import OutputLine
from skep.cli.terminal.errors import CommandError, ServerRefusalError
from skep.cli.terminal.output import INDENT, cut, moment, plain, without_controls
from skep.cli.terminal.values import parse_time_ns
from skep.model import suggest

LAST_LINES = 10
SEARCHED_LINES = 200
"""The lines in which the start of a stack trace is sought."""
LAST_LINE_WIDTH = 500
LAST_LINES_TIMEOUT_S = 3.0
"""The time for reading the output. It only adds to a report, so an unreachable node must not hold that up."""


def last_output(client: Client, workload: str, stack: str, since_s: float = 0.0, *, advises: bool = True) -> list[str]:
    """A paragraph with the last lines of the container that failed last.

    With the Unix time `since_s` of a release, earlier lines are left out. If that leaves none, the release's containers
    take its place, since they may answer with errors and run on. Empty without lines, or if the workload is gone.
    If it `advises`, it ends with the command for all of the output. `stack` is empty if the workload has none.
    """
    try:
        failed = _lines(client, workload, "failed", since_s)
        lines = failed or (_lines(client, workload, "released", since_s) if since_s else [])
    except CommandError as error:
        is_gone = isinstance(error, ServerRefusalError) and error.status == HTTPStatus.NOT_FOUND
        return [] if is_gone else ["", f"The last output of {workload} could not be read: {plain(str(error))}"]
    if not lines:
        return []
    last = lines[-1]
    texts = [without_controls(line["text"]).expandtabs() for line in lines if line["id"] == last["id"]]
    replica, node, id = map(plain, (last["replica"], last["node"], last["id"]))
    written = moment(parse_time_ns(last["time"]) // 10**9)
    command = suggest.logs(workload, stack) if stack else suggest.logs(f"{workload}.{id}")
    return [
        "",
        f"Last output of {'the failed container of ' if failed else ''}{replica} on {node} ({written}):",
        *(INDENT + cut(text, LAST_LINE_WIDTH) for text in _ending(texts)),
        *([f"To see all of it, run `{command}`."] if id and advises else []),
    ]


def _lines(client: Client, workload: str, selection: str, since_s: float) -> list[OutputLine]:
    path = f"{path_of('workload', workload)}/logs?{selection}=true&tail={SEARCHED_LINES}&since={int(since_s)}"
    events = EventStream[LogMessage](client, path, LAST_LINES_TIMEOUT_S)
    return [line for event in events if event.kind == "lines" for line in event.data]


def _ending(texts: Sequence[str]) -> list[str]:
    """The last lines. If they begin inside an indented block, the line that heads this block comes first.

    Node and Java print the error above its stack frames, which would otherwise be all that is shown.
    """
    earlier = texts[:-LAST_LINES]
    last = texts[-LAST_LINES:]
    headings = [index for index, text in enumerate(earlier) if _is_at_margin(text)]
    if not headings or not last[0].startswith(" "):
        return list(last)
    heading, *skipped = earlier[headings[-1] :]
    return [heading, *(skipped if len(skipped) < 2 else [f"[{len(skipped)} lines left out]"]), *last]


def _is_at_margin(text: str) -> bool:
    return bool(text) and not text.startswith(" ")


def last_outputs(
    client: Client,
    workloads: Mapping[str, str],
    since_s: Callable[[str], float] = lambda _: 0.0,
    *,
    advises: bool = True,
) -> Iterator[str]:
    """The `last_output` of each workload. When the time is up, names the command for the remaining ones.

    `workloads` has the stack of each, by its name.
    """
    deadline_s = time.monotonic() + LAST_LINES_TIMEOUT_S
    for workload, stack in workloads.items():
        if time.monotonic() < deadline_s:
            yield from last_output(client, workload, stack, since_s(workload), advises=advises)
        else:
            yield f"For the output of {workload}, run `{suggest.logs(workload, stack)}`."

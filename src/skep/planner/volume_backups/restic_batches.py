"""The script of a *batch*, a job that carries out several orders, and the reader of its log.

Each job costs a service, a container and their removal. So a node gets one job for all its volumes, and for all steps
that need no decision of the leader between them. The orders of one *stage* run side by side, as far as the node's
memory allows. The next stage begins when they have succeeded. For example, stage 0 saves five volumes, and stage 1
reads their snapshots back.

Each order runs the script of an ordinary job, and has its own lines and exit code in the batch's log:

    3 {"message_type":"status","bytes_done":1024}       a line of order 3, on stdout or stderr
    3=0 {"message_type":"summary","snapshot_id":"…"}    its exit code, and its last line of stdout

`restic_output.py` therefore judges it as if it had run alone.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby

from skep.model.logs.logs import LogLine
from skep.model.restic.restic import BatchPlace

INCOMPLETE_CODE = 3
"""restic's exit code for a snapshot that lacks files. If they were only deleted meanwhile, the snapshot is good."""

REPEAT_S = 10
"""The time between two repetitions of the results. Each order reports once a second, and 40 such lines are read."""

SLOT_KIB = 256 * 1024
"""The available memory that a batch asks for each order that it runs at a time. restic's need grows with its index."""

SLOTS_MIN = 2
"""The orders that run at a time on any node, so that one large volume does not hold up all others."""

SLOTS_MAX = 8
"""The most orders that run at a time. The variable SKEP_SLOTS may allow fewer, even fewer than SLOTS_MIN."""

_STATE = "/dev/shm/batch"  # in memory, since the disk may be full

BATCH_SCRIPT = rf"""
script=$1; shift
mkdir {_STATE} && touch {_STATE}/results && mkfifo {_STATE}/slots || exit
exec 3<>{_STATE}/slots
free_kib=$(sed -n 's/^MemAvailable: *\([0-9]*\).*/\1/p' /proc/meminfo)
for slot in $(seq "${{SKEP_SLOTS:-{SLOTS_MAX}}}"); do
    if [ "$slot" -le {SLOTS_MIN} ] || [ $((slot * {SLOT_KIB})) -le "${{free_kib:-0}}" ]; then echo >&3; fi
done
label() {{
    while IFS= read -r line || [ -n "$line" ]; do printf '%s %s\n' "$number" "$line"; last=$line; done
    printf %s "$last" >"$1"
}}
show_results() {{
    while IFS= read -r line; do printf '%s\n' "$line"; done <{_STATE}/results
}}
saved() {{ sed -n "s/.*\"$2\":\"*\([0-9a-f]*\).*/\1/p" "{_STATE}/$1.last"; }}
run() {{
    trap 'echo >&3' EXIT
    number=$1 files={_STATE}/$1 is_own=yes; shift
    while [ "$1" != -- ]; do export "${{1?}}"; shift; done; shift
    for word; do
        shift
        case $is_own/$word in
        /* | yes/and | yes/then) is_own=;;
        yes/@*)
            snapshot=$(saved "${{word#@}}" snapshot_id) bytes=$(saved "${{word#@}}" total_bytes_processed)
            export SKEP_BYTES="$bytes"
            set -- "$@" "${{snapshot:-none}}";;
        *) set -- "$@" "$word";;
        esac
    done
    mkfifo "$files.out" "$files.err" || exit
    label "$files.last" <"$files.out" &
    label /dev/null <"$files.err" >&2 &
    sh -c "$script" restic "$@" >"$files.out" 2>"$files.err" &
    trap 'kill $!; wait $!; exit 130' TERM
    wait $!; code=$?
    wait
    rm -rf "${{SKEP_ROOT:?}}/tmp"
    printf '%s=%s %s\n' "$number" $code "$(cat "$files.last")" | tee -a {_STATE}/results
    exit $code
}}
await_stage() {{
    for pid in $running; do
        wait "$pid"; code=$?
        case $worst/$code in */0) ;; 0/* | {INCOMPLETE_CODE}/*) worst=$code;; esac
    done
    running=
    show_results
}}
running='' worst=0
trap '' HUP
trap 'for pid in $running; do kill "$pid" 2>/dev/null; done; await_stage; exit 130' TERM INT
while sleep {REPEAT_S}; do show_results; done &
while [ $# != 0 ] && {{ [ "$worst" = 0 ] || [ "$worst" = {INCOMPLETE_CODE} ]; }}; do
    read -r _ <&3
    run "$@" &
    running="$running $!"
    until [ "$1" = and ] || [ "$1" = "then" ]; do shift; done
    [ "$1" = and ] || await_stage
    shift
done
exit "$worst"
"""
"""The entrypoint of a batch, for busybox's shell. It takes the script of a single job, and then `batch_arguments`.

It exits with 0 only if every order has done so, because a full disk can cost it its log. It repeats the results,
so that the end of the log has them while another volume takes hours. It ignores SIGHUP, with which
`restic unlock` probes the process ID of an old lock.

Each line in the pipe `slots` is the right to run one order. The order writes it back when it ends.
"""

_RESULT = re.compile(r"(?P<number>\d+)=(?P<code>\d+) ?(?P<line>.*)")


@dataclass(frozen=True, slots=True)
class BatchEntry:
    """One order as the batch runs it: with its own variables, and the arguments of a single job."""

    place: BatchPlace
    variables: Mapping[str, str]
    arguments: Sequence[str]


def batch_arguments(entries: Iterable[BatchEntry]) -> list[str]:
    """The arguments of BATCH_SCRIPT. Each entry ends with `and`, or with `then` if it is the last of its stage.

    No user's text can pass for these words, since it occurs only within paths and options.
    """
    words: list[str] = []
    for _, stage in groupby(entries, lambda entry: entry.place.stage):
        for entry in stage:
            words += (str(entry.place.number), *map("=".join, entry.variables.items()), "--", *entry.arguments, "and")
        words[-1] = "then"
    return words


def snapshot_saved_by(place: BatchPlace) -> str:
    """The word that stands for the ID of the snapshot which an earlier order of the batch will save."""
    return f"@{place.number}"


def exit_code(place: BatchPlace, log: Sequence[LogLine]) -> int | None:
    """The exit code of one order, or None if the batch's log does not show its end."""
    result = _result(place, log)
    return int(result["code"]) if result else None


def own_lines(place: BatchPlace, log: Sequence[LogLine]) -> list[LogLine]:
    """The log that one order would have written alone, as far as these lines of the batch's log have it."""
    prefix = f"{place.number} "
    lines = [line._replace(text=line.text.removeprefix(prefix)) for line in log if line.text.startswith(prefix)]
    if result := _result(place, log):
        return [*(line for line in lines if line.stderr), LogLine(0, stderr=False, text=result["line"])]
    return lines


def _result(place: BatchPlace, log: Sequence[LogLine]) -> re.Match[str] | None:
    """The line with an order's result. The first counts, since the batch's end may cut a repetition short."""
    results = filter(None, (_RESULT.fullmatch(line.text) for line in log if not line.stderr))
    return next((result for result in results if int(result["number"]) == place.number), None)

"""Finds files in the anonymous volumes of containers: the job that looks, the parser of its log, and the finding."""

import json
import re
from collections.abc import Collection, Sequence

from skep.model.doctor import AnonymousMount, Check, CheckResult, Finding, Obstacle
from skep.model.engine import Node
from skep.model.json import JsonObject
from skep.model.logs import LogLine
from skep.planner.doctor.output import absence
from skep.planner.doctor.requests import FIND_DATA, Target, host_job
from skep.planner.volumes.real_mounts import MountReport

ENTRYPOINT_S = 10
"""The time after a container's start in which its entrypoint may `chown` the image's files.

A later change of an inode counts as a write, since `tar` writes old times.
"""

MOUNTS_SCRIPT = rf"""
{FIND_DATA}
is_written() {{
    find "$1" -type f -newer "$2" | grep -q . && return
    find "$1" -type f -exec stat -c '%Y %Z' {{}} + | awk -v start="$(stat -c %Y "$2")" '
        $1 >= start || $2 > start + {ENTRYPOINT_S} {{ found = 1 }} END {{ exit !found }}'
}}
[ -n "$data" ] && cd "$data" && for id in "$@"; do
    [ -e "containers/$id/hostname" ] && mounts=$(grep -o '"MountPoints":.*' "containers/$id/config.v2.json") || continue
    echo "container $id"
    printf '%s\n' "$mounts" | grep -oE '"Destination":"([^"\\]|\\.)*"(,"RW":[a-z]+,"Name":"[^"]*")?' |
    while read -r mount; do
        case $mount in *'"Name":"'*) ;; *) echo "unread $id"; continue ;; esac
        name=${{mount##*'"Name":"'}} path=${{mount#*:}}
        name=${{name%?}} path=${{path%,'"RW":'*}} state=unused
        echo "$name" | grep -qxE '[0-9a-f]{{64}}' || continue
        [ -d "volumes/$name/_data" ] || echo "unread $id"
        is_written "volumes/$name/_data" "containers/$id/hostname" && state=written
        printf 'mount %s %s %s %s\n' "$id" "$name" $state "$path"
    done
done 2>/dev/null
echo end
"""
"""Prints each anonymous volume of the containers, and whether it has been written to.

The arguments are IDs of containers. Docker writes `hostname` just before a container starts, and the files that it
has copied from the image keep their times. `config.v2.json` also has the variables, which must not reach the log.
"""

_MOUNT = re.compile(r'mount (\w+) (\w+) (written|unused) ("(?:[^"\\]|\\["\\/bfnrt]|\\u[0-9a-f]{4})*")')


def mounts_job(containers: Collection[str], target: Target) -> JsonObject:
    """The job that runs MOUNTS_SCRIPT. Each node reports on those of the containers that it has."""
    return host_job(target, MOUNTS_SCRIPT, sorted(containers))


def anonymous_mounts(log: Sequence[LogLine]) -> dict[str, list[AnonymousMount]] | None:
    """Parse the job's log into the mounts of each container that was read, by ID. None until it is complete."""
    lines = [line.text for line in log if not (line.stderr or line.unfinished)]
    if "end" not in lines:
        return None
    ids = (line.removeprefix("container ") for line in lines if line.startswith("container "))
    found: dict[str, list[AnonymousMount]] = {id: [] for id in ids}
    for id, volume, state, path in (match.groups() for match in map(_MOUNT.fullmatch, lines) if match):
        found.setdefault(id, []).append(AnonymousMount(volume, json.loads(path, strict=False), state == "written"))
    return {
        id: mounts
        for id, mounts in found.items()
        if f"unread {id}" not in lines or any(mount.is_written for mount in mounts)
    }


def mount_finding(node: Node, report: MountReport) -> Finding:
    """The finding about the files in a node's anonymous volumes.

    The files of a service with a named volume fail the check. Those of other services are only named.
    """
    report = report.on([node.id])
    found = {files.cause: files for files in report.files}
    remedies = [files.remedy for files in found.values() if files.container.has_data]
    unseen = (report.unseen.get(container.id) for container in report.containers)
    result = CheckResult.OK
    detail = "no service has files in an anonymous volume"
    advice = ""
    if found:
        result = CheckResult.FAILED if remedies else CheckResult.WARNING
        detail = "; ".join(found)
        advice = "; ".join(remedies) or "to keep such files, mount a named volume there"
    elif why := absence(node) or next(filter(None, unseen), None):
        result = CheckResult.NOT_CHECKED if why.obstacle is Obstacle.ABSENT else CheckResult.UNKNOWN
        detail = why.message
    return Finding(Check.MOUNTS, result, detail, advice, node.name, node.id)

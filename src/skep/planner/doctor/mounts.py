"""Finds files in containers' anonymous volumes, and databases in their layers: the job, its parser, and the finding."""

import json
import posixpath
import re
from collections import defaultdict
from collections.abc import Collection, Sequence

from skep.model.doctor import AnonymousMount, Check, CheckResult, ContainerFiles, DatabaseFile, Finding, Obstacle
from skep.model.engine import Node
from skep.model.json import JsonObject
from skep.model.logs import LogLine
from skep.planner.doctor.output import absence
from skep.planner.doctor.requests import FIND_DATA, Target, host_job
from skep.planner.volumes.real_mounts import MountReport, UnsavedDatabases
from skep.planner.volumes.unsaved_databases import CONTROL_FILES, COPY_MARK, SQLITE_ENDINGS

ENTRYPOINT_S = 10
"""The time after a container's start in which its entrypoint may `chown` the image's files.

A later change of an inode counts as a write, since `tar` writes old times.
"""

_SQLITE_NAMES = " -o ".join(f"-name '*{ending}'" for ending in SQLITE_ENDINGS)
_CONTROL_PATHS = " -o ".join(f"-path '*/{path}'" for path in CONTROL_FILES)

_FIND_DATABASES = rf"""
is_sqlite() {{
    [ -f "$1" ] && [ ! -L "$1" ] && [ "$(head -c 15 "$1")" = 'SQLite format 3' ]
}}
has_image_files() {{
    find "$1" -xdev ! -type d ! -newer "$before" ! \( {_SQLITE_NAMES} -o -name '.*keep' -o -name .gitignore \) |
        grep -q .
}}
find_databases() {{
    (cd "$2" && find . -xdev -type f -size +0 \( {_SQLITE_NAMES} -o -name '*-wal' -o {_CONTROL_PATHS} \)) |
    while IFS= read -r file; do
        is_written "$2/$file" "$start" || continue
        file=${{file#./}}
        case ${{file%-wal}} in
            {"|".join(f"*{ending}" for ending in SQLITE_ENDINGS)}) is_sqlite "$2/${{file%-wal}}" || continue ;;
            *) [ "${{file%-wal}}" = "$file" ] || continue ;;
        esac
        folder=$3 rest=$file depth=0 own=-
        while [ ! -e "$folder/Local State" ] || continue 2; do
            [ $own = - ] && ! has_image_files "$folder" && own=$depth
            case $rest in */*) ;; *) break ;; esac
            folder=$folder/${{rest%%/*}} rest=${{rest#*/}} depth=$((depth + 1))
        done
        printf 'database %s %s %s %s\n' "$id" "$1" $own "${{file%-wal}}"
    done
}}
"""
"""`find_databases PLACE WRITTEN WHOLE` prints the files of databases in the folder WRITTEN.

WHOLE is the same tree with the files of the image. A line has the depth of the outermost folder around the file that
has none of those, or `-`. A profile of Chromium is skipped, and has a file `Local State`.
"""

_FIND_LAYER = r"""
find_layer() {
    own=$(cat image/*/layerdb/mounts/"$id"/mount-id)
    if [ -n "$own" ]; then
        for layer in */"$own"/diff btrfs/subvolumes/"$own" zfs/graph/"$own" vfs/dir/"$own"; do
            case $layer in */diff) whole=${layer%diff}merged ;; *) whole=$layer ;; esac
            [ -d "$layer" ] && return
        done
        return 1
    fi
    mount=$(awk -v end="/$id\$" '$5 ~ end && /upperdir=/ { print; exit }' /proc/self/mountinfo)
    whole=$(printf %b "$(printf '%s\n' "$mount" | cut -d ' ' -f 5)")
    layer=${mount#*upperdir=}
    layer=/host$(printf %b "${layer%%,*}")
    [ -d "$layer" ] || layer=$whole
    [ -d "$whole" ]
}
"""
"""Sets `layer` to the files that the container has written, and `whole` to its entire tree.

The classic image store names the folders. With containerd's, only the list of mounts does, and a link on the host
may lead out of /host. Searching the entire tree gives the same result, but takes longer. The Engine's own list of
changes would take seconds, and stall health checks.
"""

MOUNTS_SCRIPT = rf"""
{FIND_DATA}
is_written() {{
    find "$1" -type f -newer "$2" | grep -q . && return
    find "$1" -type f -exec stat -c '%Y %Z' {{}} + | awk -v start="$(stat -c %Y "$2")" '
        $1 >= start || $2 > start + {ENTRYPOINT_S} {{ found = 1 }} END {{ exit !found }}'
}}
{_FIND_DATABASES}
{_FIND_LAYER}
find_copies() {{
    for mark in volumes/*/_data/{COPY_MARK}"$(printf %.12s "$id")"; do
        [ -f "$mark" ] || continue
        grep -q '"Paused":true' "containers/$id/config.v2.json" || continue
        copy=${{mark#volumes/}}
        find "$1" -xdev -type f -newer "$mark" | grep -q . && age=outdated || age=current
        echo "copy $id ${{copy%%/*}} $age"
    done
}}
before=$(mktemp)
[ -n "$data" ] && cd "$data" && for id in "$@"; do
    start=containers/$id/hostname
    [ -e "$start" ] && mounts=$(grep -o '"MountPoints":.*' "containers/$id/config.v2.json") || continue
    echo "container $id"
    touch -d "@$(($(stat -c %Y "$start") - 1))" "$before"
    printf '%s\n' "$mounts" | grep -oE '"Destination":"([^"\\]|\\.)*"(,"RW":[a-z]+,"Name":"[^"]*")?' |
    while read -r mount; do
        case $mount in *'"Name":"'*) ;; *) echo "unread $id"; continue ;; esac
        name=${{mount##*'"Name":"'}} path=${{mount#*:}}
        name=${{name%?}} path=${{path%,'"RW":'*}} state=unused
        echo "$name" | grep -qxE '[0-9a-f]{{64}}' || continue
        files=volumes/$name/_data
        [ -d "$files" ] || echo "unread $id"
        is_written "$files" "$start" && state=written
        printf 'mount %s %s %s %s\n' "$id" "$name" $state "$path"
        [ $state = written ] && find_databases "$name" "$files" "$files" && find_copies "$files"
    done
    find_layer || continue
    find_databases layer "$layer" "$whole"
    find_copies "$layer"
    echo "layer $id"
done 2>/dev/null
rm -f "$before"
echo end
"""
"""Prints each anonymous volume of the containers, whether it has been written to, their databases, and their copies.

The arguments are IDs of containers. Docker writes `hostname` just before a container starts, and the files that it
has copied from the image keep their times. `config.v2.json` also has the variables, which must not reach the log.
"""

_DATABASE = re.compile(r"database (\w+) (-|\d+) (.+)")
_COPY = re.compile(r"copy (\S+) (current|outdated)")
_MOUNT = re.compile(r'mount (\w+) (written|unused) ("(?:[^"\\]|\\["\\/bfnrt]|\\u[0-9a-f]{4})*")')


def mounts_job(containers: Collection[str], target: Target) -> JsonObject:
    """The job that runs MOUNTS_SCRIPT. Each node reports on those of the containers that it has."""
    return host_job(target, MOUNTS_SCRIPT, sorted(containers))


def container_files(log: Sequence[LogLine]) -> dict[str, ContainerFiles] | None:
    """Parse the job's log into the files of each container that was read, by ID. None until it is complete."""
    lines = [line.text for line in log if not (line.stderr or line.unfinished)]
    if "end" not in lines:
        return None
    by_container = defaultdict(list)
    for line in lines:
        kind, _, rest = line.partition(" ")
        id, _, details = rest.partition(" ")
        by_container[id].append(f"{kind} {details}".removesuffix(" "))
    found = {id: _files_of(own) for id, own in by_container.items() if "container" in own}
    return {
        id: files
        for id, files in found.items()
        if "unread" not in by_container[id] or files.databases or any(mount.is_written for mount in files.mounts)
    }


def _files_of(lines: Sequence[str]) -> ContainerFiles:
    """Parse the lines about one container, which lack its ID."""
    mounts = tuple(
        AnonymousMount(volume, json.loads(path, strict=False), state == "written")
        for volume, state, path in _matches(_MOUNT, lines)
    )
    roots = {"layer": "/"} | {mount.volume: mount.path for mount in mounts}
    databases = (_database(roots[place], *rest) for place, *rest in _matches(_DATABASE, lines) if place in roots)
    copies = _matches(_COPY, lines)
    current = {volume for volume, _ in copies} - {volume for volume, age in copies if age == "outdated"}
    return ContainerFiles(mounts, tuple(dict.fromkeys(databases)), "layer" in lines, frozenset(current))


def _matches(pattern: re.Pattern[str], lines: Sequence[str]) -> list[tuple[str, ...]]:
    return [match.groups() for match in map(pattern.fullmatch, lines) if match]


def _database(root: str, depth: str, path: str) -> DatabaseFile:
    own_folder = "" if depth == "-" else posixpath.join(root, *path.split("/")[: int(depth)])
    return DatabaseFile(posixpath.join(root, path), root, own_folder)


def mount_finding(node: Node, report: MountReport) -> Finding:
    """The finding about the files in a node's anonymous volumes, and about its databases outside volumes.

    Guarded files fail the check. The others are only named, since a site that has passed so far must keep passing.
    """
    report = report.on([node.id])
    found = {files.cause: files for files in report.files}
    remedies = [files.remedy for files in found.values() if files.is_guarded or isinstance(files, UnsavedDatabases)]
    unseen = (report.unseen.get(container.id) for container in report.containers)
    result = CheckResult.OK
    detail = "no service has files in an anonymous volume"
    advice = ""
    if found:
        result = CheckResult.FAILED if any(files.is_guarded for files in report.files) else CheckResult.WARNING
        detail = "; ".join(found)
        advice = "; ".join(remedies) or "to keep such files, mount a named volume there"
    elif why := absence(node) or next(filter(None, unseen), None):
        result = CheckResult.NOT_CHECKED if why.obstacle is Obstacle.ABSENT else CheckResult.UNKNOWN
        detail = why.message
    return Finding(Check.MOUNTS, result, detail, advice, node.name, node.id)

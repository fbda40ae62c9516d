"""Searches containers' layers and anonymous volumes for data: the script, its parser, and the finding."""

import json
import posixpath
import re
from collections import defaultdict
from collections.abc import Collection, Sequence

from skep.model.docker.engine import Node
from skep.model.doctor.doctor import (
    AnonymousMount,
    Check,
    CheckResult,
    ContainerFiles,
    DatabaseFile,
    Finding,
    Obstacle,
    UploadFolder,
)
from skep.model.json import JsonObject
from skep.model.logs.logs import LogLine
from skep.planner.doctor.output import absence
from skep.planner.doctor.requests import FIND_DATA, HOST_MOUNT, Target, host_job
from skep.planner.unsaved import texts
from skep.planner.unsaved.data_folders import (
    BROWSER_PROFILE,
    CODE,
    CONTROL_FILES,
    ENTRYPOINT_S,
    NO_STORAGE,
    NO_UPLOADS,
    SQLITE_ENDINGS,
    STORAGE,
    UPLOADS,
)
from skep.planner.unsaved.reports import MountReport

_SQLITE_NAMES = " -o ".join(f"-name '*{ending}'" for ending in SQLITE_ENDINGS)
_DATABASE_NAMES = " -o ".join((_SQLITE_NAMES, "-name '*-wal'", *(f"-path '*/{path}'" for path in CONTROL_FILES)))

_FIND_DATABASES = rf"""
is_sqlite() {{
    [ -f "$1" ] && [ ! -L "$1" ] && [ "$(head -c 15 "$1")" = 'SQLite format 3' ]
}}
has_image_files() {{
    find "$1" -xdev ! -type d ! -newer "$before" ! \( {_SQLITE_NAMES} -o -name '.*keep' -o -name .gitignore \) |
        grep -q .
}}
find_databases() {{
    (cd "$2" && find . -xdev -type f -size +0 -newer "$before" \( {_DATABASE_NAMES} \)) |
    while IFS= read -r file; do
        file=${{file#./}}
        case ${{file%-wal}} in
            {"|".join(f"*{ending}" for ending in SQLITE_ENDINGS)}) is_sqlite "$3/${{file%-wal}}" || continue ;;
            *) [ "${{file%-wal}}" = "$file" ] || continue ;;
        esac
        folder=$3 rest=$file depth=0 own=-
        while [ ! -e "$folder/{BROWSER_PROFILE}" ] || continue 2; do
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
has none of those, or `-`. A profile of Chromium is skipped.
"""

_FIND_UPLOADS = rf"""
has_code() {{
    find "$1" -maxdepth 1 -type f ! -newer "$before" ! -name index.php | grep -qE '{CODE}'
}}
came_with_code() {{
    find "$1$2" -type f -newer "$started" | grep -q . && return 1
    around=$2
    until find "$1$around" -maxdepth 1 -type f -newer "$before" | grep -qE '{CODE}'; do
        [ -n "$around" ] || return 1
        around=${{around%/*}}
    done
}}
list_uploads() {{
    (cd "$1" && find . -xdev -type f -size +0 -newer "$before") | root=$2 depth=$3 awk '
        BEGIN {{ root = ENVIRON["root"]; depth = ENVIRON["depth"] }}
        {{ path = root substr($0, 2) }}
        {{ place = (path ~ "{UPLOADS}" || path ~ "{NO_STORAGE}") ? "{UPLOADS}" : "{STORAGE}" }}
        match(path, place depth) && tolower(path) !~ "{NO_UPLOADS}" {{
            folder = substr(path, length(root) + 1, RSTART + RLENGTH - length(root) - 2)
            if (!seen[folder]++) print folder
        }}'
}}
find_uploads() {{
    list_uploads "$2" "$4" '' | while IFS= read -r folder; do
        came_with_code "$2" "$folder" && continue
        if ! has_code "$3$folder"; then printf '%s\n' "$folder"; continue; fi
        list_uploads "$2" "$4" '[^/]+/' | while IFS= read -r inner; do
            case $inner in "$folder"/*) has_code "$3$inner" || printf '%s\n' "$inner" ;; esac
        done
    done | while IFS= read -r folder; do printf 'uploads %s %s .%s\n' "$id" "$1" "$folder"; done
}}
"""
"""`find_uploads PLACE WRITTEN WHOLE ROOT` prints the folders with uploads. ROOT is the path of a volume, or empty."""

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
    layer=$host$(printf %b "${layer%%,*}")
    [ -d "$layer" ] || layer=$whole
    [ -d "$whole" ]
}
"""
"""Sets `layer` to the files that the container has written, and `whole` to its entire tree.

The classic image store names the folders. With containerd's, only the list of mounts does, and a link on the host
may lead out of `$host`. Searching the entire tree gives the same result, but takes longer. The Engine's own list of
changes would take seconds, and stall health checks.
"""

_SEARCH = rf"""
is_written() {{
    find "$1" -type f ! -name '.*_history' -newer "$2" | grep -q . && return
    find "$1" -type f ! -name '.*_history' -exec stat -c '%Y %Z' {{}} + | awk -v start="$(stat -c %Y "$2")" '
        $1 >= start || $2 > start + {ENTRYPOINT_S} {{ found = 1 }} END {{ exit !found }}'
}}
{_FIND_DATABASES}
{_FIND_UPLOADS}
{_FIND_LAYER}
before=$(mktemp) started=$(mktemp)
[ -n "$data" ] && cd "$data" && for id in "$@"; do
    start=containers/$id/hostname
    [ -e "$start" ] && mounts=$(grep -o '"MountPoints":.*' "containers/$id/config.v2.json") || continue
    touch -d "@$(($(stat -c %Y "$start") - 1))" "$before"
    touch -d "@$(($(stat -c %Y "$start") + {ENTRYPOINT_S}))" "$started"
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
        [ $state = written ] || continue
        find_databases "$name" "$files" "$files"
        path=${{path#?}}
        find_uploads "$name" "$files" "$files" "${{path%?}}"
    done
    find_layer || continue
    is_mounted || continue
    find_databases layer "$layer" "$whole"
    find_uploads layer "$layer" "$whole" ''
    echo "layer $id"
done 2>/dev/null
rm -f "$before" "$started"
echo end
"""
"""Prints each anonymous volume of the containers, whether it has been written to, their databases, and their uploads.

The arguments are IDs of containers. Docker writes `hostname` just before a container starts, and the files that it
has copied from the image keep their times. `config.v2.json` also has the variables, which must not reach the log.
"""

MOUNTS_SCRIPT = f"""{FIND_DATA}host=/host
is_mounted() {{ true; }}
{_SEARCH}"""
"""The search in a container that has the host's files below /host."""

HOST_SCRIPT = f"""
export LC_ALL=C
data=$1 host=
shift
is_mounted() {{ [ -e "$whole/.dockerenv" ]; }}
{_SEARCH}"""
"""The search on the host itself. Its first argument is Docker's data directory.

An Engine with a mount namespace of its own hides the trees of its containers, so those get no result.
"""

_DATABASE = re.compile(r"database (\w+) (-|\d+) (.+)")
_UPLOADS = re.compile(r"uploads (\w+) \.(.*)")
_MOUNT = re.compile(r'mount (\w+) (written|unused) ("(?:[^"\\]|\\["\\/bfnrt]|\\u[0-9a-f]{4})*")')


def mounts_job(containers: Collection[str], target: Target) -> JsonObject:
    """The job that runs MOUNTS_SCRIPT. Each node reports on those of the containers that it has."""
    return host_job(target, MOUNTS_SCRIPT, sorted(containers))


def mounts_container(containers: Collection[str], image: str) -> JsonObject:
    """The plain container that runs MOUNTS_SCRIPT. It starts several times faster than a job."""
    host: JsonObject = {"NetworkMode": "none", "Mounts": [HOST_MOUNT], "LogConfig": {"Type": "json-file"}}
    return {
        "Image": image,
        "User": "0:0",
        "Entrypoint": ["sh", "-c", MOUNTS_SCRIPT, "doctor"],
        "Cmd": sorted(containers),
        "Healthcheck": {"Test": ["NONE"]},
        "HostConfig": host,
    }


def container_files(log: Sequence[LogLine]) -> dict[str, ContainerFiles] | None:
    """The files of each container that the script has read whole, by ID. None until it is complete."""
    lines = [line.text for line in log if not (line.stderr or line.unfinished)]
    if "end" not in lines:
        return None
    by_container = defaultdict(list)
    for line in lines:
        kind, _, rest = line.partition(" ")
        id, _, details = rest.partition(" ")
        by_container[id].append(f"{kind} {details}".removesuffix(" "))
    return {id: _files_of(own) for id, own in by_container.items() if "layer" in own and "unread" not in own}


def _files_of(lines: Sequence[str]) -> ContainerFiles:
    """Parse the lines about one container, which lack its ID."""
    mounts = tuple(
        AnonymousMount(volume, json.loads(path, strict=False), state == "written")
        for volume, state, path in _matches(_MOUNT, lines)
    )
    roots = {"layer": "/"} | {mount.volume: mount.path for mount in mounts}
    databases = (_database(roots[place], *rest) for place, *rest in _matches(_DATABASE, lines) if place in roots)
    uploads = (
        UploadFolder(roots[place].rstrip("/") + folder, roots[place])
        for place, folder in _matches(_UPLOADS, lines)
        if place in roots
    )
    return ContainerFiles(mounts, tuple(dict.fromkeys(databases)), tuple(uploads))


def _matches(pattern: re.Pattern[str], lines: Sequence[str]) -> list[tuple[str, ...]]:
    return [match.groups() for match in map(pattern.fullmatch, lines) if match]


def _database(root: str, depth: str, path: str) -> DatabaseFile:
    own_folder = "" if depth == "-" else posixpath.join(root, *path.split("/")[: int(depth)])
    return DatabaseFile(posixpath.join(root, path), root, own_folder)


def mount_finding(node: Node, report: MountReport) -> Finding:
    """The finding about a node's files outside named volumes. Data fails the check, and a cache is only named."""
    report = report.of(node_id=node.id)
    result = CheckResult.OK
    detail = "no service has data outside its named volumes"
    advice = ""
    if report.finds or report.caches:
        result = CheckResult.FAILED if report.finds else CheckResult.WARNING
        detail = "; ".join(dict.fromkeys((*map(texts.cause, report.finds), *(cache.cause for cache in report.caches))))
        advice = (
            ". ".join(dict.fromkeys(map(texts.remedy, report.finds)))
            or "To keep such files, mount a named volume there"
        )
        advice = advice[0].lower() + advice[1:]
    elif why := absence(node) or next((unseen.why for unseen in report.unseen), None):
        result = CheckResult.NOT_CHECKED if why.obstacle is Obstacle.ABSENT else CheckResult.UNKNOWN
        detail = why.message
    return Finding(Check.MOUNTS, result, detail, advice, node.name, node.id)

"""Turns an order into the service or container that runs restic. `restic_output.py` reads what it prints.

In the repository, a snapshot's host is its cluster's name, and its path is `/volumes/NAME`. So restic finds the parent
of a pass by itself, and a restore of `/volumes` includes the owner and mode of the volume's top folder.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from hashlib import sha256
from typing import assert_never

from skep.model import restic
from skep.model.json import Json, JsonObject
from skep.model.placeholders import literal
from skep.model.restic import CACHE_VOLUME, Order, Repository, SnapshotKind
from skep.model.swarm_errors import MUST_EXIST
from skep.planner.backups.restic_tags import (
    DUMPS,
    KIND_TAGS,
    MANUAL_TAG,
    ORIGIN_TAG,
    PART_KINDS,
    SEAL_TAG,
    SEALS,
    STACK_TAG,
    VOLUME_TAG,
    VOLUMES,
    seal_tags,
    set_tags,
)
from skep.planner.render.service_spec import if_set

NO_VOLUME_CODE = 20
DISK_FULL_CODE = 28
"""Exit codes of the script. restic's own are below 13, and 130."""

_SECRETS = "/run/secrets"
_LOCAL = "/repository"
_SOURCE = "/source"
_EMPTY_CACHE = "/tmp/cache"

_FILE_VARIABLES = ("_FILE", "_CACERT", "_CLIENT_CERT", "_CREDENTIALS")
"""Endings of the variables that name a file. Any other variable gets its secret's content."""

_SSH_OPTIONS = {restic.SSH_KEY: "-oIdentityFile=", restic.SSH_KNOWN_HOSTS: "-oUserKnownHostsFile="}

_LOG: Mapping[str, Json] = {"max-size": "64m", "max-file": "2"}
"""The result is read from the log, whatever the engine's default driver is."""

SCRIPT = f"""
trap 'kill $! 2>/dev/null; wait; exit 130' TERM INT
for name in $SKEP_SECRETS; do export "$name=$(cat "{_SECRETS}/$name")"; done
call() {{ restic --json ${{SKEP_SSH:+"--option=sftp.args=-oBatchMode=yes $SKEP_SSH"}} "$@" & wait $!; }}
locking() {{
    call "$@"; code=$?
    [ $code = 11 ] || return $code
    call unlock >&2; call --retry-lock 1m "$@"
}}
report() {{
    (while sleep 1; do
        bytes=$(sed -n 's/^wchar: //p' "/proc/$(pidof "$1")/io" 2>/dev/null)
        echo '{{"message_type":"status","bytes_done":'$((${{bytes:-0}} >> 20 << 20))'}}'
    done &)
}}
case $1 in
measure)
    [ -d "$2" ] || {{ stat -f -c '{{"blocks":%a,"block":%S}}' /cache; exit; }}
    size=$(du -sk "$2" 2>/dev/null | cut -f1) entries=$(ls -A "$2" | wc -l)
    stat -f -c '{{"blocks":%a,"block":%S,"kib":'"$size"',"entries":'"$entries}}" "$2"; exit;;
init) call cat config --no-lock >/dev/null; code=$?; [ $code = 10 ] || exit $code;;
backup) [ -d "$2" ] || exit {NO_VOLUME_CODE};;
seal) shift; mkdir -p {SEALS} && printf '%s\\n' "$@" | sed -n 's/^--tag=//p' >"$1" || exit; set -- backup "$@";;
copy-volume)
    [ -d {_SOURCE} ] || exit {NO_VOLUME_CODE}
    [ -n "$(ls -A {_SOURCE})" ] || {{ echo 'its source is empty' >&2; exit 1; }}
    report cp
    find "$2" -mindepth 1 -maxdepth 1 -exec rm -rf {{}} + && cp -a {_SOURCE}/. "$2" && sync -f "$2" & wait $!; exit;;
read)
    export RESTIC_CACHE_DIR={_EMPTY_CACHE}
    report restic
    call stats --no-lock --mode=raw-data "$2" && call dump --no-lock "$2" / >/dev/null; exit;;
restore)
    if [ -n "$(find {VOLUMES} -type f -links +1 2>/dev/null | head -n 1)" ]; then
        locking "$@" --dry-run --overwrite=never --quiet && find {VOLUMES} -type f -links +1 -exec rm -f {{}} + || exit
    fi;;
esac
if [ -n "$SKEP_LIST" ]; then locking "$@" >/dev/null && call snapshots --no-lock "$SKEP_LIST"
else locking "$@"; fi && if [ -n "$SKEP_IDENTIFY" ]; then call cat config --no-lock >&2; fi
code=$?
[ $code = 1 ] && [ "$(stat -f -c %f /cache)" -lt 256 ] && exit {DISK_FULL_CODE}
exit $code
"""
"""For busybox. Users' text reaches it only as arguments and variables. A full disk also takes restic's message.

restic 0.18 replaces a file that has hard links by an empty one, and then writes only the parts that differed. So such
files are removed before a restore, once a dry run has shown that the snapshot can be read.

A read starts with an empty cache, because the node's would hide missing trees. `stats` loads the trees first, since
`dump` crashes on a missing one. `dump` reports no progress, so the kernel's count of its output stands in. That is
rounded to a MiB, or the requests of a job that is stuck would count.
"""


@dataclass(frozen=True, slots=True)
class Helper:
    """The job of an order. `repository` is None for a measurement or a local copy.

    origin: the ID of the Swarm or plain Engine.
    has_volume: false if the order's volume is not to be mounted, because it is missing.
    """

    order: Order
    repository: Repository | None
    image: str
    origin: str
    labels: Mapping[str, str]
    has_volume: bool = True


def service_body(helper: Helper, name: str, secret_ids: Mapping[str, str], network_id: str) -> JsonObject:
    """The job on a Swarm. Like that of a run, it has no job mode."""
    secrets = helper.repository.secrets if helper.repository else {}
    references: list[Json] = [
        {"SecretID": secret_ids[source], "SecretName": source, "File": _secret_file(variable)}
        for variable, source in secrets.items()
    ]
    node = f"node.id=={helper.order.node}" if helper.order.node else "node.platform.os!=windows"
    container = {**_container(helper, secrets, "Command", "Args"), "Mounts": _mounts(helper), "Secrets": references}
    return {
        "Name": name,
        "Labels": helper.labels,
        "Mode": {"Replicated": {"Replicas": 1}},
        "TaskTemplate": {
            "ContainerSpec": container,
            "Networks": [{"Target": network_id}] if network_id else [],
            "Placement": {"Constraints": [node]},
            "RestartPolicy": {"Condition": "none"},
            "LogDriver": {"Name": "json-file", "Options": _LOG},
        },
        "EndpointSpec": {"Mode": "dnsrr"},
    }


def container_body(helper: Helper) -> JsonObject:
    """The job on a plain Engine."""
    files, network = (helper.repository.files, helper.repository.network) if helper.repository else ({}, "")
    bound: list[Json] = [
        {"Type": "bind", "Source": literal(path), "Target": f"{_SECRETS}/{variable}", "ReadOnly": True}
        for variable, path in files.items()
    ]
    host: JsonObject = {"Mounts": [*_mounts(helper), *bound], "LogConfig": {"Type": "json-file", "Config": _LOG}}
    return {**_container(helper, files, "Entrypoint", "Cmd"), "HostConfig": {**host, **if_set(NetworkMode=network)}}


def _secret_file(variable: str) -> Json:
    return {"Name": variable, "UID": "0", "GID": "0", "Mode": 0o400}


def _container(helper: Helper, secrets: Mapping[str, str], entrypoint: str, arguments: str) -> JsonObject:
    return {
        "Image": helper.image,
        "Labels": helper.labels,
        "Hostname": _hostname(helper),
        "User": "0:0",
        entrypoint: ["sh", "-c", SCRIPT, "restic"],
        arguments: _arguments(helper),
        "Env": [f"{name}={literal(value)}" for name, value in _variables(helper, secrets).items()],
        "Healthcheck": {"Test": ["NONE"]},
    }


def _hostname(helper: Helper) -> str:
    """restic takes a lock for stale if it has this host's name, and its process is not in this container."""
    order = helper.order
    lane = order.lane if order.lane and order.node else order.name
    return f"skep-{sha256(repr((helper.origin, order.node, lane)).encode()).hexdigest()[:24]}"


def _variables(helper: Helper, secrets: Mapping[str, str]) -> dict[str, str]:
    repository = helper.repository
    action = helper.order.action
    if repository is None:
        return {}
    files = {name: f"{_SECRETS}/{name}" for name in secrets if name.endswith(_FILE_VARIABLES)}
    url = _LOCAL if repository.folder else repository.url
    return {
        **repository.env,
        **files,
        **({"RESTIC_REPOSITORY": url} if url else {}),
        "RESTIC_CACHE_DIR": _EMPTY_CACHE if isinstance(action, restic.Restore) and action.no_cache else "/cache",
        "RESTIC_PROGRESS_FPS": "1",
        "SKEP_SECRETS": " ".join(name for name in secrets if name not in files),
        "SKEP_SSH": " ".join(option + files[name] for name, option in _SSH_OPTIONS.items() if name in files),
        "SKEP_LIST": _listed_after(action),
        "SKEP_IDENTIFY": "yes" if _identifies(action) else "",
    }


def _listed_after(action: restic.Action) -> str:
    """The filter of the listing that shows the job's result, if it needs one."""
    if isinstance(action, restic.Seal):
        return f"--tag={STACK_TAG}{action.backup.stack}"
    return f"--path={path_of(action.volume)}" if isinstance(action, restic.Confirm | restic.Retain) else ""


def _identifies(action: restic.Action) -> bool:
    """Whether the job prints the repository's ID. That takes a call, so no job in an outage does."""
    is_backup = isinstance(action, restic.Confirm) and action.kind is SnapshotKind.BACKUP
    return is_backup or isinstance(action, restic.ListSnapshots | restic.ListSets | restic.Seal)


def path_of(volume: str, *, is_dump: bool = False) -> str:
    """The path of a volume, or of its dump, in its snapshots."""
    return f"{DUMPS if is_dump else VOLUMES}/{volume}"


def read_volume(action: restic.Action) -> tuple[str, str] | None:
    """The volume that a job reads and must not create, and its path."""
    match action:
        case restic.Backup(volume, dump_of=dump_of):
            return volume, path_of(dump_of or volume, is_dump=bool(dump_of))
        case restic.Measure(volume):
            return volume, path_of(volume)
        case restic.CopyVolume(source=source):
            return source, _SOURCE
    return None


def _mounts(helper: Helper) -> list[Json]:
    mounts = [_volume(CACHE_VOLUME, "/cache")]
    if helper.repository and helper.repository.folder:
        mounts.append({"Type": "bind", "Source": literal(helper.repository.folder), "Target": _LOCAL})
    action = helper.order.action
    if helper.has_volume and (read := read_volume(action)):
        # Docker creates a missing volume, and only then reads its options. This one makes the creation fail.
        mounts.append({**_volume(*read, DriverConfig={"Options": {MUST_EXIST: "true"}}), "ReadOnly": True})
    if isinstance(action, restic.Restore | restic.CopyVolume):
        path = path_of(action.source, is_dump=isinstance(action, restic.Restore) and action.is_dump)
        labels = {key: literal(value) for key, value in action.labels.items()}
        mounts.append(_volume(action.volume, path, Labels=labels))
    return [*mounts]


def _volume(name: str, target: str, **options: Json) -> JsonObject:
    options = {"NoCopy": True, **if_set(**options)}
    return {"Type": "volume", "Source": literal(name), "Target": literal(target), "VolumeOptions": options}


def _arguments(helper: Helper) -> Sequence[str]:  # noqa: C901, PLR0911, PLR0912
    action = helper.order.action
    host = f"--host={helper.order.cluster}"
    origin = ORIGIN_TAG + helper.origin

    def own(volume: str, kind: SnapshotKind, *more: str) -> list[str]:
        return [host, f"--tag={','.join((KIND_TAGS[kind], VOLUME_TAG + volume, origin, *more))}"]

    match action:
        case restic.Init():
            return ["init"]
        case restic.Backup(volume, read_all, part_of, dump_of):
            kind = SnapshotKind.DUMP if dump_of else SnapshotKind.PART if part_of else SnapshotKind.DRAFT
            tags = own(dump_of or volume, kind, *(set_tags(part_of) if part_of else ()))
            return ["backup", path_of(dump_of or volume, is_dump=bool(dump_of)), *tags, *["--force"] * read_all]
        case restic.Seal(backup):
            tags = [f"--tag={tag}" for tag in (*seal_tags(backup), origin)]
            return ["seal", f"{SEALS}/{backup.stack}", host, "--force", *tags]
        case restic.ListSets(stack):
            tags = [STACK_TAG + stack] if stack else [SEAL_TAG, *(KIND_TAGS[kind] for kind in PART_KINDS)]
            return ["snapshots", "--no-lock", *(f"--tag={tag}" for tag in tags)]
        case restic.Forget(snapshots):
            return ["forget", *snapshots]
        case restic.CopyVolume(source=source):
            return ["copy-volume", path_of(source)]
        case restic.Confirm(_, draft, kind, manual_on):
            added = KIND_TAGS[kind] + (f",{MANUAL_TAG}{manual_on}" if manual_on else "")
            return ["tag", draft, f"--add={added}", f"--remove={KIND_TAGS[SnapshotKind.DRAFT]}"]
        case restic.Discard(volume):
            return ["forget", *own(volume, SnapshotKind.DRAFT), "--unsafe-allow-remove-all"]
        case restic.Restore(snapshot=snapshot, read_all=read_all):
            # No lock, so that none of a dead node holds a restore up. SELinux labels belong to the node.
            options = ["--no-lock", "--delete", "--sparse", "--exclude-xattr=security.selinux"]
            overwrite = f"--overwrite={'always' if read_all else 'if-changed'}"
            folder = DUMPS if action.is_dump else VOLUMES
            return ["restore", f"{snapshot}:{folder}", f"--target={folder}", overwrite, *options]
        case restic.Read(snapshot):
            return ["read", snapshot]
        case restic.ListSnapshots(volume):
            return ["snapshots", "--no-lock", *([f"--tag={VOLUME_TAG}{volume}"] if volume else [])]
        case restic.Retain(volume, keep, manual_days):
            spared = [f"--keep-tag={MANUAL_TAG}{day}" for day in manual_days]
            rules = [f"--keep-{rule}={count}" for rule, count in asdict(keep).items() if count]
            return ["forget", *own(volume, SnapshotKind.BACKUP), *(rules or ["--keep-last=unlimited"]), *spared]
        case restic.Prune():
            return ["prune", "--cleanup-cache"]
        case restic.Check(read_percent):
            return ["check", *([f"--read-data-subset={read_percent}%"] if read_percent else [])]
        case restic.Measure(volume):
            return ["measure", path_of(volume)]
        case _:
            assert_never(action)

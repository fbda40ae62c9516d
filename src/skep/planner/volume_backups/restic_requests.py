"""Turns orders into the service or container that runs restic. `restic_output.py` reads what it prints.

In the repository, a snapshot's host is its cluster's name, and its path is `/volumes/NAME`. So restic finds the parent
of a first pass by itself, and a restore of `/volumes` includes the owner and mode of the volume's top folder.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import assert_never

from skep.model.docker.swarm_errors import MUST_EXIST
from skep.model.json import Json, JsonObject
from skep.model.placeholders import literal
from skep.model.restic import restic
from skep.model.restic.restic import CACHE_VOLUME, Order, Repository, SnapshotKind
from skep.planner.render.service_spec import if_set
from skep.planner.volume_backups import job_keys
from skep.planner.volume_backups.restic_batches import BATCH_SCRIPT, SLOTS_MAX, BatchEntry, batch_arguments
from skep.planner.volume_backups.restic_reads import READ_FOLDER, SHORT_READS, SPACE_DIVISOR
from skep.planner.volume_backups.restic_tags import (
    BUILDS,
    DUMPS,
    KIND_TAGS,
    MANUAL_TAG,
    ORIGIN_TAG,
    PART_KINDS,
    POSTGRES_TAG,
    RELEASE_TAG,
    RELEASES,
    SEAL_TAG,
    SEALS,
    STACK_TAG,
    VOLUME_TAG,
    VOLUMES,
    build_tags,
    dump_tags,
    host_of,
    image_tags,
    release_tags,
    seal_tags,
    set_tags,
)

# The exit codes that SCRIPT adds. restic's own are below 13, and 130.
NO_VOLUME_CODE = 20
DISK_FULL_CODE = 28
SILENT_CODE = 29

WRONG_PASSWORD_CODE = 12
"""restic's exit code if no key opens the repository. It has done nothing else by then."""

FULL_DISK_S = 5
"""A backup or a read fails once its node's disk has been full for this long."""

SILENCE_S = 75
"""How long restic may stand still while services wait for it. That outlasts its own wait for a lock, of 60 s."""

_EXT4_RESERVE = 4096
"""The most blocks that ext4 keeps even from root, and still counts as free."""

# Paths in the job's container.
_SECRETS = "/run/secrets"
_LOCAL = "/repository"
_SOURCE = "/source"
_EMPTY_CACHE = "/tmp/cache"
_OUTPUT = "/dev/shm/output"  # in memory, since the disk may be full
_CHILD = "/dev/shm/child.$$"  # the process ID of the program that the script waits for

_FILE_VARIABLES = ("_FILE", "_CACERT", "_CLIENT_CERT", "_CREDENTIALS")
"""Endings of the variables that name a file. Any other variable gets its secret's content."""

_SSH_OPTIONS = {restic.SSH_KEY: "-oIdentityFile=", restic.SSH_KNOWN_HOSTS: "-oUserKnownHostsFile="}

_LOG: Mapping[str, Json] = {"max-size": "64m", "max-file": "2"}
"""The options of the job's log. Its result is read from there, so it never uses the engine's default driver."""

SCRIPT = f"""
trap 'kill $! 2>/dev/null; wait $!; exit 130' TERM INT
for name in $SKEP_SECRETS; do export "$name=$(cat "{_SECRETS}/$name")"; done
await() {{ "$@" & echo $! >{_CHILD}; wait $!; }}
attempt() {{ await restic --json ${{SKEP_SSH:+"--option=sftp.args=-oBatchMode=yes $SKEP_SSH"}} "$@"; }}
call() {{
    if [ -n "$SKEP_KEY_ID" ]; then
        attempt --key-hint="$SKEP_KEY_ID" --password-file="$SKEP_KEY_FILE" "$@"; opened=$?
        [ $opened = {WRONG_PASSWORD_CODE} ] || return $opened
        SKEP_KEY_ID=
    fi
    attempt "$@"
}}
locking() {{
    call "$@"; code=$?
    [ $code = 11 ] || return $code
    call unlock >&2; call unlock >&2; call --retry-lock 1m "$@"
}}
is_disk_full() {{ [ $(($(stat -f -c '%a < 256 && %f < 256 + {_EXT4_RESERVE}' /cache))) = 1 ]; }}
end_on_full_disk() {{
    trap 'kill $! 2>/dev/null; wait $!; exit {DISK_FULL_CODE}' USR1
    while sleep 1 && kill -0 $$; do
        if is_disk_full; then full_s=$((full_s + 1)); else full_s=0; fi
        [ "$full_s" != {FULL_DISK_S} ] || kill -USR1 $$
    done </dev/null >/dev/null 2>&1 &
}}
end_on_silence() {{
    trap 'kill -9 $! 2>/dev/null; exit {SILENT_CODE}' USR2
    while sleep 1 && kill -0 $$; do
        read -r pid <{_CHILD} || continue
        {{ read -r _ got; read -r _ sent; }} <"/proc/$pid/io" || continue
        now="$pid $((got >> 15)) $((sent >> 20))"
        if [ "$now" = "$before" ]; then silent_s=$((silent_s + 1)); else before=$now silent_s=0; fi
        [ "$silent_s" != "$SKEP_SILENCE_S" ] || kill -USR2 $$
    done </dev/null >/dev/null 2>&1 &
}}
report() {{
    while sleep 1 >/dev/null && kill -0 $$; do
        bytes=$(sed -n 's/^wchar: //p' "/proc/$(cat {_CHILD})/io")
        echo '{{"message_type":"status","bytes_done":'$((${{bytes:-0}} >> 20 << 20))'}}'
    done 2>/dev/null &
    reporter=$!
    trap 'kill -9 $reporter' EXIT
}}
identify() {{
    saved=$(sed -n 's/.*"snapshot_id":"\\([0-9a-f]*\\)".*/\\1/p' {_OUTPUT} 2>/dev/null)
    set -- /cache/*/snapshots/*/"${{saved:-none}}"
    if [ $# = 1 ] && [ -f "$1" ]; then printf '"id": "%s"\\n' "$(echo "$1" | cut -d/ -f3)"
    else call cat config --no-lock; fi
}}
flush() {{ [ -z "$SKEP_WRITES" ] || {{ sync -f "$SKEP_ROOT$SKEP_WRITES" & wait $!; }}; }}
{SHORT_READS}
[ -z "$SKEP_SILENCE_S" ] || end_on_silence
case $1 in
measure)
    [ -d "$2" ] || {{ stat -f -c '{{"blocks":%a,"block":%S}}' /cache; exit; }}
    used=$(du -ak "$2" 2>/dev/null | awk 'END {{ print "\\"kib\\":" $1 ",\\"files\\":" NR - 1 }}')
    entries=$(ls -A "$2" | wc -l)
    stat -f -c '{{"blocks":%a,"block":%S,'"$used"',"entries":'"$entries}}" "$2"; exit;;
idle) sleep 604800 & wait $!; exit;;
init) call cat config --no-lock >/dev/null; code=$?; [ $code = 10 ] || exit $code; SKEP_KEY_ID=;;
backup)
    [ -d "$2" ] || exit {NO_VOLUME_CODE}
    end_on_full_disk
    [ -z "$SKEP_DATABASE" ] || for data in "$2" "$2"/* "$2"/*/*; do
        [ -d "$data/global" ] && [ -f "$data/PG_VERSION" ] && read -r major <"$data/PG_VERSION" || continue
        case $major in 9.[0-6] | [1-9][0-9]) set -- "$@" "--tag={POSTGRES_TAG}$major";; esac
    done;;
seal) shift; mkdir -p "${{1%/*}}" && printf '%s\\n' "$@" | sed -n 's/^--tag=//p' >"$1" || exit; set -- backup "$@";;
copy-volume)
    [ -d "$SKEP_ROOT{_SOURCE}" ] || exit {NO_VOLUME_CODE}
    [ -n "$(ls -A "$SKEP_ROOT{_SOURCE}")" ] || {{ echo 'its source is empty' >&2; exit 1; }}
    report
    await find "$2" -mindepth 1 -maxdepth 1 -exec rm -rf {{}} + || exit
    await cp -a "$SKEP_ROOT{_SOURCE}/." "$2" && flush; exit;;
read)
    export RESTIC_CACHE_DIR="$SKEP_ROOT{_EMPTY_CACHE}"
    end_on_full_disk
    report
    if [ -n "$3" ]; then read_changes "$2" "$3"; else read_small "$2"; fi; code=$?
    rm -rf "{READ_FOLDER}"
    [ $code != 0 ] || exit 0
    call stats --no-lock --mode=raw-data "$2" && call dump --no-lock "$2" / >/dev/null; exit;;
restore)
    if [ -n "$(find "$SKEP_ROOT{VOLUMES}" -type f -links +1 2>/dev/null | head -n 1)" ]; then
        locking "$@" --dry-run --overwrite=never --quiet || exit
        find "$SKEP_ROOT{VOLUMES}" -type f -links +1 -exec rm -f {{}} + || exit
    fi;;
esac
if [ -n "$SKEP_LIST" ]; then locking "$@" >{_OUTPUT} && call snapshots --no-lock "$SKEP_LIST"
else locking "$@"; fi && flush && if [ -n "$SKEP_IDENTIFY" ]; then identify >&2; fi
code=$?
[ $code = 1 ] && is_disk_full && exit {DISK_FULL_CODE}
exit $code
"""
"""The script that carries out one order, for busybox's shell. Users' text reaches it only as arguments and variables.

Its arguments are a command of restic, or one of its own: `measure`, `seal`, `copy-volume`, `read` or `idle`. If the
repository is locked, it removes the stale locks and tries once more. SKEP_LIST has it list snapshots afterwards, and
SKEP_IDENTIFY print the repository's ID. It checks for a full disk itself, because restic cannot log its error on one.

restic leaves restored files in the page cache. So a job ends only when SKEP_WRITES, the volume that it writes, is on
its disk. Otherwise a power cut would bring old or empty files back after the pin, the mark and the success were stored.

`unlock` runs twice, because it spares a lock whose process ID one of its own threads happens to have.

With SKEP_KEY_ID, restic first tries that job key, and then the user's password. A new repository gets only the latter.

restic names its cache after the repository's ID, so a job that has saved a snapshot takes the ID from the folder in
which that is cached. Any other job asks restic.

With SKEP_DATABASE, a backup tags its snapshot with the version of each data folder of PostgreSQL in it.

restic 0.18 replaces a file that has hard links by an empty one, and then writes only the parts that differed. So such
files are removed before a restore, once a dry run has shown that the snapshot can be read.

A read starts with an empty cache, because the node's would hide missing trees. `stats` loads the trees first, since
`dump` crashes on a missing one. `dump` reports no progress, so the kernel's count of its output stands in. That is
rounded down to a MiB, or else the network requests of a stuck job would count as progress.

If a cache finds no room, restic retries its download for 15 minutes, while the services may be stopped. So a backup and
a read end themselves on a full disk.

If the repository hangs, restic says nothing for minutes. It is as quiet while it loads a large index, so its log cannot
tell the two apart. With SKEP_SILENCE_S, the job ends once a run of restic has read less than 32 KiB in that time, and
has written no more than its lines of progress. That takes SIGKILL, or restic would wait to give its lock back. The
flush is no such run, and may take as long as the disk needs.
"""


@dataclass(frozen=True, slots=True)
class JobInputs:
    """The inputs from which a job is built. `repository` is None if it only measures or copies locally.

    orders: a single one, or those of a batch.
    origin: the ID of the Swarm or plain Engine.
    missing: the volumes that are not to be mounted for reading, because they do not exist.
    slots: the most orders of a batch that may run at a time.
    """

    orders: Sequence[Order]
    repository: Repository | None
    image: str
    origin: str
    labels: Mapping[str, str]
    missing: Collection[str] = ()
    slots: int = SLOTS_MAX

    @property
    def first(self) -> Order:
        """The order that gives the job its cluster, node and lane."""
        return self.orders[0]


def service_body(inputs: JobInputs, name: str, secret_ids: Mapping[str, str], network_id: str) -> JsonObject:
    """The spec of the service that runs a job on a Swarm: one replica that never restarts, not Swarm's job mode."""
    if inputs.repository:
        inputs = replace(inputs, repository=job_keys.with_key(inputs.repository, inputs.first, secret_ids))
    limits: JsonObject = {"Limits": {"NanoCPUs": job_keys.NANO_CPUS}}
    secrets = inputs.repository.secrets if inputs.repository else {}
    references: list[Json] = [
        {"SecretID": secret_ids[source], "SecretName": source, "File": _secret_file(variable)}
        for variable, source in secrets.items()
    ]
    node = f"node.id=={inputs.first.node}" if inputs.first.node else "node.platform.os!=windows"
    container = {**_container(inputs, secrets, "Command", "Args"), "Mounts": _mounts(inputs), "Secrets": references}
    return {
        "Name": name,
        "Labels": inputs.labels,
        "Mode": {"Replicated": {"Replicas": 1}},
        "TaskTemplate": {
            "ContainerSpec": container,
            "Networks": [{"Target": network_id}] if network_id else [],
            "Placement": {"Constraints": [node]},
            "RestartPolicy": {"Condition": "none"},
            "LogDriver": {"Name": "json-file", "Options": _LOG},
            **({"Resources": limits} if isinstance(inputs.first.action, restic.AddKey) else {}),
        },
        "EndpointSpec": {"Mode": "dnsrr"},
    }


def container_body(inputs: JobInputs) -> JsonObject:
    """The request for the container that runs a job on a plain Engine. Files on the host stand in for secrets."""
    files = inputs.repository.files if inputs.repository else {}
    network = inputs.repository.network if inputs.repository else ""
    bound: list[Json] = [
        {"Type": "bind", "Source": literal(path), "Target": f"{_SECRETS}/{variable}", "ReadOnly": True}
        for variable, path in files.items()
    ]
    host: JsonObject = {"Mounts": [*_mounts(inputs), *bound], "LogConfig": {"Type": "json-file", "Config": _LOG}}
    return {**_container(inputs, files, "Entrypoint", "Cmd"), "HostConfig": {**host, **if_set(NetworkMode=network)}}


def _secret_file(variable: str) -> Json:
    return {"Name": variable, "UID": "0", "GID": "0", "Mode": 0o400}


def _container(inputs: JobInputs, secrets: Mapping[str, str], entrypoint: str, arguments: str) -> JsonObject:
    """The fields that a service and a container share. `entrypoint` and `arguments` are the two keys that differ."""
    variables = _repository_variables(inputs.repository, secrets) if inputs.repository else {}
    if inputs.first.place:
        command = ["sh", "-c", BATCH_SCRIPT, "batch", SCRIPT]
        words: Sequence[str] = batch_arguments(_batch_entries(inputs))
        variables["SKEP_SLOTS"] = str(inputs.slots)
    else:
        command = ["sh", "-c", SCRIPT, "restic"]
        words = _arguments(inputs.first, inputs.origin)
        variables |= _order_variables(inputs.first)
    return {
        "Image": inputs.image,
        "Labels": inputs.labels,
        "Hostname": _hostname(inputs),
        "User": "0:0",
        entrypoint: command,
        arguments: words,
        "Env": [f"{name}={literal(value)}" for name, value in variables.items()],
        "Healthcheck": {"Test": ["NONE"]},
    }


def _batch_entries(inputs: JobInputs) -> Iterator[BatchEntry]:
    """The orders of a batch, for its script. The reads of one stage take at most half of the free space together."""
    stage_sizes = Counter(order.place.stage for order in inputs.orders if order.place)
    for order in inputs.orders:
        assert order.place is not None
        divisor = max(SPACE_DIVISOR, 2 * stage_sizes[order.place.stage])
        variables = {**_order_variables(order), "SKEP_SPACE_DIVISOR": str(divisor)}
        yield BatchEntry(order.place, variables, _arguments(order, inputs.origin))


def _root(order: Order) -> str:
    """The folder below which an order writes. In a batch, each has its own.

    A restore deletes everything in its `/volumes` that its snapshot lacks. It would thus empty a second volume there.
    """
    return f"/orders/{order.place.number}" if order.place else ""


def _hostname(inputs: JobInputs) -> str:
    """The job's host name, which the jobs of one lane on one node share.

    A *lane* names jobs that never overlap on a node, such as those of one volume. restic treats a lock as stale if it
    has this host's name, and its process is not in this container. So a job can remove the lock that a killed job of
    its lane has left, and never the lock of a job that still runs. A batch has the lane of its first order.
    """
    order = inputs.first
    lane = order.lane if order.lane and order.node else order.name
    return f"skep-{sha256(repr((inputs.origin, order.node, lane)).encode()).hexdigest()[:24]}"


def _repository_variables(repository: Repository, secrets: Mapping[str, str]) -> dict[str, str]:
    """The variables by which a job reaches its repository. They name the secrets, and never have their content."""
    files = {name: f"{_SECRETS}/{name}" for name in secrets if name.endswith(_FILE_VARIABLES)}
    url = _LOCAL if repository.folder else repository.url
    return {
        **repository.env,
        **files,
        **({"RESTIC_REPOSITORY": url} if url else {}),
        "RESTIC_PROGRESS_FPS": "1",
        "SKEP_SECRETS": " ".join(name for name in secrets if name not in files),
        "SKEP_SSH": " ".join(option + files[name] for name, option in _SSH_OPTIONS.items() if name in files),
    }


def _order_variables(order: Order) -> dict[str, str]:
    """The variables that depend on the order, for restic and for SCRIPT."""
    action = order.action
    has_no_cache = isinstance(action, restic.Restore) and action.no_cache
    return {
        "RESTIC_CACHE_DIR": _root(order) + _EMPTY_CACHE if has_no_cache else "/cache",
        "SKEP_BYTES": str(action.size_bytes or "") if isinstance(action, restic.Read) else "",
        "SKEP_ROOT": _root(order),
        "SKEP_SILENCE_S": str(SILENCE_S) if order.holds_services and order.repository else "",
        "SKEP_WRITES": _written_path(action) if isinstance(action, restic.Restore | restic.CopyVolume) else "",
        "SKEP_DATABASE": "yes" if isinstance(action, restic.Backup) and action.image else "",
        "SKEP_LIST": _listed_after(action),
        "SKEP_IDENTIFY": "yes" if _identifies(action) else "",
    }


def _listed_after(action: restic.Action) -> str:
    """The filter of the listing that shows the job's result, if it needs one."""
    if isinstance(action, restic.Seal):
        return f"--tag={STACK_TAG}{action.backup.stack}"
    if isinstance(action, restic.SaveRelease):
        return f"--tag={RELEASE_TAG},{STACK_TAG}{action.release.stack}"
    return f"--path={path_of(action.volume)}" if isinstance(action, restic.Confirm) else ""


def _identifies(action: restic.Action) -> bool:
    """Whether the job prints the repository's ID. No job in an outage does, as that costs another restic call."""
    is_backup = isinstance(action, restic.Confirm) and action.kind is SnapshotKind.BACKUP
    return is_backup or isinstance(action, restic.ListSnapshots | restic.ListSets | restic.Seal)


def path_of(volume: str, *, is_dump: bool = False) -> str:
    """The path of a volume, or of its dump, in its snapshots."""
    return f"{DUMPS if is_dump else VOLUMES}/{volume}"


def _written_path(action: restic.Restore | restic.CopyVolume) -> str:
    """The path of the volume that an action fills, below the root of its order."""
    return path_of(action.source, is_dump=isinstance(action, restic.Restore) and action.is_dump)


def read_volume(order: Order) -> tuple[str, str] | None:
    """The volume that an order reads and must not create, and its path."""
    match action := order.action:
        case restic.Backup(volume, dump_of=dump_of):
            return action.staged or volume, path_of(dump_of or volume, is_dump=bool(dump_of))
        case restic.Measure(volume):
            return volume, path_of(volume)
        case restic.CopyVolume(source=source):
            return source, _root(order) + _SOURCE
        case restic.SaveBuild(volume, build):
            return volume, f"{BUILDS}/{build.stack}"
    return None


def _mounts(inputs: JobInputs) -> list[Json]:
    """The job's mounts: restic's cache, the repository if it is a folder, and the volumes that it reads and writes."""
    mounts = [_volume(CACHE_VOLUME, "/cache")]
    if inputs.repository and inputs.repository.folder:
        mounts.append({"Type": "bind", "Source": literal(inputs.repository.folder), "Target": _LOCAL})
    return [*mounts, *(mount for order in inputs.orders for mount in _order_mounts(order, inputs.missing))]


def _order_mounts(order: Order, missing: Collection[str]) -> list[JsonObject]:
    """The mounts of the volumes that one order reads and writes."""
    action = order.action
    mounts: list[JsonObject] = []
    if (read := read_volume(order)) and read[0] not in missing:
        # Docker would create a missing volume, and reads the driver options only in that case. The invalid option
        # MUST_EXIST makes that creation fail, so that no job takes a new, empty volume for the data.
        mounts.append({**_volume(*read, DriverConfig={"Options": {MUST_EXIST: "true"}}), "ReadOnly": True})
    if isinstance(action, restic.Restore | restic.CopyVolume):
        labels = {key: literal(value) for key, value in action.labels.items()}
        mounts.append(_volume(action.volume, _root(order) + _written_path(action), Labels=labels))
    if isinstance(action, restic.FetchBuild):
        path = f"{BUILDS}/{action.build.stack}"
        mounts.append(_volume(action.volume, path, DriverConfig={"Options": {MUST_EXIST: "true"}}))
    return mounts


def _volume(name: str, target: str, **options: Json) -> JsonObject:
    """The mount of a volume. `NoCopy` keeps Docker from filling an empty one with the image's files."""
    options = {"NoCopy": True, **if_set(**options)}
    return {"Type": "volume", "Source": literal(name), "Target": literal(target), "VolumeOptions": options}


def _kind_saved_by(backup: restic.Backup) -> SnapshotKind:
    if backup.is_replaced:
        return SnapshotKind.REPLACED
    if backup.dump_of:
        return SnapshotKind.DUMP
    return SnapshotKind.PART if backup.part_of else SnapshotKind.DRAFT


def _arguments(order: Order, origin_id: str) -> Sequence[str]:  # noqa: C901, PLR0911, PLR0912
    """The arguments of SCRIPT for the order's action."""
    action = order.action
    host = f"--host={host_of(order)}"
    origin = ORIGIN_TAG + origin_id

    def own(volume: str, kind: SnapshotKind, *more: str) -> list[str]:
        """The options that give a snapshot to this cluster and volume, or select only theirs."""
        return [host, f"--tag={','.join((KIND_TAGS[kind], VOLUME_TAG + volume, origin, *more))}"]

    match action:
        case restic.Init():
            return ["init"]
        case restic.Idle():
            return ["idle"]
        case restic.Lock():
            return ["cat", "config"]
        case restic.Backup(volume, _, part_of, dump_of):
            of_set = set_tags(part_of) if part_of else ()
            of_content = dump_tags(action.manifest) if action.manifest else image_tags(action.image, action.twin)
            tags = own(dump_of or volume, _kind_saved_by(action), *of_set, *of_content)
            return ["backup", path_of(dump_of or volume, is_dump=bool(dump_of)), *tags, *_reading_options(action)]
        case restic.Seal(backup):
            tags = [f"--tag={tag}" for tag in (*seal_tags(backup), origin)]
            return ["seal", f"{SEALS}/{backup.stack}", host, "--force", *tags]
        case restic.SaveBuild(_, build):
            tags = [f"--tag={tag}" for tag in (*build_tags(build), origin)]
            return ["backup", f"{BUILDS}/{build.stack}", host, "--force", *tags]
        case restic.SaveRelease(release):
            tags = [f"--tag={tag}" for tag in (*release_tags(release), origin)]
            return ["seal", f"{RELEASES}/{release.stack}", host, "--force", *tags]
        case restic.FetchBuild(_, build):
            return _restore_arguments(build.id, BUILDS, read_all=True)
        case restic.ListSets(stack):
            of_stack = [STACK_TAG + stack, KIND_TAGS[SnapshotKind.DRAFT]]
            tags = of_stack if stack else [SEAL_TAG, *(KIND_TAGS[kind] for kind in PART_KINDS)]
            return ["snapshots", "--no-lock", *(f"--tag={tag}" for tag in tags)]
        case restic.Forget(snapshots):
            return ["forget", *snapshots]
        case restic.CopyVolume(source=source):
            return ["copy-volume", _root(order) + path_of(source)]
        case restic.Confirm(_, draft, kind, manual_on):
            added = KIND_TAGS[kind] + (f",{MANUAL_TAG}{manual_on}" if manual_on else "")
            return ["tag", draft, f"--add={added}", f"--remove={KIND_TAGS[SnapshotKind.DRAFT]}"]
        case restic.Discard(volume):
            return ["forget", *own(volume, SnapshotKind.DRAFT), "--unsafe-allow-remove-all"]
        case restic.Restore(snapshot=snapshot, read_all=read_all):
            return _restore_arguments(snapshot, DUMPS if action.is_dump else VOLUMES, _root(order), read_all=read_all)
        case restic.Read(snapshot, base):
            return ["read", snapshot, *([base] if base else [])]
        case restic.ListSnapshots(volume):
            return ["snapshots", "--no-lock", *([f"--tag={VOLUME_TAG}{volume}"] if volume else [])]
        case restic.Prune() | restic.Check() | restic.ListKeys() | restic.AddKey() | restic.RemoveKey():
            return _upkeep_arguments(action)
        case restic.Measure(volume):
            return ["measure", path_of(volume)]
        case _:
            assert_never(action)


def _upkeep_arguments(action: restic.OfUpkeep) -> list[str]:
    match action:
        case restic.Prune():
            return ["prune", "--cleanup-cache"]
        case restic.Check(read_percent):
            return ["check", *([f"--read-data-subset={read_percent}%"] if read_percent else [])]
        case restic.ListKeys():
            return ["key", "list", "--no-lock"]
        case restic.AddKey():
            password = f"--new-password-file={_SECRETS}/{job_keys.FILE_VARIABLE}"
            return ["key", "add", password, f"--user={job_keys.USER}", f"--host={action.host}"]
        case restic.RemoveKey(id):
            return ["key", "remove", id]


def _reading_options(backup: restic.Backup) -> list[str]:
    """The options that decide which files a backup reads."""
    if backup.read_all:
        return ["--force"]
    parent = [f"--parent={backup.parent}"] if backup.parent else []
    return ["--ignore-ctime", *parent] if backup.ignores_ctime else parent


def _restore_arguments(snapshot: str, folder: str, root: str = "", *, read_all: bool) -> list[str]:
    """A restore takes no lock, so that none of a dead node holds it up. SELinux labels belong to the node."""
    options = ["--no-lock", "--delete", "--sparse", "--exclude-xattr=security.selinux"]
    overwrite = f"--overwrite={'always' if read_all else 'if-changed'}"
    return ["restore", f"{snapshot}:{folder}", f"--target={root}{folder}", overwrite, *options]

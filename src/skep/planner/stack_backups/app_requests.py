"""Builds the Swarm services that dump, copy, load and verify a database. `app_outcomes.py` judges how they end.

Each is derived from the *original*, the stack's own service. It gets only the fields that are listed here, so no label,
alias, port or data of the original reaches it by default. A *copy* runs the original's server on other volumes, in a
network of its own. The three commands run in the original's image, under `COMMAND_SCRIPT`.
"""

import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from skep.model.app_jobs import AppOrder, AppRole
from skep.model.databases.databases import KNOWN_RECIPES, SERVERS, Database, port_of, server_of
from skep.model.docker.container_variables import variables_of, with_variables
from skep.model.docker.images import is_of_tag
from skep.model.docker.swarm_errors import MUST_EXIST
from skep.model.json import Json, JsonObject, list_at, map_strings, number_at, object_at, value_at
from skep.model.placeholders import literal, with_workload
from skep.model.restic.restic import HELPER_LABEL
from skep.model.stack import KEEPALIVE, ServiceOptions
from skep.planner.render.service_spec import NANOSECONDS, if_set, image_of
from skep.planner.runs.copies import sealed
from skep.planner.stack_backups import recipes

FOLDER = "/skep-scratch"
"""Where a command or helper job mounts the volume that it works on."""

MEASURED = "/skep-measured"
"""Where the helper job of a dump mounts the database's volume, to measure it."""

MEASURE_S = 45
"""The time limit of that measurement. The dump does not need its result."""

# Exit codes of the scripts, far from those of programs and signals.
FULL_CODE = 228  # the disk is full
EMPTY_CODE = 229  # a dump, or a loaded volume, is empty
CUT_CODE = 230  # the dump to load is truncated or missing
LINK_CODE = 231  # a loaded volume links to data in another mount
NO_ROOM_CODE = 232  # a dump might fill the disk

ERROR_LINES = 5
"""How many of a command's last error lines are kept."""

GRACE_S = 300
"""A loaded copy gets at least this long to write its memory to the disk."""

_SHARED = (
    *("Image", "Env", "Dir", "User", "Groups", "Secrets", "Configs"),
    *("Privileges", "CapabilityAdd", "CapabilityDrop", "Ulimits"),
)
"""The fields of the original's container that all roles get."""
_OF_ROLE = {
    AppRole.DUMP: ("ReadOnly", "Hosts", "DNSConfig"),
    AppRole.COPY: ("Command", "Args", "Hostname", "Init", "StopSignal", "StopGracePeriod", "Sysctls"),
    AppRole.LOAD: ("ReadOnly",),
    AppRole.VERIFY: ("ReadOnly",),
}
"""The further fields that each role gets."""

_SOCKETS = re.compile(r"/(var(/lib)?)?|/(run|tmp|dev|proc|sys|var/run|var/lib/docker)(/.*)?|.*\b(sock|socket)s?")
"""A host's paths that usually are or hold sockets, which work also in a read-only mount."""

COMMAND_SCRIPT = f"""
role=$1 folder=$2; shift 2
size() {{ set -- $(ls -ln "$folder/dump"); echo "$5"; }}
fail() {{ [ "$(stat -f -c %a "$folder" 2>/dev/null)" -lt 256 ] 2>/dev/null && exit {FULL_CODE}; exit $1; }}
is_open() {{ case $(ls -ldn "$folder") in d???????w*) ;; *) return 1;; esac; }}
hide() {{
    while IFS= read -r line || [ -n "$line" ]; do
        for file; do
            [ -r "$file" ] && while read -r secret || [ -n "$secret" ]; do
                for word in "$secret" "${{secret#*=}}" "${{secret##*:}}"; do
                    [ ${{#word}} -ge 4 ] && case $line in *"$word"*)
                        line="${{line%%"$word"*}}[hidden]${{line##*"$word"}}"
                    esac
                done
            done <"$file"
        done
        printf '%s\\n' "$line"
    done
}}
trap 'exit 143' TERM INT
exec 3</dev/null 4>/dev/null 6>&1
case $role in
dump)
    until is_open; do sleep 0.1 2>/dev/null || sleep 1; done
    true >"$folder/dump" || fail 1
    exec 4>>"$folder/dump";;
load)
    [ -s "$folder/dump" ] && [ "$(size)" = "$(cat "$folder/size")" ] || exit {CUT_CODE}
    exec 3<"$folder/dump";;
esac
trap - TERM  # a child that has not yet dropped the trap would lose its signal
while sleep 2 >/dev/null && kill -0 $$; do
    if [ $role = dump ]; then size; else read -r _ position </proc/$$/fdinfo/3; echo "$position"; fi
done 2>/dev/null &
progress=$!
trap 'exit 143' TERM
(
    code=$({{
        {{ sh -c 'eval "$SKEP_COMMAND"' <&3 2>&1 >&4 3<&- 4>&- 5>&-; echo $? >&5; }} |
            tail -n {ERROR_LINES} | hide "$@" >&2
    }} 5>&1)
    exit "${{code:-1}}"
) &
wait $!; code=$?
kill $progress
[ $code = 0 ] || fail $code
[ $role = dump ] || exit 0
[ -s "$folder/dump" ] || fail {EMPTY_CODE}
size >"$folder/size" || fail 1
command -v sync >/dev/null || exit 0
set -- "$folder/dump" "$folder/size" "$folder"
! sync -d "$folder" 2>/dev/null || set -- -d "$@" # uutils' sync needs that to spare other disks, and old ones lack it
sync "$@" 2>/dev/null || fail 1
"""
"""Runs a user's `dump`, `load` or `verify` in any POSIX shell, with the dump's file as its stdout or stdin.

Its log has the bytes done on stdout, and the command's last errors on stderr. A dump's size is written beside it, so
that a load notices a truncated one. After the role and the folder, its arguments are the files of the secrets. skep
does not know their contents, so they are hidden here. A recipe writes its report to descriptor 6, the log's stdout.

A dump waits until its helper job has opened the folder to all users. Root waits too, since that job checks the space.
It ends by flushing its file, or else the job that saves it after a power cut would find only a part.
"""

_HEALTH_SCRIPT = """
cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | {
    while read -r _ address _ state _; do
        case $state/$address in */*7F:*|*/00000000000000000000000001000000:*) ;; 0A/*) exit 0;; esac
    done
    exit 1
} && exec "$@"
"""
"""Runs the original's health check, but only once a server listens on more than the loopback address.

An image runs its init scripts on a temporary server, which passes many health checks, but listens only locally.
"""

Chore = Literal["open", "check", "empty"]
"""The tasks of a helper job, which runs `CHORE_SCRIPT` in skep's own image."""

CHORE_SCRIPT = f"""
chore=$1; cd "$2" || exit; shift 2
case $chore in
open)
    if [ $# != 0 ]; then
        free=$(($(stat -f -c '%a * %S' .)))
        kib=$(timeout {MEASURE_S} du -sk "$2" 2>/dev/null | cut -f1)
        echo "$free $((${{kib:-0}} * 1024))"
        [ "$free" -ge "$1" ] || exit {NO_ROOM_CODE}
    fi
    chmod 777 .;;
empty) find . -mindepth 1 -maxdepth 1 -exec rm -rf {{}} +;;
check)
    [ -n "$(find . -type f -size +0 | head -n 1)" ] || exit {EMPTY_CODE}
    find . -type l ! -name '*.sock' -exec readlink {{}} ';' | while read -r link; do
        for mount; do case $link/ in "$mount"/*) exit {LINK_CODE};; esac; done
    done && sync -f .;;
esac
"""
"""Lets any user write a scratch volume, empties one, or checks that a copy has left all its data in its volume.

`check` also flushes that volume, since a server need not do so when it stops.
`open` may get the bytes that must be free, and a folder to measure. It then prints the free bytes, and that size.
"""


@dataclass(frozen=True, slots=True)
class Original:
    """The stack's service from which a job is derived.

    command: the one of its `x-skep` that the job runs. A copy has none.
    dump_of: the full name of the volume that its dump replaces, if any.
    database: its `x-skep.database`, if any.
    has_report: the command is one of `recipes.py`, and ends with a report.
    """

    spec: JsonObject = field(repr=False)
    command: str = field(repr=False)
    dump_of: str
    database: Database = ""
    has_report: bool = False

    @property
    def name(self) -> str:
        return str(self.spec["Name"])

    @property
    def container(self) -> JsonObject:
        return object_at(self.spec, "TaskTemplate", "ContainerSpec")

    @property
    def mounts(self) -> list[JsonObject]:
        return [object_at(mount) for mount in list_at(self.container, "Mounts")]

    @property
    def health_test(self) -> Sequence[Json]:
        """The words of the health check of its copy. Empty if it relies on that of its image."""
        if self.database:
            return recipes.health_test(self.database)
        kind, *words = list_at(self.container, "Healthcheck", "Test") or ["NONE"]
        return {"CMD": words, "CMD-SHELL": ["sh", "-c", *words]}.get(str(kind), [])


def original_of(order: AppOrder, spec: JsonObject, options: ServiceOptions) -> Original:
    """The service with this spec and these `x-skep` settings, with the command for the order's role."""
    command = recipes.command_of(order.role, options, order.recipe)
    has_report = recipes.is_own(order.role, options, order.recipe)
    return Original(spec, command, options.dump_of, options.database, has_report)


def at_next_start(live: JsonObject, declared: JsonObject) -> JsonObject:
    """The spec that a stopped service will have when it starts again.

    A deploy reaches a stopped service only with its start. The loaded files must suit that version and password.
    """
    template = object_at(declared, "TaskTemplate")
    container = {**object_at(template, "ContainerSpec"), "Image": next_image(image_of(live), image_of(declared))}
    return {**declared, "TaskTemplate": {**template, "ContainerSpec": container}}


def next_image(live: str, declared: str) -> str:
    """The image of a stopped service's next start: the declared one, with the live digest if the tag is the same."""
    return live if is_of_tag(live, declared) else declared


def order_fault(order: AppOrder, original: Original) -> str:
    """Why the order cannot be carried out with this service, or ""."""
    if order.role is not AppRole.COPY:
        return "" if original.command else f"service {original.name} has no x-skep.{order.role}"
    if original.dump_of and original.dump_of not in dict(order.volumes):
        return f"the backup has no dump of volume {original.dump_of}, which x-skep.dump_of of {original.name} names"
    missing = dict(order.volumes).keys() - {mount.get("Source") for mount in original.mounts}
    return f"service {original.name} does not mount volume {min(missing)}" if missing else ""


def app_service(order: AppOrder, original: Original, labels: Mapping[str, str]) -> JsonObject:
    """The order's service, without IDs. It reserves nothing, because the original may hold most of the node."""
    container = {key: value for key, value in original.container.items() if key in _SHARED + _OF_ROLE[order.role]}
    if order.role is AppRole.COPY:
        container |= _copy_fields(order, original, labels)
    else:
        container |= _command_fields(order, original, labels)
    for key in container.keys() & {"Env", "Mounts", "Hostname"}:
        container[key] = map_strings(container[key], lambda text: with_workload(text, original.name))
    template = object_at(original.spec, "TaskTemplate")
    if order.role is AppRole.DUMP:  # only a dump may reach the live services
        sysctls = object_at(original.container, "Sysctls")
        container["Sysctls"] = {name: sysctls.get(name, value) for name, value in KEEPALIVE.items()}
        networks = [value_at(network, "Target") for network in list_at(template, "Networks")]
    else:
        networks = [order.name if order.role is AppRole.COPY else order.copy]
    return _service(
        order.name,
        order.node,
        {**labels, HELPER_LABEL: order.role.value},
        {**container, **if_set(Image=order.image)},
        Networks=[{"Target": network} for network in networks],
        Resources=if_set(Limits=value_at(template, "Resources", "Limits")),
    )


def retired(job: JsonObject) -> JsonObject:
    """The spec of a finished job that has no task, and never gets another. Its log is gone with the task."""
    return {**sealed(job), "Mode": {"Replicated": {"Replicas": 0}}}


def copy_network(order: AppOrder, labels: Mapping[str, str]) -> JsonObject:
    """The network of a copy. It is internal and so has no gateway: not even a published port can be reached from it."""
    return {"Name": order.name, "Driver": "overlay", "Internal": True, "CheckDuplicate": True, "Labels": labels}


def chore_service(
    chore: Chore,
    name: str,
    node: str,
    volume: str,
    image: str,
    labels: Mapping[str, str],
    words: Sequence[str] = (),
    *,
    measured: str = "",
) -> JsonObject:
    """A helper job on a volume. Only `open` creates the volume. `words` are further arguments of the script.

    measured: another volume, which the job can read at MEASURED.
    """
    mounts: list[Json] = [{**_mount(volume, labels if chore == "open" else None), "ReadOnly": chore == "check"}]
    if measured:
        mounts.append({**_mount(literal(measured), None), "Target": MEASURED, "ReadOnly": True})
    container: JsonObject = {
        "Image": image,
        "User": "0:0",
        "Command": ["sh", "-c", CHORE_SCRIPT, "skep"],
        "Args": [chore, FOLDER, *words],
        "Mounts": mounts,
        "Healthcheck": {"Test": ["NONE"]},
    }
    return _service(name, node, {**labels, HELPER_LABEL: chore}, container)


def left_out(order: AppOrder, original: Original) -> list[str]:
    """The targets of the mounts that the copy does not get."""
    others = (mount for mount in original.mounts if mount.get("Source") not in dict(order.volumes))
    return [str(mount["Target"]) for mount in others if not is_harmless(mount)]


def other_data(original: Original) -> list[str]:
    """The targets of the writable mounts beside the volume of the dump."""
    others = (mount for mount in original.mounts if mount.get("Source") != original.dump_of)
    writable = (mount for mount in others if mount.get("Type") != "tmpfs" and not mount.get("ReadOnly"))
    return [posixpath.normpath(str(mount["Target"])) for mount in writable]


def _command_fields(order: AppOrder, original: Original, labels: Mapping[str, str]) -> JsonObject:
    """The container fields of a `dump`, `load` or `verify`. It can write none of the original's data."""
    is_dump = order.role is AppRole.DUMP
    own = {"SKEP_HOST": original.name if is_dump else order.copy, "SKEP_COMMAND": literal(original.command)}

    files = (str(value_at(secret, "File", "Name")) for secret in list_at(original.container, "Secrets"))
    mounts = [mount for mount in original.mounts if mount.get("Type") == "tmpfs"]
    if order.role is not AppRole.VERIFY:
        mounts.append({**_mount(order.dump, labels if is_dump else None), "ReadOnly": not is_dump})
    if is_dump and order.recipe and KNOWN_RECIPES[order.recipe].reads_volume:
        mounts += (_read_only(mount) for mount in original.mounts if mount.get("Source") == original.dump_of)
    return {
        "Command": ["sh", "-c", COMMAND_SCRIPT, "skep"],
        "Args": [order.role.value, FOLDER, *(posixpath.join("/run/secrets", file) for file in files)],
        "Env": _variables(original, own),
        "Mounts": mounts,
        "Healthcheck": {"Test": ["NONE"]},
    }


def _variables(original: Original, own: Mapping[str, str]) -> list[Json]:
    """The original's variables with skep's `own`. A recipe also gets the port that the server's command names."""
    words = [str(word) for key in ("Command", "Args") for word in list_at(original.container, key)]
    if (original.database or original.has_report) and (port := port_of(words)):
        own = {**own, "SKEP_PORT": port}
    return with_variables(original.container, own)


def _copy_fields(order: AppOrder, original: Original, labels: Mapping[str, str]) -> JsonObject:
    """The container fields of a copy: the order's volumes in place of the original's, and a changed health check.

    The check runs each second, and never ends the copy: a load may drop the database that it asks for.
    """
    volumes = dict(order.volumes)
    mounts = []
    for mount in original.mounts:
        volume = volumes.get(str(mount.get("Source")))
        if volume and volume != mount["Source"]:  # a scratch volume stands in
            kept = if_set(**{key: value_at(mount, "VolumeOptions", key) for key in ("NoCopy", "Subpath")})
            mounts.append({**mount, "Source": volume, "VolumeOptions": {**kept, "Labels": labels}})
        elif volume or is_harmless(mount):  # the real volume of a load in place, or no data at all
            mounts.append({**mount})
    check: dict[str, Json] = {**object_at(original.container, "Healthcheck"), "Retries": 2**30}
    if original.health_test:
        wrapper = ["sh", "-c", _HEALTH_SCRIPT, "skep"] if original.dump_of else []
        check |= {"Test": ["CMD", *wrapper, *original.health_test], "Interval": NANOSECONDS, "StartPeriod": 0}
    grace = max(GRACE_S * NANOSECONDS, number_at(original.container, "StopGracePeriod")) if original.dump_of else None
    variables = _variables(original, _copy_variables(order, original))
    return {"Mounts": mounts, "Healthcheck": check, **if_set(StopGracePeriod=grace, Env=variables)}


def _copy_variables(order: AppOrder, original: Original) -> Mapping[str, str]:
    """The variables that the copy of a database gets in place of the original's."""
    database = original.database or server_of(order.recipe)
    return SERVERS[database].copy_variables(variables_of(original.container)) if database else {}


def is_harmless(mount: JsonObject) -> bool:
    """Whether a copy keeps the mount: memory, or a host's files that it can only read, such as its settings."""
    if mount.get("Type") == "bind" and mount.get("ReadOnly"):
        paths = (posixpath.normpath("/" + str(mount[end]).lstrip("/")) for end in ("Source", "Target"))
        return not any(map(_SOCKETS.fullmatch, paths))
    return mount.get("Type") == "tmpfs"


def _mount(volume: str, labels: Mapping[str, str] | None) -> JsonObject:
    """The mount of a volume at FOLDER. With `labels` it may create the volume, and without them that must exist."""
    options: JsonObject = {"Labels": labels} if labels else {"DriverConfig": {"Options": {MUST_EXIST: "true"}}}
    return {"Type": "volume", "Source": volume, "Target": FOLDER, "VolumeOptions": {"NoCopy": True, **options}}


def _read_only(mount: JsonObject) -> JsonObject:
    """A mount of the original's volume that can neither create, fill nor change it."""
    existing = _mount(str(mount["Source"]), None)
    options = {**object_at(existing, "VolumeOptions"), **if_set(Subpath=value_at(mount, "VolumeOptions", "Subpath"))}
    return {**existing, "Target": mount["Target"], "ReadOnly": True, "VolumeOptions": options}


def _service(name: str, node: str, labels: Mapping[str, str], container: JsonObject, **more: Json) -> JsonObject:
    """A service of one task on the node with this ID, which is never restarted. `more` are fields of its template."""
    return {
        "Name": name,
        "Labels": labels,
        "Mode": {"Replicated": {"Replicas": 1}},
        "TaskTemplate": {
            **more,
            "ContainerSpec": {**container, "Labels": labels},
            "Placement": {"Constraints": [f"node.id=={node}"]},
            "RestartPolicy": {"Condition": "none"},
            "LogDriver": {"Name": "json-file", "Options": {"max-size": "8m", "max-file": "2"}},
        },
        "EndpointSpec": {"Mode": "dnsrr"},
    }

"""Properties and Init script of the flavor `swarm`. No I/O.

The script is safe to rerun, and needs only a POSIX shell, grep, sed and the Docker client. It contains a join token,
which grants access to the Swarm. Never store or log the script, and never let it print the token or trace commands.
"""

import ipaddress
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Annotated, Literal

import msgspec

from skep.model.errors import Fault, InvalidError, RejectedError
from skep.model.hosts.host_networks import POOL_PREFIX_MAX, ROUTE_PREFIX_MIN
from skep.model.json import RawJson
from skep.model.spec import Allocation
from skep.model.state import Role
from skep.model.swarm.nodes import NODE_LABELS
from skep.model.text_cache import cache_recent
from skep.plugins.flavors.attachments import AttachmentProperties, attachment_faults
from skep.specs.endpoints import is_address
from skep.specs.go_json import Decode, check_types, text, without_nulls
from skep.specs.schema import After, Properties, documented
from skep.specs.validation import read

# --- Properties

MANAGER_COUNTS = (1, 3, 5, 7)
"""The allowed numbers of managers.

An even count adds no fault tolerance, and more than seven managers slow Raft down (semantics.md N1).
"""

ADDRESS_POOL = "AddressPool"

# InfraKit's error texts. skep also accepts seven managers (infrakit-compat.md 4.1).
UNRECOGNIZED = Fault("Unrecognized node Type")
WRONG_COUNT = Fault("Must have 1, 3, or 5 manager logical IDs")

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/-]{0,127}")
_VALUE = re.compile(r"[A-Za-z0-9._:/@+=, -]{0,255}")
_RESERVED = ("swarm-association-id", "skep.")
_INTERFACE = re.compile(r"[A-Za-z][A-Za-z0-9._-]{0,14}")


def _subnet_or_interface(text: str) -> str:
    with suppress(ValueError):
        if not text or _INTERFACE.fullmatch(text) or ("/" in text and ipaddress.ip_network(text)):
            return text
    raise ValueError("must be a subnet such as 10.200.0.0/20, or a network interface such as eth1")


def _pool(text: str) -> str:
    with suppress(ValueError):
        if not text or _is_pool(ipaddress.IPv4Network(text), text):
            return text
    raise ValueError(f"must be an IPv4 subnet from /{ROUTE_PREFIX_MIN} to /{POOL_PREFIX_MAX}, such as 10.76.0.0/16")


def _is_pool(subnet: ipaddress.IPv4Network, text: str) -> bool:
    is_special = subnet.is_loopback or subnet.is_multicast or subnet.is_link_local or subnet[0].is_unspecified
    return str(subnet) == text and ROUTE_PREFIX_MIN <= subnet.prefixlen <= POOL_PREFIX_MAX and not is_special


class SwarmProperties(Properties):
    """Properties of the flavor `swarm`.

    address_pool: the range of the overlay networks, which is fixed when the Swarm is founded.
    advertise: the subnet or interface of the address that the node advertises.
    cluster: the cluster to join. Defaults to the only cluster for workers, and to their own group's for managers.
    docker_restart_command: makes the engine load new labels. Defaults to a reload.
    host: the URL of a manager's engine, for a Swarm that skep did not create.
    init_script_template_url: a template that replaces the built-in script.
    node_labels: labels of the machines' nodes, which the controller changes in place.
    swarm_join_ip: the logical ID of the first manager, if no controller picks it (infrakit-compat.md 4.1).
    """

    type: Literal["manager", "worker"]
    cluster: str = ""
    docker_restart_command: str = ""
    engine_labels: dict[str, str] = msgspec.field(default_factory=dict)
    attachments: dict[str, tuple[AttachmentProperties, ...]] = msgspec.field(default_factory=dict)
    host: str = ""
    init_script_template_url: str = ""
    swarm_join_ip: str = ""
    advertise: Annotated[str, After(_subnet_or_interface)] = ""
    node_labels: dict[str, str] = msgspec.field(default_factory=dict)
    address_pool: Annotated[str, After(_pool)] = ""

    @property
    def role(self) -> Role:
        return Role(self.type)

    @property
    def init_fields(self) -> tuple[str, ...]:
        """The documented names of the properties in use that take effect through Init."""
        without_init = ("type", "cluster", "node_labels", "address_pool")
        names = (name for name in self.__struct_fields__ if name not in without_init)
        return tuple(documented(name) for name in names if getattr(self, name))

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        for part in ("EngineLabels", NODE_LABELS):
            labels = given.get(part)
            if not isinstance(labels, Mapping):
                continue
            for name, value in labels.items():
                # The values of node labels pass through no script.
                yield from _label_faults(str(name), "" if part == NODE_LABELS else str(value), f"{part}.{name}")
        if given.get(NODE_LABELS) and given.get("Host"):
            yield Fault("cannot be combined with Host: add that Swarm to the settings, and set Cluster", NODE_LABELS)
        if given.get(ADDRESS_POOL) and (given.get("Type") == "worker" or given.get("Host")):
            yield Fault("belongs to the managers that found the Swarm", ADDRESS_POOL)


_TYPES: Mapping[str, Decode] = {"DockerRestartCommand": text, "Type": text}
_ZEROS = {"EngineLabels": RawJson(b'""'), "Attachments": RawJson(b"[]")}


@cache_recent
def read_swarm(properties: RawJson, lenient: bool = False) -> SwarmProperties:
    """Parse the properties. Cached, because every reconcile reads the properties of all groups.

    `lenient` uses InfraKit's error texts for an invalid Type and for wrong JSON types.
    """
    if lenient:
        check_types(properties, "schema", _TYPES)
        properties = without_nulls(properties, _ZEROS)
    try:
        return read(properties, SwarmProperties, lenient=lenient)
    except InvalidError as error:
        if not lenient:
            raise
        raise InvalidError([UNRECOGNIZED if fault.path == "Type" else fault for fault in error.faults]) from error


def check_allocation(wanted: SwarmProperties, allocation: Allocation, lenient: bool = False) -> None:
    """Raise InvalidError with all conflicts between the properties and the group's allocation."""
    attachments = attachment_faults(wanted.attachments, allocation.logical_ids, lenient)
    faults = [*_logical_id_faults(allocation), *attachments]
    if wanted.role is Role.MANAGER:
        faults = [*_manager_faults(wanted, allocation, lenient), *faults]
    if faults:
        raise InvalidError(faults)


def _manager_faults(wanted: SwarmProperties, allocation: Allocation, lenient: bool) -> Iterator[Fault]:
    count = len(allocation.logical_ids)
    if count not in MANAGER_COUNTS and lenient:
        yield WRONG_COUNT
    elif not count:
        yield Fault("a manager keeps its address and its disk, so Allocation.LogicalIDs must name each one", "Type")
    elif count not in MANAGER_COUNTS:
        yield Fault(
            f"Allocation.LogicalIDs names {count} managers, but there must be 1, 3, 5 or 7: {_why_not(count)}", "Type"
        )
    if wanted.swarm_join_ip and wanted.swarm_join_ip not in allocation.logical_ids:
        yield Fault("must be one of Allocation.LogicalIDs", "SwarmJoinIP")


def _why_not(count: int) -> str:
    if count > max(MANAGER_COUNTS):
        return "each additional manager slows down writes"
    return f"a majority of {count} is {count // 2 + 1}, so {count} managers tolerate no more failures than {count - 1}"


def _logical_id_faults(allocation: Allocation) -> Iterator[Fault]:
    for logical_id in dict.fromkeys(allocation.logical_ids):
        if not _is_plain(logical_id):
            yield Fault(f"LogicalID {logical_id!r} may contain only letters, digits, spaces and ._:/@+=,-")
        if allocation.logical_ids.count(logical_id) > 1:
            yield Fault(f"LogicalID {logical_id} specified more than once")


def _label_faults(name: str, value: str, path: str) -> Iterator[Fault]:
    if not _NAME.fullmatch(name):
        yield Fault("a label's name may contain only letters, digits and ._/-", path)
    if name.startswith(_RESERVED):
        yield Fault("this label is reserved for skep", path)
    if not _is_plain(value):
        yield Fault("a label's value may contain only letters, digits, spaces and ._:/@+=,-", path)


def check_labels(labels: Mapping[str, str]) -> None:
    """Raise RejectedError for a value that is unsafe in the script. Group IDs and tags are user input."""
    for name, value in labels.items():
        if not _is_plain(value):
            raise RejectedError(
                f"{value!r} is not valid for the engine label {name}, which may contain only letters, digits, "
                "spaces and ._:/@+=,-"
            )


def _is_plain(value: str) -> bool:
    """Whether the value needs no escaping in JSON, in sed or in a shell's single quotes."""
    return _VALUE.fullmatch(value) is not None


# --- Init script

RELOAD_ENGINE = """wait_for 120 answers
kill -HUP "$(cat /var/run/docker.pid)\""""
"""The default commands that make an engine reload its labels, with the signal HUP.

The signal kills a starting engine, so they wait until it responds.
"""


@dataclass(frozen=True, slots=True)
class JoinTarget:
    """How a machine enters the Swarm.

    It joins through `managers` (address:port). Without any, the engine initialises the Swarm.
    Without `advertise`, `logical_id` is advertised if it is an IP address. Otherwise the engine chooses an address.
    """

    logical_id: str | None = None
    managers: Sequence[str] = ()
    token: str = field(default="", repr=False)
    advertise: str = ""
    address_pool: str = ""


def init_script(labels: Mapping[str, str], proof: str, restart: str, target: JoinTarget, prefix: str = "") -> str:
    """Return the Init script. It waits for the label `proof` to confirm that the engine has loaded all labels."""
    parts = [
        _head(prefix),
        _FUNCTIONS.replace("PROOF", shlex.quote(f'"{proof}={labels[proof]}"')),
        _labels(labels),
        f"reload() {{\n{_indented(restart or RELOAD_ENGINE)}\n}}\n",
        _APPLY_LABELS,
        _init_or_join(target),
    ]
    return "\n".join(parts)


def _head(prefix: str) -> str:
    shebang = "" if prefix.startswith("#!") else "#!/bin/sh\n"
    return shebang + (f"{prefix}\n" if prefix else "")


def _indented(text: str) -> str:
    """Indent the text, unless it contains a here document, which indentation would break."""
    return text if "<<" in text else "\n".join(f"    {line}" for line in text.splitlines())


_FUNCTIONS = """\
# Made by skep: gives this engine its labels, then brings it into the Swarm. Running it again does no harm.
set -o errexit
set -o nounset

answers() {
    docker version > /dev/null 2>&1
}

labelled() {
    docker info --format '{{json .Labels}}' 2> /dev/null | grep -qF PROOF
}

joined() {
    [ "$(docker info --format '{{.Swarm.LocalNodeState}}' 2> /dev/null)" = active ]
}

# wait_for SECONDS CONDITION
wait_for() {
    deadline=$(($(date +%s) + $1))
    until "$2"; do
        if [ "$(date +%s)" -ge "$deadline" ]; then
            echo "skep: the engine was not '$2' within $1 s" >&2
            return 1
        fi
        sleep 0.1 2> /dev/null || sleep 1
    done
}
"""


def _labels(labels: Mapping[str, str]) -> str:
    names = "|".join(name.replace(".", r"\.") for name in labels)
    entries = ", ".join(f'"{name}={value}"' for name, value in labels.items())
    return f"labels='{entries}'\nnames='{names}'\n"


# JSON strings contain no raw line breaks, so the file can be joined into one line for sed.
_APPLY_LABELS = r"""# Other settings and labels of the file stay; labels of the same name are replaced.
write_labels() {
    mkdir -p /etc/docker
    [ -s /etc/docker/daemon.json ] || echo '{}' > /etc/docker/daemon.json
    tr '\r\n' '  ' < /etc/docker/daemon.json | sed -E \
        -e "s~\"($names)=[^\"]*\" *(, *)?~~g" \
        -e 's~("labels" *: *\[[^]]*[^], ]) *, *\]~\1]~' -e 'tput' -e ':put' \
        -e "s~\"labels\" *: *\[ *\]~\"labels\": [$labels]~" -e t \
        -e "s~\"labels\" *: *\[~\"labels\": [$labels, ~" -e t \
        -e "s~^ *\{ *\} *\$~{\"labels\": [$labels]}~" -e t \
        -e "s~\{~{\"labels\": [$labels], ~" > /etc/docker/daemon.json.skep
    mv /etc/docker/daemon.json.skep /etc/docker/daemon.json
}

labelled || {
    write_labels
    reload
    wait_for 120 labelled
}
"""


# Every local user can read command arguments, so the shell sends the token in an API request instead.
_JOIN = r"""
# join ADDRESS: through the engine's API. A docker client before 18.09 has no way there but its own command.
join() {
    if ! docker system dial-stdio < /dev/null > /dev/null 2>&1; then
        docker swarm join --token "$token" ${advertise:+--advertise-addr "$advertise"} "$1"
        return
    fi
    body="{\"ListenAddr\":\"0.0.0.0:2377\",\"AdvertiseAddr\":\"$advertise\",\"RemoteAddrs\":[\"$1\"],\"JoinToken\":\"$token\"}"
    head='POST /swarm/join HTTP/1.1\r\nHost: docker\r\nConnection: close\r\nContent-Type: application/json\r\n'
    answer=$(printf "${head}Content-Length: %s\r\n\r\n%s" "${#body}" "$body" | docker system dial-stdio)
    case $answer in
    'HTTP/1.1 200 '*) ;;
    *)
        printf '%s\n' "$answer" | sed -n 's/^{"message":"\(.*\)"}.*$/skep: the engine could not join: \1/p' >&2
        return 1
        ;;
    esac
}
""".lstrip()


_ADDRESS_IN = r"""# address_in SUBNET: this machine's only address in it.
address_in() {
    found=$(ip -o address show to "$1" | sed -E 's~.* inet6? ([^ /]+).*~\1~' | tr '\n' ' ')
    case ${found% } in
    '' | *' '*)
        echo "skep: Advertise needs exactly one address in $1, but this machine has: ${found:-none}" >&2
        return 1
        ;;
    esac
    echo "${found% }"
}

"""


def _init_or_join(target: JoinTarget) -> str:
    """Return the end of the script, which initialises the Swarm or tries to join through each manager."""
    address = target.advertise
    if not address and target.logical_id and is_address(target.logical_id):
        address = target.logical_id
    word = shlex.quote(address)
    search = ""
    if "/" in address:  # the engine finds the address of an interface itself, but not that of a subnet
        search = f"{_ADDRESS_IN}joined || address=$(address_in {word})\n"
        word = '"${address:-}"'
    if not target.managers:
        options = f" --advertise-addr {word}" if address else ""
        options += f" --default-addr-pool {target.address_pool}" if target.address_pool else ""
        # Discard the output, which contains a join token.
        return f"{search}joined ||\n    docker swarm init{options} > /dev/null\n"
    values = f"{search}token={shlex.quote(target.token)}\nadvertise={word}\n\n"
    joins = [f"join {shlex.quote(manager)}" for manager in target.managers]
    # A join that times out continues in the background.
    return values + _JOIN + "\n" + " ||\n    ".join(["joined", *joins, "wait_for 60 joined"]) + "\n"

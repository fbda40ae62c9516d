"""The services and networks of a checkup. Their scripts need only busybox, and `output.py` reads what they print."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from skep.model.disks.disks import STAT_FORMAT
from skep.model.docker.engine import Node
from skep.model.doctor.encryption import ENCRYPTED_OPTION
from skep.model.doctor.forwarding import READ_FORWARDING
from skep.model.hosts.host_networks import LIST_ROUTES
from skep.model.json import Json, JsonObject
from skep.planner.doctor.overlay import MTU_OPTION, NetworkKind, offsets
from skep.planner.render.service_spec import if_set

LIFE_S = 300
"""A container ends by itself after this time, even if no server is left to remove it."""

DISK_SCRIPT = f"""
echo "$(grep '^oom_kill ' /proc/vmstat) $(cat /proc/sys/kernel/random/boot_id)"
stat -f -c '{STAT_FORMAT}' / /etc/hostname /volume && echo measured
"""
"""Prints the kernel's count of kills for memory, and the space and inodes of the file systems at three paths.

These paths lie with the images, the containers' logs and the volumes. Each may be on a disk of its own.
"""

DISK_MOUNT: Json = {"Type": "volume", "Target": "/volume"}
"""An anonymous volume, which is removed with its container."""

HOST_MOUNT: Json = {"Type": "bind", "Source": "/", "Target": "/host", "ReadOnly": True}

FIND_DATA = r"""
data=$(awk '$5 == "/etc/hostname" { device = $3; own = $4 }
    $5 ~ "^/host(/|$)" { devices[NR] = $3; roots[NR] = $4 == "/" ? "" : $4; points[NR] = $5 }
    END { for (n in devices) if (devices[n] == device && index(own, roots[n] "/") == 1)
        print points[n] substr(own, length(roots[n]) + 1) }' /proc/self/mountinfo | while read -r file; do
    file=$(printf %b "$file")
    [ "$file" -ef /etc/hostname ] && echo "${file%/containers/*}" && break
done)
"""
"""Sets `data` to Docker's data directory below /host. A manager does not know that, but /etc/hostname lies in it."""

NODE_SCRIPT = rf"""
{DISK_SCRIPT}
if [ -e /proc/net/ip_vs ]; then echo ipvs loaded
elif grep -qs '/ip_vs\.ko' "/host/lib/modules/$(uname -r)/modules.dep"; then echo ipvs loadable
else echo ipvs missing; fi
if [ -e /sys/fs/cgroup/memory/memory.limit_in_bytes ] || grep -qsw memory /sys/fs/cgroup/cgroup.controllers; then
    echo memory limited
elif [ -e /sys/fs/cgroup/cgroup.controllers ] || [ -e /sys/fs/cgroup/cpu ]; then echo memory unlimited; fi
{FIND_DATA}
if [ -n "$data" ] && cd "$data"; then
    du -skx containers/* | sort -rn | head -n 3 | while read -r kib folder; do
        echo "log $kib $(grep -o '"Name":"/[^"]*' "$folder/config.v2.json" | head -n 1 | cut -d / -f 2)"
    done
    ls volumes >/dev/null && echo volumes $(for name in "$@"; do
        find "volumes/$name/_data" -mindepth 1 -maxdepth 1 | grep -q . && echo "$name"
    done)
    for name in node root-ca; do
        echo "$name $(awk '/BEGIN/ {{ n++ }} n == 1 && !/-/ {{ printf "%s", $0 }}' swarm/certificates/swarm-$name.crt)"
    done
fi 2>/dev/null
for _ in $(seq {LIFE_S}); do echo tick; sleep 1; done
"""
"""Prints a node's disks, IPVS, memory controller, largest logs, volumes and certificates, then a `tick` each second.

The arguments are names of volumes. The times of the ticks in the log show the node's clock.
"""

FLUSH_SCRIPT = "sync -f /volume && echo flushed"

NETWORK_SCRIPT = rf"""
addresses=$(ip -o address show) && routes=$({LIST_ROUTES}) || exit
echo "$addresses" | awk '$3 ~ /^inet/ {{ print "address", $4 }}'
echo "$addresses" | awk '$2 == "docker_gwbridge" && $3 == "inet" {{ print "gateway", $4 }}'
echo "$routes" | sed 's/^/route /'
root=/host
{READ_FORWARDING}
echo end
"""
"""Prints a host's addresses, routes and forwarding."""

PROBE_SCRIPT = rf"""
mtu=$(cat /sys/class/net/eth0/mtu) || exit
passes() {{ ping -4 -c 1 -W 1 -s $(($2 - 28)) "$1." >/dev/null 2>&1; }}
probe() {{
    size=
    while :; do
        if ! said=$(ping -4 -c 1 -W 1 "$1." 2>/dev/null); then
            [ -n "$said" ] && echo "peer $1 0 $mtu" || echo "peer $1 -1 $mtu"
        elif passes "$1" "$mtu"; then
            echo "peer $1 $mtu $mtu"; return
        else
            [ -n "$size" ] || size=84 lost=$mtu
            while [ $((lost - size)) -gt 1 ]; do
                half=$(((size + lost) / 2))
                passes "$1" $half && size=$half || lost=$half
            done
            echo "peer $1 $size $mtu"
        fi
        sleep 1
    done
}}
offsets=$1 own=$(hostname) at=0; shift
for id in "$@"; do [ "$id" = "$own" ] && break; at=$((at + 1)); done
[ $at -lt $# ] && for offset in $offsets; do
    probe "$(echo "$@" | cut -d ' ' -f $(((at + offset) % $# + 1)))" &
done
sleep {LIFE_S}
"""
"""Pings each peer, and prints the largest packet that passes.

The arguments are the offsets and the ring of nodes. A probe's host name is its node's ID, and so a name in DNS.

A list of all tasks would not do: from about 30 on, it no longer fits into an answer that busybox can read.
"""


@dataclass(frozen=True, slots=True)
class Target:
    """A job's name, image and labels. It runs on the `nodes`, and avoids the `others` of its Swarm."""

    name: str
    image: str
    labels: Mapping[str, str]
    nodes: Sequence[Node]
    others: Sequence[Node]


def disk_job(target: Target) -> JsonObject:
    """The job that only measures the disks."""
    return _service(target, DISK_SCRIPT, (), {"Mounts": [DISK_MOUNT]})


def flush_job(target: Target, volume: str) -> JsonObject:
    """The job that writes the file system of a volume to its disk."""
    mount: Json = {"Type": "volume", "Source": volume, "Target": "/volume", "VolumeOptions": {"NoCopy": True}}
    return _service(target, FLUSH_SCRIPT, (), {"Mounts": [mount]})


def node_job(target: Target, volumes: Collection[str]) -> JsonObject:
    """The job that reports on each node."""
    return host_job(target, NODE_SCRIPT, sorted(volumes), DISK_MOUNT)


def host_job(target: Target, script: str, words: Sequence[str], *mounts: Json) -> JsonObject:
    """A job that reads its host's files. It joins no overlay network, because that may be what is broken."""
    return _service(target, script, words, {"Mounts": [HOST_MOUNT, *mounts]})


def network_job(target: Target) -> JsonObject:
    """The job that reads each node's own network. The kernel shows the rules of iptables only with this capability."""
    return _service(target, NETWORK_SCRIPT, (), {"Mounts": [HOST_MOUNT], "CapabilityAdd": ["CAP_NET_ADMIN"]}, "host")


def probe_job(target: Target, network_id: str) -> JsonObject:
    """The probe service. With this name server, an unknown name fails at once and never leaves the container."""
    ring = [node.id for node in target.nodes]
    container: JsonObject = {"Hostname": "{{.Node.ID}}", "DNSConfig": {"Nameservers": ["127.0.0.1"]}}
    return _service(target, PROBE_SCRIPT, [" ".join(map(str, offsets(len(ring)))), *ring], container, network_id)


def probe_network(name: str, labels: Mapping[str, str], kind: NetworkKind, subnet: str) -> JsonObject:
    """A network like those of the kind. Probes on the users' own would take addresses, which may be scarce."""
    options: dict[str, Json] = {}
    if kind.is_encrypted:
        options[ENCRYPTED_OPTION] = ""
    if kind.mtu:
        options[MTU_OPTION] = str(kind.mtu)
    ipam: Json = {"Driver": "default", "Config": [{"Subnet": subnet}]} if subnet else None
    body: JsonObject = {"Name": name, "Driver": "overlay", "Internal": True, "Labels": labels, "Options": options}
    return {**body, **if_set(IPAM=ipam)}


def _service(target: Target, script: str, words: Sequence[str], more: JsonObject, network_id: str = "") -> JsonObject:
    """A global service that runs the script once on each node of the target.

    Like that of a run, it has no job mode. The report is read from its log, whatever the default driver is.
    """
    return {
        "Name": target.name,
        "Labels": target.labels,
        "Mode": {"Global": {}},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": target.image,
                "Labels": target.labels,
                "User": "0:0",
                "Command": ["sh", "-c", script, "doctor"],
                "Args": words,
                "StopSignal": "SIGKILL",
                "Healthcheck": {"Test": ["NONE"]},
                **more,
            },
            "Networks": [{"Target": network_id}] if network_id else [],
            "Placement": {"Constraints": [f"node.id!={node.id}" for node in target.others]},
            "RestartPolicy": {"Condition": "none"},
            "LogDriver": {"Name": "json-file"},
        },
        "EndpointSpec": {"Mode": "dnsrr"},
    }

"""Flavor zookeeper: machines with fixed addresses that form an Apache ZooKeeper ensemble (infrakit-compat.md 4.3)."""

import ipaddress
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Literal

from skep.model.errors import Fault, InvalidError, RejectedError
from skep.model.json import RawJson
from skep.model.machine import InstanceDescription, InstanceSpec, MemberHealth
from skep.model.spec import Allocation
from skep.model.state import Health
from skep.model.text_cache import cache_recent
from skep.plugins.init_scripts import after
from skep.ports import Advance, DrainRequest
from skep.specs.schema import Properties
from skep.specs.validation import read

# InfraKit's error texts.
UNRECOGNIZED = Fault("Unrecognized node Type")
NO_ADDRESSES = Fault("IP addresses are required as LogicalIDs for a ZooKeeper ensemble")

MEMBERS_MAX = 255
"""ZooKeeper's own limit: an ID is a number from 1 to 255."""

_LABEL = r"[A-Za-z0-9]([A-Za-z0-9_-]{0,61}[A-Za-z0-9])?"
_HOST_NAME = re.compile(rf"(?=.{{1,254}}$)({_LABEL}\.)*(?![0-9]+\.?$){_LABEL}\.?")
"""A host name. Its last label is not a number, so that a mistyped IP address does not match."""


class ZookeeperProperties(Properties):
    """Properties of the flavor `zookeeper`.

    `use_docker` runs the image `zookeeper` instead of installing the distribution's package.
    """

    type: Literal["member"]
    use_docker: bool = False


class ZookeeperFlavor:
    """A flavor whose Init starts ZooKeeper, with the group's logical IDs as the ensemble.

    It reports every existing machine as healthy. Draining does nothing.
    `lenient` ignores unknown fields and uses InfraKit's error texts.
    """

    def __init__(self, *, lenient: bool = False) -> None:
        self._lenient = lenient

    async def validate(self, properties: RawJson, allocation: Allocation) -> None:
        _parse(properties, self._lenient)
        faults = list(_faults(allocation))
        if faults:
            raise InvalidError(faults)

    async def prepare(self, properties: RawJson, spec: InstanceSpec, allocation: Allocation) -> InstanceSpec:
        """Append the member's script to any existing Init. Members count from 1 in the order of the logical IDs."""
        wanted = _parse(properties, self._lenient)
        if not spec.logical_id:
            raise RejectedError("Manager nodes require an assigned logical ID")
        members = list(allocation.logical_ids)
        if spec.logical_id not in members:
            raise RejectedError(f"{spec.logical_id} is not one of the group's LogicalIDs: {', '.join(members)}")
        script = _docker_script if wanted.use_docker else _native_script
        return replace(spec, init=after(spec.init, script(members, members.index(spec.logical_id) + 1)))

    async def healthy(self, properties: RawJson, instances: Sequence[InstanceDescription]) -> Sequence[MemberHealth]:
        return [MemberHealth(Health.HEALTHY)] * len(instances)

    async def drain(
        self, properties: RawJson, instance: InstanceDescription, request: DrainRequest, advance: Advance
    ) -> None:
        return None


@cache_recent
def _parse(properties: RawJson, lenient: bool) -> ZookeeperProperties:
    try:
        return read(properties, ZookeeperProperties, lenient=lenient)
    except InvalidError as error:
        if not lenient:
            raise
        raise InvalidError([UNRECOGNIZED if fault.path == "Type" else fault for fault in error.faults]) from error


def _faults(allocation: Allocation) -> Iterator[Fault]:
    """Check the logical IDs. They must be addresses or host names, since they are put into a script."""
    if not allocation.logical_ids:
        yield NO_ADDRESSES
    if len(allocation.logical_ids) > MEMBERS_MAX:
        yield Fault(f"an ensemble has at most {MEMBERS_MAX} members")
    for logical_id in dict.fromkeys(allocation.logical_ids):
        if not _is_address(logical_id) and not _HOST_NAME.fullmatch(logical_id):
            yield Fault(f"LogicalID {logical_id} is not an IP address or a host name")
        if allocation.logical_ids.count(logical_id) > 1:
            yield Fault(f"LogicalID {logical_id} specified more than once")


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return "%" not in text


def _bracketed(address: str) -> str:
    return f"[{address}]" if ":" in address else address


def _native_script(members: Sequence[str], number: int) -> str:
    servers = "\n\n".join(f"server.{index}={_bracketed(ip)}:2888:3888" for index, ip in enumerate(members, 1))
    return f"""\
#!/bin/sh
set -o errexit
set -o nounset

export DEBIAN_FRONTEND=noninteractive
apt-get update
apt-get install -y zookeeperd openjdk-8-jdk-headless || apt-get install -y zookeeperd default-jre-headless

cat << EOF > /etc/zookeeper/conf/zoo.cfg
tickTime=2000
dataDir=/var/lib/zookeeper
clientPort=2181
initLimit=5
syncLimit=2

{servers}
EOF
echo '{number}' > /var/lib/zookeeper/myid
systemctl reload-or-restart zookeeper
"""


def _docker_script(members: Sequence[str], number: int) -> str:
    """Return the Init that runs ZooKeeper in a container.

    ZooKeeper 3.5 and newer require the client port. A member binds its own entry to all addresses.
    """
    servers = " ".join(
        f"server.{index}={'0.0.0.0' if index == number else _bracketed(ip)}:2888:3888;2181"
        for index, ip in enumerate(members, 1)
    )
    return f"""\
#!/bin/sh
set -o errexit
set -o nounset

docker inspect zk > /dev/null 2>&1 || docker run \\
    -p 2181:2181 -p 2888:2888 -p 3888:3888 \\
    -e ZOO_MY_ID={number} -e ZOO_SERVERS='{servers}' \\
    --name zk --restart always -d zookeeper
"""

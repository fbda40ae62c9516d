"""The ports that a Swarm must not open unless the stack file says that they are public.

A Swarm opens a port to everybody who can reach a host, even behind ufw. A written `mode` without an address says that
this is meant. Docker's request has `mode: ingress` for the short form too, so the reader notes a written one in
`ServiceOptions.public_ports`.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum

from skep.model.builds.builds import is_build
from skep.model.databases.database_images import USUAL_PORTS, is_data_store
from skep.model.json import object_at
from skep.model.spec import Port, WorkloadSpec
from skep.model.stack import UNSUPPORTED
from skep.model.stacks.open_ports import mesh_ports

_DATABASE_PORTS = frozenset({*USUAL_PORTS.values(), 1433, 6379, 6432, 11211})
"""The further ones belong to SQL Server, Redis, PgBouncer and Memcached. They show a database in any image."""

_MAIL_PORTS = frozenset({25, 465, 587})


class Privacy(StrEnum):
    """The reason why a port is not meant for everybody."""

    ADDRESS = "address"
    """The file keeps it to one address, which a Swarm ignores."""
    DATABASE = "database"
    MAIL = "mail"
    """In the routing mesh, each visitor has a private address, and mail servers relay for those."""


@dataclass(frozen=True, slots=True)
class PrivatePort:
    """A port that the service with this short name publishes, although its file has not called it public."""

    service: str
    port: Port
    privacy: Privacy


def private_ports(spec: WorkloadSpec, *, leaves_out_databases: bool) -> Iterator[PrivatePort]:
    """The private ports that a stack's service would have open on a Swarm.

    leaves_out_databases: the reader has dropped each database's TCP ports that had no written `mode`.
    """
    origin = spec.stack
    if origin is None:
        return
    # If the entries are invalid on a plain Engine, only this mark tells that some of them have an address.
    hides_addresses = "ports" in object_at(origin.engine_only, UNSUPPORTED)
    in_mesh = {(port.protocol, port.number) for port in mesh_ports(origin.body)}
    is_database = bool(origin.options.database) or (is_data_store(spec.image) and not is_build(spec.image))
    for port in spec.ports:
        has_mode = port.target in origin.options.public_ports or (port.protocol, port.published) not in in_mesh
        has_mode |= is_database and leaves_out_databases and port.protocol == "tcp"
        if port.host_ip or hides_addresses:
            yield PrivatePort(origin.service, port, Privacy.ADDRESS)
        elif has_mode:
            continue
        elif is_database or (port.protocol == "tcp" and port.target in _DATABASE_PORTS):
            yield PrivatePort(origin.service, port, Privacy.DATABASE)
        elif port.protocol == "tcp" and _MAIL_PORTS & {port.target, port.published}:
            yield PrivatePort(origin.service, port, Privacy.MAIL)

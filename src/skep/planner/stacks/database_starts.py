"""Finds the databases whose health alone must not start the services that wait for it.

On an empty volume, the official images run their init scripts against a server that no other container can reach. The
usual health checks, such as `pg_isready -U postgres`, pass meanwhile. skep cannot correct a check, since that would
restart the database. So it also waits until the container listens.
"""

import posixpath
import re
from collections.abc import Mapping

from skep.model.databases.database_images import server_in
from skep.model.spec import WorkloadSpec
from skep.planner.stacks.deploy import StackFacts, is_steady
from skep.planner.volumes.databases import possible_database_volumes

INIT_S = 30 * 60.0
"""The age from which a container's health is enough. It ends the wait for a server that never listens."""

_CLIENT = re.compile(r"pg_isready|psql|mysql|mariadb|mongo")
_SERVER = re.compile(r"-.*|postgres|mysqld|mariadbd|mongod|docker-entrypoint\.sh")
_SOCKET_FOLDER = re.compile(r"(/var)?/run(/.*)?|/tmp/?|.*sock.*")


def awaited_databases(facts: StackFacts, specs: Mapping[str, WorkloadSpec]) -> set[str]:
    """The healthy databases that a service of this deploy still waits for. Services go by their short names."""
    reached = [service for service in facts.services if service.generation == facts.generation]
    healthy = {service.name for service in reached if service.view and service.view.converged and not service.stop}
    healthy |= {service.name for service in facts.services if is_steady(facts, service)}
    waiting = (service for service in facts.services if service.declared and service.generation != facts.generation)
    return {
        dependency.service
        for service in waiting
        for dependency in service.depends_on
        if dependency.condition == "healthy"
        and dependency.service in healthy
        and is_network_database(specs[dependency.service], specs[service.name])
    }


def is_network_database(spec: WorkloadSpec, client: WorkloadSpec) -> bool:
    """Whether a workload is a database server that the `client` can reach only over the network."""
    mounted = {mount.source for mount in client.mounts if mount.source}
    if any(mount.source in mounted and _SOCKET_FOLDER.fullmatch(mount.target) for mount in spec.mounts):
        return False
    test = " ".join(spec.health_check.test) if spec.health_check else ""
    if possible_database_volumes(spec) and _CLIENT.search(test):
        return True
    return bool(server_in(spec.image)) and _starts_server(spec)


def _starts_server(spec: WorkloadSpec) -> bool:
    """Whether a database's image runs its server, and does not just provide the clients."""
    programs = (*spec.command[:1], *spec.args[:1])
    return all(_SERVER.fullmatch(word) or _SERVER.fullmatch(posixpath.basename(word)) for word in programs)

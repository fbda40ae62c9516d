"""Finds the volumes that hold a database's files."""

from skep.model.databases.database_images import server_in
from skep.model.databases.databases import is_within
from skep.model.spec import Mount, WorkloadSpec

_DATA_FOLDERS = ("/var/lib/postgresql", "/var/lib/mysql", "/bitnami/postgresql", "/bitnami/mariadb", "/bitnami/mysql")
"""The folders that hold a server's data in any image."""

_MONGO_FOLDER = "/data/db"


def database_volumes(spec: WorkloadSpec) -> set[str]:
    """The volumes in which a workload keeps a database's files: its `server_volumes`, and the one that it dumps."""
    volumes = server_volumes(spec)
    if spec.stack and spec.stack.options.dump_of:
        volumes.add(spec.stack.options.dump_of)
    return volumes


def server_volumes(spec: WorkloadSpec) -> set[str]:
    """The named volumes among the `server_mounts`."""
    return {mount.source for mount in server_mounts(spec) if mount.type == "volume"}


def server_mounts(spec: WorkloadSpec) -> list[Mount]:
    """The volumes and host folders that a workload writes at the data folder of a known database server.

    The image alone does not tell, because it also serves as a client, as in a job that runs `pg_dump`.
    """
    folders = [*_DATA_FOLDERS, *(value for name, value in spec.env if name == "PGDATA" and value)]
    if server_in(spec.image) == "mongo":
        folders.append(_MONGO_FOLDER)
    written = (mount for mount in spec.mounts if mount.source and not mount.read_only)
    return [mount for mount in written if any(_overlap(mount.target, folder) for folder in folders)]


def possible_database_volumes(spec: WorkloadSpec) -> set[str]:
    """The `database_volumes`, and one at MongoDB's folder under any image, since a build's name tells no server."""
    written = (mount for mount in spec.mounts if mount.type == "volume" and mount.source and not mount.read_only)
    return database_volumes(spec) | {mount.source for mount in written if is_within(mount.target, _MONGO_FOLDER)}


def _overlap(target: str, folder: str) -> bool:
    """Whether either path lies in the other, or they are the same."""
    return is_within(target, folder) or is_within(folder, target)

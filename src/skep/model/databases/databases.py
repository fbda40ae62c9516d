"""The database servers for which skep has its own dumps, and where their official images keep data and passwords.

A service names its server in `x-skep.database`. A *recipe* is one version of skep's commands for that server, such as
`postgres/1`. A set's seal records it with each dump. `servers/` has the record of each server.
"""

import posixpath
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from skep.model.databases.database_images import has_official_layout, has_own_layout, server_in
from skep.model.databases.servers import mariadb, mysql, postgres
from skep.model.databases.servers.record import DatabaseServer, Recipe

Database = Literal["", "postgres", "mariadb", "mysql"]
"""The values of `x-skep.database`. Empty for a service without that key."""

SERVERS: Mapping[Database, DatabaseServer] = {
    "postgres": postgres.SERVER,
    "mariadb": mariadb.SERVER,
    "mysql": mysql.SERVER,
}

KNOWN_RECIPES: Mapping[str, Recipe] = {name: one for server in SERVERS.values() for name, one in server.recipes.items()}
"""The recipes of all servers, by name. A set of a newer skep may name another."""


@dataclass(frozen=True, slots=True)
class Contents:
    """What a loaded dump was found to hold, without the tables of the system and of extensions.

    `names` has the first ten databases.
    """

    databases: int
    tables: int
    rows: int
    names: tuple[str, ...] = ()


def contents_text(contents: Contents) -> str:
    """Word the contents of a dump: `2 databases (billing, shop), 1 table and 10,003 rows`."""
    more = ", …" if contents.databases > len(contents.names) else ""
    names = f" ({', '.join(contents.names)}{more})" if contents.names else ""
    databases = _counted(contents.databases, "database")
    return f"{databases}{names}, {_counted(contents.tables, 'table')} and {_counted(contents.rows, 'row')}"


def _counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def database_named(name: str) -> Database:
    """The value of `x-skep.database` with this name, or "" if skep has no dumps for such a server."""
    return next((database for database in SERVERS if database == name), "")


def server_of(recipe: str) -> Database:
    """The value of `x-skep.database` that a recipe belongs to. Empty for no recipe, and for an unknown server's."""
    return database_named(recipe.partition("/")[0])


# --- The data


@dataclass(frozen=True, slots=True)
class DataFolder:
    """The folder of a server's data.

    volume: the `VOLUME` of the image, or empty if that is unknown. Docker puts an anonymous volume there, unless the
        service has a mount at exactly this path.
    is_certain: the service names the path, or its image is known to use it. No message may advise any other path.
    """

    path: str
    volume: str
    is_certain: bool

    @property
    def mount_point(self) -> str:
        """The best place for the service's volume."""
        return self.volume if self.volume and is_within(self.path, self.volume) else self.path

    def holder(self, targets: Collection[str]) -> str:
        """The one of these mount targets that has the data, or ""."""
        around = (target for target in (*targets, self.volume) if target and is_within(self.path, target))
        innermost = max(around, key=len, default="")
        return innermost if innermost in targets else ""


def data_folder(
    database: Database, image: str, variables: Mapping[str, str], words: Sequence[str], targets: Collection[str]
) -> DataFolder:
    """Find the folder of a service's data. `words` are its command, and `targets` the paths of its mounts."""
    server = SERVERS[database]
    layout = server.layout(image, targets)
    setting = server.folder_setting
    if named := _option(words, setting) if setting.startswith("--") else variables.get(setting):
        return DataFolder(posixpath.normpath(named), layout.volume, is_certain=True)
    is_official = has_official_layout(image) and server_in(image) == database
    return DataFolder(layout.path, layout.volume, is_certain=is_official and bool(layout.volume))


def has_former_mount(image: str, variables: Mapping[str, str], targets: Collection[str]) -> bool:
    """Whether PostgreSQL's official image, from 18 on, has a mount at the data folder of the earlier versions.

    With such a mount, the image creates no database, and exits.
    """
    folder = data_folder("postgres", image, variables, (), targets)
    is_moved = folder.volume == postgres.POSTGRES_HOME and "PGDATA" not in variables
    return folder.is_certain and is_moved and postgres.FORMER_DATA in targets


def suitable_database(
    image: str, variables: Mapping[str, str], words: Sequence[str], mounts: Mapping[str, str]
) -> Database:
    """The `x-skep.database` that a service could add without any other change, or "".

    `mounts` has the named volume at the path of each mount, or "" for a mount of another kind.
    """
    database = database_named(server_in(image))
    if not database or SERVERS[database].image_fault(image) or SERVERS[database].login_fault(variables):
        return ""
    folder = data_folder(database, image, variables, words, mounts)
    if has_own_layout(image) and not folder.is_certain:
        return ""
    return database if mounts.get(folder.holder(mounts)) else ""


def is_within(path: str, folder: str) -> bool:
    """Whether a path is this folder, or lies below it."""
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


# --- The connection


def port_of(words: Sequence[str]) -> str:
    """The port that a server's command names, or "". The clients find a port in the variables by themselves."""
    port = _option(words, "--port", "-p", "-P", "port")
    return port if port.isdecimal() else ""


def _option(words: Sequence[str], *names: str) -> str:
    """The last value of an option, written as `NAME VALUE` or `NAME=VALUE`, also within a shell's command."""
    values = re.findall(rf"(?:^|\s)(?:{'|'.join(names)})[= ](\S+)", " ".join(words))
    return str(values[-1]) if values else ""

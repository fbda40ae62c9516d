"""The database servers for which skep has its own dumps, and where their official images keep data and passwords.

A service names its server in `x-skep.database`. A *recipe* is one version of skep's commands for that server, such as
`postgres/1`. A set's seal records it with each dump. `planner/sets/recipes.py` has the commands.
"""

import posixpath
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from skep.model.database_images import has_official_layout, has_own_layout, major_of, server_in

Database = Literal["", "postgres", "mariadb"]
"""The values of `x-skep.database`. Empty for a service without that key."""

RECIPES: Mapping[Database, str] = {"postgres": "postgres/1", "mariadb": "mariadb/1"}
"""The recipe of new dumps. Give it a new number if the older `load` could not read them."""

POSTGRES_HOME = "/var/lib/postgresql"
_POSTGRES_DATA = f"{POSTGRES_HOME}/data"
_MARIADB_DATA = "/var/lib/mysql"
_MOVED_IN = 18
"""From this version on, the image of PostgreSQL keeps its data in a folder for each major version."""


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


def server_of(recipe: str) -> str:
    """The value of `x-skep.database` that a recipe belongs to."""
    return recipe.partition("/")[0]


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
    default = _official_folder(database, image, targets)
    named = _option(words, "--datadir") if database == "mariadb" else variables.get("PGDATA")
    return DataFolder(posixpath.normpath(named), default.volume, is_certain=True) if named else default


def _official_folder(database: Database, image: str, targets: Collection[str]) -> DataFolder:
    """The folder that the official image of the same version uses."""
    is_certain = has_official_layout(image) and server_in(image) == database
    if database == "mariadb":
        return DataFolder(_MARIADB_DATA, _MARIADB_DATA, is_certain)
    major = int(major_of(image).partition(".")[0] or 0) if server_in(image) == "postgres" else 0
    if not major:  # the mounts must tell the version, and a drill shows whether they are right
        versioned = (path for path in sorted(targets) if re.fullmatch(rf"{POSTGRES_HOME}/\d+(/docker)?", path))
        return DataFolder(next(versioned, _POSTGRES_DATA), "", is_certain=False)
    if major < _MOVED_IN:
        return DataFolder(_POSTGRES_DATA, _POSTGRES_DATA, is_certain)
    return DataFolder(f"{POSTGRES_HOME}/{major}/docker", POSTGRES_HOME, is_certain)


def suitable_database(
    image: str, variables: Mapping[str, str], words: Sequence[str], mounts: Mapping[str, str]
) -> Database:
    """The `x-skep.database` that a service could add without any other change, or "".

    `mounts` has the named volume at the path of each mount, or "" for a mount of another kind.
    """
    database = next((database for database in RECIPES if database == server_in(image)), None)
    if database is None or login_fault(database, variables):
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


def login_variables(database: Database) -> tuple[str, ...]:
    """The variables from which a recipe takes its login. Each may also be given as a file, in `NAME_FILE`."""
    if database == "postgres":
        return ("POSTGRES_USER", "POSTGRES_PASSWORD")
    return ("MARIADB_ROOT_PASSWORD", "MYSQL_ROOT_PASSWORD")


def login_fault(database: Database, variables: Mapping[str, str]) -> str:
    """Why a recipe could not log in to a server with these variables as its superuser, or ""."""

    def has(*names: str) -> bool:
        return any(variables.get(name) or variables.get(f"{name}_FILE") for name in names)

    if database == "postgres":
        if has("POSTGRES_PASSWORD") or variables.get("POSTGRES_HOST_AUTH_METHOD") == "trust":
            return ""
        return "the dump needs the superuser's password. Set POSTGRES_PASSWORD_FILE or POSTGRES_PASSWORD"
    advice = "Give root a password in the database, and name it in MARIADB_ROOT_PASSWORD_FILE"
    for name in ("MARIADB_RANDOM_ROOT_PASSWORD", "MYSQL_RANDOM_ROOT_PASSWORD", "MARIADB_ROOT_PASSWORD_HASH"):
        if has(name):
            return f"the dump needs root's password, which {name} keeps from skep. {advice} instead"
    for name in ("MARIADB_ROOT_HOST", "MYSQL_ROOT_HOST"):
        if variables.get(name) in ("localhost", "127.0.0.1", "::1"):
            return f"the dump logs in as root from another container, which {name} forbids. Create root@'%' without it"
    if has(*login_variables(database), "MARIADB_ALLOW_EMPTY_ROOT_PASSWORD", "MYSQL_ALLOW_EMPTY_PASSWORD"):
        return ""
    return f"the dump needs root's password, because no other user sees all databases. {advice}"

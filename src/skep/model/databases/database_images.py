"""What the name and the variables of an image tell about the database server in it."""

import re
from collections.abc import Collection, Mapping
from typing import Literal

from skep.model.builds.builds import is_build
from skep.model.docker.images import normal, repository

Server = Literal["", "postgres", "mariadb", "mysql", "mongo"]
"""The servers whose images skep knows. Empty for any other image."""

_SERVERS: dict[str, Server] = {
    **dict.fromkeys(("postgres", "postgresql", "postgis", "pgvector", "timescaledb"), "postgres"),
    "mariadb": "mariadb",
    "mysql": "mysql",
    "mongo": "mongo",
}
"""By the last part of an image's name, its server."""

USUAL_PORTS: dict[str, int] = {"postgres": 5432, "mariadb": 3306, "mysql": 3306, "mongo": 27017}
"""By server, the port on which it listens by default."""

_OTHER_DATABASES = re.compile(
    r"(clickhouse|elasticsearch|opensearch|mysql|percona|mongodb|mongodb-community|mongodb-enterprise)(-server)?"
)
"""The last parts of the names of further databases. skep knows nothing about their files."""

_CACHES = re.compile(r"(redis|redis-stack|valkey|keydb|memcached)(-server)?")

_REDIS = re.compile(r"(redis|redis-stack|valkey|keydb)(-server)?")
"""The last parts of the names of Redis and its forks."""

_OFFICIAL_LAYOUT = re.compile(
    r"(.*/library/)?(postgres|mariadb|mysql)|(.*/)?(postgis/postgis|pgvector/pgvector|timescale/timescaledb)"
)
_OWN_LAYOUT = re.compile(r"(^|/)(bitnami[a-z]*/|linuxserver/|timescaledb-ha:)|:.*-bitnami")

_PG_TAG = re.compile(r"(?:^|-)pg(\d\d)(?!\d)")
"""The version in the tags of an extension's images, such as `0.8.1-pg17`. Their first number is the extension's."""

_POSTGRES_TAG = re.compile(r"(9\.\d|[1-9]\d)(?!\d)")
_TWO_NUMBERS = re.compile(r"(\d+\.\d+)")
_MAJOR: dict[Server, re.Pattern[str]] = {
    "postgres": _POSTGRES_TAG,
    "mariadb": _TWO_NUMBERS,  # `mariadb:11` has been 11.4 and 11.8, and the older cannot read the newer's files
    "mysql": _TWO_NUMBERS,
    "mongo": re.compile(r"([34]\.\d+|[5-9]|[1-9]\d)(?!\d)"),
}

_VERSION_VARIABLES: dict[Server, str] = {
    "postgres": "PG_MAJOR",
    "mariadb": "MARIADB_VERSION",
    "mysql": "MYSQL_VERSION",
    "mongo": "MONGO_VERSION",
}
"""The variables in which the official images, and all that are built on them, name their version."""

_UPGRADES_ITSELF = "PGTARGET"
"""A variable of pgautoupgrade's images, which convert the files of older versions."""


def tag_of(image: str) -> str:
    """The tag of an image, which is `latest` if it names none."""
    return normal(image.partition("@")[0]).rpartition(":")[2]


def server_in(image: str) -> Server:
    """The database server that an image is known to have."""
    if _PG_TAG.search(tag_of(image)):
        return "postgres"
    return _SERVERS.get(repository(image).rpartition("/")[2], "")


def is_database_server(image: str) -> bool:
    """Whether an image is known to have a database server. A cache such as Redis is none."""
    return bool(server_in(image) or _OTHER_DATABASES.fullmatch(repository(image).rpartition("/")[2]))


def is_data_store(image: str) -> bool:
    """Whether an image is known to have a database or a cache such as Redis."""
    return is_database_server(image) or bool(_CACHES.fullmatch(repository(image).rpartition("/")[2]))


def is_redis(image: str) -> bool:
    """Whether an image is known to have Redis or a fork, with the official image's folder of data."""
    return bool(_REDIS.fullmatch(repository(image).rpartition("/")[2])) and not has_own_layout(image)


def has_own_layout(image: str) -> bool:
    """Whether an image is known to keep its data elsewhere than the official image of its server."""
    return bool(_OWN_LAYOUT.search(f"{repository(image)}:{tag_of(image)}"))


def has_official_layout(image: str) -> bool:
    """Whether an image is known to keep its data where the official one does. Of most images, neither is known."""
    return bool(_OFFICIAL_LAYOUT.fullmatch(repository(image))) and not has_own_layout(image)


def major_of(image: str) -> str:
    """The major version of an image's server, such as `17` or `11.8`. Empty if its tag does not tell, as `latest`."""
    tag = tag_of(image)
    pattern = _MAJOR.get(server_in(image))
    found = _PG_TAG.search(tag) or (pattern.match(tag) if pattern else None)
    return found[1] if found else ""


def names_version(image: str) -> bool:
    """Whether an image's name tells its server's major version. The tag of a build only looks as if it might."""
    return bool(major_of(image)) and not is_build(image)


def official_twin(variables: Mapping[str, str]) -> str:
    """The official image that reads the same files as an image with these variables, such as `postgres:17`, or ""."""
    if _UPGRADES_ITSELF in variables:
        return ""
    for server, name in _VERSION_VARIABLES.items():
        version = variables.get(name, "").rpartition(":")[2]  # MariaDB's begins with Debian's epoch: `1:11.4.3+maria`
        if found := _MAJOR[server].match(version):
            return f"{server}:{found[1]}"
    return ""


def writer_of(image: str, postgres_majors: Collection[str]) -> str:
    """The image that has written a volume: its service's `image`, unless the files are of other versions of PostgreSQL.

    That happens if the service got a new major version, and its volume was not restored from a dump.
    """
    major = major_of(image)
    is_contradicted = bool(major and postgres_majors) and major not in postgres_majors
    return f"postgres:{max(postgres_majors)}" if is_contradicted else image

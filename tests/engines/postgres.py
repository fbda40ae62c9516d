"""Images with this host's PostgreSQL, Debian 13's or conda-forge's, for engines that reach no registry."""

import os
from collections.abc import Iterable
from pathlib import Path

from skep.docker.node_image import Entry, example_entries, libraries
from tests.engines import conda, debian
from tests.engines.host import EngineMissingError, HostEngine

IMAGE = "skep/postgres-rows:1"
"""An image of a user's own. Named `postgres`, it would need a tag with its version, or a restore is refused."""
DATA = "/var/lib/postgresql/data"
SECOND_SERVER = f"{DATA}/second-server"
"""A file that a container leaves if another one has the directory open. PostgreSQL cannot see into other containers."""

_START = f"""#!/bin/sh
set -e
exec 9>>{DATA}/lock
flock -n 9 || {{ hostname >>{SECOND_SERVER}; exit 1; }}
if [ ! -d "$PGDATA" ]; then
    rm -rf "$PGDATA.new"
    initdb --no-sync --auth=trust "$PGDATA.new"
    echo 'CREATE TABLE rows (id int PRIMARY KEY)' | postgres --single -D "$PGDATA.new" postgres
    echo 'host all all samenet trust' >>"$PGDATA.new/pg_hba.conf"
    mv "$PGDATA.new" "$PGDATA"
fi
exec postgres -k /tmp -h 0.0.0.0
"""

_ENTRYPOINT = r"""#!/bin/sh
set -e
case $1 in -*) set -- postgres "$@";; esac
[ "$1" = postgres ] || exec "$@"
for name in POSTGRES_USER POSTGRES_PASSWORD POSTGRES_DB; do
    eval "file=\$${name}_FILE"
    [ -z "$file" ] || export "$name=$(cat "$file")"
    unset "${name}_FILE"
done
export POSTGRES_USER="${POSTGRES_USER:-postgres}"
mkdir -p "$PGDATA"
if [ "$(id -u)" = 0 ]; then
    chown -R postgres "$PGDATA"
    chmod 700 "$PGDATA"
    exec /usr/bin/setpriv --reuid=70 --regid=70 --clear-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    if [ "$PGDATA" = "/var/lib/postgresql/$PG_MAJOR/docker" ]; then
        for old in /var/lib/postgresql /var/lib/postgresql/data /var/lib/postgresql/*/docker; do
            [ ! -s "$old/PG_VERSION" ] || { echo "Error: $old has the data of another version" >&2; exit 1; }
        done
        ! grep -q ' /var/lib/postgresql/data ' /proc/self/mountinfo || { echo 'Error: an unused mount' >&2; exit 1; }
    fi
    [ "$POSTGRES_HOST_AUTH_METHOD" = trust ] || : "${POSTGRES_PASSWORD:?a new database needs a password}"
    printf '%s\n' "${POSTGRES_PASSWORD:-unused}" | initdb --no-sync --username="$POSTGRES_USER" --pwfile=/dev/stdin
    echo "host all all all ${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}" >>"$PGDATA/pg_hba.conf"
    echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
    PGPORT=5432 pg_ctl --wait --options="-c listen_addresses=''" start
    database=${POSTGRES_DB:-$POSTGRES_USER}
    sql() { PGHOST= psql -v ON_ERROR_STOP=1 -p 5432 -U "$POSTGRES_USER" "$@"; }
    [ "$database" = postgres ] || sql -d postgres -c "CREATE DATABASE \"$database\""
    for script in /docker-entrypoint-initdb.d/*.sql; do
        [ ! -e "$script" ] || sql -d "$database" -f "$script"
    done
    pg_ctl --wait stop
fi
exec "$@"
"""

_CLIENTS = ("psql", "pg_isready", "pg_dump", "pg_dumpall", "pg_restore", "dropdb")
_PROGRAMS = ("initdb", "postgres", "pg_ctl", *_CLIENTS)
_USERS = Entry("etc/passwd", text="root:x:0:0::/root:/bin/sh\npostgres:x:70:70::/tmp:/bin/sh\n")


def build(engine: HostEngine) -> None:
    """Import IMAGE into the engine. Its database has the table `rows (id int)`."""
    entries = [*_server_entries(), Entry("dump", mode=0o777), Entry("start", text=_START)]
    variables = f"ENV PATH={search_path()} PGDATA={DATA}/pg PGHOST=/tmp TZ=GMT"
    engine.import_image(IMAGE, entries, variables, 'ENTRYPOINT ["/start"]', "USER postgres")


def build_like_official(engine: HostEngine, image: str, major: int = 0) -> str:
    """As Docker's `postgres`, it has a VOLUME, starts as root, needs a password and runs init scripts.

    `major` is 17 or 18 for that version from conda-forge, and 0 for this host's. 17 has pgvector and PostGIS, and its
    `sh` is dash, as on Debian. The others have that of busybox, as on Alpine.
    """
    return _import_like_official(engine, image, major, _conda_entries(major) if major else _server_entries())


def build_with_timescale(engine: HostEngine, image: str) -> str:
    """Debian 13's PostgreSQL 17 with TimescaleDB, which it preloads as the vendor's image does.

    Debian has the Apache edition, which lacks compression, continuous aggregates and policies.
    """
    root = debian.files("postgresql-17-timescaledb", "postgresql-client-17")
    patterns = ("lib/postgresql/17/*/*", "lib/locale/**/*", "share/postgresql/17/**/*", "share/zoneinfo/**/GMT")
    settings = "usr/share/postgresql/17/postgresql.conf.sample"
    entries = [
        *(entry for entry in example_entries() if entry.path != _USERS.path),
        *(entry for entry in debian_entries(root, patterns) if entry.path != settings and "LLVM" not in entry.path),
        Entry(settings, text="shared_preload_libraries = timescaledb\ntimescaledb.telemetry_level = off\njit = off\n"),
        Entry("usr/bin/setpriv", Path("/usr/bin/setpriv")),
        _USERS,
    ]
    return _import_like_official(engine, image, 17, with_dash(entries))


def debian_entries(root: Path, patterns: Iterable[str]) -> list[Entry]:
    """The libraries of a folder from `debian.files`, and the files below its `usr` that match these patterns."""
    found = (path for pattern in (*patterns, "lib*/ld-*", "lib/*/*.so.*") for path in (root / "usr").glob(pattern))
    files = [path for path in found if not path.is_dir()]
    return [
        *(Entry(str(path.relative_to(root)), path) for path in files if not path.is_symlink()),
        *(Entry(str(path.relative_to(root)), link=str(path.readlink())) for path in files if path.is_symlink()),
        *(Entry(name, link=f"usr/{name}") for name in ("lib", "lib64")),
    ]


def _import_like_official(engine: HostEngine, image: str, major: int, server: Iterable[Entry]) -> str:
    volume = data_mount(major)
    version = major or host_major()
    data = f"{volume}/{major}/docker" if major >= 18 else volume
    entries = [
        *(entry for entry in server if entry.path != volume[1:]),  # an engine imports no path twice
        Entry(volume[1:], mode=0o1777),
        Entry("run/postgresql", mode=0o1777),
        Entry("entrypoint", text=_ENTRYPOINT),
    ]
    path = f"/usr/lib/postgresql/{version}/bin:/usr/bin:/bin"
    variables = f"ENV PATH={path} PG_MAJOR={version} PGDATA={data} TZ=GMT{' LANG=C.utf8' if major else ''}"
    settings = (f"VOLUME {volume}", "EXPOSE 5432", 'ENTRYPOINT ["/entrypoint"]', 'CMD ["postgres"]')
    engine.import_image(image, entries, variables, *settings)
    container = engine.docker("create", "--stop-signal=SIGINT", image)  # Engine 20.10 imports no STOPSIGNAL
    engine.docker("commit", container, image)
    engine.docker("rm", "--volumes", container)
    return image


def data_mount(major: int) -> str:
    """The path at which the official image of this version expects its volume."""
    return "/var/lib/postgresql" if major >= 18 else DATA


def with_dash(entries: Iterable[Entry]) -> list[Entry]:
    """The same file system with this host's dash as its `sh`. It must have a C library."""
    return [*(entry for entry in entries if entry.path != "bin/sh"), Entry("bin/sh", Path("/bin/dash"))]


def client_entries() -> list[Entry]:
    """A file system with busybox and psql."""
    return [*example_entries(), *_with_libraries([_home() / "bin/psql"])]


def host_major() -> str:
    """The major version of this host's PostgreSQL, which IMAGE has."""
    return _home().name


def search_path() -> str:
    return f"{_home()}/bin:/usr/bin:/bin"


def _home() -> Path:
    homes = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    if not homes:
        raise EngineMissingError("PostgreSQL is missing: run scripts/setup --dev")
    return homes[-1].parents[1]


def _server_entries() -> list[Entry]:
    home = _home()
    programs = [home / "bin" / name for name in _PROGRAMS]
    modules = [home / "lib" / name for name in ("plpgsql.so", "dict_snowball.so", "hstore.so")]
    shared = [path for path in Path("/usr/share/postgresql", home.name).rglob("*") if path.is_file()]
    return [
        *(entry for entry in example_entries() if entry.path != "etc/passwd"),
        *_with_libraries([*programs, Path("/usr/bin/flock"), Path("/usr/bin/setpriv")]),
        *(Entry(str(path)[1:], path.resolve()) for path in (*modules, *shared)),
        _USERS,
        Entry(DATA[1:], mode=0o777),
    ]


def _conda_entries(major: int) -> list[Entry]:
    home = f"/usr/lib/postgresql/{major}"
    root = conda.postgres(major, home)
    modules = ("plpgsql", "dict_snowball", "hstore", "utf8_and_iso8859_1", "vector", "postgis-3")
    shared = ("*.*", "extension/*", "timezonesets/*", "tsearch_data/*", "proj/proj.*")
    programs = [root / "bin" / name for name in _PROGRAMS]
    programs += (path for name in modules for path in root.glob(f"lib/{name}.so"))
    data = [path for pattern in shared for path in (root / "share").glob(pattern) if not path.is_symlink()]
    data += (root / "share/zoneinfo" / zone for zone in ("GMT", "UTC"))
    data += Path("/usr/lib/locale/C.utf8").rglob("*")
    files = {str(path): path for path in (*programs, *data) if path.is_file()}
    files |= libraries([*programs, Path("/usr/bin/setpriv")])
    placed = {os.path.normpath(path).replace(str(root), home): source.resolve() for path, source in files.items()}
    entries = [
        *(entry for entry in example_entries() if entry.path != _USERS.path),
        *(Entry(path[1:], source) for path, source in placed.items()),
        Entry("usr/bin/setpriv", Path("/usr/bin/setpriv")),
        _USERS,
    ]
    return with_dash(entries) if major == 17 else entries


def _with_libraries(programs: list[Path]) -> list[Entry]:
    files = {str(path): path.resolve() for path in programs} | dict(libraries(programs))
    return [Entry(path[1:], source) for path, source in files.items()]

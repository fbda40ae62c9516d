"""Images with this host's PostgreSQL, for engines that reach no registry."""

from pathlib import Path

from skep.docker.node_image import Entry, example_entries, libraries
from tests.engines.host import EngineMissingError, HostEngine

IMAGE = "skep/postgres:1"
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

_ENTRYPOINT = """#!/bin/sh
set -e
[ "$1" = postgres ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
    chown postgres "$PGDATA"
    chmod 700 "$PGDATA"
    exec /usr/bin/setpriv --reuid=70 --regid=70 --clear-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    [ -z "$POSTGRES_PASSWORD_FILE" ] || POSTGRES_PASSWORD=$(cat "$POSTGRES_PASSWORD_FILE")
    echo "${POSTGRES_PASSWORD:?a new database needs a password}" | initdb --pwfile=/dev/stdin
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
    pg_ctl --wait --options="-c listen_addresses=''" start
    [ -z "$POSTGRES_DB" ] || psql -d postgres -c "CREATE DATABASE $POSTGRES_DB"
    for script in /docker-entrypoint-initdb.d/*.sql; do
        [ ! -e "$script" ] || psql -v ON_ERROR_STOP=1 -d "${POSTGRES_DB:-postgres}" -f "$script"
    done
    pg_ctl --wait stop
fi
exec "$@" -h 0.0.0.0
"""


def build(engine: HostEngine) -> None:
    """Import IMAGE into the engine. Its database has the table `rows (id int)`."""
    entries = [*_server_entries(), Entry("dump", mode=0o777), Entry("start", text=_START)]
    variables = f"ENV PATH={search_path()} PGDATA={DATA}/pg PGHOST=/tmp TZ=GMT"
    engine.import_image(IMAGE, entries, variables, 'ENTRYPOINT ["/start"]', "USER postgres")


def build_like_official(engine: HostEngine, image: str) -> str:
    """As Docker's `postgres`, it has a VOLUME, starts as root, needs a password and runs init scripts."""
    entries = [*_server_entries(), Entry("run/postgresql", mode=0o1777), Entry("entrypoint", text=_ENTRYPOINT)]
    variables = f"ENV PATH={search_path()} PGDATA={DATA} TZ=GMT"
    settings = (f"VOLUME {DATA}", "EXPOSE 5432", 'ENTRYPOINT ["/entrypoint"]', 'CMD ["postgres"]')
    engine.import_image(image, entries, variables, *settings)
    container = engine.docker("create", "--stop-signal=SIGINT", image)  # Engine 20.10 imports no STOPSIGNAL
    engine.docker("commit", container, image)
    engine.docker("rm", "--volumes", container)
    return image


def client_entries() -> list[Entry]:
    """A file system with busybox and psql."""
    return [*example_entries(), *_with_libraries([_home() / "bin/psql"])]


def search_path() -> str:
    return f"{_home()}/bin:/usr/bin:/bin"


def _home() -> Path:
    homes = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    if not homes:
        raise EngineMissingError("PostgreSQL is missing: run scripts/setup --dev")
    return homes[-1].parents[1]


def _server_entries() -> list[Entry]:
    home = _home()
    clients = ("psql", "pg_isready", "pg_dump", "pg_dumpall", "pg_restore", "dropdb")
    programs = [home / "bin" / name for name in ("initdb", "postgres", "pg_ctl", *clients)]
    modules = [home / "lib" / name for name in ("plpgsql.so", "dict_snowball.so", "hstore.so")]
    shared = [path for path in Path("/usr/share/postgresql", home.name).rglob("*") if path.is_file()]
    return [
        *(entry for entry in example_entries() if entry.path != "etc/passwd"),
        *_with_libraries([*programs, Path("/usr/bin/flock"), Path("/usr/bin/setpriv")]),
        *(Entry(str(path)[1:], path.resolve()) for path in (*modules, *shared)),
        Entry("etc/passwd", text="root:x:0:0::/root:/bin/sh\npostgres:x:70:70::/tmp:/bin/sh\n"),
        Entry(DATA[1:], mode=0o777),
    ]


def _with_libraries(programs: list[Path]) -> list[Entry]:
    files = {str(path): path.resolve() for path in programs} | dict(libraries(programs))
    return [Entry(path[1:], source) for path, source in files.items()]

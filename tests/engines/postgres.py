"""An image with this host's PostgreSQL, for engines that reach no registry."""

import tempfile
from pathlib import Path

from skep.docker.node_image import Entry, example_entries, libraries, write_tar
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


def build(engine: HostEngine) -> None:
    """Import IMAGE into the engine. Its database has the table `rows (id int)`."""
    homes = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    if not homes:
        raise EngineMissingError("PostgreSQL is missing: run scripts/setup --dev")
    home = homes[-1].parents[1]
    programs = [home / "bin" / name for name in ("initdb", "postgres", "psql", "pg_isready", "pg_dump")]
    programs.append(Path("/usr/bin/flock"))
    modules = [home / "lib" / name for name in ("plpgsql.so", "dict_snowball.so")]
    shared = [path for path in Path("/usr/share/postgresql", home.name).rglob("*") if path.is_file()]
    entries = [
        *(entry for entry in example_entries() if entry.path != "etc/passwd"),
        *(Entry(str(path)[1:], path.resolve()) for path in (*programs, *modules, *shared)),
        *(Entry(path[1:], source) for path, source in libraries(programs).items()),
        Entry("etc/passwd", text="root:x:0:0::/root:/bin/sh\npostgres:x:70:70::/tmp:/bin/sh\n"),
        Entry(DATA[1:], mode=0o777),
        Entry("dump", mode=0o777),
        Entry("start", text=_START),
    ]
    settings = (
        f"ENV PATH={home}/bin:/usr/bin:/bin PGDATA={DATA}/pg PGHOST=/tmp TZ=GMT",
        'ENTRYPOINT ["/start"]',
        "USER postgres",
    )
    with tempfile.NamedTemporaryFile() as tar:
        write_tar(entries, tar)
        tar.flush()
        changes = [word for setting in settings for word in ("--change", setting)]
        engine.docker("import", *changes, tar.name, IMAGE)

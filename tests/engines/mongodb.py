"""An image with conda-forge's MongoDB, for engines that reach no registry."""

from pathlib import Path

from skep.docker.node_image import Entry, example_entries
from tests.engines import conda
from tests.engines.host import HostEngine

DATA = "/data/db"
SHELL = "/opt/shell/bin/mongo"

_ENTRYPOINT = rf"""#!/bin/sh
set -e
if [ ! -e {DATA}/WiredTiger ]; then
    mongod --bind_ip 127.0.0.1 &
    until {SHELL} --quiet --eval 'quit(0)' >/dev/null; do kill -0 $!; sleep 0.2; done
    password=$(cat "$MONGO_INITDB_ROOT_PASSWORD_FILE")
    {SHELL} admin --eval "db.createUser({{user: '$MONGO_INITDB_ROOT_USERNAME', pwd: '$password', roles: ['root']}})"
    kill $!; wait
fi
exec mongod --auth --bind_ip_all
"""

_PROGRAMS = ("mongod", "mongodump", "mongorestore")


def build_like_official(engine: HostEngine, image: str) -> str:
    """As Docker's `mongo`, it has a VOLUME and bash, and creates its first user on a temporary server."""
    server, shell = conda.mongodb(conda.MONGODB), conda.mongodb(conda.MONGO_SHELL)
    own = [
        *conda.placed(server, [*(server / "bin" / name for name in _PROGRAMS), Path("/bin/bash")]),
        *conda.placed(shell, [shell / "bin/mongo"], home="/opt/shell"),
        Entry(DATA[1:]),
        Entry("entrypoint", text=_ENTRYPOINT),
    ]
    entries = {entry.path: entry for entry in (*example_entries(), *own)}
    return engine.import_image(image, list(entries.values()), f"VOLUME {DATA}", 'ENTRYPOINT ["/entrypoint"]')

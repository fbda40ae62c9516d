"""An image with Debian 13's MariaDB, for engines that reach no registry."""

from skep.docker.node_image import Entry, example_entries
from tests.engines import debian
from tests.engines.host import HostEngine

DATA = "/var/lib/mysql"

_ENTRYPOINT = f"""#!/bin/sh
set -e
[ "$1" = mariadbd ] || exec "$@"
if [ ! -d {DATA}/mysql ]; then
    mariadb-install-db --force --skip-test-db --auth-root-authentication-method=normal
    mariadbd --skip-networking &
    until mariadb -e 'SELECT 1' >/dev/null 2>&1; do kill -0 $!; sleep 0.2; done
    mariadb <<END
CREATE DATABASE $MARIADB_DATABASE;
DELETE FROM mysql.global_priv WHERE user = 'root' AND host != 'localhost';
GRANT ALL ON *.* TO root@'%' IDENTIFIED BY '$(cat "$MARIADB_ROOT_PASSWORD_FILE")' WITH GRANT OPTION;
END
    for script in /docker-entrypoint-initdb.d/*.sql; do
        [ ! -e "$script" ] || mariadb "$MARIADB_DATABASE" <"$script"
    done
    kill $!; wait
fi
exec "$@"
"""

_SETTINGS = f"[mariadbd]\nuser=mysql\ndatadir={DATA}\nskip-name-resolve\ninnodb-log-file-size=8M\n"
_PROGRAMS = ("mariadb", "mariadb-admin", "mariadb-dump", "mariadb-install-db", "my_print_defaults", "resolveip")


def build_like_official(engine: HostEngine, image: str) -> str:
    """As Docker's `mariadb`, it has a VOLUME, starts as root, and runs init scripts on a temporary server."""
    root = debian.files("mariadb-server-core", "mariadb-client")
    patterns = (
        "sbin/mariadbd",
        *(f"bin/{name}" for name in _PROGRAMS),
        "lib*/ld-*",
        "lib/*/*.so.*",
        "share/mariadb/**/*",
    )
    files = [path for pattern in patterns for path in (root / "usr").glob(pattern) if not path.is_dir()]
    entries = [
        *(entry for entry in example_entries() if entry.path != "etc/passwd"),
        *(Entry(str(path.relative_to(root)), path) for path in files if not path.is_symlink()),
        *(Entry(str(path.relative_to(root)), link=str(path.readlink())) for path in files if path.is_symlink()),
        *(Entry(name, link=f"usr/{name}") for name in ("lib", "lib64")),
        Entry("etc/passwd", text="root:x:0:0::/root:/bin/sh\nmysql:x:999:999::/tmp:/bin/sh\n"),
        Entry("etc/my.cnf", text=_SETTINGS, mode=0o644),
        Entry("run/mysqld", mode=0o1777),
        Entry(DATA[1:], mode=0o777),
        Entry("entrypoint", text=_ENTRYPOINT),
    ]
    return engine.import_image(image, entries, f"VOLUME {DATA}", 'ENTRYPOINT ["/entrypoint"]', 'CMD ["mariadbd"]')

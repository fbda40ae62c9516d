"""An image with Debian 13's MariaDB, for engines that reach no registry."""

from skep.docker.node_image import Entry, example_entries
from tests.engines import debian
from tests.engines.host import HostEngine
from tests.engines.postgres import debian_entries, with_dash

DATA = "/var/lib/mysql"
HEALTH_LOGIN = f"{DATA}/.my-healthcheck.cnf"
"""The settings with which the account `healthcheck` logs in. Each new database gives it another password."""

_ENTRYPOINT = rf"""#!/bin/sh
set -e
case $1 in -*) set -- mariadbd "$@";; esac
[ "$1" = mariadbd ] || exec "$@"
for name in ROOT_PASSWORD DATABASE USER PASSWORD; do
    for prefix in MYSQL MARIADB; do
        eval "value=\$${{prefix}}_$name file=\$${{prefix}}_${{name}}_FILE"
        [ -z "$file" ] || value=$(cat "$file")
        [ -z "$value" ] || eval "given_$name=\$value"
    done
done
if [ ! -d {DATA}/mysql ]; then
    : "${{given_ROOT_PASSWORD:?a new database needs a password}}"
    mariadb-install-db --force --skip-test-db --auth-root-authentication-method=normal
    "$@" --skip-networking &
    until mariadb -e 'SELECT 1' >/dev/null 2>&1; do kill -0 $!; sleep 0.2; done
    probe=$(head -c 12 /dev/urandom | md5sum | cut -c 1-20)
    printf '[mariadb-client]\nuser=healthcheck\npassword=%s\n' "$probe" >{HEALTH_LOGIN}
    mariadb <<END
DELETE FROM mysql.global_priv WHERE user = 'root' AND host != 'localhost';
DELETE FROM mysql.proxies_priv WHERE host != 'localhost';
FLUSH PRIVILEGES;
SET PASSWORD FOR root@localhost = PASSWORD('$given_ROOT_PASSWORD');
GRANT ALL ON *.* TO root@'%' IDENTIFIED BY '$given_ROOT_PASSWORD' WITH GRANT OPTION;
GRANT PROXY ON ''@'%' TO root@'%' WITH GRANT OPTION;
GRANT USAGE ON *.* TO healthcheck@localhost IDENTIFIED BY '$probe', healthcheck@'127.0.0.1' IDENTIFIED BY '$probe';
${{given_DATABASE:+CREATE DATABASE $given_DATABASE;}}
${{given_USER:+GRANT ALL ON $given_DATABASE.* TO $given_USER IDENTIFIED BY '$given_PASSWORD';}}
END
    for script in /docker-entrypoint-initdb.d/*.sql; do
        [ ! -e "$script" ] || MYSQL_PWD=$given_ROOT_PASSWORD mariadb $given_DATABASE <"$script"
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
    patterns = ("sbin/mariadbd", *(f"bin/{name}" for name in _PROGRAMS), "share/mariadb/**/*")
    entries = [
        *(entry for entry in example_entries() if entry.path != "etc/passwd"),
        *debian_entries(root, patterns),
        Entry("etc/passwd", text="root:x:0:0::/root:/bin/sh\nmysql:x:999:999::/tmp:/bin/sh\n"),
        Entry("etc/my.cnf", text=_SETTINGS, mode=0o644),
        Entry("run/mysqld", mode=0o1777),
        Entry(DATA[1:], mode=0o777),
        Entry("entrypoint", text=_ENTRYPOINT),
    ]
    settings = (f"VOLUME {DATA}", "ENV MARIADB_VERSION=1:11.8", 'ENTRYPOINT ["/entrypoint"]', 'CMD ["mariadbd"]')
    return engine.import_image(image, with_dash(entries), *settings)

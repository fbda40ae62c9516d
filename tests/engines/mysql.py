"""Images with conda-forge's MySQL, for engines that reach no registry."""

from pathlib import Path

from skep.docker.node_image import Entry, example_entries
from tests.engines import conda
from tests.engines.host import HostEngine

DATA = "/var/lib/mysql"

_ENTRYPOINT = rf"""#!/bin/sh
set -e
case $1 in -*) set -- mysqld "$@";; esac
[ "$1" = mysqld ] || exec "$@"
for name in MYSQL_ROOT_HOST MYSQL_DATABASE MYSQL_USER MYSQL_PASSWORD MYSQL_ROOT_PASSWORD; do
    eval "value=\$$name file=\$${{name}}_FILE"
    [ -z "$value" ] || [ -z "$file" ] || {{ echo "Both $name and ${{name}}_FILE are set" >&2; exit 1; }}
    [ -z "$file" ] || export "$name=$(cat "$file")"
    unset "${{name}}_FILE"
done
if [ "$(id -u)" = 0 ]; then
    chown -Rh mysql {DATA}
    exec /usr/bin/setpriv --reuid=999 --regid=999 --clear-groups "$0" "$@"
fi
if [ ! -d {DATA}/mysql ]; then
    if [ -z "$MYSQL_ROOT_PASSWORD$MYSQL_ALLOW_EMPTY_PASSWORD$MYSQL_RANDOM_ROOT_PASSWORD" ]; then
        echo 'Database is uninitialized and password option is not specified' >&2
        exit 1
    fi
    "$@" --initialize-insecure
    "$@" --skip-networking &
    until mysql -uroot -e 'SELECT 1' >/dev/null 2>&1; do kill -0 $!; sleep 0.2; done
    if [ -n "$MYSQL_RANDOM_ROOT_PASSWORD" ]; then
        MYSQL_ROOT_PASSWORD=$(head -c 24 /dev/urandom | base64)
        echo "GENERATED ROOT PASSWORD: $MYSQL_ROOT_PASSWORD"
    fi
    sql() {{ MYSQL_PWD=$MYSQL_ROOT_PASSWORD mysql --protocol=socket -uroot --comments "$@"; }}
    mysql -uroot -e "ALTER USER root@localhost IDENTIFIED BY '$MYSQL_ROOT_PASSWORD'"
    if [ "${{MYSQL_ROOT_HOST:=%}}" != localhost ]; then
        sql -e "CREATE USER root@'$MYSQL_ROOT_HOST' IDENTIFIED BY '$MYSQL_ROOT_PASSWORD';
            GRANT ALL ON *.* TO root@'$MYSQL_ROOT_HOST' WITH GRANT OPTION"
    fi
    [ -z "$MYSQL_DATABASE" ] || sql -e "CREATE DATABASE \`$MYSQL_DATABASE\`"
    if [ -n "$MYSQL_USER" ] && [ -n "$MYSQL_PASSWORD" ]; then
        sql -e "CREATE USER '$MYSQL_USER'@'%' IDENTIFIED BY '$MYSQL_PASSWORD'"
        pattern=$(printf %s "$MYSQL_DATABASE" | sed 's/_/\\_/g')
        [ -z "$pattern" ] || sql -e "GRANT ALL ON \`$pattern\`.* TO '$MYSQL_USER'@'%'"
    fi
    for script in /docker-entrypoint-initdb.d/*.sql; do
        [ ! -e "$script" ] || sql ${{MYSQL_DATABASE:+"--database=$MYSQL_DATABASE"}} <"$script"
    done
    [ -z "$MYSQL_ONETIME_PASSWORD" ] || sql -e "ALTER USER root@'%' PASSWORD EXPIRE"
    kill $!; wait
fi
ln -sf /var/run/mysqld/mysqld.sock {DATA}/mysql.sock
exec "$@"
"""

_SETTINGS = f"""[mysqld]
basedir=/usr
datadir={DATA}
socket=/var/run/mysqld/mysqld.sock
skip-name-resolve
character-set-server=utf8mb4
collation-server={{collation}}
innodb-buffer-pool-size=32M
innodb-doublewrite=0
loose-innodb-redo-log-capacity=8M
loose-mysqlx=0
[client]
socket=/var/run/mysqld/mysqld.sock
"""

_PROGRAMS = ("mysqld", "mysql", "mysqladmin", "mysqldump")
_FILES = ("share/mysql/english/*", "share/mysql/charsets/*", "lib/plugin/component_reference_cache.so")


def build_like_official(engine: HostEngine, image: str, version: str = "8.4", *, has_newest_dump: bool = False) -> str:
    """As Docker's `mysql`, it has a VOLUME, starts as root, reads the same variables, and runs init scripts.

    `version` is a key of `conda.MYSQL`. Its `sh` is bash, as there, but the other tools are those of busybox. It has no
    tables of time zones. With `has_newest_dump`, its `mysqldump` is that of `conda.MYSQLDUMP`.
    """
    root = conda.mysql(version)
    programs = [*(root / "bin" / name for name in _PROGRAMS), Path("/usr/bin/setpriv"), Path("/bin/bash")]
    collation = "utf8mb4_general_ci" if version == "5.7" else "utf8mb4_0900_ai_ci"  # conda-forge's default is utf8mb3
    own = [
        *conda.placed(root, programs, (path for pattern in _FILES for path in root.glob(pattern))),
        Entry("bin/sh", Path("/bin/bash")),
        Entry("etc/passwd", text="root:x:0:0::/root:/bin/sh\nmysql:x:999:999::/tmp:/bin/sh\n"),
        Entry("etc/my.cnf", text=_SETTINGS.format(collation=collation), mode=0o644),
        Entry("var/run/mysqld", mode=0o1777),
        Entry(DATA[1:], mode=0o1777),
        Entry("entrypoint", text=_ENTRYPOINT),
    ]
    if has_newest_dump:
        client = conda.package(conda.MYSQLDUMP)
        own += conda.placed(client, [client / "bin/mysqldump"])
    entries = {entry.path: entry for entry in (*example_entries(), *own)}
    settings = (f"VOLUME {DATA}", f"ENV MYSQL_VERSION={version}", 'ENTRYPOINT ["/entrypoint"]', 'CMD ["mysqld"]')
    return engine.import_image(image, list(entries.values()), "EXPOSE 3306", *settings)

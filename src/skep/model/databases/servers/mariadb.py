"""The record of `database: mariadb`.

`planner/stack_backups/recipes.py` has the functions that its scripts share with others.

The dump has the accounts as statements, and then all databases but those of the system. It never has the schema
`mysql`: after the next restart, that would give root its old password, and lock out the image's health check.
"""

from skep.model.databases.servers.record import (
    ALL_ACCOUNTS,
    DATABASES_AS_ARGUMENTS,
    END_OF_ACCOUNTS,
    GRANTS_LAST,
    DatabaseServer,
    Layout,
    LocalCopy,
    Recipe,
    Variables,
    has_setting,
)

_DATA = "/var/lib/mysql"
_PASSWORDS = ("MARIADB_ROOT_PASSWORD", "MYSQL_ROOT_PASSWORD")

_LOCAL_COPY = LocalCopy(
    variables=("MARIADB_ROOT_PASSWORD=copy",),
    is_ready="mariadb-admin -h 127.0.0.1 -pcopy ping",
    load_suffix="copy",
    harmless_error="",
    client=("mariadb", "-p"),
    notes=("root gets its password of the backup's time",),
)


def _login_fault(variables: Variables) -> str:
    advice = "Give root a password in the database, and name it in MARIADB_ROOT_PASSWORD_FILE"
    for name in ("MARIADB_RANDOM_ROOT_PASSWORD", "MYSQL_RANDOM_ROOT_PASSWORD", "MARIADB_ROOT_PASSWORD_HASH"):
        if has_setting(variables, name):
            return f"the dump needs root's password, which {name} keeps from skep. {advice} instead"
    for name in ("MARIADB_ROOT_HOST", "MYSQL_ROOT_HOST"):
        if variables.get(name) in ("localhost", "127.0.0.1", "::1"):
            return f"the dump logs in as root from another container, which {name} forbids. Create root@'%' without it"
    if has_setting(variables, *_PASSWORDS, "MARIADB_ALLOW_EMPTY_ROOT_PASSWORD", "MYSQL_ALLOW_EMPTY_PASSWORD"):
        return ""
    return f"the dump needs root's password, because no other user sees all databases. {advice}"


# --- The scripts

CONNECT = r"""
MYSQL_PWD=$(skep_setting MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD) || exit
export MYSQL_PWD MYSQL_HOST="$SKEP_HOST"
[ -z "${SKEP_PORT-}" ] || export MYSQL_TCP_PORT="$SKEP_PORT"
skep_client() {
    skep_program=$1; shift
    command "$skep_program" --no-defaults -h "$SKEP_HOST" --protocol=tcp -u root --skip-ssl-verify-server-cert \
        --default-character-set=utf8mb4 "$@"
}
mariadb() { skep_client mariadb "$@"; }
"""
"""No variable names the user, so `mariadb` becomes a function. The server's certificate is one that it made itself."""

IS_READY = "skep_client mariadb-admin ping >/dev/null 2>&1"
"""It also succeeds if the server refuses the login."""

_DATABASES = """information_schema.schemata where schema_name not like '#mysql50#%'
    and binary schema_name not in ('mysql', 'information_schema', 'performance_schema', 'sys')"""
"""The users' databases. The server lists a folder such as `lost+found` with the prefix `#mysql50#`."""

_TABLES = f"""information_schema.tables where table_type in ('BASE TABLE', 'SYSTEM VERSIONED')
    and binary table_schema in (select binary schema_name from {_DATABASES})"""

_OWN = "user in ('root', 'healthcheck', 'mariadb.sys')"
"""The accounts that keep the passwords which the copy has given them."""

_PUBLIC = "user = 'PUBLIC' and host = ''"
"""The role that all accounts have. `--system=users` leaves its grants out."""

_WITHOUT_LOCKS = "sed '/^LOCK TABLES .* WRITE;$/d'"
"""A locked table takes no rows if a column's default uses a sequence. No row matches: its line breaks are escaped."""

_NAME = '((`[^`]*`)+|("[^"]*")+)'
_DEFINER = rf"^(/[*]!50013|/[*]!50001 CREATE ALGORITHM=[A-Z]+|CREATE) DEFINER={_NAME}(@{_NAME})?"
"""Matches the start of a view or routine, up to the end of the user or role that defines it."""

FUNCTIONS = rf"""
sql() {{ mariadb -N --raw --init-command="set sql_mode = '', max_statement_time = 0, foreign_key_checks = 0" "$@"; }}
quoted() {{ printf %s "concat('\`', replace($1, '\`', '\`\`'), '\`')"; }}
run_each() {{ statements=$(sql -e "$1") && printf '%s\n' "$statements" | sql; }}
list_contents() {{
    sql -e "select concat('database ', hex(schema_name)) from {_DATABASES} order by schema_name" &&
        run_each "select concat('select concat(''table '', count(*)) from ', $(quoted table_schema), '.',
            $(quoted table_name), ';') from {_TABLES}"
}}
errors_in() {{ printf '%s\n' "$1" | grep -a '^ERROR'; }}
create_sequences() {{
    wanted='^(CREATE DATABASE /[*]!32312 |USE `.*`;$|CREATE SEQUENCE `.* increment by .* ENGINE=)'
    LC_ALL=C grep -aE "$wanted" /dev/stdin | sql --force >/dev/null 2>&1
}}
create_definers() {{
    LC_ALL=C grep -aoE '{_DEFINER}' /dev/stdin | sort -u | while IFS= read -r line; do
        name=${{line#*DEFINER=}}
        case $name in *'`@`'*|*'"@"'*) kind=user lock='account lock';; *) kind=role lock=;; esac
        sql -e "set sql_mode = ansi_quotes; create $kind $name $lock; grant all on *.* to $name" 2>/dev/null &&
            printf '%s\n' "drop $kind $name;"
    done
}}
send_rest() {{
    lenient='set innodb_strict_mode = 0, check_constraint_checks = 0'
    ended=$({{ LC_ALL=C {_WITHOUT_LOCKS} && printf '\n%s\n' "select 'data loaded';"; }} |
        mariadb --comments --max-allowed-packet=1G --init-command="$lenient") || return
    case $ended in *'data loaded') ;; *) die the dump could not be read to its end;; esac
}}
load_rest() {{
    create_sequences
    drop_definers=$(create_definers)
    sql -e 'set global max_allowed_packet = 1073741824' || exit
    sql -e 'set global event_scheduler = off' 2>/dev/null
    said=$(send_rest 2>&1) || die "$(errors_in "$said" || echo "$said")"
    sql -e "set sql_mode = ansi_quotes; $drop_definers" || exit
    summarize mariadb "$said"
}}
"""
"""The client repeats a statement that fails, with its rows or passwords, so only the lines of errors are shown.

A dump uses some objects before it creates them, so `load_rest` makes stand-ins. If one fails, the load tells the error.

- A column's default may use a sequence of a later database. The dump replaces that stand-in.
- A view on a view or function needs the definer of that, with its rights. The real account would not do: its grants may
  need those same views, or it may have been dropped. These stand-ins cannot log in, and are dropped after the data.

The load is lenient, because a server may hold tables that are too wide, and rows that fail a check, from an import.
"""

DUMP = rf"""
databases=$(sql -e "select schema_name from {_DATABASES} order by 1") ||
    die "the dump logs in as root@'%' with the service's MARIADB_ROOT_PASSWORD, which must be that of the database"
names() {{ sql -e "select coalesce(group_concat(name separator ', '), '') from ($1) found"; }}
tables="select concat(table_schema, '.', table_name) name from {_TABLES}"
unsafe=$(names "$tables
        and engine not in (select engine from information_schema.engines where transactions = 'YES')") &&
    versioned=$(names "$tables and table_type = 'SYSTEM VERSIONED'") &&
    added=$(names 'select name from mysql.plugin union select name from mysql.func
        union select server_name from mysql.servers') || exit
{DATABASES_AS_ARGUMENTS}
public=$(run_each "select 'show grants for public;' from mysql.user where {_PUBLIC}") || exit
dump() {{
    skep_client mariadb-dump --system=users --insert-ignore || return
    printf '%s\n' "$public" | sed '/./s/$/;/' && echo '{END_OF_ACCOUNTS}' || return
    [ $# = 0 ] || skep_client mariadb-dump --single-transaction --routines --events --hex-blob \
        --max-allowed-packet=1G --databases -- "$@"
}}
run mariadb-dump dump "$@"
ends_with /dev/fd/7 '-- Dump completed' || die mariadb-dump has not finished its dump
warn_of 'tables without transactions may not match the others, so change them to InnoDB' "$unsafe"
warn_of 'the history of system-versioned tables is not saved' "$versioned"
warn_of 'plugins, loadable functions and servers that SQL has added are not saved, and a load may need them' "$added"
finish_dump
"""

LOAD = rf"""
require_whole
read_accounts() {{
    while IFS= read -r line && [ "$line" != '{END_OF_ACCOUNTS}' ]; do
        case $line in 'GRANT PROXY ON '*' TO `root`@'*) ;; *) printf '%s\n' "$line";; esac
    done
}}
accounts=$(read_accounts)
run_each "select concat('drop database ', $(quoted schema_name), ';') from {_DATABASES}" &&
    run_each "select case when {_PUBLIC} then 'revoke all privileges, grant option from public;'
        when is_role = 'Y' then concat('drop role ', $(quoted user), ';')
        else concat('drop user ', $(quoted user), '@', $(quoted host), ';') end
        from mysql.user where not {_OWN}" || exit
load_rest
said=$(printf '%s\n' "create temporary table mysql.own select * from mysql.global_priv where {_OWN};" "$accounts" \
    "replace into mysql.global_priv select * from mysql.own; flush privileges; select 'accounts loaded';" |
    sql --force 2>&1)
stale='^ERROR (1054|1146|1305) '
errors_in "$said" | grep -Ev "$stale" >&2 && exit 1
printf '%s\n' "$said" | grep -aqx 'accounts loaded' || die the accounts could not be loaded
summarize 'the load of grants on dropped objects' "$(errors_in "$said")"
finish_load
"""
"""The accounts come last, because a grant needs its table.

MariaDB keeps the grants on a dropped column, table or routine, and then refuses to load them. They are left out.
"""

LOAD_FOREIGN = r"""
databases=$(grep -a '^-- Current Database: `' /dev/stdin | cut -d ' ' -f 4-)
[ -n "$databases" ] || refuse_foreign 'is not of mariadb-dump --databases'
printf '%s\n' "$databases" | grep -qx '`mysql`' && refuse_foreign 'has the schema mysql'
ends_with /dev/stdin '-- Dump completed' || die the dump is truncated
printf '%s\n' "$databases" | sed 's/.*/drop database if exists &;/' | sql || exit
load_rest
finish_load
"""
"""Such a dump has no accounts, so the copy keeps those of its variables and init scripts."""

BY_HAND = f"{GRANTS_LAST} | {_WITHOUT_LOCKS} | mariadb --force -p"
"""It needs a single session, because the dump changes root's password."""

SERVER = DatabaseServer(
    image_fault=lambda _image: "",
    layout=lambda _image, _targets: Layout(path=_DATA, volume=_DATA),
    folder_setting="--datadir",
    login_variables=lambda _variables: _PASSWORDS,
    login_fault=_login_fault,
    copy_variables=lambda _variables: {},
    local_copy=lambda _variables: _LOCAL_COPY,
    recipes={
        "mariadb/1": Recipe(dump=DUMP, load=LOAD, by_hand=BY_HAND, accounts_note=ALL_ACCOUNTS, reads_volume=False)
    },
    recipe_for=lambda _variables: "mariadb/1",
    connect=CONNECT,
    is_ready=IS_READY,
    functions=FUNCTIONS,
    load_foreign=LOAD_FOREIGN,
)

"""The record of `database: mysql`.

`planner/stack_backups/recipes.py` has the functions that its scripts share with others.

A dump has accounts as statements, and then all databases but those of the system. There are two recipes:

- `mysql/1` logs in as root, and saves all accounts but root's own.
- `mysql/user-1` logs in as MYSQL_USER, if root's password is unknown, as with MYSQL_RANDOM_ROOT_PASSWORD. It saves only
  that account's grants. The server hides other databases from it, so the dump looks for their folders in the volume.

A load always needs root, if only for triggers. If root's password is unknown, the copy starts with MYSQL_PASSWORD in
its place, and the load ends by making it a random one.
"""

from skep.model.databases.database_images import server_in, tag_of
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
_AS_ROOT = "mysql/1"
_AS_USER = "mysql/user-1"

_LOCAL_COPY = LocalCopy(
    variables=("MYSQL_ROOT_PASSWORD=copy",),
    is_ready="mysqladmin -h 127.0.0.1 -pcopy ping",
    load_suffix="copy",
    harmless_error="",
    client=("mysql", "--default-character-set=utf8mb4", "-pcopy"),
    notes=("no event runs until the container restarts",),
)


def _image_fault(image: str) -> str:
    if server_in(image) == "mysql" and tag_of(image).replace("-", ".").partition(".")[0] == "5":
        return "needs MySQL 8.0 or newer. For MySQL 5, write `dump_of`, `dump` and `load` instead"
    return ""


def _is_root_known(variables: Variables) -> bool:
    """Whether the variables tell root's password. The image prefers a random one to one that is given."""
    is_given = has_setting(variables, "MYSQL_ROOT_PASSWORD") or variables.get("MYSQL_ALLOW_EMPTY_PASSWORD")
    return bool(is_given) and not variables.get("MYSQL_RANDOM_ROOT_PASSWORD")


def _login_variables(variables: Variables) -> tuple[str, ...]:
    return ("MYSQL_ROOT_PASSWORD",) if _is_root_known(variables) else ("MYSQL_USER", "MYSQL_PASSWORD")


def _login_fault(variables: Variables) -> str:
    if not _is_root_known(variables):
        if has_setting(variables, "MYSQL_USER") and has_setting(variables, "MYSQL_PASSWORD"):
            return ""
        return (
            "the dump needs an account. Set MYSQL_USER and MYSQL_PASSWORD_FILE, or name root's password in "
            "MYSQL_ROOT_PASSWORD_FILE, without MYSQL_RANDOM_ROOT_PASSWORD"
        )
    if variables.get("MYSQL_ROOT_HOST") in ("localhost", "127.0.0.1", "::1"):
        return (
            "the dump logs in as root from another container, which MYSQL_ROOT_HOST forbids. Create root@'%' without it"
        )
    return ""


def _copy_variables(variables: Variables) -> Variables:
    """The variables with which root can log in to a new copy. The image takes an empty one as unset."""
    unexpired = {"MYSQL_ONETIME_PASSWORD": ""}
    if _is_root_known(variables):
        return unexpired
    return {
        **unexpired,
        "MYSQL_RANDOM_ROOT_PASSWORD": "",
        "MYSQL_ROOT_HOST": "",
        "MYSQL_ROOT_HOST_FILE": "",
        "MYSQL_ROOT_PASSWORD": variables.get("MYSQL_PASSWORD", ""),
        "MYSQL_ROOT_PASSWORD_FILE": variables.get("MYSQL_PASSWORD_FILE", ""),
    }


# --- The scripts that all jobs share

CONNECT = r"""
skep_user=root MYSQL_PWD=''
[ -n "${MYSQL_RANDOM_ROOT_PASSWORD-}" ] || MYSQL_PWD=$(skep_setting MYSQL_ROOT_PASSWORD) || exit
if [ -n "${MYSQL_RANDOM_ROOT_PASSWORD-}" ] || [ -z "$MYSQL_PWD${MYSQL_ALLOW_EMPTY_PASSWORD-}" ]; then
    skep_user=$(skep_setting MYSQL_USER) && MYSQL_PWD=$(skep_setting MYSQL_PASSWORD) || exit
fi
export MYSQL_PWD MYSQL_HOST="$SKEP_HOST"
[ -z "${SKEP_PORT-}" ] || export MYSQL_TCP_PORT="$SKEP_PORT"
skep_client() {
    skep_program=$1; shift
    command "$skep_program" --no-defaults -h "$SKEP_HOST" --protocol=tcp --user="$skep_user" --get-server-public-key \
        --default-character-set=utf8mb4 "$@"
}
mysql() { skep_client mysql "$@"; }
"""
"""It chooses the account as `_is_root_known` does. No variable names the user, so `mysql` becomes a function."""

IS_READY = "skep_client mysqladmin ping >/dev/null 2>&1"
"""It also succeeds if the server refuses the login."""

_DATABASES = """information_schema.schemata
    where schema_name not in ('mysql', 'information_schema', 'performance_schema', 'sys')"""
"""The users' databases."""

_TABLES = f"""information_schema.tables
    where table_type = 'BASE TABLE' and table_schema in (select schema_name from {_DATABASES})"""

_OTHER_ACCOUNTS = """mysql.user where user not in ('mysql.sys', 'mysql.session', 'mysql.infoschema')
    and not (user = 'root' and (host in ('localhost', '%') or concat('root@', host) = current_user()))"""
"""All accounts but those that the image makes for the server and for root."""

_PLUGIN = "-- skep: logs in with"
"""Starts a dump's first line, which names the plugin of the account that has made it. Old clients know only one."""

FUNCTIONS = rf"""
sql() {{
    mysql -N --raw --binary-mode --init-command="set sql_mode = '', max_execution_time = 0, foreign_key_checks = 0,
        print_identified_with_as_hex = 1, group_concat_max_len = 100000" "$@"
}}
quoted() {{ printf %s "concat('\`', replace($1, '\`', '\`\`'), '\`')"; }}
account() {{ printf %s "concat($(quoted "$1"), '@', $(quoted "$2"))"; }}
run_each() {{ statements=$(sql -e "$1") && printf '%s\n' "$statements" | sql; }}
names() {{ sql -e "select coalesce(group_concat(name separator ', '), '') from ($1) found"; }}
list_contents() {{
    sql -e "select concat('database ', hex(schema_name)) from {_DATABASES} order by schema_name" &&
        run_each "select concat('select concat(''table '', count(*)) from ', $(quoted table_schema), '.',
            $(quoted table_name), ';') from {_TABLES}"
}}
"""

# --- Dumps

_BEGIN_DUMP = rf"""
if [ "$skep_user" = root ]; then password_variable=MYSQL_ROOT_PASSWORD; else password_variable=MYSQL_PASSWORD; fi
login=$(sql -e 'show create user current_user()') ||
    die "the dump logs in with the service's $password_variable, which must be that of the database"
printf '%s\n' "$login" | sed -E "s/.* IDENTIFIED WITH '([a-z0-9_]+)'.*/{_PLUGIN} \1/; q"
"""

_DUMP_DATABASES = rf"""
echo '{END_OF_ACCOUNTS}'
unsafe=$(names "select concat(table_schema, '.', table_name) name from {_TABLES} and engine <> 'InnoDB'") || exit
{DATABASES_AS_ARGUMENTS}
if [ $# != 0 ]; then
    run mysqldump dump --single-transaction --no-tablespaces --set-gtid-purged=OFF --routines --events --hex-blob \
        --max-allowed-packet=1G --databases -- "$@"
    ends_with /dev/fd/7 '-- Dump completed' || die mysqldump has not finished its dump
fi
warn_of 'tables without transactions may not match the others, so change them to InnoDB' "$unsafe"
finish_dump
"""
"""Writes the `$databases` with the recipe's function `dump`.

Tablespaces need the right PROCESS, and GTIDs need RELOAD. A new server has no use for either.
"""

_DUMP_AS_ROOT = rf"""
[ "$skep_user" = root ] || die "this dump needs root's password, which the running service lacks. Wait for its deploy"
{_BEGIN_DUMP}
show_each() {{ run_each "select concat('show $1 ', $(account user host), ';') from {_OTHER_ACCOUNTS} order by 1"; }}
databases=$(sql -e "select schema_name from {_DATABASES} order by 1") &&
    users=$(show_each 'create user') && grants=$(show_each 'grants for') &&
    roles=$(sql -e "select concat('ALTER USER ', $(account user host), ' DEFAULT ROLE ',
        group_concat($(account default_role_user default_role_host))) from mysql.default_roles
        where (user, host) in (select user, host from {_OTHER_ACCOUNTS}) group by user, host") &&
    added=$(names 'select name from mysql.plugin union select name from mysql.func
        union select server_name from mysql.servers union select component_urn from mysql.component') &&
    settings=$(names 'select variable_name name from performance_schema.persisted_variables') || exit
users=$(printf '%s\n' "$users" | sed 's/^CREATE USER/& IF NOT EXISTS/; s/ DEFAULT ROLE `.*` REQUIRE / REQUIRE /') &&
    printf '%s\n' "$users" "$grants" "$roles" | sed '/./s/$/;/' || exit
warn_of 'plugins, components and servers that SQL has added are not saved, and a load may need them' "$added"
warn_of "settings of SET PERSIST are not saved, and a load may need them. Move them to the service's command" \
    "$settings"
dump() {{ skep_client mysqldump "$@"; }}
{_DUMP_DATABASES}
"""
"""An account's default roles come last, because they may not exist yet when it is created."""

_WITH_FULL_RIGHTS = """3 = (select count(distinct privilege_type) from (
        select grantee, privilege_type, '%' pattern from information_schema.user_privileges
        union all select grantee, privilege_type, table_schema from information_schema.schema_privileges) rights
    where privilege_type in ('SELECT', 'TRIGGER', 'EXECUTE') and replace(grantee, '''', '') = current_user()
        and cast(schema_name as binary) like cast(pattern as binary))"""
"""Holds for a database that the account sees whole. With fewer rights, a dump skips objects in silence."""

_FOLDERS = r"""
database_folders() {
    folders=$(for folder in "$1"/*/; do folder=${folder%/}; printf '%s\n' "${folder##*/}"; done)
    printf '%s\n' "$folders" | grep -qx mysql || return
    printf '%s\n' "$folders" | LC_ALL=C sed -En '/^(mysql|performance_schema|sys)$/d; /^[0-9A-Za-z_@]+$/p'
}
folder_shapes() { LC_ALL=C sed -E 's/@@@$//; s/@([0-9a-f]{4}|..)/@/g'; }
name_shapes() { LC_ALL=C tr -d '\200-\277' | LC_ALL=C tr -c '0-9A-Za-z_\n' @; }
decoded() {
    parts=$(echo "$1" | LC_ALL=C sed -E "s/@@@\$//; s/@([0-9a-f]{4})/', convert(_utf16 0x\1 using utf8mb4), '/g")
    sql -e "select concat('$parts')" || echo "$1"
}
missing_databases() {
    folders=$(database_folders "$1")
    for folder in $folders; do
        shape=$(echo "$folder" | folder_shapes)
        in_volume=$(echo "$folders" | folder_shapes | grep -cxF -e "$shape")
        in_dump=$(printf '%s\n' "$databases" | name_shapes | grep -cxF -e "$shape")
        [ "$in_volume" -le "$in_dump" ] || decoded "$folder"
    done | grep -vxF -e "$databases" | sed '$!s/$/, /' | tr -d '\n'
}
"""
"""`missing_databases` names the folders in the data folder `$1` that belong to none of the `$databases`.

MySQL encodes all characters but letters, digits and `_` in a folder's name: `größe-x` lies in `gr@1i@1je@002dx`, and
`con` in `con@@@`. SQL cannot do that, so both sides are reduced to a *shape*, such as `gr@@e@x`, and counted. A folder
with any other character, such as `lost+found` or `#innodb_redo`, is no database. `database_folders` fails unless it
sees the folder `mysql`, which each server has.
"""

_DUMP_AS_USER = rf"""
{_BEGIN_DUMP}{_FOLDERS}
as_root='set MYSQL_ROOT_PASSWORD_FILE in place of MYSQL_RANDOM_ROOT_PASSWORD'
databases=$(sql -e "select schema_name from {_DATABASES} and {_WITH_FULL_RIGHTS} order by 1") &&
    datadir=$(sql -e 'select @@datadir') && grants=$(sql -e 'show grants') || exit
database_folders "$datadir" >/dev/null ||
    die "the dump cannot list the databases in $datadir, and MYSQL_USER may not see them all. To dump as root, $as_root"
missing=$(missing_databases "$datadir")
[ -z "$missing" ] || die "the dump would lack these databases, on which MYSQL_USER lacks rights: $missing." \
    "As root, run GRANT ALL ON \`NAME\`.* TO that account for each, or $as_root." \
    "If one is only a folder in $datadir, move it elsewhere"
printf '%s\n' "$grants" | sed -n '1s/.* TO \(`.*`\).*/CREATE USER IF NOT EXISTS \1 ACCOUNT LOCK;/p' &&
    printf '%s\n' "$grants" | sed -n '/^GRANT [A-Z]/s/$/;/p' || exit
dump() {{
    if command mysqldump --no-defaults --help | grep -q -e --skip-masking-policies; then
        set -- --skip-masking-policies "$@"
    fi
    skep_client mysqldump "$@" && return
    say "If MYSQL_USER may not read a routine, run GRANT SHOW_ROUTINE ON *.* TO that account as root, or $as_root"
    return 1
}}
{_DUMP_DATABASES}
"""
"""The account's grants are saved, but not its roles, which are accounts too. The image creates it with its password.

Since 9.7, `mysqldump` reports an error if the account may not list the server's masking policies, even if it has none.
Older versions refuse the option that skips them.

The errors say MYSQL_USER for its name, because skep hides the values of variables in them.
"""

# --- Loads

_NAME = "(`[^`]*`)+"
_DEFINER = rf"^(/[*]!50013|CREATE) DEFINER={_NAME}@{_NAME}"
"""Matches the start of a view or routine, up to the end of the account that defines it."""

_BEGIN_LOAD = rf"""
app_user=$skep_user skep_user=root
errors_in() {{ printf '%s\n' "$1" | grep -a '^ERROR'; }}
create_tablespaces() {{
    LC_ALL=C grep -aoE '^[) (]*(PARTITION .* |/[*]!50100 )TABLESPACE (= )?{_NAME}' /dev/stdin |
        sed -E 's/.*TABLESPACE (= )?/create tablespace /; s/$/;/' | sort -u | sql --force 2>/dev/null
}}
create_definers() {{
    LC_ALL=C grep -aoE '{_DEFINER}' /dev/stdin | sort -u | while IFS= read -r line; do
        name=${{line#*DEFINER=}}
        sql -e "create role $name; grant all on *.* to $name" 2>/dev/null && printf '%s\n' "drop user $name;"
    done
}}
send_rest() {{
    ended=$({{ "$@" && printf '\n%s\n' "select 'data loaded';"; }} | mysql --binary-mode --comments \
        --max-allowed-packet=1G --init-command='set innodb_strict_mode = 0, sql_log_bin = 0') || return
    case $ended in *'data loaded') ;; *) die the dump could not be read to its end;; esac
}}
load_rest() {{
    create_tablespaces
    drop_definers=$(create_definers)
    said=$(send_rest "$@" 2>&1) || die "$(errors_in "$said" || echo "$said")"
    printf '%s\n' "$drop_definers" | sql || exit
    summarize mysql "$said"
}}
end_load() {{
    finish_load
    [ "$app_user" = root ] || sql -e "alter user root@localhost identified by random password,
        root@'%' identified by random password" >/dev/null || die "root's password could not be made a random one"
}}
sql -e 'set global max_allowed_packet = 1073741824, global log_bin_trust_function_creators = 1' || exit
printf 'set global %s = off;\n' event_scheduler restrict_fk_on_non_standard_key sql_generate_invisible_primary_key \
    sql_require_primary_key | sql --force 2>/dev/null
[ "$(sql -e "select @@event_scheduler = 'ON'")" = 0 ] || die the events of the copy could not be paused
"""
"""The client repeats a statement that fails, with its rows or passwords, so only the lines of errors are shown.

All settings last until the copy stops. So the events keep their status, and run again once the service starts. The load
is lenient, because a server may hold tables from before a check. Older versions lack some of these settings.

A dump lacks its tablespaces, so `load_rest` creates them. A view on a view or function needs the definer of that, with
its rights. The real account would not do: its grants may need those same views, or it may have been dropped. So
`load_rest` makes stand-ins, which cannot log in, and drops them after the data.
"""

_BEGIN_OWN_LOAD = rf"""
require_whole
{_BEGIN_LOAD}
read_accounts() {{ while IFS= read -r line && [ "$line" != '{END_OF_ACCOUNTS}' ]; do printf '%s\n' "$line"; done; }}
set_plugin() {{
    [ "$(sql -e "select plugin <> '$plugin' from mysql.user where user = '$1' and host = '%'")" = 1 ] || return 0
    password=$(printf %s "$MYSQL_PWD" | sed "s/['\\\\]/&&/g")
    printf '%s\n' "alter user '$1'@'%' identified with $plugin by '$password'" | sql 2>/dev/null ||
        say "$1 now logs in with the server's default plugin, because $plugin could not be set"
}}
load_accounts() {{
    sql -e 'show privileges' | grep -q '^SET_USER_ID' ||
        accounts=$(printf '%s\n' "$accounts" | sed '/^GRANT/s/SET_USER_ID/SET_ANY_DEFINER,ALLOW_NONEXISTENT_DEFINER/')
    said=$(printf '%s\n' "$accounts" "select 'accounts loaded';" | sql --force 2>&1)
    errors_in "$said" | grep -Ev '^ERROR (1054|1146|1305|1698) ' >&2 && exit 1
    printf '%s\n' "$said" | grep -aqx 'accounts loaded' || die the accounts could not be loaded
    summarize 'the load of grants' "$(errors_in "$said")"
}}
read -r plugin && plugin=${{plugin##* }} && accounts=$(read_accounts) || exit
run_each "select concat('drop database ', $(quoted schema_name), ';') from {_DATABASES}" || exit
"""
"""The accounts come last, because a grant needs its table.

MySQL keeps the grants on a dropped column, table or routine, and then refuses to load them. They are left out with a
warning, like those of PROXY, which the image's root may not give. MySQL 8.2 has split the right SET_USER_ID in two.
"""

_LOAD_ALL_ACCOUNTS = rf"""
{_BEGIN_OWN_LOAD}
run_each "select concat('drop user ', $(account user host), ';') from {_OTHER_ACCOUNTS}" || exit
load_rest cat
load_accounts
set_plugin root
end_load
"""

_DEFINERS = " union ".join(
    f"select cast(definer as binary) definer from information_schema.{kind}"
    for kind in ("views", "routines", "triggers", "events")
)

_LOAD_ONE_ACCOUNT = rf"""
{_BEGIN_OWN_LOAD}
printf '%s\n' "$accounts" | sql --force >/dev/null 2>&1
load_rest cat
load_accounts
[ "$app_user" = root ] || set_plugin "$app_user"
lost=$(names "select definer name from ({_DEFINERS}) definers
    where definer not in (select concat(user, '@', host) from mysql.user)") || exit
warn_of 'the dump lacks these accounts, so their views, routines, triggers and events fail' "$lost"
end_load
"""
"""The copy keeps the accounts of its variables and init scripts. They get no stand-ins, so grants also come first."""

LOAD_FOREIGN = rf"""
databases=$(grep -a '^-- Current Database: `' /dev/stdin | cut -d ' ' -f 4-)
[ -n "$databases" ] || refuse_foreign 'is not of mysqldump --databases'
printf '%s\n' "$databases" | grep -qx '`mysql`' && refuse_foreign 'has the schema mysql'
ends_with /dev/stdin '-- Dump completed' || die the dump is truncated
{_BEGIN_LOAD}
printf '%s\n' "$databases" | sed 's/.*/drop database if exists &;/' | sql || exit
load_rest env LC_ALL=C sed -E '/^.[*]!50003 SET sql_mode +=/s/,NO_AUTO_CREATE_USER|NO_AUTO_CREATE_USER,?//'
end_load
"""
"""Such a dump has no accounts, so the copy keeps its own. MySQL 5.7 gives its routines a mode that 8.0 refuses."""

BY_HAND = (
    f"{GRANTS_LAST} | mysql --force --binary-mode --default-character-set=utf8mb4 "
    "--init-command='set innodb_strict_mode = 0, global event_scheduler = off, "
    "global log_bin_trust_function_creators = 1' -p"
)

_ONE_ACCOUNT = (
    "the dump of {service} has no account but MYSQL_USER, because skep did not know root's password. All others are "
    "lost, unless an init script creates them. A random password of root is replaced by another, which no log shows"
)

SERVER = DatabaseServer(
    image_fault=_image_fault,
    layout=lambda _image, _targets: Layout(path=_DATA, volume=_DATA),
    folder_setting="--datadir",
    login_variables=_login_variables,
    login_fault=_login_fault,
    copy_variables=_copy_variables,
    local_copy=lambda _variables: _LOCAL_COPY,
    recipes={
        _AS_ROOT: Recipe(
            dump=_DUMP_AS_ROOT, load=_LOAD_ALL_ACCOUNTS, by_hand=BY_HAND, accounts_note=ALL_ACCOUNTS, reads_volume=False
        ),
        _AS_USER: Recipe(
            dump=_DUMP_AS_USER, load=_LOAD_ONE_ACCOUNT, by_hand=BY_HAND, accounts_note=_ONE_ACCOUNT, reads_volume=True
        ),
    },
    recipe_for=lambda variables: _AS_ROOT if _is_root_known(variables) else _AS_USER,
    connect=CONNECT,
    is_ready=IS_READY,
    functions=FUNCTIONS,
    load_foreign=LOAD_FOREIGN,
)

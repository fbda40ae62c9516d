"""The record of `database: postgres`.

`planner/stack_backups/recipes.py` has the functions that its scripts share with others.

The dump is the SQL of `pg_dumpall`, without `--clean`: that fails after a change of password, and with the template
database of PostGIS. The load empties the copy itself. The superuser keeps the password that the service has now.
"""

import re
from collections.abc import Collection

from skep.model.databases.database_images import major_of, server_in
from skep.model.databases.servers.record import (
    ALL_ACCOUNTS,
    DatabaseServer,
    Layout,
    LocalCopy,
    Recipe,
    Variables,
    has_setting,
)

POSTGRES_HOME = "/var/lib/postgresql"
FORMER_DATA = f"{POSTGRES_HOME}/data"
"""The data folder of the official image up to version 17."""
_MOVED_IN = 18
"""From this version on, the image keeps its data in a folder for each major version."""


def _layout(image: str, targets: Collection[str]) -> Layout:
    major = int(major_of(image).partition(".")[0] or 0) if server_in(image) == "postgres" else 0
    if not major:  # the mounts must tell the version, and a drill shows whether they are right
        versioned = (path for path in sorted(targets) if re.fullmatch(rf"{POSTGRES_HOME}/\d+(/docker)?", path))
        return Layout(path=next(versioned, FORMER_DATA), volume="")
    if major < _MOVED_IN:
        return Layout(path=FORMER_DATA, volume=FORMER_DATA)
    return Layout(path=f"{POSTGRES_HOME}/{major}/docker", volume=POSTGRES_HOME)


def _login_fault(variables: Variables) -> str:
    if has_setting(variables, "POSTGRES_PASSWORD") or variables.get("POSTGRES_HOST_AUTH_METHOD") == "trust":
        return ""
    return "the dump needs the superuser's password. Set POSTGRES_PASSWORD_FILE or POSTGRES_PASSWORD"


def _local_copy(variables: Variables) -> LocalCopy:
    # Grants of roles name the first superuser, so the copy must have the same one.
    user = variables.get("POSTGRES_USER") or "postgres"
    return LocalCopy(
        variables=(f"POSTGRES_USER={user}", "POSTGRES_DB=postgres", "POSTGRES_PASSWORD=copy", "LC_MESSAGES=C"),
        is_ready="pg_isready -h 127.0.0.1",
        load_suffix=" -q -o /dev/null",
        harmless_error="ERROR: *role .* already exists",
        client=("psql", "-U", user, "postgres"),
        notes=(),
    )


# --- The scripts

CONNECT = r"""
PGUSER=$(skep_setting POSTGRES_USER) && PGPASSWORD=$(skep_setting POSTGRES_PASSWORD) || exit
PGDATABASE=$(skep_setting POSTGRES_DB) || PGDATABASE=
: "${PGUSER:=postgres}" "${PGDATABASE:=$PGUSER}"
export PGHOST="$SKEP_HOST" PGUSER PGPASSWORD PGDATABASE
[ -z "${SKEP_PORT-}" ] || export PGPORT="$SKEP_PORT"
unset PGHOSTADDR PGSERVICE
"""

IS_READY = "pg_isready -q -d template1"

FUNCTIONS = r"""
unset PGCLIENTENCODING
export PGOPTIONS='-c statement_timeout=0 -c default_transaction_read_only=off'
sql() { PGCLIENTENCODING=UTF8 PGOPTIONS="$PGOPTIONS -c search_path=pg_catalog" psql -XwqAt -v ON_ERROR_STOP=1 "$@"; }
in_each_database() {
    names=$(sql -d template1 -c "select encode(convert_to(datname, 'UTF8'), 'hex'), datname from pg_database
        where datallowconn order by datname") || return
    printf '%s\n' "$names" | while IFS= read -r line; do
        export PGDATABASE="${line#*|}"
        "$1" "${line%%|*}" || exit
    done
}
count_rows() {
    counts=$(printf '%s\n' "select format('select ''table '' || count(*) from only %s', oid::regclass)
        from pg_class where relkind = 'r' and oid >= 16384 and relpersistence <> 't' and oid not in
        (select objid from pg_depend where classid = 'pg_class'::regclass and deptype = 'e') \\gexec" | sql) || return
    case $PGDATABASE/$counts in postgres/|template*/) return 0;; esac
    printf 'database %s\n%s\n' "$1" "$counts"
}
list_contents() { in_each_database count_rows; }
other_timescale() {
    sql -c "select format('%s has %s', current_database(), value) from _timescaledb_catalog.metadata,
        pg_available_extensions where key = 'timescaledb_version' and name = 'timescaledb'
        and value <> default_version" 2>/dev/null || true
}
warn_of_timescale() {
    [ -n "$(sql -d template1 -c "select 1 from pg_available_extensions where name = 'timescaledb'")" ] || return 0
    warn_of "$1" "$(in_each_database other_timescale | tr '\n' , | sed 's/,$//; s/,/, /g')"
}
run_load() {
    sql -d template1 -c 'alter role all set timescaledb.restoring = on' || exit
    (run "$@")
    code=$?
    sql -d template1 -c 'alter role all reset timescaledb.restoring' && [ $code = 0 ] || exit 1
    warn_of_timescale "TimescaleDB may fail, because the dump is of another version. Restore with that version's image"
}
"""
"""`in_each_database` passes the name in hexadecimal. `count_rows` leaves out `postgres` and the templates if they have
no table.

TimescaleDB loads a dump only with `timescaledb.restoring`, which other servers ignore. It is set for all roles, so that
it also keeps the extension's background jobs away from half-loaded tables.
"""

_WITHOUT_NOISE = r"/circular foreign-key constraints on this table/{N;N;N;/ (hypertable|chunk|continuous_agg)\n/d;}"
"""A script for sed. It drops the harmless warnings of four lines that TimescaleDB's own tables cause in each dump."""

_PROPERTIES = """
with own as (select * from pg_database where datname in ('postgres', 'template1'))
select statement from (
    select 1, format('ALTER DATABASE %I OWNER TO %I;', datname, pg_get_userbyid(datdba)) from own
    union all select 2, format('REVOKE ALL ON DATABASE %I FROM PUBLIC;', datname) from own where datacl is not null
    union all select 3, format('GRANT %s ON DATABASE %I TO %s%s;', privilege_type, datname,
        case grantee when 0 then 'PUBLIC' else quote_ident(pg_get_userbyid(grantee)) end,
        case when is_grantable then ' WITH GRANT OPTION' end) from own, aclexplode(datacl)
    union all select 4, format('ALTER DATABASE %I CONNECTION LIMIT %s;', datname, datconnlimit) from own
    union all select 5, format('COMMENT ON DATABASE %I IS %L;', datname, shobj_description(oid, 'pg_database')) from own
    union all select 6, format('ALTER %s DATABASE %I SET %I TO %s;',
        case when setrole <> 0 then format('ROLE %I IN', pg_get_userbyid(setrole)) end, datname, name,
        case when name !~ '^(search_path|temp_tablespaces|.*_preload_libraries)$' then quote_literal(value)
            when value in ('', repeat(chr(34), 2)) then quote_literal('') else value end)
        from own join pg_db_role_setting on setdatabase = own.oid, unnest(setconfig) setting,
        split_part(setting, '=', 1) name, substr(setting, length(name) + 2) value
) statements (place, statement) order by place
"""
"""Writes the owner, grants and settings of `postgres` and `template1`, which `pg_dumpall` has only with `--clean`."""

_ODDITIES = """
select kind, translate(string_agg(distinct name, ', '), chr(10), ' ') from (
    select 'closed'::text, datname::text from pg_database where not datallowconn and datname <> 'template0'
    union all select 'setting', name from pg_file_settings where sourcefile like '%/postgresql.auto.conf'
    union all select 'space', spcname::text from pg_tablespace where oid >= 16384
    union all select 'subscription', subname::text from pg_subscription
) found (kind, name) group by kind
"""
"""Lists the objects that a dump would lack, with a line for each kind. A query for each would cost a login."""

DUMP = rf"""
export PGDATABASE=postgres
is_super=$(sql -c 'show is_superuser' 2>/dev/null) || PGDATABASE=template1
[ -n "$is_super" ] || is_super=$(sql -c 'show is_superuser') ||
    die "the dump logs in with the service's POSTGRES_USER and POSTGRES_PASSWORD, which must be those of the database"
[ "$is_super" = on ] || die "the dump needs a superuser, and the role in POSTGRES_USER is none"
oddities=$(sql -c "{_ODDITIES}") || exit
names() {{ printf '%s\n' "$oddities" | LC_ALL=C sed -n "s/^$1|//p"; }}
closed=$(names closed) || exit
[ -z "$closed" ] || die "the dump would lack these databases, which allow no connections: $closed." \
    'Drop them, or run ALTER DATABASE with ALLOW_CONNECTIONS true'
dump() {{
    errors=$(pg_dumpall -w --no-tablespaces 2>&1 >&7)
    code=$?
    printf '%s\n' "$errors" | sed -E '{_WITHOUT_NOISE}' >&2
    return $code
}}
run pg_dumpall dump
ends_with /dev/fd/7 '-- PostgreSQL database cluster dump complete' || die pg_dumpall has not finished its dump
echo "SET client_encoding = 'UTF8'; SET default_transaction_read_only = off;" && sql -c "{_PROPERTIES}" || exit
warn_of "settings of ALTER SYSTEM are not saved, and a load may need them. Move them to the service's command" \
    "$(names setting)"
warn_of 'tablespaces are not saved, so a restore puts their tables into the main volume' "$(names space)"
warn_of 'subscriptions come back disabled, and without their progress' "$(names subscription)"
warn_of_timescale 'the dump may not load, because the image has another TimescaleDB. Run ALTER EXTENSION with UPDATE'
finish_dump
"""

_EMPTY = r"""
select format('alter database %I is_template false', datname), format('drop database %I %s', datname,
    case when current_setting('server_version_num')::int >= 130000 then 'with (force)' end)
    from pg_database where datname not in ('template0', current_database()) \gexec
select format('drop owned by %I', rolname) from pg_roles where oid >= 16384 and rolname <> current_user \gexec
select format('drop role %I', rolname) from pg_roles where oid >= 16384 and rolname <> current_user \gexec
alter role current_user reset all;
create database template1 template template0 is_template true;
create database postgres template template0;
\connect postgres
drop database skep_load;
"""
"""Removes all that the image's init scripts have made. It runs in a database of its own, `skep_load`."""

LOAD = rf"""
require_whole
own=$(sql -d template1 -c 'select quote_ident(current_user)') || exit
sql -d template1 -c 'create database skep_load template template0' || exit
printf %s "{_EMPTY}" | sql -d skep_load || exit
without_own_role() {{
    while IFS= read -r line; do
        case $line in "CREATE ROLE $own;"|"ALTER ROLE $own WITH "*) continue;; esac
        printf '%s\n' "$line"
        case $line in '\connect '*) break;; esac
    done
    cat && printf '\n%s\n' '\echo loaded'
}}
load() {{ ended=$(without_own_role | psql -Xwq -v ON_ERROR_STOP=1 -d postgres -o /dev/null) && [ "$ended" = loaded ]; }}
run_load psql load
finish_load
"""
"""Only the lines before the first `\\connect` are filtered: later ones may be rows. The echo proves the end."""

LOAD_FOREIGN = r"""
[ "$(head -c 5 /dev/stdin)" = PGDMP ] || refuse_foreign 'is no archive of pg_dump -Fc'
run_load pg_restore pg_restore -w -d template1 --create --clean --if-exists --exit-on-error
finish_load
"""
"""An archive has one database and no roles, so the copy keeps what its init scripts have made."""

BY_HAND = (
    "PGOPTIONS='-c timescaledb.restoring=on -c default_transaction_read_only=off' "
    'psql -U "${POSTGRES_USER:-postgres}" -d postgres -f DUMP'
)

SERVER = DatabaseServer(
    image_fault=lambda _image: "",
    layout=_layout,
    folder_setting="PGDATA",
    login_variables=lambda _variables: ("POSTGRES_USER", "POSTGRES_PASSWORD"),
    login_fault=_login_fault,
    copy_variables=lambda _variables: {},
    local_copy=_local_copy,
    recipes={
        "postgres/1": Recipe(dump=DUMP, load=LOAD, by_hand=BY_HAND, accounts_note=ALL_ACCOUNTS, reads_volume=False)
    },
    recipe_for=lambda _variables: "postgres/1",
    connect=CONNECT,
    is_ready=IS_READY,
    functions=FUNCTIONS,
    load_foreign=LOAD_FOREIGN,
)

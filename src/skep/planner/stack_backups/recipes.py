"""skep's own commands that dump and load a whole database server, for `x-skep.database`.

They run like a user's commands, in the service's image under `COMMAND_SCRIPT`, and need only a POSIX shell and the
server's clients. A stack stores none of them, so an upgrade of skep can fix them. The records in
`model/databases/servers/` have the scripts, and this module puts them together.

A recipe that succeeds has two more results. Each line on its standard error is a warning; only the last ERROR_LINES are
kept, so it writes one line for each kind. Its last act is a *report* on descriptor 6, which `read_report` understands.

A dump is always loaded by the recipe that made it. A dump without a recipe is from a user's `dump`. If the service has
since changed to `database`, it is loaded only if it has the form that skep 0.4.0's manual taught.
"""

import re
from collections.abc import Callable, Sequence

from skep.model.app_jobs import AppRole
from skep.model.databases.databases import KNOWN_RECIPES, SERVERS, Contents, Database, server_of
from skep.model.databases.servers.record import SETTING
from skep.model.logs.logs import LogLine
from skep.model.restic.restic import Done
from skep.model.stack import ServiceOptions

READY_S = 300
"""How long a dump waits for a server that is still starting. Without a health check, Swarm cannot tell."""

_FUNCTIONS = rf"""
exec 7>&1
say() {{ printf '%s\n' "$*" >&2; }}
die() {{ say "$@"; exit 1; }}
warn_of() {{ [ -z "$2" ] || say "$1: $2"; }}
await_server() {{
    deadline=$(($(date +%s) + {READY_S}))
    until is_ready; do
        [ "$(date +%s)" -lt $deadline ] || die "$SKEP_HOST has taken no connection for {READY_S} seconds"
        sleep 1
    done
}}
summarize() {{
    [ -n "$2" ] || return 0
    set -- "$1" "$(printf '%s\n' "$2" | head -n 1)" "$(printf '%s\n' "$2" | wc -l)"
    if [ "$3" -gt 1 ]; then say "$1 wrote $3 lines of warnings, first: $2"; else say "$1 warns: $2"; fi
}}
run() {{
    label=$1; shift
    said=$("$@" 2>&1 >&7) || die "${{said:-$label failed}}"
    summarize "$label" "$said"
}}
ends_with() {{ tail -c 300 "$1" | grep -aq -e "^$2"; }}
finish_dump() {{ printf '\n%s\n' '-- skep: end of dump' && echo report >&6; }}
require_whole() {{ ends_with /dev/stdin '-- skep: end of dump$' || die the dump is truncated; }}
refuse_foreign() {{
    die "this dump is from a command of your own, and $1. To load it, replace x-skep.database by the" \
        'dump_of, dump and `load` of that time'
}}
add_up() {{
    databases=0 tables=0 rows=0 names=
    while read -r kind value; do
        case $kind in
        database) databases=$((databases + 1)); [ $databases -gt 10 ] || names="$names $value";;
        table) tables=$((tables + 1)) rows=$((rows + value));;
        end) echo "report $databases $tables $rows$names"; return;;
        esac
    done
    return 1
}}
finish_load() {{
    {{ list_contents 2>/dev/null && echo end; }} | add_up >&6 && return
    say the dump is loaded, but its rows could not be counted
    echo report >&6
}}
"""
"""The functions of all dumps and loads. Descriptor 7 is the standard output, also within `$(…)`.

A server's `list_contents` prints `database NAME`, in hexadecimal, and `table ROWS`. A failed count fails no restore.
"""

_REPORT = re.compile(r"report(?: (\d+) (\d+) (\d+)((?: (?:[0-9a-fA-F]{2})+)*))?")


def command_of(role: AppRole, options: ServiceOptions, recipe: str) -> str:
    """The shell command of a job, or "" if it has none. `recipe` is that of the dump which it writes or reads."""
    if role is AppRole.VERIFY and options.database and options.verify:
        return f"{SETTING}{SERVERS[options.database].connect}{options.verify}"
    if not is_own(role, options, recipe):
        return options.commands.get(role.title(), "")
    server = SERVERS[server_of(recipe) or options.database]
    script = server.load_foreign
    if recipe:
        script = KNOWN_RECIPES[recipe].dump if role is AppRole.DUMP else KNOWN_RECIPES[recipe].load
    is_ready = f"is_ready() {{ {server.is_ready}; }}\n"
    return "".join((SETTING, server.connect, is_ready, _FUNCTIONS, server.functions, "await_server\n", script))


def is_own(role: AppRole, options: ServiceOptions, recipe: str) -> bool:
    """Whether a job runs a script of skep's, and so ends with a report."""
    if role is AppRole.LOAD:
        return bool(recipe or options.database)
    return role is AppRole.DUMP and bool(recipe)


def health_test(database: Database) -> list[str]:
    """The words of a health check for a copy of this server."""
    server = SERVERS[database]
    return ["sh", "-c", f"SKEP_HOST=127.0.0.1\n{SETTING}{server.connect}{server.is_ready}"]


def load_refusal(recipe: str, database: Database) -> str:
    """Why a service with this `x-skep.database` cannot load a dump of this recipe, or ""."""
    if recipe and recipe not in KNOWN_RECIPES:
        return f"was made by recipe {recipe} of a newer skep. Upgrade skep to load it"
    if recipe and database not in ("", server_of(recipe)):
        return f"is of {server_of(recipe)}, and cannot be loaded into {database}"
    return ""


def read_report(log: Sequence[LogLine], hide: Callable[[str], str]) -> Done:
    """The result of a recipe that has succeeded, from the end of its log. `hide` takes passwords out of a text."""
    warnings = tuple(hide(line.text.strip()) for line in log if line.stderr and line.text.strip())
    reports = (_REPORT.fullmatch(line.text.strip()) for line in log if not line.stderr)
    report = next(filter(None, reports), None)
    if report is None:
        return Done((*warnings, "its log could not be read, so any warning of it is lost"))
    if report[1] is None:
        return Done(warnings)
    names = (hide(bytes.fromhex(name).decode(errors="replace")) for name in report[4].split())
    return Done(warnings, Contents(int(report[1]), int(report[2]), int(report[3]), tuple(names)))

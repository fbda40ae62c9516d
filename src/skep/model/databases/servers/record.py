"""The record that describes one database server."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass

Variables = Mapping[str, str]
"""The environment of a service."""

ALL_ACCOUNTS = "the superuser of {service} keeps its current password, and all other users get theirs from the dump"
"""The `accounts_note` of a recipe that saves all accounts."""

SETTING = r"""
skep_setting() {
    for skep_name; do
        eval "skep_value=\${$skep_name-} skep_file=\${${skep_name}_FILE-}"
        [ -n "$skep_value" ] || [ -z "$skep_file" ] || skep_value=$(cat "$skep_file") || return
        [ -z "$skep_value" ] || break
    done
    printf %s "$skep_value"
}
"""
"""Prints the first of these variables that is set, by itself or by its `_FILE`, as the official images read them."""

DATABASES_AS_ARGUMENTS = "set -f; IFS='\n'; set -- $databases; unset IFS; set +f"
"""Makes each line of `$databases` an argument of the script.

A here-document may need a temporary file. In a read-only container, bash would skip its loop, and dump no database.
"""


END_OF_ACCOUNTS = "-- skep: end of accounts"
"""The line that parts the accounts from the databases, in a dump of MySQL or MariaDB."""

_GRANT_ON_OBJECT = "^GRANT .* ON .*[^*] TO "

GRANTS_LAST = (
    f"{{ sed '1,/^{END_OF_ACCOUNTS}/{{/{_GRANT_ON_OBJECT}/d;}}' DUMP; "
    f"sed -n '/^{END_OF_ACCOUNTS}/q; /{_GRANT_ON_OBJECT}/p' DUMP; }}"
)
"""Prints such a DUMP with its grants on tables and routines at the end, since they fail before their objects exist."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Recipe:
    """One version of the scripts that dump and load a server.

    by_hand: the command that loads the file DUMP in the container of a new server. It continues after errors.
    accounts_note: tells in a restore's plan what becomes of the accounts of `{service}`.
    reads_volume: the dump also gets the database's volume, read-only and at its usual path.
    """

    dump: str
    load: str
    by_hand: str
    accounts_note: str
    reads_volume: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """Where an official image keeps its data.

    volume: the `VOLUME` of the image. Empty if that depends on a version which is unknown; `path` is then a guess.
    """

    path: str
    volume: str


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalCopy:
    """A new container without a network, into which a user loads a downloaded dump.

    variables: its environment, as `NAME=VALUE`.
    is_ready: a command that succeeds once the server listens on TCP, which the image's temporary first one does not.
    load_suffix: completes a recipe's `by_hand`, so that it asks nothing and prints only errors.
    harmless_error: a pattern for sed that matches the error which each load has, if any.
    client: the words of an interactive client.
    notes: what the user should know about the load.
    """

    variables: tuple[str, ...]
    is_ready: str
    load_suffix: str
    harmless_error: str
    client: tuple[str, ...]
    notes: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseServer:
    """All that skep knows about one value of `x-skep.database`.

    image_fault: why the recipes do not run in the image of this name, or "".
    layout: takes the name of an image, and the paths of the service's mounts.
    folder_setting: the variable, or with a leading `--` the option, that moves the data elsewhere.
    login_variables: those from which a recipe takes its login. Each may also be given as a file, in `NAME_FILE`.
    login_fault: why a recipe could not log in to a server with these variables, or "".
    copy_variables: those that a copy gets in place of the service's, so that a load can log in.
    recipes: by name, such as `postgres/1`. Never remove one: its sets may be kept for years.
    recipe_for: the name of the recipe for new dumps. Give it a new number if the older `load` could not read them.

    The rest are scripts for a POSIX shell:

    connect: sets the variables with which the clients reach `SKEP_HOST`.
    is_ready: succeeds if the server takes connections.
    functions: those that the dumps and loads share.
    load_foreign: loads the dump of a user's command, or refuses it.
    """

    image_fault: Callable[[str], str]
    layout: Callable[[str, Collection[str]], Layout]
    folder_setting: str
    login_variables: Callable[[Variables], tuple[str, ...]]
    login_fault: Callable[[Variables], str]
    copy_variables: Callable[[Variables], Variables]
    local_copy: Callable[[Variables], LocalCopy]
    recipes: Mapping[str, Recipe]
    recipe_for: Callable[[Variables], str]

    connect: str
    is_ready: str
    functions: str
    load_foreign: str


def has_setting(variables: Variables, *names: str) -> bool:
    """Whether any of these variables is set, by itself or by its `_FILE`."""
    return any(variables.get(name) or variables.get(f"{name}_FILE") for name in names)

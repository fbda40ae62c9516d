"""Reads `database`, and the commands that dump, load and verify a service's data."""

import posixpath
import re
from dataclasses import replace
from typing import NamedTuple

from skep.model.databases.database_images import has_official_layout, has_own_layout, server_in
from skep.model.databases.databases import (
    SERVERS,
    Database,
    DataFolder,
    data_folder,
    has_former_mount,
    suitable_database,
)
from skep.model.databases.servers.postgres import FORMER_DATA
from skep.model.docker.container_variables import variables_of
from skep.model.json import JsonObject, list_at, object_at
from skep.model.stack import ServiceOptions
from skep.specs.compose.backups import NO_STACK_POLICY, is_turned_off
from skep.specs.compose.bodies import Namespace
from skep.specs.compose.report import Place, Report
from skep.specs.compose.shapes import EXTENSION, Context, Section, choice, text
from skep.specs.compose.yaml_tree import Node

_TOGETHER = ("dump_of", "dump", "load")

_OVERRIDE = "To replace the mounts of an included file, write `volumes: !override`"

_SHELL_TOKEN = re.compile(r"""\\.|'[^']*+'?|"(?>\\.|[^"\\])*+"?|(?<!\S)#[^\n]*|\|\||>\||\|""", re.DOTALL)
"""Matches a pipe, and all tokens in which `|` is no pipe: escapes, quotes, comments, `||` and `>|`."""

_HOST_VARIABLE = re.compile(r"\$\{?SKEP_HOST\b")

_VARIABLE = re.compile(r"\$\{?([_a-zA-Z]\w*)")

_PIPEFAIL = re.compile(r"^[^#\n]*\s-[a-zA-Z]*o\s+pipefail\b", re.MULTILINE)


def _nonblank(node: Node, place: Place, context: Context) -> str:
    """The shape of a text that must not be blank."""
    written = text(node, place, context)
    if not written.strip():
        raise ValueError("must not be empty")
    if "\N{NO-BREAK SPACE}" in written:
        context.report.warn(place, "has a no-break space, at which a shell does not split words")
    return written


_COMMAND_KEYS = dict.fromkeys((*_TOGETHER, "verify"), _nonblank)
KEYS = {"database": choice(*SERVERS), **_COMMAND_KEYS}


def with_commands(options: ServiceOptions, service: Section, mounted: set[str], namespace: Namespace) -> ServiceOptions:
    """Add the service's commands. `mounted` are the keys of its volumes."""
    own = service.section(EXTENSION)
    report = namespace.report
    given = [key for key in KEYS if key in own.places]
    if not given:
        return options
    if is_turned_off(namespace):
        report.error(own.at(given[0]), f"needs {NO_STACK_POLICY}")
    _check_commands(own, report)
    _check_variables(own, service.section("environment"), report)
    check = service.section("healthcheck")
    if "load" in own and (check.get("disable") or check.get("test", [])[:1] == ["NONE"]):
        report.error(own.at("load"), "waits for the service's health check, which is disabled")
    commands = {key: own.get(key, "") for key in ("dump", "load", "verify")}
    return replace(options, dump_of=_dumped_volume(own, mounted, namespace), **commands)


def with_database(options: ServiceOptions, service: Section, body: JsonObject, namespace: Namespace) -> ServiceOptions:
    """Add the service's `database`, and the volume in which the official image of that server keeps its data."""
    own = service.section(EXTENSION)
    if not (database := own.get("database")):
        return options
    server = _server_of(body)
    if has_official_layout(server.image) and (actual := server_in(server.image)) != database:
        cause = f"the image {server.image} lacks the clients of {database}"
        namespace.report.warn(own.at("database"), f"write {actual}, or each backup fails: {cause}")
    folder = data_folder(database, *server)
    volume = server.mounts.get(folder.holder(server.mounts))
    is_outdated = has_former_mount(server.image, server.variables, server.mounts)
    if not volume:
        namespace.report.error(own.at("database"), _no_volume(database, folder, is_outdated))
        return options
    if is_outdated:
        risk = "with it, PostgreSQL 18 and newer create no database, and exit"
        namespace.report.warn(own.at("database"), f"remove the mount at {FORMER_DATA}: {risk}. {_OVERRIDE}")
    if has_own_layout(server.image) and not folder.is_certain:
        risk = f"each new container may start empty, because this image does not keep its data in {folder.path}"
        advice = "dump the data, and then mount the volume as the image's manual says"
        namespace.report.warn(own.at("database"), f"{advice}: {risk}")
    return replace(options, database=database, dump_of=volume)


def database_to_advise(body: JsonObject) -> Database:
    """The `database` that the service of this request could add without any other change, or ""."""
    return suitable_database(*_server_of(body))


class _Server(NamedTuple):
    """The parts of a service that tell where its data is, as `suitable_database` takes them."""

    image: str
    variables: dict[str, str]
    words: list[str]
    mounts: dict[str, str]


def _server_of(body: JsonObject) -> _Server:
    container = object_at(body, "TaskTemplate", "ContainerSpec")
    variables = variables_of(container)
    words = [str(word) for key in ("Command", "Args") for word in list_at(container, key)]
    mounts = {}
    for mount in map(object_at, list_at(container, "Mounts")):
        volume = mount.get("Source", "") if mount.get("Type") == "volume" else ""
        mounts[posixpath.normpath(str(mount.get("Target")))] = str(volume)
    return _Server(str(container.get("Image", "")), variables, words, mounts)


def _no_volume(database: Database, folder: DataFolder, is_outdated: bool) -> str:
    """The error of a `database` whose volume is not found. A volume at a guessed path would lose the data.

    is_outdated: the service has the mount of an earlier version of PostgreSQL.
    """
    if folder.is_certain:
        advice = f"Mount one at {folder.mount_point}. If the server already has data, that would hide it: dump it first"
        if is_outdated:
            advice += f". Remove the mount at {FORMER_DATA}, which is for versions up to 17. {_OVERRIDE}"
        return f"the data in {folder.path} is in no named volume. {advice}"
    setting = SERVERS[database].folder_setting
    return (
        "skep does not know where this image keeps its data. Remove `database`, and a backup copies the files of its "
        f"volumes. If the image starts like the official one, you can instead set {setting} to its current data folder"
    )


def _check_commands(own: Section, report: Report) -> None:
    missing = [f"`{key}`" for key in _TOGETHER if key not in own.places]
    first = next((key for key in ("dump", "load", "dump_of") if key in own.places), None)
    if first and "database" in own.places:
        report.error(own.at(first), "cannot stand beside `database`, which replaces `dump_of`, `dump` and `load`")
    elif missing and first:
        report.error(own.at(first), f"needs {' and '.join(missing)}")
    for key in own.keys() & _COMMAND_KEYS.keys():
        if _HOST_VARIABLE.search(own.at(key).template.replace("$$", "")):
            report.error(own.at(key), "write $$SKEP_HOST; with one $, it is replaced when the file is read")
    for key in ("dump", "load"):
        if hides_failures(own.get(key, "")):
            advice = "remove the pipe, or begin with `set -o pipefail;` if the image's sh has that"
            cause = "a pipe hides the failures of all its commands but the last"
            report.warn(own.at(key), f"{advice}: {cause}. restic compresses dumps")


def _check_variables(own: Section, environment: Section, report: Report) -> None:
    """Warn of each variable of the service that a command names with one `$`. It may then dump the wrong database."""
    for key in (key for key in ("dump", "load", "verify") if key in own):
        names = dict.fromkeys(_VARIABLE.findall(own.at(key).template.replace("$$", " ")))
        for name in (name for name in names if name in environment):
            cause = f"with one $, {name} is replaced when the file is read, and not by the service's own value"
            report.warn(own.at(key), f"write $${name}, or the command may work on the wrong data: {cause}")


def hides_failures(command: str) -> bool:
    """Whether a shell command has a pipe before any `pipefail`."""
    pipe = next((token for token in _SHELL_TOKEN.finditer(command) if token[0] == "|"), None)
    return pipe is not None and not _PIPEFAIL.search(command, 0, pipe.start())


def _dumped_volume(own: Section, mounted: set[str], namespace: Namespace) -> str:
    """The full name of the volume in `dump_of`, or "" if that is missing or invalid."""
    if "dump_of" not in own:
        return ""
    key = own["dump_of"]
    volumes = namespace.project.section("volumes")
    report = namespace.report
    if key not in mounted:
        report.error(own.at("dump_of"), f"must be a volume that this service mounts{report.suggest(key, mounted)}")
        return ""
    backup = volumes.section(key, EXTENSION, "backup")
    if "while" in backup and "to" not in backup.places:
        report.warn(backup.at("while"), "ignored: a dump replaces the files of this volume")
    return namespace.name(key, volumes.section(key))

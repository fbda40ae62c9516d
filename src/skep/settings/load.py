"""Merges flags, environment variables and the settings file into validated Settings. Begin at `load`.

Each raw value travels as a `Given`, which knows its source. Functions append their errors to a list `faults` and go
on, so that a user sees all errors at once.
"""

import os
import re
import tomllib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, Generic, NamedTuple, TypeVar

from skep.model.docker.engine import StaticCluster, TlsFiles
from skep.model.errors import Fault, InvalidError, did_you_mean
from skep.model.formats.timetable import schedule_fault
from skep.model.hosts.firewall import PEER_PORT
from skep.model.user_text import decode
from skep.settings.definitions import (
    SETTINGS,
    SOCKET_PATH_MAX,
    ClusterTls,
    NodeEndpoint,
    Setting,
    Settings,
    Value,
)
from skep.settings.installed import read_installed
from skep.settings.misplaced import take_misplaced
from skep.settings.receivers import ReadFile, read_receivers
from skep.settings.repositories import read_repositories
from skep.settings.source import read_source, with_key
from skep.settings.store import StoreLocation, store_location, swarm_fault, with_port
from skep.specs.endpoints import (
    endpoint_fault,
    https_origins,
    listen_address,
    loopback_address,
    node_template_fault,
    without_password,
)
from skep.specs.short_forms import duplicates, name_fault
from skep.system.files import read_limited
from skep.system.folders import default_state_dir


class Given(NamedTuple):
    """A raw value and its source. `place` is the flag, the variable or the key. `file` is set only for a key."""

    value: object
    place: str
    file: str = ""

    def fault(self, message: str) -> Fault:
        """An error that names this value's source."""
        return Fault(message, self.place, self.file)


def fault_at(given: Mapping[str, Given], name: str, message: str) -> Fault:
    """An error that names the setting's source, or the setting itself if it has its default."""
    return given[name].fault(message) if name in given else Fault(message, name, "")


def _expanded(path: str) -> Path:
    """Expand a leading `~`. As in a shell, `~name` stays if there is no such user; Path.expanduser would raise."""
    return Path(os.path.expanduser(path))  # noqa: PTH111


# --- Clusters

T = TypeVar("T")

_FOLDER_FILES: Final = ("ca.pem", "cert.pem", "key.pem")
_FILE_KEYS: Final = ("tlscacert", "tlscert", "tlskey")
_TLS_KEYS: Final = ("cert_path", *_FILE_KEYS)
_SWARM_KEYS: Final = ("node_endpoint", "shared_volumes", "clean_images")
"""The keys of a cluster that need no endpoints, because a manager group may form the cluster."""
_KEYS: Final = ("endpoints", *_TLS_KEYS, *_SWARM_KEYS, "doctor")
_TLS_SCHEMES: Final = ("tcp://", "https://")


class ClusterSources(NamedTuple):
    """Raw cluster settings: the file's `table`, and NAME=VALUE words with the lowest precedence first."""

    table: Given | None
    clusters: Sequence[Given]
    tls: Sequence[Given]
    node_endpoints: Sequence[Given]
    shared_volumes: Sequence[Given]
    clean_images: Sequence[Given]


class Clusters(NamedTuple):
    """The parsed clusters and all errors."""

    clusters: tuple[StaticCluster, ...]
    tls: tuple[ClusterTls, ...]
    node_endpoints: tuple[NodeEndpoint, ...]
    shared_volumes: tuple[str, ...]
    clean_images: tuple[str, ...]
    doctor: Mapping[str, str]
    faults: tuple[Fault, ...]


class _Parsed(NamedTuple, Generic[T]):
    """A parsed value and its source."""

    value: T
    given: Given


def read_clusters(sources: ClusterSources) -> Clusters:
    """Merge the clusters by name, in order of first mention."""
    faults: list[Fault] = []
    tables = _tables(sources.table, faults)
    named = _endpoints_of_tables(tables, faults) | _values_by_name(sources.clusters, "NAME=URL[,URL…]", faults)
    endpoints = {}
    for name, text in named.items():
        if (urls := _parse_endpoints(name, text, faults)) is not None:
            endpoints[name] = urls
    folders = _values_by_name(sources.tls, "NAME=DIRECTORY", faults)
    files = _files_of_tables(tables, faults)
    for name, folder in folders.items():
        files[name] = _Parsed(_tls_files_in(_expanded(folder.value).absolute(), folder.given, faults), folder.given)
    clusters = tuple(StaticCluster(name, parsed.value) for name, parsed in endpoints.items())
    templates = _node_templates(tables, sources.node_endpoints, faults)
    tls = tuple(_cluster_tls(files, named, endpoints, templates, faults))
    faults += _tls_conflicts(tls, files)
    shared = _switched_on("shared_volumes", tables, sources.shared_volumes, faults)
    cleaned = _switched_on("clean_images", tables, sources.clean_images, faults)
    node_endpoints = tuple(NodeEndpoint(name, template) for name, template in templates.items())
    return Clusters(clusters, tls, node_endpoints, shared, cleaned, _doctor_schedules(tables, faults), tuple(faults))


def _doctor_schedules(tables: Mapping[str, _Parsed[Mapping[str, object]]], faults: list[Fault]) -> dict[str, str]:
    """The `doctor` of each cluster. It has no flag or variable, whose words could not hold a schedule's spaces."""
    found = {}
    for name, table in tables.items():
        given = Given(table.value.get("doctor"), f"{table.given.place}.doctor", table.given.file)
        if isinstance(given.value, str):
            found[name] = given.value
            if message := schedule_fault(given.value):
                faults.append(given.fault(message))
        elif given.value is not None:
            faults.append(given.fault('must be a schedule in quotes, such as "@hourly"'))
    return found


def _switched_on(
    key: str, tables: Mapping[str, _Parsed[Mapping[str, object]]], words: Sequence[Given], faults: list[Fault]
) -> tuple[str, ...]:
    """The clusters in which this key is true."""
    found: dict[str, bool] = {}
    for name, table in tables.items():
        given = Given(table.value.get(key, False), f"{table.given.place}.{key}", table.given.file)
        found[name] = given.value is True
        if not isinstance(given.value, bool):
            faults.append(given.fault("must be true or false, without quotes"))
    for name, word in _values_by_name(words, "NAME=true|false", faults).items():
        found[name] = word.value == "true"
        if word.value not in ("true", "false"):
            faults.append(word.given.fault(f"{name}: must be true or false"))
    return tuple(name for name, is_on in found.items() if is_on)


def _node_templates(
    tables: Mapping[str, _Parsed[Mapping[str, object]]], words: Sequence[Given], faults: list[Fault]
) -> dict[str, str]:
    """The `node_endpoint` of each cluster. The cluster need not be in the settings: a manager group may form it."""
    found: dict[str, _Parsed[str]] = {}
    for name, table in tables.items():
        given = Given(table.value.get("node_endpoint"), f"{table.given.place}.node_endpoint", table.given.file)
        if isinstance(given.value, str):
            found[name] = _Parsed(given.value, given)
        elif given.value is not None:
            faults.append(given.fault('must be text in quotes, such as "ssh://root@{address}"'))
    found |= _values_by_name(words, "NAME=TEMPLATE", faults)
    for name, template in found.items():
        if fault := node_template_fault(template.value):
            faults.append(template.given.fault(f"{name}: {without_password(template.value)!r}: {fault}"))
    return {name: template.value for name, template in found.items()}


# --- Clusters from flags and variables


def _values_by_name(words: Sequence[Given], form: str, faults: list[Fault]) -> dict[str, _Parsed[str]]:
    """Parse NAME=VALUE words. A duplicate within one source is an error. A later source overrides."""
    found: dict[str, _Parsed[str]] = {}
    for given in words:
        name, _, rest = str(given.value).partition("=")
        if not name or not rest:
            faults.append(given.fault(f'must be {form}, not "{without_password(str(given.value))}"'))
        elif name in found and found[name].given.place == given.place:
            faults.append(given.fault(f"names {name} twice"))
        else:
            found[name] = _Parsed(rest, given)
    return found


def _parse_endpoints(name: str, text: _Parsed[str], faults: list[Fault]) -> _Parsed[tuple[str, ...]] | None:
    """Split a cluster's endpoints at the commas. Returns None if the name or any endpoint is invalid."""
    endpoints = tuple(text.value.split(","))
    shown = tuple(map(without_password, endpoints))
    faulty = [(at, fault) for at, word in enumerate(endpoints) if (fault := endpoint_fault(word))]
    wrong = [text.given.fault(f"{name}: {shown[at]!r}: {fault}") for at, fault in faulty]
    wrong += [text.given.fault(f"{name}: {shown[first]} is listed twice") for _, first in duplicates(endpoints)]
    if message := name_fault(name):
        wrong.append(text.given.fault(f"the name {name!r} {message}"))
    faults += wrong
    return None if wrong else _Parsed(endpoints, text.given)


# --- Clusters from the file


def _tables(table: Given | None, faults: list[Fault]) -> dict[str, _Parsed[Mapping[str, object]]]:
    """The tables `[clusters.NAME]`, by name."""
    if table is None:
        return {}
    if not isinstance(table.value, dict):
        faults.append(table.fault("must be tables: [clusters.NAME]"))
        return {}
    found: dict[str, _Parsed[Mapping[str, object]]] = {}
    for name, body in table.value.items():
        given = Given(body, f"{table.place}.{name}", table.file)
        if isinstance(body, dict):
            found[name] = _Parsed(body, given)
            faults += [_unknown_cluster_key(key, given) for key in body if key not in _KEYS]
        else:
            faults.append(given.fault("must be a table with endpoints"))
    return found


def _suggestion(name: str, known: Sequence[str]) -> str:
    return did_you_mean(name.replace("-", "_"), known)


def _unknown_cluster_key(key: str, given: Given) -> Fault:
    hint = _suggestion(key, _KEYS) or f"; valid settings: {', '.join(_KEYS)}"
    return Fault(f"unknown cluster setting{hint}", f"{given.place}.{key}", given.file)


def _endpoints_of_tables(
    tables: Mapping[str, _Parsed[Mapping[str, object]]], faults: list[Fault]
) -> dict[str, _Parsed[str]]:
    """Join each table's endpoints with commas, as in the flag. Engine URLs contain no commas."""
    found = {}
    for name, table in tables.items():
        endpoints = table.value.get("endpoints")
        given = Given(endpoints, f"{table.given.place}.endpoints", table.given.file)
        if isinstance(endpoints, list) and endpoints and all(isinstance(word, str) for word in endpoints):
            found[name] = _Parsed(",".join(endpoints), given)
        # A table with any other key either needs no endpoints, or has an error of its own.
        elif endpoints is not None or table.value.keys() <= {"endpoints", *_TLS_KEYS}:
            faults.append(given.fault('must be a list of URLs, such as ["tcp://10.0.0.1:2376"]'))
    return found


def _files_of_tables(
    tables: Mapping[str, _Parsed[Mapping[str, object]]], faults: list[Fault]
) -> dict[str, _Parsed[TlsFiles]]:
    """The TLS files of each cluster whose table names any."""
    return {
        name: _Parsed(_tls_files_of_table(table, faults), table.given)
        for name, table in tables.items()
        if any(key in table.value for key in _TLS_KEYS)
    }


def _tls_files_of_table(table: _Parsed[Mapping[str, object]], faults: list[Fault]) -> TlsFiles:
    """The TLS files of one table: either from the folder `cert_path`, or named one by one."""
    folder = Path(table.given.file).parent
    paths = {}
    for key in _TLS_KEYS:
        if key in table.value:
            value = table.value[key]
            given = Given(value, f"{table.given.place}.{key}", table.given.file)
            if isinstance(value, str) and value:
                paths[key] = (folder / _expanded(value), given)
            else:
                faults.append(given.fault("must be a path in quotes"))
    if "cert_path" not in paths:
        return _named_tls_files(paths, table.given, faults)
    path, given = paths.pop("cert_path")
    faults += [other.fault("cannot be combined with cert_path") for _, other in paths.values()]
    return _tls_files_in(path, given, faults)


# --- TLS files of clusters


def _named_tls_files(paths: Mapping[str, tuple[Path, Given]], at: Given, faults: list[Fault]) -> TlsFiles:
    """The files of `tlscacert`, `tlscert` and `tlskey`. `at` is their table."""
    faults += [given.fault(f"there is no file {path}") for path, given in paths.values() if not _is_file(path)]
    ca, cert, key = (str(paths[name][0]) if name in paths else "" for name in _FILE_KEYS)
    if bool(cert) != bool(key):
        faults.append(at.fault("tlscert and tlskey must be set together"))
    return TlsFiles(ca, cert, key)


def _tls_files_in(folder: Path, given: Given, faults: list[Fault]) -> TlsFiles:
    """The TLS files that exist in the folder, as with DOCKER_CERT_PATH."""
    there = [name for name in _FOLDER_FILES if _is_file(folder / name)]
    if not there:
        faults.append(given.fault(f"{folder} contains no accessible ca.pem, cert.pem or key.pem"))
    elif len({"cert.pem", "key.pem"} & set(there)) == 1:
        faults.append(given.fault(f"{folder} contains only one of cert.pem and key.pem; both are needed"))
    ca, cert, key = (str(folder / name) if name in there else "" for name in _FOLDER_FILES)
    return TlsFiles(ca, cert, key)


def _is_file(path: Path) -> bool:
    """Like Path.is_file, but also false if permission is denied."""
    try:
        return path.is_file()
    except OSError:
        return False


def _cluster_tls(
    files: Mapping[str, _Parsed[TlsFiles]],
    named: Mapping[str, object],
    endpoints: Mapping[str, _Parsed[tuple[str, ...]]],
    templates: Mapping[str, str],
    faults: list[Fault],
) -> Iterator[ClusterTls]:
    """Pair TLS files with their endpoints. Skips clusters with invalid endpoints, which are already reported."""
    for name, parsed in files.items():
        if name not in named and name not in templates:
            faults.append(parsed.given.fault(f"there is no cluster {name}"))
        elif name in endpoints or name not in named:
            urls = endpoints[name].value if name in endpoints else ()
            tls_urls = tuple(url for url in urls if url.startswith(_TLS_SCHEMES))
            if not tls_urls and not templates.get(name, "").startswith(_TLS_SCHEMES):
                faults.append(parsed.given.fault(f"{name} has TLS files but no tcp:// or https:// endpoint"))
            yield ClusterTls(name, parsed.value, tls_urls)


def _tls_conflicts(tls: Sequence[ClusterTls], files: Mapping[str, _Parsed[TlsFiles]]) -> Iterator[Fault]:
    """Errors for clusters that share an endpoint, but not their TLS files."""
    first: dict[str, ClusterTls] = {}
    for own in tls:
        for endpoint in own.endpoints:
            other = first.setdefault(endpoint, own)
            if other.files != own.files:
                message = f"{endpoint} has different TLS files in the cluster {other.cluster}"
                yield files[own.cluster].given.fault(message)


# --- API listeners

TLS_FILES: Final = ("tls_cert", "tls_key", "tls_client_ca")


def tls_paths(given: Mapping[str, Given]) -> dict[str, str]:
    """The absolute paths of the API's TLS files, empty if unset. Paths in the settings file start at its folder."""
    return {name: _absolute(given.get(name)) for name in TLS_FILES}


def _absolute(given: Given | None) -> str:
    """The absolute path, or "" if it is unset. A relative path in the settings file starts at that file's folder."""
    if given is None or not isinstance(given.value, str) or not given.value:
        return ""
    return str((Path(given.file).parent / _expanded(given.value)).absolute())


def listening_faults(given: Mapping[str, Given], values: Mapping[str, Value]) -> Iterator[Fault]:
    """Errors for invalid listen addresses, and for missing or unused TLS settings."""
    listeners: tuple[tuple[str, Callable[[str], tuple[str, int]]], ...] = (
        ("insecure_http", loopback_address),
        ("tls_listen", listen_address),
    )
    for name, address_of in listeners:
        if values[name] and (message := address_fault(str(values[name]), address_of)):
            yield fault_at(given, name, message)
    if values["web_listen"] not in ("", "off"):
        try:
            loopback_address(str(values["web_listen"]))
        except ValueError:
            message = "must be `off` or a loopback address, such as 127.0.0.1:7537; for other hosts, use tls_listen"
            yield fault_at(given, "web_listen", message)
    try:
        https_origins(str(values["web_servers"]))
    except ValueError as error:
        yield fault_at(given, "web_servers", str(error))
    missing = [name for name in TLS_FILES if not values[name]]
    if values["tls_listen"] and missing:
        yield fault_at(given, "tls_listen", f"needs {', '.join(missing)}: create the files with `skep certs`")
    if not values["tls_listen"]:
        for name in (name for name in (*TLS_FILES, "web_servers") if values[name]):
            yield fault_at(given, name, "requires tls_listen")


def address_fault(address: str, address_of: Callable[[str], tuple[str, int]]) -> str:
    """The error for an invalid listen address, or an empty string."""
    try:
        port = address_of(address)[1]
    except ValueError as error:
        return str(error)
    return "" if port else "must be HOST:PORT with a port from 1 to 65535"


# --- The store


def store_values(
    given: Mapping[str, Given], values: Mapping[str, Value], state_dir: Path, clusters: Clusters, faults: list[Fault]
) -> dict[str, object]:
    """The settings of the store and of this server's place among the others."""
    store = StoreLocation("sqlite", str(state_dir / "skep.db"))
    try:
        if values["store"]:
            store = store_location(str(values["store"]), Path(given["store"].file).parent)
    except ValueError as error:
        faults.append(fault_at(given, "store", str(error)))
    table = given.get("installation")
    installed = read_installed(table.value, Path(table.file), faults) if table else None
    # After an error in the clusters or in [installation], the store's cluster may only seem to be missing.
    are_clusters_known = not clusters.faults and (installed or not table)
    if are_clusters_known and (message := swarm_fault(store, clusters.clusters, installed)):
        faults.append(fault_at(given, "store", message))
    if message := address_fault(str(values["peer_listen"]), listen_address):
        faults.append(fault_at(given, "peer_listen", message))
    try:
        if values["advertise"] and with_port(str(values["advertise"]), PEER_PORT).startswith(("0.0.0.0:", "[::]:")):
            raise ValueError("must be an address that the other servers can connect to")
    except ValueError as error:
        faults.append(fault_at(given, "advertise", str(error)))
    if not str(values["server_name"]).isascii() or not str(values["server_name"]).isprintable():
        faults.append(fault_at(given, "server_name", "may contain only printable ASCII characters"))
    if folder := _absolute(given.get("store_tls")):
        _tls_files_in(Path(folder), given["store_tls"], faults)  # only for its faults
    return {
        "installation": installed,
        "store": store,
        "store_tls": folder,
        "store_key": _absolute(given.get("store_key")) or values["store_key"],
        "server_name": values["server_name"] or _server_name(str(values["peer_listen"])),
    }


def _server_name(peer_listen: str) -> str:
    """The default name of a server: the host's name, and a non-default port, in which servers on one host differ."""
    port = peer_listen.rpartition(":")[2]
    return os.uname().nodename + ("" if port == str(PEER_PORT) else f":{port}")


# --- Loading

_MACHINE_SOCKET: Final = "/m/0123456789ab/e.sock"
"""The longest socket path below the state directory: a machine's engine."""

_NAME_RULE = "must be 1 to 63 letters, digits, '-', '_' or '.', and start and end with a letter or digit"
_NAME = re.compile(r"[a-zA-Z0-9](?:[-_.a-zA-Z0-9]{0,61}[a-zA-Z0-9])?")


_TABLES = frozenset({"clusters", "notify", "repositories", "source", "installation"})
_NOT_IN_FILE = frozenset({"state_dir", "config"})


Flags = Mapping[str, str | Sequence[str]]
"""The flags that were passed, by setting name. Repeatable flags have several values."""

_SINGLE: Final = tuple(row for row in SETTINGS if not row.repeated)
_REPEATED: Final = {row.name: row for row in SETTINGS if row.repeated}


def load(flags: Flags, env: Mapping[str, str], *, uid: int | None = None, cores: int | None = None) -> Settings:
    """Load the settings. Precedence: flag, environment, file, default.

    An empty variable counts as unset. `uid` and `cores` default to this process's. Raises InvalidError with every error
    and its source.
    """
    overrides, state_dir, config = _locate(flags, env, os.getuid() if uid is None else uid)
    document, faults = read_document(config, named="config" in overrides, may_be_pipe=True)
    given = _from_file(document, config, faults) | overrides
    words = {name: _words(row, flags, env) for name, row in _REPEATED.items()}
    settings = _settings(given, words, state_dir, config, faults, Path.read_bytes)
    source = None
    if settings.source and settings.installation:
        source = with_key(settings.source, document["installation"], config)
    if settings.source and not source:
        faults.append(given["source"].fault("is only for the folder of an installation: see `skep init`"))
    if faults:
        raise InvalidError(faults)
    core_count = cores or os.cpu_count() or 1
    return replace(settings, source=source, call_limit=settings.call_limit or 2 * core_count)


def _locate(flags: Flags, env: Mapping[str, str], uid: int) -> tuple[dict[str, Given], Path, Path]:
    """The values of the flags and variables, the state directory, and the settings file."""
    overrides = _from_env(env) | {row.name: Given(flags[row.name], row.flag) for row in _SINGLE if row.name in flags}
    state_dir = _path(overrides.get("state_dir")) or default_state_dir(env, uid)
    return overrides, state_dir, _path(overrides.get("config")) or state_dir / "skep.toml"


def named_files(flags: Flags, env: Mapping[str, str]) -> list[Path]:
    """The settings file, and the files that the settings name, even if these are invalid. Some may not exist.

    A server of an installation has none: its folder has them all, and its key must stay out of backups.
    """
    overrides, state_dir, config = _locate(flags, env, os.getuid())
    document, faults = read_document(config, named=False)
    if "installation" in document:
        return []
    found = [config]

    def read(path: Path) -> bytes:
        found.append(path)
        return path.read_bytes()

    words = {name: _words(row, flags, env) for name, row in _REPEATED.items()}
    settings = _settings(_from_file(document, config, faults) | overrides, words, state_dir, config, faults, read)
    paths = [settings.tls_cert, settings.tls_key, settings.tls_client_ca, settings.store_key]
    paths += (path for tls in settings.cluster_tls for path in (tls.files.ca, tls.files.cert, tls.files.key))
    paths += (f"{settings.store_tls}/{name}" for name in _FOLDER_FILES if settings.store_tls)
    return [*found, *(Path(path) for path in paths if path)]


def check_document(document: Mapping[str, object], config: Path, read: ReadFile) -> list[Fault]:
    """The faults of a settings file that is meant for another host. `read` supplies the files that it names."""
    faults: list[Fault] = []
    _settings(_from_file(document, config, faults), dict.fromkeys(_REPEATED, ()), Path(), config, faults, read)
    return faults


def _settings(
    given: Mapping[str, Given],
    words: Mapping[str, Sequence[Given]],
    state_dir: Path,
    config: Path,
    faults: list[Fault],
    read: ReadFile,
) -> Settings:
    """Validate all values, and build the Settings. The result is usable only if `faults` stays empty.

    `given` has the single values and the file's tables, and `words` the values of the repeatable settings.
    """
    values = {row.name: _value(row, given.get(row.name), faults) for row in _SINGLE}
    socket = _path(given.get("socket")) or state_dir / "skep.sock"
    faults += _other_faults(given, state_dir, socket, values)
    sources = ClusterSources(
        table=given.get("clusters"),
        clusters=words["clusters"],
        tls=words["cluster_tls"],
        node_endpoints=words["node_endpoint"],
        shared_volumes=words["shared_volumes"],
        clean_images=words["clean_images"],
    )
    clusters = read_clusters(sources)
    faults += clusters.faults
    if clusters.clean_images and not values["disk_check_s"]:
        faults.append(given["disk_check_s"].fault("must not be 0, because clean_images needs the measurements"))
    store = store_values(given, values, state_dir, clusters, faults)
    tables = {name: given[name].value if name in given else {} for name in ("notify", "repositories")}
    notify = read_receivers(tables["notify"], config, values["events_kept"], faults, read)
    repositories = read_repositories(tables["repositories"], config, faults)
    fields: dict[str, Any] = {
        **values,  # the parsed values below replace some of these
        **tls_paths(given),
        **store,
        "state_dir": state_dir,
        "config": config,
        "socket": socket,
        "clusters": clusters.clusters,
        "cluster_tls": clusters.tls,
        "node_endpoint": clusters.node_endpoints,
        "shared_volumes": clusters.shared_volumes,
        "clean_images": clusters.clean_images,
        "doctor": clusters.doctor,
        "notify": notify,
        "repositories": repositories,
        "source": read_source(given["source"].value if "source" in given else None, config, faults, read),
    }
    return Settings(**fields)


def _words(row: Setting, flags: Flags, env: Mapping[str, str]) -> list[Given]:
    """All values of a repeatable setting, lowest precedence first."""
    flagged = flags.get(row.name, ())
    if isinstance(flagged, str):
        flagged = [flagged]
    return [
        *(Given(word, row.env) for word in env.get(row.env, "").split()),
        *(Given(word, row.flag) for word in flagged),
    ]


def _path(given: Given | None) -> Path | None:
    """The absolute path, or None if it is unset. A relative path starts at the working directory."""
    if given is None or not isinstance(given.value, str) or not given.value:
        return None
    return _expanded(given.value).absolute()


def _from_env(env: Mapping[str, str]) -> dict[str, Given]:
    """The single values that variables set. Unknown SKEP_ variables are ignored: other tools may use them."""
    return {row.name: Given(env[row.env], row.env) for row in _SINGLE if env.get(row.env)}


def read_document(config: Path, *, named: bool, may_be_pipe: bool = False) -> tuple[dict[str, Any], list[Fault]]:
    """The file's content, and its errors of form. Only a `named` file must exist."""
    try:
        text = decode(read_limited(config, may_be_pipe=may_be_pipe))
    except FileNotFoundError:
        return {}, [Fault("there is no such file", file=str(config))] if named else []
    except (OSError, UnicodeDecodeError) as error:
        return {}, [Fault(f"can't be read: {error}", file=str(config))]
    try:
        document = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        return {}, [Fault(f"is not TOML: {error}", file=str(config))]
    return document, take_misplaced(document, str(config))


def _from_file(document: Mapping[str, object], config: Path, faults: list[Fault]) -> dict[str, Given]:
    """The values and tables of the file's top level. Each other key becomes a fault."""
    allowed = ({row.name for row in _SINGLE} | _TABLES) - _NOT_IN_FILE
    faults += [_unknown(name, allowed, config) for name in document if name not in allowed]
    return {name: Given(document[name], name, str(config)) for name in document if name in allowed}


def _unknown(name: str, allowed: set[str], config: Path) -> Fault:
    """The error for a key that the file's top level must not have."""
    if name in _NOT_IN_FILE:
        return Fault("cannot be set in this file, because it decides where the file is", name, str(config))
    if name == "registries":
        return Fault("is only for the folder of an installation. On this host, use `docker login`", name, str(config))
    if name in _REPEATED:
        key = "cert_path" if name == "cluster_tls" else name
        return Fault(f"must be set as {key} in a [clusters.NAME] table", name, str(config))
    return Fault(f"unknown setting{_suggestion(name, sorted(allowed))}", name, str(config))


def _value(row: Setting, given: Given | None, faults: list[Fault]) -> Value:
    """Convert and validate a value. Errors go to `faults`. A value of the wrong type yields the default."""
    if given is None:
        return row.default
    try:
        value = _typed(row, given)
    except ValueError as error:
        faults.append(Fault(str(error), given.place, given.file))
        return row.default
    if message := _out_of_bounds(row, value):
        faults.append(Fault(message, given.place, given.file))
    return value


def _typed(row: Setting, given: Given) -> Value:
    """Convert a value to its setting's type, or raise ValueError.

    Text from flags and variables is converted. In the file, the type has to be right.
    """
    words = {str: "text in quotes", int: "a whole number", float: "a number"}[row.type]
    if given.file:
        accepted = (int, float) if row.type is float else (row.type,)
        if isinstance(given.value, bool) or not isinstance(given.value, accepted):
            raise ValueError(f"must be {words}")
    if "\0" in str(given.value):
        raise ValueError("must not contain a NUL character")
    try:
        return row.type(str(given.value))
    except ValueError as error:
        raise ValueError(f'must be {words}, not "{given.value}"') from error


def _out_of_bounds(row: Setting, value: Value) -> str:
    """The error for a value outside its limits or choices, or an empty string. NaN is always out of range."""
    if row.choices and value not in row.choices:
        return f'must be one of {", ".join(row.choices)}, not "{value}"'
    if row.most and not (isinstance(value, int | float) and row.least <= value <= row.most):
        unit = f" {row.unit}" if row.unit else ""
        return f"must be from {row.least:g} to {row.most:g}{unit}"
    return ""


def _other_faults(
    given: Mapping[str, Given], state_dir: Path, socket: Path, values: Mapping[str, Value]
) -> list[Fault]:
    """The errors that the table's limits cannot express: in paths, the controller's name and the listeners."""
    faults: list[Fault] = []
    state = len(os.fsencode(state_dir)) + len(_MACHINE_SOCKET)
    if state > SOCKET_PATH_MAX:
        most = SOCKET_PATH_MAX - len(_MACHINE_SOCKET)
        faults.append(
            fault_at(given, "state_dir", f"{state_dir} is longer than {most} bytes, too long for its sockets")
        )
    if len(os.fsencode(socket)) > SOCKET_PATH_MAX:
        faults.append(fault_at(given, "socket", f"{socket} is longer than {SOCKET_PATH_MAX} bytes"))
    if not _NAME.fullmatch(str(values["controller"])):
        faults.append(fault_at(given, "controller", _NAME_RULE))
    return [*faults, *listening_faults(given, values)]

"""The table of settings. The flags of `skep serve` and the manual's table are generated from it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple

from skep.model.alerts import Receiver
from skep.model.docker.engine import StaticCluster, TlsFiles
from skep.model.hosts.firewall import PEER_PORT
from skep.model.installation.installed import Installed
from skep.model.restic.restic import HELPER_IMAGE, Repository
from skep.settings.source import SourceSettings
from skep.settings.store import StoreLocation

Value = str | int | float


class Setting(NamedTuple):
    """One row of the table of settings.

    reason: its help text.
    choices, least, most: limit its values. If `most` is 0, it has no range.
    shown: describes a default that depends on the host.
    repeated: the flag may be repeated, and the variable holds several words.
    in_file: its key in the file, if that differs from `name`.
    """

    name: str
    flag: str
    env: str
    type: type[str] | type[int] | type[float]
    default: Value
    unit: str
    reason: str
    choices: tuple[str, ...] = ()
    least: float = 0
    most: float = 0
    shown: str = ""
    repeated: bool = False
    in_file: str = ""

    @property
    def shown_default(self) -> str:
        """The default in words, for help and documentation."""
        return self.shown or str(self.default)


def _setting(name: str, default: Value, unit: str, reason: str, **bounds: Any) -> Setting:
    """A row whose flag and variable follow from its name."""
    return Setting(
        name, f"--{name.replace('_', '-')}", f"SKEP_{name.upper()}", type(default), default, unit, reason, **bounds
    )


DAY_S: Final = 86_400

SETTINGS: Final[tuple[Setting, ...]] = (
    _setting(
        "state_dir",
        "",
        "path",
        "State directory (mode 0700). Keep its path under 80 characters.",
        shown="/var/lib/skep for root, else $XDG_STATE_HOME/skep (~/.local/state/skep)",
    ),
    _setting(
        "config",
        "",
        "path",
        "Settings file (TOML). The default file is optional. STATE is the state directory.",
        shown="STATE/skep.toml",
    ),
    _setting(
        "socket",
        "",
        "path",
        "Unix socket of the API (mode 0600). The path is limited to 107 bytes.",
        shown="STATE/skep.sock",
    ),
    _setting(
        "controller",
        "skep",
        "name",
        "Controller name. skep labels the objects it creates with skep.controller=NAME and changes no others.",
    ),
    _setting(
        "engine",
        "",
        "URL",
        "This host's Docker Engine, as unix:///path.",
        shown="DOCKER_HOST, the docker context, or the default socket",
    ),
    Setting(
        "clusters",
        "--cluster",
        "SKEP_CLUSTER",
        str,
        "",
        "NAME=URL[,URL…]",
        "Declare a cluster of existing engines for workloads.",
        shown="none",
        repeated=True,
        in_file="clusters.NAME.endpoints",
    ),
    Setting(
        "cluster_tls",
        "--cluster-tls",
        "SKEP_CLUSTER_TLS",
        str,
        "",
        "NAME=DIRECTORY",
        "Directory with ca.pem, cert.pem and key.pem for a cluster. Enables TLS for its tcp:// endpoints.",
        shown="none",
        repeated=True,
        in_file="clusters.NAME.cert_path",
    ),
    Setting(
        "node_endpoint",
        "--node-endpoint",
        "SKEP_NODE_ENDPOINT",
        str,
        "",
        "NAME=TEMPLATE",
        "Endpoint of each node's engine in a Swarm. Contains {address} or {hostname}, as in ssh://root@{address}.",
        shown="none",
        repeated=True,
        in_file="clusters.NAME.node_endpoint",
    ),
    Setting(
        "shared_volumes",
        "--shared-volumes",
        "SKEP_SHARED_VOLUMES",
        str,
        "",
        "NAME=true",
        "The local volumes of this Swarm lie on a file system that all its nodes share, so skep pins none.",
        shown="none",
        repeated=True,
        in_file="clusters.NAME.shared_volumes",
    ),
    Setting(
        "clean_images",
        "--clean-images",
        "SKEP_CLEAN_IMAGES",
        str,
        "",
        "NAME=true",
        "Remove unused images from a node of this cluster once its disk is 85 % full, until it is down to 80 %.",
        shown="none",
        repeated=True,
        in_file="clusters.NAME.clean_images",
    ),
    _setting(
        "disk_check_s",
        600.0,
        "s",
        "How often a job measures each node's disk. 0 turns off DiskNearlyFull, KilledForMemory and the watch of data.",
        most=DAY_S,
    ),
    _setting(
        "web_listen",
        "",
        "HOST:PORT",
        "Loopback address of the web page, or `off`. If the port is 0 or in use, skep selects a free one.",
        shown="127.0.0.1:7537",
    ),
    _setting(
        "web_servers",
        "",
        "URL[,URL…]",
        "The TLS listeners of all servers of a shared store, as https://HOST:PORT. If its server fails, the web page "
        "moves to another one.",
        shown="none",
    ),
    _setting(
        "insecure_http",
        "",
        "HOST:PORT",
        "Also serve the API over plain HTTP on this loopback address. No authentication: every local user has access.",
        shown="off",
    ),
    _setting(
        "tls_listen",
        "",
        "HOST:PORT",
        "Also serve the API over TLS on this address. Clients need a certificate signed by the client CA. "
        "Omit HOST to listen on all addresses.",
        shown="off",
    ),
    _setting("tls_cert", "", "path", "Server certificate and its chain (PEM).", shown="none"),
    _setting("tls_key", "", "path", "Private key of the server certificate (PEM, no passphrase).", shown="none"),
    _setting("tls_client_ca", "", "path", "CA certificates for verifying clients (PEM).", shown="none"),
    _setting(
        "store",
        "",
        "location",
        "Where skep keeps its state: a SQLite file, etcd://HOST:PORT,…/PREFIX or swarm://CLUSTER. Several servers can "
        "share the last two.",
        shown="STATE/skep.db",
    ),
    _setting(
        "store_tls", "", "directory", "Directory with ca.pem, cert.pem and key.pem. Enables TLS for etcd.", shown="none"
    ),
    _setting(
        "store_key",
        "/run/secrets/skep-store-key",
        "path",
        "File with the key that encrypts a store in a Swarm: at least 32 random bytes.",
    ),
    _setting(
        "server_name",
        "",
        "name",
        "This server's name among those that share a store.",
        shown="the host name, and a non-default port of peer_listen",
    ),
    _setting(
        "peer_listen",
        f":{PEER_PORT}",
        "HOST:PORT",
        "With a shared store: address on which this server accepts requests from the others, over mutual TLS.",
    ),
    _setting(
        "advertise",
        "",
        "HOST[:PORT]",
        "Address at which the other servers reach this one.",
        shown="an address of this host, and the port of peer_listen",
    ),
    _setting(
        "lease_s",
        10.0,
        "s",
        "With a shared store: how long the other servers wait for an unresponsive leader.",
        least=2,
        most=15,
    ),
    _setting(
        "node_image",
        "",
        "image",
        "Image for the machines of the docker plugin.",
        shown="pulled if a registry is reachable, else built from this host's engine",
    ),
    _setting(
        "pull_timeout_s",
        5.0,
        "s",
        "Timeout for pulling the node image. After it, skep builds the image locally.",
        least=0.1,
        most=3600,
    ),
    _setting(
        "backup_image",
        HELPER_IMAGE,
        "image",
        "Image of skep's own jobs. Backups, restores and moves need restic 0.18 or newer, and busybox. The probes of "
        "`skep doctor` need only busybox.",
    ),
    _setting(
        "resync_s",
        30.0,
        "s",
        "How often everything is checked even without events (±10 %).",
        least=1,
        most=DAY_S,
    ),
    _setting(
        "poll_s",
        10.0,
        "s",
        "Polling interval for plugins that do not report changes themselves.",
        least=0.1,
        most=DAY_S,
    ),
    _setting(
        "parallel",
        10,
        "actions",
        "Maximum concurrent actions per group. A Swarm handles about ten joins at a time. Machines without a Swarm "
        "or an engine, such as files, are created up to 500 at a time.",
        least=1,
        most=500,
    ),
    _setting(
        "drain_wait_s",
        600.0,
        "s",
        "Drain timeout. If tasks are still running then, the drain is cancelled. If only their replacements are late, "
        "the node is removed anyway.",
        least=0,
        most=DAY_S,
    ),
    _setting(
        "engine_timeout_s",
        30.0,
        "s",
        "Timeout for one engine call. After a timeout, the result counts as unknown, not as failed.",
        least=1,
        most=3600,
    ),
    _setting(
        "call_limit",
        0,
        "calls",
        "Maximum concurrent calls per engine. Four calls saturate an engine with two cores.",
        least=0,
        most=1000,
        shown="2 × cores",
    ),
    _setting(
        "log_level",
        "info",
        "",
        "Log level. `info` logs each change; `debug` also logs each reconcile.",
        choices=("debug", "info", "warning", "error"),
    ),
    _setting(
        "log_format",
        "console",
        "",
        "Log format.",
        choices=("console", "json"),
    ),
    _setting(
        "history",
        10,
        "revisions",
        "Revisions kept per object for rollback. Revisions that only scale are counted separately.",
        least=1,
        most=1000,
    ),
    _setting(
        "events_kept",
        1000,
        "events",
        "Maximum number of events kept for `skep events`.",
        least=0,
        most=100_000,
    ),
)

SOCKET_PATH_MAX: Final = 107
"""The most bytes in a unix socket's path: sun_path has 108, the last a zero."""


@dataclass(frozen=True, slots=True)
class ClusterTls:
    """A cluster's TLS files and the endpoints that use them."""

    cluster: str
    files: TlsFiles
    endpoints: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.cluster}={','.join(path for path in (self.files.ca, self.files.cert, self.files.key) if path)}"


@dataclass(frozen=True, slots=True)
class NodeEndpoint:
    """The template for the engine endpoints of a cluster's nodes."""

    cluster: str
    template: str

    def __str__(self) -> str:
        return f"{self.cluster}={self.template}"


@dataclass(frozen=True, slots=True)
class Settings:
    """The validated settings of `skep serve`. docs/reference/settings.md explains each.

    An empty `engine` or `node_image` is detected automatically. An empty `web_listen` selects the default address. Any
    other empty listen address disables that listener.
    """

    state_dir: Path
    config: Path
    socket: Path
    controller: str
    engine: str
    clusters: tuple[StaticCluster, ...]
    cluster_tls: tuple[ClusterTls, ...]
    node_endpoint: tuple[NodeEndpoint, ...]
    shared_volumes: tuple[str, ...]
    clean_images: tuple[str, ...]
    disk_check_s: float
    web_listen: str
    web_servers: str
    insecure_http: str
    tls_listen: str
    tls_cert: str
    tls_key: str
    tls_client_ca: str
    store: StoreLocation
    store_tls: str
    store_key: str
    server_name: str
    peer_listen: str
    advertise: str
    lease_s: float
    node_image: str
    pull_timeout_s: float
    backup_image: str
    resync_s: float
    poll_s: float
    parallel: int
    drain_wait_s: float
    engine_timeout_s: float
    call_limit: int
    log_level: str
    log_format: str
    history: int
    events_kept: int
    notify: tuple[Receiver, ...] = ()
    repositories: Mapping[str, Repository] = field(default_factory=dict)
    doctor: Mapping[str, str] = field(default_factory=dict)
    installation: Installed | None = None
    source: SourceSettings | None = None

    def tls(self) -> Mapping[str, TlsFiles]:
        """The TLS files by endpoint."""
        return {endpoint: cluster.files for cluster in self.cluster_tls for endpoint in cluster.endpoints}


# --- The table in the manual

_HEADER: Final = """\
| Name | Flag | Environment | Default (limits) | Description |
|---|---|---|---|---|
"""


def documentation() -> str:
    """The table at the end of docs/reference/settings.md. A test checks that the page matches."""
    rows = [
        f"| `{row.in_file or row.name}` | `{row.flag}` | `{row.env}` | {_in_words(row)} | {row.reason} |"
        for row in SETTINGS
    ]
    return _HEADER + "\n".join(rows) + "\n"


def _in_words(row: Setting) -> str:
    """The setting's default, with its range or choices, as a cell of the page's table."""
    if row.shown:
        default = row.shown_default
    elif row.type is str:
        default = f"`{row.default}`"
    else:
        default = f"`{row.default:g}`"
    bounds = f" ({row.least:g} to {row.most:g})" if row.most else ""
    choices = f" ({', '.join(row.choices)})" if row.choices else ""
    return f"{default}{' s' if row.unit == 's' else ''}{bounds}{choices}"

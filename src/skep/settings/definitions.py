"""The table of settings. The flags of `skep serve` and docs/settings.md are generated from it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple

from skep.model.alerts import Receiver
from skep.model.engine import StaticCluster, TlsFiles
from skep.model.installed import Installed
from skep.model.restic import HELPER_IMAGE, Repository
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
PEER_PORT: Final = 7538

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
        "How often a job measures the disk of each node. 0 turns that off, and with it the problem DiskNearlyFull.",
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
        "With a shared store: how long the other servers wait for a silent leader.",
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
    """The validated settings of `skep serve`. docs/settings.md explains each.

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


# --- docs/settings.md

_PAGE: Final = """# Settings

Put the settings into `skep.toml` in the folder of your [installation](installation.md), and run `skep install`. It
reports all faults before it changes anything, and restarts the servers one by one. That restarts no container.

    resync_s = 60

    [clusters.prod]
    doctor = "@daily"

    [notify.ops]
    url_file = "secrets/alerts.age"

A changed comment restarts no server, and neither does the secret of a stack or a repository.

| In an installation | Rule |
|---|---|
| `url_file`, `heartbeat_file`, `ca_file`, `tls_cert`, `tls_client_ca` | A path inside the folder. \
`secrets/NAME.age` is [decrypted](secrets.md). Each manager gets a copy that only root reads. |
| `secret_file`, `password_file`, `ssh_key_file`, `tls_key` | The same, but it must be a secret. |
| `tls_listen` | All servers get the same value, so write `":PORT"`. The certificate must name every manager. |
| `[clusters.NAME]` | Only the installation's own cluster, with `doctor`, `clean_images` and `shared_volumes` |
| `state_dir`, `config`, `socket`, `engine`, `controller`, `store`, `store_tls`, `store_key`, `server_name`, \
`peer_listen`, `advertise` | Refused, because `skep install` decides them |

## Registries

For private images, store the password or token with `skep secret set ghcr`, and add:

    [registries."ghcr.io"]                # as in the images' names; "docker.io" for Docker Hub
    username = "ann"
    password_file = "secrets/ghcr.age"

The servers use the login to look up tags, and pass it to the Swarm for stacks, workloads and jobs. Without any such
table, and outside an installation, a server uses the `docker login` of its own user.

## Source

With a source, the servers deploy the stacks [from git](git.md). The managers then get the installation's key, and
**whoever can push to the branch has root on all hosts**.

    [source]
    url = "git@example.org:ops/prod.git"
    ssh_key_file = "secrets/deploy-key.age"
    host_keys = ["ssh-ed25519 AAAA…"]

| Key | Default | Value |
|---|---|---|
| `url` | required | `USER@HOST:PATH`, `ssh://…` or `https://…`, without a password. `http://…` gives root to anyone \
who can change its traffic. |
| `branch` | `"main"` | The branch to follow |
| `path` | the root | The installation's folder in the repository |
| `interval` | `"2m"` | The time between polls, from `"1s"` to `"24h"` |
| `prune` | `false` | Remove the stacks and services that a commit drops. Volumes stay. |
| `ssh_key_file` | required for SSH | A secret with a private key that has no passphrase. Read access is enough. |
| `host_keys` | required for SSH | The git server's public keys, as `ssh-keyscan HOST` prints them. skep trusts no \
other. |
| `password_file` | no login | For HTTPS: a secret with a token or password |
| `username` | `"git"` | For HTTPS: the token's user |
| `ca_file` | the system's | For HTTPS: the certificates of a private CA, in PEM |

## Without an installation

Put the settings of `skep serve` into `skep.toml` in the state directory (STATE), and validate them with
`skep config check`:

    resync_s = 60

    [clusters.prod]
    endpoints = ["ssh://root@manager-1", "ssh://root@manager-2"]

[Each setting](#all-settings) also has a flag and a variable. A flag overrides the variable, which overrides the file.
An empty variable counts as unset. The server does not start if any setting is unknown or invalid.

The server reads the file when it starts, so restart it after a change: `systemctl restart skep` with the
[systemd unit](own-server.md). That restarts no container. For the quickstart, run `scripts/up`, which also
[restores the example](first-steps.md#start-the-example).

`state_dir` and `config` cannot be set in the file. Relative paths of TLS files and of the store start at the file's
directory. [`[notify.NAME]`](alerts.md), [`[repositories.NAME]`](#repositories) and a cluster's
[`doctor`](doctor.md#on-a-schedule) exist only in the file.

## Clusters of engines

A cluster is one or more Docker Engines, or the managers of one Swarm. skep detects the kind. With TLS:

    [clusters.prod]
    endpoints = ["tcp://10.0.0.1:2376", "tcp://10.0.0.2:2376"]
    cert_path = "certs"        # a directory with ca.pem, cert.pem and key.pem; or name each file:
    # tlscacert = "ca.pem"     # CA that signed the engines' certificates
    # tlscert = "cert.pem"     # skep's client certificate
    # tlskey = "key.pem"

The same as flags: `--cluster prod=tcp://10.0.0.1:2376,tcp://10.0.0.2:2376 --cluster-tls prod=certs`.
Repeat the flags for more clusters. In the environment variables, separate clusters with spaces. Clusters and their
TLS files from all sources are merged by name.

| Engine | Support |
|---|---|
| Docker Engine 20.10, 26.1 and 28.5 | Tested. 26.1 and 28.5 are tested with the containerd image store too. |
| Other versions from 20.10 on | Supported. Engine 29 is handled as its source says; no test runs it. |
| Docker Engine before 20.10 | Refused, except behind a [classic Swarm](reference/workloads.md#on-a-classic-swarm). |
| Podman | Refused. Its list of containers does not show their health. |

| Endpoint | Connection |
|---|---|
| `unix:///run/docker.sock` | Local socket. |
| `tcp://HOST:PORT` | TLS if the cluster has TLS files (default port 2376), otherwise plain HTTP (2375). |
| `https://HOST:PORT` | TLS. Files are optional if this host trusts the engine and no client certificate is required. |
| `http://HOST:PORT` | Plain HTTP. |
| `ssh://USER@HOST:PORT/SOCKET` | Uses local `ssh` and remote `docker`. SOCKET, the engine's socket, is optional. |
| `context://NAME` | Uses the endpoint and TLS files of a Docker context. |

skep requires TLS 1.2 or newer. An engine's certificate must contain the host name or address of its endpoint.
Changes to TLS files, including the removal of a CA, apply to new connections without a restart.

ssh never prompts. Configure keys, known hosts and jump hosts in the ssh configuration of the server's user. skep logs
in once to each host and keeps the connection, so a login may take up to a minute. If the endpoint ends with `?sudo`,
`docker` runs under `sudo -n`.

## Engines of Swarm nodes

`skep exec`, `skep maintain` and [cleaning](disks.md) need a way to each node. skep already knows a cluster's
`endpoints` and the machines of its own groups. For all other nodes, set a template:

    [clusters.prod]
    endpoints = ["ssh://root@manager-1"]
    node_endpoint = "ssh://root@{address}"

For a Swarm that skep formed, omit `endpoints`. The template then replaces
[skep's own SSH login](instance-plugins.md#how-skep-reaches-machines), also for the managers.

The template can be any kind of endpoint, and uses the cluster's TLS files. `{address}` is the node's IP address in the
Swarm, and `{hostname}` is its name in `docker node ls`. skep rejects values that are not a plain address or host name.

## Repositories

[Backups and moves](data.md) go through a restic repository:

    [repositories.offsite]
    url = "s3:https://s3.example.org/backups"
    secrets = {RESTIC_PASSWORD_FILE = "backup-password", AWS_SHARED_CREDENTIALS_FILE = "backup-s3"}
    env = {AWS_DEFAULT_REGION = "eu-central-1"}

| Key | Value |
|---|---|
| `url` | restic's address of the repository, without a password. An absolute path must be a folder on each node. |
| `secrets` | On a Swarm: restic's variables, each with the name of a secret from `skep secret set`. Without an \
installation, it is from `docker secret create`. |
| `files` | On a plain Engine: the same variables, each with an absolute path on the engine's host. |
| `env` | Variables that are not secret. `docker inspect` shows them, so passwords and keys are refused. |
| `network` | The Docker network of the jobs, for a repository that runs in the cluster. |
| `check` | The schedule of `restic check`, in UTC, or `"never"`. The default is `"0 12 * * 0"`. \
A damaged repository is checked daily in any case. |
| `check_percent` | The share of the data that each check reads. The default is 5. |

A variable that ends with `_FILE`, `_CACERT`, `_CLIENT_CERT` or `_CREDENTIALS` gets the path of its secret. Any other
variable gets the content. An install [tests new secrets](data.md#change-a-password-or-an-address) first.

| For | Add to `secrets` or `files` |
|---|---|
| A REST server with a login | `RESTIC_REST_USERNAME`, `RESTIC_REST_PASSWORD` |
| S3 without a credentials file | `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` |
| `sftp:` | `SSH_KEY_FILE`, `SSH_KNOWN_HOSTS_FILE`. A key in `files` must be root's, with mode 0600. |
| A private CA | `RESTIC_CACERT` |
| A secret address | `RESTIC_REPOSITORY_FILE`, in place of `url` |

Give clusters that share a repository different names. With an append-only repository, leave `keep` out, and run
`restic forget --prune` with a login that may delete. The first passes of backups pile up there.

### Changes of a repository

New `secrets`, `url`, `env` and `network` take effect together, after they have opened the repository. An install tests
that with a job on each active node, unless nothing has changed. If the test fails, stacks that back up to this
repository are not deployed, nor are those that need them. The others are, and so is the stack that defines the
repository's `network`. One of them may serve the repository, so the install then tests it again.

| The jobs find | The install |
|---|---|
| A wrong password on any node | Fails |
| The repository on at least one node | Succeeds, and warns of the nodes that cannot reach it |
| No repository | Creates one, and warns of the volumes with earlier backups. Those stay at their address, and need \
its password. |
| No repository at the same address, and the password is new | Fails, because only a mount may be missing |
| No response within 2 minutes | Fails |

A new address waits up to 2 minutes for running transfers. The Swarm keeps the last two versions of each secret, as
`skep-REPOSITORY-HASH`. An adopted Swarm uses its own secrets of the same names until the folder's have passed, and
skep never removes those. After `skep restore`, run `skep install`, because the restored state may name older secrets.

## The image of skep's jobs

The nodes pull `backup_image` for backups, checkups and the measuring of disks. The default names a version, and you
can add `@sha256:…`. A repository with `rclone:` needs an image that also has rclone.

skep looks the tag up after each start, and stores its digest. While the registry is down, jobs therefore still run on
each node that has the image. On another node, a restore fails before it changes the volume.

Without a registry, install restic 0.18 or newer on skep's host, and run `skep image restic`. Then set
`backup_image = "skep/restic:1"`. Add that image to `Images` of each group, or copy it to the nodes with `docker save`
and `docker load`. Copy rest-server's image for [the smallest repository](data.md#the-smallest-repository) likewise.

If the setting has its default, and every group has `skep/web:1` in `Images`, all but restic's jobs use that image. So
the quickstart needs no registry.

## All settings

| Name | Flag | Environment | Default (limits) | Description |
|---|---|---|---|---|
"""


def documentation() -> str:
    """The text of docs/settings.md. A test checks that the page matches."""
    rows = [
        f"| `{row.in_file or row.name}` | `{row.flag}` | `{row.env}` | {_in_words(row)} | {row.reason} |"
        for row in SETTINGS
    ]
    return _PAGE + "\n".join(rows) + "\n"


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

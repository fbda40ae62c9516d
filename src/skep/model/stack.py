"""The parts of a stack. Each holds the Engine API body that `docker stack deploy` would send for it."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Literal

from skep.model.backup_policy import BackupPolicy, StackPolicy, While
from skep.model.databases.databases import Database
from skep.model.defaults import OLD_DEFAULTS, Defaults
from skep.model.json import JsonObject, object_at
from skep.model.runs.runs import TIMEOUT_S
from skep.model.sandboxes import Sandbox

NAMESPACE_LABEL = "com.docker.stack.namespace"
"""The stack's name. `docker stack` and Portainer find a stack's objects by this label."""

IMAGE_LABEL = "com.docker.stack.image"
"""A service's image as written in the stack file."""

UNSUPPORTED = "Unsupported"
"""A key of `engine_only`, with the reason for each file key that a Swarm ignores and a plain Engine must refuse."""

CREATED_SOURCES = "CreatedSources"
"""A key of `engine_only`, with the targets of the bind mounts whose missing source a plain Engine creates."""

START_PERIOD_S = 300
"""The `start_period` that `x-skep.compose` supplies."""

KEEPALIVE = {"net.ipv4.tcp_keepalive_time": "600"}
"""The sysctl that keeps idle connections open. IPVS, which is behind a service's address, forgets them after 900 s."""

RELEASE_SUFFIX = "-release"
"""The job of a service's `release` has the service's name with this end."""

RELEASE_SHELL = ("/bin/sh", "-c")
"""The first arguments of that job, if its command is a text."""

ResolveImage = Literal["always", "changed", "never"]

LeftField = Literal["image", "replicas"]
"""A field of a service that another tool may own."""

OnRollback = Literal["", "restore", "keep"]
"""What a rollback of its stack does with a service. Empty if the stack file does not say."""

Overlap = Literal["skip", "allow", "replace"]
"""What a due time does while an earlier run is active: nothing, start beside it, or end it and start."""

Unsaved = Literal["", "block", "ignore"]
"""What skep does about data that a container keeps outside its volumes. Empty is the default, and means `block`."""

Scheme = Literal["http", "h2c", "https"]
"""The protocol between a proxy and a container. `h2c` is HTTP/2 without TLS, as gRPC servers speak it."""


@dataclass(frozen=True, slots=True)
class Dependency:
    """An entry of `depends_on`. `service` is a short name, as in the file."""

    service: str
    condition: Literal["started", "healthy", "completed"] = "started"
    required: bool = True


def awaited_jobs(dependencies: Iterable[Iterable[Dependency]]) -> set[str]:
    """The services that others wait for to complete. `dependencies` has the `depends_on` of each service."""
    return {need.service for needs in dependencies for need in needs if need.condition == "completed"}


@dataclass(frozen=True, slots=True)
class ServiceOptions:
    """The `x-skep` settings of a service and its volumes. They enter no request and no fingerprint.

    leave: the fields that skep does not repair.
    rollback: with `keep`, a rollback of the stack leaves the service as it is, like a job. `restore` marks a worker
        that may exit, and is no job.
    disposable: the full names of the volumes whose data may be lost.
    backups: the policies of its volumes, by their full names.
    url, connect_to, ca, expect_status: as in `UrlCheck`. Without a URL, nothing is probed.
    whiles: the volumes that have their own `while` in the stack's set (its backup as a whole), by their full names.
    dump_of: the full name of the volume that the output of `dump` replaces in the set.
    dump, load, verify: shell commands. They are hidden like variables.
    database: the server whose recipe takes the place of `dump` and `load`. `dump_of` is then the volume of its data.
    domains: the names that its generated router serves, in lower-case ASCII. The router's labels are in its body.
    port, middlewares: the container's port that the router leads to, and the user's Traefik middlewares on the way.
    redirects: the names that redirect to the first domain.
    hidden: the texts in its commands and labels that come from an encrypted `.env`. They are hidden like variables.
    compose: its file has `x-skep.compose`, and so was read by Compose's rules.
    image_check: it has a domain, and relies on the `HEALTHCHECK` of its built image.
    own_start_period: its file writes a `start_period` that equals the default, so the body cannot tell them apart.
    request_alerts: failing requests to its domains are a problem.
    unsaved: with `ignore`, data outside its volumes is neither a problem nor guarded.
    hold: requests to its domains wait while a release has stopped it.
    sticky: a cookie keeps each visitor on one replica.
    scheme: the protocol that the container speaks on `port`.
    samples: the variables that give it a published password. kept_samples: those of them that its file accepts.
    unsaved_paths: the paths in its containers whose data skep need not save, such as the target of a host folder.
    password: the `password_digest` of the login before its domains. It is hidden like a variable.
    public_ports: the containers' ports that would be private without their written `mode: ingress`.
    open_path: its paths may lack the middlewares that guard the rest of their names.
    callers: the other host names of its sandbox that have its password. Their pages may call it.

    The other fields are those of `WorkloadSpec`.
    """

    leave: tuple[LeftField, ...] = ()
    rollback: OnRollback = ""
    disposable: tuple[str, ...] = ()
    schedule: str = ""
    timezone: str = ""
    overlap: Overlap = "skip"
    timeout_s: float = TIMEOUT_S
    replicas_per_run: int = 1
    backups: tuple[tuple[str, BackupPolicy], ...] = ()
    url: str = ""
    connect_to: str = ""
    ca: str = ""
    expect_status: int = 0
    whiles: tuple[tuple[str, While], ...] = ()
    dump_of: str = ""
    dump: str = field(default="", repr=False)
    load: str = field(default="", repr=False)
    verify: str = field(default="", repr=False)
    database: Database = ""
    domains: tuple[str, ...] = ()
    port: int = 0
    middlewares: tuple[str, ...] = ()
    redirects: tuple[str, ...] = ()
    hidden: tuple[str, ...] = field(default=(), repr=False)
    compose: bool = False
    image_check: bool = False
    own_start_period: bool = False
    request_alerts: bool = True
    unsaved: Unsaved = ""
    hold: bool = True
    sticky: bool = False
    scheme: Scheme = "http"
    unsaved_paths: tuple[str, ...] = ()
    password: str = field(default="", repr=False)
    public_ports: tuple[int, ...] = ()
    samples: tuple[str, ...] = ()
    kept_samples: tuple[str, ...] = ()
    open_path: bool = False
    callers: tuple[str, ...] = ()

    @property
    def routed_names(self) -> tuple[str, ...]:
        """All names that have a generated router: the domains, and those that redirect."""
        return (*self.domains, *self.redirects)

    @property
    def is_dumped(self) -> bool:
        """Whether a set has a dump in place of the volume `dump_of`."""
        return bool(self.dump or self.database)

    @property
    def has_jobs(self) -> bool:
        """Whether a backup, restore or drill runs anything in the service's image."""
        return bool(self.commands or self.database)

    @property
    def commands(self) -> dict[str, str]:
        """The commands that are given, by their names in a stored spec."""
        named = {"Dump": self.dump, "Load": self.load, "Verify": self.verify}
        return {name: command for name, command in named.items() if command}


@dataclass(frozen=True, slots=True)
class StackService:
    """A service, by its short name.

    body: the service spec. It refers to networks, configs and secrets by name, without IDs.
    engine_only: workload fields that a Swarm has no place for, such as `Devices`, in the form of a workload spec.
    """

    name: str
    body: JsonObject = field(repr=False)
    depends_on: tuple[Dependency, ...] = ()
    engine_only: JsonObject = field(default_factory=dict)
    options: ServiceOptions = ServiceOptions()

    def with_image(self, image: str) -> "StackService":
        """The service as if its file named this image."""
        task = object_at(self.body, "TaskTemplate")
        body: JsonObject = {
            **self.body,
            "Labels": {**object_at(self.body, "Labels"), IMAGE_LABEL: image},
            "TaskTemplate": {**task, "ContainerSpec": {**object_at(task, "ContainerSpec"), "Image": image}},
        }
        return replace(self, body=body)


@dataclass(frozen=True, slots=True)
class StackData:
    """A config or secret, by the name that services refer to.

    body: the create request without `Data`.
    content: set only on its way from the client to the cluster. It is never part of a stored spec.
    digest: identifies the content. The server sets it, with a keyed hash for secrets.
    deployed_as: its name on the cluster, which has a hash appended once the content has changed. The server sets it.
    """

    name: str
    body: JsonObject
    content: bytes | None = field(default=None, repr=False, compare=False)
    digest: str = ""
    deployed_as: str = ""


@dataclass(frozen=True, slots=True)
class StackContents:
    """The objects that stack files define, each sorted by name. Anything else that a service refers to is external.

    defaults: those that the files were read with. They enter no Engine API request and no fingerprint.
    backup_off: the files say `backup: false`, so admission implies no policy.
    sandbox: set if the stack is a closed copy of another.
    """

    services: tuple[StackService, ...] = ()
    networks: tuple[JsonObject, ...] = ()
    configs: tuple[StackData, ...] = ()
    secrets: tuple[StackData, ...] = ()
    backup: StackPolicy | None = None
    defaults: Defaults = OLD_DEFAULTS
    backup_off: bool = False
    sandbox: Sandbox | None = None

    @property
    def policies(self) -> dict[str, BackupPolicy]:
        """All backup policies, by their paths in a stack file. A path has a volume's full name in place of its key."""
        own = (pair for service in self.services for pair in service.options.backups)
        of_volumes = {f"volumes.{volume}.x-skep.backup": policy for volume, policy in own}
        return {"x-skep.backup": self.backup, **of_volumes} if self.backup else of_volumes

    @property
    def awaited(self) -> set[str]:
        """The services that others wait for to complete."""
        return awaited_jobs(service.depends_on for service in self.services)


@dataclass(frozen=True, slots=True)
class StackOrigin:
    """Marks a workload as a service of a stack.

    A Swarm gets `body` instead of a spec rendered from the workload's fields. Swarm restarts tasks even if a template
    differs only in empty parts, so only Docker's exact form lets skep and Docker take over from each other.

    The workload's other fields, except its count and cluster, are derived from `body`, `engine_only` and `options`.
    """

    stack: str
    service: str
    body: JsonObject = field(repr=False, hash=False)
    resolve_image: ResolveImage = "always"
    engine_only: JsonObject = field(default_factory=dict, hash=False)
    options: ServiceOptions = ServiceOptions()

"""An installation as its servers know it: their programs and settings, and the secrets of their repositories."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from skep.model.restic.restic import JobKey

SECRET_LABEL = "skep.repository"
"""Marks the secrets that skep has created for the repository of this name. No others are removed."""

NO_RESUME = (
    "this site is a rehearsal, and cannot be resumed. To end it, erase its hosts. If the real site is lost, run "
    "`skep install --restore` in its own folder"
)


@dataclass(frozen=True, slots=True)
class Installed:
    """A server of the installation `name`, which is also the name of its cluster and of its managers' group.

    address: of its host in the Swarm.
    digest: of its files as they were read, so an edit on the host changes it.
    build: of its program. Only `skep serve` fills it in.
    revoked: the names whose certificates the installation's folder has revoked.
    wants_alerts: false if the folder says `alerts = false`, and so accepts a site without a receiver or heartbeat.
    encrypt: that setting of the folder, or None if it has not decided.
    is_rehearsal: `skep install --rehearse` has set it up. It deploys only closed stacks, and is never resumed.
    """

    name: str
    address: str
    digest: str
    has_logins: bool = False
    build: str = ""
    revoked: frozenset[str] = frozenset()
    wants_alerts: bool = True
    encrypt: bool | None = None
    is_rehearsal: bool = False


def names_in(text: str) -> frozenset[str]:
    """The names in a list with one on each line."""
    return frozenset(filter(None, map(str.strip, text.splitlines())))


@dataclass(frozen=True, slots=True)
class ServerReply:
    """A server's build and the digest of its settings, or else the `error` of asking it."""

    build: str = ""
    settings: str = ""
    error: str = ""


@dataclass(frozen=True, slots=True)
class ExpectedServers:
    """The servers after the last complete install. `settings` are the digests by address.

    `installingSinceSeconds`: the wall time at which a later install last announced itself, or 0.
    `setup`: the digests of the folder's machines.yaml and skep.toml, for the comparison with the source's commits.
    `defaults`: the name of the folder's defaults, which a commit must have too. Empty for the old ones.
    `firewall`: that setting of the folder, or null if it has none.
    """

    build: str = ""
    settings: Mapping[str, str] = field(default_factory=dict)
    installing_since_s: float = 0.0
    setup: Mapping[str, str] = field(default_factory=dict)
    defaults: str = ""
    firewall: bool | None = None


@dataclass(frozen=True, slots=True)
class RepositoryOffer:
    """A backup repository as the installation's folder declares it. `secrets` are the contents by variable."""

    url: str = field(repr=False)
    env: Mapping[str, str] = field(repr=False)
    network: str
    secrets: Mapping[str, bytes] = field(repr=False)


@dataclass(frozen=True, slots=True)
class RepositoryAccess:
    """The address and the Swarm's secrets that have opened a backup repository together.

    A delivery stores it without a `job_key`, so new secrets end the use of the former one.
    """

    url: str = field(repr=False)
    env: Mapping[str, str] = field(repr=False)
    network: str
    secrets: Mapping[str, str]
    job_key: JobKey = field(default_factory=JobKey)


class RepositoryChange(StrEnum):
    """A change of a backup repository. A plan has one of the first four, and a delivery one of the last four."""

    ADD = "add"
    UPDATE = "update"
    MOVE = "move"
    REMOVE = "remove"
    OPENED = "opened"
    CREATED = "created"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class RepositoryDelivery:
    """A change of the repository `name`. `errors` are those of a failure, or else warnings."""

    name: str
    change: RepositoryChange
    errors: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class PauseRecord:
    """The pause of a site to which `who` has given a new Swarm. `resumed_s` is 0 while it lasts."""

    who: str
    since_s: float
    resumed_s: float = 0.0


@dataclass(frozen=True, slots=True)
class PausedSchedule:
    """A schedule that waits for the end of the pause. `kind` is a title, such as `job schedules`."""

    kind: str
    name: str
    schedule: str


@dataclass(frozen=True, slots=True)
class PauseView:
    """Whether the site is paused, and the work that a pause holds. `heartbeats` names receivers.

    `isRebuilding`: `skep install --restore` has not finished. `hasSource`: the site deploys from git.
    `isRehearsal`: the pause cannot end.
    """

    is_paused: bool
    schedules: tuple[PausedSchedule, ...]
    heartbeats: tuple[str, ...]
    repositories: tuple[str, ...]
    is_rebuilding: bool = False
    has_source: bool = False
    is_rehearsal: bool = False

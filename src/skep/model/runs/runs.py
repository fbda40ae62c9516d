"""Runs: single executions of a job that is copied from a workload.

The docstrings of `Run` and `RunPlanView` become OpenAPI descriptions, so they use the JSON field names.
"""

from dataclasses import dataclass, field
from enum import StrEnum

from skep.model.docker.engine import Container, Node, Task
from skep.model.json import JsonObject
from skep.model.remarks import Remarked

TIMEOUT_S = 6 * 3600.0
"""The default deadline of a run. A user's command has it also if the workload has another."""

RUN_LABEL = "skep.run"
"""The label with a run's name, on its service and containers. They have no label of a workload or a stack."""

JOB_LABEL = "skep.job"
"""The label with the workload's name, on the containers that run its own command. Hosts keep only their logs."""


class RunState(StrEnum):
    """The state of a run. Only `starting` and `running` ever change."""

    STARTING = "starting"
    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    CANCELLED = "cancelled"
    MISSED = "missed"
    """No server could start it in time."""
    SKIPPED = "skipped"
    """It was not started on purpose, for example because the previous run had not ended."""

    @property
    def is_active(self) -> bool:
        return self in (RunState.STARTING, RunState.RUNNING)


class RunFailure(StrEnum):
    """Why a run has failed."""

    EXITED = "exited"
    NOT_STARTED = "not-started"
    TIMED_OUT = "timed-out"
    NODE_DOWN = "node-down"
    INTERRUPTED = "interrupted"
    """Its container was stopped or removed, by a drain or outside skep."""


@dataclass(frozen=True, slots=True)
class RunRequest:
    """A request for one run of a workload.

    due_s: the wall time of the schedule that it serves, or 0 if a user asks for it.
    command: replaces the workload's command, as in `docker run IMAGE COMMAND`. It may hold secrets.
    replaces_entrypoint: the command runs by itself, and not as the arguments of an entrypoint.
    timeout_s: 0 selects the workload's timeout, or TIMEOUT_S for a command.
    replicas: containers that run at once, and must all succeed. 0 selects the workload's number.
    share_volumes: run even if a running service writes one of its pinned volumes.
    """

    workload: str
    who: str
    why: str = ""
    due_s: float = 0.0
    command: tuple[str, ...] = field(default=(), repr=False)
    timeout_s: float = 0.0
    replicas: int = 0
    share_volumes: bool = False
    replaces_entrypoint: bool = False


@dataclass(frozen=True, slots=True)
class Run:
    """One run of a workload. `name` is also the name of its Swarm service or container.

    Times are wall times, or 0 if they do not apply. `dueSeconds` is 0 if a user started the run. A missed or skipped
    run stands for `count` due times, of which `dueSeconds` is the last.
    `program` is the first word of the command that a user gave, and empty if the workload's own command runs.
    `failure` has fixed values for programs. `message` says why the run waits, or why it did not succeed.
    `exitCode` is null unless a container has exited by itself.
    """

    name: str
    workload: str
    state: RunState
    cluster: str = ""
    who: str = ""
    why: str = ""
    program: str = ""
    due_s: float = 0.0
    count: int = 1
    created_s: float = 0.0
    started_s: float = 0.0
    ended_s: float = 0.0
    deadline_s: float = 0.0
    image: str = ""
    node: str = ""
    exit_code: int | None = None
    failure: RunFailure | None = None
    message: str = ""

    @property
    def result_s(self) -> float:
        """The time that orders ended runs. skep 0.3 stored no end for a run that never started."""
        return self.ended_s or self.created_s


@dataclass(frozen=True, slots=True)
class RunHistory:
    """The active and the kept runs of a workload, newest first.

    last_due_s: the latest due time that was ever started, missed or skipped, or 0. It outlasts the run itself.
    suspended_s: the latest due time at which the schedule was paused or stopped, or 0.
    """

    runs: tuple[Run, ...] = ()
    last_due_s: float = 0.0
    suspended_s: float = 0.0

    @property
    def of_job(self) -> tuple[Run, ...]:
        """The runs of the workload's own command."""
        return tuple(run for run in self.runs if not run.program)

    @property
    def active(self) -> tuple[Run, ...]:
        """The runs of the workload's own command that have not ended."""
        return tuple(run for run in self.of_job if run.state.is_active)

    def named(self, name: str) -> Run | None:
        return next((run for run in self.runs if run.name == name), None)


@dataclass(frozen=True, slots=True)
class RunPlanView(Remarked):
    """The plan of a run: the image, settings and data that it would use.

    `variables` are names without values. `node` is set if a volume or an engine decides it.

    `containers` is 0 for one on each node. `refusal` says why the run would be refused, or is empty. `needsSharing`:
    `shareVolumes` overrules that refusal.
    """

    workload: str
    cluster: str
    image: str
    timeout_s: float
    containers: int = 1
    node: str = ""
    variables: tuple[str, ...] = ()
    secrets: tuple[str, ...] = ()
    configs: tuple[str, ...] = ()
    networks: tuple[str, ...] = ()
    volumes: tuple[str, ...] = ()
    refusal: str = ""
    needs_sharing: bool = False


# --- Jobs


@dataclass(frozen=True, slots=True)
class Verdict:
    """The outcome of a job, or of one of its containers."""

    state: RunState
    failure: RunFailure | None = None
    message: str = ""
    exit_code: int | None = None


@dataclass(frozen=True, slots=True)
class Job:
    """A request that is ready to be sent: a Swarm service, or the body of one container on each of `engines`.

    `login` is a value of X-Registry-Auth, or None for this host's login.
    """

    cluster: str
    body: JsonObject = field(repr=False)
    engines: tuple[str, ...] = ()
    login: str | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class JobPart:
    """One container of a job, as last observed: a Swarm's `task` on its `node`, or a `container` on the `engine`.

    may_run: its process is alive, or was when its node last reported.
    is_placed: it has a node. Otherwise `detail` says why not.
    """

    node_name: str = ""
    image: str = ""
    is_placed: bool = True
    has_started: bool = False
    may_run: bool = False
    end: Verdict | None = None
    detail: str = ""
    task: Task | None = None
    node: Node | None = None
    container: Container | None = None
    engine: str = ""


# --- The store


class Stage(StrEnum):
    """How far skep has come with a run's job."""

    NEW = "new"
    """The job may not exist yet."""
    CREATED = "created"
    CLOSED = "closed"
    """No container of it runs, and none can start."""


@dataclass(frozen=True, slots=True)
class StoredRun:
    """A run with its job's state. The `verdict` is stored before the job is stopped.

    command: kept only until the job exists. replaces_entrypoint: it is not passed to an entrypoint.
    replicas: 0 for one container on each node.
    volumes: those that it must not write together with a service or another run.
    on_swarm, engines: the place of its job. It is stored before the job is created.
    """

    run: Run
    stage: Stage = Stage.NEW
    verdict: Verdict | None = None
    command: tuple[str, ...] = field(default=(), repr=False)
    timeout_s: float = 0.0
    replicas: int = 1
    volumes: tuple[str, ...] = ()
    on_swarm: bool = False
    engines: tuple[str, ...] = ()
    replaces_entrypoint: bool = False


@dataclass(frozen=True, slots=True)
class StoredRuns:
    """The document of one workload's runs, newest first. `stack` names the workload's stack, if any."""

    workload: str
    stack: str = ""
    runs: tuple[StoredRun, ...] = ()
    last_due_s: float = 0.0
    suspended_s: float = 0.0

    @property
    def history(self) -> RunHistory:
        return RunHistory(tuple(stored.run for stored in self.runs), self.last_due_s, self.suspended_s)

    def named(self, name: str) -> StoredRun | None:
        return next((stored for stored in self.runs if stored.run.name == name), None)

"""Decides which builds are copied to which nodes, what users are told about them, and which tasks are retried.

A build is *current* while a present spec names it. It is *wanted* on every node if it is current, or if it is the
newest that a client has announced for its service. `controller/builds/` does the work.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.model import suggest
from skep.model.builds.build_views import BuildState, BuildView, KnownBuild
from skep.model.builds.builds import BUILD_PREFIX, UNBUILT, is_build, readable
from skep.model.docker.engine import WANTED_STATES, Node, Service, Task, is_job
from skep.model.docker.images import repository
from skep.model.docker.swarm_errors import is_failed_pull, is_out_of_space
from skep.model.formats.sizes import size_text
from skep.model.spec import Spec, StackSpec, WorkloadSpec
from skep.model.suggest import SiteKind
from skep.model.swarm.service_drain import is_updating
from skep.model.swarm.service_update import last_tasks, may_complete
from skep.model.views.overview import Attention, ProblemView, RootFault, Suspect
from skep.planner.render.constraints import is_open
from skep.planner.render.service_spec import image_of

KEPT_DAYS = 7
DAY_S = 86400.0
KEPT_S = KEPT_DAYS * DAY_S
"""A build that no revision names is kept for this long after it was last needed."""

FAILING_S = 45.0
"""Copies to a node count as failed after this time. Swarm needs up to 20 s to notice that a node has died."""

RETRY_MIN_S = 3.0
RETRY_MAX_S = 600.0

MISSING = "BuildMissing"
NOT_COPIED = "BuildNotCopied"


# --- Facts


@dataclass(frozen=True, slots=True)
class Holding:
    """The builds of a node that is up, as read at the monotonic time `read_s`.

    With an `error`, the node has not answered since `silent_since_s`, and `builds` are from its last answer.
    """

    node: Node
    builds: frozenset[str] = frozenset()
    error: str = ""
    read_s: float = 0.0
    silent_since_s: float = 0.0

    @property
    def may_answer_soon(self) -> bool:
        return bool(self.error) and self.read_s - self.silent_since_s < FAILING_S

    def after_silence(self, error: str, now_s: float) -> "Holding":
        return replace(self, error=error, read_s=now_s, silent_since_s=self.silent_since_s if self.error else now_s)


@dataclass(frozen=True, slots=True)
class CopyFailure:
    """The failed attempts in a row to copy one build to one node, or to load it. Times are monotonic.

    is_hurried: a user has asked for another attempt, which has not ended yet.
    lacks_room: skep has refused the copy, which would fill the disk. The error says how to make room.
    """

    error: str
    since_s: float
    last_s: float
    attempts: int = 1
    is_hurried: bool = False
    lacks_room: bool = False

    @property
    def is_disk_full(self) -> bool:
        return self.lacks_room or is_out_of_space(self.error)

    @property
    def is_lasting(self) -> bool:
        return self.is_disk_full or self.last_s - self.since_s >= FAILING_S

    @property
    def next_s(self) -> float:
        """The time of the next attempt. Each one may fill a full disk to the brim, so those are the rarest."""
        if self.is_hurried:
            return self.last_s
        if self.is_disk_full:
            return self.last_s + RETRY_MAX_S
        return self.last_s + min(RETRY_MAX_S, max(RETRY_MIN_S, (self.last_s - self.since_s) / 2))


@dataclass(frozen=True, slots=True)
class BuildOrigin:
    """The repository that has a build, and the stack that has saved it there."""

    stack: str
    repository: str


@dataclass(frozen=True, slots=True)
class Spread:
    """The builds on the nodes of a Swarm. `down` names the nodes without a holding.

    `failures` and `sent_bytes` go by a node's ID and a build. The `saved` builds can be loaded from a repository.
    """

    cluster: str
    holdings: Sequence[Holding] = ()
    down: Sequence[str] = ()
    failures: Mapping[tuple[str, str], CopyFailure] = field(default_factory=dict)
    saved: Mapping[str, BuildOrigin] = field(default_factory=dict)
    load_failures: Mapping[str, CopyFailure] = field(default_factory=dict)
    sent_bytes: Mapping[tuple[str, str], int] = field(default_factory=dict)
    site: SiteKind = SiteKind.FOLDER

    @property
    def answering(self) -> list[Node]:
        return [holding.node for holding in self.holdings if not holding.error]

    @property
    def unreachable(self) -> tuple[str, ...]:
        return tuple(sorted([*self.down, *(holding.node.name for holding in self.holdings if holding.error)]))

    def holders(self, build: str) -> list[Holding]:
        return [holding for holding in self.holdings if build in holding.builds]

    def has(self, node: Node, build: str) -> bool:
        return any(holding.node.id == node.id for holding in self.holders(build))

    def for_jobs(self, first_id: str = "") -> list[Node]:
        """The nodes that answer and take tasks, beginning with the one that has this ID."""
        return sorted(filter(is_open, self.answering), key=lambda node: node.id != first_id)

    def can_load(self, build: str) -> bool:
        """Whether a repository has the build, and its loads do not keep failing."""
        failure = self.load_failures.get(build)
        return build in self.saved and (failure is None or failure.is_hurried or not failure.is_lasting)

    def lacking(self, build: str) -> list[Holding]:
        return [holding for holding in self.holdings if build not in holding.builds]

    def for_tasks(self, build: str) -> "Spread":
        """Without the drained and paused nodes that lack the build. Swarm gives them no new task."""
        counted = (one for one in self.holdings if one.node.availability == "active" or build in one.builds)
        return replace(self, holdings=tuple(counted))


def after_failure(before: CopyFailure | None, error: str, now_s: float, *, lacks_room: bool = False) -> CopyFailure:
    """The record of a copy whose attempt has just failed."""
    if before is None:
        return CopyFailure(error, now_s, now_s, lacks_room=lacks_room)
    return CopyFailure(error, before.since_s, now_s, before.attempts + 1, lacks_room=lacks_room)


def builds_in(spec: Spec) -> dict[str, str]:
    """The builds that a spec names, by the path of their field."""
    images = {}
    if isinstance(spec, StackSpec):
        images = {f"services.{service.name}.image": image_of(service.body) for service in spec.contents.services}
    elif isinstance(spec, WorkloadSpec):
        images = {"Image": spec.image}
    return {path: image for path, image in images.items() if is_build(image)}


def is_recent(known: KnownBuild, now_s: float) -> bool:
    """Whether the build is kept even if no revision names it."""
    return now_s - known.needed_s < KEPT_S


def newest_announced(known: Mapping[str, KnownBuild], now_s: float) -> set[str]:
    """The last announced build of each service, for as long as it is kept."""
    recent = (build for build in known if known[build].announced_s and now_s - known[build].announced_s < KEPT_S)
    oldest_first = sorted(recent, key=lambda build: (known[build].announced_s, build))
    return set({repository(build): build for build in oldest_first}.values())


# --- Words


def build_view(spread: Spread, build: str, *, is_wanted: bool = True) -> BuildView:
    """The state of a build, without its source."""
    holders = tuple(holding.node.name for holding in spread.holders(build))
    lacking = tuple(holding.node.name for holding in spread.lacking(build))
    saved_in = spread.saved[build].repository if build in spread.saved else ""
    view = BuildView(build, BuildState.READY, holders, lacking, repository=saved_in)
    if not holders:
        state, message = _without_holders(spread, build, is_wanted=is_wanted)
        return replace(view, state=state, message=message)
    if not (lacking and is_wanted):
        return replace(view, state=BuildState.KEPT if lacking else BuildState.READY)
    failed = [(node, failure) for node, failure in _lasting_failures(spread, build) if not failure.is_hurried]
    failed_ids = {node.id for node, _ in failed}
    copying = [_progress(spread, one.node, build) for one in spread.lacking(build) if one.node.id not in failed_ids]
    if copying:
        return replace(view, state=BuildState.COPYING, message=f"copying {readable(build)} to {', '.join(copying)}")
    causes = (
        f"cannot copy {readable(build)} to node {node.name}: {failure.error}. {_way_to_copy(spread, node, failure)}"
        for node, failure in failed
    )
    return replace(view, state=BuildState.FAILED, message=". ".join(causes))


def _progress(spread: Spread, node: Node, build: str) -> str:
    """A node's name, with the bytes of the build that it has got so far."""
    sent_bytes = spread.sent_bytes.get((node.id, build))
    return f"{node.name} ({size_text(sent_bytes)} sent)" if sent_bytes else node.name


def _without_holders(spread: Spread, build: str, *, is_wanted: bool) -> tuple[BuildState, str]:
    """The state and the message of a build that no node is known to have."""
    if spread.can_load(build):
        message = f"loading {readable(build)} from repository {spread.saved[build].repository}"
        return (BuildState.COPYING, message) if is_wanted else (BuildState.KEPT, "")
    if silent := [holding.node.name for holding in spread.holdings if holding.may_answer_soon]:
        return BuildState.COPYING, f"looking for {readable(build)} on {', '.join(silent)}"
    return BuildState.MISSING, f"{_absence(spread, build)}. {_way_to_build(spread)}"


def refusal(spread: Spread, build: str) -> str:
    """The reason to refuse a spec that names the build, or "" if a node or a repository has it."""
    return (
        "" if spread.holders(build) or build in spread.saved else f"{_absence(spread, build)}. {_way_to_build(spread)}"
    )


def plan_note(spread: Spread, build: str) -> str:
    """The line of a plan about a build that no node has, or "". A service's first build follows its plan."""
    if spread.holders(build) or build.endswith(f":{UNBUILT}"):
        return ""
    if build in spread.saved:
        return f"{readable(build)} is first loaded from repository {spread.saved[build].repository}"
    return f"no node has {readable(build)} yet"


def problems(spread: Spread, build: str, before: Mapping[str, ProblemView]) -> Iterator[ProblemView]:
    """The problems of a current build: no node has it, or it cannot be copied to a node.

    A problem from `before` stays until the build is seen, also if a new leader has not tried for long yet.
    """
    cluster = spread.cluster
    name = build.removeprefix(BUILD_PREFIX)
    missing_id = f"build/{name}/{MISSING}"
    may_return = spread.can_load(build) or any(one.may_answer_soon for one in spread.holdings)
    if not spread.holders(build) and (missing_id in before or not may_return):
        cause = f"replicas cannot start, because {_absence(spread, build)}"
        problem = ProblemView(missing_id, Attention.NEEDS_YOU, "build", name, name, MISSING, cause)
        yield replace(problem, cluster=cluster, advice=_way_to_build(spread), command=suggest.build(spread.site))
        return
    for node in (holding.node for holding in spread.lacking(build)):
        subject = f"{cluster}/{node.id}"
        id = f"node/{subject}/{NOT_COPIED}/{name}"
        failure = spread.failures.get((node.id, build))
        if failure is None or not failure.is_lasting:
            yield from [before[id]] if id in before else ()
            continue
        yield ProblemView(
            id,
            Attention.NEEDS_YOU,
            "node",
            subject,
            node.name,
            NOT_COPIED,
            f"replicas of {readable(build)} cannot start on this node, because the build cannot be copied to it",
            cluster,
            error=failure.error,
            advice=_way_to_copy(spread, node, failure),
            command=f"skep cluster clean {cluster}" if failure.is_disk_full else "",
            nodes=(subject,),
            suspects=(Suspect(RootFault.DISK_FULL, subject),) if failure.is_disk_full else (),
        )


def _lasting_failures(spread: Spread, build: str) -> Iterator[tuple[Node, CopyFailure]]:
    for holding in spread.lacking(build):
        failure = spread.failures.get((holding.node.id, build))
        if failure and failure.is_lasting:
            yield holding.node, failure


def _absence(spread: Spread, build: str) -> str:
    text = f"no node has {readable(build)}"
    if spread.unreachable:
        text += f", but skep cannot ask {', '.join(spread.unreachable)}"
    if build in spread.saved and (failure := spread.load_failures.get(build)):
        text += f". It cannot be loaded from repository {spread.saved[build].repository}: {failure.error}"
    return text


def _way_to_build(spread: Spread) -> str:
    return f"Build it in the installation's folder: {suggest.to_build(spread.site)}"


def _way_to_copy(spread: Spread, node: Node, failure: CopyFailure) -> str:
    if failure.lacks_room:
        return f"To go on without this node, run `{suggest.drain(node.name)}`"
    if is_out_of_space(failure.error):
        return f"Make room with `skep cluster clean {spread.cluster}`, or run `{suggest.drain(node.name)}`"
    return f"Check that `skep install` reaches the hosts, or run `{suggest.drain(node.name)}`"


# --- Tasks


def lacked_build(service: Service, tasks: Sequence[Task], *, is_once: bool) -> bool:
    """Whether Swarm has given up on a replica for lack of its image, and new tasks would repeat no finished work.

    Swarm can only replace all tasks of a service. So nothing is retried once a replica has completed. A job, which
    `is_once`, is retried only if none of its tasks has started.
    """
    last = last_tasks(service, tasks)
    rejected = [task for task in last if task.state == "rejected" and is_failed_pull(task.error)]
    abandoned = [task for task in rejected if task.desired_state not in WANTED_STATES or is_job(service.spec)]
    if not abandoned or is_updating(service):
        return False
    if is_once:
        return len(rejected) == len(last)
    return not (may_complete(service) and any(task.state == "complete" for task in last))

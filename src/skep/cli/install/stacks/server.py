"""Sends the requests about a folder's stacks, and parses the responses. Only this module of the package sees JSON."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

from skep.cli import responses
from skep.cli.connection.api_requests import quoted
from skep.cli.connection.client import Client
from skep.cli.inputs.sender import sender_body
from skep.cli.inputs.spec_files import FILES_TIMEOUT_S
from skep.cli.inputs.stack_reader import located
from skep.cli.install.sandboxes import previews_max
from skep.cli.install.stacks.options import Pull, StackOptions
from skep.cli.responses import (
    ChangeView,
    FieldView,
    KeyView,
    ObjectPlanView,
    PlanView,
    ServicePlanView,
    StackPlanView,
    Status,
    UnmanagedStackView,
)
from skep.cli.terminal.errors import CommandError, ServerRefusalError
from skep.cli.terminal.output import INDENT, plain, remark_line, remarks_of, tell
from skep.cli.views.stack_tables import plan_lines
from skep.cli.views.tables import objects, rollback_detail, shown_state, stopped_services
from skep.cli.waits.wait import Goal, goals
from skep.cli.waits.watched import is_watched
from skep.model.builds.builds import COMMIT_FIELD, readable
from skep.model.docker.images import repository
from skep.model.phrases import JOB_RUNS_AGAIN
from skep.model.remarks import Remark, Severity
from skep.model.spec import WorkloadSpec
from skep.model.stacks.delivery import DeliveryView
from skep.model.stacks.risks import Road, Sender, SentBuilds
from skep.model.volumes.volumes import backup_policies
from skep.planner.render.service_spec import image_of
from skep.planner.volumes.swaps import folder_volumes
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.folder import FolderStack
from skep.specs.stack import request_text
from skep.specs.stack_service import workload_of

Answer = TypeVar("Answer")

_DELIVERIES_PATH = "/v1/deliveries"
_STATUS_PATH = "/v1/status"
_UNMANAGED_PATH = "/v1/unmanaged-stacks"


class RefusedImageError(CommandError):
    """The server refuses an image of the stack, such as a tag that its registry lacks. No step of an install helps."""


@dataclass(frozen=True, slots=True)
class DeployedStack:
    """A stack as the server has it.

    reasons: those of its conditions. trouble: its state, unless it is ready.
    undone: describes skep's rollback of its last deploy, if there was one.
    services: their full names, by their names in the file. `orphans` are those that its file lacks.
    is_stopped: a user has stopped it, or one of its services.
    without_replicas: the full names of the services whose count is 0.
    is_watched: its newest version serves, and only the server's watch is left.
    """

    generation: int
    reasons: frozenset[str]
    trouble: str
    undone: str
    services: Mapping[str, str]
    orphans: Collection[str]
    is_stopped: bool
    without_replicas: Collection[str]
    is_watched: bool


@dataclass(frozen=True, slots=True)
class ServerObjects:
    """The server's stacks and deliveries by name, its workloads outside stacks, and the stacks of other tools.

    commits: those of the workloads' builds, by their full names.
    scheduled: the full names of the jobs that have a schedule.
    """

    stacks: Mapping[str, DeployedStack]
    deliveries: Mapping[str, DeliveryView]
    workloads: Sequence[str]
    unmanaged: Sequence[str]
    commits: Mapping[str, str]
    scheduled: Collection[str] = ()


@dataclass(frozen=True, slots=True)
class DeployEffects:
    """The effects of a planned or applied deploy. `rows` and `totals` are the lines of its table.

    changed: the services that it changes. started: those that get new containers.
    new_builds: the services in which a build of this command replaces another.
    changed_rows: the `rows` without the services that have nothing to show. `other_rows` also lack those images.
    is_new: it creates all services. unusual_rows: the `rows` that say more than that something is created.
    failed_before: the services that get an image whose last release has failed.
    sets_ports: it creates or adopts a service, or changes the ports of one.
    removes: it removes a service, network, config or secret.
    jobs, stops: as in `StackPlanView`.
    is_unreachable: its cluster has not responded, so a risk may be missing.
    """

    rows: Sequence[str]
    totals: str
    remarks: Sequence[Remark]
    may_change_image: bool
    failed_before: Collection[str]
    changed: frozenset[str]
    started: frozenset[str]
    new_builds: frozenset[str]
    changed_rows: Sequence[str]
    other_rows: Sequence[str]
    backs_up: bool
    sets_ports: bool
    is_new: bool = False
    unusual_rows: Sequence[str] = ()
    removes: bool = False
    is_unreachable: bool = False
    jobs: frozenset[str] = frozenset()
    stops: Sequence[str] = ()

    @property
    def is_blocked(self) -> bool:
        return any(remark.severity is Severity.BLOCKED for remark in self.remarks)

    def lines(self, *, verbose: bool, has_course: bool = False) -> list[str]:
        """The rows and remarks. If the plan `has_course` of the release, that stands for the new builds.

        `verbose` adds those, the routine notes, the rows of unchanged or simply created parts, and the totals.
        """
        remarks = [remark for remark in self.remarks if verbose or not remark.is_routine]
        remark_lines = [INDENT + remark_line(remark) for remark in remarks]
        if verbose:
            return [*self.rows, *remark_lines, self.totals]
        if self.is_new:
            return [*self.unusual_rows, *remark_lines]
        return [*(self.other_rows if has_course else self.changed_rows), *remark_lines]

    def untold(self, lines: Sequence[str], told: Collection[str]) -> list[str]:
        """Those of these `lines` that the plan has not `told`.

        The rows come all together, or not at all. The tag of a build that the plan has announced is no news.
        """
        known = {*map(_spaced, told)}
        rows = {*self.rows, *self.changed_rows, *self.other_rows, *self.unusual_rows, self.totals}
        news = {*map(_spaced, rows.intersection(lines))}.intersection(map(_spaced, self.other_rows)) - known
        shows_rows = bool(news) or not told
        return [line for line in lines if (shows_rows if line in rows else _spaced(line) not in known)]


def _spaced(line: str) -> str:
    """A line without the padding of its table, which depends on the other rows."""
    return " ".join(line.split())


@dataclass(frozen=True, slots=True)
class StackServer:
    """The server, as the stacks of one `folder` use it. Each method may raise CommandError."""

    client: Client
    folder: Sequence[FolderStack]
    options: StackOptions

    def objects(self) -> ServerObjects:
        """Read all that the server has, except the skipped stacks, and the sandboxes that the command does not name."""
        skipped = self.options.skipped
        with self.client.reading_together(*object_paths(self.options)):
            deliveries = self.client.get(_DELIVERIES_PATH, returns=list[responses.DeliveryView])
            views = [view for view in objects(self.client.get(_STATUS_PATH, returns=Status)) if not view["removed"]]
            unmanaged = [] if self.options.named else self._unmanaged()
        views = [view for view in views if not view.get("sandbox") or is_among(view, self.options.named)]
        stacks = (view for view in views if view["kind"] == "stack" and view["name"] not in skipped)
        return ServerObjects(
            stacks={view["name"]: _deployed_stack(view) for view in stacks},
            deliveries={view["stack"]: _delivery(view) for view in deliveries},
            workloads=[view["name"] for view in views if view["kind"] == "workload" and not view["stack"]],
            unmanaged=[view["name"] for view in unmanaged if view["name"] not in skipped],
            commits={view["name"]: view["imageCommit"] for view in views if view["kind"] == "workload"},
            scheduled={view["name"] for view in views if view["kind"] == "workload" and view["schedule"]},
        )

    def _unmanaged(self) -> list[UnmanagedStackView]:
        """The stacks that run without skep. A deploy needs no list of them, so a silent Swarm only gets a warning."""
        try:
            return self.client.get(_UNMANAGED_PATH, returns=list[UnmanagedStackView])
        except ServerRefusalError as refusal:
            tell(f"skep: warning: cannot list the stacks that run without skep: {plain(str(refusal))}")
            return []

    def plan(self, name: str, request: Sequence[FolderStack]) -> DeployEffects:
        """Plan one stack. The `request` also has those that it needs, because their networks may not exist yet.

        Raises RefusedImageError only if waiting would not help. With --pull, the server also refuses the images of a
        registry that is down. A plan without that flag tells the two apart.
        """
        body = {**self._body(request), **_logins(request, self.options.login_for)}
        try:
            return self._plan(name, request, {**body, "cachedImages": self.options.pull is Pull.NO})
        except CommandError as error:
            if not _refuses_images(error, next(stack for stack in request if stack.spec.name == name)):
                raise
            if self.options.pull is Pull.NO:
                raise RefusedImageError(str(error)) from error
            replace(self, options=replace(self.options, pull=Pull.NO)).plan(name, request)
            raise

    def _plan(self, name: str, request: Sequence[FolderStack], body: Mapping[str, object]) -> DeployEffects:
        """Ask for a plan. The server may still lack a repository of the folder, which it gets before the deploy."""
        body = {**body, "newRepositories": _repositories_of(request)}
        plans = self._send("/v1/plan", request, {**body, "deployFollows": not self.options.is_dry_run}, list[PlanView])
        plan = next(plan for plan in plans if plan["key"] == f"stack/{name}")
        return effects_of(plan, self._builds(request), are_built=False)

    def final_plans(self, request: Sequence[FolderStack]) -> list[DeployEffects]:
        """Plan stacks whose builds are done. Unlike `plan`, this awaits the search for data outside volumes."""
        body = {**self._body(request), **_logins(request, self.options.login_for)}
        return [effects_of(plan, {}, are_built=True) for plan in self._send("/v1/plan", request, body, list[PlanView])]

    def _builds(self, request: Sequence[FolderStack]) -> dict[str, ServiceBuild]:
        """The builds that the command makes between its plan and its deploys, by the workloads that run them."""
        of_stacks = (by_workload(stack, self.options.due_builds(stack)) for stack in request)
        return {name: build for builds in of_stacks for name, build in builds.items()}

    def apply(self, request: Sequence[FolderStack], generations: Mapping[str, int]) -> list[tuple[Goal, DeployEffects]]:
        """Deliver these stacks, unless one has left its entry in `generations`. The deploys go on afterwards."""
        marks = {stack.spec.name: stack.mark for stack in request}
        body = {**self._body(request), "why": self.options.why, "marks": marks}
        if generations:
            body["ifGenerations"] = [{"key": f"stack/{name}", "generation": at} for name, at in generations.items()]
        changes = self._send("/v1/apply", request, body, list[ChangeView])
        effects = (effects_of(change, self._builds(request), are_built=True) for change in changes)
        return [*zip(goals(changes), effects, strict=True)]

    def confirm(self, stack: FolderStack) -> None:
        """Record that the stack's deploy was seen to succeed."""
        self.client.post(f"/v1/deliveries/{quoted(stack.spec.name)}/confirm", {"mark": stack.mark})

    def _body(self, request: Sequence[FolderStack]) -> dict[str, object]:
        options = self.options
        return {
            "adopt": options.adopt,
            "noBackup": options.no_backup,
            "resolve": options.pull is not Pull.NO,
            "acceptLoss": options.losses,
            "fill": dict(options.fills),
            "sender": sender_body(self._sender(request)),
        }

    def _sender(self, request: Sequence[FolderStack]) -> Sender:
        options = self.options
        if options.is_rebuild:
            return Sender(Road.RECOVERY)
        disabled = tuple(name for stack in request for name in stack.stack.disabled)
        if options.pull is Pull.ONLY:  # the folder may be behind the source
            return Sender(Road.INSTALL, staying=disabled)
        read = {stack.spec.name: workloads_in(stack) for stack in self.folder}
        folder = folder_volumes(read, invalid={*options.skipped} - read.keys())
        builds = [] if options.builds_again else [build for stack in request for build in stack.stack.builds]
        outdated = (build.workload for build in builds if options.is_outdated(build))
        return Sender(Road.INSTALL, folder, tuple(outdated), self._sent_builds(), disabled, previews_max(request))

    def _sent_builds(self) -> SentBuilds:
        if self.options.no_build:
            return SentBuilds.RUNNING
        return SentBuilds.NEW if self.options.builds_again else SentBuilds.KEPT

    def _send(
        self, route: str, stacks: Sequence[FolderStack], body: Mapping[str, object], returns: type[Answer]
    ) -> Answer:
        """Post the stacks to `route`. The server's faults are raised with their files and lines."""
        if self.options.rollback_on_failure:
            stacks = [replace(stack, spec=replace(stack.spec, rollback_on_failure=True)) for stack in stacks]
        if self.options.prune:
            stacks = [replace(stack, spec=replace(stack.spec, prune=True)) for stack in stacks]
        request = {"files": files_of(stacks), **body}
        try:
            return self.client.post(f"{route}?large=true", request, FILES_TIMEOUT_S, returns=returns)
        except ServerRefusalError as refusal:
            if not refusal.faults:
                raise
            raise CommandError(located(refusal, {stack.file: stack.stack for stack in stacks})) from refusal


# --- Requests


def is_among(view: KeyView, stacks: Collection[str]) -> bool:
    """Whether the object is one of these stacks, or a service of one."""
    return (view["name"] if view["kind"] == "stack" else view["stack"]) in stacks


def object_paths(options: StackOptions) -> list[str]:
    """The paths that `StackServer.objects` reads."""
    return [_DELIVERIES_PATH, _STATUS_PATH, *([] if options.named else [_UNMANAGED_PATH])]


def files_of(stacks: Sequence[FolderStack]) -> list[dict[str, str]]:
    """The stacks, as a request has them."""
    return [{"name": stack.file, "text": request_text(stack.spec)} for stack in stacks]


def _logins(stacks: Sequence[FolderStack], login_for: Callable[[str], str]) -> dict[str, object]:
    """The part of a plan's request with the folder's logins. The servers get new ones only after the plan."""
    logins = {}
    for stack in stacks:
        images = (image_of(service.body) for service in stack.spec.contents.services)
        if found := {image: login for image in images if (login := login_for(image))}:
            logins[stack.spec.name] = found
    return {"registryAuth": logins} if logins else {}


def _repositories_of(stacks: Sequence[FolderStack]) -> list[str]:
    """The repositories that the stacks' backup policies name."""
    workloads = [workload for stack in stacks for workload in workloads_in(stack)]
    of_volumes = {policy.to for policy in backup_policies(workloads).values()}
    of_stacks = {policy.to for stack in stacks if (policy := stack.spec.contents.backup)}
    return sorted(of_volumes | of_stacks)


def workloads_in(stack: FolderStack) -> list[WorkloadSpec]:
    """The stack's services as workloads, without a cluster."""
    return [workload_of(service, stack.spec.name, "") for service in stack.spec.contents.services]


def by_workload(stack: FolderStack, builds: Sequence[ServiceBuild]) -> dict[str, ServiceBuild]:
    """The build of each workload that runs one of these. The job of a `release` shares one, and so may a service."""
    found = {build.workload: build for build in builds}
    by_repository = {repository(build.image): build for build in builds}
    for spec in workloads_in(stack):
        if build := by_repository.get(repository(spec.image)):
            found.setdefault(spec.name, build)
    return found


# --- Responses


def _refuses_images(error: CommandError, stack: FolderStack) -> bool:
    """Whether the server has faults for this stack, and all are about images that no build of the folder replaces."""
    refusal = error.__cause__
    if not isinstance(refusal, ServerRefusalError) or not refusal.faults:
        return False
    built = {build.service for build in stack.stack.builds}
    images = {f"services.{one.name}.image" for one in stack.spec.contents.services if one.name not in built}
    paths = {fault["path"] for fault in refusal.body["faults"] if fault["file"] == stack.file}
    return bool(paths) and paths <= images


def is_certain_refusal(error: CommandError, stack: FolderStack, *, is_first_step: bool) -> bool:
    """Whether the server will refuse the stack's deploy as it has refused its plan.

    If the deploy is the command's first step, any fault stays, unless a build or a registry may yet supply its image.
    """
    refusal = error.__cause__
    faults = refusal.body["faults"] if isinstance(refusal, ServerRefusalError) and refusal.faults else []
    own = (fault for fault in faults if fault["file"] == stack.file)
    return any(fault["lasting"] or (is_first_step and not fault["path"].endswith(".image")) for fault in own)


def _delivery(view: responses.DeliveryView) -> DeliveryView:
    return DeliveryView(
        view["stack"],
        view["mark"],
        view["confirmed"],
        view["replaced"],
        view["restored"],
        hosts=tuple(view["hosts"]),
        lacks_backups=view["lacksBackups"],
        scaled=tuple(view.get("scaled", ())),
        rolled_back=view["rolledBack"],
        abandoned_jobs=tuple(view["abandonedJobs"]),
    )


def _deployed_stack(view: KeyView) -> DeployedStack:
    state = shown_state(view)
    return DeployedStack(
        generation=view["generation"],
        reasons=frozenset(condition["reason"] for condition in view["conditions"]),
        trouble=""
        if state.word == "Ready" or is_watched(view)
        else ": ".join(filter(None, (state.word, state.detail))),
        undone=rollback_detail(view),
        services={row["slot"]: row["id"] for row in view["members"] if row["life"] != "removing"},
        orphans={row["id"] for row in view["members"] if row["life"] in ("orphaned", "unmanaged")},
        is_stopped=bool(view["stopped"] or stopped_services(view)),
        without_replicas={row["id"] for row in view["members"] if not row["wanted"] and row["life"] == "ready"},
        is_watched=is_watched(view),
    )


def effects_of(
    result: PlanView | ChangeView, builds: Mapping[str, ServiceBuild], *, are_built: bool, is_code: bool = False
) -> DeployEffects:
    """Parse a plan or a change. The rows of orphans are left out, since the comparison's notes name them.

    builds: those that the command makes, by workload. is_code: it releases only builds, so each new image is one.
    """
    plan = result["stack"]
    assert plan  # the request had only stacks
    services = [service for service in plan["services"] if service["change"] != "orphaned"]
    if not are_built:
        services = [_with_new_build(service, builds.get(service["name"])) for service in services]
    new_builds = {service["name"] for service in services if _renews_build(service, builds.get(service["name"]))}
    if is_code:
        new_builds = {one["name"] for one in services if one["change"] == "configured" and _has_new_image(one)}
    rest = (_apart_from_build(service) if service["name"] in new_builds else service for service in services)
    *rows, totals = plan_lines({**plan, "services": services, "remarks": []})
    started = (service for service in services if service["restarts"] or service["change"] == "created")
    parts: list[ServicePlanView | ObjectPlanView] = [*services, *plan["objects"]]
    return DeployEffects(
        rows,
        totals,
        remarks=(*remarks_of(plan), *remarks_of(result)),
        may_change_image=plan["unreachable"] or any(map(_has_new_image, services)),
        failed_before={service["name"] for service in services if service["failedIn"]},
        changed=frozenset(service["name"] for service in services if _is_changed(service)),
        started=frozenset(service["name"] for service in started),
        new_builds=frozenset(new_builds),
        changed_rows=rows if plan["unreachable"] else _changed_rows(plan, services),
        other_rows=rows if plan["unreachable"] else _changed_rows(plan, rest),
        backs_up=plan["backsUp"],
        sets_ports=plan["unreachable"] or any(map(_sets_ports, services)),
        is_new=bool(services) and all(service["change"] == "created" for service in services),
        unusual_rows=_unusual_rows(plan, services),
        removes=any(part["change"] == "removed" for part in parts),
        is_unreachable=plan["unreachable"],
        jobs=frozenset(plan.get("jobs", ())),  # an install also plans with a server that it has yet to upgrade
        stops=plan.get("stops", ()),
    )


def _changed_rows(plan: StackPlanView, services: Iterable[ServicePlanView]) -> list[str]:
    shown = [service for service in services if _is_changed(service) or service["note"]]
    *rows, _ = plan_lines({**plan, "services": shown, "remarks": []})
    return rows


def _unusual_rows(plan: StackPlanView, services: Sequence[ServicePlanView]) -> list[str]:
    """The rows of the services with a note or a schedule, and of the objects that are not simply created."""
    services = [service for service in services if service["note"] or service["nextRunSeconds"]]
    objects = [part for part in plan["objects"] if part["change"] != "created" or part["note"]]
    *rows, _ = plan_lines({**plan, "services": services, "objects": objects, "remarks": []})
    return rows


def _with_new_build(service: ServicePlanView, build: ServiceBuild | None) -> ServicePlanView:
    """A service's plan that promises no image, if the command has yet to make its `build`."""
    if build is None or build.record is None:
        return service
    recorded = readable(build.image)

    def shown(field: FieldView) -> FieldView:
        if field.get("fileKey") != "image":
            return field
        otherwise = f", or {recorded} if nothing has changed" if field["new"] == recorded else ""
        return {**field, "new": f"a new build{otherwise}"}

    return {**service, "fields": [shown(field) for field in service["fields"] if field["field"] != COMMIT_FIELD]}


def _renews_build(service: ServicePlanView, build: ServiceBuild | None) -> bool:
    """Whether the service gets another image, and has had an earlier version of this build."""
    if build is None or service["change"] != "configured":
        return False
    prefix = f"{readable(build.next_image)}:"
    return any(field.get("fileKey") == "image" and field["old"].startswith(prefix) for field in service["fields"])


def _apart_from_build(service: ServicePlanView) -> ServicePlanView:
    """A service's plan without its new build. It is unchanged if that was all."""
    fields = [field for field in service["fields"] if field.get("fileKey") not in ("image", "commit")]
    if fields or service["note"] not in ("", JOB_RUNS_AGAIN):
        return {**service, "fields": fields}
    return {**service, "fields": [], "change": "unchanged", "restarts": 0, "note": ""}


def _is_changed(service: ServicePlanView) -> bool:
    return service["change"] != "unchanged" or bool(service["restarts"])


def _has_new_image(service: ServicePlanView) -> bool:
    """Whether a service's plan has another image. A completed job that runs again is `created`."""
    return service["change"] == "created" or any(field.get("fileKey") == "image" for field in service["fields"])


def _sets_ports(service: ServicePlanView) -> bool:
    is_new = service["change"] in ("created", "adopted")
    return is_new or any(field.get("fileKey") == "ports" for field in service["fields"])

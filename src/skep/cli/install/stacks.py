"""Plans and deploys the stacks of an installation's folder.

A stack's *mark* is a digest of its rendered content. The server records the mark of each *delivery*, a deploy from the
folder, and whether it was confirmed. `planner/stacks/delivery.py` decides from that record which stacks to deploy.
"""

import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Any, TypeVar

from skep.cli.api_requests import quoted
from skep.cli.client import Client, is_outage
from skep.cli.errors import CommandError, ServerRefusalError
from skep.cli.install.failed_builds import NO_BUILDS, FailedBuilds, deploy_command
from skep.cli.install.machines import WHY
from skep.cli.install.older_servers import without_compose_key, without_new_defaults
from skep.cli.output import INDENT, plain, remark_line, remark_lines
from skep.cli.polling import poll
from skep.cli.spec_files import FILES_TIMEOUT_S
from skep.cli.stack_reader import located
from skep.cli.stack_tables import plan_lines
from skep.cli.tables import View, objects, rollback_detail, shown_state
from skep.cli.wait import Goal, PlainProgress, goals, wait_for
from skep.model.delivery import DeliveryView
from skep.model.remarks import as_notes
from skep.model.spec import StackSpec
from skep.model.stack import StackContents
from skep.model.volumes import VolumeSwap, VolumeUse, backup_policies
from skep.planner.render.container_spec import BUILTIN_NETWORKS
from skep.planner.render.service_spec import image_of
from skep.planner.stacks.clashes import warnings_among
from skep.planner.stacks.delivery import Verdict, awaited_first, judge, needs_of, waves
from skep.planner.stacks.objects import declared, external
from skep.planner.volumes.paths import path_notes
from skep.planner.volumes.swaps import keeping_advice, swap_cause, volume_uses
from skep.specs.compose.folder import FolderStack
from skep.specs.stack import request_text
from skep.specs.stack_service import workload_of

T = TypeVar("T")

LoginFor = Callable[[str], str]
"""Returns the folder's login for an image's registry, or ""."""

_ACTIONS = {
    Verdict.CHANGED: "deploy",
    Verdict.UNCONFIRMED: "deploy again, because no install has seen its deploy succeed",
    Verdict.INCOMPLETE: "deploy again, because parts of it are missing from the Swarm",
    Verdict.RESTORED: "deploy again, because skep's state was restored. This replaces changes by hand since its backup",
    Verdict.MOVED: "deploy again, because of --pull",
}

_NO_SECOND_QUESTION = "skep prints them during the deploy, and does not ask again. Changed services may restart."

_OLDER_PLAN = "An older server has made this plan. It names each restart, but describes backups by the old defaults."

_NEWER_FIELDS = (".Options.Domains", ".Options.Hidden", "newRepositories")
"""The fields of a plan's request that older servers refuse. This program has written them, so they are valid."""


class Pull(Enum):
    """Whether an install looks the tags of unchanged images up again."""

    NO = auto()
    TOO = auto()
    ONLY = auto()
    """The source deploys the stacks, so the install sends only those whose files are deployed already."""


@dataclass(frozen=True, slots=True)
class StacksPlan:
    """The stacks' part of an install's plan.

    Without `has_work`, the lines only name what an install leaves as it is.

    is_settled: the stacks were compared, and an install would report none of them as failed.
    obstacles: the reasons why the lines may lack a restart.
    """

    lines: Sequence[str]
    has_work: bool
    is_settled: bool = True
    obstacles: tuple[str, ...] = ()


def _no_login(image: str) -> str:
    return ""


class _Comparison:
    """The folder's stacks beside the server's. `due` are those to deploy. The `skipped` ones are left out."""

    def __init__(
        self,
        client: Client,
        stacks: Sequence[FolderStack],
        skipped: Collection[str] = (),
        pull: Pull = Pull.NO,
        login_for: LoginFor = _no_login,
    ) -> None:
        self._pull = pull
        self._login_for = login_for
        self._lookup_notes: list[str] = []
        self._stacks = {stack.spec.name: stack for stack in stacks if stack.spec.name not in skipped}
        self._last = {
            view["stack"]: DeliveryView(
                view["stack"],
                view["mark"],
                view["confirmed"],
                view["replaced"],
                view["restored"],
                tuple(view.get("hosts", ())),
            )
            for view in client.get("/v1/deliveries")
        }
        self._views = {view["key"]: view for view in objects(client.get("/v1/status")) if not view["removed"]}
        for name in skipped:
            self._views.pop(f"stack/{name}", None)
        self._unmanaged = [view["name"] for view in client.get("/v1/unmanaged-stacks") if view["name"] not in skipped]
        self.verdicts = {name: self._verdict(name) for name in self._stacks}
        if pull is not Pull.NO:
            delivered = [name for name, verdict in self.verdicts.items() if verdict is Verdict.DELIVERED]
            self.verdicts |= {name: Verdict.MOVED for name in delivered if self._may_have_moved(client, name)}
        self.due = {name: stack for name, stack in self._stacks.items() if self._is_due(self.verdicts[name])}
        self.specs = [stack.spec for stack in self.due.values()]
        self.needs = needs_of(self.specs, self._last.values())

    def _verdict(self, name: str) -> Verdict:
        if (view := self._views.get(f"stack/{name}")) is None:
            return Verdict.CHANGED
        reasons = {condition["reason"] for condition in view["conditions"]}
        return judge(self._stacks[name].mark, self._last.get(name), reasons)

    def _is_due(self, verdict: Verdict) -> bool:
        return verdict is Verdict.MOVED if self._pull is Pull.ONLY else verdict.deploys

    def _may_have_moved(self, client: Client, name: str) -> bool:
        """Whether a tag of a delivered stack has moved. A refused lookup counts, so that its deploy reports it."""
        stacks = [self._stacks[name]]
        try:
            [plan] = _send(client, "/v1/plan", stacks, resolve=True, **_logins(stacks, self._login_for))
        except CommandError as error:
            if is_outage(error):
                raise
            return True
        if plan["stack"]["unreachable"] or any(map(_has_new_image, plan["stack"]["services"])):
            return True
        self._lookup_notes += (f"stack/{name}: {plain(note)}" for note in plan["stack"]["notes"])
        return False

    def pull_conditions(self, names: Iterable[str]) -> dict[str, Any]:
        """The part of a request that keeps it from undoing a push that has come in between."""
        if self._pull is not Pull.ONLY:
            return {}
        views = (self._views[f"stack/{name}"] for name in names)
        return {"ifGenerations": [{"key": view["key"], "generation": view["generation"]} for view in views]}

    def by_hand(self, name: str) -> str:
        """The change that someone has made since the last delivery, if any. A rollback by skep is none."""
        return plain(self._last[name].replaced) if name in self._last and not self._undone(name) else ""

    def _undone(self, name: str) -> str:
        """Describe skep's rollback of the stack's last deploy, if there was one."""
        view = self._views.get(f"stack/{name}")
        return rollback_detail(view) if view else ""

    def swap_warnings(self, client: Client) -> Iterator[str]:
        """Warn if the folder lacks a stack that has data, and gives another one empty volumes, as a rename does."""
        stacks = (view for view in self._views.values() if view["kind"] == "stack" and view["name"] not in self._stacks)
        owners = {row["id"]: view["name"] for view in stacks for row in view["members"]}
        specs = [workload_of(service, spec.name, "") for spec in self.specs for service in spec.contents.services]
        if not (owners and (uses := volume_uses(specs))):
            return
        volumes = {view["name"]: view["services"] for view in client.get("/v1/volumes")["volumes"]}
        added = tuple(use for volume, use in uses.items() if volume not in volumes)
        dropped = tuple(
            VolumeUse(volume, owners[services[0]])
            for volume, services in volumes.items()
            if services and owners.keys() >= {*services} and volume not in uses
        )
        if added and dropped:
            old = " ".join(sorted({use.stack for use in dropped}))
            yield plain(
                f"Warning: the folder lacks stack {old}. If it was renamed, {swap_cause(VolumeSwap(dropped, added))}. "
                f"{keeping_advice(VolumeSwap(dropped, added))}, and run `skep stack rm {old}` before the install"
            )

    def notes(self) -> Iterator[str]:
        """Name all that differs from the folder and stays, and the tags that no registry has answered for."""
        yield from self._lookup_notes
        if self._pull is Pull.ONLY:
            others = sorted(self._last.keys() - self._stacks.keys())
            yield from (f"stack/{plain(name)}: not in the folder, so its tags are not looked up" for name in others)
            return
        for view in self._views.values():
            if view["kind"] == "stack" and view["name"] in self._stacks:
                yield from (f"{view['key']}: {plain(note)}" for note in self._stack_notes(view["name"], view))
            elif view["kind"] == "stack":
                yield f"{view['key']}: not in the folder, and stays. To remove it: `skep stack rm {view['name']}`"
            elif view["kind"] == "workload" and not view["stack"]:
                yield f"{view['key']}: not in the folder, and stays"
        for name in self._unmanaged:
            if name not in self._stacks:
                yield f"stack/{plain(name)}: not in the folder, and stays. skep does not manage it"

    def _stack_notes(self, name: str, view: View) -> Iterator[str]:
        if self.verdicts[name] is Verdict.REPLACED:
            yield f"{self._kept(name)}. To return to the folder's version: `{self._command(name)}`"
        if name not in self.due and (state := shown_state(view)).word != "Ready":
            yield ": ".join(filter(None, (f"unchanged in the folder, but {state.word}", state.detail)))
        declared = {service.name for service in self._stacks[name].spec.contents.services}
        extra = [row["id"] for row in view["members"] if row["slot"] not in declared and row["life"] != "removing"]
        if extra:
            advice = f"To remove them: `{self._command(name)} --prune`"
            yield f"these services are not in the folder, and stay: {', '.join(extra)}. {advice}"

    def abandoned(self) -> list[str]:
        """A failure for each stack that was changed or rolled back before its deploy from the folder had succeeded.

        A rollback stays, so that the next install causes no second outage. It does not make the deploy a success.
        """
        if self._pull is Pull.ONLY:
            return self._unpulled()
        return [
            f"stack/{name}: no install has seen the folder's version succeed. It was {self._kept(name)}. "
            f"{self._correction(name)}, or try them again: `{self._command(name)}"
            + (" --rollback-on-failure`" if self._undone(name) else "`")
            for name, verdict in self.verdicts.items()
            if verdict is Verdict.ABANDONED
        ]

    def _correction(self, name: str) -> str:
        if self._stacks[name].stack.builds:
            return "After a change of its source, run `skep install --build`. Otherwise correct its files"
        return "Correct its files"

    def _unpulled(self) -> list[str]:
        """A failure for each stack of the folder that runs another version."""
        pulled = {name for name, verdict in self.verdicts.items() if verdict in (Verdict.DELIVERED, Verdict.MOVED)}
        return [
            f"stack/{name}: its tags were not looked up, because it does not run this folder's version. "
            "Run `git pull`, and see `skep source status`"
            for name in sorted(self._stacks.keys() - pulled)
        ]

    def _kept(self, name: str) -> str:
        if undone := self._undone(name):
            return undone
        change = self.by_hand(name) or "deployed with another tool"
        return f"changed by hand ({change}), which stays until the folder changes this stack"

    def _command(self, name: str) -> str:
        return deploy_command(self._stacks[name])


def _has_new_image(service: View) -> bool:
    """Whether a service's plan has another image. A completed job that runs again is `created`."""
    return service["change"] == "created" or any(field.get("fileKey") == "image" for field in service["fields"])


def files_of(stacks: Sequence[FolderStack]) -> list[dict[str, str]]:
    """The stacks, as a request has them."""
    return [{"name": stack.file, "text": request_text(stack.spec)} for stack in stacks]


def _options(adopt: bool, no_backup: bool, pull: Pull) -> dict[str, bool]:
    """The options of a request, with the rare ones only if they are set.

    The plan of an upgrade goes to an older server, which refuses fields that it does not know.
    """
    rare = {"noBackup": no_backup, "resolve": pull is not Pull.NO}
    return {"adopt": adopt} | {name: True for name, is_set in rare.items() if is_set}


def _logins(stacks: Sequence[FolderStack], login_for: LoginFor) -> dict[str, object]:
    """The part of a plan's request with the folder's logins. The servers get new ones only after the plan."""
    logins = {}
    for stack in stacks:
        images = (image_of(service.body) for service in stack.spec.contents.services)
        if found := {image: login for image in images if (login := login_for(image))}:
            logins[stack.spec.name] = found
    return {"registryAuth": logins} if logins else {}


def _send(client: Client, route: str, stacks: Sequence[FolderStack], **body: Any) -> Any:
    """Post the stacks to `route`. The server's faults are raised with their files and lines."""
    try:
        return client.post(f"{route}?large=true", {"files": files_of(stacks), **body}, FILES_TIMEOUT_S)
    except ServerRefusalError as refusal:
        if not refusal.faults:
            raise
        raise CommandError(located(refusal, {stack.file: stack.stack for stack in stacks})) from refusal


# --- The plan


def plan_stacks(
    client: Client | None,
    stacks: Sequence[FolderStack],
    *,
    adopt: bool = False,
    no_backup: bool = False,
    pull: Pull = Pull.NO,
    is_new: bool = False,
    login_for: LoginFor = _no_login,
    builds: FailedBuilds = NO_BUILDS,
) -> StacksPlan:
    """Describe the work of `deliver_stacks`. No error of the server ends it, since the install may mend that first.

    With `is_new`, the install forms the Swarm or rebuilds the site, so all stacks are new.
    """
    if client is None:
        return _uncompared(stacks, adopt, pull, "", is_new=is_new)
    try:
        found = _Comparison(client, stacks, pull=pull, login_for=login_for)
        lines = [*found.swap_warnings(client)]
    except CommandError as error:
        return _uncompared(stacks, adopt, pull, str(error), is_new=is_new)
    needs = found.needs
    obstacles = []
    for name in _in_order(needs):
        undone = f", which replaces a change by hand ({found.by_hand(name)})" if found.by_hand(name) else ""
        lines.append(f"stack/{name}: {_ACTIONS[found.verdicts[name]]}{undone}")
        needed = [found.due[other] for other in sorted(needs[name])]
        options = {**_options(adopt, no_backup, pull), **_logins(needed, login_for)}
        try:
            changes = _changes(client, found.due[name], needed, options, builds)
        except CommandError as error:
            changes = _obstacles(error)
            obstacles.append(f"stack/{name}: {plain(str(error))}")
        lines += [*changes, *(line for line in _folder_remarks(found.due[name], found.specs) if line not in changes)]
        lines += _warnings(found.due[name])
    return StacksPlan(
        [*lines, *found.abandoned(), *found.notes()], bool(found.due), not found.abandoned(), tuple(obstacles)
    )


def _uncompared(stacks: Sequence[FolderStack], adopt: bool, pull: Pull, cause: str, *, is_new: bool) -> StacksPlan:
    """The plan when the server's stacks cannot be read. `cause` is empty if there is no server to ask."""
    by_name = {stack.spec.name: stack for stack in stacks}
    lines = []
    for name in () if pull is Pull.ONLY else _in_order(needs_of([stack.spec for stack in stacks])):
        action = "deploy" if is_new else "deploy, if it is new or changed"
        lines += [f"stack/{name}: {action} ({_service_names(by_name[name])})", *_warnings(by_name[name])]
        lines += _folder_remarks(by_name[name], [stack.spec for stack in stacks])
        lines += _undefined(by_name[name], stacks) if is_new else ()
        paths = path_notes(by_name[name].spec.contents, StackContents())
        lines += (INDENT + remark_line(note) for note in as_notes(paths))
    if cause:
        lines.append(f"The stacks could not be compared with the server's: {plain(cause)}")
    if stacks and not is_new:
        lines.append(f"No server can show the changes now. {_NO_SECOND_QUESTION}")
    if stacks and pull is not Pull.NO:
        lines.append("Each service whose tag has moved gets the new image, and restarts.")
    if stacks and adopt:
        lines.append("Running services of these stacks are adopted. Those that differ from the files restart.")
    obstacles = (plain(cause) or "No server responds.",) if stacks and not is_new else ()
    return StacksPlan(lines, bool(stacks), is_settled=False, obstacles=obstacles)


def _undefined(stack: FolderStack, stacks: Sequence[FolderStack]) -> list[str]:
    """Warn of the external objects that a new Swarm lacks."""
    defined = {ref for other in stacks for ref in declared(other.spec.contents)}
    builtin = {("network", name) for name in BUILTIN_NETWORKS}
    return [
        f"{INDENT}Warning: no stack defines the external {kind} {plain(name)}, so this deploy fails unless the Swarm "
        "has it. Define it in a stack, or create it on a manager and install again"
        for kind, name in sorted(external(stack.spec.contents) - defined - builtin)
    ]


def _service_names(stack: FolderStack) -> str:
    return ", ".join(service.name for service in stack.spec.contents.services) or "no services"


def _in_order(needs: Mapping[str, set[str]]) -> list[str]:
    return [name for wave in waves(needs) for request in wave for name in request]


def _changes(
    client: Client,
    stack: FolderStack,
    needed: Sequence[FolderStack],
    options: Mapping[str, object],
    builds: FailedBuilds,
) -> list[str]:
    """The server's plan for one stack, as lines. Raises CommandError if it gives none.

    The request has the needed stacks too, because their networks may not exist yet. A repository that the server lacks
    is no obstacle: the folder was seen to have it, and the servers get it first.
    """
    try:
        plans = _send(client, "/v1/plan", needed, **options, cachedImages="resolve" not in options)
    except CommandError as error:
        if _is_refused_for(error, ".Options.Compose"):  # an older server can still name the changed values
            return _changes(client, stack, [*map(without_compose_key, needed)], options, builds)
        if _is_refused_for(error, "x-skep.backup.to") and "newRepositories" not in options:
            return _changes(client, stack, needed, {**options, "newRepositories": _repositories_of(needed)}, builds)
        if _is_refused_for(error, "Defaults") and stack.spec.contents.defaults.name:
            older = [*map(without_new_defaults, needed)]
            return [*_changes(client, without_new_defaults(stack), older, options, builds), INDENT + _OLDER_PLAN]
        raise
    plan = _plan_of(stack, plans)
    return [*_effects(plan), *(INDENT + plain(line) for line in builds.plan_lines(stack, plan))]


def _plan_of(stack: FolderStack, plans: Iterable[View]) -> View:
    return next(plan for plan in plans if plan["key"] == str(stack.spec.key))


def _is_refused_for(error: CommandError, field: str) -> bool:
    refusal = error.__cause__
    faults = refusal.body["faults"] if isinstance(refusal, ServerRefusalError) and refusal.faults else ()
    return any(fault["path"].endswith(field) for fault in faults)


def _repositories_of(stacks: Sequence[FolderStack]) -> list[str]:
    """The repositories that the stacks' backup policies name."""
    workloads = [workload_of(one, stack.spec.name, "") for stack in stacks for one in stack.spec.contents.services]
    of_volumes = {policy.to for policy in backup_policies(workloads).values()}
    of_stacks = {policy.to for stack in stacks if (policy := stack.spec.contents.backup)}
    return sorted(of_volumes | of_stacks)


def _obstacles(error: CommandError) -> list[str]:
    """The lines for a plan that the server has refused."""
    if any(_is_refused_for(error, field) for field in _NEWER_FIELDS):
        return [f"{INDENT}Until the servers are upgraded, they cannot show its changes. {_NO_SECOND_QUESTION}"]
    heading = "The deploy would fail now. skep tries it after the steps above, without asking again:"
    return [INDENT + heading, *(INDENT * 2 + plain(line) for line in str(error).splitlines())]


def _effects(result: View) -> list[str]:
    """The lines that describe a planned or applied deploy.

    The rows of orphans are left out: they name --prune, which an install lacks.
    """
    services = [service for service in result["stack"]["services"] if service["change"] != "orphaned"]
    notes = (INDENT + line for line in remark_lines(result))
    return [*plan_lines({**result["stack"], "services": services}), *notes]


def _untold_effects(result: View, told: Collection[str]) -> list[str]:
    """The lines of an applied deploy that its plan lacked. The rows come all together, or not at all."""
    rows = _effects({**result, "remarks": (), "stack": {**result["stack"], "remarks": ()}})
    repeated = () if all(row in told for row in rows) else rows
    return [line for line in _effects(result) if line not in told or line in repeated]


def _folder_remarks(stack: FolderStack, specs: Sequence[StackSpec]) -> list[str]:
    """The lines about a stack that need no server. `specs` are the stacks that are deployed with it."""
    remarks = [
        *warnings_among(stack.spec, specs),
    ]
    return [INDENT + remark_line(remark) for remark in remarks]


def _warnings(stack: FolderStack) -> list[str]:
    return [f"{INDENT}Warning: {plain(str(warning))}" for warning in stack.stack.warnings]


# --- The deploys


def with_rollback(stacks: Sequence[FolderStack]) -> list[FolderStack]:
    """The stacks as `--rollback-on-failure` sends them."""
    return [replace(stack, spec=replace(stack.spec, rollback_on_failure=True)) for stack in stacks]


def deliver_stacks(
    client: Client,
    stacks: Sequence[FolderStack],
    *,
    timeout_s: float,
    adopt: bool = False,
    no_backup: bool = False,
    told: Collection[str] = (),
    skipped: Collection[str] = (),
    require_lock: Callable[[], None] = lambda: None,
    is_rebuild: bool = False,
    rollback_on_failure: bool = False,
    pull: Pull = Pull.NO,
    builds: FailedBuilds = NO_BUILDS,
) -> None:
    """Deploy the due stacks, and wait up to `timeout_s` for each. `told` are the plan's lines, which are not repeated.

    A stack that fails holds back no other. Raises one CommandError for all that were not seen to succeed. In a
    rebuild the server orders the stacks' starts, so all are sent at once and restore together.
    Without `rollback_on_failure`, the server rolls a failed deploy back only if that can harm no data.
    """
    if rollback_on_failure:
        stacks = with_rollback(stacks)
    deploys = _Deploys(client, timeout_s, _options(adopt, no_backup, pull), told, builds)
    found = deploys.with_retries(lambda: _Comparison(client, stacks, skipped, pull))
    first = set() if is_rebuild else awaited_first(found.specs)
    started: dict[str, Goal] = {}
    for wave in waves(found.needs):
        for request in wave:
            require_lock()
            due = [found.due[name] for name in request]
            started |= deploys.start(due, found.pull_conditions(request), shows_effects=not is_rebuild)
        for name in sorted(first & started.keys()):
            deploys.finish(found.due[name], started.pop(name))
    for name, goal in started.items():
        deploys.finish(found.due[name], goal)
    with deploys.noting_failure("the stacks could not be listed: "):
        is_stale = bool(found.due) and pull is not Pull.ONLY
        after = deploys.with_retries(lambda: _Comparison(client, stacks, skipped)) if is_stale else found
        _print(note for note in after.notes() if note not in told)
    if failures := [*deploys.failures, *found.abandoned()]:
        raise CommandError("\n".join(failures))


class _Deploys:
    """Starts deploys, which the server runs in parallel, and collects their failures."""

    def __init__(
        self, client: Client, timeout_s: float, options: Mapping[str, bool], told: Collection[str], builds: FailedBuilds
    ) -> None:
        self._client = client
        self._builds = builds
        self._timeout_s = timeout_s
        self._options = options
        self._told = set(told)
        self.failures: list[str] = []

    def with_retries(self, call: Callable[[], T]) -> T:
        """Repeat a call through a change of leader, which the install itself may have caused."""
        return next(poll(self._client, call, PlainProgress().say, deadline_s=time.monotonic() + self._timeout_s))

    @contextmanager
    def noting_failure(self, heading: str) -> Iterator[None]:
        try:
            yield
        except CommandError as error:
            self.failures.append(f"{heading}{error}")

    def start(
        self, stacks: Sequence[FolderStack], conditions: Mapping[str, Any], *, shows_effects: bool
    ) -> dict[str, Goal]:
        """Send one request. Returns the goal of each stack, or nothing after a failure."""
        marks = {stack.spec.name: stack.mark for stack in stacks}
        changes = []
        with self.noting_failure(f"could not deploy {', '.join(str(stack.spec.key) for stack in stacks)}: "):
            self._refuse_failed_builds(stacks)
            body = {**self._options, **conditions, "why": WHY, "marks": marks}
            changes = self.with_retries(lambda: _send(self._client, "/v1/apply", stacks, **body))
        for change in changes:
            effects = _untold_effects(change, self._told) if shows_effects else []
            _print([f"{change['key']}: deploying generation {change['generation']}", *effects])
        return {goal.key.removeprefix("stack/"): goal for goal in goals(changes)}

    def _refuse_failed_builds(self, stacks: Sequence[FolderStack]) -> None:
        if not any(map(self._builds.may_refuse, stacks)):
            return
        plans = self.with_retries(lambda: _send(self._client, "/v1/plan", stacks, **self._options, cachedImages=True))
        if refusals := [text for stack in stacks for text in self._builds.refusals(stack, _plan_of(stack, plans))]:
            raise CommandError("\n".join(refusals))

    def finish(self, stack: FolderStack, goal: Goal) -> None:
        """Wait for a deploy. Until its success is recorded, every install deploys and waits again."""
        with self.noting_failure(""):
            wait_for(self._client, [goal], self._timeout_s, names_domains=False)
            route = f"/v1/deliveries/{quoted(stack.spec.name)}/confirm"
            self.with_retries(lambda: self._client.post(route, {"mark": stack.mark}))


def _print(lines: Iterable[str]) -> None:
    for line in lines:
        print(line, flush=True)

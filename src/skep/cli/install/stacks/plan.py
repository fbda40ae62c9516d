"""Words the plan for a folder's stacks."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.cli.connection.client import Client
from skep.cli.install.stacks.comparison import Comparison
from skep.cli.install.stacks.options import NO_OPTIONS, Pull, StackOptions
from skep.cli.install.stacks.server import (
    DeployEffects,
    RefusedImageError,
    StackServer,
    by_workload,
    is_certain_refusal,
)
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import INDENT, joined, plain, remark_line
from skep.cli.terminal.question import cost_text
from skep.installation.stack_files import brief_remarks, first_install_remarks
from skep.model.json import JsonObject, value_at
from skep.model.remarks import Remark, Severity, as_notes
from skep.model.spec import StackSpec
from skep.model.stack import IMAGE_LABEL, StackContents
from skep.planner.held_requests.notes import declared_replicas, find_blackout, outage_note, specs_of
from skep.planner.render.container_spec import BUILTIN_NETWORKS
from skep.planner.stacks.clashes import warnings_among
from skep.planner.stacks.delivery import Verdict, needs_of, waves
from skep.planner.stacks.domains import lan_notes
from skep.planner.stacks.objects import declared, external
from skep.planner.stacks.ports import port_remarks
from skep.planner.volumes.paths import path_notes
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.folder import FolderStack

_ACTIONS = {
    Verdict.CHANGED: "deploy",
    Verdict.UNCONFIRMED: "deploy again, because its last deploy was not seen to succeed",
    Verdict.INCOMPLETE: "deploy again, because parts of it are missing from the Swarm",
    Verdict.RESTORED: "deploy again, because skep's state was restored. This replaces changes by hand since its backup",
    Verdict.MOVED: "deploy again, because of --pull",
    Verdict.PRUNABLE: "deploy again, because of --prune",
    Verdict.UNSAVED: "deploy again, so that it gets backups",
    Verdict.SCALED: "deploy again, which resets the counts that were scaled by hand",
    Verdict.NAMED: "deploy again",
}

SAMPLES_HEADING = "Published passwords"

_BLOCKED = "blocked, and will not be deployed"

_IF_BUILT = "deploy if an image changes"

_NO_SECOND_QUESTION = "skep prints them during the deploy, and does not ask again. Changed services may restart."


@dataclass(frozen=True, slots=True)
class PlannedStack:
    """The plan of one stack. It has no `effects` if the server has not planned it.

    is_ordinary: the `action` only says that a changed stack is deployed.
    details: the lines that follow those of the effects.
    obstacle: the reason why the server has refused the plan, if it has.
    refusal: the reason why the command does not try the deploy, if that is certain to fail.
    is_blocked: the server would refuse a deploy that is due, or that a changed source leads to.
    """

    stack: FolderStack
    action: str = ""
    is_ordinary: bool = True
    effects: DeployEffects | None = None
    details: Sequence[str] = ()
    obstacle: str = ""
    refusal: str = ""
    is_blocked: bool = False


@dataclass(frozen=True, slots=True)
class StacksPlan:
    """The stacks' part of an install's plan.

    Without `has_work`, the lines only name what an install leaves as it is.

    is_settled: the stacks were compared, and an install would report none of them as failed.
    obstacles: the reasons why the lines may lack a restart.
    due: the stacks that a comparison has found to need a deploy.
    stacks, notes: the parts that make up the `lines`. commits: those of the deployed builds, by workload.
    samples: the warnings about the published passwords of new stacks. They are no part of `lines`, but end the plan.
    new: the names of the stacks that are known to get their first deploy.
    """

    lines: Sequence[str]
    has_work: bool
    is_settled: bool = True
    obstacles: tuple[str, ...] = ()
    due: frozenset[str] = frozenset()
    stacks: Sequence[PlannedStack] = ()
    notes: Sequence[str] = ()
    commits: Mapping[str, str] = field(default_factory=dict)
    samples: Sequence[str] = field(default_factory=list)
    new: frozenset[str] = frozenset()

    @property
    def blocked(self) -> list[str]:
        """The keys of the stacks that are blocked."""
        return [str(entry.stack.spec.key) for entry in self.stacks if entry.is_blocked]

    @property
    def cost(self) -> str:
        """The `cost_text` of the deploys: the losses that the command has accepted, and the services that go down."""
        planned = [entry.effects for entry in self.stacks if entry.effects and not entry.effects.is_blocked]
        lost = sorted({name for effects in planned for remark in effects.remarks for name in remark.accepted})
        down = [name for effects in planned for name in effects.stops]
        return cost_text(lost=f"data of {joined(lost)}" if lost else "", down=down)

    @property
    def refusals(self) -> dict[str, str]:
        """The stacks that are left out because their deploys would fail, with the reasons."""
        return {entry.stack.spec.name: entry.refusal for entry in self.stacks if entry.refusal}


@dataclass(frozen=True, slots=True)
class PendingPlan:
    """The fields of a `StacksPlan` that a comparison gives. `finish` asks the server for the slower rest."""

    has_work: bool
    due: frozenset[str]
    finish: Callable[[], StacksPlan]


def plan_stacks(
    client: Client | None, stacks: Sequence[FolderStack], options: StackOptions = NO_OPTIONS, *, is_new: bool = False
) -> StacksPlan:
    """Describe the work of `deliver_stacks`. No error of the server ends it, since the install may fix that first.

    With `is_new`, the install forms the Swarm or rebuilds the site, so all stacks are new.
    """
    if client is None:
        return _uncompared(stacks, options, "", is_new=is_new)
    return compare_stacks(client, stacks, options, is_new=is_new).finish()


def compare_stacks(
    client: Client, stacks: Sequence[FolderStack], options: StackOptions, *, is_new: bool = False
) -> PendingPlan:
    """Take the first step of `plan_stacks`: find the due stacks."""
    server = StackServer(client, stacks, options)
    try:
        found = Comparison(server)
    except CommandError as error:
        plan = _uncompared(stacks, options, str(error), is_new=is_new)
        return PendingPlan(plan.has_work, plan.due, lambda: plan)
    return PendingPlan(bool(found.due), frozenset(found.due), lambda: _plan_compared(server, found))


def _plan_compared(server: StackServer, found: Comparison) -> StacksPlan:
    """Ask the server for the plans of the stacks that are due, or that get new builds."""
    stacks = server.folder
    options = server.options
    compared = [stack for stack in stacks if stack.spec.name in found.verdicts]
    expected = {stack.spec.name: _expected_builds(stack, found, options) for stack in compared}
    renewed = {stack.spec.name: stack for stack in compared if expected[stack.spec.name]}
    ordered = {name: found.due[name] for name in _in_order(found.needs)} | renewed
    planned = [_planned(server, found, stack, expected[name]) for name, stack in ordered.items()]
    notes = [*found.abandoned(renewed), *found.notes(renewed)]
    if options.builds_again and options.pull is not Pull.ONLY:
        effects = {entry.stack.spec.name: entry.effects for entry in planned}
        specs = specs_of(stack.spec for stack in stacks)
        for stack in compared:
            notes += _possible_outages(stack, options.due_builds(stack), effects.get(stack.spec.name), specs)
    refused = {entry.stack.spec.name for entry in planned if entry.refusal}
    due = frozenset(found.due.keys() - refused)
    return StacksPlan(
        lines=_worded([*(line for entry in planned for line in _stack_lines(entry, options)), *notes], stacks, options),
        has_work=bool(due),
        is_settled=not (found.abandoned() or refused),
        obstacles=tuple(entry.obstacle for entry in planned if entry.obstacle),
        due=due,
        stacks=planned,
        notes=notes,
        commits=found.commits,
        samples=_sample_lines((stack for stack in stacks if stack.spec.name not in found.generations), options),
        new=frozenset() if options.adopt else due.difference(found.generations),
    )


def _possible_outages(
    stack: FolderStack, builds: Sequence[ServiceBuild], effects: DeployEffects | None, specs: Sequence[JsonObject]
) -> Iterator[str]:
    """Name the domains that one of these new builds would interrupt, unless the server's plan covers its service.

    `specs` are those of all services in the folder, whose proxy may hold the requests.
    """
    if stack.spec.contents.sandbox or (effects and effects.is_blocked):
        return
    covered = effects.started | effects.new_builds if effects else frozenset()
    uncovered = (name for name, build in by_workload(stack, builds).items() if build.record and name not in covered)
    built = {name.removeprefix(f"{stack.spec.name}_") for name in uncovered}
    for service in stack.spec.contents.services:
        blackout = (
            find_blackout(service, service.body, declared_replicas(service), specs) if service.name in built else None
        )
        if blackout and (note := outage_note(blackout)):
            yield f"stack/{stack.spec.name}: if the image changes, {note}"


def _expected_builds(stack: FolderStack, found: Comparison, options: StackOptions) -> list[ServiceBuild]:
    """The services that are planned with a new image, although only their builds will show whether they get one.

    A source that is not known to have changed keeps its recorded build in a due stack, and so the risks of that build.
    """
    if not options.builds_again or options.pull is Pull.ONLY:
        return []
    is_delivered = found.verdicts[stack.spec.name] is Verdict.DELIVERED
    builds = options.due_builds(stack)
    outdated = [build for build in builds if options.is_outdated(build)]
    return builds if is_delivered and not outdated else outdated


def _with_next_images(stack: FolderStack, builds: Sequence[ServiceBuild]) -> FolderStack:
    """The stack as it would be after these builds. It serves only for a plan.

    A service may also run another one's build, as the job of `release` does.
    """
    images = {build.image: build.next_image for build in builds}
    contents = stack.spec.contents
    named = ((service, str(value_at(service.body, "Labels", IMAGE_LABEL))) for service in contents.services)
    services = tuple(service.with_image(images[image]) if image in images else service for service, image in named)
    return replace(stack, spec=replace(stack.spec, contents=replace(contents, services=services)))


def _planned(
    server: StackServer, found: Comparison, stack: FolderStack, expected: Sequence[ServiceBuild]
) -> PlannedStack:
    """Ask the server for the plan of one stack, with new images for the `expected` builds."""
    name = stack.spec.name
    is_due = name in found.due
    action = _action(found, name, has_new_source=bool(expected))
    entry = PlannedStack(stack, action, is_ordinary=action in (_ACTIONS[Verdict.CHANGED], _IF_BUILT))
    if is_due and (refusal := found.first_refusal(name)):
        return _refused(entry, refusal)
    remarks = _folder_remarks(stack, found.specs, may_be_new=name not in found.generations) if is_due else []
    if not server.options.verbose and found.verdicts[name] is Verdict.UNCONFIRMED:
        remarks = _without_notes(remarks)  # the last deploy had the same files
    request = found.due | {name: _with_next_images(stack, expected)}
    try:
        plan = server.plan(name, [request[other] for other in sorted(found.needs[name] if is_due else [name])])
    except CommandError as error:
        entry = replace(entry, obstacle=f"stack/{name}: {plain(str(error))}")
        is_first_step = found.due.keys() == {name} and server.options.deploys_first
        is_certain = is_due and is_certain_refusal(error, stack, is_first_step=is_first_step)
        if not (is_certain or isinstance(error, RefusedImageError)):
            return replace(entry, details=[*_obstacles(error), *_lines(remarks)])
        return _refused(entry, str(error))
    if plan.is_blocked:
        action = _BLOCKED if is_due else "blocked if an image changes"
        if is_due and server.options.due_builds(stack):
            action += " unless a new build removes the cause"
        is_certain = is_due or any(map(server.options.is_outdated, expected))
        entry = replace(entry, action=action, is_ordinary=False, is_blocked=is_certain)
        if is_due and (server.options.no_build or not stack.stack.builds):
            entry = replace(entry, refusal=_block_text(stack, plan))
        plan = replace(plan, remarks=_without_notes(plan.remarks))
        remarks = _without_notes(remarks)
    if not plan.sets_ports:
        left_out_ports = as_notes(map(str, stack.stack.notes))
        remarks = [remark for remark in remarks if remark not in left_out_ports]
    untold = (line for line in _lines(remarks) if line not in plan.lines(verbose=True))
    return replace(entry, effects=plan, details=[*_limits(stack, plan, server.options), *untold])


def _refused(entry: PlannedStack, reason: str) -> PlannedStack:
    details = [INDENT + remark_line(Remark(line, Severity.BLOCKED)) for line in reason.splitlines()]
    return replace(entry, action=_BLOCKED, is_ordinary=False, details=details, is_blocked=True, refusal=reason)


def _block_text(stack: FolderStack, plan: DeployEffects) -> str:
    """The words in which the server would refuse the deploy of a blocked plan."""
    blocks = (remark for remark in plan.remarks if remark.severity is Severity.BLOCKED)
    return "\n".join(plain(f"{stack.file}: the deploy is blocked, because {block.full_text}") for block in blocks)


def _action(found: Comparison, name: str, *, has_new_source: bool) -> str:
    """Say why a stack is deployed, and what that overrides. A new source is no second try of the last release."""
    verdict = found.verdicts[name]
    if name not in found.due:
        return _IF_BUILT + found.replaced_by_new(name)
    if has_new_source and verdict in (Verdict.UNCONFIRMED, Verdict.NAMED):
        return _ACTIONS[Verdict.CHANGED] + found.replaced_by_new(name)
    return _ACTIONS[verdict] + found.overridden(name)


def _stack_lines(entry: PlannedStack, options: StackOptions) -> Iterator[str]:
    """An install's lines for one stack. They precede the builds, so a note names the restarts that those may add."""
    effects = entry.effects
    services = f" ({service_names(entry.stack)})" if effects and effects.is_new else ""
    yield f"stack/{entry.stack.spec.name}: {entry.action}{services}"
    if effects:
        yield from effects.lines(verbose=options.verbose)
        builds = {} if effects.is_blocked else by_workload(entry.stack, options.due_builds(entry.stack))
        if names := [name for name in builds if name not in effects.started | effects.new_builds]:
            yield from _lines([Remark(f"a build that differs also replaces {', '.join(names)}")])
    yield from entry.details


def _worded(lines: Iterable[str], folder: Sequence[FolderStack], options: StackOptions) -> list[str]:
    return [*lines] if options.verbose else with_brief_remarks(lines, folder)


def with_brief_remarks(lines: Iterable[str], folder: Sequence[FolderStack]) -> list[str]:
    """The lines, with the brief form of each remark that has one."""
    pairs = brief_remarks(folder).items()
    briefs = {INDENT + remark_line(full): INDENT + remark_line(brief) for full, brief in pairs}
    return [briefs.get(line, line) for line in lines]


def _uncompared(stacks: Sequence[FolderStack], options: StackOptions, cause: str, *, is_new: bool) -> StacksPlan:
    """The plan when the server's stacks cannot be read. `cause` is empty if there is no server to ask."""
    stacks = [stack for stack in stacks if stack.spec.name not in options.skipped]
    by_name = {stack.spec.name: stack for stack in stacks}
    lines = []
    for name in () if options.pull is Pull.ONLY else _in_order(needs_of([stack.spec for stack in stacks])):
        action = "deploy" if is_new else "deploy, if it is new or changed"
        stack = by_name[name]
        remarks = _folder_remarks(stack, [other.spec for other in stacks], may_be_new=not options.is_rebuild)
        remarks += _undefined(stack, stacks) if is_new else ()
        remarks += as_notes(path_notes(stack.spec.contents, StackContents()))
        if is_new and not options.is_rebuild:  # a rebuilt site's schedules are paused
            remarks += first_install_remarks(stack, stacks)
        lines += [f"stack/{name}: {action} ({service_names(stack)})", *_lines(dict.fromkeys(remarks))]
    if cause:
        lines.append(f"The stacks could not be compared with the server's: {plain(cause)}")
    if stacks and not is_new:
        lines.append(f"No server can show the changes now. {_NO_SECOND_QUESTION}")
    if stacks and options.pull is not Pull.NO:
        lines.append("Each service whose tag has moved gets the new image, and restarts.")
    if stacks and options.adopt:
        lines.append("Running services of these stacks are adopted. Those that differ from the files restart.")
    obstacles = (plain(cause) or "No server responds.",) if stacks and not is_new else ()
    samples = _sample_lines(stacks, options)
    new = frozenset(by_name if is_new and not (options.is_rebuild or options.adopt) else ())
    lines = _worded(lines, stacks, options)
    return StacksPlan(lines, bool(stacks), is_settled=False, obstacles=obstacles, notes=lines, samples=samples, new=new)


def _sample_lines(stacks: Iterable[FolderStack], options: StackOptions) -> list[str]:
    """The warnings about the published passwords of stacks that may be new."""
    if options.is_rebuild or options.pull is Pull.ONLY:
        return []
    deployed = (stack.stack for stack in stacks if stack.spec.name not in options.skipped)
    return [remark_line(Remark.warning(str(warning))) for stack in deployed for warning in stack.sample_warnings]


def _undefined(stack: FolderStack, stacks: Sequence[FolderStack]) -> list[Remark]:
    """Warn of the external objects that a new Swarm lacks."""
    defined = {ref for other in stacks for ref in declared(other.spec.contents)}
    builtin = {("network", name) for name in BUILTIN_NETWORKS}
    return [
        Remark.warning(
            f"define {name} in a stack, or create it on a manager and run `skep deploy`: "
            f"no stack defines the external {kind} {name}, so this deploy fails unless the Swarm has it"
        )
        for kind, name in sorted(external(stack.spec.contents) - defined - builtin)
    ]


def service_names(stack: FolderStack) -> str:
    """The names of the stack's services, as a list in words."""
    return ", ".join(service.name for service in stack.spec.contents.services) or "no services"


def _in_order(needs: Mapping[str, set[str]]) -> list[str]:
    return [name for wave in waves(needs) for request in wave for name in request]


def _limits(stack: FolderStack, plan: DeployEffects, options: StackOptions) -> list[str]:
    """The lines on the limits of the server's plan for one stack."""
    builds = options.due_builds(stack)
    failed = (build.name for build in builds if f"{build.stack}_{build.service}" in plan.failed_before)
    notes = as_notes(f"{name} is built first, so the failed build returns only if it is unchanged" for name in failed)
    return _lines(notes)


def _obstacles(error: CommandError) -> list[str]:
    """The lines for a plan that the server has refused."""
    heading = "The deploy would fail now. skep tries it after its other work, without asking again:"
    return [INDENT + heading, *(INDENT * 2 + plain(line) for line in str(error).splitlines())]


def _folder_remarks(stack: FolderStack, specs: Sequence[StackSpec], *, may_be_new: bool) -> list[Remark]:
    """The remarks about a stack that need no server. `specs` are the stacks that are deployed with it."""
    read = stack.stack
    others = (warning for warning in read.warnings if warning not in read.sample_warnings)
    warnings = (warning for warning in others if may_be_new or not read.is_for_first_deploy(warning))
    return [
        *(Remark(str(warning), read.severity(warning)) for warning in warnings),
        *warnings_among(stack.spec, specs),
        *lan_notes(stack.spec.contents.services),
        *port_remarks(stack.spec),
    ]


def _without_notes(remarks: Iterable[Remark]) -> list[Remark]:
    """The warnings and blocks. In a blocked stack, notes would describe a deploy that does not happen."""
    return [remark for remark in remarks if remark.severity is not Severity.NOTE]


def _lines(remarks: Iterable[Remark]) -> list[str]:
    return [INDENT + remark_line(remark) for remark in remarks]

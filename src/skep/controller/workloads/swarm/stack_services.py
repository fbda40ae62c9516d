"""Runs the services of stacks on a Swarm, so that skep and `docker stack deploy` can take over from each other.

Unlike other workloads, they get no canary and no defaults, and Swarm follows the file's `update_config`. Only their
stack undoes a failed release.
"""

import random
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import takewhile

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.state import stack_jobs
from skep.controller.state.image_digests import (
    FindAlias,
    answer_of,
    is_awaited,
    is_due,
    pinned,
    unresolved,
    was_provided,
)
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import current_deploy, stack_of
from skep.controller.workloads.swarm import completions, release_commands, shelved_jobs
from skep.controller.workloads.swarm import status as service_status
from skep.controller.workloads.swarm import undo as service_undo
from skep.controller.workloads.swarm.actuator import ServiceActuator, Timers, drained_nodes, revives, service_named
from skep.controller.workloads.swarm.backend import MarkOfLogin, Prepared, look_up_names, released_fields
from skep.controller.workloads.swarm.failing_checks import FailingCheck, FailingChecks, longest_starting
from skep.controller.workloads.swarm.group_images import GroupImages
from skep.controller.workloads.swarm.release_commands import ReleaseCommands
from skep.controller.workloads.swarm.stack_removals import UNDECIDED, StackRemovals
from skep.controller.workloads.swarm.status import TaskCounts
from skep.controller.workloads.swarm.workload import SLOT, ServiceWorkload
from skep.model.builds.builds import is_build
from skep.model.docker.engine import PinnedImage, Service, Task, is_job
from skep.model.docker.images import is_of_tag, repository, same_image
from skep.model.errors import NotReadyError
from skep.model.json import JsonObject, object_at
from skep.model.plan import ActionKind, NoteKind, Reason
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.stack import START_PERIOD_S
from skep.model.state import EVERYTHING, Desired, Entry, Health, Member, Observed, Phase, Record
from skep.model.swarm.service_drain import UNDONE_LABEL, halts_on_failure, is_updating, with_nodes_excluded
from skep.model.swarm.service_stop import is_stopped
from skep.model.swarm.service_update import CLIENT_LOGIN_LABEL, LOGIN_LABEL, Login
from skep.model.swarm.spec_time import spec_ms_of, time_label
from skep.planner.explain.messages import DEPLOYED_ELSEWHERE
from skep.planner.members import PROVEN_S
from skep.planner.pulls import slow_pull
from skep.planner.render import left_fields, overrides, service_spec, stack_service
from skep.planner.render.service_spec import (
    CONTROLLER_LABEL,
    FINGERPRINT_LABEL,
    FORMAT,
    INTERRUPTED,
    MISCOUNTED,
    MONITOR_S,
    MOVED,
    NEVER_RAN,
    RENEWED,
    SHELVED,
    UID_LABEL,
    WORKLOAD_LABEL,
    image_of,
)
from skep.planner.render.stack_service import Difference, origin_of
from skep.planner.stacks import brokers
from skep.planner.stacks.release_commands import has_text_command
from skep.planner.unsaved.fills import has_moved_database
from skep.ports import Advance, Clock, Engine, Secrets
from skep.store.documents import SpecDocument

# --- Images and logins


class ClientLogins:
    """The registry logins of each stack's last deploy with --with-registry-auth. They are kept in memory only."""

    def __init__(self) -> None:
        self._logins: dict[str, Mapping[str, str]] = {}

    def remember(self, stack: str, logins: Mapping[str, str]) -> None:
        """Replace a stack's logins: values of X-Registry-Auth, by image."""
        self._logins[stack] = logins

    def for_image(self, image: str) -> str | None:
        """A login of any stack for the repository of this image."""
        known = (one for logins in self._logins.values() for one in logins.items())
        return next((login for name, login in known if login and repository(name) == repository(image)), None)

    def of(self, spec: WorkloadSpec) -> str | None:
        """Return the login that the stack's last deploy sent for this service's image, if any."""
        origin = origin_of(spec)
        image = image_of(origin.body)
        return None if is_build(image) else self._logins.get(origin.stack, {}).get(image)


RECENT_IMAGE_S = 300.0
"""How long a plan may reuse the result of an earlier plan's lookup."""


class RecentImages:
    """The images that recent plans chose. Registries limit requests, and an editor asks for a plan after every edit."""

    def __init__(self, clock: Clock, group_images: GroupImages) -> None:
        self._clock = clock
        self._group_images = group_images
        self._chosen: dict[object, tuple[float, PinnedImage]] = {}

    async def choose(
        self,
        cluster: str,
        manager: Engine,
        spec: WorkloadSpec,
        live: Service | None,
        *,
        resolve: bool,
        login: str | None,
        reuse: bool,
    ) -> PinnedImage:
        """Like `choose_image`. With `reuse`, repeats a recent choice if the service has not changed since."""
        now_s = self._clock.monotonic_s()
        origin = origin_of(spec)
        service = (live.id, live.version) if live else cluster
        key = (service, hash(login), image_of(origin.body), origin.resolve_image, resolve)
        for old in [*takewhile(lambda one: now_s - self._chosen[one][0] >= RECENT_IMAGE_S, self._chosen)]:
            del self._chosen[old]
        if not reuse or key not in self._chosen:
            find_alias = partial(self._group_images.alias_on, cluster, spec, manager)
            image = await choose_image(manager, spec, live, find_alias, resolve=resolve, login=login)
            self._chosen.pop(key, None)  # the oldest stay first
            self._chosen[key] = (self._clock.monotonic_s(), image)
        return self._chosen[key][1]

    async def is_copied(self, cluster: str, spec: WorkloadSpec) -> bool:
        """Whether a group of the cluster gets the image from this host."""
        return await self._group_images.is_listed(cluster, spec.image)


async def choose_image(
    manager: Engine,
    spec: WorkloadSpec,
    live: Service | None,
    find_alias: FindAlias,
    *,
    resolve: bool,
    login: str | None = None,
) -> PinnedImage:
    """The image to deploy. The running one stays, unless the file names another one or `resolve` is set.

    If the registry does not respond, a running digest of the tag stays too. No registry is asked about an image that
    this host has copied to all nodes, unless one has provided it before.
    """
    origin = origin_of(spec)
    tag = image_of(origin.body)
    running = stack_service.running_image(live.spec, origin.body) if live else None
    if running and not resolve:
        return running
    stays = running if running and is_of_tag(running.reference, tag) else None
    if is_build(tag) or (not resolve and origin.resolve_image == "never"):
        return PinnedImage(tag)
    runs_digest = stays is not None and "@" in stays.reference
    if not runs_digest and (alias := await find_alias()):
        return stays or PinnedImage(alias)
    before = image_of(live.spec) if live else ""
    told = await answer_of(manager.pin_image(tag, login, insist=was_provided(before, tag)))
    if isinstance(told, PinnedImage):
        if stays and same_image(stays.reference, told.reference):
            return replace(told, reference=stays.reference)
        return told
    held = await manager.image(tag)
    copies = [held] if held and not runs_digest else []  # no local build replaces a digest
    return replace(stays or PinnedImage(tag), unresolved=unresolved(tag, told, before, copies))


# --- Desired state

ORPHAN_REMOVED = "the service was removed outside skep, and is in no stack file"


@dataclass(frozen=True, slots=True)
class ServiceDeploy:
    """The inputs of one reconcile, in addition to `ServiceWorkload`.

    spec: the desired service spec, with names instead of IDs.
    networks: IDs by name.
    claimed: the service belongs to this workload even without skep's labels.
    delivered, settled: this generation has reached the service, and has been fully rolled out.
    yielded: another tool has deployed the service since then.
    orphaned: the service has left the stack file, so it is not created again.
    was_seen: the service existed a moment ago. If it is missing now, the next reconcile decides about it.
    goes_back: the stack returns the service to an earlier spec.
    limits_start: skep fails the deploy for a health check, instead of leaving that to Docker's retries.
    needs_check: its image's health check stays, even if it looks like a job.
    has_failed: this generation has failed the stack's deploy, or has exited with an error after it.
    is_shelved: it is an unfinished job of a release that was rolled back. See `shelved_jobs.py`.
    """

    spec: JsonObject = field(repr=False)
    networks: Mapping[str, str]
    api_version: str
    claimed: bool
    delivered: bool
    settled: bool
    yielded: bool
    orphaned: bool
    client_login: str | None = field(repr=False)
    client_login_hash: str
    was_seen: bool = False
    goes_back: bool = False
    limits_start: bool = False
    needs_check: bool = False
    has_failed: bool = False
    is_shelved: bool = False


@dataclass(frozen=True, slots=True)
class StackServices:
    """The part of the Swarm backend that is specific to stacks."""

    clusters: ClusterRegistry
    secrets: Secrets
    clock: Clock
    rng: random.Random
    mark_of_login: MarkOfLogin
    client_logins: ClientLogins
    catalog: SpecCatalog
    timers: Timers
    """Shared with the backend, which drops those of a deleted service."""
    failing_checks: FailingChecks
    commands: ReleaseCommands

    async def prepare(
        self, document: SpecDocument, record: Record, workload: ServiceWorkload, desired: Desired
    ) -> Prepared:
        """Implements `backend.Prepare` for a stack's service: pin its image, render it, and notice outside removals."""
        spec = workload.spec
        engine = workload.engine
        record = await self._pin(document, _with_ownership(record), workload)
        record = replace(record, completed_in=record.observed_generation) if record.ledger.completed else record
        image = PinnedImage(pinned(record, spec.image), record.platforms)
        service = stack_service.desired_spec(spec, image)
        names, missing = await look_up_names(engine, *stack_service.references(service))
        fingerprint = service_spec.fingerprint(service, self.secrets.keyed_hash)
        client_login = self.client_logins.of(spec)
        stack = await self.catalog.get(Key(Kind.STACK, origin_of(spec).stack))
        api_version = await engine.api_version() if engine and stack_service.needs_newer_api(service) else ""
        deploy = ServiceDeploy(
            spec=service,
            networks=names.networks,
            api_version=api_version,
            claimed=record.claimed,
            delivered=workload.has_sent(fingerprint),
            settled=record.settled == document.generation,
            yielded=record.yielded == document.generation,
            orphaned=record.claimed and stack is not None and not _declares(stack, spec),
            client_login=client_login,
            client_login_hash=self._hash(client_login),
            goes_back=_goes_back(document),
            limits_start=_limits_start(spec, stack),
            needs_check=_needs_check(spec, stack),
            has_failed=current_deploy(document).failed,
        )
        hold = "another tool has deployed the stack" if deploy.yielded else ""
        if stack and not (deploy.yielded or deploy.orphaned or document.removed):
            removals = StackRemovals(self.catalog, self.clusters, self.clock, self.timers)
            is_expected = deploy.delivered or deploy.settled
            record, hold = await removals.check(stack, workload, record, is_expected=is_expected)
            deploy = replace(deploy, was_seen=is_expected and bool(record.seen_on) and not hold)
        if stack and document.owner and await _was_removed(workload, deploy, record, lacks_objects=bool(missing)):
            # A deploy that has not reached a declared service yet must not inherit the notice.
            record = replace(record, removed_in=stack.generation if deploy.orphaned else document.owner.generation)
            hold = ORPHAN_REMOVED if deploy.orphaned else hold
        elif deploy.orphaned:
            record = replace(record, removed_in=0)
        workload = _with_role(workload, document, stack)
        workload = replace(
            workload.as_server() if _is_server(workload, stack) else workload,
            rendered={} if missing else {FORMAT: stack_service.with_ids(service, names)},
            login=self._hash(await self.mark_of_login(image.reference)),
            released=released_fields(document, record, spec),
        )
        deploy = replace(deploy, is_shelved=_is_shelved(workload, deploy, document, stack))
        desired = replace(_for_stack(desired, spec), fingerprint=fingerprint, hold=hold, needed=_is_needed(spec, stack))
        desired = _for_job(desired, workload, deploy, stack)
        actuator = StackServiceActuator(
            workload, deploy, self.clusters, self.clock, self.rng, self.timers, self.failing_checks, self.commands
        )
        return Prepared(record, desired, actuator, missing)

    def _hash(self, login: str | None) -> str:
        return self.secrets.keyed_hash(login) if login else ""

    async def _pin(self, document: SpecDocument, record: Record, workload: ServiceWorkload) -> Record:
        """Pin the image once for each deploy. An adoption keeps the running image, even if its tag has moved."""
        spec = workload.spec
        engine = workload.engine
        if engine is None or document.removed:
            return record
        if document.owner and document.owner.image and not is_due(document, record, spec.image):
            return record  # a rollback of the stack has pinned it
        takes_over = workload.is_asked_anew and (not record.claimed or record.yielded == record.observed_generation)
        if not is_due(document, record, spec.image) and (_goes_back(document) or not takes_over):
            return record
        live = await service_named(engine, spec.name)
        if workload.awaits_image and not (live and stack_service.running_image(live.spec, origin_of(spec).body)):
            return record
        resolve = record.claimed and is_awaited(document, record)
        login = self.client_logins.of(spec)
        image = await choose_image(engine, spec, live, workload.image_alias, resolve=resolve, login=login)
        record = replace(record, image_spec=spec.image, resolved=document.resolve, unresolved=image.unresolved)
        return replace(record, image=image.reference, platforms=image.platforms)


def _goes_back(document: SpecDocument) -> bool:
    """Whether the stack has returned the workload to an earlier spec, together with its image."""
    return document.owner is not None and document.owner.image is not None


def _limits_start(spec: WorkloadSpec, stack: SpecDocument | None) -> bool:
    """Whether the stack's deploy is unfinished, and skep has supplied the service's `start_period`."""
    if stack is None or stack.fault or current_deploy(stack).succeeded or spec.health_check is None:
        return False
    options = origin_of(spec).options
    has_defaults = options.compose and stack_of(stack.spec).contents.defaults.adapts_containers
    return has_defaults and spec.health_check.start_period_s == START_PERIOD_S and not options.own_start_period


def _needs_check(spec: WorkloadSpec, stack: SpecDocument | None) -> bool:
    """Whether a service that is never restarted is a server after all, since others only wait for its health."""
    if stack is None or stack.fault or spec.restart.policy != "none":
        return False
    origin = origin_of(spec)
    needs = (need for service in stack_of(stack.spec).contents.services for need in service.depends_on)
    conditions = {need.condition for need in needs if need.service == origin.service}
    return "healthy" in conditions and "completed" not in conditions


def _with_role(workload: ServiceWorkload, document: SpecDocument, stack: SpecDocument | None) -> ServiceWorkload:
    """Say whether the service is a job, whether another one waits for it, and whether its deploy is over."""
    origin = origin_of(workload.spec)
    is_job = stack_jobs.is_job(origin.service, origin, stack.history if stack else ())
    return replace(
        workload,
        is_awaited=stack is not None and not stack.fault and origin.service in stack_of(stack.spec).contents.awaited,
        is_job=is_job,
        is_spent=is_job and not (stack and stack_jobs.is_deploying(stack, document)),
    )


def _is_needed(spec: WorkloadSpec, stack: SpecDocument | None) -> bool:
    """Whether the service has a domain, or another one depends on it."""
    origin = origin_of(spec)
    services = stack_of(stack.spec).contents.services if stack and not stack.fault else ()
    needs = (need for service in services for need in service.depends_on)
    return bool(origin.options.domains) or any(need.service == origin.service for need in needs)


def _is_shelved(
    workload: ServiceWorkload, deploy: ServiceDeploy, document: SpecDocument, stack: SpecDocument | None
) -> bool:
    """Whether a rollback has left a job that Swarm may still start. Without a restart policy, it starts only once."""
    has_had_its_run = deploy.settled and workload.spec.restart.policy == "none"
    is_unfinished = workload.is_spent and not (workload.completed_of or has_had_its_run)
    return is_unfinished and stack is not None and stack_jobs.is_left_behind(stack, document)


def _for_job(desired: Desired, workload: ServiceWorkload, deploy: ServiceDeploy, stack: SpecDocument | None) -> Desired:
    """Watch a job whose exit matters, and hold a shelved one whose spec has not reached the Swarm."""
    is_awaited = workload.is_awaited and workload.spec.restart.may_complete and _is_deploying(stack)
    is_unsent = deploy.is_shelved and not (deploy.delivered or deploy.settled)
    return replace(
        desired, awaited=is_awaited or deploy.is_shelved, hold=desired.hold or (SHELVED if is_unsent else "")
    )


def _is_deploying(stack: SpecDocument | None) -> bool:
    """Whether the stack's deploy has neither succeeded nor failed."""
    if stack is None:
        return False
    deploy = current_deploy(stack)
    return not (deploy.succeeded or deploy.failed)


def _for_stack(desired: Desired, spec: WorkloadSpec) -> Desired:
    """Give the desired state the time limits of a stack's service. skep takes no action of its own on a failure."""
    if spec.restart.once:
        progress_s = 0.0
        lasting_s = 0.0
    else:
        progress_s = stack_service.progress_deadline_s(spec)
        lasting_s = MONITOR_S if spec.restart.may_complete else PROVEN_S
    limits = replace(desired.limits, progress_s=progress_s, failure_action="")
    return replace(desired, lasting_s=lasting_s, stack=origin_of(spec).stack, limits=limits)


def _declares(stack: SpecDocument, spec: WorkloadSpec) -> bool:
    """Whether the stack's file has the service. An unreadable stack is assumed to declare all its workloads."""
    name = origin_of(spec).service
    return bool(stack.fault) or any(one.name == name for one in stack_of(stack.spec).contents.services)


def _is_server(workload: ServiceWorkload, stack: SpecDocument | None) -> bool:
    """Whether exit code 0 is a failure of the service. It is none if another service awaits that exit.

    Without a file that tells whether the service is awaited, its completion stands. A rollback awaits no kept service.
    """
    if not completions.is_server(workload.spec):
        return False
    if stack is None or stack.fault or not _declares(stack, workload.spec):
        return not workload.completed_of
    origin = origin_of(workload.spec)
    if current_deploy(stack).may_keep(origin.service) and stack_jobs.is_kept(origin.service, origin, stack.history):
        return not workload.completed_of
    return not workload.is_awaited


async def _was_removed(
    workload: ServiceWorkload, deploy: ServiceDeploy, record: Record, *, lacks_objects: bool
) -> bool:
    """Whether another tool has removed the service. The ledger shows this, unless skep does not create it again."""
    is_expected = deploy.settled and not deploy.yielded
    if deploy.orphaned or (is_expected and lacks_objects):
        return workload.engine is not None and await service_named(workload.engine, workload.spec.name) is None
    return is_expected and any(entry.kind is ActionKind.CREATE for entry in record.ledger.entries)


def is_taken_over(document: SpecDocument, record: Record) -> bool:
    """Whether another tool has deployed the service. Any new generation of its workload reclaims it."""
    return _with_ownership(record).yielded == document.generation


def _with_ownership(record: Record) -> Record:
    """Keep two results of the last reconcile, which a new generation or an outage would erase."""
    reasons = {condition.reason for condition in record.conditions}
    return replace(
        record,
        claimed=record.claimed or bool(record.ledger.applied) or NoteKind.JOB_FAILED in reasons,
        yielded=record.observed_generation if DEPLOYED_ELSEWHERE in reasons else record.yielded,
    )


# --- Observing and acting


class StackServiceActuator(ServiceActuator):
    """Implements ports.Actuator for a service of a stack.

    Any update runs a job again. A job that matches its file is therefore never updated, not even to add labels.
    """

    def __init__(
        self,
        workload: ServiceWorkload,
        deploy: ServiceDeploy,
        clusters: ClusterRegistry,
        clock: Clock,
        rng: random.Random,
        timers: Timers,
        failing_checks: FailingChecks,
        commands: ReleaseCommands,
    ) -> None:
        super().__init__(workload, clusters, clock, rng, timers)
        self._deploy = deploy
        self._failing_checks = failing_checks
        self._commands = commands

    async def _find(self, engine: Engine, workload: ServiceWorkload) -> Service | None:
        if self._deploy.claimed:
            return await service_named(engine, workload.spec.name)
        return await super()._find(engine, workload)

    async def _observe(self, engine: Engine, desired: Desired) -> Observed:
        found = await self._find(engine, self.workload)
        if found is None and self._deploy.was_seen:
            return Observed(silent=frozenset({EVERYTHING}), why=UNDECIDED)
        if found is None:
            return Observed(deployed_elsewhere=self._notice("removed", ()) if self._deploy.yielded else "")
        found, tasks = await self._with_tasks(engine, found, desired)
        spec = stack_service.with_mode_of(self.workload.spec, found.spec)
        self.tasks = service_status.shown_tasks(spec, tasks)
        self.template = found.template
        nodes = await self._needed_nodes(engine, spec, found, tasks)
        counts = service_status.counted(
            spec, found, tasks, nodes, self._clock.wall_s(), is_server=self.workload.is_server
        )
        counts = service_status.left_down(counts) if self.workload.is_spent else counts
        changed = self._differences(found, desired.fingerprint)
        member = self._counted_member(found, counts, desired.fingerprint)
        if self._is_deployed_elsewhere(found, changed):
            return Observed((member,), deployed_elsewhere=self._notice("deployed", changed))
        if is_job(found.spec) and not changed:
            return Observed((member,))
        interrupted = not self.workload.is_job and service_status.is_interrupted(found, tasks, nodes)
        # A rollback to the desired spec has undone another tool's update, not this release.
        is_restored = found.update_state in ("rollback_started", "rollback_completed") and not changed
        is_restored = is_restored and not self._request(found, tasks)
        if found.update_state in service_status.UNDONE and not interrupted and not is_restored:
            detail = member.detail or found.update_message
            member = replace(member, health=Health.UNHEALTHY, rolled_back=True, detail=detail)
        if UNDONE_LABEL in found.labels:
            member = replace(member, health=Health.UNHEALTHY, rolled_back=True, detail=found.labels[UNDONE_LABEL])
        repairs = {
            INTERRUPTED: interrupted,
            MOVED: counts.stranded,
            MISCOUNTED: self._stays_miscounted(),
            RENEWED: self._wants_renewal(found, tasks, counts),
        }
        drift = (*_names(changed), *(repair for repair, is_needed in repairs.items() if is_needed))
        member = self._identified(replace(member, drift=drift), found)
        check = await self._failing_check(engine, found, tasks)
        member = await self._failing_checks.with_last_output(self.workload, engine, tasks, member)
        pull = slow_pull(tasks, self._clock.wall_s())
        return Observed((member,), failing_check=check.text, has_check_failed=check.is_final, slow_pull=pull)

    async def observe(self, desired: Desired) -> Observed:
        observed = await super().observe(desired)
        if not (self._live and observed.members) or observed.deployed_elsewhere or desired.stopped or desired.removed:
            return observed
        [member] = observed.members
        live, tasks = self._live
        if release_commands.has_failed(live):
            return replace(observed, members=(release_commands.as_failed(member, live),))
        if member.fingerprint == desired.fingerprint != self.workload.completed_of:
            member = await self._commands.judged(self.workload, member, live, tasks)
        if self._deploy.is_shelved and NEVER_RAN not in member.drift:
            return replace(observed, members=(shelved_jobs.member_of(member, live, tasks),))
        notice = brokers.unnamed_notice(self.workload.spec, live, tasks)
        return replace(observed, members=(member,), drifted=notice or observed.drifted)

    def _stays_down(self, live: Service) -> bool:
        """Whether it is a job that only a deploy or a retry starts, so that its bar is no user's stop."""
        return self._deploy.is_shelved or release_commands.has_failed(live)

    def _request(self, live: Service, tasks: Sequence[Task]) -> str:
        return "" if self._stays_down(live) else super()._request(live, tasks)

    def _needs_stop(self, live: Service, tasks: Sequence[Task]) -> bool:
        return not (self._stays_down(live) and is_stopped(live.spec)) and super()._needs_stop(live, tasks)

    def _vanished(self, desired: Desired) -> Observed:
        observed = super()._vanished(desired)
        workload = self.workload
        deploy = self._deploy
        is_unfinished = deploy.delivered and (deploy.has_failed or not deploy.settled)
        if observed.members or deploy.orphaned or not (workload.is_spent and is_unfinished):
            return observed
        member = Member(workload.spec.name, SLOT, desired.fingerprint, source=workload.cluster)
        return completions.removed_unfinished(member, workload.spec.count or 1)

    async def _failing_check(self, engine: Engine, found: Service, tasks: Sequence[Task]) -> FailingCheck:
        """The check that holds up the service. Only this release's task is judged, and by the leader's own clock."""
        task = longest_starting(tasks)
        is_judged = self._deploy.limits_start and self._deploy.delivered
        judged = task.id if task and is_judged and task.template == found.template else ""
        return await self._failing_checks.describe(self.workload, engine, task, self._elapsed_s("check", judged))

    def _counted_member(self, found: Service, counts: TaskCounts, fingerprint: str) -> Member:
        """The service as an up-to-date member."""
        return Member(
            id=found.id,
            slot=SLOT,
            fingerprint=fingerprint,
            health=Health.HEALTHY if counts.is_through and not is_updating(found) else Health.UNHEALTHY,
            source=self.workload.cluster,
            created_s=found.created_s,
            spec_ms=spec_ms_of(found.labels),
            running=counts.running,
            wanted=counts.wanted,
            updated=counts.updated,
            completed=counts.completed,
            failed=counts.failed,
            detail=counts.trouble.text,
            trouble=counts.trouble.kind,
            cause=counts.trouble.cause,
            crash=counts.crash,
            exits=counts.exits,
            server_exit=counts.server_exit,
            stopping=counts.stopping,
            recovered=counts.trouble.is_over,
        )

    def _identified(self, member: Member, found: Service) -> Member:
        """Mark the member as outdated or foreign according to its labels, and hide errors of earlier releases."""
        workload = self.workload
        applied = found.labels.get(FINGERPRINT_LABEL, "") if found.labels.get(UID_LABEL) == workload.owner.uid else ""
        is_undone = UNDONE_LABEL in found.labels and not workload.is_asked_anew
        if applied != member.fingerprint and not (self._deploy.delivered or is_undone):
            member = replace(member, detail="", trouble=None)
        is_ours = workload.owner.owns(found) or self._deploy.delivered or (self._deploy.claimed and is_job(found.spec))
        return replace(member, fingerprint=applied, foreign=not is_ours)

    def _differences(self, found: Service, fingerprint: str) -> Sequence[Difference]:
        """Compare the service with the desired spec.

        Once a spec has been sent, fields that an engine may have dropped are not drift, even after its upgrade.
        """
        deploy = self._deploy
        was_sent = found.labels.get(FINGERPRINT_LABEL) == fingerprint
        api_version = stack_service.OLDEST_API if was_sent else deploy.api_version
        desired = left_fields.with_left(deploy.spec, found.spec, self.workload.left(found, fingerprint))
        return stack_service.differences(found.spec, desired, deploy.networks, api_version)

    def would_replace_tasks(self, found: Service, fingerprint: str) -> bool:
        return any(change.replaces_tasks for change in self._differences(self._own(found), fingerprint))

    def _is_deployed_elsewhere(self, found: Service, changed: Sequence[Difference]) -> bool:
        """Whether another tool has replaced this generation's spec.

        The labels are also missing if Swarm has rolled back the update that adopted the service.
        """
        deploy = self._deploy
        if not deploy.delivered:
            return False
        if is_job(found.spec):
            return bool(changed)
        is_undone = found.update_state.startswith("rollback") or UNDONE_LABEL in found.labels
        is_own_failure = is_undone and not (deploy.settled or deploy.yielded)
        return not self.workload.owner.owns(found) and not is_own_failure

    def _notice(self, verb: str, changed: Sequence[Difference]) -> str:
        stack = origin_of(self.workload.spec).stack
        fields = f" with changes to {', '.join(_names(changed))}" if changed else ""
        until = f"you deploy stack {stack} {'with --prune' if self._deploy.orphaned else 'again'}"
        return f"the service was {verb} outside skep{fields}; skep leaves it alone until {until}"

    def _login(self, found: Service | None) -> Login:
        """Return the login to send: the client's or this host's if it has changed, otherwise the one that Swarm has."""
        hashes = {LOGIN_LABEL: self.workload.login, CLIENT_LOGIN_LABEL: self._deploy.client_login_hash}
        marks = {label: value for label, value in hashes.items() if value}
        changed = [label for label, value in marks.items() if found is None or found.labels.get(label) != value]
        if CLIENT_LOGIN_LABEL in changed:
            return Login(self._deploy.client_login, marks)
        is_stored = found is not None and not changed
        return Login("" if is_stored else None, marks)

    def _may_remove(self, found: Service) -> bool:
        return self._deploy.claimed or super()._may_remove(found)

    def _labelled(self, fingerprint: str) -> JsonObject:
        """Return the rendered service with skep's labels."""
        workload, _ = self._ready()
        spec = workload.rendered[FORMAT]
        owner = workload.owner
        own = {CONTROLLER_LABEL: owner.controller, WORKLOAD_LABEL: workload.spec.name, UID_LABEL: owner.uid}
        own |= time_label(workload.spec_ms)
        return {**spec, "Labels": {**object_at(spec, "Labels"), **own, FINGERPRINT_LABEL: fingerprint}}

    async def create(self, desired: Desired, entry: Entry, advance: Advance) -> None:
        if self._deploy.orphaned:
            raise NotReadyError(ORPHAN_REMOVED)
        await self._create(await self._overridden(self._labelled(desired.fingerprint), ""), advance)

    async def _overridden(self, spec: JsonObject, hostname: str) -> JsonObject:
        """The spec that starts new tasks, with its overrides. `hostname` is that of a broker's data, if it has any."""
        workload, engine = self._ready()
        if has_moved_database(workload.spec.name, self.fills()):
            spec = overrides.with_pause(spec)
        if brokers.needs_hostname(workload.spec):
            return overrides.with_hostname(spec, hostname or brokers.NEW_HOSTNAME)
        if not workload.is_job:
            return spec
        if has_text_command(workload.spec):
            spec = overrides.with_first_line(spec)
        if overrides.inherits_check(spec) and not self._deploy.needs_check:
            image = await engine.image(image_of(spec))  # the manager may lack it
            spec = overrides.without_check(spec) if image is None or image.has_health_check else spec
        return overrides.with_pause(spec)

    async def adopt(self, desired: Desired, member: Member, advance: Advance) -> None:
        await self._apply(desired.fingerprint, advance)

    async def _update(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        _, engine = self._ready()
        if NEVER_RAN in member.drift:
            await advance(Phase.BEGUN)
            await self._on_newest(engine, partial(release_commands.fail, engine, member.detail))
            return
        if SHELVED in member.drift:
            await advance(Phase.BEGUN)
            await self._on_newest(engine, partial(shelved_jobs.bar, engine))
            return
        is_retry = MOVED in member.drift or (bool(member.failed) and entry.reason is Reason.OUTDATED)
        await self._apply(desired.fingerprint, advance, is_retry or revives(desired, member), entry.reason)

    async def _apply_to(
        self, found: Service, fingerprint: str, advance: Advance, is_retry: bool, reason: Reason
    ) -> None:
        workload, engine = self._ready()
        live = self._own(found)
        changed = self._differences(live, fingerprint)
        is_asked_to_run = is_retry or is_stopped(found.spec) or workload.awaits_rerun(found)
        is_done = is_job(live.spec) and not (changed or is_asked_to_run)
        if self._is_deployed_elsewhere(live, changed) or is_done:
            return
        tasks = await engine.tasks({"service": [found.id]})
        replaces = is_job(live.spec) or any(one.replaces_tasks for one in changed)
        is_stuck = found.update_state == "paused" and service_undo.is_mixed(found, tasks)
        force = (is_retry or is_stuck or bool(self._request(found, tasks))) and not replaces
        force |= is_retry and workload.is_server  # after a change of ports, its exited task would still look current
        desired = left_fields.with_left(self._labelled(fingerprint), live.spec, workload.left(live, fingerprint))
        spec = workload.with_restart(stack_service.update_spec(live.spec, desired, changed, force=force))
        if force or any(one.replaces_tasks for one in changed):
            spec = await self._overridden(spec, brokers.hostname_of_data(found, tasks))
        else:
            spec = overrides.with_marks_of(live.spec, spec)
            is_take_over = not (changed or workload.owner.owns(found))
            spec = overrides.with_pause(spec) if workload.is_job and not is_take_over else spec
        if replaces and self._deploy.goes_back and not (is_job(live.spec) or is_retry or self._request(found, tasks)):
            spec = await self._with_running_template(found, tasks, spec)
        await advance(Phase.BEGUN)
        spec = await self._pinned(found, spec, replaces=replaces or force)
        spec = with_nodes_excluded(spec, await drained_nodes(engine, found), halt=halts_on_failure(found.spec))
        await self._send(found, tasks, spec, advance, reason)

    async def _with_running_template(self, found: Service, tasks: Sequence[Task], spec: JsonObject) -> JsonObject:
        """The update with the exact template of the older tasks that still run, if that means the same.

        Swarm keeps a task only if its template is identical, also in its empty parts and its count of restarts.
        """
        _, engine = self._ready()
        running = {task.template for task in tasks if task.runs}
        if len(running) != 1 or found.template in running:
            return spec
        earlier = (await engine.earlier_specs(found.id)).get(running.pop())
        if earlier is None or image_of(earlier) != image_of(spec):
            return spec
        placement = object_at(spec, "TaskTemplate", "Placement")
        same: JsonObject = {**spec, "TaskTemplate": {**object_at(earlier, "TaskTemplate"), "Placement": placement}}
        deploy = self._deploy
        return spec if stack_service.differences(same, spec, deploy.networks, deploy.api_version) else same


def _names(changed: Sequence[Difference]) -> list[str]:
    return [one.name for one in stack_service.significant(changed)]

"""Swarm services: desired state, observe, act."""

import random
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.controller import service_status, service_undo
from skep.controller.backend import Resolved
from skep.controller.clusters import ClusterBook, Place, Topology, unplaced
from skep.controller.group_readiness import Surroundings, is_newer
from skep.controller.image_digests import fixed_on_swarm, is_awaited, is_due
from skep.controller.ownership import Keepers, Owner, taken_over
from skep.controller.revisions import as_begun, failure_action, is_automatic, never_again, standing_still
from skep.controller.service_status import Counted, kind_of
from skep.controller.service_undo import SERVED_LABEL
from skep.model.engine import Service, Task, hosts_for
from skep.model.errors import (
    BugError,
    ConflictError,
    MadeAnewError,
    NotFoundError,
    NotReadyError,
    RejectedError,
    UnavailableError,
)
from skep.model.json import Json, JsonObject
from skep.model.plan import NoteKind, Reason
from skep.model.service_drain import UNDONE_LABEL, leaving, nodes_left, returned
from skep.model.spec import Key, WorkloadSpec
from skep.model.state import EVERYTHING, Desired, Entry, Health, Life, Limits, Member, Observed, Phase, Record, Role
from skep.planner import service_adoption, service_spec
from skep.planner.container_spec import swarm_refusal
from skep.planner.members import lasting_s
from skep.planner.service_spec import (
    DOUBLED,
    FAILED,
    FINGERPRINT_LABEL,
    FIRST_FORMAT,
    FORMAT,
    INTERRUPTED,
    MOVED,
    NO_NAMES,
    RENEWED,
    UID_LABEL,
    Names,
)
from skep.ports import Actuator, Advance, Clock, Engine, Secrets
from skep.store.documents import SpecDocument, readable, spec_of

# --- Replicas that a Swarm runs twice, and does not notice: exactly as many as are asked for shall run.

DOUBLED_S = 10.0
"""A replica that is started first has two tasks for a moment, and a Swarm is told of the same not more often."""


class Doubles:
    """Since when a service runs a replica twice, kept while skep runs."""

    def __init__(self) -> None:
        self._since: dict[Key, tuple[int, float]] = {}

    def last(self, key: Key, service: Service, doubled: bool, now_s: float) -> bool:
        """Whether it does so, and has for long enough since the service was changed; `now_s` is monotonic."""
        if not doubled:
            self._since.pop(key, None)
            return False
        version, since_s = self._since.get(key, (-1, now_s))
        if version != service.version:
            version, since_s = self._since[key] = service.version, now_s
        return now_s - since_s >= DOUBLED_S

    def forget(self, key: Key) -> None:
        self._since.pop(key, None)


# --- Registry logins that a Swarm keeps with its services, and that have come or were renewed since.
#
# Its nodes pull with the login that the service was sent with, also months later. To send a newer one restarts no task
# whose template and placement are still those of the service.

LOGIN_LABEL = "skep.login"
"""On the service: a keyed hash of the login that was sent with it."""

MarkOfLogin = Callable[[str], Awaitable[str]]
"""Another text for an image once the credentials for its registry are others; empty where there are none."""


async def no_logins(image: str) -> str:
    """Of a host that has none."""
    return ""


def is_renewed(service: Service, tasks: Sequence[Task], login: str, *, asked: bool) -> bool:
    """Whether the service is to get a newer login: as soon as that restarts nothing, or where it is `asked` for, by
    people or by nodes that lack the image. Never while an update is under way."""
    is_known = not login or service.labels.get(LOGIN_LABEL) == login
    if is_known or service.update_state in ("updating", "rollback_started"):
        return False
    made = (service.template, service.placement)
    return asked or all((task.template, task.placement) == made for task in tasks if task.runs)


def with_login(spec: JsonObject, login: str) -> JsonObject:
    """What is sent, marked with the login that goes with it. Without one, the Swarm keeps that which it has."""
    labels = spec["Labels"]
    assert isinstance(labels, Mapping)
    return {**spec, "Labels": {**labels, LOGIN_LABEL: login}} if login else spec


# --- The level of workloads on Swarm mode: one real service each, kept as its spec says.

SLOT = "service"
"""The one slot of a workload on Swarm mode; its replicas are SwarmKit's to keep (architecture.md)."""

TRIES = 10
"""semantics.md N26: an out-of-date version is read again and retried this often, with jitter."""

FORMATS = range(FIRST_FORMAT, FORMAT + 1)

NODES_WAIT_S = 60.0
"""A revision waits so long for what its cluster is still getting. Machines, if it is the first: Swarm never moves a
running task to a node that comes later. Its image, if groups bring it: tasks that start before it is there fail, and
the Swarm pauses the update."""


@dataclass(frozen=True, slots=True)
class Workload:
    """What a turn works with. `engine` is None while the cluster can't be asked; `gone`: nor will it ever again.

    rendered: the service's spec in each format, empty while the cluster lacks something that it names. login: a hash of
    this host's login for the image's registry, empty where it has none. is_asked_anew: the newest generation has had no
    turn yet. is_cut_short: it is also the first to leave no StopGrace, for which FIRST_FORMAT has no word. platforms:
    what the image is made for, as far as that is known.
    """

    spec: WorkloadSpec
    cluster: str
    owner: Owner
    engine: Engine | None
    rendered: Mapping[int, JsonObject]
    adopt: bool
    gone: bool
    formed: bool
    login: str = ""
    is_asked_anew: bool = False
    is_cut_short: bool = False
    platforms: tuple[str, ...] = ()


STOPPING_POLL_S = 0.5
"""How often it is looked whether containers that are to stop have."""

MOVES_POLL_S = 2.0
"""How often it is looked whether what a service waits for is there: machines, or what its spec names."""


class SwarmWorkloads:
    """Implements control.levels.Level."""

    def __init__(
        self,
        topology: Topology,
        clusters: ClusterBook,
        secrets: Secrets,
        clock: Clock,
        rng: random.Random,
        controller: str,
        limits: Limits,
        surroundings: Surroundings,
        mark_of_login: MarkOfLogin = no_logins,
        keepers: Keepers | None = None,
    ) -> None:
        """`keepers` tells what another skep keeps."""
        self._surroundings, self._mark_of_login, self._keepers = surroundings, mark_of_login, keepers
        self._topology, self._clusters, self._secrets = topology, clusters, secrets
        self._clock, self._rng, self._controller, self._limits = clock, rng, controller, limits
        self._doubles = Doubles()

    async def resolve(
        self,
        document: SpecDocument,
        record: Record,
        world: Sequence[SpecDocument],
        cluster: str,
        *,
        static: bool = False,
    ) -> Resolved:
        """`static`: the cluster is one of the settings, and exists whether it answers or not."""
        asked, document = document, as_begun(document)
        spec = spec_of(document.spec)
        if not isinstance(spec, WorkloadSpec):
            raise BugError(f"{document.key} holds no workload")
        spec = never_again(spec) if is_automatic(document) else spec
        places = self._topology.places(world)
        engine, hold, formed = await self._reach(cluster)
        formed = formed or static
        names, missing = await self._names(spec, engine)
        keepers = None if document.removed else self._keepers
        owner = Owner(self._controller, document.uid, frozenset(document.lives), document.generation, keepers)
        is_taken = document.adopt and not record.settled
        if engine is not None and (is_taken or is_due(asked, record, spec.image)):
            record = await _inherited(asked, record, spec, owner, engine)
        record = await fixed_on_swarm(asked, record, spec.image, engine)
        image = record.image or spec.image
        formats = () if missing else FORMATS
        rendered = {f: service_spec.render(spec, image, self._controller, names, f) for f in formats}
        gone = engine is None and not static and self._is_gone(cluster, places)
        login = await self._login(image) if engine else ""
        is_new = document.generation > record.observed_generation
        workload = Workload(
            spec,
            cluster,
            owner,
            engine,
            rendered,
            document.adopt,
            gone,
            formed,
            login=login,
            is_asked_anew=is_new,
            is_cut_short=spec.stop_grace_s == 0 and _grace_before(document) != 0,
            platforms=record.platforms,
        )
        refusal = "" if document.removed else swarm_refusal(spec) or (missing if engine is not None else "")
        # Where its services are is known; until there are any, a cluster that is not there has to be made or named.
        is_known = document.removed or bool(record.made_in) or (engine is not None and bool(cluster))
        nowhere = "" if is_known else unplaced(cluster, self._topology.names(world))
        hold = refusal or nowhere or hold or missing
        if not hold and self._is_fresh(document):
            hold = await self._surroundings.image_to_come(cluster, spec.image, world)
            hold = hold or await self._nodes_to_come(document, record, engine, cluster, world)
        moves = "" if hold or not is_newer(document, record) else await self._surroundings.moves(cluster, world)
        desired = self._desired(document, spec, self._fingerprint(rendered, refusal), refusal, hold or moves)
        desired = standing_still(desired, asked, document, waits=is_awaited(asked, record))
        actuator = ServiceActuator(workload, self._clusters, self._clock, self._rng, self._doubles)
        poll_s = MOVES_POLL_S if moves or missing else None
        return Resolved(desired, record, actuator, cluster, poll_s, refusal=refusal or nowhere)

    def _desired(
        self, document: SpecDocument, spec: WorkloadSpec, fingerprint: str, refusal: str, hold: str
    ) -> Desired:
        return Desired(
            key=document.key,
            generation=document.generation,
            size=0 if document.removed else 1,
            slots=(SLOT,),
            fingerprint=fingerprint,
            in_place=True,
            once=spec.restart.once,
            lasting_s=0.0 if spec.restart.once else lasting_s(spec.updating.min_ready_s),
            removed=document.removed,
            hold="" if document.removed else hold,
            refused=bool(refusal),
            limits=self._limits_of(document, spec),
        )

    def _limits_of(self, document: SpecDocument, spec: WorkloadSpec) -> Limits:
        return replace(
            self._limits,
            # A job comes closer only as its tasks end, and takes as long as it takes.
            progress_s=0.0 if spec.restart.once else spec.updating.progress_deadline_s,
            failure_action=failure_action(document, spec),
            failure_ratio_max=spec.updating.failure_ratio_max,
        )

    def _fingerprint(self, rendered: Mapping[int, JsonObject], refusal: str) -> str:
        """What can't be done is in it, so that no service passes for what was asked for."""
        if not rendered:
            return ""
        asked = rendered[FIRST_FORMAT]
        return service_spec.fingerprint({**asked, "Refused": refusal} if refusal else asked, self._secrets.keyed_hash)

    async def _login(self, image: str) -> str:
        mark = await self._mark_of_login(image)
        return self._secrets.keyed_hash(mark) if mark else ""

    async def _reach(self, cluster: str) -> tuple[Engine | None, str, bool]:
        """A manager, or why there is none, and whether the cluster was ever formed."""
        try:
            state = await self._clusters.state(cluster)
        except NotReadyError as error:
            return None, str(error), False
        try:
            return await self._clusters.manager(state.name), "", True
        except NotReadyError as error:
            return None, str(error), bool(state.id)

    def _is_gone(self, cluster: str, places: Sequence[Place]) -> bool:
        """Whether the managers that form this cluster go, or went; when they were freed, it is left standing."""
        managers = [p for p in places if p.cluster == cluster and p.role is Role.MANAGER]
        return all(p.removed for p in managers) and (bool(managers) or cluster not in self._clusters.standing())

    def _is_fresh(self, document: SpecDocument) -> bool:
        """Whether the newest revision may still wait for what its cluster is getting."""
        accepted_s = document.history[0].when_s if document.history else 0.0
        return 0 <= self._clock.wall_s() - accepted_s < NODES_WAIT_S

    async def _nodes_to_come(
        self,
        document: SpecDocument,
        record: Record,
        engine: Engine | None,
        cluster: str,
        world: Sequence[SpecDocument],
    ) -> str:
        """Which machines a workload that was never created waits for; empty when it waits no longer."""
        is_new = document.generation == 1 and not record.ledger.applied
        if engine is None or not is_new:
            return ""
        expected = self._topology.machines(cluster, world)
        ready = sum(node.state == "ready" for node in await engine.nodes())
        return f"{ready} of {expected} nodes are ready" if ready < expected else ""

    async def _names(self, spec: WorkloadSpec, engine: Engine | None) -> tuple[Names, str]:
        """IDs for what the spec names, and what of it the cluster does not have."""
        if engine is None:
            return NO_NAMES, ("the cluster can't be asked" if spec.secrets or spec.configs or spec.networks else "")
        secrets = await _ids({r.source for r in spec.secrets}, engine.secret_ids)
        configs = await _ids({r.source for r in spec.configs}, engine.config_ids)
        named = await _ids(set(spec.networks), engine.network_ids)
        networks = {**{id: id for id in named.values()}, **named}
        wanted = [
            *(("secret", r.source, secrets) for r in spec.secrets),
            *(("config", r.source, configs) for r in spec.configs),
            *(("network", n, networks) for n in spec.networks),
        ]
        missing = [f"{kind} {name}" for kind, name, ids in wanted if name not in ids]
        text = f"the cluster has no {', no '.join(missing)}; create it there, or name another" if missing else ""
        return Names(secrets, configs, networks), text

    async def forgotten(self, document: SpecDocument, world: Sequence[SpecDocument]) -> None:
        """A workload keeps nothing beside its record but in memory."""
        self._doubles.forget(document.key)


class ServiceActuator:
    """Implements ports.Actuator for one workload spec. `tasks` are those of the last observation, for people."""

    def __init__(
        self,
        workload: Workload,
        clusters: ClusterBook,
        clock: Clock,
        rng: random.Random,
        doubles: Doubles | None = None,
    ) -> None:
        """`doubles`: what was seen of it before."""
        self._doubles = doubles or Doubles()
        self.workload = self._workload = workload
        self._clusters = clusters
        self._clock, self._rng = clock, rng
        self.tasks: tuple[Task, ...] = ()

    async def observe(self, desired: Desired) -> Observed:
        workload = self._workload
        if workload.gone or (workload.engine is None and not workload.formed):
            return Observed()
        if workload.engine is None:
            return Observed(silent=frozenset({EVERYTHING}))
        try:
            return await self._seen(workload.engine, desired)
        except (UnavailableError, NotFoundError):
            self._clusters.doubt(workload.cluster)
        try:
            # The manager that was asked may be cut off from the others, which have another leader by now.
            engine = await self._clusters.manager(workload.cluster)
            self.workload = self._workload = replace(workload, engine=engine)
            return await self._seen(engine, desired)
        except (UnavailableError, NotFoundError, NotReadyError) as error:
            self._clusters.doubt(workload.cluster)
            return Observed(silent=frozenset({EVERYTHING}), why=str(error))

    async def _seen(self, engine: Engine, desired: Desired) -> Observed:
        workload = self._workload
        found = await self._find(engine, workload)
        if found is not None:
            found = replace(found, spec=returned(found.spec, await _drained(engine, found)))
        tasks = await engine.tasks({"service": [found.id]}) if found else ()
        asks_for_nodes = found is not None and service_status.asks_for_nodes(workload.spec, found, tasks)
        nodes = await engine.nodes() if asks_for_nodes else ()
        interrupted = found is not None and service_status.is_interrupted(found, tasks, nodes)
        is_left = found is not None and not interrupted and await self._is_left(engine, found, tasks)
        self.tasks = tuple(tasks)
        if found is None:
            return Observed()
        counted = service_status.counted(workload.spec, found, tasks, nodes, self._clock.wall_s())
        is_wanted_now = workload.is_asked_anew or counted.trouble.kind is NoteKind.IMAGE_PULL_FAILED
        renewed = is_renewed(found, tasks, workload.login, asked=is_wanted_now)
        member = self._member(workload, desired, found, counted, interrupted=interrupted, renewed=renewed)
        if UNDONE_LABEL in found.labels:
            member = _gone_back(member, found.labels[UNDONE_LABEL])
        # An earlier release's trouble is none of the newest, unless the Swarm went back to it from that.
        is_earlier = desired.fingerprint not in ("", member.fingerprint)
        if is_earlier and (workload.is_asked_anew or not found.update_state.startswith("rollback")):
            member = replace(member, detail="", trouble=None)
        # What has failed is told once what served before serves again.
        return Observed((replace(member, drift=(FAILED,), rolled_back=False) if is_left else member,))

    async def _is_left(self, engine: Engine, found: Service, tasks: Sequence[Task]) -> bool:
        """Whether the Swarm stopped its last update or missed a crash, and left the service with what has failed. A
        rollback that it stopped stays so: neither release is known to serve."""
        is_missed = service_undo.crashes_late(found, tasks, self._workload.spec.updating)
        if not (found.update_state == "paused" or is_missed) or UNDONE_LABEL in found.labels:
            return False
        if self._workload.spec.restart.once or not service_undo.is_failing(found, tasks):
            return False
        return bool(service_undo.template_before(found, tasks, await engine.earlier_specs(found.id)))

    async def _find(self, engine: Engine, workload: Workload) -> Service | None:
        """Our service, or one that is left of an earlier life; or, where adoption was asked for, that of its name."""
        named = await _named(engine, workload.spec.name)
        if named is None or workload.adopt or workload.owner.owns(named):
            return named
        return named if await workload.owner.inherits(named, engine) else None

    def _member(
        self,
        workload: Workload,
        desired: Desired,
        found: Service,
        counted: Counted,
        *,
        interrupted: bool,
        renewed: bool,
    ) -> Member:
        # One of an earlier life is outdated, so that it gets the mark of this one.
        is_of_now = found.labels.get(UID_LABEL, workload.owner.uid) == workload.owner.uid
        applied = found.labels.get(FINGERPRINT_LABEL, "") if is_of_now else ""
        undone = found.update_state in service_status.UNDONE and not interrupted
        busy = found.update_state in ("updating", "rollback_started")
        healthy = counted.is_through and not undone and not busy
        doubled = self._doubles.last(desired.key, found, counted.doubled and not busy, self._clock.monotonic_s())
        changed = self._changed(found, desired.fingerprint) if workload.rendered else ()
        return Member(
            id=found.id,
            slot=SLOT,
            fingerprint=applied,
            life=Life.RUNNING,
            health=Health.HEALTHY if healthy else Health.UNHEALTHY,
            source=workload.cluster,
            created_s=found.created_s,
            drift=(
                *changed,
                *[INTERRUPTED] * interrupted,
                *[MOVED] * counted.stranded,
                *[DOUBLED] * doubled,
                *[RENEWED] * renewed,
            ),
            rolled_back=undone,
            running=counted.running,
            wanted=counted.wanted,
            updated=counted.updated,
            foreign=not workload.owner.owns(found),
            completed=counted.completed,
            failed=counted.failed,
            detail=counted.trouble.text or (found.update_message if undone else ""),
            trouble=counted.trouble.kind,
        )

    def _written(self, found: Service, fingerprint: str) -> JsonObject:
        """What is wanted, in the format that the service keeps."""
        rendered = self._workload.rendered
        format = service_spec.format_of_service(found.labels, found.spec.get("TaskTemplate"), rendered, fingerprint)
        if self._workload.is_cut_short and found.labels.get(FINGERPRINT_LABEL) != fingerprint:
            format = FORMAT
        return rendered[format]

    def _changed(self, found: Service, fingerprint: str) -> tuple[str, ...]:
        """Where it is not as wanted; before an adoption, also what stays as it is."""
        wanted = self._written(found, fingerprint)
        if not service_adoption.is_adopted(found.labels):
            is_outdated = found.labels.get(FINGERPRINT_LABEL) != fingerprint
            return service_spec.drift(wanted, found.spec) + (
                service_spec.dropped(wanted, found.spec) if is_outdated else ()
            )
        said = service_adoption.said(wanted, self._workload.spec)
        changed = service_spec.drift(service_adoption.over_adopted(found.spec, said, wanted), found.spec)
        if service_adoption.KEPT_LABEL in found.labels:
            return changed
        kept = ", ".join(path.rpartition(".")[2] for path in service_adoption.staying(found.spec, said))
        others = [path for path in changed if not path.startswith("Labels.")]
        return (*others, *([f"keeps {kept}"] if kept else []))

    async def create(self, desired: Desired, entry: Entry, advance: Advance) -> None:
        workload, _ = self._ready()
        spec = service_spec.labelled(workload.rendered[FORMAT], workload.owner.uid, entry.fingerprint)
        await self._create(with_login(_on_platforms({}, spec, workload.platforms), workload.login), advance)

    async def _create(self, spec: JsonObject, advance: Advance) -> None:
        workload, engine = self._ready()
        await advance(Phase.PROVISION)
        if service_spec.writes_to_data(workload.spec):
            await until_stopped(engine, workload.spec.name, self._clock)
        try:
            await engine.create_service(spec)
        except ConflictError as error:
            if await self._find(engine, workload) is None:
                named = await _named(engine, workload.spec.name)
                raise RejectedError(self._conflict(named) if named else str(error)) from None

    def _conflict(self, service: Service) -> str:
        """W25: whose the service is that has the name."""
        whose = "that is not skep's"
        owner = self._workload.owner
        if owner.is_of_this_name(service):
            whose = f"that another running skep keeps, whose controller is {owner.controller} too"
        return (
            f"NameConflict: cluster {self._workload.cluster} has a service {service.name} {whose}; "
            "remove it, choose another name, or take it over with --adopt"
        )

    async def start(self, desired: Desired, member: Member) -> None:
        raise BugError("services are never stopped")

    async def stop(self, desired: Desired, member: Member) -> None:
        raise BugError("services are never stopped")

    async def update(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        if FAILED in member.drift and entry.reason is Reason.DRIFTED:
            await self._go_back(advance)
            return
        if entry.reason is Reason.OUTDATED and not self._workload.spec.restart.once:
            await self._go_back(advance)
        is_failed = bool(member.failed) and member.fingerprint == desired.fingerprint
        # What others changed is mended, and nothing is run for it (W54).
        is_tried_again = MOVED in member.drift or (is_failed and entry.reason is Reason.OUTDATED)
        await self._apply(desired.fingerprint, advance, is_tried_again)

    async def _go_back(self, advance: Advance) -> None:
        """Let what served before a release that fails serve on, and wait until it does: what follows may fail too."""
        _, engine = self._ready()
        found = await self._find(engine, self._workload)
        tasks = await engine.tasks({"service": [found.id]}) if found else ()
        if found is None:
            return
        await advance(Phase.BEGUN)
        is_unfit = service_undo.is_failing(found, tasks) or service_undo.is_stalled(found, tasks)
        if UNDONE_LABEL not in found.labels and is_unfit:
            counted = service_status.counted(self._workload.spec, found, tasks, (), self._clock.wall_s())
            await service_undo.go_back(engine, found, tasks, counted.trouble.text or found.update_message)
        await service_undo.until_back(engine, found, self._clock)

    async def _apply(self, fingerprint: str, advance: Advance, is_tried_again: bool = False) -> None:
        """Set the whole spec on the service's newest version."""
        workload, engine = self._ready()
        for _ in range(TRIES):
            found = await self._find(engine, workload)
            if found is None:
                return
            drained, own = await _drained(engine, found), returned(found.spec, nodes_left(found.spec))
            wanted = self._written(replace(found, spec=own), fingerprint)
            spec: JsonObject = service_spec.labelled(wanted, workload.owner.uid, fingerprint)
            if service_adoption.is_adopted(found.labels):
                spec = service_adoption.over_adopted(own, service_adoption.said(wanted, workload.spec), spec)
            spec = with_login(_on_platforms(own, spec, workload.platforms), workload.login)
            changed = self._changed(replace(found, spec=own), fingerprint)
            is_same = not any(path.startswith("TaskTemplate") for path in changed)
            tasks = await engine.tasks({"service": [found.id]})
            is_forced = is_tried_again or (is_same and service_undo.is_mixed(found, tasks))
            sent = leaving(_over(own, spec, is_forced, service_undo.template_serving(found, tasks)), drained)
            await advance(Phase.BEGUN)
            try:
                await engine.update_service(found.id, found.version, sent)
            except ConflictError:
                await self._clock.sleep(0.05 + 0.1 * self._rng.random())
                continue
            except MadeAnewError:
                if not workload.owner.owns(found):
                    raise  # what others made is taken over as it runs
                await engine.remove_service(found.id)
                await self._create(_over(own, spec, is_forced=False), advance)
            return
        raise UnavailableError(f"service {workload.spec.name} changed {TRIES} times while it was being updated")

    async def adopt(self, desired: Desired, member: Member, advance: Advance) -> None:
        """What is left of an earlier life runs on as it is; what else has the name gets the spec at once."""
        workload, engine = self._ready()
        found = await self._find(engine, workload)
        if found is None or not await workload.owner.inherits(found, engine):
            await self._apply(desired.fingerprint, advance)
            return
        await advance(Phase.BEGUN)
        spec = taken_over(found, workload.rendered, workload.owner.uid, desired.fingerprint)
        await engine.update_service(found.id, found.version, with_login(spec, workload.login))

    async def remove(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        workload = self._workload
        if workload.engine is None:
            raise NotReadyError(f"cluster {workload.cluster} does not answer")
        await advance(Phase.DESTROYED)
        await workload.engine.remove_service(member.id)
        await until_stopped(workload.engine, workload.spec.name, self._clock)

    def _ready(self) -> tuple[Workload, Engine]:
        workload = self._workload
        if workload.engine is None or not workload.rendered:
            raise NotReadyError(f"cluster {workload.cluster} does not answer")
        return workload, workload.engine


def is_reached(actuator: Actuator) -> bool:
    """Whether it acts on a Swarm that answers."""
    return isinstance(actuator, ServiceActuator) and actuator.workload.engine is not None


async def _named(engine: Engine, name: str) -> Service | None:
    """The service of this name, whosever it is."""
    return next((s for s in await engine.services({"name": [name]}) if s.name == name), None)


async def _inherited(
    document: SpecDocument, record: Record, spec: WorkloadSpec, owner: Owner, manager: Engine
) -> Record:
    """The record with the image of the service that is left of an earlier life or is to be adopted, where the tag named
    that then."""
    left = await _named(manager, spec.name)
    if left is None or owner.owns(left) or not (document.adopt or await owner.inherits(left, manager)):
        return record
    live, held = service_spec.image_of(left.spec), await manager.image(spec.image)
    id = live if held and held.id == live else ""
    is_of_tag = bool(id) or live.partition("@")[0] == spec.image
    return (
        replace(record, image=live, image_spec=spec.image, image_id=id, resolved=document.resolve, platforms=())
        if is_of_tag
        else record
    )


def _grace_before(document: SpecDocument) -> float | None:
    """The StopGrace of the revision before this one."""
    before = [spec_of(revision.spec) for revision in readable(document.history[1:2])]
    return before[0].stop_grace_s if before and isinstance(before[0], WorkloadSpec) else None


async def until_stopped(engine: Engine, name: str, clock: Clock) -> None:
    """Wait until nothing runs any more of a service that was removed: the Swarm forgets it at once, and its containers
    have as long as their `StopGrace`. Another service may have its name by now."""
    while True:
        named = await _named(engine, name)
        tasks = await engine.tasks({"name": [f"{name}."]})
        left = [t for t in tasks if named is None or t.service_id != named.id]
        if not service_status.running_on(left, await engine.nodes()):
            return
        await clock.sleep(STOPPING_POLL_S)


async def _drained(engine: Engine, service: Service) -> frozenset[str]:
    """The nodes that its replicas are kept off until those are drained. What a crash left so for a node that serves, or
    is gone, is drift."""
    nodes = nodes_left(service.spec)
    return (
        frozenset(n.id for n in await engine.nodes() if n.id in nodes and n.availability != "active")
        if nodes
        else nodes
    )


async def _ids(wanted: set[str], ask: Callable[[], Awaitable[Mapping[str, str]]]) -> Mapping[str, str]:
    return await ask() if wanted else {}


def _gone_back(member: Member, why: str) -> Member:
    """Of a service that has the template from before the release that failed."""
    return replace(
        member,
        health=Health.UNHEALTHY,
        rolled_back=True,
        drift=(),
        updated=0,
        detail=why,
        trouble=kind_of(why),
    )


def _on_platforms(live: JsonObject, ours: JsonObject, platforms: Collection[str]) -> JsonObject:
    """With the platforms of the image, so that tasks land where they can run. They are no part of what is wanted, and
    stay while the image does: nothing moves for them."""
    template = ours["TaskTemplate"]
    assert isinstance(template, Mapping)
    placement, known = _fields(template.get("Placement")), _fields(_fields(live.get("TaskTemplate")).get("Placement"))
    told: Json = [{"Architecture": architecture, "OS": os_type} for os_type, architecture in hosts_for(platforms)]
    told = known.get("Platforms") if service_spec.image_of(live) == service_spec.image_of(ours) else told
    rest = {name: part for name, part in placement.items() if name != "Platforms"}
    placed = {**rest, "Platforms": told} if told else rest
    return {**ours, "TaskTemplate": {**template, "Placement": placed}} if placed != placement else ours


def _fields(value: Json) -> JsonObject:
    return value if isinstance(value, Mapping) else {}


def _over(live: JsonObject, ours: JsonObject, is_forced: bool, served: str = "") -> JsonObject:
    """Ours, and the labels that others keep on the service. `ForceUpdate` is left as it is, for it restarts tasks; all
    of them, so that what is tried again is so as a whole. `served`: the template that all replicas run."""
    template, live_template = ours["TaskTemplate"], live.get("TaskTemplate")
    assert isinstance(template, Mapping)
    force = live_template.get("ForceUpdate", 0) if isinstance(live_template, Mapping) else 0
    force = force + is_forced if isinstance(force, int) else force
    labels = service_spec.merged_labels(live.get("Labels"), ours["Labels"])
    labels.pop(UNDONE_LABEL, None)
    labels |= {SERVED_LABEL: served} if served else {}
    return {**ours, "Labels": labels, "TaskTemplate": {**template, "ForceUpdate": force}}

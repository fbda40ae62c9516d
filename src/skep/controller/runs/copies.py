"""Copies a workload, as it is deployed now, into the job of a run. `jobs.py` carries the job out."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.loop.observations import Observations
from skep.controller.state.released_builds import live_history, rolled_back_jobs
from skep.controller.state.specs import SpecCatalog
from skep.controller.volume_pins import Pins, VolumeUser
from skep.controller.workloads.containers.actuator import ContainerActuator, ContainerWorkload
from skep.controller.workloads.swarm.actuator import ServiceActuator, service_named, without_drains
from skep.controller.workloads.swarm.stack_services import ClientLogins
from skep.model.docker.engine import EXITED_STATES, WANTED_STATES, ClusterKind
from skep.model.docker.images import unaliased
from skep.model.errors import NotFoundError, NotReadyError, RefusedError, UnavailableError
from skep.model.json import JsonObject
from skep.model.remarks import Remark, as_notes
from skep.model.runs.runs import RUN_LABEL, Job, RunPlanView, StoredRun
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.swarm.service_stop import without_stop
from skep.model.volumes.volumes import kept_volumes, local_volumes, pins_of, volumes_on
from skep.planner.render.service_spec import CONTROLLER_LABEL, WORKLOAD_LABEL, image_of
from skep.planner.runs.copies import container_job, kept_entrypoint, service_job
from skep.planner.runs.history import sharing_refusal
from skep.planner.stack_backups.undone_jobs import ROLLED_BACK_JOB
from skep.planner.volumes.sharing import shared_volumes
from skep.ports import Clock
from skep.store.documents import SpecDocument, spec_of

DEPLOY_S = 15.0
"""How long a new run waits for a deploy that was accepted before it, so that it gets the new template."""


@dataclass(frozen=True, slots=True)
class _Original:
    """A workload and its cluster. `containers` is None on a Swarm."""

    spec: WorkloadSpec
    cluster: str
    containers: ContainerWorkload | None


@dataclass(frozen=True, slots=True)
class JobBuilder:
    """Builds the job of a run from its workload.

    Methods raise NotReadyError while a run must wait, and RefusedError if it cannot start.
    """

    catalog: SpecCatalog
    observations: Observations
    clusters: ClusterRegistry
    static: StaticClusters
    pins: Pins
    client_logins: ClientLogins
    clock: Clock
    controller: str

    async def workload(self, name: str) -> tuple[SpecDocument, WorkloadSpec]:
        """Return the stored workload. Raises NotFoundError also for a workload that is being deleted."""
        document = await self.catalog.require_readable(Key(Kind.WORKLOAD, name))
        spec = spec_of(document.spec)
        if document.removed or not isinstance(spec, WorkloadSpec):
            raise NotFoundError(f"{document.key} is being deleted")
        return document, spec

    def cluster_of(self, name: str) -> str:
        """The workload's cluster, or "" before its first reconcile."""
        seen = self.observations.seen(Key(Kind.WORKLOAD, name))
        return seen.cluster if seen else ""

    def is_on_swarm(self, name: str) -> bool:
        """Whether the workload runs on a Swarm. False also if that is not known yet."""
        seen = self.observations.seen(Key(Kind.WORKLOAD, name))
        return seen is not None and isinstance(seen.actuator, ServiceActuator)

    async def job(self, stored: StoredRun) -> Job:
        """Build the run's job. Also pins the volumes that have no pin yet, so that later tasks find their node."""
        may_wait = self.clock.wall_s() < stored.run.created_s + DEPLOY_S
        if may_wait and await self._is_changing(stored.run.workload):
            raise NotReadyError(f"waiting for a change of {stored.run.workload}")
        original = await self._original(stored.run.workload)
        spec = original.spec
        cluster = original.cluster
        engines = await self._engines(original, stored)
        if refusal := sharing_refusal(stored, await self._writers(original, stored, engines)):
            raise RefusedError(refusal)
        if original.containers:
            return Job(cluster, container_job(original.containers.rendered, spec, stored, self.controller), engines)
        body = service_job(await self._service(original), spec, stored, self.controller)
        body = await self._pinned(original, body)
        return Job(cluster, body, login=self.client_logins.of(spec) if spec.stack else None)

    async def shared_volumes(self, spec: WorkloadSpec) -> Collection[str]:
        """The volumes in the workload's cluster that two running containers may write already."""
        return shared_volumes(await self.pins.declared(self.cluster_of(spec.name))) if spec.mounts else ()

    async def writers(self, stored: StoredRun) -> Collection[str]:
        """The running services that keep the run from its volumes."""
        if not stored.volumes:
            return ()
        original = await self._original(stored.run.workload)
        return await self._writers(original, stored, await self._engines(original, stored))

    async def plan(self, stored: StoredRun) -> RunPlanView:
        """Describe the job that the run would get. Changes nothing."""
        original = await self._original(stored.run.workload)
        spec = original.spec
        cluster = original.cluster
        if original.containers:
            image = str(original.containers.rendered["Image"])
            engines = await self._engines(original, stored)
            nodes = [one.hostname or one.source for one in self.static.known(cluster).engines if one.source in engines]
        else:
            image = image_of(await self._service(original))
            manager = await self.clusters.manager(cluster)
            nodes = [one.name for one in await manager.nodes() if {*volumes_on(one)} & {*kept_volumes(spec)}]
        is_passed_on = stored.command and not stored.replaces_entrypoint and kept_entrypoint(spec)
        notes = {
            "the command is passed to the entrypoint in the stack file": is_passed_on,
            f"{spec.name} is changing, so the run may get its next template": await self._is_changing(spec.name),
        }
        warnings = () if stored.command else await self._rollback_warnings(spec)
        return RunPlanView(
            spec.name,
            cluster,
            unaliased(image),
            stored.timeout_s,
            containers=stored.replicas,
            node=", ".join(nodes) if stored.replicas else "",
            variables=tuple(name for name, _ in spec.env),
            secrets=tuple(one.source for one in spec.secrets),
            configs=tuple(one.source for one in spec.configs),
            networks=spec.networks,
            volumes=tuple(one.source for one in spec.mounts if one.source),
            remarks=(*warnings, *as_notes(note for note, applies in notes.items() if applies)),
        )

    async def _rollback_warnings(self, spec: WorkloadSpec) -> Sequence[Remark]:
        """Warn if the workload is a job that its stack's rollback has left with the undone release."""
        stack = await self.catalog.get(Key(Kind.STACK, spec.stack.stack)) if spec.stack else None
        if stack and spec.name in rolled_back_jobs(stack.key.name, live_history(stack)):
            return [Remark.warning(f"{spec.name} {ROLLED_BACK_JOB}")]
        return ()

    # --- The workload

    async def _original(self, name: str) -> _Original:
        """Return the workload with the facts of its last reconcile."""
        document, spec = await self.workload(name)
        seen = self.observations.seen(document.key)
        if seen and isinstance(seen.actuator, ServiceActuator):
            return _Original(spec, seen.cluster, None)
        if seen is None or not isinstance(seen.actuator, ContainerActuator):
            raise NotReadyError((seen and seen.desired.hold) or f"{document.key} has not been observed yet")
        containers = seen.actuator.workload
        if containers.kind is ClusterKind.CLASSIC:
            raise RefusedError(f"cluster {seen.cluster} is a classic Swarm. Runs need Swarm mode or plain Engines")
        if seen.desired.refused or seen.desired.blocked:
            raise RefusedError(seen.desired.hold)
        return _Original(spec, seen.cluster, containers)

    async def _is_changing(self, name: str) -> bool:
        """Whether the workload or its stack has a generation that has not reached the cluster."""
        document, _ = await self.workload(name)
        stack = await self.catalog.get(Key(Kind.STACK, document.owner.stack)) if document.owner else None
        for one in filter(None, (stack, document)):
            record = await self.observations.record(one.key)
            if record.observed_generation < one.generation or record.ledger.entries:
                return True
        return False

    async def _writers(self, original: _Original, stored: StoredRun, engines: Sequence[str]) -> Collection[str]:
        """Return the running services that write the run's volumes.

        A file may give a volume to a job and to another service, so the job's own command minds only its own.
        """
        if not stored.volumes:
            return ()
        if original.containers:
            names = await self._container_writers(original.cluster, stored.volumes, engines)
        else:
            names = await self._service_writers(original.cluster, stored.volumes)
        return names if stored.run.program else names & {original.spec.name}

    # --- Swarms

    async def _service(self, original: _Original) -> JsonObject:
        """Return the spec of the workload's live service, without the effects of drains and of a stop.

        A stack's service has no label of skep if it was adopted unchanged, or another tool has deployed it.
        """
        spec = original.spec
        cluster = original.cluster
        try:
            live = await service_named(await self.clusters.manager(cluster), spec.name)
        except UnavailableError:
            self.clusters.doubt(cluster)
            raise
        if live is None or not (spec.stack or live.labels.get(CONTROLLER_LABEL) == self.controller):
            raise NotReadyError(f"the service of {spec.name} does not exist yet")
        return without_stop(without_drains(live).spec, 0)

    async def _service_writers(self, cluster: str, volumes: Collection[str]) -> set[str]:
        data = await self.pins.read(cluster, await self.clusters.manager(cluster), volumes)
        busy = {
            task.service_id
            for task in data.tasks
            if task.state == "running" or (task.desired_state in WANTED_STATES and task.state not in EXITED_STATES)
        }
        services = (one for one in data.services if one.id in busy and RUN_LABEL not in one.labels)
        return {one.name for one in services if {*local_volumes(one.spec, written=True)}.intersection(volumes)}

    async def _pinned(self, original: _Original, body: JsonObject) -> JsonObject:
        """Add the pins that the service lacks. A run counts as a deploy of one replica."""
        spec = original.spec
        cluster = original.cluster
        if not kept_volumes(spec):
            return body
        manager = await self.clusters.manager(cluster)
        running = replace(spec, count=max(1, spec.count))
        user = VolumeUser(running, cluster, manager, body, fingerprint="", is_asked_anew=True, was_deployed=())
        if {*kept_volumes(spec)} <= {*pins_of(body)}:
            await self.pins.create_volumes(user, kept_volumes(spec))
            return body
        plan = await self.pins.plan(user)
        await self.pins.carry_out(user, plan)
        if plan.pins.hold and plan.pins.trouble:
            raise NotReadyError(f"{plan.pins.hold}. {plan.pins.trouble.advice}")
        return plan.pins.on_new(body)

    # --- Plain Engines

    async def _engines(self, original: _Original, stored: StoredRun) -> tuple[str, ...]:
        """The engine of each container. A run goes where its volumes are, and stays where it was first sent."""
        if original.containers is None or stored.engines:
            return stored.engines
        cluster = original.cluster
        sources = original.containers.sources
        reachable = [source for source in sources if self.static.answers(cluster, source)]
        if not reachable:
            raise NotReadyError(f"no engine of cluster {cluster} that suits {original.spec.name} is reachable")
        if not stored.replicas:
            return tuple(reachable)
        volumes = {*kept_volumes(original.spec)} if len(sources) > 1 else set()
        if volumes:
            for source in reachable:
                listed = await self.static.engine(cluster, source).volumes({})
                if volumes.intersection(volume.name for volume in listed):
                    return (source,) * stored.replicas
            if len(reachable) < len(sources):
                raise NotReadyError(f"volume {min(volumes)} may be on an engine that is unreachable")
        return (reachable[0],) * stored.replicas

    async def _container_writers(self, cluster: str, volumes: Collection[str], engines: Sequence[str]) -> set[str]:
        listed = [one for source in set(engines) for one in await self.static.engine(cluster, source).containers({})]
        running = (one for one in listed if one.state not in ("exited", "dead") and RUN_LABEL not in one.labels)
        users = (one for one in running if any(volume.name in volumes for volume in one.volumes))
        return {one.labels.get(WORKLOAD_LABEL, one.name) for one in users}

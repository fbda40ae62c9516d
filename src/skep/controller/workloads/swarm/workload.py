"""A workload as its Swarm service should be: the rendered request, and the comparison with the live service."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from skep.controller.workloads.ownership import Owner
from skep.controller.workloads.swarm.early_stops import EarlyStops
from skep.controller.workloads.swarm.engine_restarts import EngineRestarts
from skep.controller.workloads.swarm.exit_counts import ExitCounts
from skep.controller.workloads.swarm.group_images import GroupImages
from skep.controller.workloads.swarm.held_requests import RequestHolds
from skep.controller.workloads.swarm.memory_kills import MemoryKills
from skep.controller.workloads.swarm.returning_drift import ReturningDrift
from skep.model.docker.engine import Service, hosts_for
from skep.model.json import Json, JsonObject, object_at
from skep.model.lifecycle import Restarted
from skep.model.spec import WorkloadSpec
from skep.model.stack import LeftField
from skep.model.swarm.service_drain import UNDONE_LABEL
from skep.planner.render import left_fields, service_adoption, service_spec
from skep.planner.render.service_spec import FINGERPRINT_LABEL, FORMAT, RESTART_LABEL
from skep.ports import Engine

SLOT = "service"
"""A workload's only slot on Swarm mode. Swarm manages the replicas itself."""


@dataclass(frozen=True, slots=True)
class ServiceWorkload:
    """The inputs of one reconcile.

    engine: a manager, or None while the cluster is unreachable.
    rendered: the service spec in each format. Empty while a secret, config or network is missing.
    gone: the cluster is deleted.
    formed: the cluster has been formed, or is defined in the settings.
    login: a hash of this host's login for the image's registry, or empty.
    is_asked_anew: the newest generation has not been reconciled yet.
    drops_grace: this revision changes StopGrace to 0, which FIRST_FORMAT cannot express.
    platforms: the image's platforms, if known.
    accepted_s: the wall time at which the revision was stored.
    has_run: its service has existed.
    last_complete: the revision to restore if this release fails.
    awaits_image: groups are still copying the image to their machines, so the tag is not pinned yet.
    completed_of: the fingerprint with which all replicas have completed, or empty.
    released: the fields that this release sets even if they are left to another tool.
    restarted: its newest restart. It is over once `settled`, the newest rolled-out generation, has reached it.
    is_server: a replica that exits with code 0 has failed, although Swarm leaves it down.
    applied: the fingerprint that was last sent to the service.
    is_awaited: another service of its stack waits for it to complete.
    is_job: it is a one-shot job, such as a migration.
    is_spent: it is a stack's job whose deploy is over. No repair may start it, even if it has failed.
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
    drops_grace: bool = False
    platforms: tuple[str, ...] = ()
    accepted_s: float = 0.0
    spec_ms: int = 0
    has_run: bool = False
    last_complete: "ServiceWorkload | None" = None
    awaits_image: bool = False
    group_images: GroupImages | None = None
    memory_kills: MemoryKills | None = None
    completed_of: str = ""
    released: frozenset[LeftField] = frozenset()
    returning_drift: ReturningDrift | None = None
    restarted: Restarted | None = None
    settled: int = 0
    is_server: bool = False
    engine_restarts: EngineRestarts | None = None
    applied: str = ""
    is_awaited: bool = False
    is_job: bool = False
    is_spent: bool = False
    request_holds: RequestHolds | None = None
    early_stops: EarlyStops | None = None
    exit_counts: ExitCounts = field(default_factory=ExitCounts, compare=False)

    def has_sent(self, fingerprint: str) -> bool:
        """Whether the newest generation has reached the service, with this fingerprint."""
        return bool(fingerprint) and not self.is_asked_anew and self.applied == fingerprint

    def as_server(self) -> "ServiceWorkload":
        """Mark the workload as a server.

        A server never completes, even if an earlier version of skep has recorded that.
        """
        return replace(self, is_server=True, completed_of="")

    def awaits_restart(self, found: Service) -> bool:
        """Whether a restart has yet to reach the service. An adoption restarts nothing."""
        restarted = self.restarted
        if restarted is None or restarted.generation <= self.settled or not self.owner.owns(found):
            return False
        return found.labels.get(RESTART_LABEL) != str(restarted.spec_ms)

    def awaits_rerun(self, found: Service) -> bool:
        """Whether a deploy has yet to run the job again. An adopted job may lack skep's labels."""
        restarted = self.restarted
        if restarted is None or not restarted.reruns_after(self.settled):
            return False
        return found.labels.get(RESTART_LABEL) != str(restarted.spec_ms)

    def with_restart(self, spec: JsonObject) -> JsonObject:
        """Label a spec with the newest restart. Unless the service has it already, the spec must replace all tasks."""
        if self.restarted is None:
            return spec
        return {**spec, "Labels": {**object_at(spec, "Labels"), RESTART_LABEL: str(self.restarted.spec_ms)}}

    async def image_alias(self) -> str:
        """Implements image_digests.FindAlias."""
        images = self.group_images
        manager = self.engine
        return await images.alias_on(self.cluster, self.spec, manager) if images and manager else ""

    def left(self, found: Service, fingerprint: str) -> frozenset[LeftField]:
        """Return the fields that are left to another tool, in which the service keeps its live values."""
        fields = left_fields.left_fields(self.spec, found.spec)
        return fields if found.labels.get(FINGERPRINT_LABEL) == fingerprint else fields - self.released

    def _rendered_for(self, found: Service, fingerprint: str) -> JsonObject:
        """The desired spec, in the format that the service uses."""
        left = self.left(found, fingerprint)
        rendered = {format: left_fields.with_left(one, found.spec, left) for format, one in self.rendered.items()}
        format = service_spec.format_of_service(found.labels, found.spec.get("TaskTemplate"), rendered, fingerprint)
        if self.drops_grace and found.labels.get(FINGERPRINT_LABEL) != fingerprint:
            format = FORMAT
        return rendered[format]

    def changed(self, found: Service, fingerprint: str) -> tuple[str, ...]:
        """The paths at which the service differs. Before an adoption, also names the fields that are kept."""
        wanted = self._rendered_for(found, fingerprint)
        if not service_adoption.is_adopted(found.labels):
            is_outdated = found.labels.get(FINGERPRINT_LABEL) != fingerprint or UNDONE_LABEL in found.labels
            if is_outdated:
                return service_spec.changes(wanted, found.spec)
            return service_spec.drift(wanted, found.spec)
        said = service_adoption.said(wanted, self.spec)
        merged = service_adoption.over_adopted(found.spec, said, wanted)
        changed = service_spec.drift(service_spec.with_removals(merged, found.spec), found.spec)
        if service_adoption.KEPT_LABEL in found.labels:
            return changed
        kept = ", ".join(service_spec.spec_fields(service_adoption.staying(found.spec, said)))
        others = [path for path in changed if not path.startswith("Labels.")]
        if kept:
            others.append(f"keeps {kept}")
        return tuple(others)

    def spec_for(self, found: Service, fingerprint: str) -> JsonObject:
        """The spec that updates the service to this revision."""
        wanted = self._rendered_for(found, fingerprint)
        spec = service_spec.labelled(wanted, self.owner.uid, fingerprint, self.spec_ms)
        if service_adoption.is_adopted(found.labels):
            spec = service_adoption.over_adopted(found.spec, service_adoption.said(wanted, self.spec), spec)
        return with_platforms(found.spec, spec, self.platforms)


def with_platforms(live: JsonObject, ours: JsonObject, platforms: Collection[str]) -> JsonObject:
    """Add the image's platforms to the placement. They change only with the image, so they never move a task."""
    template = object_at(ours, "TaskTemplate")
    placement = object_at(template, "Placement")
    known = object_at(live, "TaskTemplate", "Placement")
    told: Json = [{"Architecture": architecture, "OS": os_type} for os_type, architecture in hosts_for(platforms)]
    if service_spec.image_of(live) == service_spec.image_of(ours):
        told = known.get("Platforms")
    rest = {name: part for name, part in placement.items() if name != "Platforms"}
    placed = {**rest, "Platforms": told} if told else rest
    return {**ours, "TaskTemplate": {**template, "Placement": placed}} if placed != placement else ours

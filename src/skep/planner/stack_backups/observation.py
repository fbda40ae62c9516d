"""A stack and its Swarm, as they concern a backup, restore or drill."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from hashlib import sha256

from skep.model.docker.images import unaliased
from skep.model.volumes.copy_marks import marks_on
from skep.planner.render.service_spec import image_of
from skep.planner.volume_backups.members import CoveredStack, Member
from skep.planner.volumes.sites import SwarmData


@dataclass(frozen=True, slots=True)
class StackObservation:
    """One look at a stack and its Swarm.

    stack: its backup policy, its services, and its *members*, the volumes that belong to its sets.
    data: the Swarm, with the tasks of the services that mount the members.
    revision: the newest generation that has reached a workload. It `is_deploying` until it succeeds or fails.
    stopped: the short names of the services that a user has stopped, or scaled to 0.
    job_images: by full name, the image whose work the data has, or "", for each job that a restore has undone or a
        rollback has kept unfinished.
    """

    stack: CoveredStack
    data: SwarmData
    revision: int = 0
    is_deploying: bool = False
    stopped: Collection[str] = ()
    job_images: Mapping[str, str] = field(default_factory=dict)

    @property
    def members_to_save(self) -> list[Member]:
        """The members as a backup takes them now. A stopped database gives no dump, but its files are at rest."""
        return [Member(member.volume) if member.dumped_by in self.stopped else member for member in self.stack.members]

    @property
    def fingerprint(self) -> str:
        """A hash of the facts on which a backup's plan rests. If it changes, a queued backup is planned again."""
        return sha256(repr((self.revision, self.is_deploying, self.members_to_save)).encode()).hexdigest()[:16]

    @property
    def images(self) -> Mapping[str, str]:
        """The image of each service that exists, by its full name. A rebuild runs the jobs with these."""
        live = {service.name: service.spec for service in self.data.services}
        names = (spec.name for spec in self.stack.services.values())
        images = {name: self.job_images.get(name, image_of(live[name])) for name in names if name in live}
        return {name: unaliased(image) for name, image in images.items() if image}

    def is_up(self, service: str) -> bool:
        """Whether the service with this short name runs. With a health check, Swarm says so only once it is healthy."""
        live = (live for live in self.data.services if live.name == self.stack.services[service].name)
        return any(task.runs for found in live for task in self.data.tasks_of(found))

    def has_marks_after(self, volumes: Collection[str], time_s: float) -> bool:
        """Whether node labels show that a transfer created after this wall time has written any of the volumes."""
        marks = (mark for node in self.data.nodes for volume, mark in marks_on(node).items() if volume in volumes)
        return any(mark.transfer_ms > round(time_s * 1000) for mark in marks)

"""Whose a Swarm service of a workload's name is, and how one that nobody keeps any more is taken over.

Such services are left by a state that was lost. What they run is not restarted for it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from skep.control.keepers import Keepers, Question
from skep.model.engine import Service
from skep.model.errors import NotReadyError, SkepError
from skep.model.json import JsonObject
from skep.model.leaving import nodes_left, returned
from skep.planning.service import (
    CONTROLLER_LABEL,
    FINGERPRINT_LABEL,
    UID_LABEL,
    WORKLOAD_LABEL,
    drift,
    dropped,
    format_kept,
)
from skep.ports import Engine


@dataclass(frozen=True, slots=True)
class Owner:
    """This life of a workload's name: its uid, the generation that is wanted, and `lives`, the uids of those before it
    whose removal was not over. Without `keepers`, services of all others may be kept."""

    controller: str
    uid: str
    lives: frozenset[str] = frozenset()
    generation: int = 0
    keepers: Keepers | None = field(default=None, compare=False)

    def is_of_this_name(self, service: Service) -> bool:
        """Whether a skep of this controller's name has made it."""
        return service.labels.get(CONTROLLER_LABEL) == self.controller and WORKLOAD_LABEL in service.labels

    def owns(self, service: Service) -> bool:
        """W21, W22: another life's is another's. One without a uid was made before services had any."""
        uid = service.labels.get(UID_LABEL, self.uid)
        return self.is_of_this_name(service) and uid in (self.uid, *self.lives)

    async def inherits(self, service: Service, manager: Engine) -> bool:
        """Whether it is of another life of the workload, which no living skep keeps."""
        if self.keepers is None or self.owns(service) or not self.is_of_this_name(service):
            return False
        question = Question(service.labels[UID_LABEL], self.generation, is_swarm=True)
        try:
            return not await self.keepers.is_kept(question, manager)
        except SkepError:
            return False


def taken_over(service: Service, rendered: Mapping[int, JsonObject], uid: str, fingerprint: str) -> JsonObject:
    """The service's own spec with the marks of this life: labels of a service restart nothing. It counts as current if
    it is as it would be written now, for the key of its own fingerprint may be lost. NotReadyError while the Swarm
    updates it: what it would undo that to would be forgotten."""
    if service.update_state in ("updating", "rollback_started"):
        raise NotReadyError(f"service {service.name} is being updated, and taken over after that")
    written = format_kept(service.labels, service.labels.get(FINGERPRINT_LABEL, ""))
    live = returned(service.spec, nodes_left(service.spec))
    is_current = not (drift(rendered[written], live) or dropped(rendered[written], live))
    marks = {UID_LABEL: uid, FINGERPRINT_LABEL: fingerprint if is_current else ""}
    return {**service.spec, "Labels": {**service.labels, **marks}}

"""Decides whether a service or container belongs to this skep, to another running skep, or to a lost state.

Labels give the owner's UID, but not whether that owner still runs. To find out, skep creates a probe network on the
cluster, with the UID in its name. A running skep that owns the UID sees the event and removes the network. If the
network stays, the members are orphans and are adopted without a restart. An idle skep sends no probes.
"""

import re
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass, field

from skep.model.docker.engine import Service
from skep.model.errors import ConflictError, NotReadyError, SkepError
from skep.model.json import JsonObject
from skep.model.swarm.service_drain import excluded_nodes, is_updating, with_nodes_allowed
from skep.planner.render.service_spec import (
    CONTROLLER_LABEL,
    FINGERPRINT_LABEL,
    UID_LABEL,
    WORKLOAD_LABEL,
    changes,
    format_kept,
)
from skep.ports import Clock, Engine
from skep.system.logs import log

# --- Probes


PREFIX = "skep-who-keeps-"
"""Begins the name of a probe network. The UID follows."""
ANSWER_S = 5.0
"""The wait for an answer. It takes milliseconds, plus a second if the owner's event stream has to reconnect."""
ATTEMPTS = 2


OwnUids = Callable[[], Awaitable[Collection[str]]]
"""Returns the UIDs that this skep manages."""


_KEPT = re.compile(r"(.*)\.of-(\w+)", re.DOTALL)


def adopted_name(container: str, uid: str) -> str:
    """Return the name that marks an adopted container as owned by `uid`. Container labels are immutable."""
    kept = _KEPT.fullmatch(container)
    return f"{kept[1] if kept else container}.of-{uid}"


def owner_from_name(container: str) -> str:
    """Return the owner's UID from an adopted container's name, or "" if its labels still apply."""
    kept = _KEPT.fullmatch(container)
    return kept[2] if kept else ""


@dataclass(frozen=True, slots=True)
class OwnerProbe:
    """A probe for the owner of `uid`. `is_swarm`: it is sent to a manager.

    The answer is cached for the asking object's `generation`, so an owner that is briefly down later keeps its members.
    """

    uid: str
    generation: int
    is_swarm: bool = False

    @property
    def body(self) -> JsonObject:
        """The request body of a network that reserves a name but is never set up."""
        kind: JsonObject = {"Driver": "overlay"} if self.is_swarm else {"ConfigOnly": True}
        return {"Name": f"{PREFIX}{self.uid}", **kind}


class OwnerProbes:
    """Sends ownership probes, and answers those of other controllers."""

    def __init__(self, clock: Clock, controller: str, lives: OwnUids) -> None:
        self._clock = clock
        self._controller = controller
        self._lives = lives
        self._known: dict[tuple[OwnerProbe, str], bool] = {}

    async def is_kept(self, question: OwnerProbe, engine: Engine) -> bool:
        """Whether a running skep owns the UID. A no takes ten seconds. May raise UnavailableError."""
        asked = (question, engine.endpoint)
        if asked not in self._known:
            self._known[asked] = await self._ask(question, engine)
            log.info("checked whether another skep manages this workload", uid=question.uid, is_kept=self._known[asked])
        return self._known[asked]

    async def _ask(self, question: OwnerProbe, engine: Engine) -> bool:
        """Probe twice, in case the owner's event stream is down. If the name is free again, the owner answered."""
        body = {**question.body, "Labels": {CONTROLLER_LABEL: self._controller}}
        for _ in range(ATTEMPTS):
            try:
                await _put(engine, body)
                await self._clock.sleep(ANSWER_S)
                if await _put(engine, body):
                    return True
            finally:
                await engine.remove_network(str(body["Name"]))
        return False

    async def hear(self, network: str, engine: Engine) -> None:
        """Answer a probe for one of our UIDs by removing its network."""
        uid = network.removeprefix(PREFIX)
        if uid != network and uid in await self._lives():
            log.warning(
                "another skep with the same controller name tried to adopt a workload", uid=uid, engine=engine.endpoint
            )
            await engine.remove_network(network)


async def _put(engine: Engine, body: JsonObject) -> bool:
    """Create the network. Returns False if it already exists."""
    try:
        await engine.create_network(body)
    except ConflictError:
        return False
    return True


# --- Services


@dataclass(frozen=True, slots=True)
class Owner:
    """The identity of a workload, for ownership checks.

    lives: UIDs of predecessors that are still being deleted.
    owner_probes: without them, every foreign service is assumed to have a running owner.
    """

    controller: str
    uid: str
    lives: frozenset[str] = frozenset()
    generation: int = 0
    owner_probes: OwnerProbes | None = field(default=None, compare=False)

    def is_of_this_name(self, service: Service) -> bool:
        """Whether a skep with this controller name created the service."""
        return service.labels.get(CONTROLLER_LABEL) == self.controller and WORKLOAD_LABEL in service.labels

    def owns(self, service: Service) -> bool:
        """Whether the service has one of our UIDs, or none because it predates UID labels (W21, W22)."""
        uid = service.labels.get(UID_LABEL, self.uid)
        return self.is_of_this_name(service) and uid in (self.uid, *self.lives)

    async def inherits(self, service: Service, manager: Engine) -> bool:
        """Whether the service is an orphan: it has another UID, which no running skep owns."""
        if self.owner_probes is None or self.owns(service) or not self.is_of_this_name(service):
            return False
        question = OwnerProbe(service.labels[UID_LABEL], self.generation, is_swarm=True)
        try:
            return not await self.owner_probes.is_kept(question, manager)
        except SkepError:
            return False


def taken_over(service: Service, rendered: Mapping[int, JsonObject], uid: str, fingerprint: str) -> JsonObject:
    """Return the service's spec with our labels. Changing service labels restarts no tasks.

    The content decides whether the service is current, since the key of its fingerprint may be lost. Raises
    NotReadyError during an update, because the write would overwrite the Swarm's rollback target.
    """
    if is_updating(service):
        raise NotReadyError(f"service {service.name} will be adopted when its update has finished")
    written = format_kept(service.labels, service.labels.get(FINGERPRINT_LABEL, ""))
    live = with_nodes_allowed(service.spec, excluded_nodes(service.spec))
    is_current = not changes(rendered[written], live)
    marks = {UID_LABEL: uid, FINGERPRINT_LABEL: fingerprint if is_current else ""}
    return {**service.spec, "Labels": {**service.labels, **marks}}

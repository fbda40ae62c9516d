"""Ownership."""

import re
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass, field

import structlog

from skep.model.engine import Service
from skep.model.errors import ConflictError, NotReadyError, SkepError
from skep.model.json import JsonObject
from skep.model.service_drain import nodes_left, returned
from skep.planner.service_spec import (
    CONTROLLER_LABEL,
    FINGERPRINT_LABEL,
    UID_LABEL,
    WORKLOAD_LABEL,
    drift,
    dropped,
    format_kept,
)
from skep.ports import Clock, Engine

# --- Whether another skep that lives keeps what has a workload's name: a question that only a live one answers.
#
# Labels tell which life of a name (uid) a service or container is of, and not whether anybody still knows that life:
# its state may be lost. Who wants to know makes a network whose name holds the uid, on the very cluster. A live skep
# that knows the uid hears of that in its stream of events, and removes the network. At rest this costs nothing.

log = structlog.get_logger()

PREFIX = "skep-who-keeps-"
ROUND_S = 5.0
"""An answer takes some milliseconds, and a stream of events that broke is open again after a second."""
ROUNDS = 2


Lives = Callable[[], Awaitable[Collection[str]]]


_KEPT = re.compile(r"(.*)\.of-(\w+)", re.DOTALL)


def kept_name(container: str, uid: str) -> str:
    """The name that tells that a container of an earlier life is kept by this one: labels never change."""
    kept = _KEPT.fullmatch(container)
    return f"{kept[1] if kept else container}.of-{uid}"


def keeper_of(container: str) -> str:
    """The life that took the container of this name over; empty where its labels still tell whose it is."""
    kept = _KEPT.fullmatch(container)
    return kept[2] if kept else ""


@dataclass(frozen=True, slots=True)
class Question:
    """Who keeps the life `uid`? `generation` of the key that wants to know: each asks once, so that nobody is robbed
    while he is away for a moment. `is_swarm`: it is put to a manager."""

    uid: str
    generation: int
    is_swarm: bool = False

    @property
    def body(self) -> JsonObject:
        """Of a network that no engine sets up: a mere name."""
        kind: JsonObject = {"Driver": "overlay"} if self.is_swarm else {"ConfigOnly": True}
        return {"Name": f"{PREFIX}{self.uid}", **kind}


class Keepers:
    """Asks, and answers others."""

    def __init__(self, clock: Clock, controller: str, lives: Lives) -> None:
        """`lives`: the uids that this skep keeps."""
        self._clock, self._controller, self._lives = clock, controller, lives
        self._known: dict[tuple[Question, str], bool] = {}

    async def is_kept(self, question: Question, engine: Engine) -> bool:
        """Whether a live skep keeps it. Takes ten seconds where nobody does. UnavailableError: the engine is silent."""
        asked = (question, engine.endpoint)
        if asked not in self._known:
            self._known[asked] = await self._ask(question, engine)
            log.info("checked whether another skep manages this workload", uid=question.uid, is_kept=self._known[asked])
        return self._known[asked]

    async def _ask(self, question: Question, engine: Engine) -> bool:
        """Asked twice, for a stream may just be broken. A name that is free again was given back by somebody."""
        body = {**question.body, "Labels": {CONTROLLER_LABEL: self._controller}}
        for _ in range(ROUNDS):
            try:
                await _put(engine, body)
                await self._clock.sleep(ROUND_S)
                if await _put(engine, body):
                    return True
            finally:
                await engine.remove_network(str(body["Name"]))
        return False

    async def hear(self, network: str, engine: Engine) -> None:
        """Answer a question about what is ours."""
        uid = network.removeprefix(PREFIX)
        if uid != network and uid in await self._lives():
            log.warning(
                "another skep with the same controller name tried to adopt a workload", uid=uid, engine=engine.endpoint
            )
            await engine.remove_network(network)


async def _put(engine: Engine, body: JsonObject) -> bool:
    """False where it is there already."""
    try:
        await engine.create_network(body)
    except ConflictError:
        return False
    return True


# --- Whose a Swarm service of a workload's name is, and how one that nobody keeps any more is taken over.
#
# Such services are left by a state that was lost. What they run is not restarted for it.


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
        raise NotReadyError(f"service {service.name} will be adopted when its update has finished")
    written = format_kept(service.labels, service.labels.get(FINGERPRINT_LABEL, ""))
    live = returned(service.spec, nodes_left(service.spec))
    is_current = not (drift(rendered[written], live) or dropped(rendered[written], live))
    marks = {UID_LABEL: uid, FINGERPRINT_LABEL: fingerprint if is_current else ""}
    return {**service.spec, "Labels": {**service.labels, **marks}}

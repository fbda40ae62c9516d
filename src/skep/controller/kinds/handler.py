"""The interface of a kind of object. A new kind implements it, and is registered in `features/objects.py`."""

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Protocol

from skep.controller.admission.preview import Worlds
from skep.controller.admission.volume_checks import DataRequest
from skep.controller.loop.reconciler import Actions
from skep.controller.loop.worker import KeyReconciler
from skep.controller.state.records import RecordRepository
from skep.model.errors import Fault
from skep.model.remarks import Remark
from skep.model.spec import Key, Spec
from skep.model.stacks.delivery import Delivery
from skep.model.state import Deploy, Record, Revision
from skep.model.unsaved import Settlement
from skep.model.views.views import ApplyOptions, ChangeView, KeyView, PlanView
from skep.planner.stacks.risks import Judgement
from skep.specs.parse import ParsedSpec
from skep.store.documents import SpecDocument

SWARM_CONTINUES = "a Swarm finishes any service update that it has already started"


@dataclass(frozen=True, slots=True)
class Update:
    """The checked next revision of an object.

    again: a new generation, even if the spec is unchanged.
    resolve: look up the image tags again.
    restart: replace all replicas.
    restores: the generation that a rollback returns to.
    deploy, outside: a stack's deploy, and the deploy of another tool that enters the history before it.
    plan: describes the change instead of the differing fields.
    delivery: the mark of the files from which an installation has sent a stack (`stacks/deliveries.py`).
    remarks, settlement: a remark may block the update. If none does, the settlement is committed first.
    """

    spec: Spec
    again: bool = False
    resolve: bool = False
    restores: int = 0
    deploy: Deploy | None = None
    outside: Revision | None = None
    plan: PlanView | None = None
    remarks: tuple[Remark, ...] = ()
    restart: bool = False
    delivery: Delivery | None = None
    settlement: Settlement | None = None


Write = Callable[[Update], Awaitable[ChangeView]]
"""Stores an update, records its event and wakes the worker."""


class Candidate(Protocol):
    """A spec of a request that its kind has admitted, with the facts that admission has read."""

    def data(self) -> Sequence[DataRequest]:
        """The workloads that it would run, for the checks of volumes."""

    def line_of(self, path: str) -> int:
        """The line of a field in the user's file, or 0."""

    async def image_faults(self) -> list[Fault]:
        """The faults that only registries can show."""

    async def risks(self) -> Judgement:
        """The risks to data, some of which may block the request."""

    async def plan(self, worlds: Worlds) -> PlanView:
        """The effects of `store`."""

    async def store(self, write: Write, if_generation: int | None) -> ChangeView:
        """Store the spec through `write`, and describe the change."""
        ...


class KindHandler(Protocol):
    """Everything in which groups, workloads and stacks differ, for commands, dry runs and status.

    Methods that return an `Update` or a plan change nothing. They raise RefusedError if the command cannot work.
    """

    pause_notes: tuple[str, ...]
    """The limits of a pause, for its plan."""

    def reconciler(self, records: RecordRepository, actions: Actions) -> KeyReconciler:
        """Create the kind's reconciler for a term."""

    async def resume_work(self, documents: Sequence[SpecDocument]) -> None:
        """Finish commands that a crash has interrupted. `documents` are those of all kinds at the term's start."""

    async def admit(self, parsed: ParsedSpec, request: Sequence[Spec], options: ApplyOptions) -> Candidate:
        """Run the kind's own checks, which raise InvalidError. `request` has all specs that are applied together."""

    def with_count(self, spec: Spec, count: int) -> Spec: ...

    def last_release(self, document: SpecDocument, record: Record) -> Revision:
        """The revision that a rollback returns to by default."""

    async def admit_resume(self, document: SpecDocument) -> None:
        """Raise RefusedError if the rollout that a pause has kept waiting would lose data."""

    async def scaled(self, document: SpecDocument, count: int, accepted_losses: Collection[str]) -> Update:
        """The new count. A remark of the update may block it."""

    async def retried(self, document: SpecDocument) -> Update: ...
    async def rolled_back(self, document: SpecDocument, to: int | None, accepted_losses: Collection[str]) -> Update: ...

    async def free(self, key: Key, forget: Callable[[], Awaitable[SpecDocument]]) -> ChangeView:
        """Call `forget`, which removes the spec, and release everything else that the object holds."""

    async def plan_rollback(
        self, document: SpecDocument, to: int | None, accepted_losses: Collection[str]
    ) -> PlanView: ...

    async def plan_again(self, document: SpecDocument, *, is_retry: bool) -> PlanView:
        """The effects of a retry, or of the end of a pause."""

    async def plan_deletion(self, document: SpecDocument, *, leave: bool) -> PlanView:
        """Return the effects of deleting the object. `leave`: the object's hosts leave their Swarm."""

    async def summary(self, document: SpecDocument) -> tuple[KeyView, float | None]:
        """The object's row in lists, and the monotonic time of its observation, if any."""

    async def describe(self, document: SpecDocument) -> KeyView:
        """The object's detailed status."""

"""Stands in for the parts `transfers` and `sets` of a control plane."""

from collections import deque

from skep.model.errors import SkepError
from skep.model.stack_backups.stack_transfers import (
    StackBackupsView,
    StackTransfer,
    StackTransferKind,
    StackTransferPlanView,
    StackTransferRequest,
)
from skep.model.volume_backups.transfers import (
    Transfer,
    TransferKind,
    TransferPlanView,
    TransferRequest,
    VolumeHistoryView,
)

MOVE = Transfer(
    "t1",
    TransferKind.MOVE,
    "shop_data",
    "managers",
    "offsite",
    volumes=("shop_data",),
    source="worker-1",
    source_id="n1",
    target="worker-2",
    target_id="n2",
    services=("shop_db",),
    who="ann",
    created_s=1_800_000_000,
)
PLAN = TransferPlanView(TransferKind.MOVE, "shop_data", "managers", "offsite", steps=("a step",), notes=("a note",))


class TransfersDouble:
    """Each request for a transfer gets the next of `states`, and the last one repeats."""

    def __init__(self) -> None:
        self.planned, self.known = PLAN, VolumeHistoryView("shop_data", "managers")
        self.states: deque[Transfer | SkepError] = deque([MOVE])
        self.started: list[TransferRequest] = []
        self.cancels: list[tuple[str, str]] = []
        self.asked_ids: list[str] = []
        self.read_only_the_store: list[bool] = []

    async def plan(self, request: TransferRequest) -> TransferPlanView:
        return self.planned

    async def start(self, request: TransferRequest) -> Transfer:
        self.started.append(request)
        return self._next()

    async def get(self, volume: str, transfer_id: str = "", cluster: str = "", wait_s: float = 0) -> Transfer:
        self.asked_ids.append(transfer_id)
        return self._next()

    async def cancel(self, volume: str, who: str, why: str = "", cluster: str = "", transfer_id: str = "") -> Transfer:
        self.cancels.append((transfer_id, why))
        return self._next()

    async def history(self, volume: str, cluster: str, repository: str, *, stored: bool) -> VolumeHistoryView:
        self.read_only_the_store.append(stored)
        return self.known

    def _next(self) -> Transfer:
        state = self.states.popleft() if len(self.states) > 1 else self.states[0]
        if isinstance(state, SkepError):
            raise state
        return state


RESTORE = StackTransfer(
    "t2",
    StackTransferKind.RESTORE,
    "shop",
    "managers",
    "offsite",
    set_id="5e7a0000aaaabbbb",
    set_s=1_799_990_000,
    who="ann",
    created_s=1_800_000_000,
)
STACK_PLAN = StackTransferPlanView(RESTORE.kind, "shop", "managers", "offsite", RESTORE.set_id, steps=("a step",))


class StackTransfersDouble:
    """Like `TransfersDouble`."""

    def __init__(self) -> None:
        self.planned, self.known = STACK_PLAN, StackBackupsView("shop", "managers")
        self.states = deque([RESTORE])
        self.read_only_the_store: list[bool] = []
        self.started: list[StackTransferRequest] = []
        self.cancels: list[tuple[str, str]] = []

    async def plan(self, request: StackTransferRequest) -> StackTransferPlanView:
        return self.planned

    async def start(self, request: StackTransferRequest) -> StackTransfer:
        self.started.append(request)
        return await self.get(request.stack)

    async def get(self, stack: str, id: str = "", wait_s: float = 0) -> StackTransfer:
        return self.states.popleft() if len(self.states) > 1 else self.states[0]

    async def cancel(self, stack: str, who: str, why: str = "", id: str = "") -> StackTransfer:
        self.cancels.append((id, why))
        return await self.get(stack)

    async def backups(self, stack: str, repository: str, *, stored: bool) -> StackBackupsView:
        self.read_only_the_store.append(stored)
        return self.known

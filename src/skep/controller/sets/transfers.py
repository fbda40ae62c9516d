"""Takes the requests for backups, restores and drills of stacks. `driver.py` carries them out."""

from skep.controller.repository.stack_transfers import StackTransferRecords
from skep.model.spec import StackSpec
from skep.model.stack_transfers import (
    StackBackupsView,
    StackTransfer,
    StackTransferKind,
    StackTransferPlanView,
    StackTransferRequest,
)
from skep.model.transfers import TransferState


class StackTransfers:
    """A stack has one active transfer at a time."""

    def __init__(self, records: StackTransferRecords) -> None:
        self.records = records

    async def plan(self, request: StackTransferRequest, spec: StackSpec | None = None) -> StackTransferPlanView:
        """What `start` would do. Raises RefusedError with a line for each refusal. `spec` replaces the stored stack."""
        raise NotImplementedError

    async def start(self, request: StackTransferRequest) -> StackTransfer:
        """Store a transfer. Its steps run in the background. If there is nothing to do, it is `skipped`.

        The refusal of a due time is recorded instead of raised. A due time or an ID gets no second transfer.
        """
        raise NotImplementedError

    async def pass_over(
        self, stack: str, kind: StackTransferKind, state: TransferState, due_s: float, message: str
    ) -> None:
        """Record a due time as missed or skipped, unless it has been dealt with."""
        raise NotImplementedError

    async def rewind(self, stack: str, kind: StackTransferKind, to_s: float) -> None:
        """Accept due times after `to_s` again, as is needed after a clock was far ahead."""
        raise NotImplementedError

    async def cancel(self, stack: str, who: str, why: str = "", id: str = "") -> StackTransfer:
        """Have a transfer take its way back. It stays active until that is done."""
        raise NotImplementedError

    async def get(self, stack: str, id: str = "", wait_s: float = 0.0) -> StackTransfer:
        """One transfer, or else the running or the last one. Waits up to `wait_s` for its end. This calls no engine."""
        raise NotImplementedError

    async def backups(self, stack: str, repository: str = "", *, stored: bool = False) -> StackBackupsView:
        """The transfers from the store, and the sets from the repository. With `stored`, no job runs."""
        raise NotImplementedError

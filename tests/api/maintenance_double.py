"""Stands in for the part of the control plane that takes the requests about rounds of maintenance."""

from collections import deque
from collections.abc import Sequence

from skep.model.errors import SkepError
from skep.model.maintenance import NodeOutage, NodeProgress, Round, RoundNode, RoundPlan, RoundRequest, Work
from skep.model.views.views import Caller

DB_WAITS = NodeOutage("db", "it would stop, and wait for volume data until the node is active again", needs_force=False)
NODES = (
    RoundNode("n1", "manager-1", "leader"),
    RoundNode("n2", "worker-1", "worker", outages=(DB_WAITS,)),
    RoundNode("n3", "worker-2", "worker", NodeProgress.SKIPPED, "it is ignored"),
)
PLAN = RoundPlan("prod", NODES, ("the Engine of worker-1 may change from 26.1.5 to 28.5.2",))
ROUND = Round("r1", "prod", Work("true"), "ann", "new kernel", 1_795_329_000.0, NODES, PLAN.warnings)


class MaintenanceDouble:
    """Each reading takes the next of `states`, and the last one stays. `calls` are the requests for changes."""

    def __init__(self) -> None:
        self.planned = PLAN
        self.states: deque[Round | SkepError] = deque([ROUND])
        self.calls: list[object] = []

    async def get(self, cluster: str) -> Round:
        state = self.states.popleft() if len(self.states) > 1 else self.states[0]
        if isinstance(state, SkepError):
            raise state
        return state

    async def plan(self, request: RoundRequest) -> RoundPlan:
        return self.planned

    async def start(self, request: RoundRequest) -> Round:
        self.calls.append(request)
        return ROUND

    async def resume(self, cluster: str, by: Caller, ignored: Sequence[str] = (), *, force: bool = False) -> Round:
        self.calls.append(("resume", by.why, tuple(ignored), force))
        return ROUND

    async def cancel(self, cluster: str, by: Caller, *, force: bool = False) -> Round:
        self.calls.append(("cancel", by.why, force))
        return ROUND

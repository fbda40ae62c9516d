"""Stands in for the part of the control plane that takes the requests about the source."""

from collections import deque

from skep.model.errors import NotFoundError, SkepError
from skep.model.source.commit import CommitInfo
from skep.model.source.source import SourcePlanView, SourceStackView, SourceState, SourceView, SyncState
from skep.model.views.views import Caller

OLD, NEW = CommitInfo("a1" * 20, "Ann", "Add the shop"), CommitInfo("b2" * 20, "Bob", "Release 2")
STACKS = (SourceStackView("proxy", SyncState.SYNCED, OLD.id), SourceStackView("shop", SyncState.SYNCED, NEW.id))
SYNCED = SourceView("git@example.org:prod.git", "main", "", 120, False, SourceState.SYNCED, "", NEW, (OLD.id,), STACKS)


class SourceDouble:
    """Each response takes the next of `states`, and the last one stays."""

    def __init__(self) -> None:
        self.planned = SourcePlanView("main", NEW)
        self.states: deque[SourceView | SkepError] = deque([NotFoundError("there is no source")])
        self.calls: list[tuple[str, str]] = []

    async def view(self) -> SourceView:
        state = self.states.popleft() if len(self.states) > 1 else self.states[0]
        if isinstance(state, SkepError):
            raise state
        return state

    async def plan(self, branch: str) -> SourcePlanView:
        self.calls.append(("plan", branch))
        return self.planned

    async def sync(self, by: Caller) -> SourceView:
        self.calls.append(("sync", by.why))
        return await self.view()

    async def pause(self, by: Caller) -> SourceView:
        self.calls.append(("pause", by.why))
        return await self.view()

    async def resume(self, by: Caller) -> SourceView:
        self.calls.append(("resume", by.why))
        return await self.view()

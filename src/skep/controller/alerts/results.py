"""Finds the results of deploys and runs in the event log, for the topics `deploys` and `jobs`."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from skep.controller.loop.observations import Observations
from skep.controller.repository.revisions import attribution
from skep.controller.repository.specs import SpecCatalog
from skep.model.alerts import Notice, Topic
from skep.model.spec import Key
from skep.model.state import Event
from skep.store.documents import SpecDocument

_RUNS = frozenset({"RunSucceeded", "RunFailed", "RunCancelled", "RunMissed", "RunSkipped"})
_ACCEPTED = frozenset({"Created", "Configured"})
_FAILED = frozenset({"DeployFailed", "RevisionFailed", "ProgressDeadlineExceeded", "RolledBack"})


@dataclass(frozen=True, slots=True)
class ResultFinder:
    """Turns events into notices about runs and deploys.

    A deploy is a change that a user has applied. It has succeeded once its generation is rolled out.
    """

    catalog: SpecCatalog
    observations: Observations

    async def find(
        self, on: Collection[Topic], events: Sequence[Event], deploying: Sequence[str], now_s: float
    ) -> tuple[list[Notice], list[str]]:
        """Return the new results for the topics `on`, and the keys whose deploy has not ended.

        `deploying` has those keys from the previous call.
        """
        found = [_notice(event) for event in events if event.reason in _RUNS and Topic.JOBS in on]
        if Topic.DEPLOYS not in on:
            return found, []
        keys = dict.fromkeys(deploying)
        for event in events:
            if event.reason in _ACCEPTED:
                keys[event.key] = None
            elif event.reason in _FAILED and await self._applied(event.key):
                found.append(_notice(event))
            if event.reason == "RolledBack":
                keys.pop(event.key, None)
        unfinished = []
        for key in keys:
            if document := await self._applied(key):
                if (await self.observations.record(document.key)).settled == document.generation:
                    found.append(_deployed(document, now_s))
                else:
                    unfinished.append(key)
        return found, unfinished

    async def _applied(self, key: str) -> SpecDocument | None:
        """The stored spec of an object that a user has applied.

        None for an object that is being deleted, and for a service, whose stack speaks for it.
        """
        document = await self.catalog.get(Key.parse(key))
        if not document or not document.history or document.removed or document.owner:
            return None
        return document


def _notice(event: Event) -> Notice:
    return Notice(event.at_s, event.key, event.reason, event.message)


def _deployed(document: SpecDocument, now_s: float) -> Notice:
    by = attribution(document.history[0].who, document.history[0].why)
    return Notice(now_s, str(document.key), "Deployed", f"generation {document.generation} {by}")

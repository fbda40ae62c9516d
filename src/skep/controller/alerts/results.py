"""Finds the results of deploys and runs in the event log, for the topics `deploys` and `jobs`."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from skep.controller.loop.observations import Observations
from skep.controller.state.build_commits import BuildCommits
from skep.controller.state.revisions import attribution
from skep.controller.state.sandboxes import production_of
from skep.controller.state.specs import SpecCatalog
from skep.model.alerts import Notice, Topic
from skep.model.spec import Key
from skep.model.state import Event, Revision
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
    commits: BuildCommits

    async def find(
        self, on: Collection[Topic], events: Sequence[Event], deploying: Sequence[str], now_s: float
    ) -> tuple[list[Notice], list[str]]:
        """Return the new results for the topics `on`, and the keys whose deploy has not ended.

        `deploying` has those keys from the previous call.
        """
        events = await self._of_production(events)
        found = [_notice(event) for event in events if event.reason in _RUNS and Topic.JOBS in on]
        if Topic.DEPLOYS not in on:
            return found, []
        keys = dict.fromkeys(deploying)
        for event in events:
            if event.reason in _ACCEPTED:
                keys[event.key] = None
            elif event.reason in _FAILED and (document := await self._applied(event.key)):
                label = await self._label(_failed_revision(document, event))
                found.append(_notice(replace(event, message=label + event.message)))
            if event.reason == "RolledBack":
                keys.pop(event.key, None)
        unfinished = []
        for key in keys:
            if document := await self._applied(key):
                if (await self.observations.record(document.key)).settled == document.generation:
                    found.append(_deployed(document, await self._label(document.history[0]), now_s))
                else:
                    unfinished.append(key)
        return found, unfinished

    async def _of_production(self, events: Sequence[Event]) -> list[Event]:
        if not events:
            return []
        left_out = {f"{kind}/{name}" for kind, name in (await production_of(self.catalog)).left_out}
        return [event for event in events if event.key not in left_out]

    async def _label(self, revision: Revision | None) -> str:
        """The start of a notice about this revision, such as `commit 1a2b3c4d5e6f, sent by Ann: `. May be empty."""
        if revision is None:
            return ""
        commits = (await self.commits.of_revisions([revision])).get(revision.generation, ())
        facts = [f"commit {commit}" for commit in commits]
        if revision.person:
            facts.append(f"sent by {revision.person}")
        return f"{', '.join(facts)}: " if facts else ""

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


def _failed_revision(document: SpecDocument, event: Event) -> Revision | None:
    """The last revision that a user had sent at the time of a failure. Its automatic rollback may be stored already."""
    return next((entry for entry in document.history if entry.when_s <= event.at_s and not entry.automatic), None)


def _deployed(document: SpecDocument, label: str, now_s: float) -> Notice:
    by = attribution(document.history[0].who, document.history[0].why)
    return Notice(now_s, str(document.key), "Deployed", f"{label}generation {document.generation} {by}")

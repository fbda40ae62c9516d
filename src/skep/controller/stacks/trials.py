"""Collects the facts by which a release is judged: its changes, the crashes of its containers, and its domains.

`planner.releases.trials.py` has the rules. The server judges, so the result is the same whether a client waits or not.
"""

import math
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import takewhile

from skep.controller.loop.observations import Observations
from skep.controller.repository.specs import SpecCatalog
from skep.controller.repository.stack_history import current_deploy, stack_of, successful
from skep.controller.repository.stack_workloads import wanted_workloads, workload_key
from skep.model.spec import Key
from skep.model.stack import StackContents
from skep.model.state import Deploy, Exit, ServiceImage
from skep.model.urls import DomainView, UrlState, UrlView
from skep.planner.members import is_current
from skep.planner.releases.changes import Change, Release, rollback_obstacle
from skep.planner.releases.trials import Candidate, TrialFacts, TrialTimes, advanced, is_guarded, judge_trial
from skep.planner.stacks.deploy import OPEN, Gated, ServiceFacts, StackFacts
from skep.ports import Clock
from skep.store.documents import SpecDocument, readable


@dataclass(frozen=True, slots=True)
class DomainAccess:
    """The probes of services' domains, by the keys of their workloads. The defaults know of none.

    view: the last results. probed_s: the monotonic start of those probes. hurry: starts the next ones without a pause.
    """

    view: Callable[[Key], UrlView | None] = lambda key: None
    probed_s: Callable[[Key], float] = lambda key: -math.inf
    hurry: Callable[[Key], None] = lambda key: None


@dataclass(slots=True)
class _Memory:
    """The times of a generation's trial. Crashes count for containers that start after the wall time `calm_s`."""

    generation: int
    times: TrialTimes = field(default_factory=TrialTimes)
    calm_s: float = 0.0


def release_of(document: SpecDocument, cluster: str, images: Collection[ServiceImage]) -> Release:
    """The stack's revisions since its last success. `images` are those that its services are pinned to now."""
    last = next(iter(successful(document)), None)
    later = takewhile(lambda revision: revision is not last and not revision.removed, readable(document.history))
    since = [wanted_workloads(revision.spec, cluster) for revision in later]
    if last is None or last.deploy is None:
        return Release({}, since)
    ran = {image.service: image.identity for image in last.deploy.images}
    moved = {image.service for image in images if ran.get(image.service, image.identity) != image.identity}
    return Release(wanted_workloads(last.spec, cluster), since, moved | {*last.deploy.failed_later})


class Trials:
    """Follows the trial of each stack that has domains, for as long as its deploy has not succeeded."""

    def __init__(self, catalog: SpecCatalog, observations: Observations, clock: Clock) -> None:
        self._catalog = catalog
        self._observations = observations
        self._clock = clock
        self._memories: dict[Key, _Memory] = {}
        self.domains = DomainAccess()

    async def gate(self, document: SpecDocument, cluster: str) -> Gated:
        """Implements `reconciler.Gate`: store the domains that answer before the deploy changes anything.

        A deploy that follows an unsuccessful one must also bring back the domains that this one has lost.
        """
        if not self.applies(document):
            return OPEN
        deploy = current_deploy(document)
        earlier = (document.history[1].deploy if len(document.history) > 1 else None) or Deploy()
        guarded = {*deploy.guarded, *(() if earlier.succeeded else earlier.guarded)}
        for workload in await self._observations.owned_by(document.key):
            url = self.domains.view(workload.key)
            guarded.update(domain.name for domain in (url.domains if url else ()) if is_guarded(domain))
        if guarded != {*deploy.guarded}:
            deploy = replace(deploy, guarded=tuple(sorted(guarded)))
            await self._catalog.set_deploy(document, deploy, self._observations.records().term)
        return OPEN

    def applies(self, document: SpecDocument) -> bool:
        """Whether the stack's newest deploy has a trial that has not been passed."""
        is_over = document.removed or current_deploy(document).succeeded
        return not is_over and bool(_with_domains(stack_of(document.spec).contents))

    def judged(self, document: SpecDocument, facts: StackFacts, release: Release) -> StackFacts:
        """Add the state of the trial to the facts, and the reason why a failure would not be rolled back."""
        deploy = current_deploy(document)
        memory = self._memories.get(document.key)
        if memory is None or memory.generation != document.generation:
            memory = _Memory(document.generation)
            self._memories[document.key] = memory
        changes = release.changes()
        domains = _with_domains(stack_of(document.spec).contents)
        running = [service for service in facts.services if service.declared and not service.stop]
        settled = {service.name for service in running if _has_converged(service, facts)}
        if {service.name for service in running if service.name in changes} - domains.keys() - settled:
            memory.calm_s = self._clock.wall_s()  # many programs exit until their database is up
        candidates = self._candidates(document, running if changes else [], changes, settled, memory.calm_s)
        now_s = self._clock.monotonic_s()
        found = TrialFacts(tuple(candidates), frozenset(deploy.guarded), len(settled) == len(running), now_s)
        memory.times = advanced(memory.times, found)
        facts = replace(facts, trial=judge_trial(found, memory.times))
        if deploy.undoes_if_safe and not stack_of(document.spec).rollback_on_failure:
            return replace(facts, cannot_undo=rollback_obstacle(release))
        return facts

    def forget(self, key: Key) -> None:
        self._memories.pop(key, None)

    def _candidates(
        self,
        document: SpecDocument,
        services: Collection[ServiceFacts],
        changes: Mapping[str, Change],
        settled: Collection[str],
        calm_s: float,
    ) -> Iterator[Candidate]:
        """The services with domains that the deploy has reached, and that have replicas."""
        names = _with_domains(stack_of(document.spec).contents)
        for service in services:
            view = service.view
            if service.name not in names or service.generation != document.generation or not (view and view.desired):
                continue
            key = workload_key(document.key.name, service.name)
            url = self.domains.view(key)
            is_paused = url is not None and url.state is UrlState.PAUSED
            known = {domain.name: domain for domain in (url.domains if url else ())}
            change = changes.get(service.name, Change.NONE)
            counts_crashes = Change.CONTAINERS in change and service.created_in != document.generation
            crash = self._last_crash(key, max(calm_s, service.written_s)) if counts_crashes else None
            yield Candidate(
                service.name,
                change,
                ()
                if is_paused
                else tuple(known.get(name, DomainView(name, is_new=True)) for name in names[service.name]),
                is_up=service.name in settled,
                seen_s=self._clock.monotonic_s() - view.observed_age_s,
                crash=crash.error if crash else "",
                probed_s=self.domains.probed_s(key),
            )

    def _last_crash(self, key: Key, since_s: float) -> Exit | None:
        """The last crash of a container that has the workload's newest spec, and was started after `since_s`."""
        if (seen := self._observations.seen(key)) is None:
            return None
        exits = (exit for member in seen.observed.members if is_current(seen.desired, member) for exit in member.exits)
        crashes = (exit for exit in exits if exit.is_crash and exit.at_s - exit.lived_s >= since_s)
        return max(crashes, key=lambda exit: exit.at_s, default=None)


def _with_domains(contents: StackContents) -> dict[str, tuple[str, ...]]:
    return {service.name: service.options.domains for service in contents.services if service.options.domains}


def _has_converged(service: ServiceFacts, facts: StackFacts) -> bool:
    return service.generation == facts.generation and service.view is not None and service.view.converged

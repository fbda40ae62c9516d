"""Collects the facts by which a release is judged: its changes, the crashes of its containers, and its domains.

`planner.releases.trials.py` has the rules. The server judges, so the result is the same whether a client waits or not.
"""

import math
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field, replace

from skep.controller.loop.observations import Observations
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import current_deploy, stack_of
from skep.controller.state.stack_jobs import is_job
from skep.controller.state.stack_workloads import workload_key
from skep.controller.status.views import has_stopping_replica
from skep.model.domains.urls import DomainView, UrlState, UrlView
from skep.model.spec import Key, Kind
from skep.model.state import Deploy, Exit
from skep.planner.domains.proxies import is_proxy_spec
from skep.planner.explain.messages import halt_of
from skep.planner.members import is_current
from skep.planner.releases.changes import Change, Release
from skep.planner.releases.trials import (
    Candidate,
    TrialFacts,
    TrialTimes,
    advanced,
    is_guarded,
    judge_trial,
    lacks_last_probe,
    look_due_s,
    needs_probe,
)
from skep.planner.stacks.deploy import OPEN, Gated, ServiceFacts, StackFacts
from skep.ports import Clock
from skep.store.documents import SpecDocument

LOOK_S = 1.0
"""The interval between observations of a service on trial. No event reports a crash on another node."""


@dataclass(frozen=True, slots=True)
class DomainAccess:
    """The probes of services' domains, by the keys of their workloads. The defaults know of none.

    view: the last results. probed_s: the monotonic start of those probes. hurry: starts the next ones without a pause.
    keys_on: the probed workloads of a cluster.
    hold_failure: why a workload's requests did not wait through its update after a wall time, or "".
    """

    view: Callable[[Key], UrlView | None] = lambda key: None
    probed_s: Callable[[Key], float] = lambda key: -math.inf
    hurry: Callable[[Key], None] = lambda key: None
    keys_on: Callable[[str], Sequence[Key]] = lambda cluster: ()
    hold_failure: Callable[[Key, float], str] = lambda key, since_s: ""


@dataclass(slots=True)
class _Memory:
    """The times of a generation's trial. Crashes count for containers that start after the wall time `calm_s`.

    behind: the workloads of other stacks whose domains test the stack's changed proxy.
    candidates: the services that the trial checks. open: those that have not passed.
    """

    generation: int
    times: TrialTimes = field(default_factory=TrialTimes)
    calm_s: float = 0.0
    behind: Sequence[Key] = ()
    candidates: Sequence[Candidate] = ()
    open: Sequence[Candidate] = ()


class Trials:
    """Follows the trial of each stack that has domains or a proxy, for as long as its deploy has not succeeded."""

    def __init__(
        self, catalog: SpecCatalog, observations: Observations, wake: Callable[[Key], None], clock: Clock
    ) -> None:
        self._wake = wake
        self._catalog = catalog
        self._observations = observations
        self._clock = clock
        self._memories: dict[Key, _Memory] = {}
        self._awaited: dict[str, Key] = {}
        self.domains = DomainAccess()

    def applies(self, document: SpecDocument) -> bool:
        """Whether the stack's newest deploy has a trial that has not been passed."""
        is_over = document.removed or current_deploy(document).succeeded
        return not is_over and bool(_with_domains(document) or _proxies(document))

    async def gate(self, document: SpecDocument, cluster: str) -> Gated:
        """Implements `reconciler.Gate`: store the domains that answer before the deploy changes anything.

        A deploy that follows an unsuccessful one must also bring back the domains that this one has lost.
        """
        if not self.applies(document):
            return OPEN
        deploy = current_deploy(document)
        earlier = (document.history[1].deploy if len(document.history) > 1 else None) or Deploy()
        guarded = {*deploy.guarded, *(() if earlier.succeeded else earlier.guarded)}
        own = [workload.key for workload in await self._observations.owned_by(document.key)]
        for key in self.domains.keys_on(cluster) if _proxies(document) else own:
            guarded.update(domain.name for domain in self._domains_of(key) if is_guarded(domain))
        if guarded != {*deploy.guarded}:
            deploy = replace(deploy, guarded=tuple(sorted(guarded)))
            await self._catalog.set_deploy(document, deploy, self._observations.records().term)
        return OPEN

    async def judged(self, document: SpecDocument, cluster: str, facts: StackFacts, release: Release) -> StackFacts:
        """Add the state of the trial to the facts."""
        deploy = current_deploy(document)
        changes = release.changes()
        domains = _with_domains(document)
        proxies = _proxies(document) & changes.keys()
        behind = await self._behind_proxy(document, cluster) if proxies else []
        memory = self._memory(document)
        memory.behind = behind
        running = [
            service for service in facts.services if service.declared and not (service.stop or service.is_kept_job)
        ]
        settled = {service.name for service in running if _has_converged(service, facts)}
        backends = [service for service in running if service.name not in domains]
        if any(_is_out(service) or service.name in changes.keys() - settled for service in backends):
            memory.calm_s = self._clock.wall_s()  # many programs exit until their database is up
        candidates = []
        for service in running:
            is_reached = service.generation == facts.generation and service.view and service.view.desired
            if is_reached and (service.name in domains or service.name in proxies):
                change = changes.get(service.name, Change.NONE) if service.name in domains else Change.NONE
                candidate = self._candidate(document, service, change, domains.get(service.name, ()))
                candidates.append(self._as_proxy(candidate, behind, deploy) if service.name in proxies else candidate)
        now_s = self._clock.monotonic_s()
        is_pruning = any(service.is_dropped or (facts.prune and not service.declared) for service in facts.services)
        is_rolled_out = len(settled) == len(running) and not is_pruning
        found = TrialFacts(
            tuple(candidates), frozenset(deploy.guarded), is_rolled_out, now_s, self._are_all_up(document, facts)
        )
        memory.times = advanced(memory.times, found)
        services = _with_untried(facts.services, changes.keys() & domains.keys())
        trial = judge_trial(found, memory.times)
        memory.candidates = candidates
        memory.open = [candidate for candidate in candidates if candidate.name in trial.statuses]
        return replace(facts, services=services, trial=trial)

    def hurry(self, stack: Key) -> float:
        """Start the observations and probes that are due. Returns the seconds until the next watch ends."""
        memory = self._memories[stack]
        now_s = self._clock.monotonic_s()
        left_s = math.inf
        for candidate in memory.open:
            own = workload_key(stack.name, candidate.name)
            due_s = look_due_s(candidate, memory.times)
            if now_s >= min(due_s, candidate.seen_s + LOOK_S):
                self._wake(own)
            if now_s < due_s:
                left_s = min(left_s, due_s - now_s)
        for candidate in memory.candidates:
            is_due = candidate in memory.open and needs_probe(candidate, memory.times, now_s)
            if is_due or lacks_last_probe(candidate, memory.times):
                for key in (workload_key(stack.name, candidate.name), *memory.behind):
                    self._awaited[key.name] = stack
                    self.domains.hurry(key)
        return left_s

    def note_probe(self, workload: str) -> None:
        """Wake the stack that has asked for this workload's probe, if any."""
        if stack := self._awaited.pop(workload, None):
            self._wake(stack)

    def forget(self, key: Key) -> None:
        self._memories.pop(key, None)

    def _memory(self, document: SpecDocument) -> _Memory:
        memory = self._memories.get(document.key)
        if memory is None or memory.generation != document.generation:
            memory = _Memory(document.generation)
            self._memories[document.key] = memory
        return memory

    def _domains_of(self, key: Key) -> tuple[DomainView, ...]:
        """The last results of a workload. A paused site has none."""
        url = self.domains.view(key)
        return url.domains if url and url.state is not UrlState.PAUSED else ()

    def _candidate(
        self, document: SpecDocument, service: ServiceFacts, change: Change, names: Sequence[str]
    ) -> Candidate:
        """The facts of a service that the deploy has reached. `names` are its domains."""
        assert service.view
        key = workload_key(document.key.name, service.name)
        known = {domain.name: domain for domain in self._domains_of(key)}
        counts_crashes = Change.CONTAINERS in change and service.created_in != document.generation
        since_s = max(self._memory(document).calm_s, service.written_s)
        crash = self._last_crash(key, since_s) if counts_crashes else None
        return Candidate(
            service.name,
            change,
            tuple(known[name] for name in names if name in known),
            is_up=service.view.converged or self._is_replaced(key, service.view.generation),
            seen_s=self._clock.monotonic_s() - service.view.observed_age_s,
            crash=crash.error if crash else "",
            probed_s=self.domains.probed_s(key) if names else math.inf,
            has_old_containers=has_stopping_replica(self._observations.seen(key)),
        )

    def _are_all_up(self, document: SpecDocument, facts: StackFacts) -> bool:
        """Whether each service runs this deploy's spec, and each of its jobs has completed."""
        declared = stack_of(document.spec).contents.services
        jobs = {service.name for service in declared if is_job(service.name, service, document.history)}

        def is_up(service: ServiceFacts) -> bool:
            view = service.view
            if view is None or service.stop or service.generation != facts.generation:
                return False
            if service.name in jobs:
                return view.converged and view.completed >= view.desired
            return view.converged or self._is_replaced(workload_key(document.key.name, service.name), view.generation)

        return all(is_up(service) for service in facts.services if service.declared and not service.is_kept_job)

    def _is_replaced(self, key: Key, generation: int) -> bool:
        """Whether all replicas of a Swarm service are new and healthy. It converges only after Swarm's monitor."""
        seen = self._observations.seen(key)
        if seen is None or not seen.desired.in_place or seen.desired.generation != generation:
            return False
        current = (member for member in seen.observed.members if is_current(seen.desired, member))
        intact = (member for member in current if not (member.drift or member.rolled_back))
        return any(0 < member.wanted == member.running == member.updated for member in intact)

    async def _behind_proxy(self, document: SpecDocument, cluster: str) -> list[Key]:
        """The workloads with domains in other stacks. One that is stopped or in a release answers for itself."""
        found = []
        for key in self.domains.keys_on(cluster):
            workload = await self._catalog.get(key)
            if workload is None or workload.owner is None or workload.stopped:
                continue
            stack = await self._catalog.get(Key(Kind.STACK, workload.owner.stack))
            if stack and stack.key != document.key and current_deploy(stack).succeeded:
                found.append(key)
        return found

    def _as_proxy(self, candidate: Candidate, behind: Sequence[Key], deploy: Deploy) -> Candidate:
        """Add the guarded domains of other stacks to a changed proxy."""
        for key in behind:
            if own := [one for one in self._domains_of(key) if one.is_routed and one.name in deploy.guarded]:
                probed_s = min(candidate.probed_s, self.domains.probed_s(key))
                candidate = replace(candidate, domains=(*candidate.domains, *own), probed_s=probed_s)
        return candidate

    def _last_crash(self, key: Key, since_s: float) -> Exit | None:
        """The last crash of a container that has the workload's newest spec, and was started after `since_s`."""
        if (seen := self._observations.seen(key)) is None:
            return None
        exits = (exit for member in seen.observed.members if is_current(seen.desired, member) for exit in member.exits)
        crashes = (exit for exit in exits if exit.is_crash and exit.at_s - exit.lived_s >= since_s)
        return max(crashes, key=lambda exit: exit.at_s, default=None)


def _with_domains(document: SpecDocument) -> dict[str, tuple[str, ...]]:
    services = stack_of(document.spec).contents.services
    return {service.name: service.options.routed_names for service in services if service.options.domains}


def _proxies(document: SpecDocument) -> set[str]:
    return {service.name for service in stack_of(document.spec).contents.services if is_proxy_spec(service.body)}


def _with_untried(services: Sequence[ServiceFacts], watched: Collection[str]) -> tuple[ServiceFacts, ...]:
    """Mark the `watched` services that are stopped. Their trial goes on after their start."""
    return tuple(replace(one, is_untried=True) if one.stop and one.name in watched else one for one in services)


def _is_out(service: ServiceFacts) -> bool:
    """Whether the service is halted, or should run and has no ready replica."""
    view = service.view
    return view is not None and (bool(halt_of(view)) or not (view.ready or view.converged))


def _has_converged(service: ServiceFacts, facts: StackFacts) -> bool:
    return service.generation == facts.generation and service.view is not None and service.view.converged

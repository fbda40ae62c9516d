"""The leader's background work for builds: starts copies and loads, reports problems, and retries tasks."""

import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from skep.controller.builds.builds import Builds
from skep.controller.builds.loader import BuildLoader
from skep.controller.state import stack_jobs
from skep.controller.state.revisions import must_not_run
from skep.controller.state.stack_builds import builds_of
from skep.controller.state.stack_history import current_deploy
from skep.controller.workloads.swarm.status import has_restart_limit
from skep.model.builds.builds import readable
from skep.model.errors import ConflictError, RefusedError
from skep.model.json import number_at, object_at
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.views.overview import ProblemView
from skep.planner import builds as decisions
from skep.planner.builds import Spread
from skep.planner.render.service_spec import image_of
from skep.service_updates import send_update
from skep.store.documents import PROBLEMS_PATH, ReportedProblems, SpecDocument, decode, spec_of

BUILDS = "builds"
"""The name of this work in problems."""

LOOK_S = 30.0
"""The interval of reading the nodes' images. A node that joins or returns is read at once."""

TROUBLED_LOOK_S = 5.0
"""The interval of passes while a copy fails, or a node or the Swarm does not answer."""

RETRY_TASKS_S = 300.0
"""The least time between two retries of a service, in case its tasks fail for another reason."""


class BuildKeeper:
    """Keeps the wanted builds of each Swarm on all its nodes. Without builds, it calls no engine.

    `publish` replaces the problems of one source in the overview.
    """

    def __init__(
        self, builds: Builds, loader: BuildLoader, publish: Callable[[str, Sequence[ProblemView]], None]
    ) -> None:
        self._builds = builds
        self._loader = loader
        self._parts = builds.parts
        self._clock = builds.parts.clock
        self._publish = publish
        self._problems: dict[str, list[ProblemView]] = {}
        """The problems of each cluster that has wanted builds."""
        self._retried_s: dict[Key, float] = {}

    async def begin(self) -> None:
        """Take over the problems of the previous leader, so that none counts as resolved before its build is seen."""
        with suppress(RefusedError):
            stored = await self._parts.store.get(PROBLEMS_PATH)
            for _, problem in decode(ReportedProblems, stored.value).problems if stored else ():
                if problem.reason in (decisions.MISSING, decisions.NOT_COPIED):
                    self._problems.setdefault(problem.cluster, []).append(problem)
        self._show_problems()

    def start(self) -> None:
        self._parts.catalog.listeners.append(self._on_spec)
        self._parts.wakeups.listeners.append(self._on_cluster)
        self._parts.supervisor.repeat(BUILDS, self._step, self._builds.alarm)

    def _on_spec(self, key: Key, document: SpecDocument | None) -> None:
        if any(self._problems.values()) or (document and builds_of(document)):
            self._builds.alarm.ring()

    def _on_cluster(self, cluster: str) -> None:
        if cluster in self._problems:
            self._builds.alarm.ring()

    async def _step(self) -> float:
        """Take one pass over all clusters. Returns the wall time of the next one."""
        supervisor = self._parts.supervisor
        users = await self._builds.users()
        await self._builds.documents.load()
        named = {*users, *self._builds.documents.known}
        existing = named.intersection(await self._parts.clusters.names()) if named else set()
        clusters = [cluster for cluster in sorted(existing) if await self._builds.wanted(cluster)]
        self._problems = {cluster: self._problems.get(cluster, []) for cluster in clusters}
        for gone in set(supervisor.failing(BUILDS)).difference(clusters, [""]):
            supervisor.forget(BUILDS, gone)
        pauses_s = [LOOK_S if users or clusters else math.inf]
        for cluster in clusters:
            with supervisor.guard(BUILDS, cluster) as attempt:
                pauses_s.append(await self._keep(cluster, users.get(cluster, ())))
            if attempt.error:
                pauses_s.append(TROUBLED_LOOK_S)
        self._show_problems()
        return self._clock.wall_s() + min(pauses_s)

    def _show_problems(self) -> None:
        self._publish(BUILDS, [problem for problems in self._problems.values() for problem in problems])

    async def _keep(self, cluster: str, users: Sequence[SpecDocument]) -> float:
        """Take one pass over a cluster. Returns the pause before its next one."""
        if not await self._builds.is_swarm(cluster):
            return math.inf
        copies = self._builds.copies(cluster)
        current = {build for document in users for build in builds_of(document)}
        spread = await copies.look(LOOK_S)
        if not all(map(spread.holders, current)):
            spread = await copies.look(TROUBLED_LOOK_S)
        copies.start(await self._builds.wanted(cluster) - self._builds.loading)
        spread = self._builds.spread(cluster)
        self._loader.start(spread, current)
        self._report(spread, sorted(current))
        await self._builds.note_needed(cluster, current, spread)
        for document in users:
            await self._retry_tasks(document, spread)
        now_s = self._clock.monotonic_s()
        retries_s = [failure.next_s - now_s for failure in spread.failures.values() if failure.next_s > now_s]
        has_failures = spread.failures or current.intersection(spread.load_failures)
        is_troubled = has_failures or any(holding.error for holding in spread.holdings)
        return min([TROUBLED_LOOK_S if is_troubled else LOOK_S, *retries_s])

    def _report(self, spread: Spread, current: Sequence[str]) -> None:
        before = {problem.id: problem for problem in self._problems[spread.cluster]}
        since_s = {id: problem.since_s for id, problem in before.items()}
        found = (problem for build in current for problem in decisions.problems(spread, build, before))
        now_s = self._clock.wall_s()
        self._problems[spread.cluster] = [replace(problem, since_s=since_s.get(problem.id, now_s)) for problem in found]

    async def _retry_tasks(self, document: SpecDocument, spread: Spread) -> None:
        """Give a service new tasks if its restart policy has given up on a node that now has its build."""
        spec = spec_of(document.spec)
        if not isinstance(spec, WorkloadSpec) or not has_restart_limit(spec):
            return
        now_s = self._clock.monotonic_s()
        is_early = now_s - self._retried_s.get(spec.key, -math.inf) < RETRY_TASKS_S
        is_lacking = spread.for_tasks(spec.image).lacking(spec.image) or not spread.holders(spec.image)
        if is_early or is_lacking or document.paused or must_not_run(document):
            return
        if await self._is_given_up(document, spec):
            return
        manager = await self._parts.clusters.manager(spread.cluster)
        for service in await manager.services({"name": [spec.name]}):
            if service.name != spec.name or image_of(service.spec) != spec.image:
                continue
            tasks = await manager.tasks({"service": [service.id]})
            if not decisions.lacked_build(service, tasks, is_once=spec.restart.once):
                continue
            template = object_at(service.spec, "TaskTemplate")
            forced = {**template, "ForceUpdate": number_at(template, "ForceUpdate") + 1}
            with suppress(ConflictError):  # the next pass sees the other update
                await send_update(
                    manager, service, {**service.spec, "TaskTemplate": forced}, may_rerun=True, tasks=tasks
                )
                self._retried_s[spec.key] = now_s
                text = f"replacing its tasks, because a node had lacked {readable(spec.image)}"
                await self._parts.event_log.announce(str(spec.key), "Retried", text)

    async def _is_given_up(self, document: SpecDocument, spec: WorkloadSpec) -> bool:
        """Whether the workload is a stack's job whose release has failed, or was rolled back."""
        stack = await self._parts.catalog.get(Key(Kind.STACK, spec.stack.stack)) if spec.stack else None
        if stack is None or spec.stack is None or not stack_jobs.is_job(spec.stack.service, spec.stack, stack.history):
            return False
        return current_deploy(stack).failed or stack_jobs.is_left_behind(stack, document)

"""The handler for groups of machines and of hosts."""

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, replace
from functools import partial

from skep.controller.admission.leaving_hosts import LeavingHosts
from skep.controller.groups.homes import GroupHomes
from skep.controller.groups.hosts.backend import HostGroups
from skep.controller.kinds.handler import Candidate, Update
from skep.controller.kinds.members import KindParts, MemberCandidate, MemberKind
from skep.controller.loop.backend import Backend
from skep.model.errors import RefusedError
from skep.model.spec import Allocation, GroupSpec, Key, Kind, Spec
from skep.model.stacks.risks import Road
from skep.model.views.views import ApplyOptions, ChangeView
from skep.planner.stacks.risks import Acceptance, Judgement, judge_risks
from skep.specs.parse import ParsedSpec
from skep.store.documents import SpecDocument


@dataclass(frozen=True, slots=True)
class _Candidate(MemberCandidate):
    """A group of a request. Its risks depend on the request's other groups, which may list its hosts."""

    judge: Callable[[], Awaitable[Judgement]]

    async def risks(self) -> Judgement:
        return await self.judge()


class GroupKind(MemberKind):
    """Handles groups. A group's count is its size."""

    kind = Kind.GROUP
    pause_notes = ()

    def __init__(
        self, parts: KindParts, backend: Callable[[int], Backend], homes: GroupHomes, hosts: HostGroups
    ) -> None:
        super().__init__(parts, backend)
        self._homes = homes
        self._hosts = hosts

    async def admit(self, parsed: ParsedSpec, request: Sequence[Spec], options: ApplyOptions) -> Candidate:
        acceptance = Acceptance(options.road, options.accepted_losses)
        return _Candidate(self._parts, parsed, options, partial(self._judge, parsed.spec.key, request, acceptance))

    async def _judge(self, key: Key, request: Sequence[Spec], acceptance: Acceptance) -> Judgement:
        """Judge the data on the hosts that the request removes from this group."""
        leaving = LeavingHosts(self._hosts, self._parts.checks.risks.pins)
        return judge_risks(key.name, await leaving.risks(key, await self._hosts.stored(request)), acceptance)

    async def rolled_back(self, document: SpecDocument, to: int | None, accepted_losses: Collection[str]) -> Update:
        """A rollback keeps the present hosts, unless its revision has none."""
        update = await super().rolled_back(document, to, accepted_losses)
        judgement = await self._judge(document.key, [update.spec], Acceptance(Road.BY_HAND, accepted_losses))
        return replace(update, remarks=(*update.remarks, *judgement.remarks))

    def with_count(self, spec: Spec, count: int) -> Spec:
        assert isinstance(spec, GroupSpec)
        if spec.allocation.logical_ids:
            raise RefusedError(f"group {spec.id} uses LogicalIDs. To scale it, edit that list and apply the spec")
        return replace(spec, allocation=Allocation(size=count))

    def _restored(self, old: Spec, present: Spec) -> Spec:
        """Return the spec that a rollback stores. The present hosts need the present way to log in to them."""
        spec = super()._restored(old, present)
        assert isinstance(spec, GroupSpec) and isinstance(present, GroupSpec)
        has_other_hosts = spec != old and self._hosts.topology.lender(present)
        return replace(spec, instance=present.instance) if has_other_hosts else spec

    async def free(self, key: Key, forget: Callable[[], Awaitable[SpecDocument]]) -> ChangeView:
        """Free the group. Also release its hosts, and forget a Swarm that it has formed on another server."""
        abandoned = await self._homes.formed_elsewhere(key)
        hosts = await self._hosts.place_of(key)

        async def release() -> SpecDocument:
            document = await forget()
            if hosts:
                await self._hosts.release(hosts)
            if abandoned:  # its managers are out of reach, so the group must be able to form a new Swarm
                await self._hosts.parts.clusters.forget(abandoned)
            return document

        return await super().free(key, release)

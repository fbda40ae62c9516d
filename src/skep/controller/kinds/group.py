"""The handler for groups of machines and of hosts."""

from collections.abc import Awaitable, Callable
from dataclasses import replace

from skep.controller.groups.homes import GroupHomes
from skep.controller.groups.hosts.backend import HostGroups
from skep.controller.kinds.members import KindParts, MemberKind
from skep.controller.loop.backend import Backend
from skep.model.errors import RefusedError
from skep.model.spec import Allocation, GroupSpec, Key, Kind, Spec
from skep.model.views.views import ChangeView
from skep.store.documents import SpecDocument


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

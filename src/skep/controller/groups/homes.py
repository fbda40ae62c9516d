"""Keeps a group whose machines live on one host with that host's server, its *home*.

Another server's plugin would list none of these machines. It would create them again, or finish the group's deletion.
"""

from contextlib import suppress
from dataclasses import dataclass, replace

from skep.controller.clusters.topology import Place, Topology
from skep.controller.state.specs import SpecCatalog
from skep.model.errors import NotFoundError, UnavailableError
from skep.model.leadership import Home, Host
from skep.model.phrases import LIVES_ELSEWHERE
from skep.model.remarks import Remark, as_notes
from skep.model.spec import GroupSpec, Key, Kind, Spec
from skep.model.state import Role
from skep.model.views.views import ChangeView, PlanView
from skep.ports import Plugins, StaysOnHost, Store, can
from skep.store.documents import HOMES_PATH, decode, encode, home_path, spec_of


@dataclass(frozen=True, slots=True)
class Hold:
    """Why this server must leave a group's machines alone.

    `elsewhere`: the group, or the other role of its Swarm, lives on another server.
    """

    why: str
    elsewhere: bool = False


class GroupHomes:
    """The homes of groups, as the server on `host` sees them. Without a `host`, there is no other server."""

    def __init__(
        self, store: Store, plugins: Plugins, host: Host | None, catalog: SpecCatalog, topology: Topology
    ) -> None:
        self._store = store
        self._plugins = plugins
        self._host = host
        self._catalog = catalog
        self._topology = topology

    async def begin(self) -> None:
        """Delete all homes if this is a single server. It is then the home of all groups of a copied store."""
        if self._host is None:
            for stored in await self._store.list(HOMES_PATH):
                await self._store.delete(stored.key)

    async def elsewhere(self, spec: GroupSpec) -> str:
        """Say on which other server the group lives, or return ""."""
        home = await self._home(spec)
        if self._host is None or home is None or home.host.id == self._host.id:
            return ""
        with suppress(NotFoundError, UnavailableError):
            if home.is_presumed and not await self._stays(spec):
                return ""
        name = home.host.name
        is_namesake = home.host.name == self._host.name
        where = f"{name}, in another state directory than the leader's" if is_namesake else name
        return (
            f"{LIVES_ELSEWHERE(group=spec.id, where=where)}. Run `skep leader take` on that server. It may have a "
            f"new name: its file host-id begins with {home.host.id[:8]}. A copy in SQLite must be served with its "
            f"--state-dir. If it is gone for good, run `skep group free {spec.id}` and apply the group again"
        )

    async def of_cluster(self, cluster: str) -> str:
        """Say on which other server the cluster's managers live, or return ""."""
        key = next((place.key for place in await self._manager_groups() if place.cluster == cluster), None)
        spec = await self._stored(key) if key else None
        return await self.elsewhere(spec) if spec else ""

    async def formed_elsewhere(self, key: Key) -> str:
        """The cluster that this group forms on another server, or ""."""
        cluster = next((place.cluster for place in await self._manager_groups() if place.key == key), "")
        return cluster if cluster and await self.of_cluster(cluster) else ""

    async def hold(self, spec: GroupSpec) -> Hold | None:
        """The reason why this server must leave the group's machines alone, if any."""
        if self._host is None:
            return None
        if why := await self.elsewhere(spec):
            return Hold(why, elsewhere=True)
        try:
            is_new = await self._stays(spec) and await self._home(spec) is None
        except (NotFoundError, UnavailableError) as error:
            return Hold(f"the leader, server {self._host.name}, cannot use plugin {spec.instance.plugin}: {error}")
        why = await self._partners_elsewhere(spec) if is_new else ""
        return Hold(why, elsewhere=True) if why else None

    async def _partners_elsewhere(self, spec: GroupSpec) -> str:
        """Say on which other server the other role of the group's Swarm lives, or return "".

        Workers and their managers share a home. Otherwise no server could let the workers join.
        """
        groups = await self._catalog.list(Kind.GROUP)
        own = self._topology.place_of(spec, groups)
        if not own.cluster:
            return ""
        for place in self._topology.places(groups):
            is_partner = place.cluster == own.cluster and {place.role, own.role} == {Role.MANAGER, Role.WORKER}
            partner = await self._stored(place.key) if is_partner else None
            if partner and (why := await self.elsewhere(partner)):
                return why
        return ""

    async def settle(self, spec: GroupSpec) -> None:
        """Store this server as the group's home, or remove the home if the group can move. Precedes all its actions.

        Raises UnavailableError if the plugin or the store is unreachable.
        """
        if self._host is None or await self.elsewhere(spec):
            return
        home = Home(self._host) if await self._stays(spec) else None
        if home == await self._home(spec):
            return
        path = home_path(spec.key)
        if home:
            await self._store.put(path, encode(home))
        else:
            await self._store.delete(path)

    async def noted(self, change: ChangeView) -> ChangeView:
        """Add where a changed group lives. Stores a new home at once, so that the note survives a hand-over."""
        spec = await self._stored(Key.parse(change.key)) if self._host else None
        if spec is None:
            return change
        if hold := await self.hold(spec):
            return replace(change, remarks=(*change.remarks, Remark(hold.why)))
        await self.settle(spec)
        notes = () if change.change == "removed" else await self._notes(spec)
        return replace(change, remarks=(*change.remarks, *as_notes(notes)))

    async def planned(self, plan: PlanView, spec: Spec) -> PlanView:
        """Add that a group lives on this server. The plan of a held group has its own note."""
        if self._host is None or not isinstance(spec, GroupSpec) or await self.hold(spec):
            return plan
        return (
            plan
            if plan.change == "unchanged"
            else replace(plan, remarks=(*plan.remarks, *as_notes(await self._notes(spec))))
        )

    async def _notes(self, spec: GroupSpec) -> tuple[str, ...]:
        if self._host is None or not await self._stays(spec):
            return ()
        return (f"the machines live on server {self._host.name}, and are managed only while it leads",)

    async def _manager_groups(self) -> list[Place]:
        places = self._topology.places(await self._catalog.list(Kind.GROUP)) if self._host else ()
        return [place for place in places if place.role is Role.MANAGER]

    async def _stored(self, key: Key) -> GroupSpec | None:
        document = await self._catalog.get(key) if key.kind is Kind.GROUP else None
        spec = spec_of(document.spec) if document else None
        return spec if isinstance(spec, GroupSpec) else None

    async def _home(self, spec: GroupSpec) -> Home | None:
        stored = await self._store.get(home_path(spec.key)) if self._host else None
        return decode(Home, stored.value) if stored else None

    async def _stays(self, spec: GroupSpec) -> bool:
        """Whether the group's plugin creates its machines on the server's own host."""
        plugin = self._plugins.instance(spec.instance.plugin)
        return can(plugin, StaysOnHost) and await plugin.stays_on_host()

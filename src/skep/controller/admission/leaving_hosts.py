"""Finds the data that a change of groups leaves behind on the hosts that it removes.

A pinned volume keeps its host in the Swarm (`planner/data_blocks.py`). Host folders and other volumes do not, so the
change needs consent.
"""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from skep.controller.groups.hosts.backend import HostGroups
from skep.controller.groups.hosts.group import LIST_S, listed_by
from skep.controller.volume_pins import Pins
from skep.model.errors import SkepError
from skep.model.spec import Key
from skep.model.stacks.risks import Risk
from skep.model.volumes.volumes import volumes_on
from skep.planner.data_blocks import left_data_risk, unseen_host_risk
from skep.planner.explain.drain_effects import only_copies
from skep.planner.volume_backups.members import proxy_volumes
from skep.store.documents import SpecDocument


@dataclass(frozen=True, slots=True)
class LeavingHosts:
    """Judges the hosts that no group lists after a change. It asks the Swarm only if there are any."""

    groups: HostGroups
    pins: Pins

    async def risks(self, key: Key, after: Sequence[SpecDocument], ending: Collection[str] = ()) -> list[Risk]:
        """The risks of the hosts that this group removes. A dead host has none, so it can always be removed.

        after: all groups once the change is stored.
        ending: the services that the change deletes.
        """
        parts = self.groups.parts
        group = self.groups.among(await self.groups.stored()).get(key)
        if group is None:
            return []
        listed = listed_by(self.groups.among(after).values(), group.cluster)
        records = await parts.roster.of(group.cluster)
        leaving = {address: record for address, record in records.items() if record.node_id and address not in listed}
        own = {address: record for address, record in leaving.items() if address in group.hosts}
        if not own:
            return []
        try:
            async with asyncio.timeout(LIST_S):
                copies = await self._only_copies(group.cluster, [record.node_id for record in leaving.values()], ending)
        except (SkepError, TimeoutError) as error:
            why = str(error) or f"no response within {LIST_S:g} s"
            alive = (address for address, record in own.items() if not parts.logins.last(record.endpoint).error)
            return [unseen_host_risk(address, why) for address in alive]
        return [left_data_risk(address, data) for address, host in own.items() if (data := copies.get(host.node_id))]

    async def _only_copies(
        self, cluster: str, node_ids: Collection[str], ending: Collection[str]
    ) -> Mapping[str, Mapping[str, Sequence[str]]]:
        """Like `only_copies`, without the pinned volumes, and without the proxy's, which orders new certificates."""
        manager = await self.groups.parts.clusters.manager(cluster)
        nodes = await manager.nodes()
        services = [service for service in await manager.services() if service.name not in ending]
        tasks = await manager.tasks({"desired-state": ["running"]})
        specs = await self.pins.declared(cluster)
        may_stay = await self.pins.may_stay(cluster, specs)
        spared = proxy_volumes(specs).union(*map(volumes_on, nodes))
        return only_copies(node_ids, nodes, services, tasks, lambda volume: volume in spared or may_stay(volume))

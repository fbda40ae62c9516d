"""Tells the hosts of an installation which containers their shutdown hooks must keep."""

import asyncio
from collections.abc import Mapping

from skep.controller.groups.hosts.group import HostParts
from skep.controller.loop.alarm import Alarm
from skep.controller.state.unsaved import UnsavedRecords
from skep.model.errors import SkepError, StaleTermError
from skep.model.hosts.hosts import HostRecord
from skep.planner.unsaved.keeping import shutdown_list
from skep.ports import HostControl

SHUTDOWN_LISTS = "the hosts' shutdown hooks"
"""The name of this work."""

LOOK_S = 10.0
"""The pause between two steps, and so before the next try after a failure."""

RESEND_S = 60.0
"""The pause before a host with found data gets the same list again. Its hook may have come or gone."""

SEND_S = 20.0
"""The time for a host to take its list. An unresponsive one delays the next lists of the others."""


class ShutdownLists:
    """The leader's task that keeps each host's list equal to the finds in its running containers.

    A list lasts until the host's next boot, like those containers. A new leader sends each host its list once.
    """

    def __init__(self, cluster: str, records: UnsavedRecords, hosts: HostParts, control: HostControl) -> None:
        self._cluster = cluster
        self._records = records
        self._hosts = hosts
        self._control = control
        self._sent: dict[str, tuple[Mapping[str, str], float]] = {}
        """By node ID, the list that its host is known to have, and the monotonic time at which it got that."""
        self._hooked: dict[str, bool] = {}
        """By node ID, whether its host has a hook and has taken its last list. A host counts until it fails."""
        self.alarm = Alarm(hosts.clock)
        records.documents.listeners.append(self.alarm.ring)

    def hooked_nodes(self, cluster: str) -> set[str]:
        """The IDs of the cluster's nodes on which a clean stop of Docker keeps the containers with found data."""
        return {id for id, is_hooked in self._hooked.items() if is_hooked and cluster == self._cluster}

    async def step(self) -> float:
        """Send the lists that have changed. Returns the wall time of the next step."""
        finds = (await self._records.of(self._cluster)).finds
        nodes = self._hosts.nodes.get(self._cluster, {})
        hosts = [host for host in (await self._hosts.roster.of(self._cluster)).values() if host.node_id]
        self._hooked = {host.node_id: self._hooked.get(host.node_id, True) for host in hosts}
        up = (host for host in hosts if host.node_id in nodes and nodes[host.node_id].state != "down")
        await asyncio.gather(*(self._send(host, shutdown_list(finds, host.node_id)) for host in up))
        return self._hosts.clock.wall_s() + LOOK_S

    async def _send(self, host: HostRecord, names: Mapping[str, str]) -> None:
        """Send a list, unless the host has it and it is empty or recent."""
        node_id = host.node_id
        now_s = self._hosts.clock.monotonic_s()
        sent, sent_s = self._sent.get(node_id, (None, 0.0))
        if sent == names and (not names or now_s - sent_s < RESEND_S):
            return
        self._sent.pop(node_id, None)
        try:
            async with asyncio.timeout(SEND_S):
                self._hooked[node_id] = await self._control.keep_at_shutdown(host.endpoint, names)
        except StaleTermError:
            raise
        except (SkepError, TimeoutError):
            self._hooked[node_id] = False
        else:
            self._sent[node_id] = names, now_s

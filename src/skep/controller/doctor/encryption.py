"""Follows an installation's setting `encrypt`. The stacks encrypt their own networks, as they create them."""

import math
from collections.abc import Callable, Sequence

from skep.controller.doctor.join_tests import JoinTests
from skep.controller.groups.hosts.group import HostParts
from skep.controller.loop.alarm import Alarm
from skep.controller.runs.jobs import Jobs
from skep.model.doctor.encryption import EncryptionView, is_encrypted
from skep.model.installation.installed import Installed
from skep.model.stacks.stack_objects import ClusterObject
from skep.model.swarm.nodes import address_of
from skep.model.views.overview import ProblemView
from skep.planner.doctor.public_traffic import forbids_plain, mesh_request, plain_networks, plain_problem, used_networks
from skep.planner.doctor.subnets import Usage, is_ingress, live_usage, overlays

ENCRYPTION = "the networks' encryption"
"""The name of this work."""

# The pause between two looks: usually, and while a new leader has yet to list the nodes.
LOOK_S = 60.0
FIRST_LOOK_S = 3.0

MESH_PAUSE_S = 10.0
"""The time in which the nodes give up a removed network of the routing mesh."""


class Encryption:
    """The leader's task that reports plain networks, and replaces the routing mesh's, which is in no stack's file."""

    def __init__(
        self,
        own: Installed,
        hosts: HostParts,
        jobs: Jobs,
        tests: JoinTests,
        publish: Callable[[str, Sequence[ProblemView]], None],
    ) -> None:
        self._cluster = own.name
        self._encrypt = own.encrypt
        self._hosts = hosts
        self._jobs = jobs
        self._tests = tests
        self._publish = publish
        self._is_mesh_pending = own.encrypt is not None
        """Whether the mesh's network may be missing. An earlier leader may have removed it."""
        self._removed: ClusterObject | None = None
        self.alarm = Alarm(hosts.clock)

    async def repeat_tests(self) -> EncryptionView:
        """Test the hosts that have not passed at once, since a user may have opened a firewall."""
        self._tests.repeat()
        self.alarm.ring()
        return await self.view()

    async def view(self) -> EncryptionView:
        findings = await self._tests.results(self._cluster) if self._encrypt else []
        return EncryptionView(self._is_mesh_pending or findings is None, tuple(findings or ()))

    async def step(self) -> float:
        """Look at the networks if the setting needs that, and return the wall time of the next look."""
        clock = self._hosts.clock
        if not (nodes := self._hosts.nodes.get(self._cluster)):
            return clock.wall_s() + FIRST_LOOK_S
        encrypt = self._encrypt
        is_forbidden = forbids_plain([address_of(node) for node in nodes.values()], encrypt=encrypt)
        plain: list[str] = []
        if is_forbidden or self._is_mesh_pending or encrypt:
            usage = await self._usage()
            plain = plain_networks(usage) if is_forbidden else []
            if encrypt is not None:
                await self._replace_mesh(usage, encrypt=encrypt)
        self._publish(ENCRYPTION, [plain_problem(self._cluster, plain, encrypt=encrypt)] if plain else [])
        return math.inf if encrypt is False else clock.wall_s() + LOOK_S

    async def _usage(self) -> Usage:
        async with self._jobs.manager(self._cluster) as manager:
            attached = await manager.tasks({"runtime": ["attachment"]})
            return live_usage(await manager.cluster_objects("network"), await manager.services(), attached)

    async def _replace_mesh(self, usage: Usage, *, encrypt: bool) -> None:
        """Give the routing mesh a network that follows the setting, unless a service uses the old one."""
        mesh = next(filter(is_ingress, usage.networks), None)
        if mesh and is_encrypted(mesh.spec) != encrypt and mesh.name not in used_networks(usage):
            self._is_mesh_pending = True
            self._removed = mesh
            async with self._jobs.manager(self._cluster) as manager:
                await manager.remove_network(mesh.id)
            await self._hosts.clock.sleep(MESH_PAUSE_S)
            mesh = None
        if mesh is None and self._is_mesh_pending:
            async with self._jobs.manager(self._cluster) as manager:
                others = overlays(await manager.cluster_objects("network"))
                await manager.create_network(mesh_request(self._removed, others, encrypt=encrypt))
        self._is_mesh_pending = False

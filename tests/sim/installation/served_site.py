"""Three managers with a database, whose controller is an installed server. The other servers only reply."""

from collections.abc import Awaitable, Callable
from dataclasses import replace

from skep.model.installation.installed import (
    ExpectedServers,
    Installed,
    RepositoryDelivery,
    RepositoryOffer,
    ServerReply,
)
from skep.model.stack import NAMESPACE_LABEL
from skep.model.stacks.open_ports import open_ports
from skep.model.volume_backups.transfers import Transfer, TransferKind
from skep.planner.stacks.objects import references
from tests.fakes.restic import REPOSITORY
from tests.sim.loop import run
from tests.sim.own_hosts import A, B, C, managers
from tests.sim.site.installation import CLUSTER, VOLUME, Installation

CURRENT = ServerReply("build", "digest")
EXPECTED = ExpectedServers(CURRENT.build, dict.fromkeys((A, B, C), CURRENT.settings))
SILENT = ServerReply(error="connection refused")
DB = {"Name": "db", "Image": "web:1", "Count": 1, "Mounts": [{"Source": VOLUME, "Target": "/data"}]}


class ServedSite(Installation):
    """`replies` are those of the other servers, while their hosts run."""

    def __init__(self) -> None:
        super().__init__(1)
        sim, self.replies = self.sim, {B: CURRENT, C: CURRENT}
        sim.doctor, sim.disk_check_s, sim.clean_images = {}, 0, frozenset()
        sim.installed, sim.ask_server = Installed(CLUSTER, A, CURRENT.settings, build=CURRENT.build), self._ask

    async def _ask(self, address: str) -> ServerReply:
        return self.replies[address] if self.site.hosts[address].engine.alive else SILENT

    async def open(self, *documents: object) -> None:
        await self.begin()
        await self.site.apply(managers(A, B, C), DB)
        await self.sim.converged(300)
        self.restic.write(self.site.hosts[self.db_host].engine, VOLUME, "a row")

    def offers(self, password: str) -> dict[str, RepositoryOffer]:
        secrets, declared = {"RESTIC_PASSWORD_FILE": password.encode()}, self.sim.repositories
        return {name: RepositoryOffer(repository.url, {}, "", secrets) for name, repository in declared.items()}

    async def deliver(self, password: str) -> list[RepositoryDelivery]:
        return await self.core.installation.repositories.deliver(self.offers(password), "ann")

    async def set_url(self, url: str) -> None:
        self.sim.repositories = {REPOSITORY.name: replace(REPOSITORY, url=url)}
        await self.restart()

    def passwords(self) -> list[str]:
        """The contents of the Swarm's secrets."""
        objects = self.site.swarm.objects
        return sorted(objects.contents[secret.id].decode() for secret in objects.listed("secret"))

    def ways_out(self) -> dict[str, bool]:
        """By name, whether each service of a stack has a port, or lacks internal networks."""
        networks = self.site.swarm.objects.listed("network")
        internal = {network.id for network in networks if network.spec.get("Internal")}
        found = {}
        for service in (service for service in self.site.swarm.services.listed() if NAMESPACE_LABEL in service.labels):
            joined = {name for kind, name in references(service.spec) if kind == "network"}
            found[service.name] = any(open_ports(service.spec)) or not joined or not joined <= internal
        return found

    async def ended(self) -> Transfer:
        while (record := self.core.transfers.records.of(CLUSTER, VOLUME)).active:
            await self.clock.sleep(1)
        return record.transfers[0]

    async def back_up(self) -> str:
        await self.transfer(TransferKind.BACKUP)
        return (await self.ended()).state


def served(body: Callable[[ServedSite], Awaitable[None]]) -> None:
    async def main() -> None:
        site = ServedSite()
        try:
            await site.open()
            await body(site)
        finally:
            await site.life.kill()
        assert not site.sim.world.violations, site.sim.world.violations

    run(main, 86_400)

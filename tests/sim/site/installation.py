"""Five hosts with every feature turned on, and a client that commits rows. Alerts are judged at the receiver."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

from skep.model.alerts import Alert, AlertState, Receiver, ReceiverKind
from skep.model.errors import UnavailableError
from skep.model.spec import StackSpec
from skep.model.stack import ServiceOptions
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferRequest
from skep.specs.compose.host import Host
from skep.specs.compose.reader import read_stack
from skep.store.memory import MemoryStore
from tests.fakes.restic import REPOSITORY, Content, writers
from tests.sim.loop import run
from tests.sim.maintenance.maintained import ANN, DB, HOSTS, WEB, Fleet
from tests.sim.own_hosts import A, B, C, D, E, managers, workers
from tests.sim.stack_files import request, service, shop

CLUSTER, VOLUME = "managers", "data"
JOB_S, BACKUP_S = 300, 600

OPS = Receiver("ops", ReceiverKind.WEBHOOK, "https://example.org/ops", update_s=60)
ALIVE = Receiver("alive", ReceiverKind.HEARTBEAT, "https://example.org/ping", on=())

POLICY = {"To": REPOSITORY.name, "Schedule": f"@every {BACKUP_S}s", "Keep": {"Last": 3}}
SAVED_DB = DB | {"Networks": ["shop_default"], "Mounts": [{"Source": VOLUME, "Target": "/data", "Backup": POLICY}]}
JOB = {"Name": "job", "Image": "web:1", "Args": ["exit 0"], "Schedule": f"@every {JOB_S}s"}

URL = "https://shop.test/health"
SHOP = shop(replace(service("front", replicas=2, Healthcheck=WEB["HealthCheck"]), options=ServiceOptions(url=URL)))
NETWORK = {**SHOP.contents.networks[0], "IPAM": {"Config": [{"Subnet": "10.90.0.0/24"}]}}
SHOP = replace(SHOP, contents=replace(SHOP.contents, networks=(NETWORK,)))

WIKI_FILE = f"""
x-skep:
  backup: {{to: offsite, schedule: "@every {BACKUP_S}s", keep: {{last: 2}}, drill: "@every {BACKUP_S}s"}}
services:
  db:
    image: web:1
    volumes: [data:/data, files:/files]
    healthcheck: {{test: "true", interval: 1s}}
    deploy: {{placement: {{constraints: [node.role==worker]}}}}
    x-skep: {{dump_of: data, dump: dump-it, load: load-it, verify: verify-it}}
networks:
  default: {{ipam: {{config: [subnet: 10.91.0.0/24]}}}}
volumes:
  data:
  files: {{x-skep: {{backup: {{while: running}}}}}}
"""
DATABASES = {"db": VOLUME, "wiki_db": "wiki_data"}


class Disk(MemoryStore):
    """Takes only documents of less than `free_bytes`."""

    free_bytes = float("inf")

    async def put(self, key: str, value: bytes, **checks: Any) -> int:
        if len(value) >= self.free_bytes:
            raise UnavailableError("cannot write to the store: database or disk is full")
        return await super().put(key, value, **checks)


class Installation(Fleet):
    """`rows` are the acknowledged ones. `status` is that of `URL` while the shop and the database run."""

    has_wiki = False

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        sim, self.rows, self.restic = self.sim, list[int](), self.sim.world.restic
        sim.store = self.disk = Disk()
        sim.receivers, sim.doctor, sim.disk_check_s = (OPS, ALIVE), {CLUSTER: "@every 15m"}, 300
        sim.repositories = {REPOSITORY.name: replace(REPOSITORY, check="@every 20m")}
        sim.clean_images = frozenset({CLUSTER})
        self.status, sim.url_probes.sites[URL] = 200, self._respond

    def _respond(self) -> int:
        is_up = all(self.site.swarm.services.find(name) and self.replicas(name) for name in ("shop_front", "db"))
        return self.status if is_up else 503

    async def open(self, *documents: object) -> None:
        await self.begin()
        await self.site.apply(managers(A, B, C), workers(D, E))
        await self.sim.converged(300)
        self.restic.add_secret(self.site.swarm)
        await self.core.commands.apply(request(SHOP), ANN)
        await self.sim.converged(300)
        await self.site.apply(WEB, SAVED_DB, JOB)
        await self.sim.converged(300)

    async def deploy_wiki(self, image: str = "web:1") -> None:
        """A stack with a dump, whose backups and drills are due with those of `db`."""
        self.has_wiki = True
        files = {"/wiki.yml": WIKI_FILE.replace("web:1", image).encode(), "/.env": b""}
        contents = read_stack(["/wiki.yml"], "wiki", Host(files.__getitem__, {}, "/")).contents
        await self.core.commands.apply(request(StackSpec("wiki", contents)), ANN)

    async def transfer_wiki(self, kind: StackTransferKind) -> None:
        await self.core.sets.start(StackTransferRequest(kind, "wiki", "ann", force=True))

    async def commit(self) -> None:
        while True:
            hosts = [host.engine for host in self.site.hosts.values() if host.engine.alive]
            for name, volume in DATABASES.items():
                serving = [host for host in hosts if name in writers(host, volume)]
                assert len(serving) <= 1, "two databases run"
                for host in serving:
                    assert not self.copy_on(host.name, volume).torn, f"{name} runs on a torn copy on {host.name}"
                    self.rows.append(len(self.rows) + 1)
                    self.restic.write(host, volume, self.rows[-1])
            await self.clock.sleep(2)

    def copy_on(self, host: str, volume: str = VOLUME) -> Content:
        return self.restic.content(self.site.hosts[host].engine, volume) or Content()

    def lost_rows(self) -> set[int]:
        """The rows that no intact volume and no readable snapshot has."""
        repository = self.restic.repository
        saved = (snapshot.content for snapshot in repository.snapshots if repository.can_read(snapshot))
        copies = (self.copy_on(host, volume) for host in HOSTS for volume in DATABASES.values())
        return set(self.rows).difference(*(copy.rows for copy in (*saved, *copies) if not copy.torn))

    async def transfer(self, kind: TransferKind, **fields: Any) -> Transfer:
        return await self.core.transfers.start(TransferRequest(kind, VOLUME, "ann", **fields))

    # --- The receivers

    def alerts(self) -> list[Alert]:
        """Each problem that was told as new."""
        messages = {message.id: message for message in self.sim.senders.accepted(OPS.name)}.values()
        return [alert for message in messages for alert in message.problems if alert.state is AlertState.NEW]

    def open_alerts(self) -> list[Alert]:
        last = {alert.id: alert for message in self.sim.senders.accepted(OPS.name) for alert in message.problems}
        return [alert for alert in last.values() if alert.state is not AlertState.RESOLVED]

    def silence_s(self) -> float:
        """The time since the last heartbeat."""
        beats = (attempt.at_s for attempt in self.sim.senders.attempts if attempt.receiver == ALIVE.name)
        return self.clock.monotonic_s() - max(beats, default=0.0)


def installed(body: Callable[[Installation], Awaitable[None]], seed: int = 1) -> None:
    async def main() -> None:
        site = Installation(seed)
        client = asyncio.create_task(site.commit())
        try:
            await site.open()
            await body(site)
            assert not client.done(), client.exception()
            assert not site.life.task.done(), site.life.task.exception()
        finally:
            client.cancel()
            await site.life.kill()
        assert not site.sim.world.violations, site.sim.world.violations

    run(main, 86_400)

"""examples/self-hosted on a real Swarm of three managers and two workers, with the commands of its README."""

import asyncio
import itertools
import json
import os
import random
import re
import shutil
import subprocess
from base64 import b64decode
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from skep.docker.engine import DockerEngines
from skep.ports import SharedStore
from skep.store.replicated import ReplicatedStore
from skep.store.swarm import SwarmDriver
from tests.conditions import until
from tests.e2e.conftest import MakeSkep
from tests.e2e.machine import ask, docker
from tests.e2e.skep import SKEP
from tests.e2e.specs import QUICKSTART, changed, document, quickstart
from tests.e2e.waiting import WITHIN_S, eventually, phase
from tests.e2e.watch import Watch
from tests.e2e.world import Seen, World
from tests.engines.host import HostEngine
from tests.fakes.store_swarm import KEY
from tests.store.linearizability import Outcome, run_round

pytestmark = [pytest.mark.docker, pytest.mark.slow]

EXAMPLE = QUICKSTART.parent / "self-hosted"
SERVICE = "com.docker.swarm.service.name"
LOOK_S = 0.25
LONG_S = 5 * WITHIN_S
RELEASES = {"skep/skep:2": "ENV RELEASE=2", "skep/skep:broken": "ENV SKEP_STORE_KEY=/etc/passwd"}
"""The broken one starts, but cannot read the store."""


@dataclass
class Site:
    """The Swarm, and a copy of the example. The skep that formed the Swarm has stopped."""

    world: World
    folder: Path

    def __post_init__(self) -> None:
        self.host = self.world.skep.engine
        self.managers = {self.world.socket(one): one for one in self.world.machines("managers")}
        self.workers = [self.world.socket(one) for one in self.world.machines("workers")]

    def block(self, label: str) -> str:
        text = (EXAMPLE / "README.md").read_text().replace("10.20.0.", f"{self.world.skep.subnet}.")
        return "".join(re.findall(rf"^```sh {label}\n(.*?)^```", text, re.MULTILINE | re.DOTALL))

    def shell(self, script: str, code: int = 0) -> str:
        """Run commands in the managers' network, after the README's settings."""
        inherited = {k: v for k, v in os.environ.items() if not k.startswith(("SKEP_", "DOCKER_"))}
        ours = {"PATH": f"{SKEP.parent}:{os.environ['PATH']}", "DOCKER_HOST": f"unix://{next(iter(self.managers))}"}
        command = ["nsenter", "--net", f"--target={self.host.pid}", "bash", "-ec", self.block("settings") + script]
        done = subprocess.run(
            command, cwd=self.folder, env=inherited | ours, capture_output=True, text=True, timeout=LONG_S, check=False
        )
        assert done.returncode == code, f"{script}\n{done.stdout}{done.stderr}\n{self.logs()}"
        return done.stdout + done.stderr

    def servers(self) -> dict[Path, Any]:
        """The healthy container of skep on each manager that has one."""
        filters = {"label": [f"{SERVICE}=skep_server"], "health": ["healthy"], "status": ["running"]}
        return {path: one for path in self.managers for one in ask(path, "/containers/json", filters) or []}

    def server_ids(self) -> set[str]:
        return {one["Id"] for one in self.servers().values()}

    def logs(self) -> str:
        commands = [
            ["docker", "-H", f"unix://{path}", "logs", "--tail=25", one["Id"]]
            for path in self.managers
            for one in ask(path, "/containers/json", {"label": [f"{SERVICE}=skep_server"]}) or []
        ]
        return "\n".join(subprocess.run(one, capture_output=True, text=True, check=False).stderr for one in commands)

    def leader(self) -> Path | None:
        """The manager of the leading skep, once all servers agree."""
        views = json.loads(self.shell("skep leader -o json 2>/dev/null || true") or "[]")
        leaders = {view.get("leader") for view in views}
        return next((path for path in self.managers if leaders == {self.swarm_info(path, "Name")}), None)

    def swarm_info(self, manager: Path, field: str) -> Any:
        return (ask(manager, "/info") or {}).get(field)

    def raft_leader(self) -> Path:
        nodes = ask(next(iter(self.managers)), "/nodes")
        [id] = [node["ID"] for node in nodes if node.get("ManagerStatus", {}).get("Leader")]
        return next(path for path in self.managers if self.swarm_info(path, "Swarm")["NodeID"] == id)

    def await_whole(self) -> None:
        def states() -> list[tuple[str, str]]:
            nodes = ask(next(iter(self.managers)), "/nodes") or []
            return sorted((n["Status"]["State"], n.get("ManagerStatus", {}).get("Reachability", "")) for n in nodes)

        eventually(states, [("ready", "")] * 2 + [("ready", "reachable")] * 3, poll_s=1)
        eventually(lambda: len(self.servers()), 3, poll_s=1)
        eventually(lambda: self.leader() is not None, True, poll_s=1)

    @contextmanager
    def without(self, *managers: Path) -> Iterator[None]:
        """These machines are dead in the block."""
        machines: list[Seen] = [self.managers[path] for path in managers]
        self.host.docker("kill", *(machine.id for machine in machines))
        try:
            yield
        finally:
            self.host.docker("start", *(machine.id for machine in machines))

    def deploy_shop(self) -> None:
        """A new release of `api` and then `web`, so only a leader can finish it. `db` never changes."""
        release = {"environment": {"RELEASE": str(random.random())}}
        updates = {"parallelism": 1, "delay": "5s", "monitor": "1s"}
        deploy = {"replicas": 2, "endpoint_mode": "dnsrr", "placement": {"constraints": ["node.role==worker"]}}
        db = {"image": "skep/web:1", "entrypoint": "sleep 9999", "init": True}
        db |= {"deploy": deploy | {"update_config": updates}}
        services = {"db": db, "api": db | release, "web": db | release}
        services["web"] |= {"depends_on": {"api": {"condition": "service_healthy"}}}
        networks = {"default": {"external": True, "name": "host"}}
        (self.folder / "shop.yml").write_text(json.dumps({"services": services, "networks": networks}))
        self.shell("skep stack deploy -c shop.yml shop --resolve-image never")

    def watch(self, service: str) -> Watch:
        sockets = list(self.managers) if service == "skep_server" else self.workers
        return Watch(sockets, f"{SERVICE}={service}", look_s=LOOK_S)


@pytest.fixture(scope="module")
def site(host_engine: HostEngine, make_skep: MakeSkep, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    build = [EXAMPLE.parents[1] / "scripts" / "image", "--base", "host"]
    with subprocess.Popen(build, env=os.environ | {"DOCKER_HOST": host_engine.endpoint}) as building:
        skep = make_skep()
        managers, workers = (document(quickstart(skep), f"ID: {name}") for name in ("managers", "workers"))
        addresses = ", ".join(f'"{skep.subnet}.{number}"' for number in (10, 11, 12))
        skep.changes(changed(managers, f'"{skep.subnet}.10"', addresses, 1) + f"---\n{workers}")
    assert building.returncode == 0
    eventually(lambda: [view["converged"] for view in skep.views()], [True, True], within_s=LONG_S, poll_s=1)
    skep.stop()
    site = Site(World(skep), shutil.copytree(EXAMPLE, tmp_path_factory.mktemp("site") / "skep"))
    host_engine.docker("tag", "skep/skep", "skep/skep:1")
    host_engine.docker("save", "-o", tar := str(site.folder / "image.tar"), "skep/skep:1")
    for manager in site.managers:
        subprocess.run(["docker", "-H", f"unix://{manager}", "load", "-qi", tar], check=True, timeout=LONG_S)
        base = docker(manager, "create", "skep/skep:1")
        for image, change in RELEASES.items():
            docker(manager, "commit", "--change", change, base, image)
        docker(manager, "rm", "-v", base)
    Path(tar).unlink()
    yield site
    host_engine.docker("rm", "-fv", *(machine.id for machine in site.world.machines()))


@pytest.fixture(scope="module")
def adopted(site: Site) -> Site:
    with phase("self-hosted: from the first command to an adopted stack"), site.watch("skep_server") as servers:
        site.shell(site.block("start"))
        site.shell(site.block("adopt"))
    assert (len(servers.ids), servers.ids) == (3, site.server_ids()), site.logs()
    site.deploy_shop()
    site.shell("skep wait stack/shop")
    return site


@pytest.fixture
def whole(adopted: Site) -> Site:
    adopted.await_whole()
    return adopted


def test_an_idle_swarm_sees_only_renewals_of_the_lease(whole: Site) -> None:
    manager = next(iter(whole.managers))

    def versions(kind: str) -> dict[str, int]:
        return {one["Spec"]["Name"]: one["Version"]["Index"] for one in ask(manager, f"/{kind}")}

    def await_renewals(number: int) -> None:
        seen: set[int] = set()
        eventually(lambda: seen.add(versions("configs")["skep-store-skep"]) or len(seen) > number, True, poll_s=0.5)

    await_renewals(5)
    before = versions("services"), versions("configs").keys()
    await_renewals(5)
    assert (versions("services"), versions("configs").keys()) == before
    assert not [one for one in ask(manager, "/configs") if b"shop_db" in b64decode(one["Spec"]["Data"])]


def test_skep_updates_itself_one_server_at_a_time(whole: Site) -> None:
    with phase("self-hosted: an update"), whole.watch("skep_server") as servers, whole.watch("shop_db") as db:
        whole.shell(whole.block("update"))
    assert [one["Image"] for one in whole.servers().values()] == ["skep/skep:2"] * 3
    assert (servers.least, len(servers.ids), len(db.ids)) == (2, 6, 2)


def test_a_broken_release_of_skep_is_rolled_back(whole: Site) -> None:
    before = whole.servers()
    with phase("self-hosted: a broken update"), whole.watch("skep_server") as servers:
        whole.shell(changed(whole.block("update"), "skep/skep:2", "skep/skep:broken", 1), code=1)
        whole.await_whole()
    assert [one["Image"] for one in whole.servers().values()] == [one["Image"] for one in before.values()]
    assert (servers.least, len(whole.server_ids() & {one["Id"] for one in before.values()})) == (2, 2)


def test_skep_leaves_a_rescue_with_docker_alone_after_a_renewal(whole: Site) -> None:
    whole.shell("export SKEP_IMAGE=skep/skep:2\n" + whole.block("renew"))
    assert "only updates to Labels" in whole.shell("docker stack deploy -c stack.yml skep", code=1)
    whole.shell(whole.block("rescue"))
    eventually(lambda: [one["Image"] for one in whole.servers().values()], ["skep/skep:1"] * 3, within_s=LONG_S)
    eventually(lambda: "TakenOver" in whole.shell("skep status || true"), True, poll_s=1)
    before = whole.server_ids()
    whole.shell("skep stack deploy -c stack.yml skep --wait")
    assert whole.server_ids() == before


@contextmanager
def during_a_release(site: Site) -> Iterator[Callable[[], str]]:
    """The block begins when the first new replica is healthy, and gets a function that waits for the rest.

    A new raft leader would not wait for that replica before it stops the next one (docs/reference/specs.md).
    """
    with ExitStack() as stack:
        db, api, web = watches = [stack.enter_context(site.watch(f"shop_{name}")) for name in ("db", "api", "web")]
        eventually(lambda: [len(one.ids) for one in watches], [2, 2, 2])
        old = set(api.ids)
        site.deploy_shop()
        eventually(lambda: set(api.serving()) <= old, False)
        yield lambda: site.shell("skep wait stack/shop")
        site.await_whole()
    assert [(len(one.ids), len(one.running()), one.least) for one in (db, api, web)] == [(2, 2, 2), *[(4, 2, 1)] * 2]
    assert sorted(one["Spec"]["Name"] for one in ask(site.raft_leader(), "/services")) == [
        *("shop_api", "shop_db", "shop_web", "skep_server")
    ]


def test_a_release_outlasts_kill_9_of_the_leading_skep(whole: Site) -> None:
    leader, before = whole.leader(), whole.servers()
    assert leader is not None
    with during_a_release(whole) as finish, phase("self-hosted: from kill -9 of the leader to the end of a release"):
        docker(leader, "kill", before.pop(leader)["Id"])
        finish()
    assert {one["Id"] for one in before.values()} < whole.server_ids()


def test_a_release_outlasts_the_loss_of_the_raft_leader(whole: Site) -> None:
    lost, before = whole.raft_leader(), whole.servers()
    with during_a_release(whole) as finish, whole.without(lost), phase("self-hosted: raft leader lost to released"):
        finish()
    assert {one["Id"] for path, one in before.items() if path != lost} < whole.server_ids()


@asynccontextmanager
async def three_stores(site: Site, name: str) -> AsyncIterator[list[SharedStore]]:
    """Each prefers another manager."""
    async with AsyncExitStack() as stack:
        stack.push_async_callback((engines := DockerEngines()).close)
        managers = [engines.engine(f"unix://{path}") for path in site.managers]
        stores = [ReplicatedStore(SwarmDriver(managers[n:] + managers[:n], name, KEY)) for n in range(3)]
        for store in stores:
            stack.push_async_callback(store.close)
        yield stores


async def test_a_document_may_exceed_the_limits_of_raft_and_grpc(site: Site) -> None:
    value, manager = random.randbytes(5 * 1024 * 1024), next(iter(site.managers))
    async with three_stores(site, "large") as stores:
        await stores[0].put("large", value)
        for store in stores:
            await store.refresh()
            assert [one.value for one in await store.list("")] == [value]
        assert all(ask(path, "/configs") for path in site.managers)

        async def renew_and_count() -> int:
            await stores[1].acquire("leader")
            return len(ask(manager, "/configs", {"label": ["skep.store=large"]}))

        await stores[1].delete("large")
        await until(renew_and_count, 2, within_s=WITHIN_S)


async def test_the_store_is_linearizable_while_managers_die(whole: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skep.store.swarm.RECENT_WEIGHT", 30)  # many writes get a segment
    rng, outcomes = random.Random(), Counter[Outcome]()

    def kill_the_raft_leader() -> None:
        with whole.without(lost := whole.raft_leader()):
            survivor = next(path for path in whole.managers if path != lost)
            eventually(lambda: ask(survivor, "/configs/skep-store-check") is not None, True)
        whole.await_whole()

    async with three_stores(whole, "check") as stores:
        await stores[0].acquire("first")
        fault = asyncio.create_task(asyncio.to_thread(kill_the_raft_leader))
        for number in itertools.count():
            outcomes += await run_round(stores, f"key/{number}", rng, pause_s=0.3)
            if fault.done():
                break
        await fault
    assert min(outcomes["ok"], outcomes["conflict"], outcomes["unknown"]) > 0, outcomes


def test_skep_continues_after_a_lost_quorum_is_recovered(whole: Site) -> None:
    survivor, *lost = whole.managers
    history, before = whole.shell("skep stack history shop -o json"), whole.server_ids()
    with whole.watch("shop_db") as db:
        whole.host.docker("kill", *(whole.managers[path].id for path in lost))
        eventually(lambda: "cannot use the store" in whole.shell("skep leader || true"), True, poll_s=1)
        assert "shop_db" in whole.shell("skep status")
        whole.shell("docker swarm init --force-new-cluster")
        eventually(lambda: len(whole.server_ids() - before), 1)  # Docker replaces the survivor's containers
        eventually(lambda: " leader " in whole.shell("skep leader || true"), True, poll_s=1)
        assert len(json.loads(whole.shell("skep stack history shop -o json"))) == len(json.loads(history))
        assert (len(db.running()), len(db.ids)) == (2, 2)

    whole.shell(whole.block("remove"))
    eventually(whole.servers, {})
    assert ask(survivor, "/configs/skep-store-skep") and ask(survivor, "/services/shop_db")

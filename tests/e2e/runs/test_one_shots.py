"""Migrations on a Swarm of three nodes run once, whatever else happens to their services."""

import json
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from skep.docker.node_image import build_example_image
from skep.model.docker.images import ALIAS_PREFIX
from tests.e2e.failover_servers import Server, etcd_route, leader_of, others, running_servers
from tests.e2e.lasting_faults import made_machines
from tests.e2e.machine import ask, docker
from tests.e2e.proxied import workload
from tests.e2e.skep import Skep
from tests.e2e.specs import changed, document, quickstart
from tests.e2e.stacks.test_stacks import HOST_NETWORK, IMAGE, WAIT, Stack, service
from tests.e2e.waiting import eventually, phase
from tests.e2e.world import World
from tests.engines.etcd import etcd_cluster
from tests.engines.host import HostEngine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

ONE_SHOTS = ("once", "shop_migrate", "shop_seed")
WORKLOADS = f"""
{{Name: once, Image: {IMAGE}, Count: 1, Command: [sh, -c, exit 0], Restart: never, Constraints: [node.role==worker]}}
---
{{Name: web, Image: {IMAGE}, Count: 3, StopGrace: 1s}}
"""


@dataclass
class LoggedIn(Skep):
    """A skep with Docker's settings in a folder of its own."""

    @property
    def environment(self) -> dict[str, str]:
        return super().environment | {"DOCKER_CONFIG": str(self.state), "SKEP_RESYNC_S": "2"}


@dataclass
class Site:
    """`runs` collects the tasks of each one-shot, because a removed service takes its tasks along."""

    world: World
    stack: Stack
    runs: dict[str, set[str]] = field(default_factory=lambda: {name: set() for name in ONE_SHOTS})

    def docker(self, *arguments: str) -> str:
        return docker(self.world.manager(), *arguments)

    def tasks(self, name: str) -> dict[str, str]:
        """The nodes of a service's tasks, by task ID."""
        found = self.world.services().get(name)
        tasks = ask(self.world.manager(), "/tasks") or []
        return {task["ID"]: task.get("NodeID", "") for task in tasks if found and task["ServiceID"] == found["ID"]}

    def labels(self, name: str) -> dict[str, str]:
        return dict(self.world.services()[name]["Spec"]["Labels"])

    def log_in(self, password: str) -> None:
        """Log in to the registry of copied images, and wait until the Swarm has that login for `web`."""
        before, auth = self.labels("web").get("skep.login"), b64encode(f"ann:{password}".encode()).decode()
        config = {"auths": {ALIAS_PREFIX.rstrip("/"): {"auth": auth}}}
        (self.world.skep.state / "config.json").write_text(json.dumps(config))
        eventually(lambda: self.labels("web").get("skep.login") != before, True)

    def counts(self) -> list[int]:
        """The runs of each one-shot, once skep has seen that everything is ready."""
        self.world.skep.run("wait", "stack/shop", "once", "web", "--timeout", "180s")
        for name, runs in self.runs.items():
            runs.update(self.tasks(name))
        return [len(runs) for runs in self.runs.values()]


@pytest.fixture
def site(host_engine: HostEngine, node_image: str, tmp_path: Path) -> Iterator[Site]:
    skep = LoggedIn(host_engine, "10.31.7")
    try:
        skep.start()
        skep.run("image", "example")
        skep.apply("---\n".join(document(quickstart(skep), f"ID: {name}") for name in ("managers", "workers")))
        on_manager = {"constraints": ["node.role==manager"]}
        migrate = service("exit 0", restart_policy={"condition": "none"}, placement=on_manager)
        services = {
            "db": service(placement=on_manager) | {"volumes": ["data:/data"], "stop_grace_period": "1s"},
            "migrate": migrate | {"volumes": ["data:/data"]},
            "seed": service("exit 0", mode="replicated-job", placement=on_manager),
        }
        stack = Stack(World(skep), tmp_path, "shop", services, HOST_NETWORK | {"volumes": {"data": {}}})
        skep.run("stack", "deploy", "-c", stack.file(), "shop", *WAIT)
        skep.apply(WORKLOADS)
        yield Site(stack.world, stack)
    finally:
        skep.remove()


def test_a_completed_migration_runs_once(site: Site) -> None:
    skep, world = site.world.skep, site.world
    assert site.counts() == [1, 1, 1]
    with phase("new logins"):
        web = site.tasks("web")
        for password in ("first", "second"):
            site.log_in(password)
        assert (site.counts(), site.tasks("web")) == ([1, 1, 1], web)
    with phase("a drain replaces only the replicas of its node"):
        [node] = site.tasks("once").values()
        hostname = site.docker("node", "inspect", "--format", "{{.Description.Hostname}}", node).strip()
        skep.run("drain", hostname)
        assert site.counts() == [1, 1, 1]
        assert len(site.tasks("web")) == len(web) + list(web.values()).count(node)
        skep.run("activate", hostname)
    with phase("a pin"):
        skep.run("volume", "pin", "shop_data")
        assert site.counts() == [1, 1, 1]
    with phase("repairs"):
        site.docker("service", "update", "--detach", "--label-rm", "swarm.cluster.state", "once")
        eventually(lambda: "swarm.cluster.state" in site.labels("once"), True)
        site.docker("service", "scale", "--detach", "shop_migrate=0")
        eventually(lambda: "Unrepaired" in site.stack.reasons("migrate"), True)
        assert site.counts() == [1, 1, 1]
    with phase("a restart of skep, and a new leader of the Swarm"):
        skep.kill()
        skep.engine.docker("restart", world.machines("managers")[0].id)
        eventually(lambda: [one["Status"] for one in world.nodes()], ["Ready"] * 3)
        skep.start()
        assert site.counts() == [1, 1, 1]
    with phase("its node is removed"):
        skep.apply(changed(document(quickstart(skep), "ID: workers"), "Size: 2", "Size: 0", 1))
        assert site.counts() == [1, 1, 1]
    with phase("docker stack rm"):
        site.docker("stack", "rm", "shop")
        site.docker("service", "rm", "once")
        eventually(lambda: "StackRemoved" in skep.run("stack", "describe", "shop"), True)
        skep.run("stack", "deploy", "-c", site.stack.file(), "shop", *WAIT)
        assert site.counts() == [1, 1, 1]
        assert set(world.services()) == {"shop_db", "web"}
    with phase("a release runs it again"):
        site.stack.services["migrate"]["environment"] = {"VERSION": "2"}
        skep.run("stack", "deploy", "-c", site.stack.file(), "shop", *WAIT)
        assert site.counts() == [1, 2, 1]


@pytest.fixture
def failover(host_engine: HostEngine, node_image: str) -> Iterator[tuple[list[Server], Path]]:
    """Two servers on etcd, and the socket of their Swarm's only node."""
    with ExitStack() as stack:
        runner, machines = stack.enter_context(made_machines(host_engine, node_image))
        runner.run(build_example_image(machines.engines.engine(host_engine.endpoint)))
        [manager] = runner.run(machines.alone(1, IMAGE))
        docker(manager, "swarm", "init")
        etcd = stack.enter_context(etcd_cluster(1))
        routes = [stack.enter_context(etcd_route(etcd)) for _ in range(2)]
        clusters = {"main": [f"unix://{manager}"]}
        yield stack.enter_context(running_servers(host_engine, routes, clusters)), manager


def test_a_migration_runs_once_through_changes_of_leader(failover: tuple[list[Server], Path], tmp_path: Path) -> None:
    """Each run notes its start in a host path, and then waits for the file of its version."""
    (servers, manager), file = failover, tmp_path / "specs.yml"

    def on_node(script: str) -> str:
        return docker(manager, "run", "--rm", "--net=host", "-v/tmp:/out", "--entrypoint=sh", IMAGE, "-c", script)

    def starts() -> list[str]:
        return sorted(on_node("touch /out/starts; cat /out/starts").split())

    def runs(*versions: int) -> list[str]:
        return sorted(f"{name}-{version}" for name in ONE_SHOTS for version in versions)

    def deploy(server: Server, version: int, *options: str) -> None:
        once, migrate, seed = (
            f"echo {name}-{version} >>/out/starts; until [ -e /out/{version} ]; do sleep 1; done" for name in ONE_SHOTS
        )
        mount = {"volumes": ["/tmp:/out"]}
        services = {
            "migrate": service(migrate, restart_policy={"condition": "none"}) | mount,
            "seed": service(seed, mode="replicated-job") | mount,
        }
        file.write_text(json.dumps({"services": services, **HOST_NETWORK}))
        spec = workload("once", "main", 1, Command=["sh", "-c", once], Restart="never", Mounts=["/tmp:/out"])
        server.run("apply", "-f", str(file), "-f", "-", "--stack", "shop", *options, text=spec)

    def hand_over(end: Callable[[Server], object]) -> Server:
        old = leader_of(servers)
        end(old)
        new = leader_of(others(servers, old))
        old.start()
        return new

    def kill_and_remove_services(leader: Server) -> None:
        leader.kill()
        docker(manager, "service", "rm", "once", "shop_seed")

    def await_completed(server: Server) -> None:
        eventually(lambda: [server.workload(name)["completed"] for name in ONE_SHOTS], [1, 1, 1])
        server.run("wait", "stack/shop", "once", "--timeout", "180s")

    with phase("the leader crashes while they run"):
        deploy(leader_of(servers), 1)
        eventually(starts, runs(1))
        leader = hand_over(Server.kill)
        on_node("touch /out/1 /out/2")
        await_completed(leader)
    with phase("the leader stops after they have completed"):
        leader = hand_over(Server.stop)
        deploy(leader, 1, *WAIT)
        assert starts() == runs(1)
    with phase("the leader crashes as soon as it has accepted a release"):
        deploy(leader, 2)
        leader = hand_over(Server.kill)
        eventually(starts, runs(1, 2))
        await_completed(leader)
    with phase("services are removed while nobody leads"):
        await_completed(hand_over(kill_and_remove_services))
        assert [one["Spec"]["Name"] for one in ask(manager, "/services")] == ["shop_migrate"]
        assert starts() == runs(1, 2)

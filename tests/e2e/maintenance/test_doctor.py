"""`skep doctor` on the quickstart's Swarm: healthy, and with each fault that it must find."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from skep.model.docker.images import EXAMPLE_IMAGE, alias
from skep.model.doctor.doctor import PROBE_LABEL, Check
from tests.e2e.conftest import MakeSkep
from tests.e2e.machine import ask, docker
from tests.e2e.skep import SKEP
from tests.e2e.specs import quickstart
from tests.e2e.waiting import eventually
from tests.e2e.world import Seen, World

pytestmark = pytest.mark.docker

MTU = "com.docker.network.driver.mtu"
BLOCK = ("INPUT", "-p", "udp", "--dport", "4789", "-j", "DROP")
OF_SITES = {Check.PORTS, Check.PROXIES, Check.DOMAINS, Check.IPV6, Check.TRAFFIC, Check.PASSWORDS}
"""These checks report only on stacks' ports, proxies, domains, addresses and passwords, which the quickstart lacks."""

Findings = dict[tuple[str, str, str], dict[str, str]]


def troubles(world: World) -> Findings:
    """The findings that are not ok, by check, subject and result. Only this kernel's lack of IPVS is left out."""
    done = world.skep.call("doctor", "managers", "-o", "json")
    assert done.stdout, done.stderr + world.skep.last_words()
    view = json.loads(done.stdout)
    found = {(one["check"], one["node"] or one["network"], one["result"]): one for one in view["findings"]}
    assert {check for check, _, _ in found} - {Check.PORTS} == set(Check) - OF_SITES
    has_failed = any(result in ("failed", "unknown") for _, _, result in found)
    assert (done.returncode, view["passed"]) == (int(has_failed), not has_failed)
    usual = {("ipvs", "ok")} if Path("/proc/net/ip_vs").exists() else {("ipvs", "warning")}
    return {key: one for key, one in found.items() if key[2] != "ok" and (key[0], key[2]) not in usual}


def probes(world: World) -> list[str]:
    """The services, networks and containers of checkups, on all machines."""
    label, found = {"label": [PROBE_LABEL]}, []
    for socket in map(world.socket, world.machines()):
        found += [f"{one['Name']} on {socket}" for one in ask(socket, "/networks", label) or []]
        found += [one["Names"][0] for one in ask(socket, "/containers/json", label) or []]
    return [*found, *(name for name in world.services() if name.startswith("skep-doctor"))]


def inside(world: World, machine: Seen, *command: str) -> str:
    return world.skep.engine.docker("exec", machine.id, *command).strip()


def name_of(world: World, machine: Seen) -> str:
    return str(ask(world.socket(machine), "/info")["Name"])


@contextmanager
def blocked(world: World, machine: Seen) -> Iterator[None]:
    inside(world, machine, "iptables", "-I", *BLOCK)
    try:
        yield
    finally:
        inside(world, machine, "iptables", "-D", *BLOCK)


def test_a_healthy_swarm_passes_and_a_blocked_port_names_its_node(world: World) -> None:
    worker, containers = world.machines("workers")[0], world.containers()
    assert troubles(world) == {}
    with blocked(world, worker):
        found = troubles(world)
    assert list(found) == [("overlay", name_of(world, worker), "failed")]
    assert "UDP port 4789" in next(iter(found.values()))["advice"]
    eventually(lambda: probes(world), [])
    assert world.containers() == containers


@pytest.fixture(scope="module")
def own(make_skep: MakeSkep) -> World:
    """A quickstart that no other file shares. Each test fixes what it has broken, except the last."""
    skep = make_skep()
    skep.apply(quickstart(skep))
    return World(skep)


@contextmanager
def network(world: World, name: str, *options: str) -> Iterator[None]:
    docker(world.manager(), "network", "create", "-d", "overlay", *options, name)
    try:
        yield
    finally:
        docker(world.manager(), "network", "rm", name)


@pytest.mark.slow
def test_a_checkup_does_not_hurry_the_update_of_a_global_service(own: World) -> None:
    def service(*words: str) -> str:
        return docker(own.manager(), "service", *words)

    def create(name: str, *options: str) -> None:
        common = ("--detach", "--no-resolve-image", "--mode=global", "--endpoint-mode=dnsrr", "--stop-grace-period=1s")
        service("create", "--name", name, *common, *options, alias(EXAMPLE_IMAGE), "sleep", "3600")

    def running() -> set[str]:
        tasks = ask(own.manager(), "/tasks", {"service": ["proxy"], "desired-state": ["running"]})
        return {task["ID"] for task in tasks if task["Status"]["State"] == "running"}

    create("proxy")
    eventually(lambda: len(running()), len(own.machines()))
    old = running()
    service("update", "--detach", "--no-resolve-image", "--entrypoint=missing", "proxy")
    eventually(lambda: '"paused"' in service("inspect", "proxy"), True)
    assert {(check, result) for check, _, result in troubles(own)} == {("names", "unknown"), ("overlay", "unknown")}
    assert len(old & running()) == len(old) - 1

    # The reason: a network that reaches the nodes takes the last working replicas down.
    with network(own, "other"):
        create("guest", "--network=other")
        eventually(lambda: old & running(), set())
        service("rm", "guest", "proxy")
        eventually(lambda: [task for task in ask(own.manager(), "/tasks") if task["Spec"].get("Networks")], [])


@pytest.mark.slow
def test_a_wrong_mtu_names_its_node_and_the_advice_fixes_it(own: World) -> None:
    worker = own.machines("workers")[1]
    inside(own, worker, "ip", "link", "set", "eth0", "mtu", "1400")
    try:
        with network(own, "shop"):
            found = troubles(own)
        assert list(found) == [key := ("overlay", name_of(own, worker), "failed")]
        assert found[key]["detail"].endswith("1450 bytes do not")
        assert f"give shop `driver_opts: {{{MTU}: 1400}}`" in found[key]["advice"]
        with network(own, "shop", "--opt", f"{MTU}=1400"):
            assert troubles(own) == {}
    finally:
        inside(own, worker, "ip", "link", "set", "eth0", "mtu", "1500")


@pytest.mark.slow
def test_a_killed_server_removes_its_probes_when_it_returns(own: World) -> None:
    command = [SKEP, "doctor", "managers"]
    with (
        blocked(own, own.machines("workers")[0]),
        subprocess.Popen(command, env=own.skep.environment, stderr=subprocess.DEVNULL) as client,
    ):
        eventually(lambda: sum(name.startswith("skep-doctor") for name in own.services()), 3)
        own.skep.kill()
    assert client.returncode == 1
    assert probes(own)
    own.skep.start()
    eventually(lambda: probes(own), [])
    assert [view["key"] for view in own.skep.views()] == ["group/managers", "group/workers", "workload/web"]


@pytest.mark.slow
def test_a_nearly_full_subnet_is_counted_exactly_and_plans_warn(own: World) -> None:
    def spec(count: int) -> str:
        return f"{{Name: crowd, Image: {EXAMPLE_IMAGE}, Count: {count}, Networks: [tight], EndpointMode: dnsrr}}"

    def states() -> list[str]:
        tasks = ask(own.manager(), "/tasks", {"service": ["crowd"]})
        return sorted(one["Status"]["State"] for one in tasks if one["DesiredState"] == "running")

    with network(own, "tight", "--subnet", "10.250.0.0/28", "--attachable"):
        assert "network tight" not in own.skep.call("plan", "-f", "-", text=spec(3)).stdout
        assert "network tight will be nearly full" in own.skep.call("plan", "-f", "-", text=spec(8)).stdout
        own.skep.apply(spec(7))
        guest = docker(own.manager(), "run", "-d", "--network", "tight", alias(EXAMPLE_IMAGE))
        found = troubles(own)
        assert list(found) == [key := ("subnet", "tight", "warning")]
        assert found[key]["detail"] == "2 of 14 addresses are free"
        assert "too small" in own.skep.run("workload", "scale", "crowd", "11")
        own.skep.run("workload", "scale", "crowd", "10")
        eventually(states, ["new", *["running"] * 9])
        docker(own.manager(), "rm", "-f", guest)
        own.skep.run("delete", "-f", "-", "--wait", text=spec(10))


@pytest.mark.slow
def test_a_stale_copy_and_a_large_log_name_their_node(own: World) -> None:
    spec = f"{{Name: db, Image: {EXAMPLE_IMAGE}, Count: 1, Mounts: [{{Type: volume, Source: data, Target: /www}}]}}"
    own.skep.apply(spec)
    (container,) = own.containers()["db"]
    (home,) = (one for one in own.machines() if own.socket(one) == own.holder(container))
    other = next(one for one in own.machines() if one != home)
    docker(own.socket(other), "run", "--rm", "-v", "data:/data", alias(EXAMPLE_IMAGE), "touch", "/data/row")
    rotated = f"/var/lib/docker/containers/{container}/{container}-json.log.1"
    inside(own, home, "fallocate", "-l", str(2**30), rotated)
    try:
        found = troubles(own)
    finally:
        inside(own, home, "rm", rotated)
        docker(own.socket(other), "volume", "rm", "data")
    assert list(found) == [log := ("logs", name_of(own, home), "warning"), ("volumes", name_of(own, other), "warning")]
    assert "1GiB of db.1." in found[log]["detail"]
    own.skep.run("delete", "-f", "-", "--wait", text=spec)


@pytest.mark.slow
def test_a_full_disk_names_its_node(own: World) -> None:
    """The folder of the containers, with their logs, gets a small disk of its own."""
    worker, folder = own.machines("workers")[0], "/var/lib/docker/containers"
    name = name_of(own, worker)
    own.skep.run("drain", name, "--wait")
    assert {key[1:] for key in troubles(own)} == {(name, "not-checked")}
    inside(own, worker, "mount", "-t", "tmpfs", "-o", "size=20m", "tmpfs", folder)
    own.skep.run("activate", name)
    inside(own, worker, "fallocate", "-l", str(39 * 2**19), f"{folder}/filler")
    found = troubles(own)
    assert [key for key in found if key[2] != "unknown"] == [key := ("disk", name, "failed")]
    assert "% used" in found[key]["detail"]
    eventually(lambda: probes(own), [])
    inside(own, worker, "sh", "-c", f"cat /dev/zero >>{folder}/filler || true")
    found = troubles(own)
    assert "no space left" in found[key]["detail"]
    assert [key for key in found if key[1] != name] == [("overlap", "ingress", "unknown")]
    inside(own, worker, "rm", f"{folder}/filler")


@pytest.mark.slow
def test_a_dead_node_is_stale_and_a_fault_is_reported_until_fixed(own: World) -> None:
    def problems() -> list[tuple[str, str]]:
        found = ask(own.skep.socket, "/v1/overview")["problems"]
        return [(one["reason"], one["name"]) for one in found if one["reason"].startswith("Checkup")]

    settings = f'backup_image = "{EXAMPLE_IMAGE}"\n[clusters.managers]\ndoctor = "@every 20s"\n'
    (own.skep.state / "skep.toml").write_text(settings)
    own.skep.stop()
    own.skep.start()
    worker, dead = own.machines("workers")
    with blocked(own, worker):
        eventually(problems, [("CheckupFailed", name_of(own, worker))])
    eventually(problems, [])
    name = name_of(own, dead)
    own.skep.run("group", "free", "workers")
    own.skep.engine.docker("kill", dead.id)
    eventually(lambda: [one["Status"] for one in own.nodes() if one["Hostname"] == name], ["Down"])
    found = troubles(own)
    assert "docker node rm" in found.pop(("nodes", name, "warning"))["advice"]
    assert {key[1:] for key in found} == {(name, "not-checked")}

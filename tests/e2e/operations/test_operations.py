"""Day-to-day commands on a Swarm of three nodes. The tests share the Swarm, and each leaves it as it found it."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.cli.terminal import ENTER, ESC, Terminal
from tests.e2e import exec_checks
from tests.e2e.conftest import MakeSkep
from tests.e2e.log_follower import applied, spec
from tests.e2e.machine import ask, docker
from tests.e2e.operations.test_exec import serving
from tests.e2e.releases.test_rollout import traffic
from tests.e2e.skep import SKEP
from tests.e2e.specs import QUICKSTART_CENSUS, quickstart
from tests.e2e.waiting import eventually
from tests.e2e.watch import TaskWatch
from tests.e2e.world import World

pytestmark = pytest.mark.docker


@pytest.fixture(scope="module")
def swarm(make_skep: MakeSkep) -> World:
    """The quickstart: cluster `managers` of one manager and two workers, with five replicas of `web`."""
    world = World(make_skep())
    world.skep.apply(quickstart(world.skep))
    eventually(world.census, QUICKSTART_CENSUS)
    return world


def test_machines_show_the_name_and_address_of_their_nodes(swarm: World) -> None:
    machines = [member for group in swarm.skep.read("group", "ls") for member in group["members"]]
    assert {(m["nodeId"], m["node"]) for m in machines} == {(n["ID"], n["Hostname"]) for n in swarm.nodes()}
    assert len({m["address"] for m in machines if m["address"].startswith(swarm.skep.subnet)}) == 3


def test_logs_merge_the_output_of_all_nodes(swarm: World) -> None:
    skep = swarm.skep
    with applied(skep, spec("talk", "echo one; echo oops >&2; sleep 1; echo two; sleep 3600", 3)):
        eventually(lambda: skep.call("workload", "logs", "talk").stdout.count("| two\n"), 3)
        done = skep.call("workload", "logs", "talk", "--timestamps")
        labels, _, times, _ = zip(*map(str.split, done.stdout.splitlines()), strict=True)
        assert {label.partition("@")[2] for label in labels} == {node["Hostname"] for node in swarm.nodes()}
        assert (list(times), done.stderr.count("oops"), done.returncode) == (sorted(times), 3, 0)
        assert skep.run("workload", "logs", "talk.2", "--no-prefix") == "one\ntwo\n"


# --- overview


def problems(swarm: World) -> set[tuple[str, ...]]:
    found = ask(swarm.skep.socket, "/v1/overview")["problems"]
    return {(p["attention"], p["reason"], *p["services"]) for p in found}


def test_the_overview_has_problems_reservations_and_use(swarm: World) -> None:
    def resources() -> list[tuple[float, bool]]:
        nodes = ask(swarm.skep.socket, "/v1/overview")["nodes"]
        return [(node["cpusReserved"], 0 < (node["memoryUsed"] or 0) < node["memory"]) for node in nodes]

    cpus = ask(swarm.manager(), "/info")["NCPU"]
    with applied(swarm.skep, spec("big", "sleep 3600", 4, Resources={"Reservations": {"Cpus": cpus}})):
        eventually(lambda: problems(swarm), {("needs-you", "Unplaceable", "big")})
        eventually(resources, [(cpus, True)] * 3)
        assert "Needs you:\n  workload/big: no node fits big." in swarm.skep.run("status")
    eventually(lambda: problems(swarm), set())


@pytest.mark.slow
def test_a_killed_machine_is_one_problem_and_no_crash_loop(swarm: World) -> None:
    def restarts() -> int:
        seen.update(problems(swarm))
        replicas = ask(swarm.skep.socket, "/v1/overview")["replicas"]
        return sum(r["restarts"] for r in replicas if r["service"] == "pet" and r["state"] == "running")

    seen: set[tuple[str, ...]] = set()
    node = next(n for n in ask(swarm.skep.socket, "/v1/overview")["nodes"] if n["role"] == "worker")
    with applied(swarm.skep, spec("pet", "sleep 3600", Constraints=[f"node.hostname=={node['name']}"])):
        swarm.skep.await_converged()
        for kills in (1, 2):
            swarm.skep.engine.docker("kill", node["machine"])
            eventually(restarts, kills)
            eventually(lambda: problems(swarm), set())
    assert any(reason == "MachineStopped" and "pet" in services for _, reason, *services in seen)
    assert "CrashLooping" not in {reason for _, reason, *_ in seen}


# --- drain, activate


def test_exec_reaches_a_replica_on_a_worker(swarm: World) -> None:
    workers = {node["Hostname"] for node in swarm.nodes() if not node["ManagerStatus"]}
    name = next(m["slot"] for m in swarm.skep.read("workload", "describe", "web")["members"] if m["node"] in workers)
    exec_checks.pipes_carry_binary_data(swarm.skep, name, 5_000_000)
    exec_checks.full_screen_programs_work(swarm.skep, name)


def nodes_of(swarm: World, workload: str) -> list[str]:
    """The node of each running replica, as docker reports it."""
    return docker(
        swarm.manager(), "service", "ps", workload, "-f", "desired-state=running", "--format={{.Node}}"
    ).split()


def busiest_node(swarm: World, workload: str) -> str:
    nodes = nodes_of(swarm, workload)
    return max(nodes, key=nodes.count)


def has_traces_of_a_drain(swarm: World, node: str) -> bool:
    text = docker(swarm.manager(), "node", "inspect", node) + str([one["Spec"] for one in swarm.services().values()])
    return any(trace in text for trace in ("skep.drain", "skep.leaving", "node.id!="))


def test_a_drain_survives_a_crash_and_loses_no_request(swarm: World) -> None:
    skep, node = swarm.skep, busiest_node(swarm, "web")
    try:
        with traffic(skep, "web") as client, TaskWatch(swarm.manager(), "web") as web:
            skep.run("drain", node, "--why", "new disk", "--detach")
            skep.kill()
            skep.start()
            eventually(lambda: skep.call("node", "ls").returncode, 0)  # the manager has responded to the new server
            eventually(lambda: {n["name"]: n["availability"] for n in skep.read("node", "ls")}[node], "drained")
        assert (web.least, client["lost"]) == (5, 0)
        assert node not in nodes_of(swarm, "web")
        skep.run("wait", "managers", "workers", "web")
        assert f"{node} is drained" in skep.run("group", "ls")
        assert "new disk" in skep.run("node", "ls")
    finally:
        skep.run("activate", node)
    assert not has_traces_of_a_drain(swarm, node)
    eventually(swarm.census, QUICKSTART_CENSUS)


@pytest.mark.slow
def test_a_drain_keeps_to_max_unavailable_and_can_be_cancelled(swarm: World) -> None:
    skep = swarm.skep
    skep.apply("{Name: paced, Image: 'skep/web:1', Count: 9, Updating: {MaxSurge: 0, MaxUnavailable: 1}}")
    node = busiest_node(swarm, "paced")
    try:
        with TaskWatch(swarm.manager(), "paced") as paced:
            skep.run("drain", node, "--detach")
            eventually(lambda: nodes_of(swarm, "paced").count(node) < 3, True)
            skep.run("activate", node)
            eventually(lambda: has_traces_of_a_drain(swarm, node), False)
            skep.run("wait", "paced", "web")
            skep.run("drain", node)
        assert paced.least >= 8
        assert node not in nodes_of(swarm, "paced")
    finally:
        skep.run("activate", node)
        skep.run("workload", "rm", "paced", "--wait")


def flagged_workload(name: str, **updating: object) -> str:
    """Six replicas. A new one exits if its node has the flag `crash`, and waits while the node has the flag `hold`."""
    script = "[ -e /node/crash ] && exit 3; while [ -e /node/hold ]; do sleep 1; done; touch /ready; sleep 3600"
    check = {"Test": "test -e /ready", "Interval": "3s", "StartPeriod": "1h"}
    return spec(name, script, 6, Mounts=["/etc:/node:ro"], HealthCheck=check, Updating=updating)


@contextmanager
def flag(swarm: World, name: str) -> Iterator[None]:
    machines = [node["machine"] for node in swarm.skep.read("node", "ls")]
    try:
        for machine in machines:
            swarm.skep.engine.docker("exec", machine, "touch", f"/etc/{name}")
        yield
    finally:
        for machine in machines:
            swarm.skep.engine.docker("exec", machine, "rm", "-f", f"/etc/{name}")


@pytest.mark.slow
def test_a_swarm_from_the_settings_is_drained_unless_replacements_crash(swarm: World) -> None:
    with (
        serving(swarm.skep.engine, f"unix://{swarm.manager()}") as skep,
        applied(skep, flagged_workload("frail", MaxSurge=0, MaxUnavailable=1)),
    ):
        skep.run("wait", "frail")
        node = busiest_node(swarm, "frail")
        try:
            with TaskWatch(swarm.manager(), "frail") as frail:
                with flag(swarm, "crash"):
                    failed = skep.call("drain", node)
                assert "frail failed on its new node (task: non-zero exit (3)" in failed.stderr
                assert (failed.returncode, has_traces_of_a_drain(swarm, node)) == (1, False)
                skep.await_converged()
                skep.run("drain", node)
            assert frail.least == 5
            assert node not in nodes_of(swarm, "frail")
            skep.await_converged()
        finally:
            docker(swarm.manager(), "node", "update", "--availability=active", node)
        eventually(lambda: has_traces_of_a_drain(swarm, node), False)


@pytest.mark.slow
def test_a_drain_that_gets_stuck_is_cancelled_and_stops_no_replica(swarm: World) -> None:
    """The first replacement is held until the other nodes are paused, so the second one finds no node."""
    skep = swarm.skep
    skep.apply(flagged_workload("stuck", MaxSurge=1))
    node = busiest_node(swarm, "stuck")
    others = {one["Hostname"] for one in swarm.nodes()} - {node}
    try:
        with TaskWatch(swarm.manager(), "stuck") as stuck:
            with flag(swarm, "hold"):
                skep.run("drain", node, "--detach")
                eventually(lambda: "skep.leaving" in swarm.services()["stuck"]["Spec"]["Labels"], True)
                for other in others:
                    docker(swarm.manager(), "node", "update", "--availability=pause", other)
            eventually(lambda: "could not move" in skep.run("logs", "cluster/managers"), True)
            skep.run("wait", "stuck", "web")
        assert stuck.least == 6
        assert not has_traces_of_a_drain(swarm, node)
    finally:
        for name in (node, *others):
            skep.run("activate", name)
        skep.run("workload", "rm", "stuck", "--wait")


# --- top


def test_top_shows_a_problem_and_leads_to_describe_logs_and_shell(swarm: World) -> None:
    skep = swarm.skep
    with (
        Terminal([SKEP, "top"], skep.environment, 120, 40) as top,
        applied(skep, spec("greeter", "echo hello; sleep 3600", 2)),
    ):
        top.expect("q quit")
        top.type("/greeter" + ENTER)
        top.until(lambda: top.selection == "greeter" and top.text.count("■") == 2)
        for keys, text in (
            ("d", "Generation:"),
            ("l", "| hello"),
            (ESC, "Esc back"),
            ("s", "Choose a replica"),
            ("j" + ENTER, "/ #"),
            ("echo answer$((6 * 7))" + ENTER, "answer42"),
            ("exit" + ENTER, "Esc back"),
        ):
            top.type(keys)
            top.expect(text)
        skep.run("workload", "pause", "greeter")
        top.expect("On purpose")
        skep.run("workload", "resume", "greeter")
        top.type("q")
        assert (top.exit_code(), top.is_restored) == (0, True)

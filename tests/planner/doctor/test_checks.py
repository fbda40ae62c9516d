"""The judgements of `skep doctor`, as tables."""

from collections.abc import Callable
from dataclasses import replace
from itertools import combinations

import pytest

from skep.model.docker.engine import Node
from skep.model.doctor.doctor import Check, CheckResult, Finding, NodeReport, Validity
from skep.model.logs.logs import SECOND_NS, LogLine
from skep.model.stacks.stack_objects import ClusterObject
from skep.planner.doctor import output, subnets
from skep.planner.doctor.node_checks import DAY_S, Context, Home, node_findings
from skep.planner.doctor.output import ClockBounds
from skep.planner.doctor.overlay import NetworkKind, Reach, links, network_kinds, overlay_findings, peers_of
from skep.planner.doctor.problems import open_findings
from skep.planner.doctor.swarm_checks import swarm_findings

NODE = Node("n0", 1, "n0", "", "worker", "active", "ready", "", "", False, "", {}, {}, engine_version="28.5.2")


def ring(size: int) -> list[Node]:
    return [replace(NODE, id=f"n{n}", hostname=f"n{n}") for n in range(size)]


def lines(*texts: str) -> list[LogLine]:
    return [LogLine(0, False, text) for text in texts]


def network(name: str, subnet: str = "", **options: str) -> ClusterObject:
    ipam = {"Config": [{"Subnet": subnet}] if subnet else None}
    return ClusterObject("network", name, name, {}, {"Options": options, "IPAM": ipam})


# --- The managers


@pytest.mark.parametrize(
    ("reachable", "lost", "result"),
    [(1, 0, "ok"), (2, 0, "warning"), (3, 0, "ok"), (2, 1, "failed"), (3, 1, "failed"), (4, 1, "warning")],
)
def test_the_quorum_needs_a_spare_manager(reachable: int, lost: int, result: str) -> None:
    states = ["reachable"] * reachable + ["unreachable"] * lost
    nodes = [replace(node, reachability=state) for node, state in zip(ring(len(states)), states, strict=True)]
    assert swarm_findings(nodes)[0].result == result


def test_a_node_that_has_joined_again_leaves_a_stale_one() -> None:
    old, new = replace(NODE, id="old", state="down", role="manager"), replace(NODE, created_s=1)
    (stale,) = (one for one in swarm_findings([old, new]) if one.node_id == "old")
    assert (stale.result, stale.detail) == ("warning", "stale: a node of this name has joined since")
    assert stale.advice.endswith("`docker node demote old` and `docker node rm old`")


def test_an_older_major_version_is_a_warning() -> None:
    versions = ("28.5.2", "28.0.1", "9.1", "20.10.24+dfsg1", "")
    nodes = [replace(node, engine_version=version) for node, version in zip(ring(5), versions, strict=True)]
    found = [one.result for one in swarm_findings(nodes) if one.check is Check.VERSIONS]
    assert found == ["ok", "ok", "warning", "warning", "unknown"]


@pytest.mark.parametrize(
    ("versions", "warns"),
    [(("29.0.0", "28.5.2"), True), (("29.7.2", "29.9.0"), True), (("29.8.0", "29.10.1"), False), (("29.6.2",), False)],
)
def test_an_engine_that_loses_names_is_a_warning_but_no_problem(versions: tuple[str, ...], warns: bool) -> None:
    nodes = [replace(node, engine_version=text) for node, text in zip(ring(len(versions)), versions, strict=True)]
    found = [one for one in swarm_findings(nodes) if one.check is Check.NAMES]
    assert [(one.result, "Engine of n0 can" in one.detail) for one in found] == ([("warning", True)] if warns else [])
    assert not open_findings((), found)


def test_a_network_without_a_subnet_fails_and_a_large_probe_avoids_the_others() -> None:
    networks = [network("clash"), network("six", "fd00::/64"), network("tests", "198.18.0.0/24")]
    found = subnets.subnet_findings(subnets.Usage(networks, {}, [], []))
    assert [(one.network, one.result) for one in found] == [("clash", "failed"), ("tests", "ok")]
    first = [next(subnets.probe_subnets(networks, nodes), "") for nodes in (126, 127, 254, 255)]
    assert first == ["", "198.18.2.0/23", "198.18.2.0/23", "198.18.4.0/22"]


# --- The nodes


def judged(report: NodeReport, check: Check, home: Home | None = None) -> Finding:
    context = Context("prod", 0.0, {"data": home} if home else {}, {})
    return next(one for one in node_findings(NODE, report, context) if one.check is check)


def test_a_report_without_facts_passes_no_check() -> None:
    report = output.node_report(lines("disk 1 2", "log many web", "ipvs maybe", "node ", "root-ca ???", "tick"))
    assert report == NodeReport()
    assert {one.result for one in node_findings(NODE, report, Context("prod", 0.0, {}, {}))} == {"unknown"}
    assert output.node_report(lines("disk 1 10 5 5 10 5")) is None


@pytest.mark.parametrize(
    ("own_days", "root_days", "result"),
    [(18, 7000, "ok"), (8, 7000, "failed"), (-1, 7000, "failed"), (50, 89, "warning"), (50, 13, "failed")],
)
def test_certificates_near_their_end_are_found(own_days: int, root_days: int, result: str) -> None:
    own, root = (Validity((days - 90) * DAY_S, days * DAY_S) for days in (own_days, root_days))
    assert judged(NodeReport(certificate=own, root_certificate=root), Check.CERTIFICATES).result == result


def test_skep_deletes_only_the_copies_that_it_knows() -> None:
    report = NodeReport(volumes=frozenset({"data"}))
    assert judged(report, Check.VOLUMES, Home("n0", "n0")).result == "ok"
    assert "`docker volume rm data`" in judged(report, Check.VOLUMES, Home("n1", "n1")).advice
    known = Home("n1", "n1", frozenset({"n0"}))
    assert "`skep volume rm data --node n0`" in judged(report, Check.VOLUMES, known).advice


@pytest.mark.parametrize(("volumes", "problems"), [({"data"}, []), ({"data", "log"}, ["log (in use on n1)"])])
def test_a_copy_that_skep_has_left_is_no_problem(volumes: set[str], problems: list[str]) -> None:
    homes = {"data": Home("n1", "n1", frozenset({"n0"})), "log": Home("n1", "n1")}
    found = node_findings(NODE, NodeReport(volumes=frozenset(volumes)), Context("prod", 0, homes, {}))
    kept = open_findings((), [finding for finding in found if finding.check is Check.VOLUMES])
    assert [finding.detail.removeprefix("has a stale copy of ") for finding in kept] == problems


def test_a_slow_start_or_response_is_no_wrong_clock() -> None:
    def ticks(*times_s: int) -> list[LogLine]:
        return [LogLine(at_s * SECOND_NS, False, "tick") for at_s in times_s]

    late = ClockBounds(0).narrowed(ticks(60), 60.5, 80)
    assert late.ahead_s is None
    assert late.narrowed(ticks(60, 61, 81), 81, 81.5).ahead_s == 0
    assert ClockBounds(0).narrowed(ticks(160), 60, 61).ahead_s == 99


# --- The overlay networks


def blamed(size: int, reach: Callable[[set[str]], int]) -> set[str]:
    """The nodes that fail if each pair passes packets of this size."""
    nodes = ring(size)
    seen = {(id, peer): Reach(reach({id, peer}), 1450, 3) for id, its in peers_of(nodes).items() for peer in its}
    return {one.node for one in overlay_findings(NetworkKind(), nodes, {}, seen) if one.result == "failed"}


@pytest.mark.parametrize("size", [3, 4, 10, 11, 50, 500])
@pytest.mark.parametrize("passing", [-1, 0, 1350])
def test_one_bad_node_is_named_alone(size: int, passing: int) -> None:
    assert blamed(size, lambda pair: passing if "n1" in pair else 1450) == {"n1"}


def test_faults_between_nodes_go_to_the_smaller_side_or_to_both() -> None:
    assert blamed(5, lambda pair: 0 if len(pair & {"n0", "n1"}) == 1 else 1450) == {"n0", "n1"}
    assert blamed(10, lambda pair: 0 if pair == {"n2", "n7"} else 1450) == {"n2", "n7"}
    assert blamed(2, lambda pair: 0) == {"n0", "n1"}
    assert blamed(4, lambda pair: 0) == {"n0", "n1", "n2", "n3"}


@pytest.mark.parametrize("size", range(2, 11))
def test_up_to_ten_nodes_every_pair_is_probed(size: int) -> None:
    peers = peers_of(ring(size))
    assert {frozenset((id, peer)) for id in peers for peer in peers[id]} == {*map(frozenset, combinations(peers, 2))}


def test_attempts_before_the_peer_has_started_prove_no_fault() -> None:
    def seen(*said: str) -> Reach | None:
        early = {"n0": output.reaches(lines(*["peer n1 -1 1450"] * 5))}
        late = {"n0": output.reaches(lines(*["peer n1 -1 1450"] * 5, *said))}
        return links(peers_of(ring(2)), {"n0", "n1"}, early, late)["n0", "n1"]

    assert seen("peer n1 -1 1450") is None
    assert seen("peer n1 0 1450", "peer n1 -1 1450") == Reach(0, 1450, 7)
    assert seen("peer n1 1450 1450") == Reach(1450, 1450, 6)


def test_networks_are_probed_once_for_each_kind() -> None:
    low = {"com.docker.network.driver.mtu": "1400"}
    kinds = network_kinds([network("a"), network("b", encrypted=""), network("c", "", **low), network("d")])
    assert [(str(one), one.names) for one in kinds] == [("", ("a", "d")), ("MTU 1400", ("c",)), ("encrypted", ("b",))]


def test_a_fault_outlasts_a_drain_of_its_node_but_not_its_removal() -> None:
    fault = Finding(Check.OVERLAY, CheckResult.FAILED, "no packets pass", "open the port", "n0", "n0")
    assert open_findings([fault], [replace(fault, result=CheckResult.NOT_CHECKED)]) == (fault,)
    assert open_findings([fault], [replace(fault, result=CheckResult.OK)]) == open_findings([fault], []) == ()

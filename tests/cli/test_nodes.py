"""`node ls`, `drain` and `activate`, and drained nodes in the other commands."""

import json
from collections import deque
from dataclasses import replace

import pytest

from skep.cli.grammar.completion import complete_names
from skep.model.errors import NotFoundError
from skep.model.spec import Key
from skep.model.views.views import ClusterView, DrainEffectView, MemberView, NodeListView
from tests.api.front_double import GROUP, NODE, WORKLOAD, FrontDouble
from tests.api.running import Running
from tests.cli.shell import Shell, check_golden

DRAINING = replace(NODE, availability="draining", detail="moving web.2")
DRAINED = replace(NODE, availability="drained", drained_by="ada", why="new\x1bdisk", since_s=1_795_329_000.0)
OUTAGE = NodeListView(errors=("cannot list the nodes of cluster managers: no leader",))


def test_node_ls_shows_who_drained_a_node(shell: Shell, front: FrontDouble) -> None:
    front.node_lists = deque([NodeListView((DRAINED,))])
    check_golden("node-ls", shell.skep("node", "ls").out)


def test_node_ls_lists_reachable_swarms_and_fails_for_the_others(shell: Shell, front: FrontDouble) -> None:
    front.node_lists = deque([replace(OUTAGE, nodes=(NODE,))])
    result = shell.skep("node", "ls", "-o", "json")
    assert (result.code, result.err) == (1, f"skep: {OUTAGE.errors[0]}\n")
    assert [node["name"] for node in json.loads(result.out)] == ["worker-1"]


def test_drain_waits_through_an_outage_and_shows_progress(shell: Shell, front: FrontDouble) -> None:
    front.node_lists = deque([NodeListView((DRAINING,)), OUTAGE, NodeListView((DRAINED,))])
    result = shell.skep("drain", "m1", "--cluster", "managers", "--why", "disk", "--force", "-o", "json")
    assert (result.code, json.loads(result.out)["node"]["availability"]) == (0, "drained")
    assert "moving web.2" in result.err
    assert front.drains == [("m1", "managers", True, False)]
    assert "disk" in front.reasons


@pytest.mark.parametrize(
    ("listed", "timeout", "message"),
    [
        (NodeListView((DRAINING,)), "1ms", "The drain continues. To cancel it, run: skep activate worker-1"),
        (NodeListView((replace(NODE, detail="web.2 is stuck"),)), "0", "is active again: web.2 is stuck"),
        (NodeListView((replace(DRAINED, detail="web.2 had not started"),)), "0", "web.2 had not started"),
        (NodeListView(), "0", "has left the Swarm"),
    ],
)
def test_an_unsuccessful_drain_exits_1(
    shell: Shell, front: FrontDouble, listed: NodeListView, timeout: str, message: str
) -> None:
    front.node_lists = deque([listed])
    result = shell.skep("drain", "worker-1", "--timeout", timeout)
    assert result.code == 1
    assert message in result.err


def test_drain_takes_wait_like_other_commands(shell: Shell, front: FrontDouble) -> None:
    front.node_lists = deque([NodeListView((DRAINED,))])
    assert shell.skep("drain", "worker-1", "--wait").out.startswith("Node worker-1 is drained.")
    assert "cannot be combined" in shell.skep("drain", "worker-1", "--wait", "-d").err


def test_a_dry_run_fails_if_the_drain_needs_force(shell: Shell, front: FrontDouble) -> None:
    front.drain_effects = (
        DrainEffectView("db", 1, 1, "stop", "it would stop, and wait for volume data", True, ("data",)),
    )
    result = shell.skep("drain", "worker-1", "--dry-run")
    assert (result.code, front.drains) == (1, [("worker-1", "", False, True)])
    check_golden("drain-dry-run", result.out + result.err)


def test_detach_and_activate_do_not_wait(shell: Shell) -> None:
    assert shell.skep("drain", "worker-1", "-d").out.startswith("Node worker-1 is draining.")
    assert shell.skep("activate", "worker-1").out == "Node worker-1 is active.\n"


def test_a_forced_drain_reports_replicas_that_did_not_start(shell: Shell, front: FrontDouble) -> None:
    front.node_lists = deque([NodeListView((replace(DRAINED, detail="web.2 had not started"),))])
    result = shell.skep("drain", "worker-1", "--force")
    assert (result.code, "web.2 had not started" in result.err) == (0, True)


def test_a_swarm_as_json_has_its_nodes(shell: Shell, front: FrontDouble) -> None:
    front.known_clusters = (ClusterView("managers", "swarm", "group/managers"),)
    front.node_lists = deque([NodeListView((NODE,)), OUTAGE])
    for expected in ((["worker-1"], ""), ([], OUTAGE.errors[0])):
        cluster = json.loads(shell.skep("cluster", "describe", "managers", "-o", "json").out)
        assert ([node["name"] for node in cluster["nodes"]], cluster["nodesError"]) == expected


@pytest.mark.parametrize("command", ["cluster ls", "cluster describe managers"])
def test_cluster_commands_work_with_a_server_that_lists_no_nodes(
    shell: Shell, front: FrontDouble, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    async def nodes(cluster: str = "") -> NodeListView:
        raise NotFoundError("no such route")

    front.known_clusters = (ClusterView("managers", "swarm", "group/managers"),)
    monkeypatch.setattr(front, "nodes", nodes)
    result = shell.skep(*command.split())
    assert (result.code, "managers" in result.out) == (0, True)


def test_node_names_are_completed(server: Running) -> None:
    assert complete_names("node", "w", {"socket": str(server.path)}) == ["worker-1"]


@pytest.mark.parametrize(
    ("command", "texts"),
    [
        ("status", ["worker-1 is drained"]),
        ("group ls", ["worker-1 is drained"]),
        ("status -o wide", ["m1", "10.20.0.2"]),
        ("group describe workers", ["worker-1", "10.20.0.2", "running (drained)"]),
        ("workload describe web", ["worker-1  -  ", "MACHINE", "  m1  ", "(node drained)"]),
        ("cluster ls", ["1 (1 drained)"]),
        ("cluster describe managers", ["worker-1", "m1", "10.20.0.2", "by ada"]),
    ],
)
def test_a_drained_node_is_shown_with_its_machine(
    shell: Shell, front: FrontDouble, command: str, texts: list[str]
) -> None:
    member = MemberView("m1", life="running", node="worker-1", node_address="10.20.0.2", availability="drained")
    front.shown[Key.parse(GROUP.key)] = replace(GROUP, members=(replace(member, address="10.20.0.2"),))
    front.shown[Key.parse(WORKLOAD.key)] = replace(WORKLOAD, members=(replace(member, id="t1", machine="m1"),))
    front.known_clusters = (ClusterView("managers", "swarm", "group/managers"),)
    front.node_lists = deque([NodeListView((DRAINED,))])
    out = shell.skep(*command.split()).out
    assert [text for text in texts if text not in out] == []


def test_a_drain_with_its_data_shows_the_moves(shell: Shell, front: FrontDouble) -> None:
    front.drain_effects = (DrainEffectView("db", 1, 1, "stop", "it would stop", True, ("data",), pinned=True),)
    assert "needs --move-data or --force" in shell.skep("drain", "worker-1", "--dry-run").err
    assert "only with --move-data" in shell.skep("drain", "worker-1", "--to", "local").err
    front.drain_effects = (DrainEffectView("db", 1, 1, "replace", "it stops for the last pass of the move"),)
    result = shell.skep("drain", "worker-1", "--move-data", "--to", "local", "--dry-run")
    assert result.code == 0
    check_golden("drain-move-data", result.out)

"""`skep maintain` against the real routes."""

import json
from collections import deque
from dataclasses import replace

import pytest

from skep.model.domains.urls import DomainView, ProxyView, UrlState, UrlView
from skep.model.errors import NotReadyError
from skep.model.maintenance import DomainOutage, NodeProgress, RoundState, RoundStep, Work
from tests.api.front_double import FrontDouble
from tests.api.maintenance_double import NODES, PLAN, ROUND
from tests.cli.shell import Shell, check_golden

DONE = [replace(one, state=NodeProgress.DONE, note="the command succeeded; rebooted") for one in NODES[:2]]
SECOND = replace(ROUND, nodes=(DONE[0], replace(NODES[1], state=NodeProgress.BEGUN), NODES[2]), node_id="n2")
SUCCEEDED = replace(ROUND, nodes=(*DONE, NODES[2]), state=RoundState.SUCCEEDED, moved=2)
STOPPED = replace(
    SECOND,
    state=RoundState.STOPPED,
    error="the command on node worker-1 exited with code 100",
    output="Reading package lists...\n\x1b[31mE: dpkg was interrupted",
)
CANCELLED = replace(ROUND, state=RoundState.CANCELLED, cancelled_by="by bob")


def test_a_round_is_followed_through_the_reboot_of_the_server(shell: Shell, front: FrontDouble) -> None:
    rebooting = replace(ROUND, node_id="n1", step=RoundStep.REBOOT, message="rebooting node manager-1")
    testing = replace(SECOND, step=RoundStep.TEST)
    front.maintenance.states = deque([rebooting, rebooting, NotReadyError("no server leads"), testing, SUCCEEDED])
    words = ("--run", "apt-get -y upgrade", "--reboot", "always", "--ignore", "node/worker-2", "--timeout", "2h")
    result = shell.skep("maintain", "prod", *words)
    assert [line.partition("s ")[2] for line in result.err.splitlines()] == [
        "rebooting node manager-1",
        "waiting for skep's servers, which the work on node manager-1 may interrupt",
        "node manager-1 is done: the command succeeded; rebooted",
        "testing the overlay of node worker-1",
    ]
    [request] = front.maintenance.calls
    assert (result.code, request.work, request.ignored) == (0, Work(words[1], "always", 7200), ("worker-2",))
    check_golden("maintain", result.out)


def test_an_outage_that_no_reboot_explains_is_quoted(shell: Shell, front: FrontDouble) -> None:
    front.maintenance.states = deque([ROUND, ROUND, NotReadyError("the store is closed"), SUCCEEDED])
    assert "the store is closed" in shell.skep("maintain", "prod").err


def test_a_plan_begins_with_the_domains(shell: Shell, front: FrontDouble) -> None:
    proxies = (ProxyView("manager-1", "10.0.0.1", answers=True), ProxyView("worker-1", "10.0.0.2", answers=True))
    shop = DomainView("shop.test", UrlState.ANSWERING, proxies=proxies, through_dns=UrlState.ANSWERING)
    url = UrlView("web", "https://shop.test/", UrlState.ANSWERING, domains=(shop,))
    detail = "it may need db, which waits for its pinned volume until the node is back"
    outage = DomainOutage("shop.test", "worker-1", "db", detail, is_certain=False)
    nodes = ("manager-1", "worker-1")
    front.maintenance.planned = replace(PLAN, urls=(url,), domain_outages=(outage,), proxy_nodes=nodes)
    check_golden("maintain-domains", shell.skep("maintain", "prod", "--reboot", "always", "--dry-run").out)


def test_a_stopped_round_shows_the_last_output_and_the_ways_on(shell: Shell, front: FrontDouble) -> None:
    front.maintenance.states = deque([STOPPED])
    result = shell.skep("maintain", "prod")
    assert (result.code, front.maintenance.calls) == (1, [])
    check_golden("maintain-stopped", result.out + result.err)
    assert json.loads(shell.skep("maintain", "prod", "-o", "json").out)["nodeId"] == "n2"
    front.maintenance.states = deque([replace(STOPPED, step=RoundStep.TEST)])
    assert "--resume --force" in shell.skep("maintain", "prod").err


def test_wait_follows_the_round_to_its_end(shell: Shell, front: FrontDouble) -> None:
    front.maintenance.states = deque([ROUND, SECOND, STOPPED])
    result = shell.skep("maintain", "prod", "--run", "true", "--wait")
    assert (result.code, STOPPED.error in result.err) == (1, True)


def test_a_dry_run_or_an_obstacle_starts_nothing(shell: Shell, front: FrontDouble) -> None:
    result = shell.skep("maintain", "prod", "--reboot", "always", "--dry-run")
    assert (result.code, result.out.splitlines()[-1]) == (0, "Nothing was changed.")
    front.maintenance.planned = replace(PLAN, obstacles=("node a is down", "node b needs --force"))
    result = shell.skep("maintain", "prod", "--reboot", "always")
    assert (result.code, result.err) == (1, "skep: cannot maintain prod:\nnode a is down\nnode b needs --force\n")
    assert front.maintenance.calls == []


def test_only_the_one_who_cancels_gets_exit_code_0(shell: Shell, front: FrontDouble) -> None:
    front.maintenance.states = deque([CANCELLED])
    assert shell.skep("maintain", "prod", "--cancel", "--why", "late").code == 0
    result = shell.skep("maintain", "prod", "--resume", "--ignore", "a", "--force")
    assert (result.code, result.err) == (1, "skep: the round was cancelled by bob\n")
    assert shell.skep("maintain", "prod", "--resume", "-d").out.endswith("To follow it, run: skep maintain prod\n")
    assert front.maintenance.calls[:2] == [("cancel", "late", False), ("resume", "", ("a",), True)]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("--resume", "--cancel"), "--resume cannot be combined with --cancel"),
        (("--cancel", "--run", "true", "--dry-run"), "--cancel cannot be combined with --run, --dry-run"),
        (("--run", "true", "--wait", "-d"), "--detach cannot be combined with --wait"),
        (("--node", "a"), "there is nothing to do"),
        (("--reboot", "never"), "there is nothing to do"),
        (("--run", "", "--reboot", "always"), "the command of --run is empty"),
        (("--run", " "), "run: must not be blank"),
        (("--run", "true", "--timeout", "0"), "timeoutSeconds"),
    ],
)
def test_bad_options_change_nothing(shell: Shell, front: FrontDouble, words: tuple[str, ...], message: str) -> None:
    result = shell.skep("maintain", "prod", *words)
    assert (result.code, message in result.err, front.maintenance.calls) == (1, True, []), result.err

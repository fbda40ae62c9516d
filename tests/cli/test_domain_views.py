"""Domains in `status`, `describe`, the tables of stacks and `top`."""

import json
from dataclasses import replace
from typing import Any

import pytest

from skep.cli.commands import stacks
from skep.cli.commands.status import status
from skep.cli.connection.client import Client
from skep.cli.top.screen import Screen, complete_frame
from skep.cli.top.state import Overview, State
from skep.cli.top.text import text_of
from skep.cli.views import stack_tables, tables
from skep.cli.views.describe import description
from skep.model.domains.domain_history import DomainHistoryView, Outage
from skep.model.domains.urls import DomainView
from skep.model.views.overview import RemovedItems
from skep.model.views.views import KeyView, MemberView
from tests.cli.test_wait import DONE
from tests.cli.top.domains import ADVICE, advised, answering, misdirected, url_of, with_domains
from tests.cli.top.overviews import NOW_S, PROBLEMS, as_json, change

HISTORY = DomainHistoryView("shop.test", "web", 900, outages=(Outage(100, 700, "HTTP 502"),))


def web(*domains: DomainView) -> KeyView:
    return replace(DONE, url=url_of("web", *domains) if domains else None)


def shop(*domains: DomainView, wanted: int = 1) -> KeyView:
    members = (MemberView("web", life="ready", wanted=wanted),)
    return replace(DONE, key="stack/shop", kind="stack", name="shop", members=members, urls=(url_of("web", *domains),))


class Server(Client):
    """Replies to the paths that it is given, and records the requests."""

    def __init__(self, replies: dict[str, Any]) -> None:
        self.replies = replies
        self.asked: list[str] = []

    def get(self, path: str, timeout_s: float = 0, *, returns: object = None) -> Any:
        self.asked.append(path)
        return self.replies[path]


def status_lines(view: KeyView, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> list[str]:
    monkeypatch.setattr("skep.cli.commands.status._source", lambda client: [])
    server = {"version": "1", "controller": "skep", "engine": ""}
    found = {
        "server": server,
        "groups": [],
        "stacks": [],
        "workloads": [as_json(view)],
        "problems": [as_json(advised("web"))],
    }
    found["backupAges"] = []
    client = Server({"/v1/status?fresh=true": found, "/v1/unmanaged-stacks": []})
    if view.url:
        client.replies["/v1/domains"] = [as_json(HISTORY)]
    status(client, "table")
    assert client.asked == list(client.replies)
    return capsys.readouterr().out.splitlines()


def test_status_begins_with_the_domains_and_gives_their_advice_once(capsys, monkeypatch):
    lines = status_lines(web(misdirected("a.test"), misdirected("b.test")), capsys, monkeypatch)
    assert lines[0] == "Domains: 0 of 2 up"
    assert lines[lines.index("") - 1].startswith("  Last outage: shop.test, from ")
    assert sum(ADVICE in line for line in lines) == 1
    assert [line.split()[4] for line in lines if line.startswith("web ")] == ["Degraded"]


def test_status_as_json_has_the_last_outage(capsys):
    found = {"groups": [], "stacks": [], "workloads": [as_json(web(misdirected("shop.test")))]}
    status(Server({"/v1/status?fresh=true": found, "/v1/domains": [as_json(HISTORY)]}), "json")
    outage = {**as_json(HISTORY.outages[-1]), "domains": ["shop.test"]}
    assert json.loads(capsys.readouterr().out) == {**found, "lastOutage": outage, "lastWait": None, "requests": []}


def test_status_without_domains_begins_with_the_server(capsys, monkeypatch):
    lines = status_lines(web(), capsys, monkeypatch)
    assert lines[0].startswith("skep 1,")
    assert sum(ADVICE in line for line in lines) == 1


@pytest.mark.parametrize(
    ("view", "state", "detail"),
    [
        (web(answering("a.test")), "Ready", "a.test answers through 3 of 3 proxies"),
        (web(*map(answering, "ab")), "Ready", "a and b answer through 3 of 3 proxies"),
        (web(misdirected("a")), "Degraded", "a does not answer through DNS, but through 2 of 3 proxies"),
        (shop(answering("a")), "Ready", ""),
        (
            shop(answering("a"), misdirected("b")),
            "Degraded",
            "b does not answer through DNS, but through 2 of 3 proxies",
        ),
        (shop(misdirected("a"), wanted=0), "Ready", ""),
    ],
)
def test_an_object_whose_domain_is_down_is_not_listed_as_ready(view: KeyView, state: str, detail: str):
    assert tables.keys([as_json(view)], tables.STATUS).rows[0][-2:] == (state, detail)
    assert tables.state_of(as_json(view)).word == "Ready"  # waits do not depend on DNS


def test_describe_lists_the_domains():
    lines = description(as_json(web(misdirected("a.test"))), lambda table: table.lines())
    assert "State:      Degraded: a.test does not answer through DNS, but through 2 of 3 proxies" in lines
    assert not any(line.startswith("URL:") for line in lines)
    assert f"  To do: {ADVICE}" in lines


def test_the_services_and_replicas_of_a_stack_name_a_dead_domain(capsys):
    service = {"name": "web", "state": "ready", "detail": "", "ready": 1, "desired": 1, "image": "", "endpoints": []}
    service |= {"replicas": [as_json(MemberView("web.1"))], "url": as_json(url_of("web", misdirected("a.test")))}
    assert stack_tables.services([service]).rows[0][3] == "Degraded"
    stacks.ps(Server({"/v1/stacks/shop/services": [service]}), "shop", (), True, False, "table")
    out, err = capsys.readouterr()
    assert out == "web.1\n"
    assert err.startswith("skep: warning: a.test does not answer")


def test_top_begins_with_the_domains_and_resolves_no_node_while_one_is_down():
    outage = replace(with_domains(misdirected("a.test"), answering("b.test")), problems=(PROBLEMS[1], advised("api")))
    ended = change(removed=RemovedItems(problems=(PROBLEMS[1].id,)))
    state = State(Overview().updated(as_json(outage)).updated(as_json(ended)), NOW_S)
    text = "\n".join(map(text_of, complete_frame(state, 250)))
    assert text.startswith("1 of 2 domains does not answer. All 6 services")
    assert "✓ b.test" in text
    assert text.count("leads to no working proxy") == 1
    assert "resolved" not in text


def test_top_leaves_most_of_the_screen_to_the_services_and_keeps_the_advice():
    outage = with_domains(*(misdirected(f"app{number}.test") for number in range(30)))
    text = "\n".join(map(text_of, Screen().frame(State(Overview().updated(as_json(outage)), NOW_S), 120, 30)))
    assert "node mgr-1 is down" in text
    assert "checkout" in text

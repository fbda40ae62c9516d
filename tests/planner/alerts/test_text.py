"""The words of alerts."""

import re
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.model.alerts import Alert, AlertState, DomainState, Message, Notice
from skep.model.domains.urls import UrlState
from skep.planner.alerts.outbox import TEXT_MAX
from skep.planner.alerts.text import inert, text_of, title_of
from tests.planner.alerts.samples import HOSTILE, MARKUP, NODE_DOWN, NOON_S, message

RESOLVED = replace(NODE_DOWN, state=AlertState.RESOLVED, since_s=NOON_S - 4000, ended_s=NOON_S - 60)
OPEN = replace(NODE_DOWN, state=AlertState.OPEN, name="worker-3")
DEPLOYED = Notice(NOON_S, "stack/shop", "Deployed", "generation 4 by ann: new prices")
UNDONE = Notice(NOON_S - 30, "stack/shop", "RolledBack", "generation 2 failed")
FAILED = Notice(NOON_S - 60, "workload/shop_report", "RunFailed", "exit code 3")


def shown(sent: Message) -> str:
    return f"{title_of(sent)}\n{text_of(sent)}".removesuffix("\n\nskep, message 0123456789abcdef")


def test_a_problem_says_what_where_since_when_and_what_helps() -> None:
    assert shown(message(NODE_DOWN)).splitlines() == [
        "Needs you: node worker-2 in prod",
        "Node is down, and no group replaces it",
        "Detail: heartbeat failure",
        "Affects: shop_db, shop_web",
        "Since: 15 Jan 11:59 UTC (31s)",
        "To do: Start its machine, or remove the node with 'docker node rm n2'.",
        "Command: skep cluster describe prod",
    ]


def test_a_resolution_names_the_problems_that_are_left() -> None:
    assert shown(message(OPEN, RESOLVED)).splitlines() == [
        "Resolved: node worker-2 in prod",
        "Was: node is down, and no group replaces it",
        "Lasted: 1h5m, until 15 Jan 11:59 UTC",
        "",
        "Still open: node worker-3 in prod",
    ]


def dead(name: str) -> Alert:
    return replace(
        NODE_DOWN,
        id=f"workload/{name}/UrlFailing",
        kind="workload",
        name=name,
        cause=f"{name}.test does not answer",
        error="no response within 10 s",
        affects="",
        advice="Point DNS at b.",
        command=f"skep workload describe {name}",
        domains=(f"{name}.test",),
    )


def with_domains(sent: Message, **states: UrlState) -> Message:
    return replace(sent, domains=tuple(DomainState(f"{name}.test", state) for name, state in states.items()))


def test_an_alert_begins_with_the_domains_and_advises_once() -> None:
    sent = message(NODE_DOWN, dead("blog"), dead("shop"))
    sent = with_domains(sent, blog=UrlState.FAILING, shop=UrlState.FAILING, wiki=UrlState.ANSWERING)
    assert shown(sent).splitlines()[:14] == [
        "Needs you: blog.test, shop.test do not answer",
        "No answer: blog.test, shop.test",
        "Answering: wiki.test",
        "",
        "2 problems (blog, shop)",
        "blog.test does not answer",
        "Likewise: shop.test",
        "Detail: no response within 10 s",
        "Since: 15 Jan 11:59 UTC (31s)",
        "To do: Point DNS at b.",
        "Command: skep workload describe blog",
        "",
        "Node worker-2 in prod",
        "Node is down, and no group replaces it",
    ]


def test_many_dead_domains_leave_room_for_the_advice() -> None:
    names = [f"a-long-name-of-a-shop-{number}" for number in range(90)]
    text = shown(with_domains(message(*map(dead, names), NODE_DOWN), **dict.fromkeys(names, UrlState.FAILING)))
    assert (text.count("Point DNS at b."), "and 77 more" in text, len(text) < 2000) == (1, True, True)


@pytest.mark.parametrize(
    ("ended", "state", "title"),
    [
        (dead("shop"), UrlState.ANSWERING, "Resolved: shop.test"),
        (dead("shop"), UrlState.STOPPED, "Still down: shop.test"),
        (NODE_DOWN, UrlState.FAILING, "Resolved: node worker-2 in prod"),
        (NODE_DOWN, UrlState.STOPPED, "Resolved: node worker-2 in prod"),
    ],
)
def test_nothing_is_called_resolved_while_its_domain_is_down(ended: Alert, state: UrlState, title: str) -> None:
    sent = with_domains(message(replace(ended, state=AlertState.RESOLVED, ended_s=NOON_S)), shop=state)
    assert (title_of(sent), "Resolved" in text_of(sent)) == (title, False)


@pytest.mark.parametrize(
    ("ended", "is_new", "title"),
    [
        (["shop"], False, "Resolved: shop.test"),
        (["shop", "staging"], True, "Resolved: shop.test"),
        (["shop", "staging"], False, "Still down: staging.test"),
        (["staging"], True, "Still down: staging.test"),
    ],
)
def test_another_sites_first_deploy_hides_no_recovery(ended: list[str], is_new: bool, title: str) -> None:
    alerts = (replace(dead(name), state=AlertState.RESOLVED, ended_s=NOON_S) for name in ended)
    domains = (DomainState("staging.test", UrlState.FAILING, is_new), DomainState("shop.test", UrlState.ANSWERING))
    sent = replace(message(*alerts), domains=domains)
    assert (title_of(sent), "No answer: staging.test" in text_of(sent)) == (title, True)


def test_a_url_gets_no_capital_letter() -> None:
    assert text_of(message(replace(NODE_DOWN, cause="https://shop.test does not answer"))).startswith("https://")


def test_deploys_are_in_order_and_before_the_domains() -> None:
    reasons = {4: "DeployFailed", 5: "Deployed", 6: "DeployFailed"}
    events = tuple(Notice(NOON_S + n, "stack/shop", reason, f"generation {n}") for n, reason in reasons.items())
    text = text_of(with_domains(replace(message(), events=events), shop=UrlState.FAILING))
    assert re.findall(r"Generation \d|No answer", text) == ["Generation 4", "Generation 5", "Generation 6", "No answer"]


def test_failed_results_come_first() -> None:
    assert shown(replace(message(), events=(DEPLOYED, FAILED), dropped=7)).split("\n\n") == [
        "Run failed: workload shop_report\nRun failed: workload shop_report\nExit code 3\nAt: 15 Jan 11:59 UTC",
        "Deployed: stack shop\nGeneration 4 by ann: new prices\nAt: 15 Jan 12:00 UTC",
        "Older results dropped from a full outbox: 7. See skep events",
    ]


@pytest.mark.parametrize(
    ("sent", "title"),
    [
        (message(OPEN), "Still needs you: node worker-3 in prod"),
        (message(RESOLVED, OPEN, NODE_DOWN), "Needs you: node worker-2 in prod"),
        (replace(message(NODE_DOWN), more=4), "Needs you: 5 problems (worker-2)"),
        (message(RESOLVED, replace(RESOLVED, name="db")), "Resolved: 2 problems (worker-2, db)"),
        (replace(message(), events=(DEPLOYED, replace(DEPLOYED, key="workload/web"))), "Deployed: shop, web"),
        (message(replace(NODE_DOWN, kind="cluster", name="prod")), "Needs you: cluster prod"),
        (replace(message(), events=(DEPLOYED,)), "Deployed: stack shop"),
        (replace(message(), events=(UNDONE, DEPLOYED)), "Rolled back: stack shop, then deployed"),
        (replace(message(), events=(UNDONE, DEPLOYED, replace(UNDONE, at_s=NOON_S))), "Rolled back: stack shop"),
        (replace(message(), events=(replace(UNDONE, key="stack/blog"), UNDONE, DEPLOYED)), "Rolled back: blog, shop"),
        (replace(message(), events=(FAILED, replace(DEPLOYED, key=FAILED.key))), "Run failed: workload shop_report"),
        (message(), "Test from skep"),
    ],
)
def test_the_title_is_the_most_urgent_news(sent: Message, title: str) -> None:
    assert title_of(sent) == title


@pytest.mark.parametrize("count", [3, 4, 100])
def test_a_long_message_fits_a_chat_and_counts_what_it_omits(count: int) -> None:
    many = [replace(NODE_DOWN, name=f"worker-{n}", cause="down " * 30, error="e" * TEXT_MAX) for n in range(count)]
    text = text_of(replace(message(*many), more=2))
    (omitted,) = re.findall(r"And (\d+) more: skep status", text)
    assert (text.count("Node worker-") + int(omitted), len(text) < 1800) == (count + 2, True)


def test_no_mention_markup_or_line_break_gets_through() -> None:
    text = shown(message(HOSTILE))
    assert not re.search(r"[@<>\[\]`*~|#\r\x1b\u202e\ud800]|&lt;|=\?|\b_|_\b", text)
    assert [line.split(":")[0] for line in text.splitlines()[2:]] == ["Detail", "Affects", "Since", "To do", "Command"]


@given(st.text(st.sampled_from(sorted(set(MARKUP)))))
def test_inert_text_is_one_printable_line_without_active_characters(text: str) -> None:
    assert inert(text).isprintable()
    assert not re.search(r"[@<>\[\]`*~|]|&#?\w+;|=\?|__|\b_|_\b", inert(text))


def test_names_and_commands_can_be_copied() -> None:
    command = "skep workload logs shop_web.1 --tail=5 && echo 'a#b' example.org/app:3"
    assert inert(command) == command

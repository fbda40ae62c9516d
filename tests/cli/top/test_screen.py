"""Layout and keys of `skep top`, without a terminal."""

import re
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from wcwidth import wcswidth

from skep.cli.top import state
from skep.cli.top.screen import Action, Screen, complete_frame
from skep.cli.top.symbols import GLYPHS, glyphs
from skep.cli.top.text import SELECTED, countdown, text_of, to_ascii
from skep.controller.state.routine_events import RoutineMarker
from skep.model.domains.urls import UrlState, UrlView
from skep.model.state import Event
from skep.model.views.overview import (
    Attention,
    ClusterSummary,
    NodeState,
    NodeSummary,
    Overview,
    RemovedItems,
    ReplicaState,
)
from tests.cli.shell import check_golden
from tests.cli.top.domains import answering, with_domains
from tests.cli.top.overviews import (
    EMPTY,
    EVENTS,
    IDLE,
    NOW_S,
    PROBLEMS,
    UNMANAGED,
    as_json,
    change,
    healthy,
    measured,
    service,
    troubled,
)

TWO_CLUSTERS = replace(
    healthy(workers=0),
    clusters=(ClusterSummary("edge", "engines"), *healthy().clusters),
    nodes=(NodeSummary("e", "ip-10-0-12-34.eu-west-1.internal", NodeState.READY, "edge"), *healthy(workers=0).nodes),
    services=(replace(service("proxy", 0), cluster="edge"), *healthy().services),
)
FLEET = troubled(workers=37, more_services=30, replicas_each=10)
WIDE_TEXT = replace(
    troubled(),
    problems=(replace(PROBLEMS[0], name="決済", cause="画像がありません" * 20, error="e\u0301\x1b[2J\x9b\n\u202e"),),
    nodes=tuple(replace(one, name=f"東{one.name}\x07") for one in troubled().nodes),
    unmanaged=(*UNMANAGED, replace(UNMANAGED[0], id="x", name="決済\x1b[2J", command="'決済\x1b[2J'")),
)


class User:
    def __init__(self, overview: Overview, width: int = 80, height: int = 24) -> None:
        self.screen, self.size = Screen(), (width, height)
        self.state = state.State(state.Overview(), NOW_S, tuple(map(as_json, EVENTS)))
        self.receive(overview)

    def receive(self, message: Overview) -> None:
        self.look(overview=self.state.overview.updated(as_json(message)))

    def look(self, **changes: object) -> None:
        self.state = replace(self.state, **changes)
        frame = self.screen.frame(self.state, *self.size)
        self.lines = [text_of(line) for line in frame]
        self.text = "".join(f"{line.rstrip()}\n" for line in self.lines)
        self.selection = "".join(text for line in frame[:-1] for style, text in line if style == SELECTED)

    def press(self, *keys: str) -> Action | None:
        for key in keys:
            action = self.screen.press(key)
            self.look()
        return action


@pytest.mark.parametrize(
    ("name", "overview", "size", "keys"),
    [
        ("healthy", healthy(), (80, 24), ""),
        ("empty", EMPTY, (80, 10), ""),
        ("unmanaged", replace(healthy(workers=0), services=(), replicas=(), unmanaged=UNMANAGED), (80, 20), ""),
        ("idle", IDLE, (100, 24), ""),
        ("troubled", troubled(), (80, 24), ""),
        ("wide", troubled(), (200, 30), ""),
        ("tiny", troubled(), (36, 10), ""),
        ("fleet", FLEET, (120, 32), ""),
        ("measured", measured(healthy(workers=0)), (80, 20), ""),
        ("measured-fleet", measured(healthy(workers=30)), (120, 16), ""),
        ("measured-workload", measured(healthy(workers=0)), (80, 20), "Gd"),
        ("clusters", TWO_CLUSTERS, (80, 24), ""),
        ("workload", troubled(), (80, 24), "d"),
        ("node", troubled(), (80, 24), "jjd"),
        ("events", troubled(), (60, 10), "e"),
        ("help", EMPTY, (80, 26), "?"),
    ],
)
def test_screens(name: str, overview: Overview, size: tuple[int, int], keys: str) -> None:
    user = User(overview, *size)
    user.press("c-l", *keys)
    check_golden(f"top-{name}", user.text)


SAMPLES = [
    state.Overview().updated(as_json(one))
    for one in (WIDE_TEXT, measured(FLEET), measured(troubled()), TWO_CLUSTERS, EMPTY, IDLE)
]
KEYS = [*"jkgGdlse?/w界", "enter", "escape", "tab", "s-tab", "left", "right", "pagedown", "pageup", "backspace"]
STEPS = st.sampled_from(KEYS + SAMPLES) | st.tuples(st.integers(1, 160), st.integers(1, 40))


@settings(max_examples=30, deadline=None)
@given(st.lists(STEPS, min_size=10, max_size=25))
def test_any_keys_updates_and_sizes_fill_the_window_exactly(steps: list[object]) -> None:
    user = User(WIDE_TEXT)
    for step in steps:
        if isinstance(step, str):
            user.press(step)
        elif isinstance(step, tuple):
            user.size = step
            user.look()
        else:
            user.look(overview=step)
        width, height = user.size
        assert [wcswidth(line) for line in user.lines] == [width] * height
        assert all(line.isprintable() and len(to_ascii(line)) == width for line in user.lines)


def test_every_state_of_the_server_has_its_own_shape() -> None:
    assert len({to_ascii(GLYPHS[one][1]) for one in ReplicaState}) == len(ReplicaState)
    assert tuple(Attention) == state.ATTENTIONS


@pytest.mark.parametrize(("count", "lines"), [(4, ["✖ ■ ■", "■"]), (8, ["✖▪▪▪▪", "▪▪▪"]), (99, ["✖×1", "■×98"])])
def test_crowded_cells_account_for_every_replica(count: int, lines: list[str]) -> None:
    replicas = [{"id": f"web.{n}", "service": "web", "state": "running" if n else "dead"} for n in range(count)]
    assert [text_of(line) for line in glyphs(replicas, 5)] == lines


@pytest.mark.parametrize(("left_s", "text"), [(-5, "now"), (0.2, "in 0:01"), (78, "in 1:18"), (3600, "at 07:30 UTC")])
def test_countdowns(left_s: float, text: str) -> None:
    assert countdown(NOW_S + left_s, NOW_S) == text


def test_the_verdict_says_both_for_two() -> None:
    user = User(with_domains(answering("a.test"), answering("b.test")))
    assert "Both domains answer" in user.text
    user = User(replace(healthy(), services=healthy().services[:2]))
    assert "Both services are ready" in user.text


def test_the_overview_omits_routine_events_unless_they_end_a_failure() -> None:
    reported = [
        ("stack/shop", "Pruned"),
        ("workload/mail", "RunFailed"),
        ("repository/offsite", "CheckFailed"),
        *[("workload/report", "RunSucceeded"), ("repository/offsite", "Checked"), ("repository/offsite", "Pruned")] * 9,
    ]
    user = User(healthy(), height=40)
    logged = (Event(seq, NOW_S, *one, f"#{seq}") for seq, one in enumerate(reported, 1))
    user.look(events=tuple(map(as_json, map(RoutineMarker().marked, logged))))
    assert re.findall(r"#(\d+)", user.text) == ["5", "3", "2", "1"]
    user.press("e")
    assert len(re.findall(r"#\d+", user.text)) == len(reported)
    user.press("escape", "/", *"report", "enter")
    assert user.text.count("RunSucceeded") == 9


def test_the_verdict_hides_no_unreadable_cluster_or_urgent_problem() -> None:
    user = User(replace(healthy(), problems=PROBLEMS))
    assert "All 6 services are ready, but 1 problem needs you" in user.text
    user.receive(change(clusters=(ClusterSummary("prod", "swarm", 3, 3, 1, stale=True),)))
    assert "The state of 6 of 6 services is unknown" in user.text
    assert "may fail" not in user.text
    assert user.text.count("stale") == len(healthy().nodes)


@pytest.mark.parametrize("size", [(80, 24), (40, 8), (24, 5)])
def test_every_service_and_node_can_be_selected(size: tuple[int, int]) -> None:
    user = User(FLEET, *size)
    seen = {user.selection}
    for key in ["j"] * 60 + ["right"] * 40:
        user.press(key)
        seen.add(user.selection)
    assert {one.id for one in (*FLEET.services, *FLEET.nodes)} - seen == set()


def test_unmanaged_stacks_can_be_reached_and_found_on_a_full_screen() -> None:
    user = User(replace(FLEET, unmanaged=UNMANAGED))
    user.press("s-tab", "j", "enter")
    assert (user.selection, UNMANAGED[1].command in user.text) == ("blog", True)
    user.press(*"/blog")
    assert (UNMANAGED[0].command in user.text, "old shop" in user.text) == (True, False)


def test_a_job_shows_its_schedule_and_leads_to_its_last_run() -> None:
    user = User(IDLE, 100)
    assert user.press(*"/report", "enter", "l") == Action("output", "report")
    assert "next in 1:30" in user.text
    user.look(now_s=NOW_S + 30)
    assert ("next in 1:00" in user.text, user.screen.shows_time) == (True, True)
    assert "succeeded" in User(replace(IDLE, nodes=healthy(workers=40).nodes), 120, 60).text


def test_a_long_error_can_be_read_to_its_end() -> None:
    words = [f"word{n}" for n in range(300)]
    user = User(replace(troubled(), problems=(replace(PROBLEMS[0], error=" ".join(words)),)))
    assert "…" in user.text
    seen = set()
    for key in ["enter", *["pagedown"] * 5]:
        user.press(key)
        seen.update(user.text.split())
    assert seen >= set(words)


def test_the_selection_keeps_its_item_and_line_under_updates() -> None:
    user = User(FLEET)
    user.press("tab", "pagedown", "pagedown", "j")
    name, services = user.selection, [line[:18] for line in user.lines[12:-2]]
    user.receive(change(services=(service("aa", 0), service("ab", 0))))
    assert (user.selection, [line[:18] for line in user.lines[12:-2]]) == (name, services)
    user.press("enter")
    user.receive(FLEET)
    user.press("escape")
    assert user.selection == name
    user.receive(change(removed=RemovedItems(services=(name,))))
    assert user.selection == f"worker-{int(name.removeprefix('worker-')) + 1}"


def test_new_urgent_problems_are_visible_on_an_unattended_screen() -> None:
    user = User(replace(troubled(), problems=PROBLEMS[2:]))
    user.receive(change(problems=tuple(replace(PROBLEMS[0], id=f"p{n}", name=f"urgent{n}") for n in range(9))))
    assert "Needs you  ▲ urgent0" in user.text


@pytest.mark.parametrize(("kind", "name"), [("group", "workers"), ("workload", "api")])
def test_a_problem_that_a_lost_machine_explains_is_not_resolved(kind: str, name: str) -> None:
    repair = replace(PROBLEMS[0], id=f"{kind}/{name}", kind=kind, subject=name, name=name)
    user = User(replace(troubled(), problems=(repair,)))
    user.receive(change(problems=(PROBLEMS[1],), removed=RemovedItems(problems=(repair.id,))))
    assert "machine lost" in user.text
    assert "resolved" not in user.text


def test_a_resolved_problem_stays_for_twenty_seconds() -> None:
    user = User(troubled())
    user.receive(change(removed=RemovedItems(problems=(PROBLEMS[0].id,))))
    user.look(now_s=NOW_S + 19)
    assert "✓ checkout 4/5  resolved" in user.text
    assert "▲" not in user.text
    user.look(now_s=NOW_S + 20)
    assert "resolved" not in user.text


def test_changes_give_the_same_overview_as_a_snapshot() -> None:
    old, new = FLEET, healthy()
    lists = {name: getattr(new, name) for name in ("groups", "nodes", "services", "replicas")}
    removed = {name: tuple({one.id for one in getattr(old, name)} - {one.id for one in lists[name]}) for name in lists}
    before = state.Overview().updated(as_json(old))
    after = before.updated(as_json(change(**lists, removed=RemovedItems(**removed))))
    assert vars(after) == vars(before.updated(as_json(replace(new, problems=old.problems))))
    assert vars(before) == vars(state.Overview().updated(as_json(old)))


@pytest.mark.parametrize(
    ("query", "services", "nodes"),
    [
        ("POSTGRES", "postgres", "wkr-2"),
        ("wkr-2 shop", "api checkout postgres web", "wkr-2"),
        ("mgr gateway", "gateway", "mgr-2 mgr-3"),
        ("wkr-3", "", "wkr-3"),
        ("postgres mgr", "", ""),
    ],
)
def test_all_words_of_a_search_must_match(query: str, services: str, nodes: str) -> None:
    search = state.Search(User(troubled()).state.overview, query)
    assert (search.services, search.nodes) == (services.split(), nodes.split())


def test_a_search_keeps_the_problems_that_affect_its_services() -> None:
    user = User(troubled())
    assert user.press(*"/files q") is None
    assert "Nothing matches 'files q'" in user.text
    user.press("c-w", "enter")
    assert ("machine lost" in user.text, "checkout" in user.text) == (True, False)
    user.press("escape")
    assert "checkout" in user.text


@pytest.mark.parametrize(
    ("keys", "action"),
    [
        (["l"], Action("logs", "checkout")),
        (["d", "tab", "l"], Action("logs", "checkout.5")),
        (["s", "j", "enter"], Action("shell", "checkout.2")),
        ([*"/postgres", "enter", "s"], Action("shell", "postgres.1")),
        (["right", "right", "l", "enter"], Action("logs", "api.2")),
        (["d", "tab", "enter", "s", "enter"], Action("shell", "api.5")),
        (["j", "s"], None),
    ],
)
def test_keys_choose_a_target_even_ahead_of_the_screen(keys: list[str], action: Action | None) -> None:
    assert User(troubled()).press(*keys) == action
    screen = User(troubled()).screen
    assert [screen.press(key) for key in keys][-1] == action


def test_an_outage_shows_the_age_and_offers_no_commands() -> None:
    user = User(troubled())
    user.look(outage="the server has stopped", age_s=200)
    assert "This screen is 3 min old" in user.text
    assert not re.search(r"in \d+:\d\d|l logs|Live", user.text)
    assert user.press("l") is None


def test_the_complete_frame_omits_nothing() -> None:
    text = "\n".join(map(text_of, complete_frame(User(FLEET).state, 80)))
    assert set(text.split()) >= {one.id for one in (*FLEET.services, *FLEET.nodes)} | set(PROBLEMS[0].error.split())
    assert sum(map(text.count, "■▪□▫◧◌⊘")) == len(FLEET.replicas)
    assert "…" not in text


def test_an_unreadable_cluster_has_unknown_counts_and_no_resolved_problems() -> None:
    user = User(replace(healthy(), problems=(replace(PROBLEMS[1], cluster="prod"),)))
    user.receive(change(removed=RemovedItems(problems=(PROBLEMS[1].id,))))
    user.receive(change(clusters=(ClusterSummary("prod", "swarm", stale=True),)))
    assert "resolved" not in user.text
    assert re.search(r"web +\?/8", user.text)
    assert "Replicas unknown" in user.text
    assert "Nodes unknown" in user.text


def test_unknown_nodes_and_replicas_are_counted_apart() -> None:
    site = healthy()
    first, *others = site.nodes
    services = tuple(replace(one, ready=0, stale=True) if one.id == "web" else one for one in site.services)
    user = User(replace(site, nodes=(replace(first, state=NodeState.UNKNOWN), *others), services=services))
    assert f"Nodes {len(others)}/{len(site.nodes)}, 1 unknown" in user.text
    assert "Replicas 17/25, 8 unknown" in user.text
    assert "The state of 1 of 6 services is unknown" in user.text


def test_resolved_problems_do_not_push_others_off_the_screen() -> None:
    urgent = tuple(replace(PROBLEMS[0], id=f"p{n}") for n in range(20))
    user = User(replace(troubled(), problems=(*urgent, PROBLEMS[1])))
    user.receive(change(removed=RemovedItems(problems=tuple(one.id for one in urgent))))
    assert user.text.index("machine lost") < user.text.index("resolved")
    assert "Needs you" not in user.text


@pytest.mark.parametrize(("query", "found"), [("db12", True), ("x7k2p mgr", True), ("db12 wkr", False), ("db", False)])
def test_a_search_matches_part_of_an_id(query: str, found: bool) -> None:
    user = User(healthy())
    user.receive(change(nodes=(replace(healthy().nodes[0], machine="skep-a-db12ab34", node_id="x7k2p9"),)))
    assert state.Search(user.state.overview, query).nodes == (["mgr-1"] if found else [])


@pytest.mark.parametrize("workers", [2, 37])
def test_a_dead_url_stands_at_the_top_and_below_its_service(workers: int) -> None:
    url = UrlView("api", "http://a.io", UrlState.FAILING, "HTTP 502")
    text = User(replace(healthy(workers), services=(replace(service("api", 6), url=url),)), 120, 40).text
    assert text.index("a.io does not answer: HTTP 502") < text.rindex("api") < text.rindex("a.io")

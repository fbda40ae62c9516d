"""The short status of an installation: what it must keep, and how it copes with odd sites."""

import json
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from skep.cli.commands.status import status
from skep.cli.connection.client import Client
from skep.cli.terminal.errors import CommandError, ServerRefusalError
from skep.model.domains.domain_history import DomainHistoryView, Outage
from skep.model.domains.requests import RequestsView
from skep.model.domains.urls import DomainView, UrlState
from skep.model.state import Condition, ConditionType
from skep.model.views.overview import Attention, ProblemView
from skep.model.views.views import KeyView, MemberView
from skep.model.views.volume_views import BackupAge, StackBackupAges
from skep.planner.explain.server_problems import pause_problem
from tests.api.bodies import as_json
from tests.cli.test_wait import DONE
from tests.cli.top.domains import ADVICE, answering, misdirected, url_of

STATUS = "/v1/status?fresh=true"
HOSTS = replace(DONE, key="group/prod", kind="group", name="prod", desired=3, ready=3, members=())
FORBIDDEN = ServerRefusalError(403, {"error": "this route requires skep:admin"})
MISSING = ServerRefusalError(404, {"error": "no such route"})


class Installed(Client):
    """The server of the installation `prod`. `replies` are by path, and any other path is missing."""

    installation = "prod"

    def __init__(self) -> None:
        server = {"version": "1", "controller": "skep", "engine": ""}
        lists: dict[str, list[Any]] = {name: [] for name in ("stacks", "workloads", "problems", "backupAges")}
        self.status: dict[str, Any] = {"server": server, "groups": [as_json(HOSTS)], **lists}
        self.replies: dict[str, Any] = {STATUS: self.status, "/v1/domains": []}

    def get(self, path: str, timeout_s: float = 0, *, returns: object = None) -> Any:
        reply = self.replies.get(path, MISSING)
        if isinstance(reply, CommandError):
            raise reply
        return reply

    def add(self, name: str, *domains: DomainView, own: dict[str, Any] | None = None, **fields: Any) -> None:
        """Add a stack with one service. `fields` are the service's, and `own` are the stack's."""
        service = f"{name}_web"
        url = url_of(service, *domains) if domains else None
        web = replace(DONE, key=f"workload/{service}", name=service, stack=name, desired=1, ready=1, url=url)
        web = replace(web, **fields)
        member = MemberView(service, "web", life="ready", running=web.ready, wanted=web.desired)
        stack = replace(DONE, key=f"stack/{name}", kind="stack", name=name, members=(member,))
        self.list("workloads", web)
        self.list("stacks", replace(stack, **(own or {})))
        for domain in domains:
            hour = RequestsView(domain.name, service, total=1200, failed=0, minutes=60)
            self.replies["/v1/domains"].append(as_json(DomainHistoryView(domain.name, service, 900, requests=hour)))

    def list(self, field: str, item: KeyView | ProblemView | StackBackupAges) -> None:
        self.status[field].append(as_json(item))


class Screen:
    """Calls `skep status` on a terminal of 100 columns."""

    def __init__(self, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
        self._capsys, self._monkeypatch = capsys, monkeypatch

    def __call__(self, site: Installed) -> list[str]:
        for stream in (sys.stdout, sys.stderr):
            self._monkeypatch.setattr(stream, "isatty", lambda: True)
        for name, value in {"COLUMNS": "100", "NO_COLOR": "1", "TERM": "xterm"}.items():
            self._monkeypatch.setenv(name, value)
        status(site, "table")
        return self._capsys.readouterr().out.splitlines()


@pytest.fixture
def screen(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Screen:
    return Screen(capsys, monkeypatch)


@pytest.fixture
def site() -> Installed:
    site = Installed()
    site.add("shop", answering("shop.test"), answering("www.shop.test"))
    return site


def test_a_stack_has_one_row(site: Installed, screen: Screen) -> None:
    site.list("backupAges", StackBackupAges("shop", BackupAge(1, 61), BackupAge(1, 7300)))
    assert screen(site) == [
        "prod: 3 of 3 hosts, 2 of 2 domains",
        "",
        "STACK  READY  DOMAIN                REQUESTS (1 h)  A DEAD HOST LOSES",
        "shop   1/1    shop.test and 1 more  2,400           2 min, files 3 h",
    ]


def test_a_server_outside_an_installation_gets_the_full_tables(site: Installed, screen: Screen) -> None:
    site.installation = ""
    assert screen(site)[0] == "Domains: 2 of 2 up"


def test_no_risk_to_data_is_left_out(site: Installed, screen: Screen) -> None:
    site.list("backupAges", StackBackupAges("shop", files=BackupAge(1, 61), unsaved=("shop_db",), miss="too busy"))
    site.list("problems", pause_problem("skep", 1))
    source = {"url": "git@example.org:prod.git", "branch": "main", "commit": None, "state": "unreachable"}
    adopt = f"skep stack deploy -c FILE --adopt {'old' * 30}"
    unmanaged = {"name": "old", "cluster": "prod", "services": 2, "command": adopt}
    site.replies |= {"/v1/source": source, "/v1/unmanaged-stacks": [unmanaged]}
    lines = screen(site)
    assert lines[1] == "source git@example.org:prod.git, branch main: unreachable"
    assert lines[4].endswith("  data without backup")
    assert lines[7:9] == ["  shop: all of shop_db (no backup), 2 min of files", "    Last frequent backup: too busy"]
    assert "the site is paused" in lines[lines.index("Needs you:") + 1]
    assert lines[-1] == f"  {adopt}"


def test_an_object_that_is_not_well_gets_a_row(site: Installed, screen: Screen) -> None:
    crash = Condition(ConditionType.CRASH_LOOPING, True, "CrashLooping", "exit 1")
    undone = Condition(ConditionType.ROLLED_BACK, True, "RolledBack", "it crashed")
    site.add("blog", ready=0, converged=False, conditions=(crash,), own={"converged": False})
    site.add("wiki", own={"conditions": (undone,)})
    site.add("news", observed_age_s=300)
    site.add("mail", own={"members": (MemberView("mail_old", "old", life="orphaned"),)})
    site.status["groups"][0]["members"] = [as_json(MemberView("h2", node="h2", availability="drained"))]
    rows = [line.split(maxsplit=3) for line in screen(site)[9:]]
    assert [(name, state, detail) for name, _, state, detail in rows] == [
        ("NAME", "STATE", "DETAIL"),
        ("prod", "Ready", "h2 is drained"),
        ("wiki", "Ready", "rolled back: it crashed"),
        ("mail", "Ready", "orphaned: old (deploy with --prune to remove)"),
        ("blog_web", "CrashLooping", "exit 1"),
        ("news_web", "Ready", "last seen 5m ago"),
    ]


def test_only_a_domain_in_trouble_gets_lines_of_its_own(site: Installed, screen: Screen) -> None:
    site.add("blog", misdirected("blog.test"))
    site.add("wiki", DomainView("wiki.test", UrlState.UNKNOWN))
    lines = screen(site)
    assert lines[0] == "prod: 3 of 3 hosts, 2 of 4 domains, 1 not checked yet"
    assert "blog.test (down)" in lines[4]
    assert "wiki.test (not checked yet)" in lines[5]
    below = " ".join(" ".join(lines[lines.index("Domains:") :]).split())
    assert below.startswith("Domains: blog.test does not answer through DNS")
    assert (below.count(ADVICE), below.count(".test ")) == (1, 1 + ADVICE.count(".test "))


@pytest.mark.parametrize(("now_s", "day"), [(900, ""), (200_000, " on 1970-01-01")])
def test_the_last_outage_takes_one_line(site: Installed, screen: Screen, now_s: int, day: str) -> None:
    history = DomainHistoryView("shop.test", "shop_web", now_s + 43_200, outages=(Outage(43_200, 43_212, "HTTP 502"),))
    site.replies["/v1/domains"] = [as_json(history)]
    line = screen(site)[-1]
    assert line.startswith("Last outage: shop.test, 12 s at ")
    assert line.endswith(f"{day}: HTTP 502")
    assert (" on " in line) is bool(day)


@pytest.mark.parametrize("refusal", [FORBIDDEN, MISSING])
def test_a_part_that_the_server_refuses_is_left_out(site: Installed, screen: Screen, refusal: CommandError) -> None:
    site.replies |= dict.fromkeys(("/v1/domains", "/v1/source", "/v1/unmanaged-stacks"), refusal)
    assert screen(site)[1:] == ["", "STACK  READY  DOMAIN", "shop   1/1    shop.test and 1 more"]


def test_a_part_that_fails_is_named(site: Installed, screen: Screen) -> None:
    site.replies |= dict.fromkeys(("/v1/domains", "/v1/source", "/v1/unmanaged-stacks"), CommandError("busy"))
    assert [line for line in screen(site) if "busy" in line] == [
        "Cannot show the source: busy",
        "Cannot show the last outage: busy",
        "Cannot list the stacks that run without skep: busy",
    ]


def test_a_workload_outside_of_stacks_has_a_row(site: Installed, screen: Screen) -> None:
    site.list("workloads", replace(DONE, name="lone", desired=2, ready=2))
    assert screen(site)[-1].split()[:2] == ["lone", "2/2"]


def test_a_new_installation_says_how_to_begin(screen: Screen) -> None:
    assert screen(Installed())[-1].startswith("No stacks yet. Add an application with `skep add`")


def test_long_names_stay_whole_in_two_tables(site: Installed, screen: Screen) -> None:
    name, domain = "customer-portal-staging-eu", "portal.staging.eu-central.customers.example.org"
    site.add(name, answering(domain))
    site.list("backupAges", StackBackupAges(name, files=BackupAge(1, 61)))
    rows = [line.split() for line in screen(site)]
    assert [name, "1/1", domain] in rows
    assert rows[-1] == [name, "1,200", "2", "min"]


def test_twenty_stacks_fit_one_screen(screen: Screen) -> None:
    site = Installed()
    for number in range(20):
        site.add(f"app{number}", answering(f"app{number}.example.org"))
    lines = screen(site)
    assert lines[0] == "prod: 3 of 3 hosts, 20 of 20 domains"
    assert len(lines) == 23


def test_a_long_command_is_never_broken(site: Installed, screen: Screen) -> None:
    command = f"skep stack describe {'long' * 20}"
    site.list("problems", ProblemView("s", Attention.NEEDS_YOU, "stack", "s", "s", "Failed", "failed", command=command))
    assert screen(site)[-2:] == ["    Command:", f"      {command}"]


def test_the_status_of_the_last_release_can_be_read(screen: Screen, capsys: pytest.CaptureFixture[str]) -> None:
    """An outage may come between the upgrades of the laptop and of the servers."""
    site = Installed()
    site.replies = json.loads((Path(__file__).parents[1] / "data/status-0.8.0.json").read_text())
    assert any(line.startswith("shop") for line in screen(site))
    status(site, "wide")
    assert "shop_db" in capsys.readouterr().out

"""`skep source` against the real routes."""

import json
from collections import deque
from dataclasses import replace

import pytest

from skep.cli.connection.client import Client
from skep.cli.terminal.errors import ServerRefusalError
from skep.model.errors import NotReadyError, SkepError, UnavailableError
from skep.model.remarks import Remark
from skep.model.source.commit import CommitInfo
from skep.model.source.source import (
    SourcePause,
    SourcePlanView,
    SourceStackPlan,
    SourceStackView,
    SourceState,
    SourceView,
    SyncAction,
    SyncState,
)
from skep.model.views.views import PlanView
from tests.api.front_double import FrontDouble
from tests.api.source_double import NEW, OLD, STACKS, SYNCED
from tests.cli.shell import Shell, check_golden

BEFORE = replace(SYNCED, commit=OLD, earlier=())
UNREAD = replace(BEFORE, state=SourceState.SYNCING, commit=None, stacks=())
SYNCING = replace(SYNCED, state=SourceState.SYNCING, stacks=(replace(STACKS[1], state=SyncState.DEPLOYING),))
FAILED = replace(SYNCED, state=SourceState.FAILED, detail="stack shop was rolled back")
UNREACHABLE = replace(SYNCED, state=SourceState.UNREACHABLE, detail="connection refused")
PAUSED = replace(BEFORE, state=SourceState.PAUSED, paused=SourcePause("ann", "freeze", 1_795_329_000.0))
LATER = [replace(SYNCED, commit=CommitInfo("c3" * 20), earlier=(NEW.id,), polled_at_s=at_s) for at_s in (1, 2, 3)]
NO_LEADER = NotReadyError("no server leads")


@pytest.fixture(autouse=True)
def quick_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skep.cli.connection.polling.POLL_S", 0)


@pytest.mark.parametrize(
    ("states", "error"),
    [
        ([UNREAD, BEFORE, SYNCING, NO_LEADER, UNREACHABLE, SYNCED], ""),
        ([replace(BEFORE, state=SourceState.FAILED), SYNCED], ""),
        ([*LATER[:2], SYNCED], ""),
        ([BEFORE, SYNCING, FAILED], "source failed: stack shop was rolled back"),
        ([PAUSED], "source paused by ann since 2026-11-22 06:30:00Z: freeze"),
        ([SYNCING, LATER[0]], "another commit has taken the place of b2b2b2b2; branch main at c3c3c3c3: synced"),
        (LATER, "another commit has taken the place of b2b2b2b2; branch main at c3c3c3c3: synced"),
    ],
    ids=["outages", "correction", "forced back", "failed", "paused", "overtaken", "long gone"],
)
def test_a_wait_succeeds_only_with_its_own_commit(
    shell: Shell, front: FrontDouble, states: list[SourceView | SkepError], error: str
) -> None:
    front.source.states = deque([*states, UNREAD])
    result = shell.skep("source", "status", "--wait-for", NEW.id[:9].upper(), "--timeout", "30s", "-o", "json")
    assert (result.code, result.err.partition("skep: ")[2].partition("\n")[0]) == (int(bool(error)), error)
    assert (list(front.source.states), front.source.calls, json.loads(result.out)["branch"]) == ([UNREAD], [], "main")


@pytest.mark.parametrize(
    ("state", "cause"),
    [(BEFORE, "waiting for commit b2b2b2b2"), (SYNCING, "shop is deploying"), (UNREACHABLE, "connection refused")],
)
def test_a_timeout_names_its_cause(shell: Shell, front: FrontDouble, state: SourceView, cause: str) -> None:
    front.source.states = deque([state])
    result = shell.skep("source", "status", "--wait-for", NEW.id, "--timeout", "0s")
    assert (result.code, cause in result.err.splitlines()[-2], "Only the wait" in result.err) == (1, True, True)


@pytest.mark.parametrize("action", ["sync", "resume"])
@pytest.mark.parametrize(("end", "code"), [(SYNCED, 0), (FAILED, 1), (UNREACHABLE, 1), (PAUSED, 1)])
def test_a_sync_is_awaited(shell: Shell, front: FrontDouble, action: str, end: SourceView, code: int) -> None:
    front.source.states = deque([SYNCING, UNREAD, NO_LEADER, SYNCING, end])
    result = shell.skep("source", action, "--wait", "--why", "now", "-o", "json")
    assert (result.code, json.loads(result.out)["state"], front.source.calls) == (code, end.state, [(action, "now")])


@pytest.mark.parametrize(("action", "state"), [("sync", UNREAD), ("resume", SYNCING), ("pause", PAUSED)])
def test_a_request_shows_the_status(shell: Shell, front: FrontDouble, action: str, state: SourceView) -> None:
    front.source.states = deque([state])
    result = shell.skep("source", action, "--why", "now")
    assert (result.code, f"State:  {state.state}" in result.out, front.source.calls) == (0, True, [(action, "now")])


@pytest.mark.parametrize(
    ("words", "code"),
    [
        *((("status", f"--wait-for={text}"), 2) for text in ("", "HEAD", "b2")),
        *((("plan", f"--branch={text}"), 255) for text in ("", "-x", "a b")),
    ],
)
def test_bad_commits_and_branches_are_refused(
    shell: Shell, front: FrontDouble, words: tuple[str, ...], code: int
) -> None:
    front.source.states = deque([SYNCED])
    assert (shell.skep("source", *words).code, front.source.calls) == (code, [])


@pytest.mark.parametrize(
    ("plan", "code"),
    [
        *(
            (SourcePlanView("next", NEW, (SourceStackPlan("shop", SyncAction(action)),)), code)
            for action, code in {"unchanged": 0, "keep": 0, "deploy": 1, "remove": 1, "fail": 255}.items()
        ),
        (SourcePlanView("next", NEW, needs_install=("skep.toml",)), 1),
        (SourcePlanView("next", NEW, hold="it removes 2 of 3 stacks"), 255),
    ],
)
def test_a_plan_exits_like_skep_plan(shell: Shell, front: FrontDouble, plan: SourcePlanView, code: int) -> None:
    front.source.planned = plan
    assert (shell.skep("source", "plan", "--branch", "next").code, front.source.calls) == (code, [("plan", "next")])


def test_the_texts_of_a_commit_stay_text(shell: Shell, front: FrontDouble) -> None:
    commit, fault = replace(NEW, subject="Release\x1b[2J\n2"), "stacks/wiki/compose.yaml:3: unknown key\x07 imge"
    stacks = (*STACKS, SourceStackView("wiki", SyncState.FAILED, NEW.id, fault))
    front.source.states = deque([replace(FAILED, commit=commit, stacks=stacks, needs_install=("machines.yaml",))])
    change = PlanView(
        "stack/shop", "configured", remarks=(Remark("it is backed up first"),), changed=("image: 1 -> 2",)
    )
    plans = (
        SourceStackPlan("shop", SyncAction.DEPLOY, change, remarks=(Remark("this replaces\ra change by hand"),)),
        SourceStackPlan("wiki", SyncAction.FAIL, faults=(fault,)),
    )
    front.source.planned = SourcePlanView("main", commit, plans, remarks=(Remark("the source is paused"),))
    status, plan = shell.skep("source", "status"), shell.skep("source", "plan")
    check_golden("source", f"{status.out}\n{plan.out}{plan.err}")


def test_a_viewer_of_an_older_server_gets_no_source_line(shell: Shell, front: FrontDouble, monkeypatch) -> None:
    def forbidding(client: Client, path: str, get=Client.get, returns: object = None) -> object:
        if path == "/v1/source":
            raise ServerRefusalError(403, {"error": "this route requires skep:admin"})
        return get(client, path)

    monkeypatch.setattr(Client, "get", forbidding)
    assert shell.skep("status").out.splitlines()[1] == ""


def test_skep_status_says_why_the_source_waits(shell: Shell, front: FrontDouble) -> None:
    front.source.states[0] = replace(SYNCED, state=SourceState.SYNCING, detail="awaits an install")
    assert shell.skep("status").out.splitlines()[1].endswith(": syncing: awaits an install")


def test_skep_status_has_a_line_only_with_a_source(shell: Shell, front: FrontDouble) -> None:
    front.source.states.extend([SYNCED, UnavailableError("the store is busy")])
    assert [shell.skep("status").out.splitlines()[1] for _ in range(3)] == [
        "",
        "source git@example.org:prod.git, branch main at b2b2b2b2: synced",
        "Cannot show the source: the store is busy",
    ]


@pytest.mark.parametrize("words", [("status",), ("sync", "--wait")])
def test_the_status_and_the_wait_show_warnings(shell: Shell, front: FrontDouble, words: tuple[str, ...]) -> None:
    stacks = (replace(SYNCED.stacks[0], warnings=("compose.yaml:7: a pipe hides failures",)),)
    front.source.states = deque([replace(SYNCED, stacks=stacks)])
    result = shell.skep("source", *words)
    assert (result.code, result.out.splitlines()[-1]) == (0, "Warning: compose.yaml:7: a pipe hides failures")


def test_a_resume_names_the_releases_that_it_starts(shell: Shell, front: FrontDouble) -> None:
    front.source.states = deque([PAUSED, SYNCING])
    front.source.planned = SourcePlanView("main", NEW, (SourceStackPlan("shop", SyncAction.DEPLOY),))
    assert shell.skep("source", "resume").out.startswith("stack/shop: releasing commit b2b2b2b2")
    assert [action for action, _ in front.source.calls] == ["plan", "resume"]

"""The daily commands: `ps`, `restart`, `rollback`, and `logs`, `exec` and `run` with a stack and a service."""

import json
from dataclasses import replace
from typing import Any

import pytest

from skep.cli.grammar import parser
from skep.model.spec import Key
from skep.model.views.views import KeyView, MemberView
from tests.api.front_double import STACK, WORKLOAD, FrontDouble
from tests.cli.shell import Shell, run_skep

Calls = list[dict[str, Any]]


def _stack(name: str) -> list[KeyView]:
    """A stack and its only service, `web`."""
    web = f"{name}_web"
    replica = MemberView(f"{name}-task", f"{web}.1", "running", "healthy", node="worker-1", image="web:1")
    return [
        replace(STACK, key=f"stack/{name}", name=name, members=(MemberView(web, "web", "ready", running=1),)),
        replace(WORKLOAD, key=f"workload/{web}", name=web, stack=name, members=(replica,)),
    ]


@pytest.fixture
def front() -> FrontDouble:
    return FrontDouble([*_stack("shop"), *_stack("shop_eu"), WORKLOAD])


@pytest.fixture
def calls(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> Calls:
    """The values that `exec` and `run` are called with."""
    found: Calls = []
    monkeypatch.setenv("SKEP_SOCKET", str(shell.socket))
    for function in ("exec.exec_command", "runs.run"):
        monkeypatch.setattr(f"skep.cli.commands.{function}", lambda _, **values: found.append(values))
    return found


@pytest.mark.parametrize("line", ["restart shop web --wait=true", "rollback shop --to 3 --dry-run"])
def test_a_short_command_is_that_of_stack(line: str) -> None:
    short, values = parser.read(line.split())
    long, wanted = parser.read(["stack", *line.split()])
    assert short.load() is long.load()
    assert values == wanted


def test_ps_lists_all_stacks_or_one(shell: Shell) -> None:
    assert [one["service"] for one in json.loads(shell.skep("ps", "-o", "json").out)] == ["shop_web", "shop_eu_web"]
    assert shell.skep("ps", "shop", "-q").out == "shop-task\n"
    assert shell.skep("ps", "shop", "web") == shell.skep("stack", "ps", "shop", "web")
    assert "is empty" in shell.skep("ps", "").err


def test_ps_without_stacks_names_status(shell: Shell, front: FrontDouble) -> None:
    front.shown.clear()
    assert shell.skep("ps").out == "No stacks. See `skep status`.\n"


@pytest.mark.parametrize("flags", ["", "-n 1 -t", "--no-prefix", "-o json", "--since 1970-01-01", "--since 1"])
def test_logs_of_a_service_are_those_of_stack_logs(shell: Shell, front: FrontDouble, flags: str) -> None:
    front.containers.workloads = {"shop_web"}
    web = front.containers.add("shop_web.1")
    web.write("first", 1)
    web.write("second", 2)
    done = shell.skep("logs", "shop", "web", *flags.split())
    assert "second" in done.out
    assert done == shell.skep("stack", "logs", "shop", "web", *flags.split())


@pytest.mark.parametrize(
    "line", ["shop -n 0", "shop --previous", "shop web -o yaml", "shop web --since x", "--since x"]
)
def test_logs_refuses_an_option_that_it_cannot_follow(shell: Shell, line: str) -> None:
    assert shell.skep("logs", *line.split()).code == 2


@pytest.mark.parametrize(
    ("short", "long"),
    [
        ("exec shop web", "exec shop_web"),
        ("exec stack/shop web.2 ls -t", "exec shop_web.2 -- ls -t"),
        ("exec -t shop -w /srv web -u ann -- git log -- x", "exec -t -w /srv -u ann shop_web -- git log -- x"),
        ("exec shop web web", "exec shop_web -- web"),
        ("exec shop web tar -C /srv", "exec shop_web -- tar -C /srv"),
        ("run shop web --dry-run -- app migrate", "run --dry-run shop_web -- app migrate"),
        ("run shop web app --dry-run", "run shop_web -- app --dry-run"),
    ],
)
def test_a_stack_and_a_service_name_a_workload(calls: Calls, short: str, long: str) -> None:
    run_skep(*short.split())
    run_skep(*long.split())
    assert calls[0] == calls[1]


def test_a_workload_wins_over_a_stack_of_its_name(calls: Calls, front: FrontDouble) -> None:
    front.shown[Key.parse("workload/shop")] = replace(WORKLOAD, key="workload/shop", name="shop")
    run_skep("exec", "shop", "web", "-t")
    run_skep("exec", "stack/shop", "web")
    assert [(call["name"], call["command"]) for call in calls] == [("shop", ("web", "-t")), ("shop_web", ())]


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("exec shop", "`skep exec shop SERVICE`. Its services: web"),
        ("run shop -- web", "`skep run shop SERVICE`"),
        ("exec shop ls", "has no service 'ls'"),
        ("exec shop eu_web", "has no service 'eu_web'"),
        ("run shop web --dryrun app", "No such option"),
        ("run shop web --socket other.sock app", "put --socket before"),
        ("run shop web -C staging app", "put -C before"),
    ],
)
def test_an_unclear_target_runs_nothing(calls: Calls, line: str, error: str) -> None:
    done = run_skep(*line.split())
    assert error in done.err
    assert done.code == 125
    assert calls == []


def test_exec_in_a_service_carries_its_input(shell: Shell, front: FrontDouble) -> None:
    assert shell.process("exec", "shop", "web", "--", "cat", given=b"hello").out == "hello"
    assert front.processes[0].request.command == ("cat",)

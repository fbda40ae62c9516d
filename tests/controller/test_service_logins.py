"""When a service is given a newer login for its image's registry."""

from dataclasses import replace

import pytest

from skep.controller.services import LOGIN_LABEL, is_renewed, with_login
from skep.model.engine import Service, Task

SERVICE = Service("s1", 1, "web", {LOGIN_LABEL: "one"}, {}, "", "", 1.0, template="new", placement="here")
TASK = Task("t1", "s1", "n1", 1, "running", "running", "", "", "", 0, template="new", placement="here")
OLD, MOVED = replace(TASK, template="old"), replace(TASK, placement="there")


@pytest.mark.parametrize(
    ("why", "login", "tasks", "asked", "renewed"),
    [
        ("it has that one", "one", [TASK], True, False),
        ("this host has none any more", "", [TASK], True, False),
        ("it is newer", "two", [TASK, TASK], False, True),
        ("nothing runs, maybe for want of it", "two", [replace(TASK, state="rejected")], False, True),
        ("an update is under way", "two", [TASK, OLD], False, False),
        ("its constraints have changed, and the next update restarts its tasks", "two", [MOVED], False, False),
        ("that was asked for", "two", [MOVED], True, True),
        ("what ended was of an older template", "two", [TASK, replace(OLD, desired_state="shutdown")], False, True),
    ],
)
def test_a_newer_login_is_sent_when_that_restarts_nothing(
    why: str, login: str, tasks: list[Task], asked: bool, renewed: bool
) -> None:
    assert is_renewed(SERVICE, tasks, login, asked=asked) is renewed


def test_an_update_comes_to_its_end_first() -> None:
    """Tasks that it has just made are not ready yet, and would be made again."""
    assert not is_renewed(replace(SERVICE, update_state="updating"), [TASK], "two", asked=False)


def test_what_is_sent_tells_which_login_goes_with_it() -> None:
    assert with_login({"Labels": {"a": "b"}}, "two") == {"Labels": {"a": "b", LOGIN_LABEL: "two"}}
    assert with_login({"Labels": {"a": "b"}}, "") == {"Labels": {"a": "b"}}

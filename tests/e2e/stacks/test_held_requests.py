"""Requests wait in a real Traefik while a service with SQLite is replaced. The Swarm has one node."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.e2e.stacks.notes import steps
from tests.e2e.stacks.notes.application import STACK
from tests.e2e.stacks.notes.one_node import NotesOnOneNode, notes_on_one_node
from tests.e2e.stacks.notes.visitors import EACH_SECOND, READ, WRITE, Visitors
from tests.e2e.waiting import eventually

pytestmark = [pytest.mark.docker, pytest.mark.alone]


@pytest.fixture
def notes(tmp_path: Path) -> Iterator[NotesOnOneNode]:
    with notes_on_one_node(tmp_path) as notes:
        yield notes


@pytest.mark.ci
def test_a_release_a_rollback_and_a_restart_fail_no_request(notes: NotesOnOneNode) -> None:
    steps.release(notes, "2")
    steps.roll_back(notes, "1")
    steps.restart(notes, "1")


@pytest.mark.slow
def test_an_upload_that_begins_in_the_blackout_arrives_whole(notes: NotesOnOneNode) -> None:
    steps.upload_in_blackout(notes, "2")


@pytest.mark.slow
def test_a_crashing_release_acknowledges_no_lost_write(notes: NotesOnOneNode) -> None:
    steps.release_crashing(notes, "1")


@pytest.mark.slow
def test_a_release_that_never_listens_behind_its_login_fails(notes: NotesOnOneNode) -> None:
    with notes.closed_gate():
        done = notes.release("2")
    assert done.returncode == 1
    assert "HTTP 401 from a middleware, but the container behind it does not listen" in done.stderr
    assert "the new version serves" not in done.stdout + done.stderr


@pytest.mark.slow
def test_a_server_that_is_killed_in_the_blackout_leaves_no_temporary_service(notes: NotesOnOneNode) -> None:
    steps.kill_leader_in_blackout(notes, "2")


@pytest.mark.slow
def test_a_stop_in_the_blackout_ends_the_hold(notes: NotesOnOneNode) -> None:
    with steps.guarded_visits(notes) as visitors, ThreadPoolExecutor(1) as thread:
        with notes.closed_gate():
            thread.submit(notes.release, "2")
            notes.await_blackout()
            assert len(notes.temporary_services()) == 1
            assert notes.skep("stack", "stop", STACK, "web", "--wait").returncode == 0
            assert notes.temporary_services() == []
            eventually(lambda: visitors.send(notes.proxies[0], READ).result().status, 503)
        assert notes.skep("stack", "start", STACK, "web", "--wait").returncode == 0
        steps.await_served(notes, "2")


@pytest.mark.slow
def test_a_service_that_opts_out_fails_requests(notes: NotesOnOneNode) -> None:
    notes.settings = {"hold": False}
    check_blackout(release_with_warning(notes))


@pytest.mark.slow
def test_a_change_of_the_login_holds_nothing_and_skips_nothing(notes: NotesOnOneNode) -> None:
    notes.users = ("ann", "bob")
    check_blackout(release_with_warning(notes))


def release_with_warning(notes: NotesOnOneNode) -> Visitors:
    with steps.guarded_visits(notes) as visitors:
        done = notes.release("2")
        assert done.returncode == 0
        steps.await_served(notes, "2")
    assert "get errors" in done.stdout + done.stderr
    return visitors


def check_blackout(visitors: Visitors) -> None:
    assert [one for one in visitors.visits(*EACH_SECOND) if one.has_hold_header] == []
    assert any(one.status >= 500 for one in visitors.visits(READ, WRITE))

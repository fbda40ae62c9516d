"""The names of runs, and the runs that are kept."""

import re
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.model.runs.runs import Run, RunRequest, RunState, Stage, StoredRun, StoredRuns
from skep.model.spec import WorkloadSpec
from skep.planner.runs.history import READING_S, name_of, new_run, surplus, unresolved_failure, with_run

DUE_S = 1_767_321_000.0
SERVICE_NAME = r"[a-zA-Z0-9]+([-_]+[a-zA-Z0-9]+)*"


def test_a_name_holds_the_due_time_in_utc() -> None:
    assert name_of("shop_report", DUE_S) == "shop_report-20260102-023000"


@given(st.from_regex(SERVICE_NAME, fullmatch=True), st.integers(0, 50))
def test_long_names_stay_valid_and_distinct(start: str, number: int) -> None:
    names = {name_of((start * 62)[:62] + last, DUE_S, number) for last in "ab"}
    assert len(names) == 2
    assert all(len(name) <= 63 and re.fullmatch(SERVICE_NAME, name) and "20260102-023000" in name for name in names)


def test_runs_of_one_second_get_different_names() -> None:
    spec, runs = WorkloadSpec("web", "web:1", 0), StoredRuns("web")
    for due_s in (0, DUE_S, 0):
        runs = with_run(runs, new_run(RunRequest("web", "ann", due_s=due_s), spec, runs, DUE_S))
    assert [one.run.name.removeprefix("web-20260102-023000") for one in runs.runs] == ["-2", "", "-1"]


@pytest.mark.parametrize(("word", "program"), [("psql --password hunter2", "psql"), ("TOKEN=hunter2", "TOKEN")])
def test_a_run_keeps_only_the_start_of_its_command(word: str, program: str) -> None:
    new = new_run(RunRequest("web", "ann", command=(word,)), WorkloadSpec("web", "web:1", 0), StoredRuns("web"), DUE_S)
    assert new.run.program == program


def ended(number: int, state: RunState, program: str = "", due_s: float = DUE_S) -> StoredRun:
    return StoredRun(Run(str(number), "web", state, program=program, due_s=due_s, ended_s=number), Stage.CLOSED)


def test_commands_do_not_push_out_the_runs_of_the_job() -> None:
    runs = (ended(3, RunState.FAILED, "app", 0), ended(2, RunState.FAILED, "app", 0), ended(1, RunState.FAILED))
    assert surplus(StoredRuns("web", runs=runs)) == {"2": 2 + READING_S}


def test_a_run_stays_while_it_may_still_write_a_volume() -> None:
    lingering = replace(ended(1, RunState.FAILED), stage=Stage.CREATED, volumes=("data",))
    assert surplus(StoredRuns("web", runs=(ended(2, RunState.FAILED), lingering))) == {}


@pytest.mark.parametrize(
    ("states", "failure"),
    [
        ("failed", "0"),
        ("failed succeeded", None),
        ("succeeded failed", "1"),
        ("failed cancelled missed skipped running", "0"),
        ("missed", None),
    ],
)
def test_only_a_success_ends_a_failure(states: str, failure: str | None) -> None:
    found = unresolved_failure(ended(number, RunState(state)).run for number, state in enumerate(states.split()))
    assert (found and found.name) == failure

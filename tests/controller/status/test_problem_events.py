"""Events about problems: one for each lasting change, and no flood."""

from dataclasses import replace

from skep.controller.status.overview.problem_events import BURST, ProblemEvents, with_routine
from skep.model.views.overview import Attention, ProblemView

LOST = ProblemView("node/1", Attention.UNDER_WAY, "node", "1", "w1", "MachineLost", "machine lost", services=("web",))
STUCK = replace(LOST, attention=Attention.NEEDS_YOU, command="skep status")


def events(seconds: list[list[ProblemView]]) -> list[str]:
    log = ProblemEvents()
    due = (log.due({p.id: p for p in problems}, {"1": "workers"}, now_s) for now_s, problems in enumerate(seconds))
    return [f"{event.key} {event.reason} {event.message}" for batch in due for event in batch]


def test_a_problem_appears_changes_hands_and_is_resolved() -> None:
    assert events([[LOST]] * 20 + [[STUCK]] * 20 + [[]] * 20) == [
        "group/workers UnderWay w1: machine lost; affects web",
        "group/workers NeedsYou w1: machine lost; affects web; try `skep status`",
        "group/workers Resolved w1: machine lost",
    ]


def test_routine_work_and_flapping_cause_no_events() -> None:
    assert events([[replace(LOST, reason="Updating")]] * 20 + [[]] * 20) == []
    assert len(events([[LOST]] * 20 + [[], [], [LOST]] * 20)) == 1


def test_a_problem_is_routine_until_it_needs_a_user() -> None:
    repair = with_routine(replace(LOST, reason="Repairing"))
    overdue = with_routine(replace(repair, attention=Attention.NEEDS_YOU))
    assert (repair.routine, overdue.routine, with_routine(LOST).routine) == (True, False, False)


def test_a_problem_that_a_wider_one_covers_is_not_resolved() -> None:
    outage = replace(LOST, id="cluster/prod", kind="cluster", name="prod", nodes=("1",))
    assert [event.split()[1] for event in events([[LOST]] * 20 + [[outage]] * 20)] == ["UnderWay", "UnderWay"]


def test_a_group_is_not_resolved_while_its_machine_is_down() -> None:
    group = replace(STUCK, id="group/workers", kind="group", name="workers", reason="Repairing")
    machine = replace(LOST, nodes=("1",))
    assert [event.split()[1] for event in events([[group]] * 20 + [[machine]] * 20)] == ["NeedsYou", "UnderWay"]


def test_many_problems_are_summarised() -> None:
    many = [replace(LOST, id=str(number)) for number in range(1000)]
    found = events([many] * 10)
    assert len(found) == BURST + 1
    assert f"this and {1000 - BURST - 1} more problems" in found[-1]
    assert len(events([many[: 10 * second] for second in range(100)])) <= 2 * (BURST + 1)


def test_nothing_in_a_cluster_is_resolved_until_its_outage_ends() -> None:
    outage = ProblemView("cluster/prod", Attention.UNDER_WAY, "cluster", "prod", "prod", "ClusterUnreachable", "down")
    seconds = [[replace(LOST, cluster="prod")]] * 20 + [[replace(outage, cluster="prod")]] * 20
    assert [event.split()[1] for event in events(seconds)] == ["UnderWay"] * 2
    assert [event.split()[1] for event in events(seconds + [[]] * 20)[2:]] == ["Resolved"] * 2


def test_a_problem_without_a_command_advises_none() -> None:
    assert events([[replace(STUCK, command="")]] * 20) == ["group/workers NeedsYou w1: machine lost; affects web"]

"""The advice of each reason fits the kind of site."""

import re
import shlex
from dataclasses import replace

import pytest

from skep.cli.grammar import parser
from skep.model.suggest import SiteKind
from skep.model.views.overview import ProblemView
from skep.planner.explain.object_problems import ObjectFacts, object_problems
from skep.planner.explain.reasons import OTHER_RULES, RULES, SIDE_RULES
from tests.planner.explain.test_problems import WORKERS, view

PLAIN, FOLDER, BEFORE_GIT, GIT = SiteKind


def of_service(reason: str, site: SiteKind) -> ObjectFacts:
    return ObjectFacts(view(reason, name="shop_web", stack="shop"), can_roll_back=True, site=site, is_delivered=True)


def of_stack(reason: str, site: SiteKind) -> ObjectFacts:
    return replace(of_service(reason, site), view=view(reason, kind="stack", name="shop"))


def commands_of(problem: ProblemView) -> list[str]:
    return [*re.findall("`(skep .+?)`", problem.advice), problem.command]


def test_no_reason_has_two_rules() -> None:
    reasons = [*RULES, *SIDE_RULES, *OTHER_RULES]
    assert len(set(reasons)) == len(reasons)


@pytest.mark.parametrize(
    ("facts", "way"),
    [
        (of_service("RevisionFailed", PLAIN), "deploy it again"),
        (of_service("RevisionFailed", FOLDER), "run `skep deploy shop`"),
        (of_service("RevisionFailed", BEFORE_GIT), "run `skep install`"),
        (of_service("RevisionFailed", GIT), "push a commit"),
        (replace(of_service("RevisionFailed", GIT), is_delivered=False), "deploy it again"),
    ],
)
def test_a_failed_release_is_corrected_in_its_sites_way(facts: ObjectFacts, way: str) -> None:
    [problem] = object_problems(facts)
    assert (problem.advice, problem.command) == (f"Correct the stack and {way}, or roll back.", "skep rollback shop")


def test_a_push_changes_no_group() -> None:
    [problem] = object_problems(ObjectFacts(view("ProgressDeadlineExceeded", **WORKERS), site=GIT))
    assert problem.advice == "Correct machines.yaml and run `skep install`, or retry."


@pytest.mark.parametrize(
    ("site", "deploys"),
    [(PLAIN, set()), (FOLDER, {"deploy", "install"}), (BEFORE_GIT, {"install"}), (GIT, {"source sync", "install"})],
)
def test_no_reason_advises_a_command_that_its_site_refuses(site: SiteKind, deploys: set[str]) -> None:
    cases = (facts(reason, site) for reason in (*RULES, *SIDE_RULES) for facts in (of_service, of_stack))
    lines = {line for facts in cases for problem in object_problems(facts) for line in commands_of(problem)}
    names = {parser.read(shlex.split(line)[1:])[0].name for line in lines}
    assert names & {"deploy", "install", "source sync", "stack rollback", "workload logs"} == deploys


@pytest.mark.parametrize("reason", ["Orphaned", "RemovedElsewhere", "DeployedElsewhere"])
def test_an_advised_deploy_by_hand_follows_no_moved_tag(reason: str) -> None:
    [problem] = object_problems(of_stack(reason, GIT))
    assert "`skep stack deploy -c stacks/shop shop --resolve-image changed" in problem.advice

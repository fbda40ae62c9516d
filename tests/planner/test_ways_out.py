"""Which problems the advice about newer data replaces, and which crashes a dead host explains."""

from dataclasses import replace

import pytest

from skep.model.views.overview import Attention, ProblemView, RootFault, ServiceSummary, Suspect
from skep.planner.grouping import Circumstances, grouped
from skep.planner.stacks.after_rollback import with_ways_out


def problem(id: str, reason: str, *services: str, **fields) -> ProblemView:
    kind, subject = id.split("/")[:2]
    found = ProblemView(id, Attention.NEEDS_YOU, kind, subject, subject, reason, reason, "prod", since_s=1000)
    return replace(found, services=services, advice="own", **fields)


def service(name: str, ready: int = 0) -> ServiceSummary:
    return ServiceSummary(name, "prod", "image", "replicated", 1, ready, 1, stack=name.partition("_")[0])


SERVICES = {name: service(name) for name in ("shop_web", "shop_db", "blog_web")}
NOTICE = problem("stack/shop/DataNotRolledBack", "DataNotRolledBack")
SILENT = problem("workload/shop_web/UrlFailing", "UrlFailing", "shop_web")
ERRORS = replace(SILENT, suspects=(Suspect(RootFault.BROKEN_SERVICE, "shop_web"),))
CRASH = problem("workload/shop_web", "CrashLooping", "shop_web")
OTHER_CRASH = problem("workload/blog_web", "CrashLooping", "blog_web")
HOST = problem("node/h2", "HostDown", "shop_db")

ADVICE = {
    "server errors": ([NOTICE, ERRORS], ["ways", "ways"]),
    "a crash": ([NOTICE, ERRORS, CRASH, OTHER_CRASH], ["ways", "ways", "ways", "own"]),
    "failing requests": ([NOTICE, problem("workload/shop_web/Requests", "RequestsFailing", "shop_web")], ["ways"] * 2),
    "all is well": ([NOTICE], ["own"]),
    "wrong DNS": ([NOTICE, SILENT], ["own"] * 2),
    "a dead host": ([NOTICE, ERRORS, HOST], ["own"] * 3),
    "a missing image": ([NOTICE, ERRORS, replace(CRASH, reason="ImagePullFailed")], ["own"] * 3),
}


@pytest.mark.parametrize(("problems", "advice"), ADVICE.values(), ids=ADVICE)
def test_only_errors_that_data_can_cause_get_the_ways_out(problems: list[ProblemView], advice: list[str]) -> None:
    assert [one.advice for one in with_ways_out(problems, {"shop": ["ways"]}, SERVICES)] == advice


CRASHES = {
    "in its stack": (CRASH, {}, True),
    "a failed run": (problem("workload/shop_web/RunFailed", "RunFailed", "shop_web"), {}, True),
    "from before": (replace(CRASH, since_s=1), {}, False),
    "in another stack": (OTHER_CRASH, {}, False),
    "on its network": (OTHER_CRASH, dict.fromkeys(SERVICES, ("data",)), True),
    "only behind the same proxy": (OTHER_CRASH, dict.fromkeys(SERVICES, ("proxy",)), False),
}


@pytest.mark.parametrize(("crash", "networks", "is_part"), CRASHES.values(), ids=CRASHES)
def test_a_dead_host_explains_the_crashes_of_its_neighbours(crash: ProblemView, networks, is_part: bool) -> None:
    facts = Circumstances(down={"h2": ()}, services=SERVICES, networks=networks)
    assert grouped([HOST, crash], facts)[crash.id].part_of == (HOST.id if is_part else "")


def test_a_service_that_still_has_a_replica_explains_no_crash() -> None:
    facts = Circumstances(down={"h2": ()}, services=SERVICES | {"shop_db": service("shop_db", ready=1)})
    assert not grouped([HOST, CRASH], facts)[CRASH.id].part_of

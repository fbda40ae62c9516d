"""The changes of mounts for which a delivery is held."""

from dataclasses import replace

import pytest

from skep.model.spec import WorkloadSpec
from skep.planner.volumes.unmounts import lost_by_renaming, lost_mounts
from skep.specs.stack_service import workload_of
from tests.specs.compose.path_stacks import shop

NAMED = {"data": {}, "same": {"name": "shop_path.a"}, "path.cache": {"x-skep": {"disposable": True}}}


def web(mounts: str) -> list[WorkloadSpec]:
    return [workload_of(service, "shop", "") for service in shop(*mounts.split(), volumes=NAMED).contents.services]


@pytest.mark.parametrize(
    ("before", "after", "remedy"),
    [
        ("./a:/x", "./a:/x/ ./b:/y", ""),
        ("./a:/x", "same:/x", ""),
        ("same:/x", "./a:/x", ""),
        ("./cache:/x", "./b:/x", ""),
        ("./a:/x ./a:/y:ro", "./a:/x", ""),
        ("data:/x", "same:/x", "`name: shop_data`"),
        ("./settings:/x", "data:/x", ""),
        ("./a:/x", "./b:/x/", "`path.b: {name: shop_path.a}`"),
        ("./a:/x ./b:/y", "./b:/x ./a:/y", "`path.b: {name: shop_path.a}`"),
        ("data:/x", "./data:/x", "`path.data: {name: shop_data}`"),
        ("./a:/x", "data:/x", "`name: shop_path.a` to volume data"),
        ("./a:/x", "/srv/a:/x", "mount ./a there again"),
        ("./a:/x", "./a:/y", "mount ./a there again"),
        ("./a:/x", "", "mount ./a there again"),
        ("./a:/x", "./settings:/x", "remove any file of that name"),
        ("/srv/a:/x", "./a:/x", "Turn a bind mount into a volume"),
        ("./settings:/x", "./a:/x", "The file ./a is missing"),
    ],
)
def test_a_target_may_not_leave_its_data(before: str, after: str, remedy: str) -> None:
    lost = [*lost_mounts(*web(before), *web(after))]
    assert remedy in lost[0].risk.remedy if remedy else not lost


@pytest.mark.parametrize(("mounts", "is_held"), [("./b:/x", True), ("./a:/x", False), ("./b:/y", False)])
def test_a_renamed_service_is_known_by_its_target(mounts: str, is_held: bool) -> None:
    [renamed] = (replace(spec, name="shop_app") for spec in web(mounts))
    mounted = [mount.source for mount in renamed.mounts]
    assert bool([*lost_by_renaming(web("./a:/x"), renamed, mounted)]) == is_held
    assert not [*lost_by_renaming(web("./a:/x"), replace(renamed, image="other:1"), mounted)]

"""Docker Hub's pull limit, at the lookup of a tag and at a node's pull."""

import pytest

from skep.model.spec import Key, Kind
from tests.fakes import docker_hub
from tests.sim.seeds import first_in_ci
from tests.sim.stack_project import Project, simulated

IMAGE = "team/web:2"


@pytest.mark.parametrize("is_release", first_in_ci([False, True]))
@pytest.mark.parametrize(
    ("place", "words"),
    first_in_ci(
        [("lookup", docker_hub.LIMIT), ("new engine", docker_hub.LIMIT), ("old engine", "such as a pull limit")]
    ),
)
def test_the_limit_is_named_and_no_push_is_advised(place: str, words: str, is_release: bool) -> None:
    async def body(p: Project) -> None:
        p.sim.overview = True
        await p.restart()
        world = p.sim.world
        if is_release:
            await p.deploy()
        p.web["image"] = IMAGE
        world.registry[IMAGE] = f"sha256:{'2' * 64}"
        world.registry_refusal = (429, docker_hub.LIMITED) if place == "lookup" else None
        world.kernel.pull_error = docker_hub.LIMITED if place == "new engine" else ""
        assert (words in "".join((await p.send()).notes)) is (place == "lookup")
        await p.sim.clock.sleep(120)
        stack = await p.core.status.view(Key(Kind.STACK, "shop"))
        problems = await p.core.status.problems()
        assert words in next(one.message for one in stack.conditions if one.reason == "DeployFailed")
        assert any(words in problem.error for problem in problems)
        assert not any("Push the image" in problem.advice for problem in problems)

    simulated(body)()

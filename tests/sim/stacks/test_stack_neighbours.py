"""Stacks that use what another stack of the same apply creates."""

import json

import pytest

from skep.model.spec import StackSpec
from skep.model.views.views import Caller
from skep.specs.compose.host import Host
from skep.specs.compose.reader import read_stack
from skep.specs.parse import SourceFile
from tests.sim.controller import managers, workers
from tests.sim.loop import run
from tests.sim.seeds import first_in_ci
from tests.sim.stack_files import request
from tests.sim.stack_project import Project


def stack(name: str, network: str, secret: str) -> list[SourceFile]:
    text = (
        "services: {web: {image: 'web:1', networks: [proxy], secrets: [key]}}\n"
        f"networks: {{proxy: {{name: proxy, {network}}}}}\nsecrets: {{key: {{name: key, {secret}}}}}"
    )
    host = Host(lambda path: b"" if path.endswith(".env") else text.encode(), {"KEY": "k"}, "/")
    return list(request(StackSpec(name, read_stack(["stack.yml"], name, host).contents)))


@pytest.mark.ci
@pytest.mark.parametrize("is_formed", [True, False])
@pytest.mark.parametrize("seed", first_in_ci([1, 2, 3]))
def test_the_user_of_a_network_waits_for_its_maker(is_formed: bool, seed: int) -> None:
    async def main() -> None:
        project = Project(seed)
        try:
            await project.life.ready()
            files = [*stack("app", "external: true", "external: true"), *stack("edge", "", "environment: KEY")]
            if is_formed:
                await project.form_swarm()
            else:
                files += [SourceFile("group.json", json.dumps(group)) for group in (managers(), workers(1))]
            await project.core.commands.apply(files, Caller("ann"))
            seen = set()
            for _ in range(1200):
                await project.sim.clock.sleep(0.1)
                views = [view for view in await project.sim.views() if view.name.startswith("app")]
                seen |= {one.reason for view in views for one in view.conditions}
            assert [view.converged for view in views] == [True, True]
            assert seen.isdisjoint({"DeployFailed", "FailedCreate", "ObjectMissing", "RollRefused"})
        finally:
            await project.life.kill()

    run(main)

"""The names that a sandbox's database must share with the data that fills it."""

from dataclasses import replace

import pytest

from skep.model.sandboxes import Sandbox
from skep.model.spec import WorkloadSpec
from skep.model.stacks.closing import closed
from skep.planner.sandboxes.fills import other_name_refusals
from skep.specs.stack_service import workload_of
from tests.specs.compose.reading import read


def database(stack: str, image: str, variables: str, *, has_recipe: bool) -> WorkloadSpec:
    text = f"services: {{db: {{image: '{image}', environment: [{variables}], volumes: ['data:/data']}}}}"
    contents = read(f"name: {stack}\n{text}\nvolumes: {{data: {{name: {stack}_data}}}}").contents
    if stack == "staging":
        contents = closed(contents, stack, Sandbox("shop", stack))
    [service] = contents.services
    options = replace(service.options, database=image.partition(":")[0] if has_recipe else "")
    return workload_of(replace(service, options=options), stack, "prod")


@pytest.mark.parametrize(
    ("image", "has_recipe", "theirs", "own", "advised"),
    [
        ("postgres:17", True, "POSTGRES_DB=shop", "POSTGRES_DB=trial", "POSTGRES_DB"),
        ("postgres:17", True, "POSTGRES_DB=shop", "POSTGRES_PASSWORD=a", "POSTGRES_DB"),
        ("postgres:17", True, "POSTGRES_USER=shop", "POSTGRES_USER=trial", "POSTGRES_USER"),
        ("postgres:17", True, "POSTGRES_USER=shop", "POSTGRES_USER=trial, POSTGRES_DB=shop", ""),
        ("postgres:17", False, "POSTGRES_USER=shop", "POSTGRES_USER=a, POSTGRES_DB=shop", "POSTGRES_DB, POSTGRES_USER"),
        ("postgres:17", True, "POSTGRES_PASSWORD=a", "POSTGRES_PASSWORD=b", ""),
        ("mysql:8.4", True, "MYSQL_DATABASE=shop", "MYSQL_DATABASE=trial", "MYSQL_DATABASE"),
        ("mysql:8.4", True, "MYSQL_USER=a, MYSQL_PASSWORD=a", "MYSQL_USER=b", "MYSQL_PASSWORD, MYSQL_USER"),
        ("mariadb:11", True, "MYSQL_DATABASE=shop", "MARIADB_DATABASE=shop", ""),
        (
            "mongo:8",
            False,
            "MONGO_INITDB_ROOT_USERNAME=a",
            "MONGO_INITDB_ROOT_USERNAME=b",
            "MONGO_INITDB_ROOT_USERNAME",
        ),
        ("web:1", False, "POSTGRES_DB=shop", "POSTGRES_DB=trial", ""),
    ],
)
def test_other_names_are_refused(image: str, has_recipe: bool, theirs: str, own: str, advised: str) -> None:
    specs = [
        database("shop", image, theirs, has_recipe=has_recipe),
        database("staging", image, own, has_recipe=has_recipe),
    ]
    refusals = "".join(other_name_refusals({"staging_data": "shop_data"}, specs))
    assert f"the values behind {advised}, and" in refusals if advised else not refusals
    assert not [*other_name_refusals({"shop_data": "staging_data"}, specs)]

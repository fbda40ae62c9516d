"""A schedule without `timezone`, in a service that has `TZ`."""

import pytest

from skep.model.errors import InvalidError
from tests.sim.stack_project import Project, simulated

REFUSAL = "services.job.x-skep.schedule: the job would be due in UTC.*add `timezone: Asia/Tokyo`"


@simulated
async def test_only_a_new_or_changed_schedule_needs_a_timezone(project: Project) -> None:
    keys = {"schedule": "30 2 * * *"}
    job = {"image": "web:1", "deploy": {"replicas": 0}, "environment": {"TZ": "Asia/Tokyo"}, "x-skep": keys}
    project.file["services"]["job"] = job
    with pytest.raises(InvalidError, match=REFUSAL):
        await project.send()
    project.file["services"]["job"] = job | {"environment": {"TZ": "UTC"}}
    await project.deploy()

    project.file["services"]["job"] = job
    await project.deploy()
    keys["schedule"] = "30 3 * * *"
    with pytest.raises(InvalidError, match=REFUSAL):
        await project.send()
    keys["timezone"] = "UTC"
    await project.deploy()

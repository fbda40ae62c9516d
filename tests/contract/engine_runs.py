"""What runs need of a Swarm: a service that is not restarted, and a spec that seals it (planner/runs/copies.py)."""

from typing import Any

from skep.model.docker.engine import Task
from skep.model.docker.swarm_errors import exit_code, is_unplaced
from skep.model.runs.runs import RUN_LABEL
from skep.model.swarm.service_drain import is_updating
from skep.planner.runs.copies import is_sealed, sealed
from tests.conditions import until
from tests.contract.engine_bed import WITHIN_S, Bed, Check, name


async def _job(bed: Bed, script: str, state: str, **container: Any) -> tuple[str, Task]:
    """Create a job, and wait until its task has this state."""
    job = name()
    labels = {RUN_LABEL: job, "skep.controller": "test"}
    container |= {"Image": bed.image, "Command": ["sh", "-c", script], "Labels": labels, "StopGracePeriod": 10**8}
    template = {"ContainerSpec": container, "RestartPolicy": {"Condition": "none"}}
    await bed.manager.create_service({"Name": job, "Labels": labels, "TaskTemplate": template})
    return job, await _task(bed, job, state)


async def _task(bed: Bed, job: str, state: str) -> Task:
    async def found() -> list[Task]:
        return [task for task in await bed.manager.tasks({"service": [job]}) if task.run == job and task.state == state]

    async def count() -> int:
        return len(await found())

    await until(count, 1, within_s=WITHIN_S)
    [task] = await found()
    return task


async def _seal(bed: Bed, job: str) -> None:
    [service] = await bed.manager.services({"name": [job]})
    await bed.manager.update_service(service.id, service.version, sealed(service.spec), "")
    [service] = await bed.manager.services({"name": [job]})
    assert is_sealed(service.spec)


async def a_sealed_job_stops_and_keeps_its_task(bed: Bed) -> None:
    job, task = await _job(bed, "exec sleep 3600", "running")
    await _seal(bed, job)
    assert (await _task(bed, job, "shutdown")).id == task.id
    await bed.manager.remove_service(job)


async def a_sealed_job_reports_its_stop_despite_a_node_update(bed: Bed) -> None:
    job, task = await _job(bed, "exec sleep 3600", "running")
    [node] = await bed.manager.nodes({"id": [task.node_id]})
    await _seal(bed, job)
    await bed.manager.update_node(node.id, node.version, labels={**node.labels, job: "1"})
    assert (await _task(bed, job, "shutdown")).id == task.id
    [changed] = await bed.manager.nodes({"id": [node.id]})
    await bed.manager.update_node(node.id, changed.version, labels=node.labels)
    await bed.manager.remove_service(job)


async def a_sealed_job_keeps_its_exit_code_and_frees_its_secret(bed: Bed) -> None:
    secret = name()
    used = {"SecretName": secret, "File": {"Name": "s", "UID": "0", "GID": "0", "Mode": 0o400}}
    used["SecretID"] = await bed.manager.create_data("secret", {"Name": secret}, b"x")
    job, task = await _job(bed, "exit 3", "failed", Secrets=[used])
    await _seal(bed, job)

    async def waits_for_ever() -> bool:
        return any(not one.run and is_unplaced(one.error) for one in await bed.manager.tasks({"service": [job]}))

    await until(waits_for_ever, True, within_s=WITHIN_S)
    [data] = [one for one in await bed.manager.cluster_objects("secret") if one.name == secret]
    await bed.manager.remove_data(data)
    kept = await _task(bed, job, "failed")
    assert (kept.id, exit_code(kept.error)) == (task.id, 3)
    await bed.manager.remove_service(job)


async def a_sealed_job_shows_an_update_that_is_no_release(bed: Bed) -> None:
    job, _ = await _job(bed, "exit 0", "complete")
    await _seal(bed, job)

    async def update() -> tuple[str, bool, bool]:
        is_stuck = any(is_unplaced(task.error) for task in await bed.manager.tasks({"service": [job]}))
        [service] = await bed.manager.services({"name": [job]})
        return service.update_state, is_stuck, is_updating(service)

    await until(update, ("updating", True, False), within_s=WITHIN_S)
    await bed.manager.remove_service(job)


CHECKS: list[Check] = [
    a_sealed_job_stops_and_keeps_its_task,
    a_sealed_job_reports_its_stop_despite_a_node_update,
    a_sealed_job_keeps_its_exit_code_and_frees_its_secret,
    a_sealed_job_shows_an_update_that_is_no_release,
]

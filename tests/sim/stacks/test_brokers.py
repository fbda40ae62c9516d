"""RabbitMQ keeps the host name after which it has named its data."""

from typing import Any

import pytest

from skep.model.spec import WorkloadSpec
from skep.planner.stacks.brokers import needs_hostname, rename_risks
from skep.specs.compose.host import Host
from skep.specs.compose.reader import read_stack
from skep.specs.stack_service import workload_of
from tests.sim.stack_project import Project, changes, simulated


async def add_broker(project: Project) -> dict[str, Any]:
    project.sim.overview = True
    await project.restart()
    project.file = {"services": {"mq": {"image": "web:1", "volumes": ["q:/var/lib/rabbitmq"]}}, "volumes": {"q": {}}}
    return project.file["services"]["mq"]


def workload(keys: str) -> WorkloadSpec:
    text = f"{{services: {{mq: {{{keys}}}}}, volumes: {{q: {{}}}}}}".encode()
    stack = read_stack(["s.yml"], "shop", Host(lambda path: b"" if ".env" in path else text, {}, "/"))
    return workload_of(stack.contents.services[0], "shop", "")


def hostname(project: Project) -> str | None:
    return project.swarm.services.named("shop_mq").spec["TaskTemplate"]["ContainerSpec"].get("Hostname")


async def problem(project: Project) -> str:
    await project.sim.clock.sleep(90)
    return next((one.error for one in await project.core.status.problems() if one.reason == "UnnamedBroker"), "")


@pytest.mark.parametrize(
    ("keys", "needs"),
    [
        ("image: rabbitmq, volumes: ['q:/var/lib/rabbitmq']", True),
        ("image: own, volumes: ['/srv/q:/var/lib/rabbitmq/mnesia/']", True),
        ("image: rabbitmq, volumes: ['q:/q'], environment: [RABBITMQ_MNESIA_BASE=/q/data]", True),
        ("image: rabbitmq, volumes: ['q:/var/lib/rabbitmq'], environment: [RABBITMQ_NODENAME=a]", True),
        ("image: rabbitmq, volumes: ['q:/var/lib/rabbitmq'], environment: [RABBITMQ_NODENAME=a@localhost]", False),
        ("image: rabbitmq, volumes: ['q:/var/lib/rabbitmq'], hostname: mq", False),
        ("image: rabbitmq, volumes: ['q:/var/lib/rabbitmq'], scale: 3", False),
        ("image: rabbitmq, volumes: ['q:/etc/rabbitmq']", False),
        ("image: own, volumes: ['q:/var/lib']", False),
    ],
)
def test_a_broker_needs_a_name_if_it_keeps_data_under_its_containers(keys: str, needs: bool) -> None:
    assert needs_hostname(workload(keys)) is needs


@pytest.mark.parametrize(
    ("old", "new", "host_of_data", "remedy"),
    [
        ("", "", "1a2b", None),
        ("", "hostname: 1a2b", "1a2b", None),
        ("", "hostname: mq", "1a2b", 'Write `hostname: "1a2b"`'),
        ("", "hostname: mq", "", None),
        ("hostname: mq", "", "mq", None),
        ("hostname: mq", "hostname: queue", "mq", 'Write `hostname: "mq"`'),
        ("", "environment: [RABBITMQ_NODENAME=rabbit@1a2b]", "1a2b", None),
        ("", "environment: [RABBITMQ_NODENAME=a]", "1a2b", "Keep RABBITMQ_NODENAME as it was"),
        ("environment: [RABBITMQ_NODENAME=a@b]", "", "", "Keep RABBITMQ_NODENAME as it was"),
        ("environment: [RABBITMQ_NODENAME=a@b]", "environment: [RABBITMQ_NODENAME=a@b], hostname: c", "1a2b", None),
    ],
)
def test_a_name_other_than_that_of_the_data_is_a_risk(
    old: str, new: str, host_of_data: str, remedy: str | None
) -> None:
    specs = (workload(f"image: rabbitmq, volumes: ['q:/var/lib/rabbitmq'], {keys}") for keys in (old, new))
    assert [risk.remedy for risk in rename_risks(*specs, host_of_data)] == ([remedy] if remedy else [])


@simulated
async def test_a_new_broker_keeps_one_name(project: Project) -> None:
    broker = await add_broker(project)
    await project.deploy()
    assert (hostname(project), await problem(project), changes(await project.deploy())) == ("skep-broker", "", {})
    for change in ({"deploy": {"labels": {"a": "b"}}}, {"image": "web:2"}):
        broker |= change
        await project.deploy()
        assert (hostname(project), await problem(project)) == ("skep-broker", "")


@simulated
async def test_a_running_broker_keeps_running_and_names_the_host_of_its_data(project: Project) -> None:
    broker = await add_broker(project)
    await project.deploy_with_docker()
    [task] = project.swarm.services.named("shop_mq").tasks
    name = task.container_id[:12]
    await project.deploy(adopt=True)
    assert (project.tasks(), hostname(project)) == ({task.id}, None)
    assert f'after a reboot, because it names its data after its host. Add `hostname: "{name}"`' in await problem(
        project
    )
    broker["image"] = "web:2"
    await project.deploy()
    assert (hostname(project), f'`hostname: "{name}"`' in await problem(project)) == (name, True)
    broker["hostname"] = name
    await project.send()
    assert (await problem(project), hostname(project)) == ("", name)

"""`x-skep.release` expands to a job that the services with its image await."""

import json
from typing import Any

import pytest

from skep.model.errors import InvalidError
from skep.model.json import object_at, value_at
from skep.model.stack import Dependency, StackService
from skep.specs.compose.host import Host, StackFolder
from skep.specs.compose.reader import read_stack

RELEASE = {"x-skep": {"release": "app migrate && app seed"}}
WAITS = Dependency("web-release", "completed")
WORKER = {"build": {"context": ".", "target": "worker"}}
POSTGRES = {"volumes": ["data:/var/lib/postgresql/data"], "x-skep": {"database": "postgres"}}


def read(*documents: dict[str, Any]) -> dict[str, StackService]:
    files = {f"/p/stacks/shop/{number}.yml": json.dumps(one).encode() for number, one in enumerate(documents)}
    folder = StackFolder("/p/stacks/shop", lambda _: ())
    host = Host(lambda path: files.get(path, b""), {}, "/p", is_folder=True, records=dict, stack_folder=folder)
    return {service.name: service for service in read_stack(list(files), "shop", host).contents.services}


def container(service: StackService) -> Any:
    return object_at(service.body, "TaskTemplate", "ContainerSpec")


def test_the_job_has_the_services_data_and_nothing_that_serves() -> None:
    web = {
        "image": "shop:1",
        "command": "app serve",
        "environment": {"A": "1"},
        "secrets": ["key"],
        "volumes": ["files:/files"],
        "networks": {"back": {"aliases": ["api"]}},
        "depends_on": {"db": {"condition": "service_healthy"}},
        "hostname": "web",
        "ports": ["81:80"],
        "labels": {"a": "b"},
        "healthcheck": {"test": "curl localhost"},
        "deploy": {"replicas": 3, "labels": {"c": "d"}, "update_config": {"failure_action": "rollback"}},
        "x-skep": {**RELEASE["x-skep"], "domain": "shop.test", "port": 80},
    }
    objects = {"secrets": {"key": {"external": True}}, "volumes": {"files": {}}, "networks": {"back": {}}}
    services = read({"services": {"web": web, "db": {"image": "db:1"}}, **objects})
    job = services["web-release"]
    for key in ("Image", "Env", "Secrets", "Mounts"):
        assert container(job)[key] == container(services["web"])[key]
    assert container(job)["Args"] == ["/bin/sh", "-c", "app migrate && app seed"]
    assert (container(job)["Healthcheck"], container(job).get("Hostname")) == ({"Test": ["NONE"]}, None)
    assert value_at(job.body, "TaskTemplate", "Networks") == [{"Target": "shop_back", "Aliases": ["web-release"]}]
    assert value_at(job.body, "TaskTemplate", "RestartPolicy") == {"Condition": "none"}
    assert (job.body["Mode"], job.body.get("UpdateConfig")) == ({"Replicated": {}}, None)
    assert not value_at(job.body, "EndpointSpec", "Ports")
    assert all(name.startswith("com.docker.") for name in [*object_at(job.body, "Labels"), *container(job)["Labels"]])
    assert (job.options.domains, job.depends_on) == ((), (Dependency("db", "healthy"),))
    assert services["web"].depends_on == (Dependency("db", "healthy"), WAITS)


@pytest.mark.parametrize(
    ("web", "other", "waits"),
    [
        ({"image": "shop:1"}, {"image": "docker.io/library/shop:1"}, True),
        ({"image": "shop:1"}, {"image": "shop:2"}, False),
        ({"image": "shop:1", "depends_on": ["other"]}, {"image": "shop:1"}, False),
        ({"build": "."}, {"build": {"context": "."}}, True),
        ({"build": "."}, {"build": "./other"}, False),
        ({"build": "."}, WORKER, True),
        ({"build": "."}, {"build": {"context": "../shop/", "dockerfile": "Other"}}, True),
        ({"build": "."}, {**WORKER, "depends_on": ["web-release"]}, True),
        ({"build": ".", "depends_on": ["other"]}, WORKER, False),
        ({"build": "."}, {**WORKER, "volumes": ["data:/data"]}, False),
        ({"build": "."}, {**WORKER, "volumes": ["data:/data:ro", "/app/node_modules"]}, True),
        ({"build": ".", "volumes": ["data:/data"]}, {**WORKER, "volumes": ["data:/files"]}, True),
        ({"build": ".", "volumes": ["data:/data:ro"]}, {**WORKER, **POSTGRES}, False),
    ],
)
def test_each_service_with_the_image_or_source_waits(web: dict[str, Any], other: dict[str, Any], waits: bool) -> None:
    services = read({"services": {"web": {**web, **RELEASE}, "other": other}, "volumes": {"data": {}}})
    assert container(services["web-release"])["Image"] == container(services["web"])["Image"]
    assert (WAITS in services["web"].depends_on, WAITS in services["other"].depends_on) == (True, waits)


@pytest.mark.parametrize(("web", "worker"), [({"image": "shop:1"}, {"image": "shop:1"}), ({"build": "."}, WORKER)])
def test_two_jobs_of_one_image_or_source_take_turns(web: dict[str, Any], worker: dict[str, Any]) -> None:
    services = read({"services": {"web": web | RELEASE, "worker": worker | RELEASE}})
    assert len(services["web"].depends_on) == len(services["worker"].depends_on) == 2
    assert (services["web-release"].depends_on, services["worker-release"].depends_on) == ((), (WAITS,))


@pytest.mark.parametrize(
    ("entrypoint", "command", "words"),
    [
        (["/start"], "a; b", ["/start", "/bin/sh", "-c", "a; b"]),
        (["app"], ["migrate", "--all"], ["app", "migrate", "--all"]),
        (["sh", "-c"], "a", ["/bin/sh", "-c", "a"]),
        (["bash", "-ec", "app serve"], ["app", "migrate"], ["app", "migrate"]),
        (["sh", "-c", 'exec "$$@"', "sh"], ["a"], ["sh", "-c", 'exec "$@"', "sh", "a"]),
    ],
)
def test_the_entry_point_stays_unless_it_would_skip_the_command(
    entrypoint: list[str], command: object, words: list[str]
) -> None:
    web = {"image": "shop:1", "entrypoint": entrypoint, "x-skep": {"release": command}}
    job = container(read({"services": {"web": web}})["web-release"])
    assert [*job["Command"], *job["Args"]] == words


def test_a_later_file_replaces_the_command() -> None:
    later = {"services": {"web": {"x-skep": {"release": ["b"]}}}}
    job = read({"services": {"web": {"image": "shop:1", **RELEASE}}}, later)["web-release"]
    assert container(job)["Args"] == ["b"]


@pytest.mark.parametrize(
    ("command", "others", "message"),
    [
        (" ", {}, "needs a command"),
        ([], {}, "needs a command"),
        ({"a": "b"}, {}, "must be a list"),
        ("a", {"web-release": {"image": "a"}}, "rename the service of that name"),
    ],
)
def test_a_bad_command_is_one_error(command: object, others: dict[str, Any], message: str) -> None:
    with pytest.raises(InvalidError) as caught:
        read({"services": {"web": {"image": "shop:1", "x-skep": {"release": command}}, **others}})
    [fault] = caught.value.faults
    assert (fault.path, message in fault.message) == ("services.web.x-skep.release", True)

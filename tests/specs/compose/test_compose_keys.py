"""The Compose features that `docker stack deploy` refuses or ignores."""

import pytest

from skep.model.spec import Device, Gpus
from skep.model.stack import Dependency
from skep.specs.compose.reader import ServiceChange
from skep.specs.stack_service import workload_of
from tests.specs.compose.reading import container, errors, read, task, web


def test_name_comes_from_the_file_unless_given() -> None:
    assert read("name: shop\n" + web(), name=None).contents.services[0].body["Name"] == "shop_web"
    assert "has no name" in errors(web(), name=None)[0]


def test_profiles_select_services() -> None:
    text = web() + "  debug: {image: a, profiles: [dev], env_file: dev.env}"
    assert [one.name for one in read(text).contents.services] == ["web"]
    for options in ({"profiles": ["dev"]}, {"profiles": ["*"]}, {"env": {"COMPOSE_PROFILES": "a,dev"}}):
        assert container(read(text, files={"dev.env": "A=1"}, **options), "debug")["Env"] == ["A=1"]


def test_included_file_has_its_own_directory_and_variables() -> None:
    files = {"db/db.yml": "services: {db: {image: 'db:$TAG', volumes: ['./data:/d']}}", "db/.env": "TAG=2"}
    spec = container(read("include: [db/db.yml, {path: db/db.yml}]\n" + web(), files=files), "db")
    assert (spec["Image"], spec["Mounts"][0]["Source"]) == ("db:2", "/app/db/data")


def test_include_does_not_override_a_service() -> None:
    assert errors(web() + "include: [other.yml]", files={"other.yml": web("user: a")}) == [
        "1.yml:2: services.web: is also defined at other.yml:2; rename one"
    ]


def test_extends_merges_as_in_compose() -> None:
    base = web("tty: true", "env_file: a.env", "healthcheck: {test: a, retries: 2}", "dns: [a]")
    text = web("extends: {file: lib/base.yml, service: web}", "tty: false", "healthcheck: {test: b}", "dns: [a, b]")
    spec = container(read(text, files={"lib/base.yml": base, "lib/a.env": "A=1"}))
    assert "TTY" not in spec
    assert spec["Healthcheck"] == {"Test": ["CMD-SHELL", "b"], "Retries": 2}
    assert (spec["Env"], spec["DNSConfig"]) == (["A=1"], {"Nameservers": ["a", "b"]})


def test_reset_and_override_discard_earlier_values() -> None:
    base = web("ports: [80]", "dns: [a]", "environment: [A=1, B=2]", "env_file: a.env") + "  db: {image: a}"
    override = web("ports: !reset []", "dns: !override [b]", "environment: {A: !reset null}", "env_file: !reset []")
    stack = read(base, override + "  db: !reset", files={"a.env": "C=3"})
    assert [one.body["EndpointSpec"] for one in stack.contents.services] == [{}]
    assert (container(stack)["Env"], container(stack)["DNSConfig"]) == (["B=2"], {"Nameservers": ["b"]})


def test_surprises_of_dockers_merge_have_warnings() -> None:
    base = web("ports: ['53:53', '53:53/udp']", "tty: true", "healthcheck: {test: a}", "logging: {driver: a}")
    stack = read(base, web("tty: false", "healthcheck: {test: b}", "logging: {options: {a: b}}"))
    found = [(one.file, one.line) for one in stack.warnings if "!override" in one.message]
    assert found == [("1.yml", 4), ("2.yml", 4), ("2.yml", 5), ("2.yml", 6)]


def test_awaited_service_is_not_restarted() -> None:
    text = web(
        "depends_on:",
        "  db: {condition: service_healthy, required: no}",
        "  init: {condition: service_completed_successfully}",
    )
    stack = read(text + "  db: {image: a}\n  init: {image: a}")
    assert stack.contents.services[2].depends_on == (
        Dependency("db", "healthy", False),
        Dependency("init", "completed"),
    )
    assert [task(stack, name).get("RestartPolicy") for name in ("db", "init")] == [None, {"Condition": "none"}]


def test_cycle_that_docker_accepts_is_broken_with_a_warning() -> None:
    stack = read(web("depends_on: [db]") + "  db: {image: a, depends_on: [web]}")
    assert [one.depends_on for one in stack.contents.services] == [(Dependency("web"),), ()]
    assert [one.message for one in stack.warnings] == ["ignored: dependency cycle db -> web -> db"]


@pytest.mark.parametrize(
    ("compose", "swarm"),
    [
        ("scale: 0", "deploy: {replicas: 0}"),
        ("cpus: 1.5", "deploy: {resources: {limits: {cpus: '1.5'}}}"),
        ("cpu_quota: 50000", "deploy: {resources: {limits: {cpus: '0.5'}}}"),
        ("pids_limit: 9", "deploy: {resources: {limits: {pids: 9}}}"),
        ("mem_reservation: 1048576", "deploy: {resources: {reservations: {memory: 1m}}}"),
        ("env_file: [{path: a}, {path: b, required: false}]", "environment: [A=1]"),
        ("label_file: a", "labels: [A=1]"),
        ("ports: [{target: 1, published: 2-3, protocol: tcp, mode: ingress}]", "ports: ['2-3:1']"),
    ],
)
def test_compose_spelling_equals_the_swarm_spelling(compose: str, swarm: str) -> None:
    assert read(web(compose), files={"a": "A=1".encode("utf-16")}) == read(web(swarm)) != read(web())


@pytest.mark.parametrize(
    ("line", "reserved", "gpus"),
    [
        ("gpus: all", 1, Gpus(-1)),
        ("gpus: [{device_ids: [0, 3]}]", 2, Gpus(0, ("0", "3"))),
        ("deploy: {resources: {reservations: {devices: [{capabilities: [gpu], count: 3}]}}}", 3, Gpus(3)),
    ],
)
def test_gpus_work_on_both_kinds_of_cluster(line: str, reserved: int, gpus: Gpus) -> None:
    stack = read(web(line))
    resource = {"DiscreteResourceSpec": {"Kind": "NVIDIA-GPU", "Value": reserved}}
    assert task(stack)["Resources"] == {"Reservations": {"GenericResources": [resource]}}
    assert workload_of(stack.contents.services[0], "st", "").gpus == gpus


def test_engine_keys_reach_the_workload_but_not_the_swarm() -> None:
    lines = ["privileged: true", "devices: ['/dev/a:/dev/b:r']", "tmpfs: /run:size=1m,mode=1777", "shm_size: 1g"]
    lines += ["ports: ['127.0.0.1:80:80']", "network_mode: bridge", "pid: host", "restart: no"]
    stack = read(web(*lines))
    (service,) = stack.contents.services
    assert service.body == read(web("ports: ['80:80']")).contents.services[0].body
    assert [one.line for one in stack.warnings if "a Swarm" in one.message] == list(range(4, 12))
    spec = workload_of(service, "st", "")
    assert (spec.privileged, spec.shm_size, spec.pid_mode, spec.networks) == (True, 2**30, "host", ("bridge",))
    assert (spec.devices, spec.ports[0].host_ip) == ((Device("/dev/a", "/dev/b", "r"),), "127.0.0.1")
    assert [(one.type, one.target, one.mode) for one in spec.mounts] == [("tmpfs", "/run", 0o1777)]
    assert service.engine_only["Restart"] == "none"


@pytest.mark.parametrize(
    ("more", "change", "keys", "is_warned"),
    [
        ("", "created", [], True),
        ("", "configured", ["image"], True),
        ("", "unchanged", [], False),
        ("      mode: replicated-job", "created", [], False),
        ("      replicas: 0", "created", [], False),
        ("  app: {image: a, depends_on: {web: {condition: service_completed_successfully}}}", "created", [], False),
    ],
)
def test_plan_warns_that_nothing_waits_for_an_exit(more: str, change: str, keys: list[str], is_warned: bool) -> None:
    stack = read(web("deploy:", "  restart_policy: {condition: none}") + more)
    warning = (
        "1.yml:5: services.web.deploy.restart_policy.condition: "
        "--wait does not wait for this service to exit; for that, use mode: replicated-job"
    )
    found = stack.warnings_for([ServiceChange("st_web", change, keys)], plain_engine=False)
    assert list(map(str, found)) == [warning] * is_warned

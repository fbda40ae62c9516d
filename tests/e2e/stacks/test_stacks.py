"""Stacks on a Swarm of three nodes, deployed in turn by the Docker CLI and by skep."""

import json
from base64 import b64encode
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.conftest import MakeSkep
from tests.e2e.machine import ask, docker
from tests.e2e.specs import QUICKSTART, document, quickstart
from tests.e2e.waiting import WITHIN_S, eventually
from tests.e2e.world import World

pytestmark = pytest.mark.docker

IMAGE = "skep/web:1"
WAIT = ("--wait", "--timeout", f"{WITHIN_S:g}s")
LOCAL_IMAGES = ("--resolve-image", "never")
HOST_NETWORK = {"networks": {"default": {"external": True, "name": "host"}}}
"""Containers start much faster without an overlay network."""
NAMESPACE = "com.docker.stack.namespace"


@pytest.fixture(scope="module")
def swarm(make_skep: MakeSkep) -> World:
    skep = make_skep()
    groups = "---\n".join(document(quickstart(skep), f"ID: {name}") for name in ("managers", "workers"))
    skep.apply(groups)
    return World(skep)


@dataclass
class Stack:
    """A stack whose file is written before each command."""

    world: World
    folder: Path
    name: str
    services: dict[str, Any]
    objects: dict[str, Any] = field(default_factory=dict)

    def file(self) -> str:
        path = self.folder / "stack.yml"
        path.write_text(json.dumps({"version": "3.9", "services": self.services, **self.objects}))
        return str(path)

    def docker(self, *arguments: str) -> str:
        return docker(self.world.manager(), *arguments)

    def deploy_with_docker(self) -> None:
        self.docker("stack", "deploy", "-c", self.file(), *LOCAL_IMAGES, self.name)

    def deploy(self, *options: str, code: int = 0) -> str:
        done = self.world.skep.call("stack", "deploy", "-c", self.file(), *LOCAL_IMAGES, *WAIT, *options, self.name)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def tasks(self, state: str = "") -> set[str]:
        """The IDs of the tasks in this state. By default all, so that even a pending replacement shows."""
        tasks = ask(self.world.manager(), "/tasks", {"label": [f"{NAMESPACE}={self.name}"]})
        return {task["ID"] for task in tasks if state in ("", task["Status"]["State"])}

    def spec(self, service: str) -> Any:
        return self.world.services()[f"{self.name}_{service}"]["Spec"]

    def reasons(self, service: str) -> set[str]:
        [view] = [view for view in self.world.skep.views() if view["name"] == f"{self.name}_{service}"]
        return {condition["reason"] for condition in view["conditions"]}

    def exec(self, service: str, *command: str) -> str:
        return self.world.skep.run("exec", f"{self.name}_{service}", "--", *command)

    def remove(self) -> None:
        self.world.skep.run("stack", "rm", self.name, *WAIT)


def service(script: str = "", **deploy: object) -> dict[str, Any]:
    """A web server, or a shell script. It needs no virtual IP, because some kernels lack IPVS."""
    command = {"entrypoint": ["sh", "-c", script]} if script else {}
    return {"image": IMAGE, **command, "deploy": {"endpoint_mode": "dnsrr", **deploy}}


def shop(swarm: World, folder: Path, name: str) -> Stack:
    """Three web replicas with a config and a secret, and an agent on each node."""
    (folder / "page").write_text("first")
    (folder / "key").write_text("s3cret")
    web = service(replicas=3, update_config={"parallelism": 0, "monitor": "1s"})
    web |= {"configs": ["page"], "secrets": ["key"], "volumes": ["data:/data"]}
    agent = service("echo started; trap exit TERM; sleep 9999 & wait", mode="global") | {"networks": ["outside"]}
    objects = {
        "configs": {"page": {"file": "page"}},
        "secrets": {"key": {"file": "key"}},
        "volumes": {"data": {}},
        "networks": {"outside": {"external": True, "name": "host"}},
    }
    return Stack(swarm, folder, name, {"web": web, "agent": agent}, objects)


def test_the_example_stack_runs_and_shows_its_output(swarm: World) -> None:
    skep, folder = swarm.skep, str(QUICKSTART.parent / "shop")
    assert "2 services created" in skep.run("stack", "up", "-c", folder, "demo", "--detach=false", *LOCAL_IMAGES)
    assert [one["slot"] for one in skep.read("stack", "ps", "demo")] == ["demo_visitor.1", "demo_web.1", "demo_web.2"]
    assert skep.run("stack", "ps", "demo").count(IMAGE) == 3
    eventually(lambda: "Welcome to the shop" in skep.run("stack", "logs", "demo"), True)
    assert skep.run("stack", "logs", "demo", "web") == ""
    skep.run("delete", "-f", folder, "--stack", "demo", *WAIT)


def test_skep_and_docker_take_over_from_each_other_without_restarts(swarm: World, tmp_path: Path) -> None:
    stack, skep = shop(swarm, tmp_path, "shop"), swarm.skep
    stack.deploy_with_docker()
    eventually(lambda: len(stack.tasks("running")), 6)
    first = stack.tasks()

    skep.run("apply", "-f", stack.file(), "--stack", "shop", "--adopt", *WAIT)
    assert "skep.uid" in stack.spec("web")["Labels"]
    assert stack.tasks() == first

    stack.services["web"]["environment"] = {"RELEASE": "2"}
    stack.deploy()
    second = stack.tasks()
    assert (len(stack.tasks("running") - first), len(stack.tasks("running") & first)) == (3, 3)

    stack.deploy_with_docker()
    eventually(lambda: "DeployedElsewhere" in stack.reasons("web") & stack.reasons("agent"), True)
    assert stack.exec("web", "cat", "/run/secrets/key") == "s3cret"
    assert skep.run("workload", "logs", "shop_agent").count("started") == 3
    assert "DeployedElsewhere" in skep.run("events")
    assert "skep.uid" not in stack.spec("web")["Labels"]

    stack.deploy()
    assert "skep.uid" in stack.spec("web")["Labels"]
    assert stack.tasks() == second
    stack.remove()


def test_a_stack_is_restarted_stopped_and_started(swarm: World, tmp_path: Path) -> None:
    def containers(name: str) -> set[str]:
        label = {"label": [f"com.docker.swarm.service.name=verbs_{name}"], "status": ["running"]}
        return {one["Id"] for at in swarm.machines() for one in ask(swarm.socket(at), "/containers/json", label)}

    data, slow = {"volumes": ["data:/data"]}, "trap 'sleep 1; exit' TERM; sleep 9999 & wait"
    quickly = {"update_config": {"parallelism": 0, "monitor": "1s"}}
    services = {
        "db": service(slow) | data,
        "migrate": service("echo ran >> /data/log", mode="replicated-job") | data,
        "agent": service(slow, mode="global", **quickly) | {"depends_on": ["db"]},
    }
    stack, skep = Stack(swarm, tmp_path, "verbs", services, HOST_NETWORK | {"volumes": {"data": {}}}), swarm.skep
    stack.deploy()
    first, pin = containers("agent"), stack.spec("db")["TaskTemplate"]["Placement"]["Constraints"]
    assert "agent" in skep.run("stack", "restart", "verbs", "agent", *WAIT)
    assert (len(containers("agent")), containers("agent") & first) == (len(first), set())

    assert "stops after agent" in skep.run("stack", "stop", "verbs", "--dry-run")
    skep.run("stack", "stop", "verbs", "--why", "moving", *WAIT)
    assert containers("db") | containers("agent") == set()
    services["db"]["environment"] = {"RELEASE": "2"}
    assert "stack/verbs is stopped" in stack.deploy()
    assert "On purpose" in (status := skep.run("status")) and ": moving" in status
    assert stack.tasks("running") == set()

    skep.run("stack", "start", "verbs", *WAIT)
    assert len(containers("agent")) == len(first)
    assert stack.exec("db", "sh", "-c", "echo $RELEASE; cat /data/log").split() == ["2", "ran"]
    assert stack.spec("db")["TaskTemplate"]["Placement"]["Constraints"] == pin
    stack.remove()


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["replicated-job", "global-job"])
def test_an_unfinished_job_is_stopped_and_runs_after_a_start(swarm: World, tmp_path: Path, mode: str) -> None:
    job = service("trap exit TERM; sleep 9999 & wait", mode=mode)
    stack, skep = Stack(swarm, tmp_path, "unfinished", {"job": job}, HOST_NETWORK), swarm.skep
    count = len(swarm.nodes()) if mode == "global-job" else 1
    skep.run("stack", "deploy", "-c", stack.file(), *LOCAL_IMAGES, stack.name)
    eventually(lambda: len(stack.tasks("running")), count)
    skep.run("stack", "stop", stack.name, *WAIT)
    assert stack.tasks("running") == set()
    skep.run("stack", "start", stack.name)
    eventually(lambda: len(stack.tasks("running")), count)
    skep.run("stack", "stop", stack.name, *WAIT)
    stack.remove()


@pytest.mark.slow
def test_a_workload_is_restarted_stopped_scaled_and_started(swarm: World) -> None:
    skep = swarm.skep
    skep.apply(f"{{Name: plain, Image: {IMAGE}, Count: 2, StopGrace: 1s}}")
    first = swarm.containers()["plain"]
    skep.run("workload", "restart", "plain")
    skep.kill()
    skep.start()
    skep.run("wait", "plain")
    eventually(lambda: len(set(swarm.containers()["plain"]) - set(first)), 2)
    assert swarm.services()["plain"]["Spec"]["TaskTemplate"]["ForceUpdate"] == 1
    skep.run("workload", "stop", "plain", *WAIT)
    assert "stays stopped" in skep.run("workload", "scale", "plain", "3", *WAIT)
    assert "plain" not in swarm.containers()
    skep.run("workload", "start", "plain", *WAIT)
    assert len(swarm.containers()["plain"]) == 3
    skep.run("workload", "rm", "plain", *WAIT)


@pytest.mark.slow
def test_a_stack_is_changed_rolled_back_and_pruned(swarm: World, tmp_path: Path) -> None:
    stack = shop(swarm, tmp_path, "changes")
    stack.deploy()
    created = stack.tasks()
    stack.deploy_with_docker()
    stack.deploy()
    assert stack.tasks() == created

    (tmp_path / "page").write_text("second")
    stack.deploy()
    assert stack.exec("web", "cat", "/page") == "second"
    assert_other_tools_find(stack)

    (tmp_path / "page").write_text("third")
    stack.services["agent"]["image"] = "localhost:9/missing:1"
    assert "No such image" in stack.deploy("--rollback-on-failure", code=1)
    eventually(lambda: stack.spec("agent")["TaskTemplate"]["ContainerSpec"]["Image"], IMAGE)
    swarm.skep.await_converged()
    assert stack.exec("web", "cat", "/page") == "second"

    (tmp_path / "page").write_text("second")
    del stack.services["agent"]
    assert "changes_agent" in stack.deploy()
    assert "changes_agent" in swarm.services()
    stack.deploy("--prune")
    assert "changes_agent" not in swarm.services()
    stack.remove()


@pytest.mark.slow
def test_a_failed_deploy_returns_to_the_release_that_docker_deployed(swarm: World, tmp_path: Path) -> None:
    stack = shop(swarm, tmp_path, "back")
    stack.deploy()
    (tmp_path / "page").write_text("docker")
    stack.objects["configs"]["page"]["name"] = "back_page2"
    stack.deploy_with_docker()
    eventually(lambda: swarm.services()["back_web"].get("UpdateStatus", {}).get("State"), "completed")
    template, running = stack.spec("web")["TaskTemplate"], stack.tasks("running")

    stack.services["web"]["image"] = "localhost:9/missing:1"
    assert "was rolled back" in stack.deploy("--rollback-on-failure", code=1)
    assert stack.exec("web", "cat", "/page") == "docker"
    assert stack.spec("web")["TaskTemplate"] == template
    assert len(stack.tasks("running") & running) == 3
    stack.remove()
    assert object_names(stack) == set()


@pytest.mark.slow
def test_docker_can_remove_an_orphan_but_not_the_stack(swarm: World, tmp_path: Path) -> None:
    stack, skep = Stack(swarm, tmp_path, "kept", {"web": service(), "old": service()}, HOST_NETWORK), swarm.skep
    stack.deploy()
    del stack.services["old"]
    stack.deploy()
    stack.docker("stack", "rm", "kept")
    eventually(lambda: "skep stack rm kept" in skep.run("status"), True)
    eventually(lambda: skep.run("stack", "services", "kept", "-q").split(), ["kept_web"])
    stack.deploy()
    assert "kept_old" not in swarm.services()
    assert "skep stack rm kept" not in skep.run("status")
    stack.remove()


@pytest.mark.slow
def test_completed_tasks_run_again_only_after_a_change(swarm: World, tmp_path: Path) -> None:
    services = {
        "replicated": service("true", mode="replicated-job", replicas=2),
        "global": service("true", mode="global-job"),
        "none": service("true", restart_policy={"condition": "none"}),
        "retried": service("true", restart_policy={"condition": "on-failure"}),
        "server": service(restart_policy={"condition": "on-failure"}),
    }
    stack = Stack(swarm, tmp_path, "jobs", services, HOST_NETWORK)
    stack.deploy_with_docker()
    eventually(lambda: (len(stack.tasks("complete")), len(stack.tasks("running"))), (7, 1))
    first = stack.tasks()
    stack.deploy("--adopt")
    stack.deploy()
    assert stack.tasks() == first

    for one in services.values():
        one["environment"] = {"RUN": "2"}
    stack.deploy()
    assert len(stack.tasks("complete") - first) == 7
    second = stack.tasks()
    stack.deploy()
    assert stack.tasks() == second
    stack.remove()


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["replicated-job", "global-job", "replicated"])
@pytest.mark.parametrize("policy", [{"condition": "none"}, {"condition": "on-failure", "max_attempts": 1}])
def test_a_failed_task_fails_the_deploy_and_is_retried(swarm: World, tmp_path: Path, mode: str, policy: Any) -> None:
    task = service("exit 3", mode=mode, restart_policy={**policy, "delay": "1s"})
    stack = Stack(swarm, tmp_path, f"{mode}-{policy['condition']}", {"task": task}, HOST_NETWORK)
    assert "non-zero exit (3)" in stack.deploy(code=1)
    first = stack.tasks()
    assert "non-zero exit (3)" in stack.deploy(code=1)
    assert stack.tasks("failed") - first
    task["entrypoint"] = ["true"]
    stack.deploy()
    stack.remove()


@pytest.mark.slow
def test_drift_is_repaired_and_a_drain_moves_replicas(swarm: World, tmp_path: Path) -> None:
    stack = Stack(swarm, tmp_path, "drift", {"web": service(replicas=3, update_config={"order": "start-first"})})
    stack.deploy()
    first = stack.tasks()
    stack.docker("service", "update", "--detach", "--label-add", "by=hand", "drift_web")
    eventually(lambda: "by" in stack.spec("web")["Labels"], False)
    worker = next(node["Hostname"] for node in swarm.nodes() if not node["ManagerStatus"])
    swarm.skep.run("drain", worker)
    swarm.skep.run("activate", worker)
    stack.deploy()
    assert len(stack.tasks("running") & first) == 2
    eventually(lambda: stack.spec("web")["TaskTemplate"]["Placement"], {})
    stack.remove()


# --- Networks, configs, secrets and plans


def deploy_as_planned(stack: Stack, *options: str) -> Any:
    """Deploy, and require that the plan, the response and the replaced tasks agree."""
    skep, running = stack.world.skep, stack.tasks("running")
    command = ("stack", "deploy", "-c", stack.file(), *LOCAL_IMAGES, *options, stack.name)
    [plan], [done] = skep.read(*command, "--dry-run"), skep.read(*command, *WAIT)
    assert (plan["change"], plan["stack"]) == (done["change"], done["stack"])
    assert len(running - stack.tasks("running")) == done["stack"]["totals"]["restarts"]
    return done


def object_names(stack: Stack) -> set[str]:
    """Docker's own name filter misses an overlay network unless the manager runs a task on it (moby#38169)."""
    listings = [stack.docker(kind, "ls", "--format", "{{.Name}}") for kind in ("network", "config", "secret")]
    return {name for listing in listings for name in listing.split() if name.startswith(f"{stack.name}_")}


def assert_other_tools_find(stack: Stack) -> None:
    """Portainer lists services and tasks by the stack's label, and derives the access to all other objects from it."""
    world, services = stack.world, sorted(f"{stack.name}_{name}" for name in stack.services)
    labelled = {"label": [f"{NAMESPACE}={stack.name}"]}
    assert stack.name in stack.docker("stack", "ls", "--format", "{{.Name}}").split()
    assert sorted(stack.docker("stack", "services", "--format", "{{.Name}}", stack.name).split()) == services
    assert set(stack.docker("stack", "ps", "-q", "--no-trunc", stack.name).split()) == stack.tasks()
    tasks = ask(world.manager(), "/tasks", labelled)
    assert {task["ServiceID"] for task in tasks} == {world.services()[name]["ID"] for name in services}
    assert {task["Spec"]["ContainerSpec"]["Labels"][NAMESPACE] for task in tasks} == {stack.name}
    objects = [one for kind in ("networks", "configs", "secrets") for one in ask(world.manager(), f"/{kind}", labelled)]
    assert {one.get("Spec", one)["Name"] for one in objects} == object_names(stack)
    engines = [world.socket(machine) for machine in world.machines()]
    containers = [one for engine in engines for one in ask(engine, "/containers/json", labelled)]
    assert {one["Labels"]["com.docker.swarm.task.id"] for one in containers} >= stack.tasks("running")
    volumes = {one["Name"] for engine in engines for one in ask(engine, "/volumes", labelled)["Volumes"] or ()}
    assert volumes == {f"{stack.name}_{name}" for name in stack.objects["volumes"]}


def test_a_secret_rotates_and_its_value_is_written_nowhere(swarm: World, tmp_path: Path) -> None:
    app = service(update_config={"monitor": "1s"}) | {"secrets": ["key"], "volumes": ["data:/data"]}
    objects = {"secrets": {"key": {"file": "key"}}, "configs": {"page": {"content": "a"}}, "volumes": {"data": {}}}
    stack, skep = Stack(swarm, tmp_path, "vault", {"app": app}, objects), swarm.skep
    values, responses = (b"the-first-value", b"the-other-value"), []
    for value in values:
        (tmp_path / "key").write_bytes(value)
        responses.append(deploy_as_planned(stack))
    assert stack.exec("app", "cat", "/run/secrets/key").encode() == values[1]
    assert len(object_names(stack)) == 4
    assert_other_tools_find(stack)

    skep.run("backup", str(tmp_path / "backup"))
    written = [path.read_bytes() for path in (*skep.state.rglob("*"), skep.log, tmp_path / "backup") if path.is_file()]
    written += [str(one).encode() for one in (responses, skep.read("events"), skep.read("stack", "history", "vault"))]
    # The store encodes specs in base64, so a value could start at any of three offsets.
    forms = [form for value in values for form in (value, b64encode(value), value.hex().encode())]
    forms += [b64encode(form[offset:])[:-4] for form in forms for offset in range(3)]
    assert any(b"vault_key-" in text for text in written)
    assert [form for form in forms if any(form in text for text in written)] == []
    stack.remove()
    assert object_names(stack) == set()


@pytest.mark.slow
def test_plans_match_deploys_from_adoption_to_a_lost_state(swarm: World, tmp_path: Path) -> None:
    stack, skep = shop(swarm, tmp_path, "plans"), swarm.skep
    stack.deploy_with_docker()
    eventually(lambda: len(stack.tasks("running")), 6)
    assert "--adopt" in skep.call("stack", "deploy", "-c", stack.file(), "plans").stderr
    totals = deploy_as_planned(stack, "--adopt")["stack"]["totals"]
    assert (totals["adopted"], totals["restarts"]) == (2, 0)
    assert deploy_as_planned(stack)["change"] == "unchanged"

    stack.services["web"]["deploy"]["placement"] = {"constraints": ["node.role == worker"]}
    assert deploy_as_planned(stack)["stack"]["totals"]["restarts"] == 1

    (tmp_path / "key").write_text("rotated")
    stack.objects["networks"]["default"] = {"attachable": True}
    assert [one["change"] for one in deploy_as_planned(stack)["stack"]["objects"]] == [
        "differs",
        "unchanged",
        "rotated",
    ]

    names = object_names(stack)
    skep.stop()
    for path in filter(Path.is_file, list(skep.state.iterdir())):
        path.unlink()
    skep.start()
    skep.apply("---\n".join(document(quickstart(skep), f"ID: {name}") for name in ("managers", "workers")))
    assert deploy_as_planned(stack)["stack"]["totals"] == totals
    assert object_names(stack) == names - {"plans_key"}  # no revision or previous spec needs the first version

    guest = ("--name", "guest", "--replicas", "0", "--network", "plans_default", "--no-resolve-image", IMAGE)
    stack.docker("service", "create", "--detach", *guest)
    skep.run("stack", "rm", "plans", "--detach")
    eventually(lambda: "still in use by guest" in str(skep.read("stack", "describe", "plans")), True)
    stack.docker("service", "rm", "guest")
    eventually(lambda: object_names(stack), set())


# --- Order


@pytest.mark.slow
def test_a_deploy_keeps_its_order_when_the_server_is_killed(swarm: World, tmp_path: Path) -> None:
    migrate = service("until [ -e /done ]; do sleep 0.2; done", mode="replicated-job")
    web = service() | {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
    stack, skep = Stack(swarm, tmp_path, "ordered", {"migrate": migrate, "web": web}), swarm.skep
    skep.run("stack", "deploy", "-c", stack.file(), *LOCAL_IMAGES, "--detach", stack.name)
    skep.kill()
    skep.start()
    eventually(lambda: skep.call("exec", "ordered_migrate", "--", "sh", "-c", ":").returncode, 0)
    assert "waits for migrate to complete" in skep.run("stack", "describe", stack.name)
    assert "ordered_web" not in swarm.services()

    skep.call("exec", "ordered_migrate", "--", "sh", "-c", ": > /done")
    skep.run("wait", "stack/ordered", *WAIT[1:])
    assert (len(stack.tasks("complete")), len(stack.tasks("running")), len(stack.tasks())) == (1, 1, 2)
    stack.remove()


@pytest.mark.slow
def test_a_release_that_crashes_after_a_while_is_rolled_back(swarm: World, tmp_path: Path) -> None:
    """The replicas are updated one at a time, so the first has crashed before the rollout ends."""
    updates = {"replicas": 3, "update_config": {"parallelism": 1, "delay": "10s", "failure_action": "continue"}}
    stack = Stack(swarm, tmp_path, "crashing", {"worker": service(**updates)}, HOST_NETWORK)
    stack.deploy()
    stack.services["worker"] = service("sleep 8; exit 3", **updates)
    output = stack.deploy("--rollback-on-failure", "--timeout", "330s", code=1)
    assert "non-zero exit (3)" in output
    assert [one["result"] for one in swarm.skep.read("stack", "history", "crashing") if one["generation"] == 2] == [
        "failed"
    ]
    eventually(lambda: "Command" in stack.spec("worker")["TaskTemplate"]["ContainerSpec"], False)
    stack.remove()

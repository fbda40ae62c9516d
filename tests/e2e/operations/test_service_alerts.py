"""Dead servers, occasional crashes and jobs that cannot start reach a webhook, from a real Swarm of one node."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from skep.model.phrases import OUT_OF_MEMORY
from tests.e2e.conftest import SUBNETS
from tests.e2e.machine import ask
from tests.e2e.operations.test_alerts import settings
from tests.e2e.skep import Skep
from tests.e2e.specs import document, quickstart
from tests.e2e.stacks.test_stacks import HOST_NETWORK, LOCAL_IMAGES, WAIT, Stack, service
from tests.e2e.waiting import eventually
from tests.e2e.world import World
from tests.engines.host import HostEngine
from tests.engines.receivers import Webhook, webhook

pytestmark = [pytest.mark.docker, pytest.mark.slow]


@pytest.fixture(scope="module")
def hook() -> Iterator[Webhook]:
    with webhook() as receiver:
        yield receiver


@pytest.fixture(scope="module")
def swarm(
    host_engine: HostEngine, node_image: str, hook: Webhook, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[World]:
    """The service that leaks memory starts here, so that its five minutes pass during the other tests."""
    skep = Skep(host_engine, next(SUBNETS))
    try:
        (skep.state / "skep.toml").write_text("resync_s = 5\n" + settings(hook=hook.url))
        skep.start()
        skep.run("image", "example")
        skep.apply(document(quickstart(skep), "ID: managers"))
        leak = service("sleep 58; x=x; while :; do x=$$x$$x; done", resources={"limits": {"memory": "16M"}})
        Stack(World(skep), tmp_path_factory.mktemp("leak"), "leak", {"app": leak}, HOST_NETWORK).deploy()
        yield World(skep)
    finally:
        skep.remove()


def alerts(hook: Webhook, stack: str, state: str = "new") -> list[dict[str, Any]]:
    told = (alert for message in hook.accepted() for alert in message["problems"])
    return [alert for alert in told if alert["name"].startswith(stack) and alert["state"] == state]


def test_a_server_stopped_by_its_health_check_is_one_alert(swarm: World, hook: Webhook, tmp_path: Path) -> None:
    web = service("trap 'exit 0' TERM; sleep 9999 & wait", restart_policy={"condition": "on-failure"})
    web["healthcheck"] = {"test": "test ! -e /sick", "interval": "2s", "retries": 1}
    stack = Stack(swarm, tmp_path, "shop", {"web": web}, HOST_NETWORK)
    stack.deploy()
    stack.exec("web", "sh", "-c", ": > /sick")
    eventually(lambda: len(alerts(hook, "shop")), 1)
    assert "its health check failed" in stack.deploy(code=1)
    assert swarm.skep.call("wait", "shop_web").returncode == 1
    assert len(stack.tasks()) == len(stack.tasks("complete")) == 1
    swarm.skep.run(*alerts(hook, "shop")[0]["command"].split()[1:], *WAIT)
    assert len(stack.tasks("running")) == 1
    eventually(lambda: len(alerts(hook, "shop", "resolved")), 1)
    [alert] = alerts(hook, "shop")
    cause = "shop_web.1 exited with code 0, or was stopped because its health check failed"
    assert alert["error"] == f"{cause} (last health check: exit code 1)"


def test_a_job_that_can_no_longer_start_is_one_alert(swarm: World, hook: Webhook, tmp_path: Path) -> None:
    faults: dict[str, tuple[dict[str, Any], str]] = {
        "bind": ({"volumes": ["/missing:/data"]}, "bind source path does not exist"),
        "command": ({"entrypoint": ["typo"]}, "executable file not found"),
        "image": ({"image": f"sha256:{'0' * 64}"}, "No such image"),
    }
    job = service("true", replicas=0) | {"x-skep": {"schedule": "0 0 29 2 *"}}
    stack = Stack(swarm, tmp_path, "cron", dict.fromkeys(faults, job), HOST_NETWORK)
    stack.deploy()
    for name in faults:
        swarm.skep.run("job", "run", f"cron_{name}", "--wait")
    stack.services = {name: job | fault for name, (fault, _) in faults.items()}
    stack.deploy()
    for name in [*faults, "bind"]:
        assert swarm.skep.call("job", "run", f"cron_{name}", "--wait").returncode == 1
    eventually(lambda: sorted(alert["name"] for alert in alerts(hook, "cron")), [f"cron_{name}" for name in faults])
    assert all(faults[alert["name"].removeprefix("cron_")][1] in alert["error"] for alert in alerts(hook, "cron"))
    assert {job["last"]["state"] for job in swarm.skep.read("job", "ls")} == {"failed"}


def test_a_mistyped_command_keeps_its_error(swarm: World, tmp_path: Path) -> None:
    Stack(swarm, tmp_path, "tool", {"box": service(replicas=0)}, HOST_NETWORK).deploy()
    assert swarm.skep.call("run", "tool_box", "--", "sh", "-c", "exit 3").returncode == 3
    done = swarm.skep.call("run", "tool_box", "--", "typo")
    assert (done.returncode, "executable file not found" in done.stderr) == (125, True), done.stderr


def test_a_service_that_runs_out_of_memory_each_minute_is_one_alert(swarm: World, hook: Webhook) -> None:
    def has_events(count: int) -> bool:
        ends = [event["message"] for event in swarm.skep.read("events") if event["reason"] == "Ended"]
        error = f": task: non-zero exit (137): {OUT_OF_MEMORY}"
        return sum(end.startswith("leak_app.1 on ") and end.endswith(error) for end in ends) >= count

    for count in range(1, 6):
        eventually(partial(has_events, count), True, poll_s=10)
    eventually(lambda: len(alerts(hook, "leak")), 1)
    assert alerts(hook, "leak")[0]["cause"] == "containers run out of memory (5 crashes in an hour)"
    assert alerts(hook, "leak", "resolved") == []


def test_a_fixed_error_does_not_return_when_a_node_rejoins(swarm: World, hook: Webhook, tmp_path: Path) -> None:
    skep, [machine] = swarm.skep, swarm.machines()
    stack = Stack(swarm, tmp_path, "files", {"web": service() | {"volumes": ["/late:/data"]}}, HOST_NETWORK)
    skep.run("stack", "deploy", "-c", stack.file(), *LOCAL_IMAGES, stack.name)
    eventually(lambda: len(alerts(hook, "files")), 1)
    skep.engine.docker("exec", machine.name, "mkdir", "/late")
    eventually(lambda: len(alerts(hook, "files", "resolved")), 1)
    before = stack.tasks()
    skep.engine.docker("kill", machine.name)
    eventually(
        lambda: any(
            task["ID"] not in before for task in ask(swarm.socket(machine), "/tasks", {"service": ["files_web"]}) or ()
        ),
        True,
    )
    skep.run("wait", "files_web")
    assert len(stack.tasks("rejected")) >= 2
    assert [alert["reason"] for alert in alerts(hook, "files")] == ["CrashLooping"]

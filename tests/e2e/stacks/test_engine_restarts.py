"""A Compose file's workers on a Swarm of one node: their security options, and a restart of Docker."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.proxied import IMAGE, ProxiedSkep
from tests.e2e.stacks.test_outside_swarm import INIT, WAIT
from tests.e2e.waiting import eventually
from tests.engines.debian import engine_programs
from tests.engines.host import host_engine
from tests.installation.folders import make_folder

pytestmark = [pytest.mark.docker, pytest.mark.slow]

WORK = "trap 'exit {}' TERM; sleep 9999 & wait"


@pytest.fixture(params=["this host's", "newer"])
def skep(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ProxiedSkep]:
    programs = engine_programs(tmp_path / "programs") if request.param == "newer" else None
    with host_engine(containerd_store=programs, can_restart=True) as engine:
        engine.docker(*INIT)
        skep = ProxiedSkep(engine, "", clusters={"prod": [engine.endpoint]})
        try:
            skep.start()
            skep.run("image", "example")
            yield skep
        finally:
            engine.docker("swarm", "leave", "--force")
            skep.remove()


def service(script: str, **policy: int) -> dict[str, object]:
    return {
        "image": IMAGE,
        "entrypoint": ["sh", "-c", script],
        "healthcheck": {"disable": True},
        "security_opt": ["no-new-privileges:true", "seccomp=unconfined", "apparmor=unconfined", "label:disable"],
        "deploy": {"endpoint_mode": "dnsrr", "restart_policy": {"condition": "on-failure", "delay": "1s", **policy}},
    }


def running(skep: ProxiedSkep) -> list[str]:
    return sorted(name.split(".")[0] for name in skep.engine.docker("ps", "--format={{.Names}}").split())


def states(skep: ProxiedSkep, name: str) -> list[str]:
    """The states of a service's tasks, sorted."""
    lines = skep.engine.docker("service", "ps", name, "--format={{.CurrentState}}").splitlines()
    return sorted(line.split()[0] for line in lines)


def test_workers_return_and_no_migration_runs_twice(skep: ProxiedSkep, tmp_path: Path) -> None:
    docker = skep.engine.docker
    file = make_folder(tmp_path).folder.stacks_path / "shop/compose.yaml"
    file.parent.mkdir(parents=True)
    services = {
        "clean": service(WORK.format(0)),
        "limited": service(WORK.format(143), max_attempts=1),
        "migrate": service(WORK.format(0)),
    }
    file.write_text(json.dumps({"x-skep": {"compose": True}, "services": services}))
    output = skep.run("stack", "deploy", "-c", str(file), "--resolve-image", "never", *WAIT, "shop")
    status = docker("exec", docker("ps", "-qf", "name=shop_clean"), "cat", "/proc/1/status")
    if docker("version", "--format={{.Server.APIVersion}}") >= "1.44":
        assert "NoNewPrivs:\t1" in status
    else:
        assert "NoNewPrivs:\t0" in status
        assert "needs Docker Engine 25" in output

    skep.stop()  # so that only Docker knows when the migration has ended
    docker("stop", docker("ps", "-qf", "name=shop_migrate"))
    eventually(lambda: docker("service", "ps", "shop_migrate", "--format={{.DesiredState}}"), "Shutdown")
    skep.engine.restart()
    # Swarm spends the only attempt. An Engine that is still starting may reject it, and skep must then repair that too.
    eventually(lambda: states(skep, "shop_limited") in (["Failed", "Running"], ["Failed", "Rejected"]), True)
    eventually(lambda: states(skep, "shop_clean"), ["Complete"])
    assert running(skep) == ["shop_limited"] * states(skep, "shop_limited").count("Running")
    skep.start()
    eventually(lambda: running(skep), ["shop_clean", "shop_limited"])
    skep.await_converged()

    skep.engine.restart()
    eventually(lambda: running(skep), ["shop_clean", "shop_limited"])
    skep.await_converged()
    assert len(docker("service", "ps", "-q", "shop_migrate").split()) == 1


def test_a_job_that_the_restart_ends_starts_no_dependant_until_a_retry(skep: ProxiedSkep, tmp_path: Path) -> None:
    go = tmp_path / "go"
    migrate = service(f"[ -e /notes/go ] && exit; {WORK.format(0)}") | {"volumes": [f"{tmp_path}:/notes"]}
    migrate["deploy"] = {"mode": "replicated-job", "endpoint_mode": "dnsrr", "restart_policy": {"condition": "none"}}
    web = service(WORK.format(0)) | {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
    file = tmp_path / "compose.yaml"
    file.write_text(json.dumps({"services": {"migrate": migrate, "web": web}}))
    skep.run("stack", "deploy", "-c", str(file), "--resolve-image", "never", "shop")
    eventually(lambda: running(skep), ["shop_migrate"])

    skep.engine.restart()
    waited = skep.call("wait", "stack/shop", *WAIT[1:])
    assert (waited.returncode, running(skep)) == (1, [])
    assert "a restart of Docker" in waited.stdout + waited.stderr

    go.touch()
    skep.run("stack", "retry", "shop", *WAIT)
    assert running(skep) == ["shop_web"]

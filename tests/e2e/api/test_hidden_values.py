"""A real Engine repeats hidden values in its errors. They reach no viewer, plan, event or log."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, Request, build_opener

import pytest

from tests.e2e.proxied import IMAGE, ProxiedSkep
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.host import host_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

MARK = "Zq7X"

SERVICES: dict[str, dict[str, Any]] = {
    "template": {"environment": {"DB_PASSWORD": f'{MARK}"a{{{{b{MARK}'}},
    "mount": {"volumes": ["share:/share"]},
    "command": {"entrypoint": [f'/bin/app --password={MARK}"\\{MARK}']},
    "log": {"logging": {"driver": "syslog", "options": {"syslog-address": f"tcp://ann:{MARK}/{MARK}@127.0.0.1:1"}}},
}
SHARE = {"type": "nosuchfs", "device": "//127.0.0.1/share", "o": f"username=u,ro,password={MARK},pin={MARK}"}

CAUSES = {"mount": "no such device", "command": "no such file or directory", "log": "invalid port"}


@pytest.fixture(params=["swarm", "engine"])
def skep(request: pytest.FixtureRequest) -> Iterator[ProxiedSkep]:
    """A server whose only cluster is an engine of its own."""
    with host_engine() as engine:
        if request.param == "swarm":
            engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        skep = ProxiedSkep(engine, "10.30.0", clusters={request.param: [engine.endpoint]})
        try:
            skep.start()
            skep.run("image", "example")
            yield skep
        finally:
            skep.remove()


def deploy(skep: ProxiedSkep, folder: Path, name: str, service: dict[str, Any], *options: str) -> str:
    """Each service has its own stack, so that a refused one holds up no other."""
    file = {"services": {"app": {"image": IMAGE, **service}}, "volumes": {"share": {"driver_opts": SHARE}}}
    file |= {"networks": {"default": {"external": True, "name": "host"}}} if "swarm" in skep.clusters else {}
    (folder / "stack.yml").write_text(json.dumps(file))
    done = skep.call("stack", "deploy", "-c", str(folder / "stack.yml"), "--resolve-image", "never", *options, name)
    return done.stdout + done.stderr


def as_viewer(skep: ProxiedSkep, paths: list[str]) -> Iterator[str]:
    address, _, fragment = skep.run("open", "--viewer", "--print").strip().partition("#")
    headers = {"Authorization": f"Bearer {fragment.rpartition('=')[2]}"}
    for path in paths:
        with build_opener(ProxyHandler({})).open(Request(f"{address}v1/{path}", None, headers), None, WITHIN_S) as got:
            yield got.read().decode()


def checked(password: str) -> dict[str, Any]:
    return {"environment": {"DB": password}, "healthcheck": {"test": f"echo ping -p{password}", "interval": "1s"}}


def test_hidden_values_stay_out_of_errors_and_plans(skep: ProxiedSkep, tmp_path: Path) -> None:
    texts = [deploy(skep, tmp_path, name, service) for name, service in SERVICES.items()]
    texts.append(deploy(skep, tmp_path, "checked", checked(f"{MARK}old"), "--wait"))
    texts += [deploy(skep, tmp_path, "checked", checked(f"{MARK}new"), *option) for option in (["--dry-run"], [])]
    assert "healthcheck" in texts[-1]
    # On a plain Engine, skep itself refuses the template.
    causes = CAUSES | ({"template": "not defined"} if "swarm" in skep.clusters else {})
    for name, cause in causes.items():
        eventually(lambda: cause in skep.run("workload", "describe", f"{name}_app", "-o", "json"), True)  # noqa: B023

    objects = [path for name in (*causes, "checked") for path in (f"stacks/{name}", f"workloads/{name}_app")]
    paths = ["status", "overview", "events", *(one + part for one in objects for part in ("", "/history", "/spec"))]
    texts += as_viewer(skep, paths)
    texts += [skep.run("status"), skep.run("events"), skep.log.read_text()]
    assert [found[0] for text in texts if (found := re.search(f".{{0,200}}{MARK}", text))] == []
    assert "[hidden]" in texts[-1]

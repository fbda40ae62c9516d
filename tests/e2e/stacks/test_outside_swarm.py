"""Docker removes a stack, or replaces the whole Swarm, under a running skep."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.proxied import IMAGE, ProxiedSkep
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.host import host_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

INIT = "swarm", "init", "--advertise-addr", "127.0.0.1"
WAIT = "--wait", "--timeout", f"{WITHIN_S:g}s"


@pytest.fixture
def skep(tmp_path: Path) -> Iterator[ProxiedSkep]:
    """A Swarm of one node with the stack `shop`: a database, a migration and a web server."""
    with host_engine() as engine:
        engine.docker(*INIT)
        skep = ProxiedSkep(engine, "", clusters={"prod": [engine.endpoint]})
        plain = {"image": IMAGE, "stop_grace_period": "1s", "deploy": {"endpoint_mode": "dnsrr"}}
        once = {"entrypoint": ["sh", "-c", f"echo ran >>{tmp_path}/runs"], "volumes": [f"{tmp_path}:{tmp_path}"]}
        once |= {"user": "0", "deploy": {"endpoint_mode": "dnsrr", "mode": "replicated-job"}}
        file = tmp_path / "stack.yml"
        file.write_text(json.dumps({"services": {"db": plain, "migrate": plain | once, "web": plain}}))
        try:
            skep.start()
            skep.run("image", "example")
            skep.run("stack", "deploy", "-c", str(file), "--resolve-image", "never", *WAIT, "shop")
            yield skep
        finally:
            engine.docker("swarm", "leave", "--force")
            skep.remove()


def needed(skep: ProxiedSkep) -> list[tuple[str, str]]:
    return [(one["reason"], one["command"]) for one in skep.read("status")["problems"]]


def objects(skep: ProxiedSkep) -> list[str]:
    listings = (skep.engine.docker(kind, "ls", "--format={{.Name}}") for kind in ("service", "network"))
    return sorted(name for listing in listings for name in listing.split() if name.startswith("shop_"))


def test_docker_stack_rm_is_not_undone(skep: ProxiedSkep, tmp_path: Path) -> None:
    everything = objects(skep)
    skep.engine.docker("service", "rm", "shop_web")
    eventually(lambda: objects(skep), everything)
    skep.await_converged()

    skep.engine.docker("stack", "rm", "shop")
    eventually(lambda: needed(skep), [("StackRemoved", "skep stack rm shop")])
    eventually(lambda: objects(skep), [])
    skep.run("stack", "retry", "shop", *WAIT)
    assert {"shop_db", "shop_default", "shop_web"} <= set(objects(skep))
    assert (tmp_path / "runs").read_text() == "ran\n"


def test_a_new_swarm_gets_nothing_until_it_is_accepted(skep: ProxiedSkep) -> None:
    skep.engine.docker("swarm", "leave", "--force")
    eventually(lambda: "skep cluster accept prod none" in str(skep.read("status")["problems"]), True)
    eventually(lambda: needed(skep), [("ClusterUnreachable", "skep cluster describe prod")])
    assert "shop_default" not in skep.engine.docker("network", "ls", "--filter=driver=bridge")
    skep.engine.docker(*INIT)
    new = skep.engine.docker("info", "--format={{.Swarm.Cluster.ID}}")
    eventually(lambda: needed(skep), [("OtherSwarm", f"skep cluster accept prod {new}")])
    eventually(lambda: objects(skep), [])  # the old network stays until its containers have stopped
    skep.run("cluster", "accept", "prod", new)
    skep.run("wait", "stack/shop", "--timeout", f"{WITHIN_S:g}s")
    assert {"shop_db", "shop_default", "shop_web"} <= set(objects(skep))

"""A workload's options take effect inside real containers, cause no drift, and go when the spec drops them."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from tests.e2e.proxied import ProxiedSkep, workload
from tests.e2e.waiting import eventually
from tests.engines.host import HostEngine, host_engine

pytestmark = pytest.mark.docker

BASE: dict[str, Any] = {"Command": "sleep 3600", "StopGrace": 0, "Updating": {"MinReady": 0}, "Networks": ["back"]}
OPTIONS: dict[str, Any] = {
    "Hostname": "{{.Service.Name}}-host",
    "WorkingDir": "/bin",
    "Groups": ["44"],
    "Init": True,
    "ReadOnly": True,
    "TTY": True,
    "Stdin": True,
    "StopSignal": "SIGINT",
    "Capabilities": {"Drop": ["ALL"], "Add": ["kill"]},
    # Not nofile: runc's Go runtime raises that soft limit in a race (runc#4195).
    "Ulimits": {"locks": {"Soft": 500, "Hard": 600}, "core": 0},
    "Sysctls": ["net.core.somaxconn=777"],
    "Logging": {"Driver": "local", "Options": {"max-size": "1m"}},
    "DNS": {"Servers": ["127.0.0.53"], "Search": ["shop.test"], "Options": ["attempts:1"]},
    "ExtraHosts": ["db=127.0.0.9"],
    "ServiceLabels": ["route=web"],
    "ContainerLabels": ["tier=front"],
    "UnsetEnv": ["HOSTNAME"],
    "Networks": [{"Name": "back", "Aliases": ["www"], "Options": {"note": "1"}}],
    "Mounts": [
        {"Type": "tmpfs", "Target": "/cache", "Size": "3m", "Mode": "0750"},
        {
            "Source": "data",
            "Target": "/data",
            "NoCopy": True,
            "Labels": ["a=1"],
            "Driver": "local",
            "Options": {"type": "tmpfs", "device": "tmpfs", "o": "size=5m"},
        },
    ],
    "EndpointMode": "dnsrr",
    "Spread": ["engine.labels.zone"],
    "MaxPerNode": 1,
    "Restart": {"Policy": "on-failure", "Delay": 0, "MaxAttempts": 3, "Window": "forever"},
    "Updating": {"Parallelism": 0, "Delay": 1, "Monitor": 1},
    "Rollback": {"Order": "start-first"},
}
ENGINE_OPTIONS = {"ShmSize": "7m", "SecurityOptions": ["no-new-privileges"], "OomScoreAdj": 321, "IpcMode": "private"}

EFFECTS = {
    "hostname": "web-host",
    "pwd": "/bin",
    "id -G": "44",
    "cat /proc/1/comm": "init",
    "grep ' / ' /proc/mounts": " ro,",
    "readlink /proc/1/fd/0": "/dev/pts/",
    "grep CapBnd /proc/1/status": "0000000000000020",
    "echo $(grep locks /proc/1/limits)": "500 600",
    "cat /proc/sys/net/core/somaxconn": "777",
    "grep ^search /etc/resolv.conf": "shop.test",
    "grep ^options /etc/resolv.conf": "attempts:1",
    "cat /etc/hosts": "127.0.0.9\tdb",
    "grep -c HOSTNAME= /proc/1/environ": "0",
    "grep /cache /proc/mounts": "size=3072k,mode=750",
    "grep /data /proc/mounts": "size=5120k",
}
ENGINE_EFFECTS = {
    "grep /dev/shm /proc/mounts": "size=7168k",
    "grep NoNewPrivs /proc/1/status": "1",
    "cat /proc/1/oom_score_adj": "321",
}
"""Commands in the container, and a text that each prints only with the options."""


@contextmanager
def cluster(*, is_swarm: bool) -> Iterator[ProxiedSkep]:
    with host_engine() as engine:
        if is_swarm:
            engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        engine.docker("network", "create", "--driver", "overlay" if is_swarm else "bridge", "back")
        skep = ProxiedSkep(engine, "10.30.0", clusters={"prod": [engine.endpoint]})
        try:
            skep.start()
            skep.run("image", "example")
            yield skep
        finally:
            skep.remove()


def only_container(engine: HostEngine) -> str:
    eventually(lambda: len(engine.docker("ps", "-q").split()), 1)
    return engine.docker("ps", "-q")


def in_effect(engine: HostEngine, effects: dict[str, str]) -> list[str]:
    script = "".join(f"{command}; echo ---;" for command in effects)
    outputs = engine.docker("exec", only_container(engine), "sh", "-c", script).split("---")[:-1]
    return [command for command, output in zip(effects, outputs, strict=True) if effects[command] in output]


@pytest.mark.parametrize("is_swarm", [True, pytest.param(False, marks=pytest.mark.slow)], ids=["swarm", "engine"])
def test_options_take_effect_and_are_removed(is_swarm: bool) -> None:
    options, effects = (OPTIONS, EFFECTS) if is_swarm else (OPTIONS | ENGINE_OPTIONS, EFFECTS | ENGINE_EFFECTS)
    spec = workload("web", "prod", 1, **BASE | options)
    with cluster(is_swarm=is_swarm) as skep:
        engine = skep.engine
        skep.apply(spec)
        assert in_effect(engine, effects) == list(effects)
        [found] = json.loads(engine.docker("inspect", only_container(engine)))
        config, address = found["Config"], found["NetworkSettings"]["Networks"]["back"]["IPAddress"]
        assert (config["StopSignal"], config["OpenStdin"], config["Labels"]["tier"]) == ("SIGINT", True, "front")
        assert found["HostConfig"]["LogConfig"] == {"Type": "local", "Config": {"max-size": "1m"}}
        assert address in engine.docker("exec", found["Id"], "nslookup", "-type=a", "www.")
        [plan] = json.loads(skep.run("plan", "-f", "-", "-o", "json", text=spec))
        assert plan["actions"] == []

        skep.apply(workload("web", "prod", 1, **BASE))
        assert in_effect(engine, effects) == []

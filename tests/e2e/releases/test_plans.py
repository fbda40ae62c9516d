"""A plan is compared with the containers that a real Swarm and a real Engine keep, create and remove."""

import json
from collections import Counter

import pytest

from tests.e2e.proxied import IMAGE, ProxiedSkep, workload
from tests.e2e.waiting import eventually
from tests.engines.host import host_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

CHANGES = [
    {"Count": 3},
    {"Count": 2},
    {"Env": {"A": "1", "B": "2"}},
    {"Env": {"B": "2", "A": "1"}},
    {"Labels": {"team": "shop"}},
    {"Updating": {"MaxSurge": 2, "MinReady": "1s"}},
    {"Restart": {"MaxAttempts": 5}},
    {"Constraints": ["node.hostname!=nowhere"]},
    {"Constraints": []},
    {"Count": 3},
    {"Resources": {"Reservations": {"Memory": "16MiB"}}, "Count": 2},
    {"Ports": [{"Target": 8080, "Mode": "host"}]},
    {"StopGrace": 0},
    {"Mounts": ["data:/data"]},
    {"Count": 1},
]


@pytest.fixture(scope="module", params=["swarm", "engine"])
def skep(request):
    with host_engine() as engine:
        if request.param == "swarm":
            engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
        skep = ProxiedSkep(engine, "10.30.0", clusters={request.param: [engine.endpoint]})
        try:
            skep.start()
            skep.run("image", "example")
            yield skep
        finally:
            skep.stop()
            for service in engine.docker("service", "ls", "-q").split() if request.param == "swarm" else ():
                engine.docker("service", "rm", service)
            eventually(lambda: request.param == "swarm" and bool(engine.docker("ps", "-aq")), False)
            skep.remove()


def spec(skep, name, **fields):
    [cluster] = skep.clusters
    return workload(name, cluster, 2, **{"StopGrace": 1, **fields})


def running(skep, name):
    return set(skep.engine.docker("ps", "-q", f"--filter=name=^{name}").split())


def kept_as_planned(skep, text, *flags):
    """Plans and applies a spec; returns how many containers ran on."""
    name = json.loads(text)["Name"]
    before = running(skep, name)
    [plan] = json.loads(skep.call("plan", "-f", "-", "-o", "json", *flags, text=text).stdout)
    told = Counter({one["effect"]: one["count"] for one in plan["effects"]})
    kept = len(before) if plan["change"] == "unchanged" else told["keep"] + told["move"]
    skep.run("apply", "-f", "-", "--wait", "--timeout", "180s", *flags, text=text)
    eventually(lambda: len(running(skep, name)), json.loads(text)["Count"])
    after = running(skep, name)
    assert (len(before & after), len(after - before)) == (kept, told["create"] + told["replace"]), plan
    return kept


def test_each_change_restarts_what_its_plan_says(skep):
    fields = {}
    for change in [{}, *CHANGES]:
        fields |= change
        kept_as_planned(skep, spec(skep, "web", **fields))


@pytest.mark.parametrize(
    ("name", "bad"),
    [("missing", {"Image": "localhost:9/none:1"}), ("stuck", {"HealthCheck": {"Test": "false", "StartPeriod": "1h"}})],
)
def test_going_back_from_a_bad_release_keeps_what_serves(skep, name, bad):
    skep.apply(spec(skep, name))
    assert skep.call("apply", "-f", "-", "--wait", "--timeout", "20s", text=spec(skep, name, **bad)).returncode
    assert kept_as_planned(skep, spec(skep, name)) == 2


def test_an_adoption_is_planned_before_it_is_applied(skep):
    if "swarm" in skep.clusters:
        skep.engine.docker("service", "create", "--name=old", "--replicas=2", "--stop-grace-period=1s", IMAGE)
    else:
        for name in ("old1", "old2"):
            skep.engine.docker("run", "-d", f"--name={name}", "--label=swarm.cluster.state=old", IMAGE)
    assert kept_as_planned(skep, spec(skep, "old"), "--adopt") == 2


def test_reclaiming_a_freed_workload_keeps_its_containers(skep):
    skep.apply(spec(skep, "freed"))
    skep.run("workload", "free", "freed")
    assert kept_as_planned(skep, spec(skep, "freed")) == 2

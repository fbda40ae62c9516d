"""Two servers on etcd keep a workload on a plain Engine. The long scenarios are in `test_failover_faults.py`."""

from contextlib import ExitStack

import pytest

from tests.e2e.failover_servers import etcd_route, leader_of, others, running_servers
from tests.e2e.proxied import workload
from tests.e2e.waiting import eventually
from tests.e2e.watch import Watch
from tests.engines.etcd import etcd_cluster
from tests.engines.host import HostEngine

pytestmark = pytest.mark.docker


def test_a_follower_takes_over_after_sigterm_and_after_a_crash(host_engine: HostEngine) -> None:
    with ExitStack() as stack:
        etcd = stack.enter_context(etcd_cluster(1))
        routes = [stack.enter_context(etcd_route(etcd)) for _ in range(2)]
        clusters = {"local": [host_engine.endpoint]}
        servers = stack.enter_context(running_servers(host_engine, routes, clusters, SKEP_LEASE_S="4"))
        watch = Watch([host_engine.folder / "docker.sock"], f"skep.controller={servers[0].controller}", look_s=0.1)
        stack.enter_context(watch)
        first = leader_of(servers)
        [second] = others(servers, first)
        second.run("image", "example")
        second.apply(workload("web", "local", 2, StopGrace=1))
        kept = set(watch.running())

        first.stop()
        leader_of([second])
        first.start()
        first.run("workload", "scale", "web", "3")
        second.kill()
        leader_of([first]).await_converged()
        eventually(watch.states, {"running": 3})
        assert kept < set(watch.running())
        assert watch.ids <= set(watch.running())
        assert len(first.read("workload", "history", "web")) == 2

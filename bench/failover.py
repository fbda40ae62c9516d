"""Seconds without a leader after SIGTERM, kill -9 and a cut from the store, for three servers at the default lease.

The alternative is one server on SQLite that is restarted at once. It does not survive the loss of its host.
Run with `.venv/bin/python -m bench.failover [--rounds N] [STORE ...]`. Exits 1 if the slowest round is above its limit.
"""

import argparse
import random
import signal
import statistics
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial

from tests.e2e.failover_servers import Route, Server, etcd_route, leader_of, others, running_servers
from tests.e2e.proxied import workload
from tests.e2e.skep import Skep
from tests.e2e.specs import changed, document, quickstart
from tests.e2e.world import World
from tests.engines.etcd import etcd_cluster
from tests.engines.host import HostEngine, host_engine
from tests.engines.proxy import Proxy, silent

from bench.lab import until
from bench.table import Row, told

ROUNDS = 5
SERVERS = 3
LEASE_S = 10.0
RENEWAL_S = 2.0
LIMITS_S = {"SIGTERM": 1.0, "kill -9": LEASE_S + 2, "cut": LEASE_S + 2}
SIGNALS = {"SIGTERM": signal.SIGTERM, "kill -9": signal.SIGKILL}


@contextmanager
def etcd_routes(engine: HostEngine) -> Iterator[Sequence[Route]]:
    """Three members with TLS."""
    with etcd_cluster() as etcd, ExitStack() as stack:
        yield [stack.enter_context(etcd_route(etcd)) for _ in range(SERVERS)]


@contextmanager
def swarm_routes(engine: HostEngine) -> Iterator[Sequence[Route]]:
    """Three managers. Each server uses its own, through a proxy."""
    with ExitStack() as stack:
        stack.callback((builder := Skep(engine, "10.31.0")).remove)
        builder.start()
        builder.run("image", "example")
        managers = document(quickstart(builder), "ID: managers")
        builder.apply(changed(managers, '"10.31.0.10"', '"10.31.0.10", "10.31.0.11", "10.31.0.12"', 1))
        builder.stop()
        (key := builder.state / "store.key").write_bytes(random.randbytes(32))
        world, routes = World(builder), []
        for number, manager in enumerate(world.machines()):
            proxy = stack.enter_context(Proxy(world.socket(manager), builder.state / f"{number}.sock").running())
            (config := builder.state / f"{number}.toml").write_text(f'clusters.swarm.endpoints = ["{proxy.endpoint}"]')
            settings = {"SKEP_CONFIG": str(config), "SKEP_STORE": "swarm://swarm", "SKEP_STORE_KEY": str(key)}
            routes.append(Route(settings, partial(silenced, proxy)))
        yield routes


@contextmanager
def silenced(proxy: Proxy) -> Iterator[None]:
    """No request reaches the engine in the block."""
    for method in ("GET", "POST", "DELETE"):
        proxy.add(silent, method)
    yield
    proxy.clear()


STORES: Mapping[str, Callable[[HostEngine], AbstractContextManager[Sequence[Route]]]] = {
    "etcd": etcd_routes,
    "swarm": swarm_routes,
}
"""Each starts a store, and gives a route to it for each server."""


@contextmanager
def serving(engine: HostEngine, routes: Sequence[Route]) -> Iterator[list[Server]]:
    """Servers that keep three containers on the engine."""
    with running_servers(engine, routes, {"local": [engine.endpoint]}, SKEP_LOG_LEVEL="info") as servers:
        leader = leader_of(servers)
        leader.run("image", "example")
        leader.apply(workload(leader.controller, "local", 3))
        yield servers


@contextmanager
def failing(server: Server, fault: str) -> Iterator[None]:
    """The fault strikes at the start of the block. At its end, the server is back."""
    if fault == "cut":
        with server.cut():
            yield
        return
    assert server.server is not None
    server.server.send_signal(SIGNALS[fault])
    yield
    server.server.wait(30)
    server.start()


def takeover_s(servers: Sequence[Server], fault: str) -> float:
    """From the fault until another server leads and responds. The fault strikes at any point between two renewals."""
    leader = leader_of(servers)
    time.sleep(random.uniform(1, 1 + RENEWAL_S))
    began_s = time.monotonic()
    with failing(leader, fault):
        until(lambda: any(server.is_acting() for server in others(servers, leader)), "another leader")
        return time.monotonic() - began_s


def restart_s(server: Server, fault: str) -> float:
    """From the signal until the new process responds."""
    began_s = time.monotonic()
    with failing(server, fault):
        pass
    until(server.is_acting, "the restarted server")
    return time.monotonic() - began_s


def rows(store: str, engine: HostEngine, rounds: int) -> Iterator[Row]:
    """The shared store and SQLite take turns. SQLite cannot be cut off."""
    with (
        STORES[store](engine) as routes,
        serving(engine, routes) as servers,
        serving(engine, [Route({}, ExitStack)]) as alone,
    ):
        for fault, limit_s in LIMITS_S.items():
            ours, theirs = [], []
            for _ in range(rounds):
                ours.append(takeover_s(servers, fault))
                theirs += [restart_s(alone[0], fault)] if fault in SIGNALS else []
            other = statistics.median(theirs) if theirs else None
            yield Row(f"{store}, {fault}: median of {rounds}", "s", statistics.median(ours), other)
            yield Row("  slowest", "s", max(ours), limit=limit_s)


def main() -> int:
    """Measures the chosen stores and prints the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("stores", nargs="*", metavar="STORE", help=f"any of {', '.join(STORES)}; all by default")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    chosen = parser.parse_args()
    if chosen.rounds < 1 or not set(chosen.stores) <= set(STORES):
        parser.error(f"give at least one round, and stores among {', '.join(STORES)}")
    with host_engine() as engine:
        found = [row for store in chosen.stores or STORES for row in rows(store, engine, chosen.rounds)]
    print(f"skep: {SERVERS} servers; other: one server on SQLite, restarted at once\n{told(found)}")
    return 0 if all(row.held for row in found) else 1


if __name__ == "__main__":
    sys.exit(main())

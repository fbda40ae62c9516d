"""Waits until a site's hosts have no work left that would disturb a measurement."""

import time

from tests.e2e.laptop import Laptop

from bench.lab import until

REST_S = 3.0
LIMIT_S = 600.0
WORK = """
docker volume ls --quiet --filter name=skep-scratch
docker service inspect --format '{{.Spec.Name}} {{json .UpdateStatus}}' $(docker service ls --quiet) 2>&1 |
    grep -E '^skep-|"updating"' || true
"""
"""Prints nothing on a manager at rest."""


def await_rest(laptop: Laptop) -> None:
    """Wait for the end of Swarm's updates, and of skep's jobs."""
    busy_s = time.monotonic()

    def has_rested() -> bool:
        nonlocal busy_s
        time.sleep(1)
        if any(host.run(WORK) for host in laptop.hosts):
            busy_s = time.monotonic()
        return time.monotonic() - busy_s >= REST_S

    until(has_rested, "the hosts are at rest", LIMIT_S)

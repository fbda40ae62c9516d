"""A visitor's longest wait during a backup with `while: frozen`, against `while: stopped`.

Run with `.venv/bin/python -m bench.freeze [ROUNDS] [--few N] [--many N]`. One installed host with systemd runs the
application of the tests' site, with Docker's data on this machine's disk. Its volume gets 20,000 random files of 4 KiB,
and then 200,000. Visitors send four uploads and four orders a second over HTTPS, however long the answers take.

A wait lasts from a request to its answer. After a failure, or 10 s without an answer, it lasts until a later request
of the same kind succeeds. Each size starts with a backup that is not measured, and then the two sides take turns.
Exits 1 when a limit is missed.
"""

import itertools
import os
import sys
from dataclasses import dataclass

from tests.e2e.laptop import Laptop
from tests.e2e.site.application import ROUTES, Application, prepare_application
from tests.e2e.site.customers import REQUESTS_MAX, Request, visiting
from tests.e2e.site.installation import installed_site

from bench import site
from bench.table import Row

ROUNDS, FEW_FILES, MANY_FILES = 3, 20_000, 200_000
FILE_BYTES, FOLDER_FILES = 4096, 1000
WAIT_MAX_S = 2.0
UPLOADS = "/var/lib/docker/volumes/shop_uploads/_data"
FIRST_IDS = itertools.count(step=REQUESTS_MAX)
"""Each round's orders and uploads are new."""


@dataclass(frozen=True)
class Cost:
    """The cost of one backup: the longest wait, the failed requests, and the replaced containers."""

    wait_s: float
    failed: int
    replaced: int


def add_files(shop: Application, numbers: range) -> None:
    """Write older uploads into folders of the volume."""
    for first in numbers[::FOLDER_FILES]:
        folder = f"{UPLOADS}/older-{first}"
        size = min(FOLDER_FILES, numbers.stop - first) * FILE_BYTES
        shop.site.data_host.run(f"mkdir {folder}; head -c {size} /dev/urandom | split -b {FILE_BYTES} - {folder}/")
    os.sync()


def wait_s(request: Request, requests: list[Request]) -> float:
    """The time until its answer, or after a failure until the first success of a later request of its kind."""
    if request.status == 200:
        return request.ended_s - request.began_s
    later = (other for other in requests if other.kind == request.kind and other.id > request.id)
    served_s = min(other.ended_s for other in later if other.status == 200)
    return max(served_s, request.ended_s) - request.began_s


def back_up(shop: Application, mode: str) -> Cost:
    """Take one backup with this value of `while`, under load."""
    laptop = shop.site.laptop
    shop.stack["x-skep"]["backup"] = {"to": "offsite", "while": mode, "schedule": False, "drill": False}
    shop.install()
    containers = shop.site.containers()
    with visiting(shop.site, ROUTES, first_id=next(FIRST_IDS)) as customers:
        customers.await_served("1")
        first = len(customers.sent)
        laptop.skep("stack", "backup", "shop", "--wait")
        customers.await_served("1")
        requests = customers.requests(first)
    cost = Cost(
        wait_s=max(wait_s(request, requests) for request in requests),
        failed=sum(request.status != 200 for request in requests),
        replaced=len(containers - shop.site.containers()),
    )
    print(f"while {mode}, {len(requests)} requests: {cost}", flush=True)
    return cost


def compare(shop: Application, rounds: int, files: int, wait_max_s: float | None) -> list[Row]:
    """The longest wait of all rounds, and their sums. Without `wait_max_s`, no figure has a limit."""
    costs = {mode: list[Cost]() for mode in ("frozen", "stopped")}
    for mode in [*costs] * rounds:
        costs[mode].append(back_up(shop, mode))
    rows = []
    for mode, found in costs.items():
        name = f"{files:,} files, {mode}"
        limit_s = wait_max_s if mode == "frozen" else None
        count_max = None if limit_s is None else 0
        rows += [
            Row(f"{name}: longest wait", "s", max(cost.wait_s for cost in found), limit=limit_s),
            Row(f"{name}: failed", "requests", sum(cost.failed for cost in found), limit=count_max),
            Row(f"{name}: replaced", "containers", sum(cost.replaced for cost in found), limit=count_max),
        ]
    return rows


def measure(computer: Laptop, rounds: int, few: int, many: int) -> list[Row]:
    """Compare both sides at both sizes."""
    with installed_site(computer, host_count=1) as installed:
        shop = prepare_application(installed)
        del shop.stack["services"]["report"]
        shop.release("1")
        computer.skep("stack", "backup", "shop", "--wait")
        shop.await_drill()  # or it shares the cores with a round
        rows = []
        for numbers, wait_max_s in ((range(few), WAIT_MAX_S), (range(few, many), None)):
            add_files(shop, numbers)
            computer.skep("stack", "backup", "shop", "--wait")
            rows += compare(shop, rounds, numbers.stop, wait_max_s)
        return rows


if __name__ == "__main__":
    sys.exit(site.main(__doc__, measure, ROUNDS, disk_size="", few=FEW_FILES, many=MANY_FILES))

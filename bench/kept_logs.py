"""Finds one line in 200 MB of a service's kept logs: `skep logs --grep` against `zgrep` over SSH.

Run with `.venv/bin/python -m bench.kept_logs [ROUNDS]`, as root. A service on the worker of an installation writes the
lines of a web server, and is replaced. Both sides start on the laptop, log in anew, and read the same compressed files.
Exits 1 if skep takes more than twice as long.
"""

import json
import statistics
import sys
import time
from collections.abc import Sequence

from tests.e2e.laptop import Laptop, laptop
from tests.e2e.waiting import eventually
from tests.engines.host import host_engine

ROUNDS = 9
RATIO_MAX = 2.0
LINES = 1_160_000
NEEDLE = "Traceback 7f3a9c"
FILES = "/var/lib/docker/skep-logs/workloads/shop_web/*"

WRITE = f"""BEGIN {{
    for (i = 1; i <= {LINES}; i++) {{
        printf "10.0.%d.%d GET /orders/%d/items?page=%d 200 %d bytes in %d ms, request %08x, from Mozilla Firefox\\n",
            rand() * 256, rand() * 256, rand() * 99999, rand() * 20, rand() * 50000, rand() * 900, rand() * 2e9
        if (i == {LINES // 2}) print "{NEEDLE}"
    }}
    print "written"
}}"""


def deploy(computer: Laptop, script: str) -> None:
    web = {
        "image": "skep/web:1",
        "entrypoint": ["sh", "-c", f"{script}; exec sleep 9999"],
        "environment": {"WRITE": WRITE},
        "healthcheck": {"disable": True},
        "stop_grace_period": "1s",
        "logging": {"driver": "json-file", "options": {"max-size": "10m", "max-file": "3"}},
        "deploy": {"placement": {"constraints": ["node.role==worker"]}},
    }
    stack = json.dumps({"services": {"web": web}})
    computer.skep("stack", "deploy", "-c", "-", "shop", "--resolve-image", "never", "--wait", text=stack)


def duration_s(computer: Laptop, command: Sequence[str], needle: str) -> float:
    """The time of a command, which must print exactly one line."""
    began_s = time.monotonic()
    with computer.start(*command) as process:
        output, errors = process.communicate()
    taken_s = time.monotonic() - began_s
    assert (process.returncode, output.count("\n"), needle in output) == (0, 1, True), output + errors
    return taken_s


def compare(computer: Laptop, rounds: int) -> bool:
    """Fill the log, let the sides take turns, and print their medians."""
    _, worker = computer.boot(2)
    computer.init()
    computer.install()
    deploy(computer, 'awk "$$WRITE"')
    eventually(lambda: worker.run("docker logs -n1 $(docker ps -qf name=shop_web)"), "written", within_s=900)
    deploy(computer, "true")
    worker.docker("container", "prune", "--force")
    eventually(lambda: worker.run(f"find {FILES} -name '0*.json' -size +0"), "")
    size, packed = (int(worker.run(f"{reader} {FILES}/*.gz | wc -c")) for reader in ("zcat", "cat"))
    print(f"{size / 1e6:.0f} MB of logs, kept in {packed / 1e6:.0f} MB")
    ratios = []
    for text, flags in ((NEEDLE, "-hF"), (NEEDLE.lower(), "-hFi")):
        sides = {
            "skep": ("skep", "logs", "shop", "web", "--grep", text),
            "zgrep": ("ssh", f"admin@{worker.address}", f"sudo sh -c \"zgrep {flags} '{text}' {FILES}/*.gz\""),
        }
        turns = [[duration_s(computer, command, NEEDLE) for command in sides.values()] for _ in range(rounds)]
        skep_s, zgrep_s = map(statistics.median, zip(*turns, strict=True))
        ratios.append(skep_s / zgrep_s)
        print(f"{text!r}: skep {skep_s:.2f} s, zgrep {flags} {zgrep_s:.2f} s, ratio {ratios[-1]:.2f}")
    return max(ratios) <= RATIO_MAX


def main() -> int:
    """Install two hosts, compare the sides, and remove everything."""
    with host_engine() as engine, laptop(engine) as computer:
        return 0 if compare(computer, int(sys.argv[1]) if sys.argv[1:] else ROUNDS) else 1


if __name__ == "__main__":
    sys.exit(main())

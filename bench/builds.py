"""From a changed line to the new version's answers on three hosts: `skep deploy`, against Docker by hand.

Run with `.venv/bin/python -m bench.builds [ROUNDS] [--megabytes N]`. Both sides build the same Dockerfile, whose base
has 100 MB of random data, and update a global service with Docker's default pace. By hand, the laptop runs
`docker build` on an Engine of its own, `docker save | ssh docker load` for all hosts at once, and
`docker stack deploy` through SSH. Each side starts with a release that is not timed, so its cache is warm.

The memory is the highest peak of any server's resident set: after these releases, and after one of an image with
1 GB more. Exits 1 when a limit is missed.
"""

import contextlib
import http.client
import os
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.e2e.laptop import Laptop
from tests.engines.ssh_hosts import SshHost

from bench import site
from bench.install import HOSTS
from bench.lab import MeasurementError, timed, until
from bench.rebuild import peak_mb
from bench.table import Row
from skep.docker.node_image import Entry, example_entries

ROUNDS, BASE_MB, LARGE_MB = 5, 100, 1000
RATIO_MAX, GROWTH_MAX = 1.25, 1.10
SKEP_PORT, HAND_PORT = 8081, 8082

BASE_IMAGE = "example/runtime:1"
DOCKERFILE = f"""\
FROM {BASE_IMAGE}
COPY index.html /www/
CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]
"""
STACK = """\
services:
  web:
    {origin}
    stop_signal: SIGKILL
    ports: [{{target: 8080, published: {port}, mode: host}}]
    deploy: {{mode: global, endpoint_mode: dnsrr}}
"""
BY_HAND = """
image=hand/web:$1
shift
docker build --quiet --tag "$image" ../shop
for host; do
    docker save "$image" | ssh "admin@$host" sudo docker load &
    copies="$copies $!"
done
for copy in $copies; do wait "$copy"; done
ssh "admin@$1" sudo docker stack deploy --detach --resolve-image=never --compose-file=- hand
"""


def source(computer: Laptop) -> Path:
    """The folder with the Dockerfile."""
    return computer.network.home / "shop"


def set_up(computer: Laptop) -> None:
    """Install three hosts. The registry and the laptop's Engine have the base image."""
    network = computer.network
    filling = network.folder / "filling"
    filling.write_bytes(os.urandom(BASE_MB * 1_000_000))
    entries = [*example_entries(), Entry("filling", filling)]
    network.hub.publish(network.engine.import_image(BASE_IMAGE, entries, "ENV PATH=/usr/bin:/bin"))
    source(computer).mkdir()
    (source(computer) / "Dockerfile").write_text(DOCKERFILE)
    computer.add_buildx()
    computer.boot(HOSTS)
    computer.init()
    computer.install()
    computer.write("stacks/shop/compose.yaml", STACK.format(origin="build: ../../../shop", port=SKEP_PORT))


def with_skep(computer: Laptop, _version: str) -> None:
    """The one command."""
    computer.skep("deploy", "shop", "--yes")


def by_hand(computer: Laptop, version: str) -> None:
    """Build, copy and deploy, with the version as the tag."""
    stack = STACK.format(origin=f"image: hand/web:{version}", port=HAND_PORT)
    addresses = (host.address for host in computer.hosts)
    engine = computer.network.engine.endpoint
    done = computer.call("sh", "-ec", BY_HAND, "by-hand", version, *addresses, text=stack, DOCKER_HOST=engine)
    if done.returncode:
        raise MeasurementError(f"the release by hand has failed:\n{done.stderr}")


def answer(host: SshHost, port: int) -> str:
    """The version that the host serves, or an empty text."""
    with host.network.engine.network(), contextlib.closing(http.client.HTTPConnection(host.address, port, 1)) as client:
        try:
            client.request("GET", "/")
            return client.getresponse().read().decode()
        except (OSError, http.client.HTTPException):
            return ""


def release(computer: Laptop, side: Callable[[Laptop, str], None], port: int) -> tuple[float, float]:
    """Change the line, and return the seconds until the first host and until all hosts answer with it."""
    version = f"v{time.time_ns()}"
    (source(computer) / "index.html").write_text(version)

    def await_answer(host: SshHost) -> float:
        return timed(partial(until, lambda: answer(host, port) == version, f"{host.name} serves {version}", 600))

    with ThreadPoolExecutor(HOSTS) as threads:
        answers_s = threads.map(await_answer, computer.hosts)
        side(computer, version)
        first_s, *_, last_s = sorted(answers_s)
    print(f"{side.__name__}: first answer {first_s:.1f} s, all hosts {last_s:.1f} s", flush=True)
    return first_s, last_s


def measure(computer: Laptop, rounds: int, megabytes: int) -> list[Row]:
    """The two sides take turns."""
    set_up(computer)
    sides = (partial(release, computer, with_skep, SKEP_PORT), partial(release, computer, by_hand, HAND_PORT))
    _, *turns = ([side() for side in sides] for _ in range(1 + rounds))
    skep_s, hand_s = ([*map(statistics.median, zip(*side, strict=True))] for side in zip(*turns, strict=True))

    small_mb = peak_mb(computer)
    filling = f"RUN head -c {megabytes * 1_000_000} /dev/urandom >/large\n"
    (source(computer) / "Dockerfile").write_text(DOCKERFILE + filling)
    release(computer, with_skep, SKEP_PORT)
    return [
        Row("to the first answer of each host, against by hand", "s", skep_s[1], hand_s[1], RATIO_MAX),
        Row("to the first answer of any host", "s", skep_s[0], hand_s[0]),
        Row(f"peak with {megabytes} MB more, against {BASE_MB} MB", "MB", peak_mb(computer), small_mb, GROWTH_MAX),
    ]


if __name__ == "__main__":
    sys.exit(site.main(__doc__, measure, ROUNDS, megabytes=LARGE_MB))

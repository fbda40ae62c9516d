"""From a changed line to its answer over HTTPS: `skep deploy`, against a build, a registry and `docker stack deploy`.

Run with `.venv/bin/python -m bench.builds [ROUNDS] [--tasks N]`. Three managers run the README's application once for
each side, behind the same proxies, with equal health checks. Its image has a layer of random data before the code.
Each series begins with a release that is not timed. Each release begins when the hosts are at rest.

1. An image of 500 MB, without backups. By hand, the laptop builds on an Engine of its own, pushes to Debian's
   docker-registry, and runs `docker -H ssh://… stack deploy`. Only the application's host pulls, but skep fills all.
2. The same with a backup before each release. By hand, that is `pg_dumpall`, and one run of restic for the dump and
   the uploads, which it does not freeze. Both sides use one S3 server.
3. skep alone, with an image of 1 GB against one of 100 MB. The memory is the highest peak of any server.

`--tasks` limits the run to the first of these. Exits 1 when a limit is missed.
"""

import compileall
import json
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from typing import Any

from tests.e2e.laptop import Laptop
from tests.e2e.site.application import build_base
from tests.e2e.site.installation import DOMAIN, FILES
from tests.e2e.site.internet import S3_KEY, S3_URL, S3_USER, internet
from tests.e2e.site.readme import STACK, Example
from tests.e2e.site.test_readme import without_virtual_ips
from tests.engines import real_registry
from tests.engines.git import commit

from bench import site
from bench.install import HOSTS
from bench.lab import MeasurementError, timed, until
from bench.laptop import medians
from bench.rebuild import peak_mb
from bench.table import Row
from skep.installation.program import PACKAGE
from skep.model.domains import PROXY_NETWORK
from skep.model.restic import HELPER_IMAGE
from skep.model.routers import implied_labels
from skep.model.stack import ServiceOptions

ROUNDS, TASKS = 5, 3
SMALL_MB, USUAL_MB, LARGE_MB = 100, 500, 1000
BASE_MB = 30
"""About the size of the image without its random data."""
REGISTRY_RATIO_MAX, BACKUP_RATIO_MAX, GROWTH_MAX = 1.2, 1.5, 1.1
ASK_S = 0.1
REST_S = 4.0
LIMIT_S = 600.0

HAND_DOMAIN = "hand.example.test"
RESTIC = (
    "docker run --rm --volume=hand_dumps:/hand/dumps:ro --volume=hand_uploads:/hand/uploads:ro --volume=cache:/cache "
    f"--env=RESTIC_PASSWORD=hand --env=AWS_ACCESS_KEY_ID={S3_USER} --env=AWS_SECRET_ACCESS_KEY={S3_KEY} "
    f"{HELPER_IMAGE} --repo=s3:{S3_URL}/hand --cache-dir=/cache"
)
BACK_UP = (
    "docker exec $(docker ps --quiet --filter name=hand_db) pg_dumpall -U postgres "
    f">/var/lib/docker/volumes/hand_dumps/_data/dump && {RESTIC} backup --quiet --host=hand /hand"
)
WORK = """
docker volume ls --quiet --filter name=skep-scratch
docker service inspect --format '{{.Spec.Name}} {{json .UpdateStatus}}' $(docker service ls --quiet) 2>&1 |
    grep -E '^skep-|"updating"' || true
"""
"""Prints nothing on a host at rest."""


def readme_stack(*, has_backup: bool) -> dict[str, Any]:
    """The README's file, for hosts without IPVS. Frequent backups are left out, since they would disturb the timing."""
    stack: dict[str, Any] = json.loads(without_virtual_ips(STACK.text).replace("example.org", "example.test"))
    if has_backup:
        stack["x-skep"]["backup"] = "offsite"
    else:
        del stack["x-skep"]["backup"]
        del stack["services"]["db"]["x-skep"]
    return stack


def hand_stack(image: str, hostname: str) -> dict[str, Any]:
    """The same for Docker, with what skep would add."""
    services = readme_stack(has_backup=False)["services"]
    for service in services.values():
        service["healthcheck"] |= {"start_period": "5m", "start_interval": "2s"}
        service["deploy"]["placement"] = {"constraints": [f"node.hostname == {hostname}"]}
        service["volumes"] = [mount.removeprefix("./") for mount in service["volumes"]]
    web = services["web"]
    del web["build"], web["x-skep"]
    web |= {"image": image, "networks": ["default", PROXY_NETWORK]}
    web["deploy"]["labels"] = implied_labels("hand_web", ServiceOptions(domains=(HAND_DOMAIN,), port=8080))
    return {"services": services, "volumes": {"db": {}, "uploads": {}}, "networks": {PROXY_NETWORK: {"external": True}}}


class Releases:
    """Both sides' releases of one source."""

    def __init__(self, example: Example) -> None:
        self._example = example
        self._laptop = example.laptop
        self._hand_host = example.laptop.hosts[-1]
        self._has_backup = False

    def set_size(self, megabytes: int) -> None:
        base, *code = (FILES / "readme" / "Dockerfile").read_text().splitlines()
        filling = f"RUN head -c {(megabytes - BASE_MB) * 1_000_000} /dev/urandom >/large"
        (self._example.source / "Dockerfile").write_text("\n".join([base, filling, *code, "COPY line /www/\n"]))

    def add_backups(self) -> None:
        self._has_backup = True
        self._laptop.write(STACK.path, json.dumps(readme_stack(has_backup=True)))
        self._laptop.skep("deploy", "shop", "--yes")
        self._hand_host.run(f"{RESTIC} init")

    def with_skep(self) -> float:
        return self._time_to_answer(DOMAIN, lambda _: self._run("skep", "deploy", "shop", "--yes"))

    def by_hand(self) -> float:
        return self._time_to_answer(HAND_DOMAIN, self._push_and_deploy)

    def _push_and_deploy(self, line: str) -> None:
        image = f"{real_registry.ADDRESS}/hand/web:{line}"
        login = f"root@{self._hand_host.address}"
        engine = {"DOCKER_HOST": self._laptop.network.engine.endpoint}
        self._run("docker", "build", "--quiet", "--tag", image, "../shop", **engine)
        self._run("docker", "push", "--quiet", image, **engine)
        if self._has_backup:
            self._run("ssh", login, BACK_UP)
        stack = json.dumps(hand_stack(image, self._hand_host.name))
        deploy = ("stack", "deploy", "--detach", "--resolve-image=changed", "--compose-file=-", "hand")
        self._run("docker", "-H", f"ssh://{login}", *deploy, text=stack, DB_PASSWORD="hand")

    def _run(self, *command: str, **options: str) -> None:
        if (done := self._laptop.call(*command, **options)).returncode:
            raise MeasurementError(f"{' '.join(command)} has failed:\n{done.stderr}")

    def _time_to_answer(self, domain: str, release: Callable[[str], None]) -> float:
        """Commit a changed line, and return the seconds from the start of its release until the domain has it."""
        line = f"v{time.time_ns()}"
        (self._example.source / "line").write_text(line)
        commit(self._example.source, line)
        self._await_rest()
        with ThreadPoolExecutor(1) as thread:
            running = thread.submit(timed, partial(release, line))

            def answers() -> bool:
                time.sleep(ASK_S)
                if running.done():
                    running.result()
                return self._example.outside.ask(domain, "GET", "/line") == (200, line)

            answer_s = timed(partial(until, answers, f"{domain} serves {line}", LIMIT_S))
            print(f"{domain}: answer after {answer_s:.1f} s, exit after {running.result():.1f} s", flush=True)
        return answer_s

    def _await_rest(self) -> None:
        """Wait for the end of Swarm's update, and of skep's backup of the last build."""
        busy_s = time.monotonic()

        def has_rested() -> bool:
            nonlocal busy_s
            time.sleep(1)
            if any(host.run(WORK) for host in self._laptop.hosts):
                busy_s = time.monotonic()
            return time.monotonic() - busy_s >= REST_S

        until(has_rested, "the hosts are at rest", LIMIT_S)


def set_up(computer: Laptop, stack: ExitStack) -> Releases:
    """Install the README's example. The laptop and the hand's host each reach the registry's files by loopback."""
    compileall.compile_dir(PACKAGE, quiet=1)
    engine = computer.network.engine
    example = Example(computer, stack.enter_context(internet(computer.network)))
    computer.boot(HOSTS)
    example.prepare()
    example.install(json.dumps(readme_stack(has_backup=False)))
    example.outside.point(HAND_DOMAIN, computer.hosts[0].address)
    build_base(engine)
    host_pid = int(engine.docker("inspect", "--format={{.State.Pid}}", computer.hosts[-1].container))
    for pid in (engine.pid, host_pid):
        stack.enter_context(real_registry.real_registry(pid, computer.network.folder))
    return Releases(example)


def compare_sizes(computer: Laptop, releases: Releases, rounds: int) -> list[Row]:
    """The small image goes first, since a peak of memory never falls."""
    releases.set_size(SMALL_MB)
    [small_s] = medians(rounds, releases.with_skep)
    small_mb = peak_mb(computer)
    releases.set_size(LARGE_MB)
    [large_s] = medians(rounds, releases.with_skep)
    return [
        Row("an image of 1 GB, against 100 MB", "s", large_s, small_s, GROWTH_MAX),
        Row("the servers' memory after each", "MB", peak_mb(computer), small_mb, GROWTH_MAX),
    ]


def measure(computer: Laptop, rounds: int, tasks: int) -> list[Row]:
    """The two sides take turns."""
    with ExitStack() as stack:
        releases = set_up(computer, stack)
        rows = compare_sizes(computer, releases, rounds) if tasks >= 3 else []
        releases.set_size(USUAL_MB)
        skep_s, hand_s = medians(rounds, releases.with_skep, releases.by_hand)
        rows.append(Row("against the registry, without backups", "s", skep_s, hand_s, REGISTRY_RATIO_MAX))
        if tasks >= 2:
            releases.add_backups()
            skep_s, hand_s = medians(rounds, releases.with_skep, releases.by_hand)
            rows.append(Row("the same, with a dump and restic", "s", skep_s, hand_s, BACKUP_RATIO_MAX))
        return rows


if __name__ == "__main__":
    sys.exit(site.main(__doc__, measure, ROUNDS, tasks=TASKS))

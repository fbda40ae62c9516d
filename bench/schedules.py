"""From a schedule's due time to its job's first output, against `docker service create` of the same job.

Run with `.venv/bin/python -m bench.schedules`, on a Swarm of one node. skep's job is due every 20 s. Halfway between
two due times, docker's client creates the same job. Each time ends at the engine's timestamp of the job's first line.

Exits 1 when the limit is not held.
"""

import contextlib
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from datetime import datetime

from tests.engines.host import HostEngine, host_engine

from bench.lab import SKEP, ask, run, until
from bench.table import Row, told

ROUNDS = 7
EVERY_S = 20
RATIO_MAX = 1.2
"""Swarm's work is the same for both. skep stores the due time first, and docker's client has to start."""

SCRIPT = "echo started"


@contextlib.contextmanager
def scheduled_job() -> Iterator[tuple[HostEngine, str]]:
    """A Swarm on which skep runs the job, and the job's image."""
    with contextlib.ExitStack() as stack:
        engine = stack.enter_context(host_engine())
        engine.docker("swarm", "init", "--advertise-addr", "127.0.0.1", "--listen-addr", "127.0.0.1")
        state = engine.folder / "s"
        state.mkdir(mode=0o700)
        env = os.environ | {"DOCKER_HOST": engine.endpoint, "SKEP_STATE_DIR": str(state)}
        log = stack.enter_context((state / "serve.log").open("wb"))
        command = [str(SKEP), "serve", f"--cluster=swarm={engine.endpoint}"]
        process = stack.enter_context(subprocess.Popen(command, env=env, stdout=log, stderr=log))
        stack.callback(process.terminate)
        until((state / "skep.sock").exists, "skep serve listens", 60)
        image = json.loads(run(SKEP, "image", "example", "-o", "json", env=env))["image"]
        spec = {"Name": "due", "Image": image, "Command": ["sh", "-c", SCRIPT], "Schedule": f"@every {EVERY_S}s"}
        (state / "job.json").write_text(json.dumps(spec))
        run(SKEP, "apply", "-f", state / "job.json", "--wait", env=env)
        yield engine, image


def first_output_s(engine: HostEngine, service: str, since_s: float) -> float:
    """The seconds from `since_s` to the first line of a later container whose service's name starts like this."""

    def lines() -> list[str]:
        listed = ask(engine.folder / "docker.sock", "/containers/json?all=1") or []
        own = [one for one in listed if one["Names"][0].startswith(f"/{service}") and one["Created"] >= int(since_s)]
        return engine.docker("logs", "--timestamps", own[-1]["Id"]).splitlines() if own else []

    time.sleep(EVERY_S / 4)  # asking earlier would slow the start down
    until(lambda: bool(lines()), "the job has printed its line")
    return datetime.fromisoformat(lines()[0].split()[0]).timestamp() - since_s


def sleep_until(offset_s: float) -> float:
    """Wait for the next time that lies this long after a due time, and return it."""
    at_s = ((time.time() - offset_s) // EVERY_S + 1) * EVERY_S + offset_s
    time.sleep(max(0.0, at_s - time.time()))
    return at_s


def by_hand(engine: HostEngine, image: str, name: str) -> float:
    """As `first_output_s`, from the start of docker's client."""
    began_s = sleep_until(EVERY_S / 2)
    options = ["--mode=replicated-job", "--restart-condition=none", "--endpoint-mode=dnsrr", "--entrypoint=sh"]
    engine.docker("service", "create", "--detach", "--no-resolve-image", "--name", name, *options, image, "-c", SCRIPT)
    seconds = first_output_s(engine, name, began_s)
    engine.docker("service", "rm", name)
    return seconds


def main() -> int:
    """Measure both in turn, and say whether the limit holds."""
    ours, theirs = [], []
    with scheduled_job() as (engine, image):
        for number in range(1, ROUNDS + 1):
            ours.append(first_output_s(engine, "due", sleep_until(0)))
            theirs.append(by_hand(engine, image, f"hand{number}"))
            print(f"{number} of {ROUNDS}: skep {ours[-1]:.2f} s, by hand {theirs[-1]:.2f} s", flush=True)
    row = Row("due time to first output", "s", statistics.median(ours), statistics.median(theirs), RATIO_MAX)
    print(told([row]))
    return 0 if row.held else 1


if __name__ == "__main__":
    sys.exit(main())

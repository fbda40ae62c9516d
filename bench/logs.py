"""Compares `skep workload logs` with `docker service logs` on a Swarm of three nodes.

Run with `.venv/bin/python -m bench.logs [SECONDS]`, as root. A container on a worker writes 10,000 lines a second. Each
tool follows it with one client that reads and one that is stalled. Exits 1 if skep loses or repeats a line.
"""

import statistics
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from tests.e2e.log_follower import Follower, applied, counter, memory_mib, spec
from tests.e2e.machine import docker
from tests.e2e.skep import SKEP, Skep
from tests.e2e.specs import quickstart
from tests.e2e.waiting import eventually
from tests.e2e.world import World
from tests.engines.host import host_engine

Command = Sequence[str | Path]
GIVE_UP_S = 60


def duration(world: World, command: Command, rounds: int = 1) -> str:
    """The median time of a command."""
    times_s = []
    for _ in range(rounds):
        began_s = time.monotonic()
        try:
            subprocess.run(command, env=world.skep.environment, capture_output=True, timeout=GIVE_UP_S, check=False)
        except subprocess.TimeoutExpired:
            return f"no end within {GIVE_UP_S} s"
        times_s.append(time.monotonic() - began_s)
    return f"{statistics.median(times_s):.2f} s"


def follow(world: World, command: Command, server: int, seconds: int) -> bool:
    """Follow the flood, print the figures, and return whether both clients got each line once."""
    environment, total = world.skep.environment, seconds * 10_000 + 1
    with Follower(command, environment) as steady, Follower(command, environment) as stalled:
        eventually(lambda: (steady.last_number(), stalled.last_number()), (1, 1))
        stalled.reading.clear()
        pids = {"server": server, "client": steady.process.pid, "stalled client": stalled.process.pid}
        memory = {name: [memory_mib(pid)] for name, pid in pids.items()}
        (container,) = world.containers()["flood"]
        docker(world.holder(container), "exec", container, "touch", "/go")
        began_s = time.monotonic()
        while steady.last_number() < total and time.monotonic() - began_s < 10 * seconds:
            time.sleep(0.1)
            for name, pid in pids.items():
                memory[name].append(memory_mib(pid))
        print(f"  follow: {len(steady.lines)} of {total} lines in {time.monotonic() - began_s:.1f} s")
        stalled.reading.set()
        with suppress(AssertionError):
            eventually(stalled.last_number, total, within_s=10 * seconds)
        print(f"  after the stall: {len(stalled.lines)} lines")
        for name, samples in memory.items():
            print(f"  memory of the {name}: {samples[0]:.0f} MiB, at most {max(samples):.0f} MiB")
        began_s = time.monotonic()
        steady.interrupt()
        print(f"  Ctrl-C: {time.monotonic() - began_s:.2f} s")
        return all(len(one.lines) == total and not one.jumps() for one in (steady, stalled))


def compare(world: World, seconds: int) -> bool:
    """Measure both tools. Docker's server is the manager's dockerd."""
    skep, exact = world.skep, {}
    assert skep.server
    processes = skep.engine.docker("top", world.machines("managers")[0].id, "-o", "pid,comm").split()
    dockerd = int(processes[processes.index("dockerd") - 1])
    tools: dict[str, tuple[Command, int]] = {
        "skep": ([SKEP, "workload", "logs", "--no-prefix"], skep.server.pid),
        "docker": (["docker", "-H", f"unix://{world.manager()}", "service", "logs", "--raw"], dockerd),
    }
    for name, (command, server) in tools.items():
        print(name)
        with applied(skep, spec("flood", counter(seconds), Constraints=["node.role==worker"])):
            skep.run("wait", "flood")
            exact[name] = follow(world, [*command, "--follow", "flood"], server, seconds)
            for flag, rounds in (("--tail=10", 9), ("--since=1s", 1), ("--tail=all", 1)):
                print(f"  {flag}: {duration(world, [*command, flag, 'flood'], rounds)}")
    for (name, (command, _)), worker in zip(tools.items(), world.machines("workers"), strict=True):
        skep.engine.docker("pause", worker.id)
        print(f"{name}, just after a node froze: {duration(world, [*command, 'web'])}")
    return exact["skep"]


def main() -> int:
    """Form the Swarm, compare the tools, and remove everything."""
    with host_engine() as engine:
        skep = Skep(engine, "10.31.0")
        try:
            skep.start()
            skep.run("image", "example")
            skep.apply(quickstart(skep))
            return 0 if compare(World(skep), int(sys.argv[1]) if sys.argv[1:] else 60) else 1
        finally:
            skep.remove()


if __name__ == "__main__":
    sys.exit(main())

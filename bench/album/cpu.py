"""Measures the CPU seconds that a task costs a site's hosts: their Engines, skep's servers and all containers."""

import time
from dataclasses import dataclass

from tests.e2e.laptop import Laptop

USUAL_S = 5.0
_READ = "cat /sys/fs/cgroup/unified/cpu.stat 2>/dev/null || cat /sys/fs/cgroup/cpu.stat"
"""A host's own control group has all of its processes. The first path is that beside cgroup v1."""


@dataclass(frozen=True)
class CpuMeter:
    """Counts from its start. `usual_rate` is the share of a core that the hosts have used just before."""

    laptop: Laptop
    began_s: float
    began_cpu_s: float
    usual_rate: float

    def extra_s(self) -> float:
        """The CPU seconds since the start, beyond the usual ones."""
        now_s, cpu_s = _reading(self.laptop)
        return cpu_s - self.began_cpu_s - self.usual_rate * (now_s - self.began_s)


def start_meter(laptop: Laptop) -> CpuMeter:
    """Learn the hosts' usual load, such as that of visitors and health checks, and then begin to count."""
    before_s, before_cpu_s = _reading(laptop)
    time.sleep(USUAL_S)
    now_s, cpu_s = _reading(laptop)
    return CpuMeter(laptop, now_s, cpu_s, (cpu_s - before_cpu_s) / (now_s - before_s))


def _reading(laptop: Laptop) -> tuple[float, float]:
    counters = [dict(map(str.split, host.run(_READ).splitlines())) for host in laptop.hosts]
    return time.monotonic(), sum(int(counter["usage_usec"]) for counter in counters) / 1e6

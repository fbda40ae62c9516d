"""How a Swarm replaces the replicas of a service, in words, for people who plan it (semantics.md W41, W44)."""

from skep.model.spec import WorkloadSpec
from skep.planning.service import at_once, clash_of, has_health_check, pause_s, update_config, updating_of

BLIND = "without a HealthCheck "
"""Nobody knows then when a replica serves."""

MADE_ANEW = (
    "a Swarm can't change the Mode of a service: it is removed and created again, and all its replicas are away until "
    "the new ones run"
)
EVERYWHERE = ", one on each node that fits"


def pace(spec: WorkloadSpec) -> str:
    """Empty where nobody is served less than before."""
    if spec.restart.once or (spec.mode == "replicated" and not spec.count):
        return ""
    return _of_one(spec) if spec.mode == "replicated" and spec.count == 1 else _of_many(spec)


def pace_on_engines(spec: WorkloadSpec) -> str:
    """The note for plain Engines; empty unless a replica must stop before its successor starts."""
    if spec.restart.once or not clash_of(spec) or updating_of(spec).max_surge:
        return ""
    if spec.count == 1:
        return _of_one(spec)
    return f"each replica is stopped before its successor starts, since both would {clash_of(spec)}"


def _of_one(spec: WorkloadSpec) -> str:
    if update_config(spec)["Order"] == "stop-first":
        why = f", since both would {clash_of(spec)}" if clash_of(spec) else ""
        return f"the one replica is stopped before its successor starts, and away meanwhile{why}"
    return "" if has_health_check(spec) else f"{BLIND}the one replica is away while its successor starts"


def _of_many(spec: WorkloadSpec) -> str:
    number, wait_s = at_once(spec), spec.updating.min_ready_s or pause_s(spec)
    many, one = ("replicas are", "ones") if number > 1 else ("replica is", "one")
    later = f", the next {one} {wait_s:g} s later" if wait_s else ""
    if clash_of(spec) and update_config(spec)["Order"] == "stop-first":
        later += f"; each is stopped before its successor starts, since both would {clash_of(spec)}"
    return f"{'' if has_health_check(spec) else BLIND}{number} {many} replaced at a time{later}"

"""Keeps `skep down` from removing what a running server with the same controller name manages."""

import asyncio
from collections.abc import Collection, Sequence

from skep.controller.clusters.static import kind_of
from skep.controller.workloads.ownership import OwnerProbe, OwnerProbes, owner_from_name
from skep.model.docker.engine import ClusterKind
from skep.model.errors import RefusedError
from skep.model.runs.runs import RUN_LABEL
from skep.planner.render.service_spec import CONTROLLER_LABEL, UID_LABEL, WORKLOAD_LABEL
from skep.ports import Clock, Engine


async def refuse_running_owners(engines: Sequence[Engine], controller: str, own: Collection[str], clock: Clock) -> None:
    """Raise RefusedError if a running server owns a workload on these engines. `own` are this store's UIDs.

    Takes ten seconds if there are other UIDs, and none of them has an owner.
    """

    async def lives() -> Collection[str]:
        return own

    found: dict[tuple[str, str], tuple[OwnerProbe, Engine, str]] = {}
    for engine in engines:
        info = await engine.info()
        for uid, workload in (await _workloads(engine, kind_of(info), controller)).items():
            if uid and uid not in own:
                probe = OwnerProbe(uid, 0, is_swarm=kind_of(info) is ClusterKind.SWARM)
                # One probe for each Swarm, because its managers would answer each other's probes.
                found.setdefault((info.cluster_id or info.id, uid), (probe, engine, workload))
    probes = OwnerProbes(clock, controller, lives)
    answers = await asyncio.gather(*(probes.is_kept(probe, engine) for probe, engine, _ in found.values()))
    for (_, engine, workload), is_kept in zip(found.values(), answers, strict=True):
        if is_kept:
            raise RefusedError(
                f"nothing was removed, because a running server with the controller name {controller} manages workload "
                f"{workload} on {engine.endpoint}: stop that server first, or name yours in SKEP_CONTROLLER"
            )


async def _workloads(engine: Engine, kind: ClusterKind, controller: str) -> dict[str, str]:
    """The controller's workloads on an engine, by UID. A classic Swarm cannot carry a probe."""
    if kind is ClusterKind.CLASSIC:
        return {}
    containers = await engine.containers({CONTROLLER_LABEL: controller, WORKLOAD_LABEL: ""})
    found = {
        owner_from_name(one.name) or one.labels.get(UID_LABEL, ""): one.labels[WORKLOAD_LABEL] for one in containers
    }
    if kind is ClusterKind.SWARM:
        listed = await engine.services({"label": [f"{CONTROLLER_LABEL}={controller}"]})
        services = (one for one in listed if RUN_LABEL not in one.labels)
        found |= {one.labels.get(UID_LABEL, ""): one.labels.get(WORKLOAD_LABEL, one.name) for one in services}
    return found

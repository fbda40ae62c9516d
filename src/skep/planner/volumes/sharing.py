"""Finds the volumes that their own services treat as safe for two writers, such as a folder of uploads."""

from collections import Counter
from collections.abc import Sequence

from skep.model.database_images import is_data_store
from skep.model.spec import WorkloadSpec
from skep.model.volumes import kept_volumes
from skep.planner.volumes.databases import possible_database_volumes


def shared_volumes(specs: Sequence[WorkloadSpec]) -> set[str]:
    """The volumes that two containers of a cluster's workloads may write at once. A database's volume is never one."""
    writers: Counter[str] = Counter()
    of_databases: set[str] = set()
    for spec in specs:
        written = kept_volumes(spec, written=True)
        writers.update(dict.fromkeys(written, _containers_on_one_node(spec)))
        of_databases.update(written if is_data_store(spec.image) else possible_database_volumes(spec))
    return {volume for volume, count in writers.items() if count > 1} - of_databases


def _containers_on_one_node(spec: WorkloadSpec) -> int:
    """The most that run together, also during a release. A job counts none, since it may run before the others."""
    if spec.schedule or spec.restart.is_one_shot:
        return 0
    count = 1 if spec.mode == "global" else spec.count
    overlaps = spec.updating.order == "start-first" or (spec.updating.max_surge and not spec.stack)
    return count + 1 if count and overlaps else count

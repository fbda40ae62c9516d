"""Finds the volumes that two containers write at once. A folder of uploads is safe for that, and a database is not.

Two servers on one data folder destroy it. PostgreSQL's lock file does not prevent that, since the process ID and the
shared memory in it belong to another container.
"""

from collections import Counter
from collections.abc import Iterator, Sequence

from skep.model.databases.database_images import is_data_store, server_in
from skep.model.spec import WorkloadSpec
from skep.model.stacks.risks import Risk, RiskKind
from skep.model.views.overview import Attention, ProblemView
from skep.model.volumes.volumes import kept_volumes
from skep.planner.explain.object_problems import listing
from skep.planner.volumes.checks import data_mounts, writer_of
from skep.planner.volumes.databases import database_volumes, possible_database_volumes, server_mounts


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
    return count + 1 if count and _starts_first(spec) else count


def _starts_first(spec: WorkloadSpec) -> bool:
    return spec.updating.order == "start-first" or bool(spec.updating.max_surge and not spec.stack)


def second_writer_risks(
    spec: WorkloadSpec, before: WorkloadSpec | None, others: Sequence[WorkloadSpec] = ()
) -> Iterator[Risk]:
    """The risk of a new or changed database whose files two containers would write. `others` run beside it.

    A change that lowers their number is on the way to one, and passes.
    """
    files = database_files(spec)
    writers = _writers(spec)
    if not (files and writers):
        return
    path = f"services.{spec.stack.service}" if spec.stack else ""
    harm = f"would write to {listing(sorted(files))} at the same time, which destroys the database"
    if writers > 1 and not (before and writers < _writers(before)):
        subject, remedy = _own_writers(spec)
        yield Risk(RiskKind.SECOND_WRITER, f"{subject} {harm}", path, (spec.name,), remedy=remedy)
    for other in others:
        is_twin = other.name != spec.name and writer_of(other).program == writer_of(spec).program
        if is_twin and _writers(other) and files & database_files(other):
            names = tuple(sorted((spec.name, other.name)))
            remedy = "Give each of them a volume of its own"
            yield Risk(RiskKind.SECOND_WRITER, f"{listing([*names])} {harm}", names=names, remedy=remedy)


def second_writer_problems(cluster: str, specs: Sequence[WorkloadSpec]) -> Iterator[ProblemView]:
    """A problem for each deployed database whose files two containers can write."""
    for spec in specs:
        for risk in second_writer_risks(spec, None, specs):
            yield ProblemView(
                id=f"workload/{risk.names[0]}/SecondWriter",
                attention=Attention.NEEDS_YOU,
                kind="workload",
                subject=risk.names[0],
                name=risk.names[0],
                reason="SecondWriter",
                cause=risk.text,
                cluster=cluster,
                advice=f"{risk.remedy}.",
            )


def _own_writers(spec: WorkloadSpec) -> tuple[str, str]:
    """The containers of one workload that write together, and the sentence that says how to leave only one."""
    if spec.mode == "global" or spec.count == 1:
        setting = "`deploy.update_config.order: stop-first`" if spec.stack else "`Updating: {MaxSurge: 0}`"
        return f"the old and the new container of {spec.name}", f"Give it {setting}"
    remedy = "Keep one replica. For replication, give each replica its own volume or node"
    return f"the replicas of {spec.name}", remedy


def _writers(spec: WorkloadSpec) -> int:
    containers = _containers_on_one_node(spec)
    return min(containers, spec.max_per_node or containers)


def database_files(spec: WorkloadSpec) -> set[str]:
    """The volumes and host folders with a database's files. Those with a template differ from replica to replica."""
    sources = {mount.source for mount in data_mounts(spec) if mount.source and "{{" not in mount.source}
    if is_data_store(spec.image) and not server_in(spec.image):
        return {source for source in sources if not source.startswith("/")}  # its data folder is unknown
    return sources & {*database_volumes(spec), *(mount.source for mount in server_mounts(spec))}

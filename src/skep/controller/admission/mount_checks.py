"""Names the files in anonymous volumes that a change of a running service may lose."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace

from skep.controller.admission.volume_checks import DataRequest
from skep.controller.loop.observations import Observations
from skep.controller.node_facts.mounts import RealMounts, may_have_data
from skep.controller.repository.specs import SpecCatalog
from skep.model.remarks import Remark, as_notes
from skep.model.spec import Key, WorkloadSpec
from skep.planner.volumes.real_mounts import is_disposable
from skep.specs.canonical import to_json


@dataclass(frozen=True, slots=True)
class MountChecks:
    """Warns of files that a release may lose, because they are in a container's anonymous volumes.

    It refuses nothing, since the remedy is a release too.
    """

    catalog: SpecCatalog
    observations: Observations
    mounts: RealMounts

    async def notes(self, requests: Sequence[DataRequest]) -> dict[Key, tuple[Remark, ...]]:
        """Return the warnings for each object. Only deployed workloads whose spec changes are looked at."""
        changed = defaultdict[str, list[tuple[Key, WorkloadSpec]]](list)
        for key, spec in ((request.key, spec) for request in requests for spec in request.workloads):
            stored = await self.catalog.get(spec.key)
            cluster = self.observations.made_in(spec.key)
            if stored and cluster and stored.spec != to_json(spec):
                changed[cluster].append((key, spec))
        notes = defaultdict[Key, tuple[Remark, ...]](tuple)
        for cluster, specs in changed.items():
            report = await self.mounts.for_request(cluster, {spec.name for _, spec in specs}, wanted=may_have_data)
            if not report.notes:
                continue
            for key, spec in specs:
                own = report.of(spec.name)
                kept = [files for files in own.files if not is_disposable(spec.mounts, files.path)]
                notes[key] += as_notes(replace(own, files=kept).notes)
        return notes

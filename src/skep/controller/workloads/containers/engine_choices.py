"""Caches the facts that every workload derives from a cluster's engines, so that a reconcile need not visit each."""

from collections import Counter
from collections.abc import Collection

from skep.model.docker.engine import ClusterSnapshot, EngineState
from skep.model.spec import WorkloadSpec
from skep.model.state import Sources
from skep.planner.render import container_spec

CHOICES_MAX = 10_000
"""Different constraints that are remembered for one state of a cluster."""


class EngineChoices:
    """Tells which engines a spec can run on, and why not.

    It is valid for one snapshot of the cluster. Workloads with the same constraints share the results.
    """

    def __init__(self, snapshot: ClusterSnapshot) -> None:
        self.snapshot = snapshot
        self.order = {engine.source: place for place, engine in enumerate(snapshot.engines)}
        self.lost = frozenset(e.source for e in snapshot.engines if e.lost)
        self.away = frozenset(e.source for e in snapshot.engines if not e.answers)
        """Unreachable engines, including lost ones."""
        self._fitting: dict[tuple[str, ...], tuple[tuple[EngineState, ...], tuple[EngineState, ...]]] = {}
        self._places: dict[tuple[tuple[str, ...], tuple[str, ...]], Sources] = {}

    def places(self, spec: WorkloadSpec, platforms: Collection[str] = ()) -> Sources:
        """Return the eligible engines, like `container_spec.places`."""
        asked = container_spec.constraints_of(spec), tuple(platforms)
        if asked not in self._places:
            self._places[asked] = Sources(container_spec.places(spec, self._of(spec)[0], platforms))
        return self._places[asked]

    def refusal(self, spec: WorkloadSpec) -> str:
        """Return why the engines cannot run the spec, like `container_spec.refusal`.

        Samples show whether there is a refusal. Only its text needs all engines.
        """
        if not container_spec.refusal(spec, self._of(spec)[1]):
            return ""
        return container_spec.refusal(spec, self.snapshot.engines)

    def is_refused_for_good(self, spec: WorkloadSpec) -> bool:
        return container_spec.is_refused_for_good(spec, self._of(spec)[1])

    def _of(self, spec: WorkloadSpec) -> tuple[tuple[EngineState, ...], tuple[EngineState, ...]]:
        """The engines that meet the constraints, and two of each sort that refusals tell apart."""
        constraints = container_spec.constraints_of(spec)
        if constraints not in self._fitting:
            if len(self._fitting) >= CHOICES_MAX:
                self._fitting.clear()
                self._places.clear()
            fitting = []
            samples = []
            sorts = Counter[object]()
            for engine in self.snapshot.engines:
                if fits := container_spec.fits(spec, engine):
                    fitting.append(engine)
                sort = (engine.kind, engine.heard, engine.api_version, fits)
                sorts[sort] += 1
                if sorts[sort] <= 2:
                    samples.append(engine)
            self._fitting[constraints] = tuple(fitting), tuple(samples)
        return self._fitting[constraints]

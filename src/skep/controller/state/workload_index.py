"""Finds workloads by name, published port, stack or mount, so that a change need not read all of them.

A *term* here is a search term, such as "port 80/tcp".
"""

from collections.abc import Iterable

from skep.model.spec import Key, Kind, WorkloadSpec
from skep.store.documents import SpecDocument, is_readable, spec_of


def name_term(name: str) -> str:
    """The term for all names that a Swarm considers equal to this one."""
    return f"name {name.casefold()}"


def port_terms(spec: WorkloadSpec) -> list[str]:
    """The terms for the workloads that publish one of the spec's ports."""
    return [f"port {port.published}/{port.protocol}" for port in spec.ports if port.published]


def stack_term(stack: str) -> str:
    """The term for the workloads that a stack owns."""
    return f"stack {stack}"


def deleted_terms(spec: WorkloadSpec) -> list[str]:
    """The terms for the deleted workloads that mount one of the spec's volumes or host paths for writing."""
    return [f"deleted {mount.source}" for mount in spec.mounts if mount.source and not mount.read_only]


class WorkloadIndex:
    """The keys for each term, as of the last document that was put for each key."""

    def __init__(self) -> None:
        self._keys: dict[str, set[Key]] = {}
        self._terms: dict[Key, tuple[str, ...]] = {}

    def find(self, terms: Iterable[str]) -> list[Key]:
        return sorted({key for term in terms for key in self._keys.get(term, ())}, key=str)

    def put(self, document: SpecDocument) -> None:
        """Index the workload under exactly the terms of this document."""
        self.remove(document.key)
        self.add(document)

    def add(self, document: SpecDocument) -> None:
        """Index the workload under this document's terms, and keep its earlier ones. Other kinds are ignored."""
        key = document.key
        if key.kind is not Kind.WORKLOAD:
            return
        spec = spec_of(document.spec) if is_readable(document.spec) else None
        ports = port_terms(spec) if isinstance(spec, WorkloadSpec) else []
        mounts = deleted_terms(spec) if isinstance(spec, WorkloadSpec) and document.removed else []
        stack = [stack_term(document.owner.stack)] if document.owner else []
        self._terms[key] = tuple({*self._terms.get(key, ()), name_term(key.name), *ports, *mounts, *stack})
        for term in self._terms[key]:
            self._keys.setdefault(term, set()).add(key)

    def remove(self, key: Key) -> None:
        for term in self._terms.pop(key, ()):
            self._keys[term].remove(key)
            if not self._keys[term]:
                del self._keys[term]

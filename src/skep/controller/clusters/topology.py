"""Maps groups and workloads to their clusters, from the specs alone."""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, replace

from skep.controller.clusters.machine_identity import REPLACE_TAG, fingerprint, made_of, replace_sha
from skep.model.errors import InvalidError, NotFoundError
from skep.model.machine import InstanceDescription, Membership
from skep.model.spec import GroupSpec, Key, Kind, Spec
from skep.model.state import Record, Role
from skep.model.text_cache import keep
from skep.ports import Joins, LendsHosts, Plugins, can
from skep.specs.canonical import to_json
from skep.store.documents import SpecDocument, cluster_named_in, first_spec, spec_of


def unplaced(name: str, names: Sequence[str]) -> str:
    """Return why `name` selects none of the clusters, or "". An empty name selects the only cluster."""
    if name:
        return "" if name in names else f"there is no cluster {name}; {_in_words(names)}"
    if not names:
        return f"there is no cluster yet: {_in_words(names)}"
    return f"there are several clusters ({', '.join(names)}): set Cluster in the spec" if len(names) > 1 else ""


def _in_words(names: Sequence[str]) -> str:
    """List the clusters for an error message."""
    if names:
        return f"known: {', '.join(names)}"
    return "no manager group has been applied, and the settings name none (--cluster)"


def _nowhere_yet(key: Key) -> str:
    return ""


@dataclass(frozen=True, slots=True)
class Place:
    """An object's cluster and role.

    cluster: empty if unknown, or if the group joins none of skep's clusters.
    role: None for workloads and stacks.
    unclear: several clusters exist, and neither the spec nor existing members select one.
    frees: a deleted group of hosts, which stay in their Swarm.
    """

    key: Key
    cluster: str
    role: Role | None
    removed: bool
    unclear: bool = False
    frees: bool = False

    @property
    def ends(self) -> bool:
        """Whether its members are being removed."""
        return self.removed and not self.frees


class Topology:
    """Maps the given specs to clusters. Caches only the flavors' answers.

    `existing` returns the clusters that need no manager group: static ones, and those of freed groups. `made_in`
    returns the cluster of a key's existing members. It overrides the default cluster, so adding a cluster moves
    nothing. For a workload, it also overrides the spec.
    """

    def __init__(
        self,
        plugins: Plugins,
        existing: Callable[[], Collection[str]] = frozenset,
        made_in: Callable[[Key], str] = _nowhere_yet,
    ) -> None:
        self._plugins = plugins
        self._existing = existing
        self._made_in = made_in
        self._cache_key = object()

    def places(self, documents: Sequence[SpecDocument]) -> tuple[Place, ...]:
        """Return the place of each document, in order."""
        names = self.names(documents)
        places = ((d, self._place(d, names)) for d in documents)
        return tuple(replace(p, frees=True) if d.removed and self._frees(d) else p for d, p in places)

    def _frees(self, document: SpecDocument) -> bool:
        """Whether a deletion leaves the members in their Swarm: they are hosts, and were not told to leave."""
        return not document.leave and self.lender(spec_of(document.spec)) is not None

    def lender(self, spec: Spec) -> LendsHosts | None:
        """Return the instance plugin of a group of hosts, or None for any other object."""
        try:
            plugin = self._plugins.instance(spec.instance.plugin) if isinstance(spec, GroupSpec) else None
        except NotFoundError:
            return None
        return plugin if can(plugin, LendsHosts) else None

    def _place(self, document: SpecDocument, names: Sequence[str]) -> Place:
        role, named = self._facts(document)
        made_in = self._made_in(document.key)
        if document.fault and made_in:
            # Among groups, only workers record `made_in`.
            return Place(document.key, made_in, role or _worker(document.key), document.removed)
        if made_in and (named is None or document.key.kind is not Kind.GROUP):
            return Place(document.key, made_in, role, document.removed)
        if named is not None:
            return Place(document.key, named, role, document.removed)
        return Place(document.key, _only(names), role, document.removed, unclear=len(names) > 1)

    def place_of(self, spec: GroupSpec, documents: Iterable[SpecDocument]) -> Place:
        """Return the group's cluster and role under this spec."""
        document = SpecDocument(spec.key, "", 0, False, to_json(spec), ())
        return self._place(document, self.names(documents))

    def cluster_of(self, document: SpecDocument, documents: Iterable[SpecDocument]) -> str:
        """Return the cluster that the spec selects, without parsing other workloads."""
        _, named = self._facts(document)
        return _only(self.names(documents)) if named is None else named

    def names(self, documents: Iterable[SpecDocument]) -> tuple[str, ...]:
        """Return all cluster names, including clusters not formed yet."""
        return tuple(sorted({*self._existing(), *self.formed(documents)}))

    def formed(self, documents: Iterable[SpecDocument]) -> frozenset[str]:
        """The clusters that manager groups form."""
        facts = [self._facts(d) for d in documents if d.key.kind is Kind.GROUP]
        return frozenset(named for role, named in facts if role is Role.MANAGER and named)

    def manager_group(self, cluster: str, groups: Sequence[SpecDocument]) -> str:
        """The name of the group that forms the cluster, or ""."""
        return next((group.key.name for group in groups if self._facts(group) == (Role.MANAGER, cluster)), "")

    def _facts(self, document: SpecDocument) -> tuple[Role | None, str | None]:
        """Return the spec's role and cluster, with None for the default cluster. Cached while the text is stored."""
        if document.key.kind is not Kind.GROUP:
            return None, cluster_named_in(document.spec) or None
        known = keep(document.spec)
        if self._cache_key not in known:
            spec = spec_of(document.spec)
            assert isinstance(spec, GroupSpec)
            try:
                known[self._cache_key] = (self.role(spec), self._named_cluster(spec))
            except InvalidError:
                # The flavor now rejects these properties. The group's own reconcile reports that.
                return None, ""
        facts: tuple[Role | None, str | None] = known[self._cache_key]
        return facts

    def machines(self, cluster: str, documents: Sequence[SpecDocument]) -> int:
        """Return the total size of a cluster's groups, excluding those being deleted."""
        on_it = {p.key for p in self.places(documents) if p.cluster == cluster and not p.removed}
        specs = [spec_of(d.spec) for d in documents if d.key in on_it]
        return sum(s.allocation.count for s in specs if isinstance(s, GroupSpec))

    def membership(self, spec: GroupSpec) -> Membership | None:
        """Return the group's Swarm membership, or None if its flavor is missing or joins no Swarm."""
        try:
            flavor = self._plugins.flavor(spec.flavor.plugin)
        except NotFoundError:
            return None
        return flavor.membership(spec.flavor.properties) if can(flavor, Joins) else None

    def role(self, spec: Spec) -> Role | None:
        """Return a group's Swarm role, or None for workloads and groups outside a Swarm."""
        membership = self.membership(spec) if isinstance(spec, GroupSpec) else None
        return membership.role if membership else None

    def needs_new_machines(self, old: GroupSpec, new: GroupSpec) -> bool:
        """Whether machines of the old spec would be OUTDATED under the new one."""
        return fingerprint(old) != fingerprint(new) and self.replace_sha(old) != self.replace_sha(new)

    def is_current(self, machine: InstanceDescription, spec: GroupSpec, before: SpecDocument) -> bool:
        """Whether a machine of the group `before` is up to date under `spec`, by the planner's rule."""
        made = made_of(machine.tags, spec, first_spec(before))
        needs = machine.tags.get(REPLACE_TAG, "")
        return made == fingerprint(spec) or (bool(needs) and needs == self.replace_sha(spec))

    def replace_sha(self, spec: GroupSpec) -> str:
        """Hash the properties whose change requires a new machine."""
        return replace_sha(spec, self._plugins.instance(spec.instance.plugin), self._plugins.flavor(spec.flavor.plugin))

    def _named_cluster(self, spec: GroupSpec) -> str | None:
        """The cluster that the spec names: "" if the group joins none of skep's, and None for the default one."""
        membership = self.membership(spec)
        if membership is None:
            return ""
        if membership.role is Role.MANAGER:
            return membership.cluster or spec.id
        if membership.elsewhere:
            return ""
        return membership.cluster or None


def _worker(key: Key) -> Role | None:
    return Role.WORKER if key.kind is Kind.GROUP else None


def _only(names: Sequence[str]) -> str:
    """Return the name if there is exactly one, otherwise ""."""
    return names[0] if len(names) == 1 else ""


def why_no_cluster(place: Place, record: Record, names: Sequence[str]) -> str:
    """Return why a worker group's cluster is ambiguous or missing, or ""."""
    if place.role is not Role.WORKER or not (place.unclear or record.made_in):
        return ""
    if place.unclear:
        return unplaced("", names) + (", or free the group" if place.removed else "")
    if place.cluster in names or place.cluster != record.made_in:
        return ""
    return (
        f"its machines joined cluster {place.cluster}, which no longer exists. Add it to the settings again, set "
        "Cluster to another one (this replaces the machines), or free the group. If the cluster was only renamed, "
        "free the group and apply it again"
    )


def removed_first(place: Place, places: Sequence[Place]) -> str:
    """Name the objects to delete before this group. The order is workloads, workers, managers (N40)."""
    others = [p for p in places if p.cluster == place.cluster and p.key != place.key and place.cluster]
    if place.role is Role.MANAGER:
        first = [p for p in others if p.removed or not place.frees]
    else:
        first = [p for p in others if p.key.kind is not Kind.GROUP and p.removed]
    return f"{', '.join(str(p.key) for p in first)} must be deleted first" if first else ""

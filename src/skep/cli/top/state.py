"""The client's copy of the server's overview, with indexes and search."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from copy import copy
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from itertools import chain
from operator import itemgetter
from sys import intern
from typing import Final, Literal, Protocol, TypedDict, TypeVar, cast

from skep.cli import responses
from skep.cli.responses import (
    ClusterSummary,
    Event,
    GroupSummary,
    NodeSummary,
    OverviewChange,
    ProblemView,
    ReplicaSummary,
    ServiceSummary,
    ServiceUse,
    UnmanagedStackView,
)
from skep.cli.terminal.output import display_width, plain
from skep.cli.views.domain_lines import Domain, domains


class _Identified(TypedDict):
    id: str


T = TypeVar("T")
Item = TypeVar("Item", bound=_Identified | UnmanagedStackView)
"""An item of one of the overview's lists."""
Response = TypeVar("Response", bound=Mapping[str, object])


class Checkpoint(Protocol):
    """Returns the value that it gets, and may first pause the calling thread."""

    def __call__(self, value: T, /) -> T: ...


Replicas = dict[str, ReplicaSummary]
Link = Literal["service", "node"]
"""The fields by which a replica refers to other items."""
Order = tuple[str | float, ...]
"""A sort key."""
Subject = tuple[str, str]
"""The kind and ID of an item, such as ("workload", "web")."""

DESCRIBED = frozenset({"workload", "stack", "group", "cluster"})
"""The kinds of subjects that the server can describe."""

ATTENTIONS = ("needs-you", "under-way", "on-purpose")
SECTIONS = (*ATTENTIONS, "resolved")
HEALTHY = frozenset({"old", "running", "completed"})
ID_WORD_MIN = 4
"""The shortest search word that is compared with IDs. A shorter one, such as `db`, would match by chance."""
RESOLVED_S = 20.0
"""A resolved problem stays on the screen for this long."""


def sanitize(item: Response) -> Response:
    """Remove control characters from the item's texts, in place."""
    fields = cast(dict[str, object], item)
    for name, value in fields.items():
        if isinstance(value, str) and not value.isprintable():
            fields[name] = plain(value)
    return item


@lru_cache(maxsize=1 << 16)
def natural(name: str) -> str:
    """A sort key that puts web.2 before web.10. Digits inside a hash are not a number."""
    return re.sub(r"(?<![0-9a-f])[0-9]+\b", lambda number: number[0].zfill(12), name)


class Overview:
    """One version of the overview, in display order. It never changes, so threads can share it."""

    def __init__(self) -> None:
        self.problems: dict[str, ProblemView] = {}
        self.resolved_s: dict[str, float] = {}
        """The time at which each problem was resolved that is still shown."""
        self.clusters: dict[str, ClusterSummary] = {}
        self.groups: dict[str, GroupSummary] = {}
        self.nodes: dict[str, NodeSummary] = {}
        self.services: dict[str, ServiceSummary] = {}
        self.replicas: Replicas = {}
        self.unmanaged: dict[str, UnmanagedStackView] = {}
        self.uses: dict[str, ServiceUse] = {}
        self.scheduled: frozenset[str] = frozenset()
        self.domains: list[Domain] = []
        self.by_service: dict[str, Replicas] = {}
        self.by_node: dict[str, Replicas] = {}
        self.nodes_of: dict[str, frozenset[str]] = {}
        self.services_on: dict[str, frozenset[str]] = {}
        self.unhealthy: Replicas = {}
        self.name_widths: dict[str, int] = {}
        self.notable_nodes: dict[str, int] = {}
        self.service_texts: dict[str, str] = {}
        self.node_texts: dict[str, str] = {}
        self.attention: dict[Subject, str] = {}
        """Who acts next on the most urgent problem of each subject."""

    def updated(
        self, message: responses.Overview | OverviewChange, checkpoint: Checkpoint = lambda value: value
    ) -> Overview:
        """The version after a snapshot or a change. Each item passes `checkpoint`, where a thread can pause."""
        change = _as_change(message)
        removed = change["removed"]
        new = copy(self) if "removed" in message else Overview()
        for item in chain(*(change[name] for name in _LISTS)):
            sanitize(checkpoint(item))
        new._update_lists(change, checkpoint)
        if new.services is not self.services:
            new.scheduled = frozenset(id for id, service in new.services.items() if service.get("schedule"))
            new.service_texts = _search_texts(new.services, "id", "image", "previousImage", "cluster")
            new.domains = domains(new.services.values())
            for domain in new.domains:
                new.service_texts[domain.service] += f" {domain.name.casefold()}"
        if new.nodes is not self.nodes:
            new.node_texts = _search_texts(new.nodes, "name", "group", "address", "cluster")
            new.name_widths = {id: display_width(node["name"]) for id, node in new.nodes.items()}
        new._update_replicas(change["replicas"], removed["replicas"], checkpoint)
        new._update_problems(change["problems"], removed["problems"], change["atSeconds"])
        new.notable_nodes = new._rank_nodes()
        return new

    def _update_lists(self, change: OverviewChange, checkpoint: Checkpoint) -> None:
        """Apply a change to the lists that are kept in order. A list without a change stays the same object."""

        def update(
            items: dict[str, Item], changed: list[Item], gone: list[str], order: Callable[[Item], Order]
        ) -> dict[str, Item]:
            if not changed and not gone:
                return items
            merged = _merged(items, changed, gone).values()
            return {item["id"]: item for item in sorted(map(checkpoint, merged), key=order)}

        removed = change["removed"]
        self.clusters = update(self.clusters, change["clusters"], removed["clusters"], _id_order)
        self.groups = update(self.groups, change["groups"], removed["groups"], _id_order)
        self.uses = update(self.uses, change["uses"], removed["uses"], _id_order)
        self.nodes = update(self.nodes, change["nodes"], removed["nodes"], _node_order)
        self.services = update(self.services, change["services"], removed["services"], _service_order)
        self.unmanaged = update(self.unmanaged, change["unmanaged"], removed["unmanaged"], _stack_order)

    def _rank_nodes(self) -> dict[str, int]:
        """The rank of each node to watch: not ready or stale, with an unhealthy replica, or with another problem."""
        ranks = {id: 2 for kind, id in self.attention if kind == "node"}
        ranks |= {replica["node"]: 1 for replica in self.unhealthy.values()}
        stale = {id for id, cluster in self.clusters.items() if cluster["stale"]}
        return ranks | {
            id: 0 for id, node in self.nodes.items() if node["state"] != "ready" or node["cluster"] in stale
        }

    def _update_replicas(self, changed: list[ReplicaSummary], removed: Iterable[str], checkpoint: Checkpoint) -> None:
        """Apply changed and removed replicas to all indexes. Those of the earlier version stay untouched."""
        ids = chain(removed, (checkpoint(replica)["id"] for replica in changed))
        outdated = [self.replicas[id] for id in ids if id in self.replicas]
        services = _reindexed(self.by_service, "service", outdated, map(checkpoint, changed))
        nodes = _reindexed(self.by_node, "node", outdated, map(checkpoint, changed))
        self.by_service = _nonempty(self.by_service | services)
        self.by_node = _nonempty(self.by_node | nodes)
        self.nodes_of = _nonempty(self.nodes_of | _linked(services, "node", checkpoint))
        self.services_on = _nonempty(self.services_on | _linked(nodes, "service", checkpoint))
        unhealthy = (replica for replica in map(checkpoint, changed) if replica["state"] not in HEALTHY)
        self.unhealthy = _merged(self.unhealthy, unhealthy, (replica["id"] for replica in outdated))
        self.replicas = _merged(self.replicas, map(checkpoint, changed), removed)

    def _update_problems(self, changed: list[ProblemView], removed: Iterable[str], now_s: float) -> None:
        """Apply changed and removed problems.

        A removed one stays for a while as resolved, unless a wider problem covers it or its cluster cannot be read.
        """
        self.resolved_s = self.resolved_s | {id: now_s for id in removed if id in self.problems}
        for problem in changed:
            self.resolved_s.pop(problem["id"], None)
        problems = _merged(self.problems, changed, ()).values()
        ended = [entry for entry in problems if self.is_resolved(entry)]
        covered = {id for entry in problems for id in self._covered_by(entry)} if ended else set()
        replaced = {entry["id"] for entry in ended if entry["id"] in covered or self.is_stale(entry)}
        shown = [entry for entry in problems if self.is_shown(entry, now_s) and entry["id"] not in replaced]
        shown.sort(key=lambda entry: (SECTIONS.index(self.section_of(entry)), entry["sinceSeconds"], entry["id"]))
        self.problems = {entry["id"]: entry for entry in shown}
        self.resolved_s = {id: at_s for id, at_s in self.resolved_s.items() if id in self.problems}
        self.attention = {
            subject: problem["attention"] for problem in reversed(self.unresolved()) for subject in _subjects(problem)
        }

    def _covered_by(self, problem: ProblemView) -> list[str]:
        """The IDs of the problems that this wider one replaces. Their removal does not mean that they are resolved."""
        if problem["kind"] == "workload" or self.is_resolved(problem):
            return []
        failed = () if problem["attention"] == "on-purpose" else problem["nodes"]
        return [
            *(f"workload/{name}" for name in problem["services"]),
            *(f"node/{id}" for id in failed),
            *(f"group/{self.nodes[id]['group']}" for id in failed if id in self.nodes),
        ]

    def is_stale(self, item: ServiceSummary | GroupSummary | NodeSummary | ProblemView) -> bool:
        """Whether the item or its cluster cannot be read."""
        cluster = self.clusters.get(item["cluster"])
        return bool(item.get("stale") or (cluster and cluster["stale"]))

    def is_resolved(self, problem: ProblemView) -> bool:
        return problem["id"] in self.resolved_s

    def is_shown(self, problem: ProblemView, now_s: float) -> bool:
        """Whether the problem is unresolved, or was resolved a moment ago."""
        return now_s < self.resolved_s.get(problem["id"], now_s) + RESOLVED_S

    def section_of(self, problem: ProblemView) -> str:
        """The part of the problem list that the problem belongs to."""
        return "resolved" if self.is_resolved(problem) else problem["attention"]

    def is_premature(self, problem: ProblemView) -> bool:
        """Whether the problem has ended, but a domain that it may have affected is still down."""
        if not self.is_resolved(problem):
            return False
        failing = {domain.service for domain in self.domains if domain.state == "failing"}
        return bool(failing) and (problem["kind"] in ("node", "cluster") or not failing.isdisjoint(problem["services"]))

    def unresolved(self) -> list[ProblemView]:
        return [problem for problem in self.problems.values() if not self.is_resolved(problem)]

    def problems_of(self, subject: Subject) -> list[ProblemView]:
        """The subject's own problems, and those that affect it."""
        kind, id = subject
        return [
            problem
            for problem in self.unresolved()
            if subject in _subjects(problem) or (kind == "node" and id in problem["nodes"])
        ]

    def replicas_of(self, subject: Subject) -> list[ReplicaSummary]:
        """The replicas of a workload or on a node, in no particular order."""
        kind, id = subject
        return list({"workload": self.by_service, "node": self.by_node}.get(kind, {}).get(id, {}).values())


_LISTS: Final = ("clusters", "groups", "uses", "nodes", "services", "unmanaged", "replicas", "problems")


def _as_change(message: responses.Overview | OverviewChange) -> OverviewChange:
    """The message with all lists of a change. A snapshot removes nothing."""
    empty: dict[str, object] = {name: [] for name in _LISTS}
    removed = cast(OverviewChange, message).get("removed", {})
    return cast(OverviewChange, {**message, "removed": {**empty, **removed}})


def _id_order(item: _Identified) -> Order:
    return (item["id"],)


def _node_order(node: NodeSummary) -> Order:
    return not node["cluster"], node["cluster"], node["role"] != "manager", node["group"], natural(node["name"])


def _service_order(service: ServiceSummary) -> Order:
    return service["cluster"], natural(service["id"])


def _stack_order(stack: UnmanagedStackView) -> Order:
    return stack["cluster"], natural(stack["name"])


def _subjects(problem: ProblemView) -> list[Subject]:
    return [(problem["kind"], problem["subject"]), *(("workload", name) for name in problem["services"])]


def _merged(items: dict[str, Item], changed: Iterable[Item], removed: Iterable[str]) -> dict[str, Item]:
    items = items.copy()
    for id in removed:
        items.pop(id, None)
    for item in changed:
        items[item["id"]] = item
    return items


def _reindexed(
    index: dict[str, Replicas], by: Link, outdated: list[ReplicaSummary], changed: Iterable[ReplicaSummary]
) -> dict[str, Replicas]:
    """New versions of the index's entries that change."""
    touched = {key: index[key].copy() for key in {item[by] for item in outdated}}
    for item in outdated:
        touched[item[by]].pop(item["id"], None)
    for item in changed:
        if (key := item[by]) not in touched:
            touched[key] = dict(index.get(key, {}))
        touched[key][item["id"]] = item
    return touched


def _linked(index: dict[str, Replicas], link: Link, checkpoint: Checkpoint) -> dict[str, frozenset[str]]:
    """For each entry, the nodes or services of its replicas."""
    linked = itemgetter(link)
    return {key: frozenset(map(intern, map(linked, checkpoint(items).values()))) for key, items in index.items()}


def _nonempty(index: dict[str, T]) -> dict[str, T]:
    return {key: entry for key, entry in index.items() if entry}


@dataclass(frozen=True)
class State:
    """Everything that the server has sent, and the server's current time.

    While the server is unreachable, `outage` is the error and `age_s` the age of the data.
    `stale_cause` is set in an outage in which a server responds, but no leader does.
    `descriptions` holds the output of `describe` for the open page.
    """

    overview: Overview
    now_s: float
    events: tuple[Event, ...] = ()
    descriptions: Mapping[Subject, tuple[str, ...]] = field(default_factory=dict)
    outage: str = ""
    age_s: float = 0.0
    stale_cause: str = ""


class Search:
    """The services and nodes that match a query. Each word must occur in a replica's service or in its node."""

    def __init__(self, overview: Overview, query: str) -> None:
        self.overview = overview
        self.query = query
        self._words = query.casefold().split()
        self._all = (1 << len(self._words)) - 1
        self._services = self._missing_words(overview.service_texts)
        self._nodes = self._missing_words(overview.node_texts)
        self._match_ids()
        self.services = _matches(self._services, overview.nodes_of, self._nodes)
        self.nodes = _matches(self._nodes, overview.services_on, self._services)

    def _missing_words(self, texts: dict[str, str]) -> dict[str, int]:
        """For each ID, a mask with one bit for each word that its text lacks."""
        masks = [0] * len(texts)
        for word in self._words:
            masks = [mask << 1 | (word not in text) for mask, text in zip(masks, texts.values(), strict=True)]
        return dict(zip(texts, masks, strict=True))

    def _match_ids(self) -> None:
        """A word also matches a node if its node ID or machine ID contains it."""
        for bit, word in enumerate(reversed(self._words)):
            if len(word) < ID_WORD_MIN:
                continue
            for id, node in self.overview.nodes.items():
                if word in node["machine"].casefold() or word in node["nodeId"]:
                    self._nodes[id] &= ~(1 << bit)

    @cached_property
    def problems(self) -> list[ProblemView]:
        """The problems that have each word in their own text, their services or their nodes."""
        problems = self.overview.problems
        missing = self._missing_words(_search_texts(problems, "name", "cause", "error"))
        for id, problem in problems.items():
            for masks, others in ((self._services, problem["services"]), (self._nodes, problem["nodes"])):
                if not missing[id]:
                    break
                for other in others:
                    missing[id] &= masks.get(other, self._all)
        return [problem for id, problem in problems.items() if not missing[id]]

    def replicas_of(self, subject: Subject) -> list[ReplicaSummary]:
        """The replicas of a workload or on a node that match the query."""
        replicas = self.overview.replicas_of(subject)
        kind, id = subject
        link: Link
        if kind == "node":
            missing = self._nodes[id]
            others = self._services
            link = "service"
        else:
            missing = self._services[id]
            others = self._nodes
            link = "node"
        if not missing:
            return replicas
        return [replica for replica in replicas if not missing & others.get(replica[link], missing)]


def _search_texts(items: Mapping[str, Mapping[str, object]], *fields: str) -> dict[str, str]:
    texts = itemgetter(*fields)
    return {id: " ".join(texts(item)).casefold() for id, item in items.items()}


def _matches(missing: dict[str, int], links: dict[str, frozenset[str]], others: dict[str, int]) -> list[str]:
    """The items that lack no word, or have a replica that links them to another item with the missing words."""
    targets = {mask: {id for id, other in others.items() if not mask & other} for mask in set(missing.values()) - {0}}
    return [id for id, mask in missing.items() if not mask or not targets[mask].isdisjoint(links.get(id, ()))]

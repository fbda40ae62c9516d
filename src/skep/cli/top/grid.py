"""Draws services and nodes: as a matrix if the nodes fit side by side, otherwise as a list and tiles."""

from collections import defaultdict
from collections.abc import Iterable
from functools import lru_cache
from itertools import groupby
from operator import itemgetter
from typing import cast

from skep.cli.responses import (
    ReplicaSummary,
    ServiceSummary,
)
from skep.cli.terminal.output import display_width
from skep.cli.top.pane import Row
from skep.cli.top.state import Search
from skep.cli.top.symbols import (
    RESOURCES,
    NodeResources,
    Resource,
    disk_figures,
    glyphs,
    idle_note,
    node_status,
    ready_count,
    sign,
)
from skep.cli.top.text import BOLD, GREY, RED, SELECTED, Line, beside, fit, spread, wrap
from skep.cli.views.domain_lines import outage_text

MATRIX_NODES_MAX = 24
COLUMN_MIN = 6
COLUMN_MAX = 26
NAME_LINES_MAX = 3
FIGURES_WIDTH = len("0.25/16G 100%")
"""The width of a node's full figures. A narrower column shows reservations as percentages."""
TILE_MIN = len("CPU 0.25/16G 100%")
USE_WIDTHS = len(" ≥0.25/0.25"), len(" ≥12.5M/512M")
"""The widths of the columns for a service's CPU and memory."""

_RESOURCE_FIELDS = list(NodeResources.__annotations__)
_resource_values = itemgetter(*_RESOURCE_FIELDS)


class Grid:
    """The list of services that both layouts have on their left."""

    def __init__(self, search: Search, width: int) -> None:
        self.search = search
        self.width = width
        overview = search.overview
        self._overview = overview
        self._services = [overview.services[id] for id in search.services]
        self._nodes = [overview.nodes[id] for id in search.nodes]
        self.service_rows: list[Row] = list(zip(search.services))
        self._count_width = 1 + sum(
            len(str(max(map(itemgetter(count), self._services), default=0))) for count in ("ready", "desired")
        )
        self._name_width = min(width // 3, max(10, max(map(len, search.services), default=0)))
        self._image_width = 0
        self._use_width = 0

    @property
    def label_width(self) -> int:
        return 2 + self._name_width + 1 + self._image_width + self._use_width + self._count_width

    def _show_use_beside(self, nodes_width: int) -> None:
        """Add the columns of CPU and memory, if a service is measured and the nodes keep this width."""
        if self._overview.uses and self.width - self.label_width - sum(USE_WIDTHS) > nodes_width:
            self._use_width = sum(USE_WIDTHS) + 1

    def _use(self, figures: Iterable[Line]) -> Line:
        if not self._use_width:
            return []
        return [
            span for figure, width in zip(figures, USE_WIDTHS, strict=True) for span in fit([("", " "), *figure], width)
        ]

    def _use_titles(self) -> list[Line]:
        indent = "", " " * (2 + self._name_width + self._image_width)
        titles = self._use([(GREY, f"{resource.label[:3]}/limit")] for resource in RESOURCES)
        return [[indent, *titles]] if titles else []

    def _heading(self, row: int) -> list[Line]:
        """The cluster's name above its first service, if there are several clusters."""
        cluster = self._services[row]["cluster"]
        is_first = not row or self._services[row - 1]["cluster"] != cluster
        return [[(BOLD, cluster or "no cluster")]] if is_first and len(self._overview.clusters) > 1 else []

    def _label(self, service: ServiceSummary, selected: str) -> list[Line]:
        """The left part of a service's row: its sign, name, image, use and ready count."""
        subject = ("workload", service["id"])
        style = ""
        if selected:
            style = SELECTED
        elif subject in self._overview.attention:
            style = BOLD
        name, *rest = wrap([(style, service["id"])], self._name_width)
        line = [sign(self._overview, subject), ("", " "), *fit(name, self._name_width)]
        line += fit([(GREY, f"  {_image(service)}")], self._image_width)
        if service["desired"]:
            line += self._use(
                resource.of_service(service, self._overview.uses.get(service["id"])) for resource in RESOURCES
            )
        first = spread(line, [ready_count(self._overview, subject)], self.label_width)
        return [first, *([("", "  "), *more] for more in rest)]

    def _outage(self, service: ServiceSummary, width: int) -> list[Line]:
        """The service's domains that are down. The head of the screen lists the others."""
        if not (outage := outage_text(service)):
            return []
        return [fit([("", "    "), (f"{RED} {BOLD}", outage)], width)]

    def _unplaced(self, replicas: list[ReplicaSummary], width: int) -> list[Line]:
        """The glyphs of the replicas that have no known node."""
        unplaced = [replica for replica in replicas if replica["node"] not in self._overview.nodes]
        label = "   no node"
        width -= len(label) + 1
        return beside([([[(GREY, label)]], len(label)), (glyphs(unplaced, width), width)]) if unplaced else []


class Matrix(Grid):
    """A row for each service and a column for each node."""

    def __init__(self, search: Search, width: int) -> None:
        super().__init__(search, width)
        self.node_rows: list[Row] = [search.nodes] if search.nodes else []
        count = max(1, len(self._nodes))
        longest = max(map(self._overview.name_widths.__getitem__, search.nodes), default=0)
        self._show_use_beside(1 + count * (max(longest, COLUMN_MIN) + 1))
        spare = width - self.label_width - 1 - count * (max(longest, FIGURES_WIDTH) + 2)
        if spare >= 12:
            self._image_width = min(spare, 48, 3 + max((len(_image(service)) for service in self._services), default=0))
        self._column = min(max(COLUMN_MAX, longest), (width - self.label_width - 1) // count - 1)
        # In narrow columns, the group's name appears only in the line above.
        self._names = [
            node["name"]
            if display_width(node["name"]) <= self._column
            else node["name"].removeprefix(f"{node['group']}-")
            for node in self._nodes
        ]

    @property
    def fits(self) -> bool:
        """Whether the columns are wide enough for every node's name, wrapped."""
        return all(max(COLUMN_MIN, display_width(name) / NAME_LINES_MAX) <= self._column for name in self._names)

    def _row(self, label: list[Line], columns: list[list[Line]]) -> list[Line]:
        return beside([(label, self.label_width + 1), *((column, self._column) for column in columns)])

    def draw_service(self, row: int, selected: str, now_s: float) -> list[Line]:
        service = self._services[row]
        replicas = self.search.replicas_of(("workload", service["id"]))
        if not replicas and (note := idle_note(service, now_s)):
            left = self.label_width + 1
            right = max(1, self.width - self.label_width - 2)
            return self._heading(row) + beside([(self._label(service, selected), left), (wrap(note, right), right)])
        by_node = defaultdict(list)
        for replica in replicas:
            by_node[replica["node"]].append(replica)
        columns = [glyphs(by_node[id], self._column) or [[(GREY, "·")]] for id in self.search.nodes]
        lines = self._row(self._label(service, selected), columns)
        return self._heading(row) + lines + self._unplaced(replicas, self.width) + self._outage(service, self.width)

    def draw_nodes(self, row: int, selected: str, brief: bool = False) -> list[Line]:
        """The head of the matrix. If `brief`, only the names."""
        names = [
            wrap([(SELECTED if id == selected else BOLD, name)], self._column)
            for id, name in zip(self.search.nodes, self._names, strict=True)
        ]
        if brief:
            return self._row([], names)
        units = "reserved, used" if self._column >= FIGURES_WIDTH else "% reserved|used"
        labels = [
            [(GREY, text.rjust(self.label_width))] for text in (units, *(resource.label for resource in RESOURCES))
        ]
        columns = [
            [
                [node_status(self._overview, node, self._column)],
                *(_figures(resource, node, self._column) for resource in RESOURCES),
            ]
            for node in self._nodes
        ]
        return self._groups() + self._row([], names) + self._row(labels, columns) + self._disks() + self._use_titles()

    def _disks(self) -> list[Line]:
        if not any(node.get("disk") for node in self._nodes):
            return []
        label = [(GREY, "Disk used".rjust(self.label_width))]
        return self._row([label], [[disk_figures(node, self._column)] for node in self._nodes])

    def _groups(self) -> list[Line]:
        columns: list[tuple[list[Line], int]] = [([], self.label_width + 1)]
        for (group, cluster), nodes in groupby(self._nodes, lambda node: (node["group"], node["cluster"])):
            title = [(GREY, f"{group or cluster} "), ready_count(self._overview, ("group", group))]
            columns.append(([title], len(list(nodes)) * (self._column + 1) - 1))
        return beside(columns)


class Fleet(Grid):
    """A list of services beside a tile for each node. Nodes with something to report come first."""

    def __init__(self, search: Search, width: int) -> None:
        super().__init__(search, width)
        self._show_use_beside(3 * TILE_MIN)
        self.tiles_width = max(1, width - self.label_width - 3)
        longest = max(map(self._overview.name_widths.__getitem__, search.nodes), default=0)
        across = max(1, (self.tiles_width + 2) // (max(TILE_MIN, longest + len(" joining")) + 2))
        self._tile_width = (self.tiles_width + 2) // across - 2
        self._tiles: dict[tuple[str, bool, str], list[Line]] = {}
        notable = self._overview.notable_nodes
        self.node_rows: list[Row] = []
        self._titles: dict[int, Line] = {}
        for title, ids in (
            ("Nodes to watch", sorted((id for id in search.nodes if id in notable), key=notable.__getitem__)),
            ("Healthy nodes", [id for id in search.nodes if id not in notable]),
        ):
            self._titles[len(self.node_rows)] = [(BOLD, title), (GREY, f" {len(ids)}   figures: reserved, used")]
            self.node_rows += [ids[start : start + across] for start in range(0, len(ids), across)]

    def draw_service(self, row: int, selected: str, now_s: float) -> list[Line]:
        service = self._services[row]
        note = idle_note(self._services[row], now_s)
        below = [[("", "    "), *line] for line in wrap(note, max(1, self.label_width - 4))] if note else []
        unplaced = self._unplaced(self.search.replicas_of(("workload", service["id"])), self.label_width)
        return (
            ([] if row else self._use_titles())
            + self._heading(row)
            + self._label(service, selected)
            + below
            + unplaced
            + self._outage(service, self.label_width)
        )

    def draw_nodes(self, row: int, selected: str, highlight: str = "") -> list[Line]:
        """A row of tiles, in which the replicas of the service `highlight` stand out."""
        tiles = []
        for id in self.node_rows[row]:
            is_host = highlight in self._overview.services_on.get(id, ())
            key = (id, id == selected, highlight if is_host else "")
            if key not in self._tiles:
                self._tiles[key] = self._tile(*key)
            tiles.append((self._tiles[key], self._tile_width))
        title = [self._titles[row]] if row in self._titles else []
        return [*title, *beside(tiles, gap=2), []]

    def _tile(self, id: str, selected: bool, highlight: str) -> list[Line]:
        node = self._overview.nodes[id]
        width = self._tile_width
        status = node_status(self._overview, node, width - display_width(node["name"]) - 1)
        name = [(SELECTED if selected else BOLD, node["name"]), ("", " "), status]
        figures = _tile_figures(_resource_values(node), width)
        if node.get("disk"):
            figures = [*figures, [(GREY, "Disk "), *disk_figures(node, width - 5)]]
        return [*wrap(name, width), *figures, *glyphs(self.search.replicas_of(("node", id)), width, highlight)]


def choose_grid(search: Search, width: int) -> Matrix | Fleet:
    """The matrix if it fits, otherwise the fleet view."""
    if len(search.nodes) <= MATRIX_NODES_MAX and (matrix := Matrix(search, width)).fits:
        return matrix
    return Fleet(search, width)


@lru_cache(maxsize=4096)
def _tile_figures(values: tuple[float | None, ...], width: int) -> list[Line]:
    """Cached by value, because each key of a search draws all visible tiles again."""
    node = cast(NodeResources, dict(zip(_RESOURCE_FIELDS, values, strict=True)))
    return [
        [(GREY, f"{resource.label[:3]} "), *_figures(resource, node, width - 4)]
        for resource in RESOURCES
        if node[resource.total_key]
    ]


def _figures(resource: Resource, node: NodeResources, width: int) -> Line:
    """The reserved and the used part of a node's resource."""
    if not node[resource.total_key]:
        return []
    style, used = resource.used(node)
    if width < FIGURES_WIDTH:
        reserved_style, reserved = resource.reserved(node, percent=True)
        return [(reserved_style, reserved.rstrip("%")), (GREY, "|"), (style, used.rstrip("%"))]
    reserved_style, reserved = resource.reserved(node)
    line = [(reserved_style or GREY, f"{reserved:<8} "), (style, f"{used:>3}")]
    room = min(10, width - FIGURES_WIDTH - 2)
    return [*line, ("", " "), resource.bar(node, room)] if room >= 3 else line


def _image(service: ServiceSummary) -> str:
    """The image without its registry, and its build. A rollout shows as `web:1 → 2`, or `web:1 5d41402 → 7d79303`."""
    old, new = (image.partition("@")[0].rpartition("/")[2] for image in (service["previousImage"], service["image"]))
    builds = [service["previousBuild"][:7], service["build"][:7]]
    if old:
        return f"{old} → {new.removeprefix(old.partition(':')[0] + ':')} {builds[1]}".rstrip()
    return f"{new} {' → '.join(filter(None, builds))}".rstrip()

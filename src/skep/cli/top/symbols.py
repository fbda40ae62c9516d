"""Glyphs, counts and resource figures. A shape shows a state, and a colour shows who acts next."""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache, lru_cache
from itertools import groupby
from operator import itemgetter
from typing import Literal, TypedDict

from skep.cli.responses import (
    NodeSummary,
    ReplicaSummary,
    ServiceSummary,
    ServiceUse,
)
from skep.cli.terminal.output import plain
from skep.cli.top.state import Overview, Subject
from skep.cli.top.text import (
    AMBER,
    BLUE,
    BOLD,
    GREEN,
    GREY,
    RED,
    Line,
    Span,
    amount,
    countdown,
    counted,
    elapsed,
    flow,
    join,
)
from skep.model.formats.sizes import size_text

GLYPHS = {
    "dead": (RED, "✖"),
    "missing": (RED, "⊘"),
    "unhealthy": (f"{AMBER} {BOLD}", "!"),
    "unknown": (GREY, "?"),
    "waiting": (BLUE, "◌"),
    "starting": (BLUE, "◧"),
    "old": (GREEN, "□"),
    "running": (GREEN, "■"),
    "completed": (GREY, "✓"),
}
PACKED = {"■": "▪", "□": "▫"}
"""The glyphs for a row without spaces, in which large squares would merge into a bar."""
SIGNS = {"needs-you": (RED, "▲"), "under-way": (BLUE, "◷"), "on-purpose": (GREY, "‖")}
HEADINGS = {"needs-you": "Needs you", "under-way": "Under way", "on-purpose": "On purpose"}

GLYPH_LINES_MAX = 4
"""If replicas need more lines, they are counted by state."""
HIGH_PERCENT = 85
SWARM_LEADER = "Swarm leader"


@cache
def glyph(state: str, inverted: bool = False) -> Span:
    """The glyph of a replica's state."""
    style, shape = GLYPHS.get(state, GLYPHS["unknown"])
    return f"{style} reverse" if inverted else style, shape


def glyphs(replicas: Sequence[ReplicaSummary], width: int, highlight: str = "") -> list[Line]:
    """One glyph for each replica. Replicas of the service `highlight` are inverted."""
    spans = [
        glyph(replica["state"], replica["service"] == highlight) for replica in sorted(replicas, key=itemgetter("id"))
    ]
    return _arrange(tuple(spans), max(1, width))


@lru_cache(maxsize=512)
def _arrange(spans: tuple[Span, ...], width: int) -> list[Line]:
    """Lay out glyphs with spaces if two lines hold them, else packed, and beyond `GLYPH_LINES_MAX` as counts."""
    if len(spans) > width * GLYPH_LINES_MAX:
        return flow(([(style, f"{shape}×{count}")] for (style, shape), count in Counter(spans).items()), width, " ")
    across = (width + 1) // 2
    if len(spans) <= 2 * across:
        return [join(([span] for span in spans[start : start + across]), " ") for start in range(0, len(spans), across)]
    return [
        [
            (style, PACKED.get(shape, shape) * len(list(run)))
            for (style, shape), run in groupby(spans[start : start + width])
        ]
        for start in range(0, len(spans), width)
    ]


def sign(overview: Overview, subject: Subject) -> Span:
    """The sign of the subject's most urgent problem, or a space."""
    return SIGNS.get(overview.attention.get(subject, ""), (GREY, " "))


def ready_count(overview: Overview, subject: Subject) -> Span:
    """The ready count of a workload or group: `5/6`, or `?/6` if its cluster cannot be read. Empty for others."""
    kind, id = subject
    item = overview.services.get(id) if kind == "workload" else overview.groups.get(id) if kind == "group" else None
    if item is None:
        return "", ""
    colour, _ = sign(overview, subject)
    ready = "?" if overview.is_stale(item) else item["ready"]
    return f"{colour} {BOLD}" if subject in overview.attention else colour, f"{ready}/{item['desired']}"


RESULT_STYLES = {"succeeded": GREEN, "failed": f"{RED} {BOLD}"}


def idle_note(service: ServiceSummary, now_s: float) -> Line:
    """Why a service has no replicas: its schedule with the last result and the next run, or its stop."""
    if not (schedule := service["schedule"]):
        return [(GREY, f"stopped {service['stopped']}")] if service["stopped"] else []
    last = schedule["last"]
    next_s = schedule["nextSeconds"]
    result: Line = [(GREY, "no runs yet")]
    if last:
        age = elapsed(now_s - (last["endedSeconds"] or last["dueSeconds"]))
        result = [(RESULT_STYLES.get(last["state"], ""), last["state"]), (GREY, f" {age} ago")]
    coming = [(GREY, "next "), ("", countdown(next_s, now_s))] if next_s else [(GREY, schedule["suspended"])]
    running = [[(BOLD, "running")]] if schedule["active"] else []
    return join([[("", plain(f"{schedule['schedule']} {schedule['timezone']}"))], result, *running, coming], ", ")


def node_status(overview: Overview, node: NodeSummary, width: int) -> Span:
    """The most important word about a node, if there is any. A narrow column has a star for the Swarm's leader."""
    if node["state"] == "ready" and overview.is_stale(node):
        return f"{AMBER} {BOLD}", "stale"
    word = node["state"] if node["state"] != "ready" else node["availability"]
    if word in {"active", ""}:
        if not node["leader"]:
            return GREY, ""
        return GREY, SWARM_LEADER if width >= len(SWARM_LEADER) else "*"
    subject = ("node", node["id"])
    colour, _ = sign(overview, subject if subject in overview.attention else ("group", node["group"]))
    return f"{colour} {BOLD}", word


class NodeResources(TypedDict):
    """The fields of a NodeSummary about its CPU and memory."""

    cpus: float
    cpusReserved: float
    cpusUsed: float | None
    memory: int
    memoryReserved: int
    memoryUsed: int | None


@dataclass(frozen=True)
class Resource:
    """CPU or memory of nodes and services. Each `_key` names a field of a node, a service or a service's use."""

    label: str
    total_key: Literal["cpus", "memory"]
    reserved_key: Literal["cpusReserved", "memoryReserved"]
    used_key: Literal["cpusUsed", "memoryUsed"]
    limit_key: Literal["cpusLimit", "memoryLimit"]
    use_max_key: Literal["cpusMax", "memoryMax"]
    use_total_key: Literal["cpusTotal", "memoryTotal"]
    unit: str
    unit_size: int
    text: Callable[[float], str]

    def reserved(self, *nodes: NodeResources, percent: bool = False) -> Span:
        """The nodes' reserved amount, as `1.5/4` or as a percentage. `-` if the total is unknown."""
        part = sum([node[self.reserved_key] for node in nodes])
        total = sum([node[self.total_key] for node in nodes])
        style, text = _percent(part, total)
        if percent or not total:
            return style, text
        return style, f"{amount(part / self.unit_size)}/{amount(total / self.unit_size)}{self.unit}"

    def measured(self, *nodes: NodeResources) -> list[NodeResources]:
        return [node for node in nodes if node[self.used_key] is not None]

    def used(self, *nodes: NodeResources) -> Span:
        """The percentage in use on the measured nodes, or `-`."""
        measured = self.measured(*nodes)
        used = sum([node[self.used_key] or 0 for node in measured])
        return _percent(used, sum([node[self.total_key] for node in measured]))

    def bar(self, node: NodeResources, width: int) -> Span:
        share = (node[self.used_key] or 0) / (node[self.total_key] or 1)
        return self.used(node)[0] or GREY, "━" * round(min(1, share) * width)

    def summary(self, *nodes: NodeResources) -> Line:
        line = [self.reserved(*nodes), (GREY, " reserved")]
        if measured := len(self.measured(*nodes)):
            scope = f" on {counted(measured, 'node')}" if measured < len(nodes) else ""
            line += [(GREY, ", "), self.used(*nodes), (GREY, f" used{scope}")]
        return line

    def of_service(self, service: ServiceSummary, use: ServiceUse | None) -> Line:
        """The most that one of the service's replicas uses, and its limit: `200M/512M`."""
        limit = service[self.limit_key]
        used = GREY, "-"
        if use:
            style = _percent(use[self.use_max_key], limit)[0] if limit else ""
            used = style, self._figure(use, use[self.use_max_key])
        return [used, (GREY, f"/{self.text(limit)}" if limit else "")]

    def service_summary(self, service: ServiceSummary, use: ServiceUse) -> Line:
        """Like `of_service`, with the total of several replicas."""
        line = self.of_service(service, use)
        replicas = use["replicas"]
        if replicas > 1:
            total = self._figure(use, use[self.use_total_key])
            line += [(GREY, " in the busiest replica, "), ("", total), (GREY, " in total")]
        return [*line, (GREY, f"; {use['measured']} of {replicas} measured" if use["measured"] < replicas else "")]

    def _figure(self, use: ServiceUse, value: float) -> str:
        return ("≥" if use["measured"] < use["replicas"] else "") + self.text(value)


CPU = Resource(
    "CPU",
    total_key="cpus",
    reserved_key="cpusReserved",
    used_key="cpusUsed",
    limit_key="cpusLimit",
    use_max_key="cpusMax",
    use_total_key="cpusTotal",
    unit="",
    unit_size=1,
    text=amount,
)
MEMORY = Resource(
    "Memory",
    total_key="memory",
    reserved_key="memoryReserved",
    used_key="memoryUsed",
    limit_key="memoryLimit",
    use_max_key="memoryMax",
    use_total_key="memoryTotal",
    unit="G",
    unit_size=1 << 30,
    text=lambda size: size_text(int(size)).removesuffix("iB"),
)
RESOURCES = (CPU, MEMORY)


def disk_figures(node: NodeSummary, width: int) -> Line:
    """The node's disk use as `41%, 12GiB free`, or only the level if that does not fit."""
    if not (disk := node["disk"]):
        return [(GREY, "-")]
    level = _percent(disk["percent"], 100)
    rest = " of inodes" if disk["ofInodes"] else f", {size_text(disk['freeBytes'])} free"
    return [level, (GREY, rest if len(level[1] + rest) <= width else "")]


def _percent(part: float, total: float) -> Span:
    if not total:
        return GREY, "-"
    percent = round(100 * part / total)
    return f"{AMBER} {BOLD}" if percent >= HIGH_PERCENT else "", f"{percent}%"

"""The command `leader`, which shows the leading server, or makes a server the leader."""

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Literal, TypedDict

from skep.cli.connection.client import TIMEOUT_S, Client
from skep.cli.responses import LeaderView
from skep.cli.terminal.errors import CommandError, unreachable
from skep.cli.terminal.output import Table, age, emit, plain, show

ASK_S = 3.0
"""The time for each of several servers to respond. A frozen one must not hold up the table."""

SETTLE_S = 0.5
"""Servers that disagree are asked again after this time. Followers learn of a hand-over a little later."""

COLUMNS = ("SERVER", "ROLE", "LEADER", "ADDRESS", "TERM", "STORE", "CONTACT", "URL")


class _Reached(LeaderView):
    """The view of a server that has responded, at its `url`. `error` is empty."""

    url: str
    error: str


class _Unreachable(TypedDict):
    """A server that has not responded, and why."""

    url: str
    role: Literal["unreachable"]
    error: str


_Server = _Reached | _Unreachable


def leader(client: Client, action: str | None, form: str) -> int:
    """Show which server leads, or move the leadership.

    Prints one row for each server in --server, as that server sees it. ADDRESS is where followers reach the leader.
    CONTACT is the time since the store last responded. Exits 1 if no server responds, if none leads, or if the servers
    have different stores or leaders.

    With `take`, the addressed server becomes the leader. Nothing restarts.

    \b
    Examples:
      skep leader
      skep leader --server https://a:2476,https://b:2476 -o json
      skep leader take --server https://b:2476
    """
    servers = client.each()
    if action and len(servers) > 1:
        raise CommandError("\n".join(["name only the server that should lead:", *map(_choice, _ask_all(servers))]))
    views = _ask_all(servers) if len(servers) > 1 else [_ask(client, takes=bool(action))]
    if _conflict(views):
        time.sleep(SETTLE_S)
        views = _ask_all(servers)
    failure = _conflict(views) or _vacancy(views)
    notes = [plain(note) for note in (*_notes(views), failure) if note]
    emit(views, form, lambda: [*show(table(views)), *(["", *notes] if notes else [])])
    if failure and form in {"json", "yaml"}:
        raise CommandError(failure)
    return 1 if failure else 0


def _choice(view: _Server) -> str:
    """The command that makes this server the leader, and the server's name."""
    name = "name unknown" if view["role"] == "unreachable" else view["server"]
    return "  " + plain(f"skep leader take --server {view['url']} # {name}, {view['role']}")


def _ask(client: Client, *, takes: bool = False, timeout_s: float = TIMEOUT_S) -> _Server:
    """One server's view of the leadership. With `takes`, it first becomes the leader."""
    client.on_stale = lambda _: None  # the table says more
    if takes:
        view = client.post("/v1/leader/take", returns=LeaderView)
    else:
        view = client.get("/v1/leader", timeout_s, returns=LeaderView)
    reached: _Reached = {"url": str(client.path), **view, "error": ""}
    return reached


def _ask_all(servers: Sequence[Client]) -> list[_Server]:
    """The view of each server, or its error. Raises CommandError if none responds."""

    def ask(server: Client) -> _Server:
        try:
            return _ask(server, timeout_s=ASK_S)
        except CommandError as error:
            reason = str(error).removeprefix(unreachable(server.path, ""))
            return {"url": str(server.path), "role": "unreachable", "error": reason}

    with ThreadPoolExecutor(len(servers)) as threads:
        # Logins that may ask the user run one after the other.
        may_prompt = any(server.may_prompt for server in servers)
        views = list(map(ask, servers) if may_prompt else threads.map(ask, servers))
    if all(view["error"] for view in views):
        errors = [f"  {view['url']}: {view['error']}" for view in views]
        raise CommandError("\n".join(["cannot reach any server:", *errors]))
    return views


def table(views: Sequence[_Server]) -> Table:
    """One row for each server."""
    return Table(COLUMNS, tuple(tuple(plain(cell) or "-" for cell in _row(view)) for view in views))


def _row(view: _Server) -> tuple[str, ...]:
    if view["role"] == "unreachable":
        return "", view["role"], "", "", "", "", "", view["url"]
    contact = "never" if view["storeAgeSeconds"] is None else f"{age(view['storeAgeSeconds'])} ago"
    leads = view["leader"], view["address"]
    return view["server"], view["role"], *leads, str(view["term"]), view["store"], contact, view["url"]


def _reached(views: Sequence[_Server]) -> list[_Reached]:
    return [view for view in views if view["role"] != "unreachable"]


def _notes(views: Sequence[_Server]) -> list[str]:
    known = _reached(views)
    notes = [f"{view['url']}: {view['error']}" for view in views if view["error"]]
    notes += [
        f"{view['server']} cannot use the store: {view['storeError']}" for view in known if view.get("storeError")
    ]
    cut_off = [view for view in known if view.get("leaderError")]
    notes += [
        f"{view['server']} cannot reach the leader {view['leader']} at {view['address']}: {view['leaderError']}"
        for view in cut_off
    ]
    if cut_off:
        notes.append("If this lasts, check the leader's --advertise and --peer-listen, and the firewall.")
    return notes


def _vacancy(views: Sequence[_Server]) -> str:
    """The message if no server sees a leader, or ""."""
    if any(view["leader"] for view in _reached(views)):
        return ""
    return "No server leads. Containers keep running, but nothing is repaired or changed."


def _conflict(views: Sequence[_Server]) -> str:
    """Why the servers are not one installation. Those that name one leader may spell their store differently."""
    known = _reached(views)
    named = {(view["leader"], view["address"]) for view in known}
    stores = sorted({view["store"] for view in known})
    if len(stores) > 1 and not (len(named) == 1 and known[0]["address"]):
        return f"These servers report different stores: {' and '.join(stores)}. Start them all with the same --store."
    leaders = sorted(name for name, _ in named if name)
    if len(leaders) > 1:
        return (
            f"These servers report different leaders: {' and '.join(leaders)}. "
            "Start them all with the same shared --store, --controller and clusters."
        )
    return ""

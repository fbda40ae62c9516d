"""`skep leader`: shows which server leads, or makes a server the leader."""

from __future__ import annotations

from skep.cli.output import Failure, Refusal, Table, age, emit, plain, show

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from skep.cli.client import Client
    from skep.cli.tables import View

ASK_S = 3.0
"""The time for each of several servers to respond. A frozen one must not hold up the table."""

COLUMNS = ("SERVER", "ROLE", "LEADER", "TERM", "STORE", "CONTACT", "URL")


def leader(client: Client, action: str | None, form: str) -> None:
    """Show which server leads, or move the leadership.

    Prints one row for each server in --server, as that server sees it. CONTACT is the time since its store last
    responded. Exits 1 if no server responds.

    With `take`, the addressed server becomes the leader. Nothing restarts.

    \b
    Examples:
      skep leader
      skep leader --server https://a:2476,https://b:2476 -o json
      skep leader take --server https://b:2476
    """
    servers = client.each()
    if action and len(servers) > 1:
        raise Failure(f"name only the server that should lead, as in `skep leader take --server {servers[0].path}`")
    views = _ask_all(servers) if len(servers) > 1 else [_ask(client, takes=bool(action))]
    emit(views, form, lambda: [*show(table(views)), *_notes(views)])


def _ask(client: Client, *, takes: bool = False, **options: float) -> View:
    client.on_stale = lambda _: None  # the table says more
    try:
        view = client.post("/v1/leader/take") if takes else client.get("/v1/leader", **options)
    except Refusal as error:
        if error.status == 404:
            raise Failure(f"the server at {client.path} is too old for `skep leader`: upgrade it") from error
        raise
    return {"url": str(client.path), **view, "error": ""}


def _ask_all(servers: Sequence[Client]) -> list[View]:
    from concurrent.futures import ThreadPoolExecutor  # noqa: PLC0415 - slow to import

    def ask(server: Client) -> View:
        try:
            return _ask(server, timeout_s=ASK_S)
        except Failure as error:
            reason = str(error).removeprefix(f"cannot reach the server at {server.path}: ")
            return {"url": str(server.path), "role": "unreachable", "error": reason}

    with ThreadPoolExecutor(len(servers)) as threads:
        views = list(threads.map(ask, servers))
    if all(view["error"] for view in views):
        raise Failure("\n".join(["cannot reach any server:", *(f"  {one['url']}: {one['error']}" for one in views)]))
    return views


def table(views: Sequence[View]) -> Table:
    """One row for each server."""
    return Table(COLUMNS, tuple(tuple(plain(cell) or "-" for cell in _row(view)) for view in views))


def _row(view: View) -> tuple[str, ...]:
    if view["error"]:
        return "", view["role"], "", "", "", "", view["url"]
    contact = "never" if view["storeAgeSeconds"] is None else f"{age(view['storeAgeSeconds'])} ago"
    return view["server"], view["role"], view["leader"], str(view["term"]), view["store"], contact, view["url"]


def _notes(views: Sequence[View]) -> list[str]:
    notes = [f"{one['url']}: {one['error']}" for one in views if one["error"]]
    notes += [f"{one['server']} cannot use the store: {one['storeError']}" for one in views if one.get("storeError")]
    if not any(view.get("leader") for view in views):
        notes.append("No server leads. Containers keep running, but nothing is repaired or changed.")
    return ["", *map(plain, notes)] if notes else []

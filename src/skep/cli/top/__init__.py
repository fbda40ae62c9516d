"""The live screen of `skep top`. The command itself is `cli/commands/top.py`.

Read `session.py` first. Its loop takes the current `State`, has the `Screen` turn it into a frame, draws that, and
passes the user's keys back to the screen.

- `feed.py` follows the server on threads. `state.py` holds its *overview*: the problems, services, nodes and replicas.
- `screen.py` keeps the stack of open pages (`pages.py`). A page is divided into *panes*, scrolling lists (`pane.py`).
- `grid.py`, `summary.py` and `symbols.py` draw the rows of the panes.
- `text.py` lays out *lines*, which are lists of *spans*: a style and a text. `terminal.py` writes them, and reads keys.

A *subject* is the kind and ID of something that can be selected. A problem's *attention* says who acts next.

Only `session.py`, `feed.py` and `terminal.py` do I/O. The rest turns data and keys into lines.
"""

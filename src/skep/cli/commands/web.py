"""The command `open`, which prints a link to the web page and opens it in a browser."""

import html
import os
import pwd
import subprocess
import sys
import tempfile
import webbrowser
from contextlib import suppress
from pathlib import Path

from skep.cli.connection.client import TIMEOUT_S, Client
from skep.cli.inputs.user_flag import uid_of
from skep.cli.responses import Link
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import emit, flush
from skep.system.folders import home_or_root
from skep.system.local_users import login_uid

REDIRECT_FILE = "web-open.html"
REDIRECT_KEPT_S = 120
"""How long the file for a snap's browser stays. The first start of a snap can take a minute."""

_REMOVE_LATER = '(sleep "$1"; rm -rf "$2") &'


def open_page(client: Client, viewer: bool, user: str | None, rotate: bool, print_only: bool, form: str) -> None:
    """Open the web page in a browser, and print its link.

    The link contains a key, so treat it like a password. It stays valid across restarts, until you pass --rotate.
    A link with full access works only for your user on this host, also through `ssh -L`. For a server behind
    ssh, skep keeps such a tunnel open until Ctrl-C, if it has a terminal and a browser.

    \b
    Examples:
      skep open
      skep open --viewer --print
      skep open --rotate
    """
    client = _on_socket(client)
    remote_uid, login = client.remote_user() or (None, [])
    if login and user and not (user == "any" or user.isdecimal()):
        raise CommandError(f"the users of {client.path} are not known here: pass a user ID or `any` to --user")
    uid = _link_uid(user, remote_uid, viewer=viewer)
    body = {"role": "viewer" if viewer else "admin", "uid": uid, "rotate": rotate}
    link = client.post("/v1/web/link", body, returns=Link)
    emit(link, form, lambda: [link["url"]])
    flush()
    if rotate:
        sys.stderr.write("All earlier links are revoked.\n")
    if print_only or form != "table":
        return
    if login and sys.stdout.isatty() and _has_browser():
        _open_through_tunnel(link["url"], login)
    elif login:
        sys.stderr.write(
            f"Open this link in a browser, after you have started this tunnel:\n{_tunnel(link['url'], login)}"
        )
    elif not _open_browser(link["url"], Path(client.path).absolute().parent):
        tunnel = _tunnel(link["url"], [_login_here(login_uid() if uid is None else uid)])
        sys.stderr.write(f"Open this link in a browser. On another computer, first run:\n{tunnel}")


def _on_socket(client: Client) -> Client:
    """The first server that is reached on its socket, here or through ssh."""
    failures = []
    if not client.is_local and len(client.each()) > 1:
        client.connect(TIMEOUT_S).close()  # finds a server that responds, without waiting for a dead one
    for server in sorted(client.each(), key=lambda server: server.path != client.path):
        try:
            if server.is_local or server.remote_user():
                return server
        except CommandError as error:
            failures.append(str(error))
    if failures:
        raise CommandError("\n".join(failures))
    raise CommandError(
        "`skep open` needs the server's socket: use --server ssh://USER@HOST, or --socket on the server's host. "
        f"From here, import a certificate from `skep certs export` into your browser, and open {client.path}/"
    )


def _link_uid(user: str | None, remote_uid: int | None, *, viewer: bool) -> int | None:
    """The user on the server's host who may use the link. None allows any user."""
    if user:
        return uid_of(user)
    if viewer:
        return None
    return login_uid() if remote_uid is None else remote_uid


def _open_through_tunnel(url: str, login: list[str]) -> None:
    """Open the link in a browser through `ssh -L`, and keep the tunnel open until Ctrl-C.

    The browser gets the link only once ssh has the port. ssh ends with its input, also if skep is killed.
    """
    address = url.split("/")[2]
    options = ("RemoteCommand=none", "ControlPath=none", "ExitOnForwardFailure=yes", "ClearAllForwardings=no")
    command = ["ssh", "-T", *(f"-o{option}" for option in options), "-L", f"{address}:{address}", *login]
    with (
        tempfile.TemporaryDirectory(prefix="skep-") as folder,
        subprocess.Popen([*command, "echo skep-tunnel; cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as ssh,
    ):
        if not any(line.endswith(b"skep-tunnel\n") for line in ssh.stdout or ()):
            raise CommandError(f"ssh cannot open a tunnel at {address}. If one is open already, use the link above")
        sys.stderr.write(f"The link works through a tunnel to {login[-1]}. Press Ctrl-C to close it.\n")
        _open_browser(url, Path(folder))
        ssh.wait()
    raise CommandError(f"the tunnel to {login[-1]} has ended: run `skep open` again")


def _has_browser() -> bool:
    has_desktop = sys.platform == "darwin" or any(map(os.environ.get, ("DISPLAY", "WAYLAND_DISPLAY")))
    return (has_desktop and "SUDO_UID" not in os.environ) or bool(os.environ.get("BROWSER"))


def _open_browser(url: str, folder: Path) -> bool:
    """Open the link in a browser, and return whether that worked.

    The link is passed in a private file, because every user can read the arguments of a process.
    """
    if not _has_browser():
        return False
    page = f'<!doctype html><title>skep</title><meta http-equiv="refresh" content="0;url={html.escape(url)}">\n'
    os.environ.pop("TERM", None)  # excludes text browsers, which cannot run the page
    try:
        path = (_folder_for_snaps() or folder) / REDIRECT_FILE
        with tempfile.NamedTemporaryFile("w", dir=path.parent, prefix=".", delete=False) as file:  # mode 0600
            file.write(page)
        Path(file.name).replace(path)
        return webbrowser.open(path.as_uri())
    except (OSError, ValueError, webbrowser.Error):
        return False


def _folder_for_snaps() -> Path | None:
    """A new private folder that a snap's browser can read, or None if the user has no snaps.

    A snap sees neither the temporary folder nor hidden ones. A process of its own removes the folder, because the
    command may end before the browser has started.
    """
    home = home_or_root()
    if not (home / "snap").is_dir() or not os.access(home, os.W_OK):
        return None
    folder = tempfile.mkdtemp(prefix="skep-open-", dir=home)
    removal = ["sh", "-c", _REMOVE_LATER, "skep-open", str(REDIRECT_KEPT_S), folder]
    quiet = subprocess.DEVNULL
    subprocess.run(removal, stdin=quiet, stdout=quiet, stderr=quiet, start_new_session=True, check=False)
    return Path(folder)


def _login_here(uid: int) -> str:
    host = os.uname().nodename
    with suppress(KeyError):
        host = f"{pwd.getpwuid(uid).pw_name}@{host}"
    return host


def _tunnel(url: str, login: list[str]) -> str:
    """The line with the ssh command that forwards the link's port."""
    address = url.split("/")[2]
    return f"  ssh -N -L {address.removeprefix('127.0.0.1:')}:{address} {' '.join(login)}\n"

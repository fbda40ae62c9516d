"""Asks the leader to make room for a build."""

from contextlib import closing
from http import HTTPStatus

from skep.cli.connection.api_requests import quoted
from skep.cli.connection.find_server import installed_servers
from skep.cli.responses import NodeCleaningView
from skep.cli.terminal.errors import ServerRefusalError
from skep.cli.terminal.output import plain
from skep.installation.folder import Folder
from skep.installation.managers import manager_logins
from skep.model.errors import NoRoomError
from skep.model.formats.sizes import size_text

ROOM_S = 3600.0
"""The timeout of the request, which may wait for the upload of a build."""


def make_room(folder: Folder, node_id: str, needed_bytes: int) -> str:
    """Implements `guard.MakeRoom` for a folder. Only a nearly full disk needs it, so it has a login of its own."""
    path = f"/v1/clusters/{quoted(folder.marker.name)}/builds/clean"
    with closing(installed_servers(manager_logins(folder.path, folder.marker))) as client:
        try:
            view = client.post(path, {"node": node_id, "neededBytes": needed_bytes}, ROOM_S, returns=NodeCleaningView)
        except ServerRefusalError as refusal:
            if refusal.status == HTTPStatus.CONFLICT:
                raise NoRoomError(str(refusal)) from refusal
            raise
    removed = [plain(image["name"]) for image in view["removed"]]
    if view["buildCacheBytes"]:
        removed.append(f"{size_text(view['buildCacheBytes'])} of build cache")
    return ", ".join(removed)

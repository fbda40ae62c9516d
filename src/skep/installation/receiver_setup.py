"""Sets up the receiver `ops` in an installation's folder: its secret URL, and then its table in skep.toml."""

from collections.abc import Iterator
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path

from skep.installation.folder import display_path
from skep.installation.secrets import Secrets
from skep.installation.settings_edits import settings_with_table, write_settings
from skep.model.errors import Fault, InvalidError, RefusedError
from skep.model.folder import SUFFIX
from skep.notify import apprise_process
from skep.settings.load import read_document
from skep.settings.receivers import read_receivers

NAME = "ops"
SECRET = "alerts"

_FLAG = "--alerts"


def receiver_faults(url: str) -> Iterator[Fault]:
    """The reasons why skep cannot send alerts to this URL. None quotes it, since it may have a token."""
    faults: list[Fault] = []
    receivers = read_receivers({NAME: {"url": url}}, Path(), 1, faults)
    try:
        if find_spec("apprise"):
            apprise_process.check(receivers, "")
    except InvalidError as error:
        faults += error.faults
    return (replace(fault, path=_FLAG, file="") for fault in faults)


class ReceiverSetup:
    """The setup in one folder. Creating it writes nothing, and raises a SkepError for a conflict."""

    def __init__(self, secrets: Secrets) -> None:
        self._secrets = secrets
        self._path = secrets.folder.settings_path
        document, faults = read_document(self._path, named=True)
        if faults:
            raise InvalidError(faults)
        if isinstance(tables := document.get("notify"), dict) and NAME in tables:
            raise RefusedError(f"nothing was changed, because {display_path(self._path)} has the receiver {NAME}")
        self._settings = settings_with_table(self._path, "notify", NAME, [f'url_file = "secrets/{SECRET}{SUFFIX}"'])

    def write(self, url: str) -> None:
        """Store the URL and the table. An interrupted setup can be repeated."""
        secrets = self._secrets
        if SECRET not in secrets.names():
            secrets.put(SECRET, url.encode())
        elif secrets.get(SECRET) != url.encode():
            advice = f"If nothing needs it, run `skep secret rm {SECRET}`"
            raise RefusedError(f"nothing was changed, because the secret {SECRET} has another value. {advice}")
        write_settings(self._path, self._settings)

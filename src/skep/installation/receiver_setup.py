"""Sets up a receiver in an installation's folder: its secret URL, and then its table in skep.toml."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from importlib.util import find_spec
from pathlib import Path

from skep.installation.folder import Folder, display_path
from skep.installation.secrets import Secrets
from skep.installation.settings_edits import settings_with_table, write_settings
from skep.model.errors import Fault, InvalidError, RefusedError
from skep.model.folder import SUFFIX
from skep.notify import apprise_process
from skep.settings.load import read_document
from skep.settings.receivers import read_receivers


@dataclass(frozen=True, slots=True)
class NewReceiver:
    """A receiver that `skep init` offers. `secret` holds its URL, and `key` is the setting for that kind of URL."""

    name: str
    secret: str
    key: str


ALERTS = NewReceiver("ops", "alerts", "url")
HEARTBEAT = NewReceiver("alive", "heartbeat", "heartbeat")

_FLAG = "--alerts"


def receiver_faults(receiver: NewReceiver, url: str) -> Iterator[Fault]:
    """The reasons why the receiver cannot have this URL. None quotes it, since it may have a token."""
    faults: list[Fault] = []
    receivers = read_receivers({receiver.name: {receiver.key: url}}, Path(), 1, faults)
    try:
        if find_spec("apprise"):
            apprise_process.check(receivers, "")
    except InvalidError as error:
        faults += error.faults
    return (replace(fault, path=_FLAG, file="") for fault in faults)


def receivers_like(folder: Folder, receiver: NewReceiver) -> list[str]:
    """The names of the folder's receivers with the same kind of URL. Raises InvalidError."""
    keys = {receiver.key, f"{receiver.key}_file"}
    return [name for name, table in _tables(folder).items() if isinstance(table, dict) and keys & table.keys()]


def _tables(folder: Folder) -> dict[str, object]:
    document, faults = read_document(folder.settings_path, named=True)
    if faults:
        raise InvalidError(faults)
    tables = document.get("notify")
    return tables if isinstance(tables, dict) else {}


class ReceiverSetup:
    """The setup of one receiver in one folder. Creating it writes nothing, and raises a SkepError for a conflict."""

    def __init__(self, secrets: Secrets, receiver: NewReceiver) -> None:
        self._secrets = secrets
        self._secret = receiver.secret
        self._path = secrets.folder.settings_path
        if receiver.name in _tables(secrets.folder):
            conflict = f"{display_path(self._path)} has the receiver {receiver.name}"
            raise RefusedError(f"nothing was changed, because {conflict}")
        line = f'{receiver.key}_file = "secrets/{receiver.secret}{SUFFIX}"'
        self._settings = settings_with_table(self._path, "notify", receiver.name, [line])

    def check(self, url: str) -> None:
        """Raise RefusedError if the secret exists with another value."""
        name = self._secret
        if name in self._secrets.names() and self._secrets.get(name) != url.encode():
            advice = f"If nothing needs it, run `skep secret rm {name}`"
            raise RefusedError(f"nothing was changed, because the secret {name} has another value. {advice}")

    def write(self, url: str) -> None:
        """Store the URL and the table. An interrupted setup can be repeated."""
        self.check(url)
        if self._secret not in self._secrets.names():
            self._secrets.put(self._secret, url.encode())
        write_settings(self._path, self._settings)

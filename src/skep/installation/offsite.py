"""Sets up the backup repository `offsite` in an installation's folder: its table in skep.toml, and its two secrets.

The table is written last, so an interrupted setup can be repeated. No password is ever replaced, because existing
backups open with no other.
"""

import json
import os
from dataclasses import dataclass, field
from pathlib import Path

from skep.installation.folder import display_path
from skep.installation.secrets import Secrets
from skep.installation.settings_edits import settings_with_table, write_settings
from skep.model.errors import Fault, InvalidError, RefusedError
from skep.model.restic.s3_addresses import S3_FORM, lacks_bucket
from skep.settings.load import read_document
from skep.settings.repositories import repositories_in

NAME = "offsite"
PASSWORD = "backup-password"
KEYS = "backup-s3"

_PASSWORD_BYTES = 32
_SECRETS = {"RESTIC_PASSWORD_FILE": PASSWORD, "AWS_SHARED_CREDENTIALS_FILE": KEYS}


@dataclass(frozen=True, slots=True)
class BucketKeys:
    """The login to a bucket."""

    id: str = field(repr=False)
    secret: str = field(repr=False)

    def encode(self) -> bytes:
        """The content of AWS's file of credentials."""
        return f"[default]\naws_access_key_id={self.id}\naws_secret_access_key={self.secret}\n".encode()


def url_faults(url: str) -> list[Fault]:
    """The reasons why this is no bucket's address. None quotes it, since it may have a password."""
    if "@" in url:
        return [Fault("must not contain a login: skep asks for the keys", "--backup")]
    if not url.startswith("s3:") or lacks_bucket(url) or " " in url or not url.isprintable():
        return [Fault(f"must be {S3_FORM}, with the bucket after the server's name", "--backup")]
    return []


class Offsite:
    """The setup of the repository at `url`. Creating it writes nothing, and raises a SkepError for a conflict.

    is_new: skep.toml lacks the repository. Otherwise only its keys change.
    """

    def __init__(self, secrets: Secrets, url: str) -> None:
        self._secrets = secrets
        self._url = url
        self._path = secrets.folder.settings_path
        document, faults = read_document(self._path, named=True)
        repositories = repositories_in(document, self._path, faults)
        if faults := [*url_faults(url), *faults]:
            raise InvalidError(faults)
        own = repositories.pop(NAME, None)
        self.is_new = own is None
        self.has_password = PASSWORD in secrets.names()
        if own and (own.url != url or own.secrets != _SECRETS):
            raise _refused(f"{display_path(self._path)} has other settings for the repository {NAME}. Edit them there")
        if own and not self.has_password:
            file = display_path(secrets.path(PASSWORD))
            raise _refused(f"{file} is missing, and no new password opens the backups. Restore it from version control")
        if others := [name for name, other in repositories.items() if KEYS in other.secrets.values()]:
            raise _refused(f"the repository {others[0]} uses the secret {KEYS}. Give it a secret of another name")
        for name in (PASSWORD, KEYS):
            secrets.check_name(name, replace=True)

    def write(self, keys: BucketKeys) -> Path | None:
        """Store the secrets and the table. Returns the new place of the previous keys, if they were replaced."""
        secrets = self._secrets
        settings = self._settings_with_table() if self.is_new else None
        stored = secrets.get(KEYS) if KEYS in secrets.names() else None
        if self.is_new and stored not in (None, keys.encode()):
            raise _refused(f"the secret {KEYS} has other keys. If no stack needs them, run `skep secret rm {KEYS}`")
        if not self.has_password:
            secrets.put(PASSWORD, os.urandom(_PASSWORD_BYTES).hex().encode())
        kept = None if stored == keys.encode() else secrets.put(KEYS, keys.encode(), replace=True)
        if settings:
            write_settings(self._path, settings)
        return kept

    def _settings_with_table(self) -> str:
        url = json.dumps(self._url, ensure_ascii=False)
        names = ", ".join(f'{variable} = "{name}"' for variable, name in _SECRETS.items())
        return settings_with_table(self._path, "repositories", NAME, [f"url = {url}", f"secrets = {{{names}}}"])


def _refused(reason: str) -> RefusedError:
    return RefusedError(f"nothing was changed, because {reason}")

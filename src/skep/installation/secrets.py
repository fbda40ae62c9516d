"""An installation's secrets, which are age files in its folder, and their key, which is outside it."""

import dataclasses
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from skep.installation.folder import PUBLIC_MODE, Folder, display_path, writing
from skep.installation.git_conflicts import add_merge_rule, is_unmerged
from skep.installation.marker import Marker
from skep.model.errors import Fault, InvalidError, NotFoundError, RefusedError, did_you_mean
from skep.model.folder import ENV_SECRET, ENV_SECRET_FORMAT, STORE_KEY, SUFFIX
from skep.model.user_text import decode
from skep.source.age_key import KEY_PATTERN, AgeKey, armored
from skep.source.conflict_markers import unmerged_message
from skep.system.files import lock_folder, read_limited, unreadable, write_atomically

STORE_KEY_BYTES = 32

VALUE_BYTES_MAX = 500 * 1024 - 1
"""The largest secret that a Swarm accepts."""

KEY_VARIABLE = "SKEP_AGE_KEY"
KEY_FILE_VARIABLE = "SKEP_AGE_KEY_FILE"

_NAME = re.compile(rf"[A-Za-z0-9][A-Za-z0-9._-]{{0,63}}(?:{ENV_SECRET})?")


def key_path(marker: Marker, environ: Mapping[str, str]) -> Path:
    """The file of the installation's key: SKEP_AGE_KEY_FILE, or else one in ~/.config/skep/keys."""
    named = environ.get(KEY_FILE_VARIABLE, "")
    if KEY_PATTERN.search(named):
        raise RefusedError(f"{KEY_FILE_VARIABLE} must name a file: the key itself goes into {KEY_VARIABLE}")
    config = environ.get("XDG_CONFIG_HOME") or f"{environ.get('HOME') or '~'}/.config"
    usual = f"{config}/skep/keys/{marker.name}-{marker.id}.key"
    return Path(os.path.expanduser(named or usual))  # noqa: PTH111 - pathlib raises for an unknown user


def secret_names(folder: Folder) -> list[str]:
    """The sorted names of the folder's secrets. Listing them needs no key."""
    return sorted(filter(_NAME.fullmatch, _stems(folder.secrets_path)))


def previous_files(folder: Folder, name: str) -> list[Path]:
    """The files that a secret had before, oldest first."""
    place = _previous_path(folder, name)
    numbers = [stem for stem in _stems(place) if stem.isdecimal()]
    return [place / f"{number}{SUFFIX}" for number in sorted(numbers, key=int)]


def _previous_path(folder: Folder, name: str) -> Path:
    return folder.secrets_path / "previous" / _checked(name)


def _stems(place: Path) -> list[str]:
    """The names of the age files in a folder, without their suffix."""
    try:
        return [path.stem for path in place.iterdir() if path.suffix == SUFFIX]
    except FileNotFoundError:
        return []
    except OSError as error:
        raise RefusedError(unreadable("folder", display_path(place), error)) from error


def _checked(name: str) -> str:
    if not _NAME.fullmatch(name):  # The message omits the name, which may be `NAME=VALUE`.
        rule = "a secret's name has up to 64 letters, digits and - _ . and starts with a letter or digit"
        raise InvalidError([Fault(rule)])
    return name


def require_merged(path: Path) -> None:
    """Raise RefusedError for an encrypted file with a conflict. It may open, and lack the other side's changes."""
    if is_unmerged(path):
        raise RefusedError(unmerged_message(display_path(path)))


class Secrets:
    """The secrets of a folder, with their key. All errors are SkepErrors, and none contains a value."""

    def __init__(self, folder: Folder, key: AgeKey) -> None:
        self.folder = folder
        self.key = key

    @classmethod
    def unlock(cls, folder: Folder, environ: Mapping[str, str] = os.environ) -> "Secrets":
        """Load the installation's key. Raises RefusedError if it is missing or wrong."""
        marker = folder.marker
        source, text = key_text(marker, environ)
        if key := AgeKey.find(text, marker.recipient, marker.name, marker.old_keys):
            return cls(folder, key)
        advice = "use your copy of the file that `skep init` made"
        if marker.old_keys:
            advice = "the key was replaced, so get the key file from the person who ran `skep secret rotate-key`"
        raise RefusedError(
            f"{source} does not hold the key of {marker.name}, whose public key is {marker.recipient}: {advice}"
        )

    def names(self) -> list[str]:
        return secret_names(self.folder)

    def path(self, name: str) -> Path:
        """The secret's file, which may be missing. Raises InvalidError for an invalid name."""
        return self.folder.secrets_path / f"{_checked(name)}{SUFFIX}"

    def get(self, name: str) -> bytes:
        """The exact value. Raises NotFoundError, or RefusedError for a file that the key does not open."""
        return self.decrypt(self._existing(name))

    def decrypt(self, path: Path) -> bytes:
        """The content of any age file, also an armored one. Raises RefusedError."""
        require_merged(path)
        try:
            return self.key.decrypt(read_limited(path), display_path(path))
        except OSError as error:
            raise RefusedError(unreadable("secret", display_path(path), error)) from error

    def check_name(self, name: str, *, replace: bool) -> None:
        """Raise the error that `put` would raise for this name."""
        require_merged(self.path(name))
        for other in self.names():
            if other == name and not replace:
                raise RefusedError(f"the secret {name} exists: pass --replace, which keeps the previous file")
            if other != name and other.lower() == name.lower():
                raise RefusedError(f"the secret {other} exists, and on macOS {name} would be the same file")

    def put(self, name: str, value: bytes, *, replace: bool = False) -> Path | None:
        """Store the exact value. Returns the new place of the previous file, if there was one."""
        with self.changing(name) as path:
            self.check_name(name, replace=replace)
            kept = self.keep(name, read_limited(path)) if path.exists() else None
            self.write(name, value)
        return kept

    def remove(self, name: str) -> Path:
        """Move the secret's file among its previous ones, and return its new place."""
        with self.changing(name) as path:
            require_merged(path)
            kept = self.keep(name, read_limited(self._existing(name)))
            path.unlink()
        return kept

    def armor_all(self) -> bool:
        """Turn the binary files of older releases into text, and return whether there were any.

        git marks no conflict whose common ancestor is binary, so this must precede a file's next change.
        """
        has_changed = False
        for name in self.names():
            with self.changing(name) as path:
                if path.is_symlink():
                    continue
                content = read_limited(path)
                if (text := armored(content)) != content and not is_unmerged(path):
                    add_merge_rule(path.parent)
                    write_atomically(path, text, sync=True, mode=PUBLIC_MODE)
                    has_changed = True
        return has_changed

    @contextmanager
    def changing(self, name: str) -> Iterator[Path]:
        """Lock the folder of secrets for a change, and yield the secret's path."""
        path = self.path(name)
        with writing(path):
            path.parent.mkdir(exist_ok=True)
            with lock_folder(path.parent):
                self.folder.require_same_key()
                yield path

    def write(self, name: str, value: bytes) -> None:
        """Overwrite the secret's file, within `changing`."""
        if name.endswith(ENV_SECRET) and self.folder.marker.format < ENV_SECRET_FORMAT:
            self.folder.save_marker(dataclasses.replace(self.folder.marker, format=ENV_SECRET_FORMAT))
        add_merge_rule(self.folder.secrets_path)
        write_atomically(self.path(name), self.key.encrypt(value), sync=True, mode=PUBLIC_MODE)

    def keep(self, name: str, content: bytes) -> Path:
        """Add an encrypted file to `previous/NAME/`, within `changing`, and return its path.

        Its number is the time, so that two clones choose different ones. It is the highest even if the clock is behind.
        """
        now = int(datetime.now(UTC).strftime("%Y%m%d%H%M%S%f"))
        number = max([now, *(int(path.stem) + 1 for path in previous_files(self.folder, name))])
        kept = _previous_path(self.folder, name) / f"{number}{SUFFIX}"
        kept.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(kept, content, sync=True, mode=PUBLIC_MODE)
        return kept

    def _existing(self, name: str) -> Path:
        """The secret's file. Raises NotFoundError, with advice, if it is missing."""
        path = self.path(name)
        names = self.names()
        if name in names:
            return path
        if name == STORE_KEY:
            raise NotFoundError(
                f"{display_path(path)} is missing, and no new key opens the store: restore it from version control"
            )
        advice = did_you_mean(name, names) or f": create it with `skep secret set {name}`"
        raise NotFoundError(f"{self.folder.marker.name} has no secret {name}{advice}")


def key_text(marker: Marker, environ: Mapping[str, str]) -> tuple[str, str]:
    """The source of the key, for messages, and its text."""
    if text := environ.get(KEY_VARIABLE):
        return KEY_VARIABLE, text
    path = key_path(marker, environ)
    try:
        return str(path), decode(read_limited(path, may_be_pipe=True), "replace")
    except OSError as error:
        raise RefusedError(
            f"{unreadable('key', str(path), error)}. Put your copy of the key of {marker.name} there, "
            f"or set {KEY_FILE_VARIABLE} to its file, or {KEY_VARIABLE} to its text"
        ) from error

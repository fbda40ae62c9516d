"""Reads the tables `[notify.NAME]`. No error quotes a value, because any of them may be a misplaced token."""

import base64
import os
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from skep.model.alerts import Receiver, ReceiverKind, Topic
from skep.model.errors import Fault, did_you_mean
from skep.model.user_text import decode
from skep.specs.short_forms import name_fault

_TIMINGS: Final = ("wait_s", "update_s", "repeat_s")
_ADDRESSES: Final = ("url", "url_file", "heartbeat", "heartbeat_file")
_KEYS: Final = (*_ADDRESSES, "secret", "secret_file", "on", *_TIMINGS)

_WITH_PASSWORD: Final = re.compile(r"(?:mailto|ntfy|json|xml|form|http)s?://", re.IGNORECASE)
"""Matches the schemes whose URLs have the usual form, with USER:PASSWORD@HOST.

Other services put tokens with colons in the place of the login or the host.
"""

TIMING_MAX_S: Final = 7 * 86_400
KEY_BYTES_MIN: Final = 16


ReadFile = Callable[[Path], bytes]


def read_receivers(
    tables: object, file: Path, events_kept: object, faults: list[Fault], read: ReadFile = Path.read_bytes
) -> tuple[Receiver, ...]:
    """The valid receivers. Errors go to `faults`."""
    if not isinstance(tables, dict) or not all(isinstance(table, dict) for table in tables.values()):
        faults.append(Fault("must be tables: [notify.NAME]", "notify", str(file)))
        return ()
    receivers = []
    for name, values in tables.items():
        table = _Table(name, values, file, read)
        receiver = table.receiver()
        if not events_kept and {Topic.DEPLOYS, Topic.JOBS}.intersection(receiver.on):
            table.fault("on", "deploys and jobs are read from the events, so events_kept must not be 0")
        faults += table.faults
        if not table.faults:
            receivers.append(receiver)
    return tuple(receivers)


class _Table:
    """Parses one table `[notify.NAME]`, and collects its `faults`."""

    def __init__(self, name: str, values: Mapping[str, object], file: Path, read: ReadFile) -> None:
        self._name = name
        self._values = values
        self._file = file
        self._read = read
        self.faults: list[Fault] = []

    def fault(self, key: str, message: str) -> None:
        self.faults.append(Fault(message, ".".join(filter(None, ("notify", self._name, key))), str(self._file)))

    def receiver(self) -> Receiver:
        """Parse the table. The result is usable only if `faults` stays empty."""
        if message := name_fault(self._name):
            self.fault("", f"the name {message}")
        for key in self._values:
            if key not in _KEYS:
                self.fault(key, f"unknown setting{did_you_mean(key, _KEYS) or '; valid settings: ' + ', '.join(_KEYS)}")
        addresses = [key for key in _ADDRESSES if key in self._values]
        if len(addresses) != 1:
            self.fault("", "needs exactly one of url, url_file, heartbeat and heartbeat_file")
        url, kind = self._address(addresses[0]) if addresses else ("", ReceiverKind.WEBHOOK)
        if kind is ReceiverKind.HEARTBEAT:
            for key in self._values:
                if key in _KEYS and key not in _ADDRESSES:
                    self.fault(key, "does not apply to a heartbeat")
            return Receiver(self._name, kind, url, on=())
        return Receiver(self._name, kind, url, self._key(kind), **self._topics(), **self._timings())

    def _text(self, key: str) -> str:
        """The value, or the content of the file that it names. Empty after an error."""
        value = self._values[key]
        if not isinstance(value, str) or not value.strip():
            self.fault(key, "must be text in quotes")
            return ""
        if not key.endswith("_file"):
            return value.strip()
        try:
            text = decode(self._read(self._file.parent / os.path.expanduser(value))).strip()  # noqa: PTH111
        except (OSError, ValueError) as error:
            why = error.strerror if isinstance(error, OSError) else "it is not text"
            self.fault(key, f"the file cannot be read: {why}. A relative path starts at {self._file.parent}")
            return ""
        if not text:
            self.fault(key, "the file is empty")
        return text

    def _address(self, key: str) -> tuple[str, ReceiverKind]:
        """The URL under this key, and the kind of receiver that it stands for."""
        url = self._text(key)
        is_http = url.lower().startswith(("http://", "https://"))
        is_heartbeat = key.startswith("heartbeat")
        # Matches USER: and then no port, but a /, ? or # before an @.
        has_unescaped_password = _WITH_PASSWORD.match(url) and re.match(
            r"\w+://[^/?#:\[]*:(?!\d*[/?#])[^/?#@]*[/?#].*@", url
        )
        if url and not (url.isprintable() and re.fullmatch(r"[a-zA-Z0-9]{2,32}://\S*", url)):
            self.fault(key, "must be one URL without spaces, such as https://example.org/hook")
        elif has_unescaped_password:
            self.fault(key, "its password must have %2F in the place of /, %3F for ? and %23 for #")
        elif url and (is_http or is_heartbeat) and not (is_http and _has_host(url)):
            self.fault(key, "must be an http:// or https:// URL with a valid host and port")
        url = _with_escaped_login(url)
        if is_heartbeat:
            return url, ReceiverKind.HEARTBEAT
        return url, ReceiverKind.WEBHOOK if is_http or self.faults else ReceiverKind.APPRISE

    def _key(self, kind: ReceiverKind) -> bytes:
        """The key that signs a webhook's messages, or b"" without one.

        Standard Webhooks writes a key as `whsec_` and Base64. Any other text is the key itself.
        """
        given = [key for key in ("secret", "secret_file") if key in self._values]
        if len(given) > 1:
            self.fault("secret", "cannot be combined with secret_file")
        if given and kind is not ReceiverKind.WEBHOOK:
            self.fault(given[0], "only http:// and https:// webhooks are signed")
        text = self._text(given[0]) if given else ""
        try:
            key = (
                base64.b64decode(text.removeprefix("whsec_"), validate=True)
                if text.startswith("whsec_")
                else text.encode()
            )
        except ValueError:
            self.fault(given[0], "must be Base64 after whsec_")
            return b""
        if text and len(key) < KEY_BYTES_MIN:
            self.fault(given[0], f"must have at least {KEY_BYTES_MIN} bytes; make one with `openssl rand -hex 32`")
        return key

    def _topics(self) -> dict[str, Any]:
        """The argument `on` for `Receiver`. Empty if the default applies."""
        on = self._values.get("on")
        if on is None:
            return {}
        if not isinstance(on, list) or not on or not all(word in tuple(Topic) for word in on):
            self.fault("on", "must be a list of some of " + ", ".join(f'"{topic}"' for topic in Topic))
            return {}
        if Topic.RESOLVED in on and Topic.NEEDS_YOU not in on:
            self.fault("on", '"resolved" needs "needs-you"')
        return {"on": tuple(topic for topic in Topic if topic in on)}

    def _timings(self) -> dict[str, Any]:
        """The timings that the table sets, as arguments for `Receiver`."""
        found = {}
        for key in (key for key in _TIMINGS if key in self._values):
            value = self._values[key]
            if isinstance(value, int | float) and not isinstance(value, bool) and 1 <= value <= TIMING_MAX_S:
                found[key] = float(value)
            else:
                self.fault(key, f"must be a number from 1 to {TIMING_MAX_S} s")
        return found


def _with_escaped_login(url: str) -> str:
    """Escape each @ inside the URL's login, and each colon inside a usual password.

    A login ends at the last @ before the path. Apprise would end it at the first, and take the rest for the host.
    """
    if not (parts := re.fullmatch(r"(\w+://[^/?#:]*:)([^/?#]*)(@.*)", url)):
        return url
    scheme_and_user, password, rest = parts.groups()
    if _WITH_PASSWORD.match(url):
        password = password.replace(":", "%3A")
    return f"{scheme_and_user}{password}".replace("@", "%40") + rest


def _has_host(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False

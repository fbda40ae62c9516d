"""An installation in a user's repository, and the ways in which plain git serves it."""

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import trustme

from skep.model.source.commit import Remote
from skep.source.git_source import GitSource
from tests.engines.git_http import PASSWORD, USERNAME, git_http
from tests.engines.sshd import sshd
from tests.installation.folders import make_folder

FILE = "stacks/shop/compose.yaml"


class Checkout:
    """The installation is at the top of the repository `path`. The cache's name has characters that ssh expands."""

    def __init__(self, home: Path) -> None:
        self.secrets = make_folder(home)
        self.home, self.path, self.cache = home, self.secrets.folder.path, home / "the %h 'cache"

    def write(self, name: str, content: str | bytes) -> None:
        (self.path / name).parent.mkdir(parents=True, exist_ok=True)
        (self.path / name).write_bytes(content.encode() if isinstance(content, str) else content)

    def source(self, remote: Remote, path: str = "", **limits: Any) -> GitSource:
        marker, key = self.secrets.folder.marker, self.secrets.key.text_with_old_keys
        return GitSource(remote, self.cache, path=path, installation=marker.id, age_key=key, **limits)

    @contextmanager
    def over_ssh(self, settings: str = "") -> Iterator[Remote]:
        with sshd(self.home, settings=settings) as server:
            url = f"ssh://127.0.0.1:{server.port}{self.path}"
            yield Remote(url, (self.home / "user").read_bytes(), ((self.home / "host.pub").read_text(),))

    @contextmanager
    def over_https(self) -> Iterator[Remote]:
        authority, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        authority.issue_cert("127.0.0.1").configure_cert(context)
        with git_http(self.path, context) as server:
            yield with_password(server.url, authority.cert_pem.bytes())


def with_password(url: str, ca: bytes = b"") -> Remote:
    return Remote(url, username=USERNAME, password=PASSWORD.encode(), ca=ca)

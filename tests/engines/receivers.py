"""Real receivers of alerts: ntfy, an SMTP server and a webhook."""

import json
import subprocess
import tempfile
import threading
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from email import message_from_bytes, policy
from email.message import EmailMessage
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from aiosmtpd.controller import Controller

from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines.cache import cached
from tests.engines.newer import BUILD_WITHIN_S, RELEASE
from tests.engines.ports import reserved_port

TOKEN = "Zq7Xtoken"
"""Part of every receiver's URL."""


# --- A webhook


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    headers: dict[str, str]
    body: bytes
    status: int

    @property
    def json(self) -> Any:
        return json.loads(self.body)


@dataclass
class Webhook:
    """Answers with `status` and `reply`. It keeps a request waiting while `is_open` is not set."""

    host: str
    port: int = 0
    status: int = 200
    reply: bytes = b"{}"
    requests: list[Request] = field(default_factory=list)
    is_open: threading.Event = field(default_factory=threading.Event)

    @property
    def url(self) -> str:
        return f"http://{self.host}:{self.port}/hook/{TOKEN}"

    def accepted(self) -> list[Any]:
        """The accepted messages, without repeats."""
        return list({one.json["id"]: one.json for one in self.requests if one.status == 200}.values())


@contextmanager
def webhook(host: str = "127.0.0.1") -> Iterator[Webhook]:
    hook = Webhook(host)
    hook.is_open.set()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body, status = self.rfile.read(int(self.headers.get("Content-Length", 0))), hook.status
            hook.requests.append(Request(self.command, self.path, dict(self.headers), body, status))
            if not hook.is_open.is_set():
                hook.is_open.wait(WITHIN_S)
                return
            self.send_response(status)
            self.send_header("Location", "/moved")
            self.send_header("Content-Length", str(len(hook.reply)))
            self.end_headers()
            self.wfile.write(hook.reply)

        def do_GET(self) -> None:
            self.do_POST()

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer((host, 0), Handler) as server:
        hook.port = server.server_port
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield hook
        finally:
            hook.is_open.set()
            server.shutdown()


# --- Mail


@dataclass
class Mailbox:
    port: int
    mails: list[EmailMessage] = field(default_factory=list)
    recipients: list[str] = field(default_factory=list)

    @property
    def url(self) -> str:
        return f"mailto://127.0.0.1:{self.port}?from=skep@example.org&to=ops@example.org&mode=insecure"

    async def handle_DATA(self, server: object, session: object, envelope: Any) -> str:  # noqa: N802
        self.recipients += envelope.rcpt_tos
        self.mails.append(message_from_bytes(envelope.content, EmailMessage, policy=policy.default))
        return "250 OK"


@contextmanager
def smtp_server() -> Iterator[Mailbox]:
    with reserved_port() as port:
        mailbox = Mailbox(port)
        server = Controller(mailbox, "127.0.0.1", port, ready_timeout=WITHIN_S, server_hostname="localhost")
        server.start()
        try:
            yield mailbox
        finally:
            server.stop()


# --- ntfy


@dataclass(frozen=True)
class Ntfy:
    port: int

    @property
    def url(self) -> str:
        return f"ntfy://127.0.0.1:{self.port}/{TOKEN}?mode=private"

    def messages(self) -> list[dict[str, Any]] | None:
        """All messages of the topic. None while the server does not respond."""
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with direct.open(f"http://127.0.0.1:{self.port}/{TOKEN}/json?poll=1", timeout=WITHIN_S) as response:
                return [json.loads(line) for line in response]
        except OSError:
            return None


def _extract_ntfy(folder: Path) -> None:
    """Debian 12 has no ntfy, so unpack that of Debian 13 with its libraries."""
    command = ["mmdebstrap", "--variant=extract", "--include=ntfy", RELEASE, str(folder / "root")]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=BUILD_WITHIN_S)
    assert not done.returncode, f"mmdebstrap failed:\n{done.stderr[-3000:]}"


@contextmanager
def ntfy_server() -> Iterator[Ntfy]:
    root = cached("ntfy", RELEASE, _extract_ntfy) / "root"
    [loader] = root.glob("usr/lib/*-linux-gnu/ld-linux*")
    program = [loader, "--library-path", loader.parent, root / "usr/bin/ntfy"]
    with reserved_port() as port, tempfile.NamedTemporaryFile("w", suffix=".yml") as config:
        config.write(f"listen-http: 127.0.0.1:{port}\nlog-level: error\nvisitor-request-limit-burst: 100000\n")
        config.flush()
        with subprocess.Popen([*program, "serve", "--config", config.name]) as process:
            try:
                eventually(Ntfy(port).messages, [])
                yield Ntfy(port)
            finally:
                process.kill()

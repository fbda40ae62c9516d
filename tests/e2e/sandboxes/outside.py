"""Judges sandboxes from outside: by their rows, their connections, their mails, and the objects on the hosts."""

import socketserver
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from threading import Thread

from tests.e2e.laptop import Laptop
from tests.e2e.site.internet import S3_URL

CONNECTS = "import socket, sys; socket.create_connection((sys.argv[1], int(sys.argv[2])), 3)"
S3_HOST, S3_PORT = S3_URL.removeprefix("http://").split(":")


def sql(laptop: Laptop, stack: str, statement: str) -> str:
    return laptop.call("skep", "exec", stack, "db", "--", "psql", "-U", "album", "-qAtc", statement).stdout.strip()


def reaches(laptop: Laptop, stack: str, address: str, port: int, service: str = "web") -> bool:
    done = laptop.call("skep", "exec", stack, service, "--", "python3", "-c", CONNECTS, address, str(port))
    assert done.returncode == 0 or "create_connection" in done.stderr, done
    return done.returncode == 0


def surroundings(laptop: Laptop, stack: str) -> list[tuple[str, int]]:
    """The addresses of the stack's database, of a server outside, and of a host's port."""
    lookup = "import socket; print(socket.gethostbyname('db'))"
    database = laptop.call("skep", "exec", stack, "web", "--", "python3", "-c", lookup).stdout.strip()
    return [(database, 5432), (S3_HOST, int(S3_PORT)), (laptop.hosts[0].address, 443)]


def inventory(laptop: Laptop) -> set[str]:
    """The Swarm's objects and each host's volumes, without those of skep's passing jobs."""
    manager = laptop.hosts[0]
    kinds = ("service", "network", "config", "secret")
    names = {f"{kind} {name}" for kind in kinds for name in manager.docker(kind, "ls", "--format={{.Name}}").split()}
    names |= {f"{host.name} {name}" for host in laptop.hosts for name in host.docker("volume", "ls", "-q").split()}
    return {name for name in names if " skep-" not in name}


@dataclass
class MailServer:
    """Refuses each client until it `is_open`. `mails` has the text of each accepted mail."""

    address: str = ""
    is_open: bool = False
    mails: list[str] = field(default_factory=list)


@contextmanager
def mail_server(laptop: Laptop) -> Iterator[MailServer]:
    """An SMTP server beside the hosts."""
    state = MailServer()

    class Session(socketserver.StreamRequestHandler):
        timeout = 10

        def handle(self) -> None:
            self.wfile.write(b"220 ready\r\n" if state.is_open else b"421 later\r\n")
            for line in self.rfile if state.is_open else ():
                if line.lower().startswith(b"quit"):
                    self.wfile.write(b"221 bye\r\n")
                    return
                if line.lower().startswith(b"data"):
                    self.wfile.write(b"354 go on\r\n")
                    state.mails.append(self.rfile.readline().decode().strip())
                    self.rfile.readline()
                self.wfile.write(b"250 ok\r\n")

    with laptop.network.engine.network():
        server = socketserver.ThreadingTCPServer((S3_HOST, 0), Session)
    state.address = f"{S3_HOST}:{server.server_address[1]}"
    with server:
        Thread(target=server.serve_forever).start()
        try:
            yield state
        finally:
            server.shutdown()

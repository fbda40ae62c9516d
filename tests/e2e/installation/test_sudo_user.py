"""A user with sudo reaches root's server on a real host: with commands, and with a browser."""

import sys

import pytest

from tests.cli.terminal import Terminal
from tests.e2e.laptop import Laptop
from tests.e2e.waiting import eventually

pytestmark = pytest.mark.docker

FETCH = """
import http.client, sys
connection = http.client.HTTPConnection(sys.argv[1])
connection.request("GET", "/v1/status", headers={"Authorization": "Bearer " + sys.argv[2]})
print(connection.getresponse().status)
"""


def test_the_sudo_user_reaches_the_server_under_its_own_name(laptop: Laptop) -> None:
    [host] = laptop.boot(1)
    laptop.init()
    laptop.install()
    server = f"ssh://admin@{host.address}"
    for url in (server, f"{server}?sudo", f"{server}/var/lib/skep/skep.sock"):
        assert "(admin)" in laptop.skep("group", "history", "prod", "--server", url)

    _check_the_tunnel(laptop, server)

    host.run("echo 'admin ALL=(ALL) PASSWD: ALL' >> /etc/sudoers")
    for flags in ((), ("--server", server)):
        assert "cannot use sudo without a password" in laptop.skep("status", *flags, exits=1)


def _check_the_tunnel(laptop: Laptop, server: str) -> None:
    page = laptop.network.home / "opened.html"
    command = [*laptop.network.enter, "skep", "open", "--server", server]
    environ = laptop.environment() | {"BROWSER": f"sh -c 'cp ${{0#*//}} {page}' %s"}  # a colon would end it
    link = laptop.skep("open", "--print").strip()

    def fetch() -> str:
        return laptop.call(sys.executable, "-c", FETCH, link.split("/")[2], link.partition("#key=")[2]).stdout.strip()

    with Terminal(command, environ, 200) as terminal:
        terminal.expect("Press Ctrl-C")
        eventually(lambda: page.exists() and link in page.read_text(), True)
        assert fetch() == "200"
        with Terminal(command, environ, 200) as second:
            assert (second.exit_code(), "cannot open a tunnel" in second.text) == (1, True)
        terminal.type("\x03")
        assert terminal.exit_code() == 130
    eventually(fetch, "")

"""With `encrypt = true`, the link between two hosts carries nothing readable, or the install stops."""

import json
import select
import shutil
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from skep.model.docker.images import EXAMPLE_IMAGE
from tests.e2e.laptop import Laptop
from tests.e2e.waiting import eventually, phase
from tests.engines.ssh_hosts import SshHost
from tests.engines.user_mode_linux import user_mode_host

REQUEST = "card-4111"
ANSWER = "balance-2718"
MESH_PORT = 8080
ESP = 50
ALL_PROTOCOLS = 3

DROP_ESP = "PREROUTING -t raw -p esp -j DROP"
"""Like a provider's firewall, this table is hidden from the install's plan."""


def service(host: str, **more: object) -> dict[str, object]:
    """A web server on this host, whose only page is ANSWER."""
    serve = f"mkdir -p /tmp/w; echo {ANSWER} >/tmp/w/index.html; exec httpd -f -p 80 -h /tmp/w"
    deploy = {"placement": {"constraints": [f"node.hostname == {host}"]}}
    return {"image": EXAMPLE_IMAGE, "entrypoint": ["sh", "-c", serve], "init": True, "deploy": deploy, **more}


@pytest.mark.docker
@pytest.mark.slow
@pytest.mark.alone
@pytest.mark.timeout(3300)
def test_hosts_talk_in_the_clear_only_with_the_folders_word(laptop: Laptop) -> None:
    laptop.command_limit_s = 1200  # each container takes many seconds to start on this kernel
    with user_mode_host(laptop.network), user_mode_host(laptop.network), laptop.explaining_failures():
        steps = (install_without_esp, install_with_esp, remove_networks, add_plain_networks, encrypt_the_running_site)
        for step in steps:
            with phase(f"encryption: {step.__name__}"):
                step(laptop, *laptop.hosts)


def install_without_esp(laptop: Laptop, one: SshHost, other: SshHost) -> None:
    for host in (one, other):
        host.run(f"iptables -I {DROP_ESP}")
    laptop.init()
    set_encrypt(laptop, "true")
    write_stack(laptop, "shop", {"web": service(one.name), "db": service(other.name, ports=[f"{MESH_PORT}:80"])})
    output = laptop.install(exits=1)
    for words in ("encrypted traffic does not pass", "protocol 50 (ESP)", "`encrypt = false`", "private network"):
        assert words in output
    assert "shop" not in one.docker("service", "ls")


def install_with_esp(laptop: Laptop, one: SshHost, other: SshHost) -> None:
    for host in (one, other):
        host.run(f"iptables -D {DROP_ESP}")
    laptop.install()
    through_mesh = "python3 -c 'import sys, urllib.request as r; print(r.urlopen(sys.argv[1], timeout=9).read())' "
    assert not is_readable(other, lambda: ask(one, "shop_web", "db"))
    assert not is_readable(
        other, lambda: one.call(f"{through_mesh} http://{one.address}:{MESH_PORT}/?{REQUEST}").stdout
    )
    assert plain_problems(laptop) == []


def remove_networks(laptop: Laptop, one: SshHost, other: SshHost) -> None:
    """All encrypted networks share one tunnel between two hosts, which the end of one must leave alone."""
    write_stack(laptop, "preview", {"web": service(one.name), "db": service(other.name)})
    laptop.install()
    eventually(lambda: ANSWER in ask(one, "preview_web", "db"), True, poll_s=3)
    shutil.rmtree(laptop.folder / "stacks/preview")
    with asking(one, "shop_web", "db") as there, asking(other, "shop_db", "web") as back:
        assert "29.9 or newer" in " ".join(laptop.skep("doctor", exits=None).split())
        laptop.skep("stack", "rm", "preview", "--yes")
        for host in (one, other):
            eventually(lambda host=host: "preview" in host.docker("network", "ls"), False, poll_s=3)
        asked = len(there), len(back)
        eventually(lambda: len(there) > asked[0] + 3 and len(back) > asked[1] + 3, True, poll_s=3)
    assert (all(there), all(back)) == (True, True), (there, back)


@contextmanager
def asking(host: SshHost, client: str, server: str) -> Iterator[list[bool]]:
    """Keep asking until the block ends. Yields whether each request so far was answered."""
    answered: list[bool] = []
    ended = threading.Event()

    def repeat() -> None:
        while not ended.wait(3):
            answered.append(ANSWER in ask(host, client, server))

    with ThreadPoolExecutor(1) as thread:
        repeating = thread.submit(repeat)
        try:
            yield answered
        finally:
            ended.set()
        repeating.result()


def add_plain_networks(laptop: Laptop, one: SshHost, other: SshHost) -> None:
    set_encrypt(laptop, "false")
    write_stack(laptop, "proxy", {"front": service(one.name)}, default={"name": "proxy"})
    write_wiki(laptop, one, other)
    laptop.install()
    assert is_readable(other, lambda: ask(one, "wiki_web", "db"))
    assert is_readable(other, lambda: ask(one, "proxy_front", "wiki_db"))
    assert plain_problems(laptop) == []


def encrypt_the_running_site(laptop: Laptop, one: SshHost, other: SshHost) -> None:
    """The steps of "Encrypt a running site" in docs/hosts.md."""
    set_encrypt(laptop, "true")
    laptop.install()
    eventually(lambda: ["proxy, wiki_default" in cause for cause in plain_problems(laptop)], [True], poll_s=5)

    write_wiki(laptop, one, other, default={"name": "wiki_encrypted"})
    laptop.skep("deploy", "wiki", "--yes")

    for stack in ("wiki", "proxy"):
        laptop.skep("stack", "stop", stack, "--wait")
    laptop.skep("stack", "deploy", "-c", "stacks/proxy", "proxy")
    for stack in ("proxy", "wiki"):
        laptop.skep("stack", "start", stack, "--wait")

    assert not is_readable(other, lambda: ask(one, "wiki_web", "db"))
    assert not is_readable(other, lambda: ask(one, "proxy_front", "wiki_db"))
    eventually(lambda: plain_problems(laptop), [], poll_s=5)
    laptop.call("skep", "status")


def set_encrypt(laptop: Laptop, value: str) -> None:
    """The example's image serves the probes too."""
    laptop.write("skep.toml", f'encrypt = {value}\nbackup_image = "{EXAMPLE_IMAGE}"\n')


def write_stack(laptop: Laptop, name: str, services: object, **networks: object) -> None:
    laptop.write(f"stacks/{name}/compose.yaml", json.dumps({"services": services, "networks": networks}))


def write_wiki(laptop: Laptop, one: SshHost, other: SshHost, **networks: object) -> None:
    services = {"web": service(one.name), "db": service(other.name, networks=["default", "proxy"])}
    write_stack(laptop, "wiki", services, proxy={"external": True}, **networks)


def plain_problems(laptop: Laptop) -> list[str]:
    problems = json.loads(laptop.skep("status", "-o", "json"))["problems"]
    return [problem["cause"] for problem in problems if problem["reason"] == "PlainTraffic"]


def ask(host: SshHost, client: str, server: str) -> str:
    """Send REQUEST from a service's container on this host, and return the response."""
    container = f"$(docker ps --quiet --filter=label=com.docker.swarm.service.name={client})"
    return host.call(f"docker exec {container} timeout 20 wget -qO- 'http://{server}/?{REQUEST}'").stdout


def is_readable(host: SshHost, exchange: Callable[[], str]) -> bool:
    """Whether the link of this host shows the exchange. It must cross that link: in the clear, or as ESP."""
    eventually(lambda: ANSWER in exchange(), True, poll_s=3)
    with host.network.engine.network():
        link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PROTOCOLS))
    frames = []
    with link, ThreadPoolExecutor(1) as thread:
        link.bind((f"tap-{host.name}", ALL_PROTOCOLS))
        response = thread.submit(exchange)
        until_s = time.monotonic() + 60
        while time.monotonic() < until_s and (select.select([link], [], [], 0)[0] or not response.done()):
            if select.select([link], [], [], 0.1)[0]:
                frames.append(link.recv(65536))
        assert ANSWER in response.result()
    shown = {text for text in (REQUEST, ANSWER) for frame in frames if text.encode() in frame}
    sealed = sum(frame[12:14] == b"\x08\x00" and frame[23] == ESP for frame in frames)
    print(f"the link of {host.name}: {len(frames)} frames, {sealed} of ESP, readable: {sorted(shown)}")
    assert shown == {REQUEST, ANSWER} or (not shown and sealed)
    return bool(shown)

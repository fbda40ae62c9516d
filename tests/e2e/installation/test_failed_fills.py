"""A fill copies links that lead outside, and one without room costs a visitor no request."""

import json
import re
import shlex
import threading
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.client import HTTPException
from itertools import count

import pytest

from skep.docker.node_image import Entry, example_entries
from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.laptop import Laptop, laptop
from tests.e2e.waiting import eventually
from tests.engines import restic
from tests.engines.host import HostEngine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

IMAGE = "example/album:1"
PORTS = {"links": 8001, "full": 8002}
"""By the name of a stack."""

UPLOAD = '#!/bin/sh\necho "$QUERY_STRING" >"/app/uploads/new/$QUERY_STRING" && printf "\\r\\nok"\n'
SERVER = "mkdir -p /app/uploads/new; exec httpd -f -p 8000 -h /app"
DIGEST = "cd /app/uploads; for name in old/*; do echo $name; cat $name; done | md5sum"
DISK = "/var/lib/docker"


@dataclass
class Visitor:
    """The uploads that the application has confirmed, and those that have failed."""

    confirmed: list[int] = field(default_factory=list)
    lost: list[int] = field(default_factory=list)


@dataclass
class Album:
    """A stack whose service keeps its uploads outside any volume."""

    laptop: Laptop
    name: str

    def write(self, *, has_volume: bool) -> None:
        web = {
            "image": IMAGE,
            "command": ["sh", "-c", SERVER],
            "init": True,
            "ports": [{"target": 8000, "published": PORTS[self.name], "mode": "host"}],
            "healthcheck": {"test": "wget -qO- 127.0.0.1:8000/static/blank.png", "interval": "2s"},
            "deploy": {"endpoint_mode": "dnsrr"},
            "volumes": ["photos:/app/uploads"] if has_volume else [],
        }
        stack = {"services": {"web": web}, "volumes": {"photos": None} if has_volume else {}}
        self.laptop.write(f"stacks/{self.name}/compose.yaml", json.dumps(stack))

    @property
    def container(self) -> str:
        return self.laptop.hosts[0].docker("ps", "--quiet", f"--filter=name={self.name}_web")

    def run(self, script: str) -> str:
        return self.laptop.hosts[0].docker("exec", self.container, "sh", "-ec", script)

    def ask(self, path: str) -> str:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        url = f"http://{self.laptop.hosts[0].address}:{PORTS[self.name]}{path}"
        with self.laptop.network.engine.network(), opener.open(url, timeout=30) as response:
            return response.read().decode()

    def problems(self) -> dict[str, dict]:
        problems = json.loads(self.laptop.skep("status", "-o", "json"))["problems"]
        return {problem["reason"]: problem for problem in problems if problem["name"].startswith(self.name)}

    @contextmanager
    def visitor(self) -> Iterator[Visitor]:
        """Upload ten files a second until the block ends. Then check that the service has all that it has confirmed."""
        visitor, ended = Visitor(), threading.Event()

        def upload() -> None:
            for number in count(1):
                try:
                    is_confirmed = self.ask(f"/cgi-bin/upload?{number}") == "ok"
                except (OSError, HTTPException):
                    is_confirmed = False
                (visitor.confirmed if is_confirmed else visitor.lost).append(number)
                if ended.wait(0.1):
                    return

        thread = threading.Thread(target=upload)
        thread.start()
        try:
            eventually(lambda: len(visitor.confirmed) > 10, True)
            yield visitor
            before = len(visitor.confirmed)
            eventually(lambda: len(visitor.confirmed) > before, True)
        finally:
            ended.set()
            thread.join()
        print(f"The visitor has made {len(visitor.confirmed)} uploads, and lost {len(visitor.lost)} requests.")
        assert {*map(int, self.run("cat /app/uploads/new/*").split())} >= {*visitor.confirmed}


@pytest.fixture(scope="module")
def site(host_engine: HostEngine) -> Iterator[Laptop]:
    with laptop(host_engine, "800m") as computer:
        computer.boot(1)
        files = [Entry("app/static/blank.png", text="blank"), Entry("app/cgi-bin/upload", text=UPLOAD, mode=0o755)]
        computer.network.hub.publish(host_engine.import_image(IMAGE, [*example_entries(), *files], "ENV PATH=/bin"))
        computer.network.hub.publish(restic.build_restic(host_engine, HELPER_IMAGE))
        computer.init()
        for name in PORTS:
            Album(computer, name).write(has_volume=False)
        with computer.explaining_failures():
            computer.install()
        yield computer


def test_links_that_lead_outside_the_folder_are_copied(site: Laptop) -> None:
    album = Album(site, "links")
    links = {"blank.png": "../static/blank.png", "far": "../../../../etc", "absolute": "/app/static"}
    album.run("; ".join(f"ln -s {target} /app/uploads/{name}" for name, target in links.items()))
    with site.explaining_failures(), album.visitor() as visitor:
        album.write(has_volume=True)
        site.skep("deploy", album.name, "--yes")
    assert {name: album.run(f"readlink /app/uploads/{name}") for name in links} == links
    assert album.ask("/uploads/blank.png") == album.ask("/uploads/absolute/blank.png") == "blank"
    # The service has no domain, whose requests would wait. So they fail during its one planned stop.
    assert visitor.lost == [*range(visitor.lost[0], visitor.lost[-1] + 1)]
    eventually(lambda: [*album.problems().keys() - {"NoBackup"}], [], poll_s=3)


def test_a_fill_without_room_stops_nothing_and_ends_once_it_has_room(site: Laptop) -> None:
    album, [host] = Album(site, "full"), site.hosts
    album.run("mkdir /app/uploads/old; for n in $(seq 50); do head -c 1000000 /dev/urandom >/app/uploads/old/$n; done")
    album.run("busybox truncate -s 50M /app/uploads/old/holes")
    first, digest = album.container, album.run(DIGEST)
    host.run(f"fallocate -l $(($(df --output=avail -m {DISK} | tail -1) - 110))M {DISK}/ballast")
    with site.explaining_failures(), album.visitor() as visitor:
        album.write(has_volume=True)
        told = " ".join(site.skep("deploy", album.name, "--yes", exits=1).split())
        assert re.search(r"cannot be filled: the copy takes \S+, and the disk of node \S+ has \S+ free", told)
        assert "skep rollback" not in told
        [retry] = re.findall(r"Fix the cause, and run `skep (.*?)`", told)
        eventually(lambda: album.problems().get("DeployFailed", {}).get("command"), "skep stack retry full", poll_s=3)
        assert "Add no further mount" in album.problems()["UnsavedFiles"]["advice"]
        assert (album.container, visitor.lost) == (first, [])
        host.run(f"rm {DISK}/ballast")
        site.skep(*shlex.split(retry))
    assert (album.container != first, album.run(DIGEST)) == (True, digest)
    assert "full_photos" in host.docker("inspect", "--format={{json .Mounts}}", album.container)
    eventually(lambda: [*album.problems().keys() - {"NoBackup"}], [], poll_s=3)
    assert host.docker("ps", "-aq", "--filter=name=photos") == ""
    filled = album.container
    site.skep("deploy", album.name, "--yes")
    assert album.container == filled

"""`USER` over a volume of root's stops no container, and the printed commands let the release go on."""

import json
import re
import shlex
from collections.abc import Iterator

import pytest

from skep.docker.node_image import Entry, example_entries
from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.laptop import Laptop, laptop
from tests.engines import restic
from tests.engines.host import HostEngine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

USERS = {"root": "0", "number": "1000", "name": "app"}
"""By the tag of an image, its `USER`."""


@pytest.fixture(scope="module")
def site(host_engine: HostEngine) -> Iterator[Laptop]:
    with laptop(host_engine) as computer:
        computer.boot(1)
        entries = [entry for entry in example_entries() if entry.path != "etc/passwd"]
        accounts = Entry("etc/passwd", text="root:x:0:0::/:/bin/sh\napp:x:1234:99::/:/bin/sh\n")
        hub = computer.network.hub
        for tag, user in USERS.items():
            image = f"example/album:{tag}"
            hub.publish(host_engine.import_image(image, [*entries, accounts], "ENV PATH=/bin", f"USER {user}"))
        hub.publish(host_engine.import_image("busybox:latest", example_entries(), "ENV PATH=/bin"))
        hub.publish(restic.build_restic(host_engine, HELPER_IMAGE))
        computer.init()
        with computer.explaining_failures():
            computer.install()
        yield computer


def write(site: Laptop, stack: str, tag: str, source: str) -> None:
    web = {
        "image": f"example/album:{tag}",
        "command": ["sleep", "1d"],
        "init": True,
        "deploy": {"endpoint_mode": "dnsrr"},
        "volumes": [f"{source}:/uploads"],
    }
    volumes = {} if source.startswith(".") else {source: None}
    site.write(f"stacks/{stack}/compose.yaml", json.dumps({"services": {"web": web}, "volumes": volumes}))


@pytest.mark.parametrize(("tag", "source", "uid"), [("number", "uploads", "1000"), ("name", "./uploads", "1234")])
def test_the_release_waits_until_its_user_has_the_files(site: Laptop, tag: str, source: str, uid: str) -> None:
    stack, [host] = tag, site.hosts

    def container() -> str:
        return host.docker("ps", "--quiet", f"--filter=name={stack}_web")

    def run(script: str) -> str:
        return host.docker("exec", container(), "sh", "-ec", script)

    with site.explaining_failures():
        write(site, stack, "root", source)
        site.skep("deploy", stack, "--yes")
        run("mkdir /uploads/2027; echo old >/uploads/2027/photo")
        first = container()

        write(site, stack, tag, source)
        told = " ".join(site.skep("deploy", stack, "--yes", exits=1).split())
        hand_over, retry = re.findall("run `(.*?)`", told.rpartition("skep: ")[2])
        assert f"` on {host.name}" in told
        assert hand_over in " ".join(site.skep("status", exits=None).split())
        site.skep(*shlex.split(retry)[1:], exits=1)
        assert (container(), run("stat -c %u /uploads/2027")) == (first, "0")

        host.run(hand_over)
        site.skep(*shlex.split(retry)[1:])
        assert run("echo new >/uploads/2027/other; cat /uploads/2027/*; id -u").split() == ["new", "old", uid]
        assert "reader" not in host.docker("ps", "--all")
        assert "Traceback" not in site.server_logs()

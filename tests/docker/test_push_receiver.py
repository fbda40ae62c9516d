"""The receiver of a push as a host runs it, with a test in the engine's place."""

import ast
import http.client
import io
import json
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import pytest

from skep.docker import push_receiver
from skep.docker.exports import new_order
from skep.model.builds.layers import Blob

OLD, NEW, CONFIG = (f"sha256:{digit * 64}" for digit in "123")
ORDER = new_order("engine", "web:1", [Blob(OLD, 500)])
BASE = f"/v2/{ORDER.repository}"
MANIFEST = json.dumps({"mediaType": "m", "config": {"digest": CONFIG}, "layers": [{"digest": OLD}, {"digest": NEW}]})


@dataclass
class Running:
    process: "subprocess.Popen[bytes]"
    port: int

    def ask(self, method: str, path: str, body: object = None) -> http.client.HTTPResponse:
        with closing(http.client.HTTPConnection("127.0.0.1", self.port)) as client:
            client.request(method, path, body)
            with client.getresponse() as response:
                return response

    def upload(self, digest: str) -> int:
        location = self.ask("POST", f"{BASE}/blobs/uploads/").headers["Location"]
        assert self.ask("PATCH", location, iter([b"co", b"de"])).headers["Range"] == "0-3"
        return self.ask("PUT", f"{location}?digest={digest}").status


@pytest.fixture
def receiver(request: pytest.FixtureRequest) -> Iterator[Running]:
    order = ORDER._replace(reserve_bytes=getattr(request, "param", 0))
    command = [sys.executable, "-IS", push_receiver.__file__]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, bufsize=0, stdin=pipe, stdout=pipe, stderr=pipe) as process:
        process.stdin.write(f"{json.dumps(order._asdict())}\n".encode())
        assert process.stdout.readline().decode().strip() == ORDER.greeting
        yield Running(process, int(process.stdout.readline()))


def test_the_archive_lacks_an_omitted_blob_even_if_it_is_uploaded(receiver: Running) -> None:
    assert receiver.ask("HEAD", f"{BASE}/blobs/{OLD}").headers["Content-Length"] == "500"
    assert receiver.ask("HEAD", f"{BASE}/blobs/{NEW}").status == 404
    assert [*map(receiver.upload, (OLD, NEW, CONFIG))] == [201] * 3
    assert receiver.ask("PUT", f"{BASE}/manifests/{ORDER.tag}", MANIFEST).status == 201
    archive, layers = receiver.process.communicate()
    assert json.loads(layers) == [[OLD, 500], [NEW, 4]]
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        [image] = json.load(tar.extractfile("manifest.json"))
        assert [path in tar.getnames() for path in image["Layers"]] == [False, True]
        assert tar.extractfile(image["Layers"][1]).read() == b"code"


def test_nothing_gets_in_without_the_secret_names(receiver: Running) -> None:
    assert receiver.ask("HEAD", f"/v2/other/blobs/{OLD}").status == 404
    assert receiver.ask("POST", "/v2/other/blobs/uploads/").status == 404
    assert receiver.ask("PUT", f"{BASE}/manifests/latest").status == 404
    assert receiver.upload("../manifest.json") == 404
    assert receiver.process.communicate() == (b"", b"the engine has pushed no image\n")
    assert receiver.process.returncode == 1


@pytest.mark.parametrize("receiver", [2**62], indirect=True)
def test_an_upload_never_takes_the_reserve_of_the_disk(receiver: Running) -> None:
    with pytest.raises(ConnectionError):
        receiver.upload(NEW)
    assert receiver.process.communicate() == (b"", b"/var/tmp has no room for the layers\n")


def test_an_engine_keeps_its_address_and_gets_a_new_tag() -> None:
    again = new_order("engine", "web:2", ())
    assert (again.port, again.repository) == (ORDER.port, ORDER.repository)
    assert again.tag != ORDER.tag
    assert new_order("another", "web:1", ()).repository != ORDER.repository


def test_the_source_has_the_syntax_of_old_pythons() -> None:
    assert ast.parse(Path(push_receiver.__file__).read_text(), feature_version=(3, 8)).body

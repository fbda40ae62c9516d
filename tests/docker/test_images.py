"""Images and registries: what is asked with which credentials, and what a failed pull means."""

import asyncio
import base64
import json
from pathlib import Path

import pytest

from skep.docker import lookups
from skep.docker.decode import pull_kind
from skep.docker.endpoints import Access
from skep.docker.engine import DockerEngine
from skep.docker.registry_auth import Credentials
from skep.model.docker.engine import Image
from skep.model.docker.lookups import LookupFailure, RegistryError
from skep.model.errors import NoImageError, UnavailableError
from tests.fakes import docker_hub
from tests.fakes.http_server import Answer, say, serving

IMAGE = "registry.example.com/team/web:1"
SECRET = "s3cr3t"


def access(folder: Path) -> Access:
    auth = base64.b64encode(f"ann:{SECRET}".encode()).decode()
    (folder / "config.json").write_text(json.dumps({"auths": {"registry.example.com": {"auth": auth}}}))
    return Access(docker_config=folder)


def answering(body: bytes, status: str = "200 OK") -> Answer:
    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        await say(writer, body, status)

    return answer


WORDS = [
    "pull access denied for team/web, repository does not exist or may require 'docker login'",
    "manifest for team/web:1 not found: manifest unknown: manifest unknown",
    "write /var/lib/docker/tmp/x: no space left on device",
    "Get https://registry.example.com/v2/: dial tcp: lookup registry.example.com: no such host",
    "received unexpected HTTP status: 503 Service Unavailable",
    "toomanyrequests: You have reached your pull rate limit",
]


@pytest.mark.parametrize("message", WORDS)
@pytest.mark.parametrize("status", [0, 404, 500])
def test_whatever_a_registry_says_is_no_silence_of_the_engine(status: int, message: str) -> None:
    """W32."""
    assert pull_kind(status, message) is NoImageError


@pytest.mark.parametrize(
    ("status", "body"),
    [
        ("200 OK", b'{"status":"Pulling"}\r\n{"errorDetail":{"message":"denied: no"},"error":"denied: no"}\r\n'),
        ("200 OK", b'{"status":"Pulling"}{"errorDetail":{"message":"denied: no"}}'),
        ("404 Not Found", b'{"message":"denied: no"}'),
        ("500 Internal Server Error", b'{"message":"denied: no"}'),
    ],
)
async def test_a_refused_pull_has_the_registrys_words(tmp_path: Path, status: str, body: bytes) -> None:
    async with serving(tmp_path / "s", answering(body, status)) as endpoint:
        engine = DockerEngine(endpoint)
        with pytest.raises(NoImageError, match=f"could not pull image {IMAGE} on .*denied: no"):
            await engine.fetch_image(IMAGE)
        await engine.close()


async def test_why_there_are_no_credentials_is_told_with_the_refusal(tmp_path: Path) -> None:
    (tmp_path / "config.json").write_text("{")
    async with serving(tmp_path / "s", answering(b'{"error":"denied"}')) as endpoint:
        engine = DockerEngine(endpoint, access=Access(docker_config=tmp_path))
        with pytest.raises(NoImageError, match=r"denied \(docker's settings in .*config.json could not be read"):
            await engine.fetch_image(IMAGE)
        await engine.close()


async def test_an_engine_that_hangs_up_is_no_refusal(tmp_path: Path) -> None:
    async def hang_up(head: str, writer: asyncio.StreamWriter) -> None:
        writer.close()

    async with serving(tmp_path / "s", hang_up) as endpoint:
        engine = DockerEngine(endpoint)
        with pytest.raises(UnavailableError):
            await engine.fetch_image(IMAGE)
        await engine.close()


async def test_a_registry_is_shown_the_credentials_of_this_host_and_nobody_else_is(tmp_path: Path) -> None:
    heads: list[str] = []

    async def note(head: str, writer: asyncio.StreamWriter) -> None:
        if "/services/s1 HTTP" not in head and "/images/registry" not in head:  # the service and the local image
            heads.append(head)
        await say(writer, b'{"ID":"s1","Id":"c1","Spec":{},"Descriptor":{"digest":"sha256:1"}}')

    async with serving(tmp_path / "s", note) as endpoint:
        engine = DockerEngine(endpoint, access=access(tmp_path))
        spec = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": IMAGE}}}
        await engine.fetch_image(IMAGE)
        assert await engine.resolve_digest(IMAGE) == f"{IMAGE}@sha256:1"
        assert await engine.pull_image(IMAGE, timeout_s=60)
        await engine.create_service(spec)
        await engine.update_service("s1", 3, spec)
        shown, heads[:] = heads[:], []
        await engine.fetch_image("other.example.com/web:1")
        await engine.create_container("web", {"Image": IMAGE})
        await engine.create_service({"Name": "web"})
        await engine.close()
    for head in shown:
        [line] = [line for line in head.split("\r\n") if line.startswith("X-Registry-Auth: ")]
        assert json.loads(base64.urlsafe_b64decode(line.partition(": ")[2]))["password"] == SECRET, head
    assert len(shown) == 5
    assert not [head for head in heads if "X-Registry-Auth" in head]


async def test_credentials_are_in_no_error(tmp_path: Path) -> None:
    async with serving(tmp_path / "s", answering(b'{"error":"denied"}')) as endpoint:
        engine = DockerEngine(endpoint, access=access(tmp_path))
        with pytest.raises(NoImageError) as caught:
            await engine.fetch_image(IMAGE)
        await engine.close()
    header = base64.b64encode(f"ann:{SECRET}".encode()).decode()
    assert SECRET not in repr(caught.value)
    assert header not in repr(caught.value)


@pytest.mark.parametrize("image", ["skep/web:1", "host:5000/web@sha256:ab", "sha256:ab"])
async def test_an_image_is_asked_for_by_name_digest_or_id(tmp_path: Path, image: str) -> None:
    asked: list[str] = []

    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        asked.append(head.split(" ")[1])
        await say(writer, b'{"Id":"sha256:1","RepoDigests":["web@sha256:2"]}')

    async with serving(tmp_path / "s", answer) as endpoint:
        engine = DockerEngine(endpoint)
        assert await engine.image(image) == Image("sha256:1", ("web@sha256:2",))
        await engine.close()
    assert asked == [f"/v1.41/images/{image}/json"]


async def test_an_image_that_is_not_held_is_none(tmp_path: Path) -> None:
    async with serving(tmp_path / "s", answering(b'{"message":"No such image: x"}', "404 Not Found")) as endpoint:
        engine = DockerEngine(endpoint)
        assert await engine.image("x") is None
        await engine.close()


HELD = {"Id": "sha256:1", "Os": "linux", "Architecture": "arm64"}
PLATFORMS = [
    {"os": "linux", "architecture": "amd64"},
    {"os": "linux", "architecture": "arm", "variant": "v7"},
    {"os": "unknown", "architecture": "unknown"},
]
MANIFEST = {"Descriptor": {"digest": "sha256:2"}, "Platforms": PLATFORMS}
IN_CONTAINERD = {**HELD, "RepoDigests": ["web@sha256:1"]}
BOTH = ["linux/amd64", "linux/arm"]


@pytest.mark.parametrize(
    ("why", "answers", "expected"),
    [
        ("it was built here", {"images": HELD}, ["linux/arm64"]),
        (
            "it was pulled, and is one of several",
            {"images": {**HELD, "RepoDigests": ["web@sha256:2"]}, "distribution": MANIFEST},
            ["linux/amd64", "linux/arm"],
        ),
        ("it was pulled into the containerd store", {"images": IN_CONTAINERD, "distribution": MANIFEST}, BOTH),
        ("it was built in the containerd store", {"images": IN_CONTAINERD}, ["linux/arm64"]),
        ("only the registry has it", {"distribution": MANIFEST}, ["linux/amd64", "linux/arm"]),
        ("it was pulled, and no registry answers", {"images": {**HELD, "RepoDigests": ["web@sha256:2"]}}, []),
    ],
)
async def test_what_an_image_is_made_for(
    tmp_path: Path, why: str, answers: dict[str, object], expected: list[str]
) -> None:
    asked: list[str] = []

    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        part = next((part for part in ("images", "distribution") if f"/{part}/" in head), "")
        asked.append(part)
        found = answers.get(part)
        await say(writer, json.dumps(found or {"message": "no such image"}).encode(), "200 OK" if found else "404 No")

    async with serving(tmp_path / "s", answer) as endpoint:
        engine = DockerEngine(endpoint)
        assert list(await engine.platforms(IMAGE)) == expected
        asked.clear()
        name = await engine.resolve_digest(IMAGE)
        if name is not None:
            assert list(await engine.platforms(name)) == ["linux/amd64", "linux/arm"]
        assert asked.count("distribution") == 1
        await engine.close()


async def test_an_image_is_pinned_with_the_platforms_that_the_docker_cli_writes(tmp_path: Path) -> None:
    listed = [("linux", "amd64"), ("unknown", "unknown"), ("linux", "arm"), ("linux", "arm")]
    manifest = {"Descriptor": {"digest": "sha256:1"}, "Platforms": [{"os": os, "architecture": a} for os, a in listed]}
    heads: list[str] = []

    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        heads.append(head)
        await say(writer, json.dumps(manifest | HELD).encode(), "200 OK")

    async with serving(tmp_path / "s", answer) as endpoint:
        engine = DockerEngine(endpoint)
        pinned = await engine.pin_image(IMAGE, "login-of-a-client")
        await engine.close()
    assert pinned is not None
    assert pinned.reference == f"{IMAGE}@sha256:1"
    assert pinned.platforms == ("linux/amd64", "unknown/unknown", "linux/", "linux/")
    assert "login-of-a-client" in heads[-1]


async def test_a_digest_of_the_containerd_store_is_unconfirmed(tmp_path: Path) -> None:
    body = b'{"Id":"sha256:1","RepoDigests":["web@sha256:1"],"Descriptor":{"digest":"sha256:1"}}'
    async with serving(tmp_path / "s", answering(body)) as endpoint:
        engine = DockerEngine(endpoint)
        assert await engine.image("web") == Image("sha256:1", (), ("web@sha256:1",))
        await engine.close()


TIMED_OUT = "dial tcp: lookup registry.example.com on 127.0.0.11:53: read udp: i/o timeout"


@pytest.mark.parametrize(
    ("image", "status", "message", "expected"),
    [
        (IMAGE, 404, "manifest unknown", "missing"),
        (IMAGE, 500, 'Head "http://r/v2/team/web/manifests/1": no basic auth credentials', "refused"),
        (IMAGE, 401, "unauthorized: authentication required", "refused"),
        (IMAGE, 403, "denied: denied", "refused"),
        ("team/web:1", 403, "denied: requested access to the resource is denied", "refused"),
        ("web:1", 403, "denied: requested access to the resource is denied", "missing"),
        (IMAGE, 429, "toomanyrequests: toomanyrequests", "failing"),
        (IMAGE, 500, "received unexpected HTTP status: 503 Service Unavailable", "failing"),
        (IMAGE, 500, "received unexpected HTTP status: 504 Gateway Timeout", "failing"),
        (IMAGE, 500, 'Get "http://r/v2/": dial tcp 127.0.0.1:5001: connect: connection refused', "silent"),
        (IMAGE, 500, TIMED_OUT, "silent"),
    ],
)
def test_the_failures_of_a_lookup_are_told_apart(image: str, status: int, message: str, expected: str) -> None:
    assert lookups.failure_of(image, status, message) == LookupFailure(expected)


@pytest.mark.parametrize(
    ("status", "message", "login", "words"),
    [
        (
            429,
            docker_hub.LIMITED,
            "",
            f"has reached its pull limit ({docker_hub.LIMITED}); credentials raise the limit",
        ),
        (500, docker_hub.LIMITED, "ann", "has reached its pull limit"),
        (403, docker_hub.DENIED, "", "has no such image, or asks for credentials (errors: denied: requested access"),
        (403, docker_hub.DENIED, "ann", "has no such image, or hides it from these credentials"),
        (
            401,
            "unauthorized: incorrect username or password",
            "ann",
            "refuses the credentials (unauthorized: incorrect",
        ),
    ],
)
def test_docker_hubs_refusals_are_named(status: int, message: str, login: str, words: str) -> None:
    error = lookups.refusal_error("team/web:1", status, message, Credentials(login))
    assert str(error).startswith(f"could not look up team/web:1: docker.io {words}")


async def test_an_engine_that_hangs_up_is_no_silent_registry(tmp_path: Path) -> None:
    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        if "/images/" in head:
            await say(writer, json.dumps(HELD).encode())
        writer.close()

    async with serving(tmp_path / "s", answer) as endpoint:
        engine = DockerEngine(endpoint)
        with pytest.raises(UnavailableError):
            await engine.resolve_digest(IMAGE)
        await engine.close()


@pytest.mark.parametrize(
    ("digests", "error", "insist", "questions"),
    [
        ([], "", False, 0),
        (["web@sha256:1"], TIMED_OUT, False, 1),
        (["web@sha256:1"], TIMED_OUT, True, 2),
        ([], "", True, 1),
        (["web@sha256:1"], "denied", False, 2),
        (["web@sha256:2"], TIMED_OUT, False, 2),
    ],
    ids=["built", "containerd store", "containerd store, insisting", "built, insisting", "a refusal", "pulled"],
)
async def test_a_silent_registry_is_not_asked_again_about_local_images(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, digests: list[str], error: str, insist: bool, questions: int
) -> None:
    answered, over = [], asyncio.Event()

    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        if "/distribution/" not in head:
            await say(writer, json.dumps(HELD | {"RepoDigests": digests}).encode())
        elif error:
            answered.append(head)
            await asyncio.sleep(2 * lookups.BUILT_TIMEOUT_S)
            await say(writer, json.dumps({"message": error}).encode(), "500 Internal Server Error")
        else:
            await over.wait()

    monkeypatch.setattr(lookups, "BUILT_TIMEOUT_S", 0.01)
    async with serving(tmp_path / "s", answer) as endpoint:
        engine = DockerEngine(endpoint)
        with pytest.raises(RegistryError):
            await engine.resolve_digest(IMAGE)
        error = error or "denied"
        with pytest.raises(RegistryError):
            await engine.pin_image("registry.example.com/other:1", insist=insist)
        over.set()
        await engine.close()
    assert len(answered) == questions

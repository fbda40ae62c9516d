"""A real builder gets each changed file of a context, whatever its size and time, and usually no other."""

import os
import re
import shutil
from pathlib import Path

import pytest

from skep.model.json import JsonObject
from tests.e2e.installation.test_build_secrets import Builds, builds, engine

__all__ = ["builds", "engine"]

pytestmark = pytest.mark.docker

BASE = "FROM scratch\nCOPY busybox /bin/sh\nCOPY busybox /bin/cat\n"


async def note_of(builds: Builds, keys: JsonObject) -> str:
    return builds.read(await builds.run(keys), "/note")


def write_backdated(path: Path, text: str) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text(text)
    os.utime(path, (1, 1))


async def test_a_changed_file_with_its_old_size_and_time_reaches_the_image(builds: Builds) -> None:
    for note in ("old", "new"):
        write_backdated(builds.context / "note", note)
        assert await note_of(builds, {"dockerfile_inline": f"{BASE}COPY note /"}) == note


async def test_so_does_a_dockerfile_outside_of_the_context(builds: Builds) -> None:
    for note in ("old", "new"):
        write_backdated(builds.context.parent / "web.docker", f"{BASE}RUN echo {note} > /note")
        assert await note_of(builds, {"dockerfile": "../web.docker"}) == note


@pytest.mark.parametrize("engine", ["containerd store"], indirect=True)  # Engine 20.10 has no additional contexts
async def test_so_does_a_file_of_an_additional_context(builds: Builds) -> None:
    (builds.context / "Dockerfile").write_text(f"{BASE}COPY --from=extra note /")
    for note in ("old", "new"):
        write_backdated(builds.context.parent / "extra/note", note)
        assert await note_of(builds, {"additional_contexts": {"extra": "../extra"}}) == note


async def test_two_contexts_of_one_name_are_not_confused(builds: Builds) -> None:
    (builds.context / "Dockerfile").write_text(f"{BASE}COPY note /")
    twin = builds.context.parent / "other" / builds.context.name
    shutil.copytree(builds.context, twin, copy_function=shutil.copy)
    (builds.context / "note").write_text("one")
    (twin / "note").write_text("two")
    shutil.copystat(twin / "note", builds.context / "note")  # as in one checkout
    assert await note_of(builds, {}) == "one"
    assert await note_of(builds, {"context": str(twin)}) == "two"


async def test_a_usual_change_sends_no_other_file(builds: Builds, capfd: pytest.CaptureFixture[str]) -> None:
    (builds.context / "Dockerfile").write_text(f"{BASE}COPY note /")
    os.utime(builds.context / "busybox", (1, 1))
    for note, sends_busybox in (("old", True), ("new", False)):
        (builds.context / "note").write_text(note)
        assert await note_of(builds, {}) == note
        assert bool(re.search(r"transferring context: [\d.]+MB", capfd.readouterr().err)) == sends_busybox

"""`skep build` refuses before it logs in, and reports only the copies that the leader has seen."""

from pathlib import Path
from typing import Any

import pytest

from skep.cli.install.builds import copy_builds
from skep.cli.terminal.errors import CommandError
from skep.installation.builds.bake import Bake
from skep.model.builds.build_record import BuildRecord
from skep.model.errors import RejectedError
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.report import Place
from tests.cli.shell import run_skep
from tests.installation.folders import make_folder, use_home
from tests.installation.test_stack_files import FILE, write
from tests.specs.compose.reading import web

RECORD = BuildRecord("b1", "a" * 40, False, "", "192.0.2.11", "2026-01-01T00:00:00Z")
BUILD = ServiceBuild("shop", "web", {"context": "https://token@example.org/a.git"}, RECORD, Place())


class Leader:
    """Answers each poll with the next of these states."""

    on_stale = None

    def __init__(self, *states: str) -> None:
        self._states = iter(states)
        self.announced: object = None

    def post(self, path: str, body: object, *, returns: object = None) -> None:
        self.announced = body

    def get(self, path: str, *, returns: object = None) -> Any:
        build = {"image": BUILD.image, "state": next(self._states), "nodes": ["h1"], "message": "h2 is full"}
        return {"builds": [build], "unreachable": ["h3"]}


@pytest.mark.parametrize(("stack", "told"), [("shpo", "did you mean shop?"), ("shop", "no service of shop has")])
def test_a_stack_without_builds_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stack: str, told: str
) -> None:
    make_folder(tmp_path)
    use_home(tmp_path, monkeypatch)
    write(f"prod/{FILE}", web("build: ."))
    result = run_skep("build", stack, "-C", "prod")
    assert result.code == 1 and told in result.err


def test_the_wait_ends_with_the_copies_and_names_absent_nodes(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("skep.cli.connection.polling.POLL_S", 0)
    leader: Any = Leader("copying", "ready", "failed")
    copy_builds(leader, "prod", [BUILD])
    assert "build shop/web:b1 is on h1\nThese nodes get the builds once they are back: h3" in capsys.readouterr().out
    assert "token" not in str(leader.announced)
    with pytest.raises(CommandError, match="is not on all nodes: h2 is full"):
        copy_builds(leader, "prod", [BUILD])


@pytest.mark.parametrize(
    ("version", "allowed"),
    [
        ("0.13.1+ds1", []),
        ("v0.17.1", ["network.host"]),
        ("v0.34.1-desktop.1", ["fs.read=*", "network.host", "ssh"]),
        ("v0.0.0+unknown", ["fs.read=*", "network.host", "ssh"]),
    ],
)
async def test_bake_gets_only_the_options_that_its_version_has(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, version: str, allowed: list[str]
) -> None:
    script = f'[ $2 = version ] && echo github.com/docker/buildx {version} || {{ echo "$@" >{tmp_path}/said; exit 1; }}'
    write(tmp_path / "docker", f"#!/bin/sh\n{script}\n")
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    build = ServiceBuild("shop", "web", {"context": ".", "network": "host", "ssh": {"default": ""}}, None, Place())
    with pytest.raises(RejectedError, match="the build failed"):
        await Bake(tmp_path, [build]).run(tmp_path / "engine", {"web": "image"})
    words = (tmp_path / "said").read_text().split()
    assert [word.removeprefix("--allow=") for word in words if word.startswith("--allow")] == allowed

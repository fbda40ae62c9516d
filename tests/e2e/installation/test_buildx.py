"""The real buildx reads skep's file, and builds on one Engine."""

import json
import shutil
from pathlib import Path

import pytest

from skep.installation.builds.bake import Bake
from skep.model.errors import RefusedError
from skep.model.json import JsonObject
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.report import Place
from tests.engines import conda
from tests.engines.host import HostEngine

pytestmark = pytest.mark.docker

DOCKERFILE = 'FROM scratch\nARG TEXT\nLABEL text=$TEXT\nCOPY busybox /bin/sleep\nCMD ["/bin/sleep", "9999"]\n'


def make_context(folder: Path, patch: pytest.MonkeyPatch, version: str = "") -> Path:
    """Write a context, and give the docker client this version of buildx."""
    conda.add_buildx(folder / "docker", version)
    patch.setenv("DOCKER_CONFIG", str(folder / "docker"))
    context = folder / "shop"
    context.mkdir()
    (context / "Dockerfile").write_text(DOCKERFILE)
    shutil.copy(str(shutil.which("busybox")), context)
    return context


def bake_of(context: Path, keys: JsonObject, *services: str) -> Bake:
    return Bake(context, [ServiceBuild("shop", name, {"context": ".", **keys}, None, Place()) for name in services])


@pytest.fixture(params=["", "0.32"], ids=["pinned", "0.32"])
def context(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    return make_context(tmp_path, monkeypatch, request.param)


@pytest.mark.parametrize("key", ["dockerfil", "no_cache"])
def test_a_wrong_key_is_named(context: Path, key: str) -> None:
    with pytest.raises(RefusedError, match=rf"services\.web\.build.*{key}") as caught:
        bake_of(context, {key: ["x"]}, "web").check()
    assert "hcl" not in str(caught.value)


async def test_any_text_reaches_the_image(
    context: Path, host_engine: HostEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKER_API_VERSION", "1.99")
    text = '\N{HONEYBEE} é $HOME \\ "a": #b ' * 20
    labels = {"on": "yes", "010": "010", "date": "2026-01-01", "<<": "~", "lines": "a\n\tb\x7f\x85\u2028 \n"}
    bake = bake_of(context, {"args": {"TEXT": text}, "labels": {**labels}, "pull": False}, "web")
    bake.check()
    await bake.run(Path(host_engine.endpoint.removeprefix("unix://")), {"web": "baked:1"})
    monkeypatch.delenv("DOCKER_API_VERSION")
    [image] = json.loads(host_engine.docker("inspect", "baked:1"))
    host_engine.docker("rmi", "baked:1")
    assert image["Config"]["Labels"] == {**labels, "text": text}


async def test_equal_builds_run_once_and_get_all_names(
    context: Path, host_engine: HostEngine, capfd: pytest.CaptureFixture[str]
) -> None:
    images = {"web": "baked-web:1", "worker": "baked-worker:1"}
    await bake_of(context, {}, *images).run(Path(host_engine.endpoint.removeprefix("unix://")), images)
    web, worker = json.loads(host_engine.docker("inspect", *images.values()))
    host_engine.docker("rmi", *images.values())
    assert web["Id"] == worker["Id"]
    assert "[worker" not in capfd.readouterr().err

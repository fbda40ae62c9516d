"""The program for the hosts, packed by the real uv from a tiny library."""

import hashlib
import os
import re
import shlex
import subprocess
import sys
import tarfile
import threading
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path
from zipfile import ZipFile

import pytest

from skep.installation import program
from skep.installation.package_index import index_source
from skep.installation.program import build_id, download_command, fetch
from skep.model.errors import InvalidError, RefusedError, UnavailableError
from skep.model.hosts.host_platform import ARCHITECTURES, Platform

AMD64 = Platform((3, 13), "x86_64", (2, 41))
LOGIN = "ann:s3cret"


@pytest.fixture(autouse=True)
def wheels(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The wheels of a skep that has one module and one library."""
    package, folder = tmp_path / "my skep", tmp_path / "an index, mirrored/tiny"
    package.mkdir()
    folder.mkdir(parents=True)
    hashes = " ".join(f"--hash=sha256:{write_wheel(folder, name, name)}" for name in ARCHITECTURES)
    (package / "hosts.lock").write_text(f"tiny==1 {hashes}\n")
    (package / "__init__.py").touch()
    monkeypatch.setattr(program, "PACKAGE", package)
    monkeypatch.setattr(program, "LOCK", package / "hosts.lock")
    for name in [name for name in os.environ if re.match("(?i)PIP_|UV_|.*_PROXY", name)]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("PIP_CONFIG_FILE", os.devnull)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "a cache"))
    build_id.cache_clear()
    yield folder
    build_id.cache_clear()


def write_wheel(folder: Path, architecture: str, text: str) -> str:
    path = folder / f"tiny-1-cp313-cp313-manylinux2014_{architecture}.whl"
    with ZipFile(path, "w") as wheel:
        wheel.writestr("tiny.py", text)
        wheel.writestr(
            "tiny-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: tiny\nVersion: 1\nRequires-Dist: skep"
        )
        wheel.writestr("tiny-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: false\n")
        wheel.writestr("tiny-1.dist-info/entry_points.txt", "[console_scripts]\ntiny = tiny:main\n")
        wheel.writestr("tiny-1.dist-info/RECORD", "")
    return hashlib.sha256(path.read_bytes()).hexdigest()


@pytest.fixture
def index(wheels: Path) -> Iterator[tuple[str, list[str]]]:
    """The address of an index that needs LOGIN, and the paths of its requests."""
    paths: list[str] = []

    class Handler(SimpleHTTPRequestHandler):
        def send_head(self):
            paths.append(self.path)
            is_known = self.headers["Authorization"] == f"Basic {b64encode(LOGIN.encode()).decode()}"
            return super().send_head() if is_known else self.send_error(401)

    with HTTPServer(("127.0.0.1", 0), partial(Handler, directory=wheels.parent)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"127.0.0.1:{server.server_port}", paths
        server.shutdown()


def edit(name: str, text: str) -> str:
    """Change a file of skep, and return the build that the next command would have."""
    (program.PACKAGE / name).parent.mkdir(exist_ok=True)
    (program.PACKAGE / name).write_text(text)
    build_id.cache_clear()
    return build_id()


def test_a_build_is_named_by_its_content() -> None:
    first = build_id()
    assert {edit(name, "") for name in ("__init__.py", "__pycache__/a.pyc", ".DS_Store", "a.py~")} == {first}
    assert len({first, edit("__init__.py", "#"), edit("web/empty.js", ""), edit("hosts.lock", "")}) == 4


@pytest.mark.parametrize("architecture", ARCHITECTURES)
def test_the_archive_fits_the_host_and_not_the_laptop(wheels: Path, architecture: str) -> None:
    umask = os.umask(0o077)
    try:
        archive = fetch(replace(AMD64, architecture=architecture), wheels)
    finally:
        os.umask(umask)
    with tarfile.open(archive) as tar:
        assert tar.extractfile("tiny.py").read().decode() == architecture
        assert {name.split("/")[0] for name in tar.getnames()} == {"skep", "tiny.py", "tiny-1.dist-info"}
        assert {(member.isdir(), member.mode) for member in tar} == {(True, 0o755), (False, 0o644)}


def test_an_unsupported_host_is_refused_with_all_faults(wheels: Path) -> None:
    with pytest.raises(RefusedError, match=r"Python 3\.10 is too old.*not armv7l.*glibc"):
        fetch(Platform((3, 10), "armv7l", (0, 0)), wheels)
    with pytest.raises(RefusedError, match=r"Python 3\.15 is too new"):
        fetch(Platform((3, 15), "x86_64", (2, 42)), wheels)


def test_pips_index_is_used_with_a_hidden_login(index, monkeypatch: pytest.MonkeyPatch) -> None:
    address, paths = index
    monkeypatch.setenv("PIP_INDEX_URL", f"http://{LOGIN}@{address}")
    monkeypatch.setenv("PIP_FIND_LINKS", "/no/such/folder")
    commands, run = [], subprocess.run
    monkeypatch.setattr(subprocess, "run", lambda command, **more: commands.append(command) or run(command, **more))
    assert fetch(AMD64) == fetch(AMD64)
    assert {path.split("/")[1] for path in paths} == {"tiny"}
    assert len(commands) == 1 and "s3cret" not in str(commands)


def test_an_extra_index_fills_the_gaps_of_the_first(index, monkeypatch: pytest.MonkeyPatch) -> None:
    url = f"http://{LOGIN}@{index[0]}"
    monkeypatch.setenv("PIP_INDEX_URL", f"{url}/empty")
    monkeypatch.setenv("PIP_EXTRA_INDEX_URL", f"{url}/other\n{url}")
    assert fetch(AMD64).exists()


def test_pips_no_index_is_obeyed(wheels: Path, index, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"INDEX_URL": f"http://{index[0]}", "NO_INDEX": "True", "FIND_LINKS": wheels.as_uri()}.items():
        monkeypatch.setenv(f"PIP_{name}", value)
    assert fetch(AMD64).exists() and not index[1]


@pytest.mark.parametrize("url", ["http://ann:wrong@{}", "http://wrong@{}", "http://ann:wrong@{}x"])
def test_an_error_shows_no_login(index, monkeypatch: pytest.MonkeyPatch, url: str) -> None:
    monkeypatch.setenv("PIP_INDEX_URL", url.format(index[0]))
    with pytest.raises(UnavailableError, match="--wheels") as error:
        fetch(AMD64)
    assert "wrong" not in str(error.value)


def test_a_missing_wheel_is_not_sought_in_an_index(tmp_path: Path, index, monkeypatch: pytest.MonkeyPatch) -> None:
    address, paths = index
    for name in ("PIP_INDEX_URL", "UV_INDEX", "UV_FIND_LINKS"):
        monkeypatch.setenv(name, f"http://{LOGIN}@{address}")
    with pytest.raises(UnavailableError, match="tiny") as error:
        fetch(AMD64, tmp_path)
    assert shlex.join(download_command(AMD64, tmp_path)) in str(error.value)
    assert not paths and not list(tmp_path.glob("a cache/skep/builds/*"))
    with pytest.raises(RefusedError, match=r"not a folder.*pip download"):
        fetch(AMD64, tmp_path / "typo")


def test_a_changed_wheel_is_refused(wheels: Path) -> None:
    write_wheel(wheels, "x86_64", "changed")
    with pytest.raises(UnavailableError, match=r"(?i)hash"):
        fetch(AMD64, wheels)


def test_changed_files_are_not_packed_under_the_old_name(wheels: Path) -> None:
    build_id()
    (program.PACKAGE / "new.py").touch()
    with pytest.raises(RefusedError, match="changed while it ran"):
        fetch(AMD64, wheels)


def test_the_cache_keeps_the_builds_that_were_used_last(wheels: Path) -> None:
    folders = {}
    for time_s, text in enumerate("abcad"):
        edit("__init__.py", text)
        folders[text] = fetch(AMD64, wheels).parent
        assert folders[text].stat().st_mtime > time_s
        os.utime(folders[text], (time_s, time_s))
    assert set(folders["a"].parent.iterdir()) == {folders[text] for text in "cad"}


def test_a_copy_without_uv_says_where_to_install_from(wheels: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "uv", None)
    with pytest.raises(RefusedError, match="on your own machine"):
        fetch(AMD64, wheels)


@pytest.mark.parametrize(
    ("text", "variables", "chosen"),
    [
        ("", {}, "old"),
        ("\ufeff[global]\r\nindex_url = a%40b\r\n", {"PIP_INDEX_URL": ""}, "a%40b"),
        ("[install]\nindex-url = install\n[global]\nindex-url = global", {}, "install"),
        ("[install]\nindex-url = file", {"PIP_INDEX_URL": "variable"}, "variable"),
        ("", {"UV_DEFAULT_INDEX": "uv"}, "uv"),
        ("", {"PIP_CONFIG_FILE": os.devnull}, None),
    ],
)
def test_pips_settings_keep_their_order(tmp_path: Path, text: str, variables: dict[str, str], chosen: str) -> None:
    for folder, content in {".pip": "[global]\nindex-url = old", ".config/pip": text}.items():
        (tmp_path / folder).mkdir(parents=True)
        (tmp_path / folder / "pip.conf").write_text(content)
    assert index_source({"HOME": str(tmp_path), **variables}).environ.get("UV_DEFAULT_INDEX") == chosen


@pytest.mark.parametrize("text", [b"index-url = s3cret", b"\xff\xfes3cret", b"[global]\nindex-url = s3cret\0"])
def test_a_bad_pip_conf_is_named_and_not_quoted(tmp_path: Path, text: bytes) -> None:
    (tmp_path / "pip.conf").write_bytes(text)
    with pytest.raises(InvalidError, match=r"pip\.conf") as error:
        index_source({"PIP_CONFIG_FILE": str(tmp_path / "pip.conf")})
    assert "s3cret" not in str(error.value).replace(str(tmp_path), "")

"""The script that looks into anonymous volumes and layers, run by busybox on a folder laid out like Docker's."""

import json
import os
import shlex
import shutil
import sqlite3
import subprocess
import time
from contextlib import closing
from pathlib import Path

import pytest

from skep.model.databases.databases import is_within
from skep.model.docker.engine import Container
from skep.model.doctor.doctor import AnonymousMount, ContainerFiles, DatabaseFile, UploadFolder
from skep.model.logs.logs import LogLine
from skep.model.unsaved import ListedFile
from skep.planner.doctor.mounts import HOST_SCRIPT, MOUNTS_SCRIPT, container_files
from skep.planner.doctor.requests import FIND_DATA
from skep.planner.unsaved import engine_search

VOLUME = "ab" * 32


def container(data: Path, path: str = "/data", age_s: float = 0.0, **more: object) -> Path:
    """Returns the folder of its anonymous volume. `more` are fields that no Engine writes."""
    own, files = data / "containers/c1", data / f"volumes/{VOLUME}/_data"
    own.mkdir(parents=True)
    files.mkdir(parents=True)
    names = {"/bound": "", path: VOLUME, "/named": "shop_data"}
    mounts = {to: {"Source": "", "Destination": to, **more, "RW": True, "Name": name} for to, name in names.items()}
    config = {"Config": {"Env": ["PASSWORD=hunter2"], "Labels": {"Destination": "x"}}, "MountPoints": mounts}
    (own / "config.v2.json").write_text(json.dumps(config, separators=(",", ":")))
    (own / "hostname").touch()
    os.utime(own / "hostname", (int(time.time()) - age_s,) * 2)
    return files


def read(data: Path) -> dict[str, ContainerFiles]:
    """Search as a container does with busybox. The host's own tools must find the same."""
    script = MOUNTS_SCRIPT.replace(FIND_DATA, "data=.\n").replace("host=/host", "host=")
    found = _run(data, ["busybox", "sh"], script)
    assert _run(data, ["sh"], HOST_SCRIPT, ".") == found
    return found


def _run(data: Path, shell: list[str], script: str, *arguments: str) -> dict[str, ContainerFiles]:
    script = script.replace("/proc/self/mountinfo", "mountinfo")
    command = [*shell, "-c", script, "doctor", *arguments, "elsewhere", "c1"]
    printed = subprocess.run(command, cwd=data, capture_output=True, text=True, check=True).stdout
    log = [LogLine(0, False, text) for text in printed.splitlines()]
    assert "hunter2" not in printed and container_files(log[:-1]) is None
    found = container_files(log)
    assert found is not None
    return found


def look(data: Path) -> dict[str, list[AnonymousMount]]:
    layer(data, "true")
    return {id: list(files.mounts) for id, files in read(data).items()}


@pytest.mark.parametrize(
    ("age_s", "command", "is_written"),
    [
        (60, "true", False),
        (60, "mkdir folder; mkfifo pipe; ln -s pipe link", False),
        (60, "mkdir folder; echo row >folder/file", True),
        (-3600, "touch -r ../../../containers/c1/hostname in-the-first-second", True),
        (-3600, "touch -d 2020-01-01 from-the-image", False),
        (60, "touch -d 2020-01-01 unpacked-later", True),
        (60, "echo query >.psql_history", False),
    ],
)
def test_only_regular_files_of_the_container_count(tmp_path: Path, age_s: int, command: str, is_written: bool) -> None:
    subprocess.run(["sh", "-c", command], cwd=container(tmp_path, age_s=age_s), check=True)
    assert look(tmp_path) == {"c1": [AnonymousMount(VOLUME, "/data", is_written)]}


@pytest.mark.parametrize("path", ["/my  data", '/a"b\\n', "/ä:*", '/x","Name":"y'])
def test_any_path_is_read(tmp_path: Path, path: str) -> None:
    container(tmp_path, path)
    assert look(tmp_path) == {"c1": [AnonymousMount(VOLUME, path)]}


def test_an_unknown_format_or_a_missing_folder_is_not_taken_for_empty(tmp_path: Path) -> None:
    container(tmp_path / "format", New=1)
    container(tmp_path / "folder").rmdir()
    assert look(tmp_path / "format") == look(tmp_path / "folder") == {}


def layer(data: Path, command: str, store: str = "overlay2") -> None:
    """Give the container a layer in which it has run the command. `$DB` is an SQLite file, and `/app` has code."""
    with closing(sqlite3.connect(data / "sample")) as database:
        database.execute("CREATE TABLE notes (id)")
    written, whole = data / "overlay2/m1/diff", data / "overlay2/m1/merged"
    if store == "overlay2":
        (data / "image/overlay2/layerdb/mounts/c1").mkdir(parents=True)
        (data / "image/overlay2/layerdb/mounts/c1/mount-id").write_text("m1")
    else:
        written, whole = data / "snapshots/7/fs", data / "root fs/overlayfs/c1"
        upper = written if store == "containerd" else "/behind/a/link"
        point = str(whole).replace(" ", "\\040")
        (data / "mountinfo").write_text(f"1 2 0:3 / {point} rw - overlay overlay rw,upperdir={upper},workdir=/w\n")
    (written / "app").mkdir(parents=True)
    (whole / "app").mkdir(parents=True)
    (whole / ".dockerenv").touch()
    merge = f"cp -a . {shlex.quote(str(whole))}; touch -d 2020-01-01 {shlex.quote(str(whole))}/app/main.py"
    subprocess.run(["sh", "-ec", f"{command}; {merge}"], cwd=written, env={"DB": data / "sample"}, check=True)


def test_the_host_gives_no_result_for_a_tree_that_is_not_mounted_there(tmp_path: Path) -> None:
    container(tmp_path)
    layer(tmp_path, "cp $DB app/db.sqlite3")
    shutil.rmtree(tmp_path / "overlay2/m1/merged")
    assert _run(tmp_path, ["sh"], HOST_SCRIPT, ".") == {}


BESIDE_CODE = DatabaseFile("/app/db.sqlite3")
OLD = "touch -d 2020-01-01"
LAYERS = {
    "beside the code": ("cp $DB app/db.sqlite3", [BESIDE_CODE]),
    "in a hidden folder": ("mkdir -p app/.a/b; cp $DB app/.a/b/x.db", [DatabaseFile("/app/.a/b/x.db", "/", "/app/.a")]),
    "with an odd name": ("cp $DB 'app/a  \\\\*.sqlite'", [DatabaseFile("/app/a  \\\\*.sqlite")]),
    "only copied up": (f"cp $DB app/db.sqlite3; {OLD} app/db.sqlite3", []),
    "written in its -wal": (f"cp $DB app/db.sqlite3; {OLD} app/db.sqlite3; echo >app/db.sqlite3-wal", [BESIDE_CODE]),
    "named once": ("cp $DB app/db.sqlite3; echo >app/db.sqlite3-wal", [BESIDE_CODE]),
    "with an empty -wal": (f"cp $DB app/db.sqlite3; {OLD} app/db.sqlite3; touch app/db.sqlite3-wal", []),
    "without the header": ("echo text >app/thumbs.db; mkfifo app/pipe.db; echo >app/pipe.db-wal", []),
    "Celery's schedule": ("cp $DB app/celerybeat-schedule; echo >app/celerybeat-schedule-wal", []),
    "Chromium's profile": ("mkdir -p p/Default; touch 'p/Local State'; cp $DB p/Default/history.db", []),
    "PostgreSQL": (
        "mkdir -p pg/global; echo >pg/global/pg_control",
        [DatabaseFile("/pg/global/pg_control", "/", "/pg")],
    ),
}


@pytest.mark.parametrize(("command", "databases"), LAYERS.values(), ids=LAYERS)
def test_a_layer_is_searched_for_written_databases(tmp_path: Path, command: str, databases: list[DatabaseFile]) -> None:
    container(tmp_path, age_s=3)
    layer(tmp_path, command)
    os.utime(tmp_path / "containers/c1/hostname", (int(time.time()) - 3,) * 2)
    assert list(read(tmp_path)["c1"].databases) == databases


@pytest.mark.parametrize("store", ["containerd", "containerd behind a link"])
def test_the_list_of_mounts_leads_to_a_layer_of_containerd(tmp_path: Path, store: str) -> None:
    container(tmp_path, age_s=3)
    layer(tmp_path, "cp $DB app/db.sqlite3", store)
    assert read(tmp_path)["c1"].databases == (BESIDE_CODE,)


def test_a_missing_layer_is_not_taken_for_empty(tmp_path: Path) -> None:
    container(tmp_path)
    assert read(tmp_path) == {}


def test_an_anonymous_volume_is_searched_too(tmp_path: Path) -> None:
    files = container(tmp_path, age_s=60)
    layer(tmp_path, f"cp $DB {files}/notes.db")
    assert read(tmp_path)["c1"].databases == (DatabaseFile("/data/notes.db", "/data", "/data"),)


def test_an_image_s_database_that_is_read_much_later_is_no_data(tmp_path: Path) -> None:
    container(tmp_path, age_s=3600)
    layer(tmp_path, f"cp $DB app/db.sqlite3; {OLD} app/db.sqlite3")
    assert read(tmp_path)["c1"].databases == ()


UPLOADS = {
    "app/media/2027/a.png": "/app/media",
    "app/public/uploads/a b\\*.pdf": "/app/public/uploads",
    "app/upload/media/a": "/app/upload",
    "srv/attachments/a": "/srv/attachments",
    "app/module/uploads/files/a": "/app/module/uploads/files",
    "app/module/uploads/notes.txt": "",
    "app/media/.gitkeep": "",
    "app/.next/media/a": "",
    "app/media/CACHE/a.png": "",
    "app/sessions/uploads/a": "",
    "tmp/uploads/a": "",
    "app/staticfiles/admin/media/a.css": "",
    "app/dist/media/a.woff": "",
    "app/node_modules/x/media/a": "",
    "app/multimedia/a": "",
    "app/media": "",
    "rails/storage/ab/cd/abcd": "/rails/storage",
    "rails/storage/production.sqlite3-wal": "",
    "rails/tmp/storage/ab/cd/abcd": "",
    "html/storage/app/public/a.png": "/html/storage",
    "html/storage/app/logs/a": "/html/storage",
    "html/storage/app/uploads/a.png": "/html/storage/app/uploads",
    "html/storage/framework/views/a.php": "",
    "html/storage/logs/laravel.log": "",
    "html/storage/debugbar/a.json": "",
}


@pytest.mark.parametrize(("path", "folder"), UPLOADS.items(), ids=UPLOADS)
def test_the_script_and_the_engine_s_lists_find_the_same_uploads(tmp_path: Path, path: str, folder: str) -> None:
    container(tmp_path, age_s=3)
    code = "app/module/uploads/models.py"
    commands = (f"mkdir -p {shlex.quote(name.rpartition('/')[0])}; echo >{shlex.quote(name)}" for name in (path, code))
    layer(tmp_path, "; ".join((*commands, f"{OLD} {code}")))
    expected = (UploadFolder(folder),) if folder else ()
    assert read(tmp_path)["c1"].uploads == expected

    files = [ListedFile(f"/{path}", 1, 100), ListedFile(f"/{code}", 1, 0)]
    asked = engine_search.paths_to_list({f"/{path}": True})
    listed = [file for file in files if any(is_within(file.path, top) for top in asked)]
    running = Container("c1", "", "", "running", {}, 0, started_s=99)
    assert engine_search.container_files(running, {}, listed, (), {}).uploads == expected


@pytest.mark.parametrize(("age_s", "is_upload"), [(3, False), (60, True)])
def test_media_that_an_entrypoint_copies_with_its_code_are_no_uploads(
    tmp_path: Path, age_s: int, is_upload: bool
) -> None:
    container(tmp_path, age_s=age_s)
    layer(tmp_path, "mkdir -p html/images/media; echo >html/main.js; echo >html/images/media/a.png")
    files = [ListedFile("/html/images/media/a.png", 1, age_s)]
    running = Container("c1", "", "", "running", {}, 0, started_s=1)
    listed = engine_search.container_files(running, {"/html/main.js": True}, files, (), {})
    assert read(tmp_path)["c1"].uploads == listed.uploads == (UploadFolder("/html/images/media"),) * is_upload


@pytest.mark.parametrize(
    ("volume", "folder"),
    [("/app/uploads", "/app/uploads"), ("/media/files", "/media/files"), ("/html", None), ("/tmp/uploads", None)],
)
def test_the_path_of_an_anonymous_volume_may_show_uploads(tmp_path: Path, volume: str, folder: str | None) -> None:
    files = container(tmp_path, volume, age_s=60)
    layer(tmp_path, f"echo >{files}/a.png")
    assert read(tmp_path)["c1"].uploads == ((UploadFolder(folder, volume),) if folder else ())

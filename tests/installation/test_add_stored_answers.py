"""An update replays the answers and the inferred decisions of `skep add`, and adds no volume by itself."""

import re
import shlex
from pathlib import Path

import pytest

from tests.cli.shell import run_skep
from tests.installation.folders import contents
from tests.installation.projects import DOCKERFILE, DOMAIN, SQLITE, Site, compose

LONE = {"Dockerfile": DOCKERFILE}
MOUNTED = compose("web: {build: ., volumes: ['.:/app', './uploads:/uploads']}")
CODE = ("--mount", ".=code")


@pytest.fixture
def site(tmp_path, monkeypatch):
    return Site(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("files", "flags"),
    [(LONE, ()), (MOUNTED, CODE), (compose("web: {build: .}") | {"Dockerfile": "FROM a\nVOLUME /app/media"}, ())],
)
def test_the_advised_update_adds_the_volume(site, files, flags):
    advised = re.findall(r"`skep (add shop --update .*)`", site.added(files, *flags))
    [command] = {command.replace("PATH", "/app/media") for command in advised}
    result = run_skep(*shlex.split(command))
    assert (result.code, result.err) == (0, "")
    assert "/app/media" in site.volumes()


@pytest.mark.parametrize(
    ("files", "flags"),
    [
        (MOUNTED | {"a.db": SQLITE}, (*CODE, "--data", "web:/data")),
        (compose("db: {image: 'mysql:8'}"), ()),
        (compose("db: {image: 'postgres:18', volumes: ['pg:/var/lib/postgresql/data']}", "volumes: {pg: }"), ()),
        (
            compose("web: {image: a, expose: [81]}, proxy: {image: traefik, ports: ['80:80']}"),
            (*DOMAIN, "--run=proxy=keep"),
        ),
        (compose("db: {image: postgres}"), ("--data", "none")),
    ],
)
def test_an_update_without_flags_keeps_each_decision(site, files, flags):
    site.added(files, *flags)
    before = contents(Path())
    site.added({}, "--update")
    assert contents(Path()) == before


def test_local_files_raise_no_question_and_add_no_mount(site):
    site.added(MOUNTED, *CODE)
    before = site.service()
    assert "SQLite database a.db" in site.added({"uploads/a.jpg": "a", "a.db": SQLITE, ".env": "A=1"}, "--update")
    assert site.service() == before


@pytest.mark.guard
def test_an_update_gives_a_database_a_volume_only_by_an_answer(site):
    site.added(compose("web: {image: app}"))
    error = site.refused(compose("web: {image: app}, db: {image: 'mysql:8'}"), "--update")
    site.added({}, "--update", *shlex.split(re.search(r"--data [^,]+", error)[0]))
    assert site.volumes("db") == {"/var/lib/mysql": "path.db-mysql"}


@pytest.mark.guard
@pytest.mark.parametrize(
    ("keys", "flags"), [("volumes: ['new:/var/lib/mysql']", ()), ("", ("--data", "none")), ("", ("--data", "db:none"))]
)
def test_an_added_volume_stays(site, keys, flags):
    site.added(compose("db: {image: 'mysql:8'}"))
    site.added(compose(f"db: {{image: 'mysql:8', {keys}}}", "volumes: {new: }"), "--update", *flags)
    assert site.volumes("db") == {"/var/lib/mysql": "path.db-mysql"}


@pytest.mark.guard
def test_an_update_moves_no_volume_for_a_new_major_version(site):
    def postgres(version):
        return compose(f"db: {{image: 'postgres:{version}', volumes: ['./pg:/var/lib/postgresql/data']}}")

    site.added(postgres(17))
    assert "postgres:18 needs it at /var/lib/postgresql:" in site.added(postgres(18), "--update")
    assert site.volumes("db") == {"/var/lib/postgresql/data": "path.pg"}


def test_a_volume_of_the_user_answers_the_question(site):
    site.added(LONE)
    with Path("stacks/shop/compose.yaml").open("a") as file:
        file.write("\nservices: {web: {volumes: ['./db:/db']}}\n")
    assert "a.db" not in site.added({"Dockerfile": f"{DOCKERFILE}ENV URL=sqlite:////db/a.db"}, "--update")


def test_the_answers_for_a_removed_mount_and_service_are_dropped(site):
    site.added(compose("web: {build: ., volumes: ['.:/app']}, db: {image: 'mysql:8'}"), *CODE)
    warnings = site.added(compose("web: {build: .}"), "--update")
    assert "the answer .=code no longer suits a mount" in warnings
    assert "no longer has the service db" in warnings


def test_an_update_misses_the_code_only_until_the_user_chooses_another_stage(site):
    files = compose("web: {build: {target: dev}, volumes: ['.:/app']}")
    site.added(files | {"Dockerfile": "FROM a AS dev\nFROM dev AS final\nCOPY . ."}, *CODE)
    assert "lack its code" in site.added({}, "--update")
    own = Path("stacks/shop/compose.yaml")
    own.write_text(own.read_text() + "services: {web: {build: {target: final}}}\n")
    assert "lack its code" not in site.added({}, "--update")

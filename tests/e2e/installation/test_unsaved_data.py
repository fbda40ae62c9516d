"""Data outside volumes, on both image stores: it is reported and guarded, and a fill keeps every confirmed write."""

import json
import re
import subprocess
import threading
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path

import pytest

from skep.docker.node_image import Entry, example_entries
from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.laptop import Laptop, laptop
from tests.e2e.waiting import eventually
from tests.engines import debian, postgres, restic
from tests.engines.host import NAME_SERVER, HostEngine
from tests.engines.image_stores import CHOOSE_CONTAINERD, has_containerd_store
from tests.engines.receivers import Webhook, webhook
from tests.engines.ssh_hosts import SshHost

pytestmark = [pytest.mark.docker, pytest.mark.slow]

APP = "example/notes:1"
POSTGRES = "postgres:17"
PORTS = {"classic": 8001, "containerd": 8002}
"""By the name of a stack, which is that of its host's image store."""

PROGRAM = """\
import os, signal, sqlite3, threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
import psycopg2

def connect(path):
    if path == "/postgres":
        return psycopg2.connect(host="db", user="postgres", password="kV9-of-db", connect_timeout=2)
    return sqlite3.connect(os.environ["DATABASE"])

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        path, _, row = self.path.partition("?")
        if path == "/uploads":
            os.makedirs("/app/media/new", exist_ok=True)
            if row:
                Path("/app/media/new", row).write_text(row)
            return self.answer([file.read_text() for file in Path("/app/media/new").iterdir() if not row])
        with closing(connect(path)) as database:
            cursor = database.cursor()
            cursor.execute("CREATE TABLE IF NOT EXISTS notes (id int)")
            cursor.execute(f"INSERT INTO notes VALUES ({int(row)})" if row else "SELECT id FROM notes")
            rows = [] if row else cursor.fetchall()
            database.commit()
        self.answer([str(id) for id, in rows])

    def answer(self, rows):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(" ".join(["ok", *rows]).encode())

# An open connection keeps the rows in the -wal. Like many servers, this one goes on serving after SIGTERM.
kept = connect("/sqlite")
kept.execute("PRAGMA journal_mode=WAL")
kept.execute("CREATE TABLE IF NOT EXISTS notes (id int)")
signal.signal(signal.SIGTERM, lambda *_: threading.Timer(2, os._exit, [0]).start())
server = ThreadingHTTPServer(("", 8000), Handler)
os.fork()
server.serve_forever()
"""

QUIET = (
    "cp -r /seed/profile /app; python3 -c \"import shelve; shelve.open('celerybeat-schedule')['a'] = 1\"; sleep 9999"
)
"""Leaves the SQLite files of a browser, and of Celery's scheduler on Python 3.13."""


@dataclass
class Notes:
    """One stack, whose services begin on `host`."""

    laptop: Laptop
    alerts: Webhook
    name: str
    host: SshHost

    @property
    def file(self) -> Path:
        return self.laptop.folder / f"stacks/{self.name}/compose.yaml"

    def write(self) -> None:
        place = {"endpoint_mode": "dnsrr", "placement": {"constraints": [f"node.hostname=={self.host.name}"]}}
        web = {
            "image": APP,
            "command": ["python3", "notes.py"],
            "environment": {"DATABASE": "/app/db.sqlite3"},
            "ports": [{"target": 8000, "published": PORTS[self.name], "mode": "host"}],
            "healthcheck": {"test": "wget -qO- 127.0.0.1:8000/sqlite", "interval": "3s", "start_period": "3m"},
        }
        db = {"image": POSTGRES, "environment": {"POSTGRES_PASSWORD": "kV9-of-db"}}
        quiet = {"image": APP, "command": ["sh", "-c", QUIET], "stop_signal": "SIGKILL"}
        services = {name: {**body, "deploy": place} for name, body in {"web": web, "db": db, "quiet": quiet}.items()}
        crashing = {key: web[key] for key in ("image", "command", "environment")}
        services["crashing"] = {**crashing, "deploy": {**place, "restart_policy": {"delay": "1s"}}}
        stack = {"services": services, "volumes": {}}
        self.laptop.write(f"stacks/{self.name}/compose.yaml", json.dumps(stack))

    @contextmanager
    def editing(self) -> Iterator[dict]:
        stack = json.loads(self.file.read_text())
        yield stack
        self.file.write_text(json.dumps(stack))

    def ask(self, path: str) -> str:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        url = f"http://{self.host.address}:{PORTS[self.name]}{path}"
        with self.laptop.network.engine.network(), opener.open(url, timeout=5) as response:
            return response.read().decode()

    def rows(self, path: str) -> set[int]:
        with suppress(OSError):
            return set(map(int, self.ask(path).split()[1:]))
        return set()

    @contextmanager
    def visitor(self, path: str) -> Iterator[list[int]]:
        """Write rows until the block ends. Yields those that the application has confirmed."""
        confirmed: list[int] = []
        ended = threading.Event()

        def write() -> None:
            for row in count(1):
                with suppress(OSError):
                    if self.ask(f"{path}?{row}").startswith("ok"):
                        confirmed.append(row)
                if ended.wait(0.1):
                    return

        thread = threading.Thread(target=write)
        thread.start()
        try:
            eventually(lambda: len(confirmed) > 20, True)
            yield confirmed
        finally:
            ended.set()
            thread.join()

    def alerted(self, reason: str = "UnsavedDatabase") -> dict[str, dict]:
        problems = (problem for message in self.alerts.accepted() for problem in message["problems"])
        return {problem["name"]: problem for problem in problems if problem["reason"] == reason}

    def advice(self, service: str) -> str:
        """The advice of all problems of a service."""
        problems = json.loads(self.laptop.skep("status", "-o", "json"))["problems"]
        return " ".join(problem["advice"] for problem in problems if problem["name"] == f"{self.name}_{service}")

    def add_mounts(self, service: str, advice: str) -> None:
        """Make the advised edits. Without its constraint, the service may get its volumes on the other host."""
        with self.editing() as stack:
            own = stack["services"][service]
            own["volumes"] = sorted({*re.findall(r"`([\w-]+:/[^`]+)`", advice)})
            stack["volumes"] |= {mount.partition(":")[0]: None for mount in own["volumes"]}
            if "ports" not in own:
                del own["deploy"]["placement"]
            for variable, path in re.findall(r"Change (\w+) so that the application opens (\S+)\. ", advice):
                own["environment"][variable] = path

    def deploy(self, *options: str, exits: int | None = 0) -> str:
        return " ".join(self.laptop.skep("deploy", self.name, "--yes", *options, exits=exits).split())

    def container(self, service: str) -> str:
        """The ID of the service's running container on `host`, or ""."""
        return self.host.docker("ps", "--quiet", f"--filter=name={self.name}_{service}")


def build_app(engine: HostEngine, folder: Path) -> str:
    """Python 3.13, the application, and a real profile of Chromium to copy."""
    options = ("--headless", "--no-sandbox", "--disable-background-networking", "--dump-dom", "about:blank")
    subprocess.run(
        ["unshare", "--net", "chromium", f"--user-data-dir={folder}", *options],
        check=True,
        timeout=180,
        capture_output=True,
    )
    profile = [path for path in folder.rglob("*") if path.is_file() and not path.is_symlink()]
    assert any(path.suffix == ".db" and path.read_bytes().startswith(b"SQLite") for path in profile)
    root = debian.files("python3-django", "python3-psycopg2", "python3-redis", "gunicorn")
    python = postgres.debian_entries(root, ("bin/python3*", "lib/python3*/**/*"))
    entries = [
        *example_entries(),
        *(entry for entry in python if "/django/" not in entry.path),
        *(Entry(f"seed/profile/{path.relative_to(folder)}", path) for path in profile),
        Entry("app", mode=0o777),
        Entry("app/notes.py", text=PROGRAM),
    ]
    return engine.import_image(APP, entries, "ENV PATH=/usr/bin:/bin", "WORKDIR /app", "USER 1000")


@pytest.fixture(scope="module")
def stacks(host_engine: HostEngine, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Notes]]:
    with laptop(host_engine) as computer, ExitStack() as later:
        classic, containerd = computer.boot(2)
        # With a relative link, the job finds the layer itself. Otherwise it would search the whole tree.
        containerd.run(CHOOSE_CONTAINERD.replace("ln -s /var/lib/docker/store", "ln -s docker/store"))
        for image in (
            build_app(host_engine, tmp_path_factory.mktemp("profile")),
            postgres.build_like_official(host_engine, POSTGRES, 17),
            restic.build_restic(host_engine, HELPER_IMAGE),
        ):
            computer.network.hub.publish(image)
        with host_engine.network():
            alerts = later.enter_context(webhook(NAME_SERVER))
        computer.init()
        computer.skep("secret", "set", "alerts", text=alerts.url)
        computer.write("skep.toml", '[notify.ops]\nurl_file = "secrets/alerts.age"\nupdate_s = 5\n')
        found = {name: Notes(computer, alerts, name, host) for name, host in zip(PORTS, computer.hosts, strict=True)}
        for notes in found.values():
            notes.write()
        with computer.explaining_failures():
            computer.install()
        assert [has_containerd_store(host) for host in (classic, containerd)] == [False, True]
        yield found


@pytest.fixture(params=PORTS)
def notes(stacks: dict[str, Notes], request: pytest.FixtureRequest) -> Notes:
    return stacks[request.param]


def test_each_database_raises_an_alert_and_nothing_else_does(stacks: dict[str, Notes]) -> None:
    notes = stacks["classic"]
    services = {f"{stack}_{service}" for stack in PORTS for service in ("web", "db", "crashing")}
    eventually(lambda: set(notes.alerted()), services)
    assert "/app/db.sqlite3" in notes.alerted()["classic_web"]["cause"]
    assert "all of containerd_web:/app/db.sqlite3 (no backup)" in notes.laptop.skep("status")
    for one in stacks.values():
        [container] = one.host.docker("ps", "--quiet", f"--filter=name={one.name}_quiet").split()
        assert one.host.docker("exec", container, "head", "-c6", "celerybeat-schedule") == "SQLite"
    findings = json.loads(notes.laptop.call("skep", "doctor", "-o", "json").stdout)["findings"]
    details = [finding["detail"] for finding in findings if finding["check"] == "mounts"]
    assert (len(details), "_quiet" in "".join(details)) == (2, False)
    notes.laptop.skep("restart", "containerd", "quiet", "--wait")


def test_postgres_in_an_anonymous_volume_keeps_every_row(notes: Notes) -> None:
    advice = notes.advice("db")
    with notes.visitor("/postgres") as confirmed:
        assert "would delete the database" in notes.laptop.skep("stack", "stop", notes.name, "db", exits=1)
        notes.add_mounts("db", advice)
        assert f"volume {notes.name}_db-database gets the database" in notes.deploy()
        before = len(confirmed)
        eventually(lambda: len(confirmed) > before, True)
    assert notes.rows("/postgres") >= set(confirmed)
    eventually(lambda: notes.advice("db"), "", poll_s=3)


def test_the_engine_s_lists_stand_in_for_the_script(notes: Notes) -> None:
    notes.ask("/uploads?0")
    image = notes.host.docker("images", "--quiet", HELPER_IMAGE.partition(":")[0]).split()[0]
    notes.host.docker("rmi", "--force", image)
    told = " ".join(notes.laptop.skep("restart", notes.name, exits=1).split())
    assert f"{notes.name}_web would delete the database /app/db.sqlite3 and the uploads in /app/media" in told
    assert "_quiet" not in told


def test_sqlite_and_uploads_keep_every_write_although_the_leader_dies_in_the_fill(notes: Notes) -> None:
    laptop = notes.laptop
    large = "mkdir /app/media/old; for n in $(seq 200); do head -c 1000000 /dev/urandom >/app/media/old/$n; done"
    digest = "cat /app/media/old/* | md5sum"
    before = notes.host.docker("exec", notes.container("web"), "sh", "-c", f"{large}; {digest}")
    with notes.visitor("/sqlite") as rows, notes.visitor("/uploads") as uploads:
        with notes.editing() as stack:
            stack["services"]["web"]["environment"]["RELEASE"] = "2"
        notes.add_mounts("web", notes.deploy(exits=1))
        with laptop.start("skep", "deploy", notes.name, "--yes") as deploy:
            filler = ("ps", "-aq", "--filter=name=web-media.filler")
            eventually(lambda: bool(notes.host.docker(*filler)) or deploy.poll() is not None, True, poll_s=0.1)
            was_copying = deploy.poll() is None
            for host in laptop.hosts:
                host.call("systemctl kill --signal=KILL skep")
            output = deploy.communicate(timeout=600)
        assert (was_copying, deploy.returncode) == (True, 0), output
        counts = len(rows), len(uploads)
        eventually(lambda: len(rows) > counts[0] and len(uploads) > counts[1], True)
    assert (notes.rows("/sqlite") >= set(rows), notes.rows("/uploads") >= set(uploads)) == (True, True)
    assert notes.host.docker("exec", notes.container("web"), "sh", "-c", digest) == before
    eventually(lambda: notes.advice("web"), "", poll_s=3)
    assert "would start without its data" in " ".join(laptop.skep("rollback", notes.name, exits=1).split())


def test_the_first_database_returns_after_ten_crashes(notes: Notes) -> None:
    def ask(query: str) -> str:
        wget = f"wget -qO- '127.0.0.1:8000/sqlite{query}'"
        return notes.laptop.call("skep", "exec", f"{notes.name}_crashing", "--", "sh", "-c", wget).stdout

    first = notes.container("crashing")
    assert ask("?40") == "ok"
    eventually(lambda: bool(notes.advice("crashing")), True, poll_s=3)
    killed = ""
    for _ in range(10):
        eventually(lambda killed=killed: notes.container("crashing") not in ("", killed), True)
        killed = notes.container("crashing")
        notes.host.docker("kill", killed)
    eventually(lambda: f"{notes.name}_crashing" in notes.alerted("ContainerKept"), True)
    eventually(lambda: ask(""), "ok")
    notes.add_mounts("crashing", notes.advice("crashing"))
    assert f"{first} started" in notes.deploy(exits=1)
    notes.deploy("--fill", f"{notes.name}_crashing-database={first}")
    eventually(lambda: ask(""), "ok 40")
    eventually(lambda: notes.host.docker("ps", "-aq", "--filter=name=skep-kept"), "")
    eventually(lambda: notes.advice("crashing"), "", poll_s=3)

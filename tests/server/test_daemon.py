"""`skep serve` as it is put together: what it starts without, what it offers, and how it says that it can't."""

import asyncio
import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from skep.server.assembly import check_host
from skep.settings import load
from tests.engines.certificates import Authority
from tests.other_user import as_somebody_else

pytestmark = pytest.mark.slow

SKEP = Path(sys.executable).parent / "skep"
WITHIN_S = 30


def environment(state: Path) -> dict[str, str]:
    """A host without an engine: the chosen docker context does not exist."""
    inherited = {k: v for k, v in os.environ.items() if not k.startswith(("SKEP_", "DOCKER_"))}
    own = {"SKEP_STATE_DIR": str(state), "INFRAKIT_PLUGINS_DIR": str(state / "plugins")}
    return inherited | own | {"DOCKER_CONTEXT": "nowhere", "DOCKER_CONFIG": str(state)}


class Served:
    """A server on a state directory of its own, and the command line for it."""

    def __init__(self, state: Path, *flags: str) -> None:
        self.environ = environment(state)
        self._socket = state / "skep.sock"
        self.process = subprocess.Popen(
            [SKEP, "serve", *flags], env=self.environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def wait(self) -> None:
        deadline_s = time.monotonic() + WITHIN_S
        while not self._socket.exists():
            assert self.process.poll() is None, self.process.stdout and self.process.stdout.read()
            assert time.monotonic() < deadline_s
            time.sleep(0.02)

    def run(self, *words: str, document: Mapping[str, object] | None = None) -> tuple[int, str]:
        """Exit code, and all that was said."""
        done = subprocess.run(
            [SKEP, *words],
            env=self.environ,
            input=json.dumps(document) if document else None,
            capture_output=True,
            text=True,
            timeout=WITHIN_S,
            check=False,
        )
        return done.returncode, done.stdout + done.stderr


@contextmanager
def served(state: Path, *flags: str) -> Iterator[Served]:
    server = Served(state, *flags)
    try:
        server.wait()
        yield server
    finally:
        server.process.terminate()
        assert server.process.wait(WITHIN_S) == 0


def answered(port: int, path: str, context: ssl.SSLContext | None = None) -> int:
    """The status of the first answer; the two listeners open side by side."""
    deadline_s = time.monotonic() + WITHIN_S
    while True:
        connection = (
            HTTPSConnection("127.0.0.1", port, timeout=WITHIN_S, context=context)
            if context
            else HTTPConnection("127.0.0.1", port, timeout=WITHIN_S)
        )
        try:
            connection.request("GET", path)
            return connection.getresponse().status
        except ConnectionRefusedError:
            assert time.monotonic() < deadline_s
            time.sleep(0.02)
        finally:
            connection.close()


def group(plugin: str, size: int, **properties: object) -> dict[str, object]:
    return {
        "ID": "cattle",
        "Properties": {
            "Allocation": {"Size": size},
            "Instance": {"Plugin": plugin, "Properties": properties},
            "Flavor": {"Plugin": "flavor-vanilla", "Properties": {"Init": ["true"]}},
        },
    }


def test_it_starts_without_an_engine_and_without_clusters(tmp_path: Path) -> None:
    with served(tmp_path) as server:
        assert "No groups" in server.run("status")[1]


def test_without_the_engine_that_runs_its_machines_it_says_so_and_ends(tmp_path: Path) -> None:
    (tmp_path / "m" / "worker-1").mkdir(parents=True)
    server = Served(tmp_path)
    said, _ = server.process.communicate(timeout=WITHIN_S)
    assert server.process.returncode == 1
    assert "docker context 'nowhere'" in said


WITH_A_BUG = """
from skep.cli.main import main
from skep.server import daemon

async def collect_while_busy():
    raise KeyError("a bug")

daemon.collect_while_busy = collect_while_busy
main(["serve", "--log-format=json", "--web-listen=off"])
"""


def test_a_bug_that_ends_it_is_named_and_logged_with_its_place(tmp_path: Path) -> None:
    environment = {"SKEP_STATE_DIR": str(tmp_path), "DOCKER_CONTEXT": "nowhere"}
    command = [sys.executable, "-c", WITH_A_BUG]
    run = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=WITHIN_S, check=False)
    *_, logged, last = run.stderr.splitlines()
    assert "in collect_while_busy" in json.loads(logged)["exception"]
    assert (run.returncode, "internal error: KeyError: 'a bug'" in last) == (70, True)


LIBRARIES_SPEAK = """
import logging, warnings
from skep.system.logs import configure
configure("info", "json")
logging.getLogger("asyncio").error("Task exception was %s retrieved", "never", exc_info=ValueError("x"))
warnings.warn("an old call")
"""


def test_lines_of_libraries_have_the_format_of_the_log() -> None:
    run = subprocess.run([sys.executable, "-c", LIBRARIES_SPEAK], capture_output=True, text=True, check=True)
    error, warning = map(json.loads, run.stderr.splitlines())
    assert (error["level"], error["logger"], error["event"]) == (
        "error",
        "asyncio",
        "Task exception was never retrieved",
    )
    assert "ValueError: x" in error["exception"]
    assert (warning["level"], warning["event"]) == ("warning", "an old call")


def test_malformed_requests_are_debug_lines_in_json(tmp_path: Path, free_port: int) -> None:
    flags = ("--cluster", f"lab=tcp://127.0.0.1:{free_port}", "--log-format", "json", "--log-level", "debug")
    upgrade = b"GET /healthz HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: h2c\r\n\r\n"
    with served(tmp_path, *flags) as server:
        for request in (b"nonsense\r\n\r\n", upgrade):
            with socket.socket(socket.AF_UNIX) as client:
                client.connect(str(tmp_path / "skep.sock"))
                client.sendall(request)
                assert client.recv(100).startswith(b"HTTP/1.1 ")
    assert server.process.stdout
    lines = [line for line in map(json.loads, server.process.stdout) if "logger" in line]
    assert {line["level"] for line in lines} == {"debug"}
    assert lines[0]["event"] == "Invalid HTTP request received."


def test_without_an_engine_it_serves_the_clusters_of_the_settings(tmp_path: Path, free_port: int) -> None:
    with served(tmp_path, "--cluster", f"lab=tcp://127.0.0.1:{free_port}") as server:
        code, said = server.run("apply", "-f", "-", document=group("instance-docker", 1))
        assert (code, "docker context 'nowhere'" in said) == (1, True)
        code, said = server.run("image", "example")
        assert (code, "docker context 'nowhere'" in said) == (1, True)
        code, said = server.run("apply", "-f", "-", document={"Name": "web", "Image": "web:1", "Count": 1})
        assert code == 0, said
        code, said = server.run("cluster", "ls", "-o", "json")
        [cluster] = json.loads(said)
        assert (cluster["name"], cluster["kind"], cluster["engines"][0]["state"]) == ("lab", "unknown", "silent")
    assert server.process.stdout
    log = server.process.stdout.read()
    assert ("lab" in log, "cannot create machines" in log) == (True, False)


@pytest.mark.parametrize("plugin", ["instance-file", "instance-simulator"])
def test_machines_that_need_no_engine_are_made(tmp_path: Path, free_port: int, plugin: str) -> None:
    with served(tmp_path, "--cluster", f"lab=tcp://127.0.0.1:{free_port}") as server:
        code, said = server.run("apply", "-f", "-", "--wait", "--timeout", "20s", document=group(plugin, 3))
        assert code == 0, said
        files = list((tmp_path / "instances").glob("instance-*"))
        assert len(files) == (3 if plugin == "instance-file" else 0)


def test_plugins_with_a_socket_are_found_beside_those_that_are_built_in(tmp_path: Path) -> None:
    """A program that comes later is found as well; a name that nobody has is told with what there is."""
    machines = tmp_path / "machines"
    with served(tmp_path, "--cluster", "lab=tcp://127.0.0.1:1") as server:
        code, said = server.run("apply", "-f", "-", document=group("elsewhere", 2))
        assert code == 1
        assert "Properties.Instance.Plugin: Plugin not found: elsewhere; built-in plugins: flavor-combo, " in said
        words = [SKEP.with_name("infrakit-instance-file"), "--name", "elsewhere", "--dir", machines]
        program = subprocess.Popen(words, env=server.environ, stderr=subprocess.DEVNULL)
        try:
            deadline_s = time.monotonic() + WITHIN_S
            while not (tmp_path / "plugins" / "elsewhere").exists():
                assert time.monotonic() < deadline_s
                time.sleep(0.02)
            code, said = server.run("apply", "-f", "-", "--wait", "--timeout", "20s", document=group("elsewhere", 2))
            assert code == 0, said
            assert len(list(machines.glob("instance-*"))) == 2
        finally:
            program.terminate()
            program.wait(WITHIN_S)


def test_down_tells_which_files_it_removed_and_leaves_those_of_others(tmp_path: Path) -> None:
    folder = tmp_path / "instances"
    with served(tmp_path, "--cluster", "lab=tcp://127.0.0.1:1") as server:
        code, said = server.run("apply", "-f", "-", "--wait", "--timeout", "20s", document=group("instance-file", 2))
        assert code == 0, said
        (folder / "notes.txt").touch()
    made = sorted(file.name for file in folder.glob("instance-*"))
    code, said = server.run("down", "-o", "json")
    assert (code, sorted(json.loads(said))) == (0, [f"file {name}" for name in made])
    assert list(folder.iterdir()) == [folder / "notes.txt"]
    (folder / "notes.txt").unlink()
    assert server.run("down", "-o", "json") == (0, "[]\n")
    assert not folder.exists()


def test_http_on_loopback_is_served_beside_the_socket_when_asked_for(tmp_path: Path, free_port: int) -> None:
    flags = ("--cluster", "lab=tcp://127.0.0.1:1", "--insecure-http", f"127.0.0.1:{free_port}")
    with served(tmp_path, *flags) as server:
        assert answered(free_port, "/healthz") == 200
        assert server.run("status")[0] == 0


def test_the_web_page_is_served_by_default_and_its_key_is_not_logged(tmp_path: Path) -> None:
    with served(tmp_path, "--cluster", "lab=tcp://127.0.0.1:1", "--log-level", "debug") as server:
        link = urlsplit(server.run("open", "--print")[1].strip())
        assert (link.hostname, answered(link.port, "/"), answered(link.port, "/v1/status")) == ("127.0.0.1", 200, 401)
    log, _ = server.process.communicate()
    assert link.netloc in log
    assert link.fragment.rpartition(".")[2] not in log


def test_the_web_page_can_be_turned_off(tmp_path: Path) -> None:
    with served(tmp_path, "--cluster", "lab=tcp://127.0.0.1:1", "--web-listen", "off") as server:
        code, output = server.run("open")
    assert (code, "the web page is turned off" in output) == (1, True)


def test_https_is_served_beside_the_socket_when_asked_for(tmp_path: Path, free_port: int) -> None:
    files = Authority(tmp_path / "ca").issue("both", "127.0.0.1")
    tls = ("--tls-cert", files.cert, "--tls-key", files.key, "--tls-client-ca", files.ca)
    with served(tmp_path, "--cluster", "lab=tcp://127.0.0.1:1", "--tls-listen", f"127.0.0.1:{free_port}", *tls):
        context = ssl.create_default_context(cafile=files.ca)
        context.load_cert_chain(files.cert, files.key)
        assert answered(free_port, "/healthz", context) == 200


def test_certificates_of_no_use_end_it_before_anything_is_begun(tmp_path: Path) -> None:
    files = Authority(tmp_path / "ca").issue("both", "127.0.0.1")
    state, missing = tmp_path / "state", str(tmp_path / "none.pem")
    state.mkdir()
    tls = ("--tls-cert", files.cert, "--tls-key", missing, "--tls-client-ca", files.ca)
    server = Served(state, "--cluster", "lab=tcp://127.0.0.1:1", "--tls-listen", "127.0.0.1:1", *tls)
    said, _ = server.process.communicate(timeout=WITHIN_S)
    assert server.process.returncode == 1
    assert said.splitlines()[-1].endswith(f"can't read the key {missing}: No such file or directory")
    assert list(state.iterdir()) == []


def test_an_address_that_is_taken_ends_it_with_the_reason(tmp_path: Path) -> None:
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other.listen()
        address = f"127.0.0.1:{other.getsockname()[1]}"
        server = Served(tmp_path, "--cluster", "lab=tcp://127.0.0.1:1", "--insecure-http", address)
        said, _ = server.process.communicate(timeout=WITHIN_S)
    assert server.process.returncode == 1
    assert address in said.splitlines()[-1]


def test_a_cluster_of_the_settings_with_the_name_of_a_stored_one_is_refused_at_the_start(tmp_path: Path) -> None:
    managers = group("instance-simulator", 0)
    managers["Properties"] |= {  # type: ignore[operator]
        "Allocation": {"LogicalIDs": ["10.9.0.1"]},
        "Flavor": {"Plugin": "flavor-swarm", "Properties": {"Type": "manager"}},
    }
    nodes = f"cattle=unix://{tmp_path}/{{address}}"
    with served(tmp_path, "--cluster", "lab=tcp://127.0.0.1:1", "--node-endpoint", nodes) as server:
        code, said = server.run("apply", "-f", "-", document=managers)
        assert code == 0, said
    server = Served(tmp_path, "--cluster", "cattle=tcp://127.0.0.1:1")
    said, _ = server.process.communicate(timeout=WITHIN_S)
    assert server.process.returncode == 1
    assert "cluster cattle is defined both in the settings" in said


def test_a_state_directory_that_can_not_be_made_is_told(tmp_path: Path) -> None:
    below = "/proc/nowhere/state"
    run = subprocess.run(
        [SKEP, "serve", "--state-dir", below], env=environment(tmp_path), capture_output=True, text=True, check=False
    )
    assert (run.returncode, run.stdout) == (1, "")
    assert run.stderr.startswith(f"skep: the store {below}/skep.db can't be used: ")


def test_a_state_directory_that_is_removed_is_told_and_written_anew(tmp_path: Path, free_port: int) -> None:
    state = tmp_path / "state"
    state.mkdir()
    with served(state, "--cluster", f"lab=tcp://127.0.0.1:{free_port}") as server:
        code, _ = server.run("apply", "-f", "-", document={"Name": "web", "Image": "web:1", "Count": 1})
        assert code == 0
        shutil.rmtree(state)
        server.wait()
        assert "web" in server.run("workload", "ls")[1]
    assert server.process.stdout is not None
    assert f"the state directory {state} was removed while skep was running" in server.process.stdout.read()


def test_what_was_backed_up_from_a_running_server_is_served_after_a_restore(tmp_path: Path, free_port: int) -> None:
    state, backup, lab = tmp_path / "state", str(tmp_path / "b"), ("--cluster", f"lab=tcp://127.0.0.1:{free_port}")
    state.mkdir()
    with served(state, *lab) as server:
        server.run("apply", "-f", "-", document={"Name": "web", "Image": "web:1", "Count": 1})
        assert server.run("backup", backup) == (0, f"backed up {state} to {backup}: 1 spec\n")
        code, said = server.run("restore", backup)
        assert (code, "is in use by process" in said) == (1, True)
        server.run("workload", "free", "web")
    code, said = server.run("restore", backup)
    assert (code, "--force" in said) == (1, True)
    assert server.run("restore", backup, "--force") == (0, f"restored {state}: 1 spec\n")
    with served(state, *lab) as server:
        assert "web" in server.run("workload", "ls")[1]


def test_a_user_who_may_not_open_the_engines_socket_has_no_engine() -> None:
    with tempfile.TemporaryDirectory(dir="/tmp") as folder, socket.socket(socket.AF_UNIX) as engine:
        Path(folder).chmod(0o755)
        engine.bind(f"{folder}/docker.sock")
        Path(folder, "docker.sock").chmod(0)
        settings = load({}, {"SKEP_ENGINE": f"unix://{folder}/docker.sock", "SKEP_STATE_DIR": folder})
        with as_somebody_else():
            host = asyncio.run(check_host(settings))
    assert (host.endpoint, "the docker group" in str(host.error)) == ("", True)

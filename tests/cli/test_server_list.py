"""Commands with --server: TLS, servers that fail, and responses while no server leads."""

import json
import os
import shutil
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path
from unittest.mock import Mock

import pytest

from skep import __version__
from skep.api import gateway
from skep.cli.commands import workload_logs
from skep.cli.connection import event_polls, polling, server_list
from skep.cli.connection.client import UNKNOWN_OUTCOME
from skep.cli.connection.event_stream import EventStream
from skep.cli.connection.find_server import find_client
from skep.cli.terminal.errors import CommandError, ConnectionLostError
from skep.cli.top.feed import Feed
from skep.cli.top.screen import Screen
from skep.cli.top.text import text_of
from skep.cli.waits import wait
from skep.system.blocking_http import Response
from tests.api.front_double import FrontDouble
from tests.api.running import Running
from tests.api.tls_certificates import Pair, Subject, TestAuthority
from tests.api.tls_running import tls_running
from tests.cli.shell import Result, Shell, run_skep
from tests.cli.test_wait import DONE, as_json
from tests.e2e.waiting import eventually
from tests.server_thread import DEADLINE_S

VERSION = f"Skep-Version: {__version__}\r\n"
STALE = "Skep-Stale: 75\r\n"
HANG_UP, FREEZE = b"", b"freeze"
SCALE = ("workload", "scale", "web", "3")
READY = {"groups": [], "stacks": [], "workloads": [as_json(DONE)]}


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """A busy host must not make a live server miss a time limit."""
    monkeypatch.setattr(server_list, "CONNECT_S", DEADLINE_S)
    monkeypatch.setattr(server_list, "SECOND_OPINION_S", DEADLINE_S)
    monkeypatch.setattr("skep.cli.commands.leader.ASK_S", DEADLINE_S)
    monkeypatch.setattr(server_list, "HEAD_START_S", DEADLINE_S)
    monkeypatch.setattr(event_polls, "RETRY_S", 0)
    for module in (polling, wait):
        monkeypatch.setattr(module, "POLL_S", 0)


def response(body: object, headers: str = "", status: int = 200) -> bytes:
    text = body if isinstance(body, bytes) else json.dumps(body).encode()
    return f"HTTP/1.1 {status} X\r\n{VERSION}{headers}Content-Length: {len(text)}\r\n\r\n".encode() + text


UNAVAILABLE = response({"error": "the leader is changing", "reason": "Unavailable"}, status=503)
NO_LEADER = response({"error": "nothing was changed", "reason": gateway.NO_LEADER}, status=503)


@contextmanager
def scripted(path: Path, *responses: bytes) -> Iterator[list[str]]:
    """Passes health checks, and gives each other request the next response. The last one is repeated."""
    requests: list[str] = []
    stopped = threading.Event()

    def serve() -> None:
        while not stopped.is_set():
            with suppress(OSError), listener.accept()[0] as connection:
                while (request := connection.recv(1 << 16)).startswith(b"GET /healthz"):
                    connection.sendall(response(b"ok\n"))
                if request:
                    requests.append(request.decode())
                    answer = responses[min(len(requests), len(responses)) - 1]
                    connection.sendall(answer.removesuffix(FREEZE))
                    if answer.endswith(FREEZE):
                        stopped.wait()

    with socket.create_server(str(path), family=socket.AF_UNIX) as listener:
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield requests
        finally:
            stopped.set()
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()


def skep(servers: tuple[object, ...], *arguments: str) -> Result:
    return run_skep(*arguments, "--server", ",".join(map(str, servers)))


def cert_folder(folder: Path, ca: str, pair: Pair) -> str:
    folder.mkdir()
    for name, file in (("ca", ca), ("cert", pair.cert), ("key", pair.key)):
        shutil.copy(file, folder / f"{name}.pem")
    return str(folder)


@pytest.fixture
def url(front: FrontDouble, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    with tls_running(front, tmp_path) as server:
        authority = server.authority
        monkeypatch.setenv("SKEP_CERT_PATH", cert_folder(tmp_path / "ann", authority.ca, authority.issue(Subject())))
        yield f"https://127.0.0.1:{server.port}"


# --- Addresses and TLS


def test_flags_override_the_environment() -> None:
    environ = {"SKEP_SERVER": "unix:///a, /b", "SKEP_SOCKET": "/c"}
    assert find_client({}, environ).flags() == ["--server", "unix:///a,unix:///b"]
    assert find_client({"socket": "/d"}, environ).flags() == ["--socket", "/d"]
    assert find_client({"server": "unix:///e"}, environ).flags() == ["--socket", "/e"]


@pytest.mark.parametrize(
    ("flags", "error"),
    [
        ("--server ,", "names no server"),
        ("--server 127.0.0.1:1", "is not a server's address"),
        ("--server http://127.0.0.1:1", "is not a server's address"),
        ("--server https://127.0.0.1", "is not a server's address"),
        ("--server https://127.0.0.1:x", "is not a server's address"),
        ("--server https://127.0.0.1:1/v1", "is not a server's address"),
        ("--server https://ann:secret@127.0.0.1:1", "cannot contain a user"),
        ("--server https://127.0.0.1:1", "requires a client certificate"),
        ("--server https://127.0.0.1:1 --cert-path /no/such", "cannot read /no/such/ca.pem"),
        ("--server https://127.0.0.1:1 --cert-path ~no-such-user", "cannot read ~no-such-user/ca.pem"),
        ("--server /a --socket /b", "cannot be combined"),
    ],
)
def test_invalid_options_are_explained(flags: str, error: str) -> None:
    result = run_skep("status", *flags.split())
    assert (result.code, error in result.err, "secret" in result.err) == (1, True, False)


def test_changes_logs_and_shells_work_over_tls(url: str, front: FrontDouble, tmp_path: Path) -> None:
    servers = (tmp_path / "dead", url)
    assert (skep(servers, *SCALE).code, front.asked_by) == (0, ["ann"])
    front.containers.add("web.1").write("one", 1)
    assert skep(servers, "workload", "logs", "web", "--no-prefix") == Result(0, "one\n", "")
    data = os.urandom(2_000_000).hex().encode()
    shell = Shell(tmp_path / "unused").process("exec", "web", "cat", given=data, environ={"SKEP_SERVER": url})
    assert (shell.code, shell.out.encode() == data, shell.err) == (3, True, "done\n")
    assert f"and open {url}/\n" in skep((url,), "open").err


def test_a_wrong_certificate_is_named_and_not_waited_for(url: str, tmp_path: Path) -> None:
    other, own = TestAuthority(tmp_path / "other"), tmp_path / "ann"
    rejected = cert_folder(tmp_path / "a", f"{own}/ca.pem", other.issue(Subject()))
    distrustful = cert_folder(tmp_path / "b", other.ca, Pair(f"{own}/cert.pem", f"{own}/key.pem"))
    for folder, reason in ((rejected, f"it rejects {rejected}/cert.pem"), (distrustful, "its certificate fails")):
        result = skep((url,), "wait", "web", "--cert-path", folder)
        assert (f"skep: cannot reach the server at {url}: {reason}" in result.err, "waiting" in result.err) == (
            True,
            False,
        )


# --- Servers that fail


def test_a_change_skips_frozen_servers_and_is_made_once(
    url: str, front: FrontDouble, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server_list, "HEAD_START_S", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as tcp, socket.create_server(f"{tmp_path}/s", family=socket.AF_UNIX):
        client = find_client({"server": f"https://127.0.0.1:{tcp.getsockname()[1]},{tmp_path}/s,{url}"})
        client.post("/v1/workloads/web/retry")
    assert (client.path, front.asked_by) == (url, ["ann"])


def test_one_message_lists_all_servers_with_their_reasons(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server_list, "CONNECT_S", 0.5)
    with socket.create_server(f"{tmp_path}/frozen", family=socket.AF_UNIX):
        result = skep((tmp_path / "dead", tmp_path / "frozen"), *SCALE)
    head, dead, frozen = result.err.splitlines()
    assert (result.code, head, frozen) == (1, "skep: cannot reach any server:", f"  {tmp_path}/frozen: no response")
    assert dead.startswith(f"  {tmp_path}/dead: ")


@pytest.mark.parametrize("failure", [HANG_UP, FREEZE, UNAVAILABLE, response([], STALE)], ids=range(4))
def test_a_read_moves_to_the_next_server_and_stays_there(
    server: Running, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failure: bytes
) -> None:
    with scripted(tmp_path / "s", failure) as requests:
        client = find_client({"server": f"{tmp_path}/s,{server.path}"})
        if failure is FREEZE:
            monkeypatch.setattr(server_list, "QUIET_S", 0.01)
            monkeypatch.setattr(server_list, "HEAD_START_S", 0.01)
        names = [view["name"] for _ in range(2) for view in client.get("/v1/workloads")]
    assert (names, len(requests) <= 1) == (["web", "web"], True)


@pytest.mark.parametrize(
    ("failure", "error"),
    [(HANG_UP, UNKNOWN_OUTCOME), (UNAVAILABLE, "the leader is changing"), (NO_LEADER, "")],
    ids=range(3),
)
def test_a_change_is_sent_again_only_if_it_reached_no_leader(
    server: Running, front: FrontDouble, tmp_path: Path, failure: bytes, error: str
) -> None:
    with scripted(tmp_path / "s", failure) as requests:
        result = skep((tmp_path / "s", server.path), *SCALE)
    assert (len(requests), error in result.err) == (1, True)
    assert (result.code, len(front.asked_by)) == ((1, 0) if error else (0, 1))


def test_a_stream_leaves_a_server_that_freezes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    stream = EventStream(find_client({"server": f"{tmp_path}/a,{tmp_path}/b"}), "/stream")
    begun = b"HTTP/1.1 200 OK\r\n\r\ndata: 1\n\n"
    with scripted(tmp_path / "a", begun + FREEZE), scripted(tmp_path / "b", response(b"data: 2\n\n")):
        events = iter(stream)
        assert next(events) == ("message", 1)
        monkeypatch.setattr(server_list, "QUIET_S", 0.01)
        monkeypatch.setattr(server_list, "HEAD_START_S", 0.01)
        with pytest.raises(ConnectionLostError, match="/a: it stopped responding"):
            next(events)
        assert list(stream) == [("message", 2)]


# --- Round trips


def test_only_a_read_soon_after_a_response_needs_no_probe(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    probes = Mock(wraps=server_list._probed)
    monkeypatch.setattr(server_list, "_probed", probes)
    monkeypatch.setattr(server_list, "RECENT_S", DEADLINE_S)
    with scripted(tmp_path / "a", response([])):
        client = find_client({"server": f"{tmp_path}/a,{tmp_path}/b"})
        client.get("/first")
        client.get("/second")
        assert probes.call_count == 1
        client.post("/change")
        assert probes.call_count == 2
        monkeypatch.setattr(server_list, "RECENT_S", 0)
        client.get("/later")
        assert probes.call_count == 3


def test_reads_leave_together_and_no_response_is_reused(tmp_path: Path) -> None:
    with scripted(tmp_path / "a", *map(response, range(5))) as requests:
        client = find_client({"server": f"{tmp_path}/a,{tmp_path}/b"})
        with client.reading_together("/first", "/second", "/unused"):
            assert client.get("/first") == 0
            eventually(lambda: len(requests), 3)
            assert client.get("/second") == 1
            assert client.get("/second") == 3
        assert client.get("/unused") == 4


@pytest.mark.parametrize("failure", [HANG_UP, FREEZE, UNAVAILABLE, response("old", STALE)], ids=range(4))
def test_a_read_that_left_early_moves_to_the_next_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failure: bytes
) -> None:
    with scripted(tmp_path / "a", response("a"), failure, response("a")), scripted(tmp_path / "b", response("b")):
        client = find_client({"server": f"{tmp_path}/a,{tmp_path}/b"})
        with client.reading_together("/second", "/third"):
            assert client.get("/first") == "a"
            if failure is FREEZE:
                monkeypatch.setattr(server_list, "QUIET_S", 0.01)
                monkeypatch.setattr(server_list, "HEAD_START_S", 0.01)
            assert [client.get("/second"), client.get("/third")] == ["b", "b"]


# --- Changes of leader


def test_stale_data_is_printed_with_one_warning(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with scripted(tmp_path / "a", response([], "Skep-Stale: 900\r\n")), scripted(tmp_path / "b", response([], STALE)):
        result = skep((tmp_path / "a", tmp_path / "b"), "cluster", "ls", "-o", "json")
        client = find_client({"server": f"{tmp_path}/a"})
        assert (client.get("/v1/groups"), client.get("/v1/stacks")) == ([], [])
    assert (result.code, result.out) == (0, "[]\n")
    assert result.err.startswith("skep: warning: no server leads, and this data is 1m old. ")
    assert capsys.readouterr().err.count("15m old") == 1


def test_the_warning_names_an_unreachable_leader(tmp_path: Path) -> None:
    with scripted(tmp_path / "a", response([], "Skep-Stale: 0\r\nSkep-Leader: b\r\n")):
        result = skep((tmp_path / "a",), "cluster", "ls")
    assert result.err.startswith("skep: warning: the server cannot reach the leader, and this data is not current. ")


def test_a_slow_response_is_announced_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    told, lines = threading.Event(), list[str]()

    def show(failure: CommandError) -> None:
        lines.append(str(failure))
        told.set()

    def respond(*_: object) -> Response:
        told.wait(DEADLINE_S)
        return Response(200, {"skep-version": __version__}, b"[]")

    client = find_client({"socket": f"{tmp_path}/s"})
    monkeypatch.setattr("skep.cli.connection.client.NOTICE_S", 0)
    monkeypatch.setattr(CommandError, "show", show)
    monkeypatch.setattr(client, "_exchange", respond)
    assert (client.get("/v1/groups"), client.get("/v1/stacks")) == ([], [])
    assert [line.partition(",")[0] for line in lines] == [f"still waiting for the server at {tmp_path}/s"]


def test_logs_wait_for_a_leader_and_resume_on_the_next_server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def stream(text: str, end: bytes = b"") -> bytes:
        line = {"replica": "web.1", "node": "n", "stream": "stdout", "text": text}
        return response(f"id: {text}\nevent: lines\ndata: {json.dumps([line])}\n\n".encode() + end)

    monkeypatch.setattr(workload_logs, "RECONNECT_S", 0)
    first, second = (UNAVAILABLE, stream("one"), UNAVAILABLE), (UNAVAILABLE, stream("two", b"event: end\ndata: {}\n\n"))
    with scripted(tmp_path / "a", *first), scripted(tmp_path / "b", *second) as requests:
        result = skep((tmp_path / "a", tmp_path / "b"), "workload", "logs", "web", "--no-prefix")
    assert (result.code, result.out, "Last-Event-ID: one\r\n" in requests[-1]) == (0, "one\ntwo\n", True)
    assert "skep: the leader is changing; reconnecting\n" in result.err


def test_a_wait_outlasts_a_change_of_leader_and_distrusts_stale_data(tmp_path: Path) -> None:
    script = (response(READY), HANG_UP, UNAVAILABLE, response(READY, STALE), response(READY))
    with scripted(tmp_path / "a", *script) as requests:
        result = skep((tmp_path / "a",), "wait", "web")
    assert (result.code, len(requests), "no server leads: waiting" in result.err) == (0, len(script), True)
    with scripted(tmp_path / "b", response(READY, STALE)):
        result = skep((tmp_path / "b",), "wait", "web", "--timeout", "0")
    assert (result.code, "the result is unknown: no server leads" in result.err) == (1, True)


@pytest.mark.parametrize("interruption", [HANG_UP, UNAVAILABLE, response([]), response([], "Skep-Leader: b\r\n")])
def test_events_with_reused_numbers_are_neither_lost_nor_doubled(tmp_path: Path, interruption: bytes) -> None:
    one, lost, two, three = ({"seq": seq, "atSeconds": at_s} for seq, at_s in ((1, 1), (2, 2), (2, 9), (3, 9)))
    with scripted(tmp_path / "s", response([one, lost]), interruption, response([one, two, three])) as requests:
        polls = event_polls.poll_events(find_client({"socket": f"{tmp_path}/s"}), 0, "/?since={}".format, list)
        assert list(islice(filter(None, polls), 2)) == [[one, lost], [two, three]]
    assert [request.partition("&")[0] for request in requests] == [f"GET /?since={number}" for number in (0, 2, 0)]


def test_top_shows_the_age_of_stale_data(server: Running, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skep.cli.top.feed.RECONNECT_S", 0)
    snapshot = json.dumps(server.request("GET", "/v1/overview")[1]).encode()
    with scripted(tmp_path / "s", response(b"event: snapshot\ndata: %s\n\n" % snapshot, "Skep-Stale: 7200\r\n")):
        feed = Feed(find_client({"socket": f"{tmp_path}/s"}), lambda: None)
        feed._follow_overview()
    assert text_of(Screen().frame(feed.state(), 80, 24)[0]).startswith("No server leads. This screen is 2 h")


# --- skep leader

FOLLOWER = {"server": "b", "role": "follower", "leader": "", "address": "", "term": 7, "store": "etcd://e:2379"}


def test_leader_has_a_row_for_each_server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with scripted(tmp_path / "b", response(FOLLOWER | {"storeAgeSeconds": 42.5, "storeError": "timed out"})):
        table, listed = (skep(("./a", "./b"), "leader", "-o", form) for form in ("table", "json"))
    assert (table.code, listed.code, listed.err.startswith("skep: No server leads.")) == (1, 1, True)
    assert table.out.splitlines() == [
        "SERVER  ROLE         LEADER  ADDRESS  TERM  STORE          CONTACT  URL",
        "-       unreachable  -       -        -     -              -        ./a",
        "b       follower     -       -        7     etcd://e:2379  42s ago  ./b",
        "",
        "./a: No such file or directory",
        "b cannot use the store: timed out",
        "No server leads. Containers keep running, but nothing is repaired or changed.",
    ]
    assert {row["url"]: row["role"] for row in json.loads(listed.out)} == {"./a": "unreachable", "./b": "follower"}
    assert skep(("./a", "./c"), "leader").err.startswith("skep: cannot reach any server:\n  ./a: No such file")


@pytest.mark.parametrize(
    ("other", "code", "remark"),
    [
        ({"leaderError": "connection refused"}, 0, "b cannot reach the leader a at a:7538: connection refused\nIf"),
        ({"store": "etcd://f:2379"}, 0, "a:7538"),
        ({"leader": "b", "address": "b:7538"}, 1, "different leaders: a and b. "),
        ({"leader": "b", "address": "", "store": "/skep.db"}, 1, "different stores: /skep.db and etcd://e:2379. "),
    ],
    ids=["cut off", "another member of etcd", "two leaders", "two stores"],
)
def test_leader_names_faults_between_servers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, other: dict[str, str], code: int, remark: str
) -> None:
    monkeypatch.setattr("skep.cli.commands.leader.SETTLE_S", 0)
    view = FOLLOWER | {"leader": "a", "address": "a:7538", "storeAgeSeconds": 0}
    with scripted(tmp_path / "a", response(view)), scripted(tmp_path / "b", response(view | other)):
        result = skep((tmp_path / "a", tmp_path / "b"), "leader")
    assert (result.code, remark in result.out) == (code, True)


def test_take_with_several_servers_lists_their_names(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with scripted(tmp_path / "second", response(FOLLOWER)) as requests:
        result = skep(("./first", "./second"), "leader", "take")
    assert (result.code, [request.split()[0] for request in requests]) == (1, ["GET"])
    assert result.err.splitlines() == [
        "skep: name only the server that should lead:",
        "  skep leader take --server ./first # name unknown, unreachable",
        "  skep leader take --server ./second # b, follower",
    ]


def test_take_needs_exactly_one_server(server: Running, tmp_path: Path) -> None:
    assert "name only the server that should lead" in skep((server.path, tmp_path / "b"), "leader", "take").err
    assert json.loads(skep((server.path,), "leader", "take", "-o", "json").out)[0]["role"] == "leader"

"""Receivers in a real `skep serve`: its start, `notify test`, `config check`, and `status` for one that fails."""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.e2e.waiting import eventually
from tests.engines.receivers import TOKEN, webhook
from tests.server.test_daemon import environment, served


@pytest.mark.slow
def test_a_receiver_is_tested_and_its_token_appears_nowhere() -> None:
    with webhook() as hook, tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "skep.toml").write_text(
            f'[notify.ops]\nurl = "{hook.url}"\nsecret = "{TOKEN * 2}"\n[notify.alive]\nheartbeat = "{hook.url}"\n'
        )
        hook.status, hook.reply = 403, f"no such key:\n\x1b{TOKEN}".encode()
        with served(Path(folder), "--log-level", "debug") as server:
            code, refused = server.run("notify", "test", "ops")
            assert (code, refused) == (1, "no such key: ***\nskep: the test did not reach receiver ops: HTTP 403\n")
            eventually(lambda: "receiver/alive: heartbeats do not reach it" in server.run("status")[1], True)
            shown = [server.run(*words.split())[1] for words in ("status -o json", "config check", "top --once")]
            assert "http, signed: needs-you, resolved" in shown[1]

            hook.status, hook.reply = 200, b"thanks"
            assert server.run("notify", "test", "ops") == (0, "Receiver ops accepted the test: HTTP 200\nthanks\n")
            answer = json.loads(server.run("notify", "test", "alive", "-o", "json")[1])
            assert answer == {"accepted": True, "status": "HTTP 200", "detail": "thanks"}
            hook.reply = b"{}"
            assert server.run("notify", "test", "alive") == (0, "Receiver alive accepted the test: HTTP 200\n")
            unknown = "skep: the server was started without [notify.mail]; receivers: ops, alive\n"
            assert server.run("notify", "test", "mail") == (1, unknown)
            server.process.terminate()
            assert server.process.stdout is not None
            shown.append(server.process.stdout.read())
    assert [one.json["title"] for one in hook.requests if one.method == "POST"] == ["Test from skep"] * 2
    assert TOKEN not in "".join(shown)


@pytest.mark.slow
@pytest.mark.parametrize("command", ["serve", "config check"])
def test_a_missing_apprise_is_an_error_at_the_start(tmp_path: Path, command: str) -> None:
    (tmp_path / "skep.toml").write_text(f'[notify.ops]\nurl = "json://127.0.0.1/{TOKEN}"\n')
    program = "import sys; sys.modules['apprise'] = None; from skep.cli.main import main; main()"
    arguments = [sys.executable, "-c", program, *command.split()]
    done = subprocess.run(
        arguments, env=environment(tmp_path), capture_output=True, text=True, check=False, timeout=180
    )
    assert (done.returncode, done.stderr.split("skep.toml: ")[-1]) == (
        1,
        "notify.ops: this URL needs Apprise: install skep-swarm with the extra `notify`, or use an https:// webhook\n",
    )

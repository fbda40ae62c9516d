"""Checks of `skep exec` that must hold on every kind of cluster. `name` is a running replica of the example image."""

import os
import re
import shlex
import subprocess
from hashlib import sha256
from tempfile import TemporaryFile

from skep.controller.operations.exec_sessions import LEFT_RUNNING
from tests.cli.terminal import ESC, Terminal
from tests.e2e.skep import SKEP, Skep
from tests.e2e.waiting import WITHIN_S, eventually


def shell(skep: Skep, name: str) -> Terminal:
    """A shell at its prompt, in a window of 100 by 30."""
    terminal = Terminal([SKEP, "exec", name], skep.environment, 100, 30)
    terminal.expect("#")
    return terminal


def outcomes(skep: Skep) -> list[str]:
    return [event["message"].partition(": ")[2] for event in skep.read("events") if event["reason"] == "ExecEnded"]


def last_outcome(skep: Skep) -> str:
    return "".join(outcomes(skep)[-1:])


def pipes_carry_binary_data(skep: Skep, name: str, size: int) -> None:
    data = os.urandom(size)
    command = [SKEP, "exec", name, "--", "sh", "-c", "exec 3>&1; tee /dev/fd/3 | sha256sum >&2; exit 7"]
    with TemporaryFile() as stdin:
        stdin.write(data)
        stdin.seek(0)
        done = subprocess.run(
            command, env=skep.environment, stdin=stdin, capture_output=True, timeout=WITHIN_S, check=False
        )
    checksum = sha256(data).hexdigest()
    assert (done.returncode, done.stderr.decode(), sha256(done.stdout).hexdigest()) == (7, f"{checksum}  -\n", checksum)


def either_end_of_a_pipe_may_stop_early(skep: Skep, name: str) -> None:
    run = shlex.join([str(SKEP), "exec", name])
    script = f"{run} seq 500000 | head -1; echo $PIPESTATUS; yes | {run} head -1; echo $?; {run} cat <&-; echo $?"
    done = subprocess.run(
        ["bash", "-c", script], env=skep.environment, input=b"", capture_output=True, timeout=WITHIN_S, check=False
    )
    assert (done.stdout.decode().split(), done.stderr) == (["1", "141", "y", "0", "0"], b"")


def options_and_exit_codes_match_docker(skep: Skep, name: str) -> None:
    options = ["-i", "-u", "1234", "-w", "/bin", "-e", "A=hunter2"]
    assert skep.run("exec", *options, name, "sh", "-c", "echo $(id -u) $PWD $A", text="") == "1234 /bin hunter2\n"
    assert skep.run("exec", "-t", name, "wc", "-c", text="abc") == "abc3\n"
    for words, code in (
        ("hunter2", 127),
        ("/hunter2", 127),
        ("/bin", 126),
        ("-w /hunter2 id", 126),
        ("-t hunter2", 127),
    ):
        done = skep.call("exec", name, *words.split(), text="")
        assert (done.returncode, done.stdout) == (code, ""), done
        assert done.stderr.startswith(f"skep: {name}: the command could not start: ")
    killed = skep.call("exec", name, "sh", "-c", "kill -9 $$", text="")
    assert (killed.returncode, killed.stderr) == (137, "")
    assert "hunter2" not in skep.run("events", "-o", "json") + skep.log.read_text()


def full_screen_programs_work(skep: Skep, name: str) -> None:
    with shell(skep, name) as terminal:
        terminal.type("stty size; until [ \"$(stty size)\" != '30 100' ]; do sleep 0.1; done; stty size\r")
        terminal.expect("\n30 100\n")
        terminal.resize(120, 40)
        terminal.expect("\n40 120\n")
        terminal.type("vi /note; echo saved $(cat /note); rm /note\r")
        terminal.until(lambda: terminal.text.split("\n")[39].startswith("- /note"))
        terminal.type(f"ihello{ESC}")
        terminal.expect("- /note [Modified]")
        terminal.type("ZZ")
        terminal.expect("saved hello")
        terminal.type("top\r")
        terminal.expect("httpd")
        terminal.type("q")
        terminal.until(lambda: terminal.text.rstrip().endswith("#"))
        terminal.type("sh -c 'echo $((6 * 7))nd; exec sleep 1000'\r")
        terminal.expect("42nd")
        terminal.type("\x03")
        terminal.until(lambda: terminal.text.rstrip().endswith("#"))
        terminal.type("exit $?\r")
        assert (terminal.exit_code(), terminal.is_restored) == (130, True)
    assert last_outcome(skep) == "exit code 130"


def a_shell_ends_with_its_client(skep: Skep, name: str) -> None:
    """A program that has left the terminal stays, and so do other sessions and a command without a terminal."""

    def sleeping() -> set[str]:
        return set(re.findall(r"root +sleep (70\d)$", skep.run("exec", name, "ps", text=""), re.MULTILINE))

    with shell(skep, name) as other:
        other.type("sleep 701\r")
        with shell(skep, name) as terminal:
            terminal.type("setsid sleep 702 &\rsleep 703\r")
            eventually(sleeping, {"701", "702", "703"})
        eventually(sleeping, {"701", "702"})
        eventually(lambda: "the client disconnected" in outcomes(skep), True)
        with Terminal([SKEP, "exec", "-T", name, "sleep", "704"], skep.environment, 100, 30):
            eventually(sleeping, {"701", "702", "704"})
        eventually(lambda: last_outcome(skep), f"the client disconnected{LEFT_RUNNING}")
    left = re.findall(r"(\d+) root +sleep 70[24]$", skep.run("exec", name, "ps", text=""), re.MULTILINE)
    skep.run("exec", name, "--", "sh", "-c", f"kill {' '.join(left)}", text="")  # other tests use this container too


def a_shell_ends_with_the_server(skep: Skep, name: str) -> None:
    for end, reason, outcome in (
        (skep.kill, b"it stopped", f"the server stopped unexpectedly{LEFT_RUNNING}"),
        (skep.stop, b"it is shutting down", "the server closed the session"),
    ):
        with shell(skep, name) as terminal:
            terminal.type("vi\r")
            terminal.until(lambda: terminal.screen.alternate)
            end()
            assert (terminal.exit_code(), terminal.is_restored) == (125, True)
            assert reason in terminal.output
        skep.start()
        assert last_outcome(skep) in (outcome, outcome + LEFT_RUNNING)  # a busy host may outlast the shutdown's grace
        skep.await_converged()
        eventually(lambda: re.findall(r"root +vi$", skep.run("exec", name, "ps", text=""), re.MULTILINE), [])
    _, traceback, rest = skep.log.read_text().partition("Traceback")
    assert not traceback, rest


def everything_works(skep: Skep, name: str) -> None:
    pipes_carry_binary_data(skep, name, 100_000_000)
    either_end_of_a_pipe_may_stop_early(skep, name)
    options_and_exit_codes_match_docker(skep, name)
    full_screen_programs_work(skep, name)
    a_shell_ends_with_its_client(skep, name)
    a_shell_ends_with_the_server(skep, name)

"""The main loop of the live screen, and the commands that it runs for logs and shells."""

import gc
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from skep.cli.connection.client import Client
from skep.cli.top.feed import Feed
from skep.cli.top.screen import Action, Screen
from skep.cli.top.summary import urgent_count
from skep.cli.top.terminal import PASTE, Terminal
from skep.cli.top.text import GREY, SELECTED

LOG_LINES = 200
STOP_S = 5.0
"""The time that a command has to exit before it is killed."""


def _suspend() -> None:
    """Stop this job, as the terminal does for Ctrl-Z. Returns when the job continues."""
    os.killpg(os.getpgrp(), signal.SIGTSTP)


class Session:
    """Connects the feed, the screen and the terminal."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._terminal = Terminal()
        self._screen = Screen()
        self._feed = Feed(client, self._terminal.wake)

    def run(self) -> None:
        """Run until the user quits."""
        gc.freeze()  # a full collection of all imported modules would delay a key
        sys.setswitchinterval(0.001)  # likewise the feed's threads
        self._feed.start()
        self._client.stop_prompts()  # the screen takes the keyboard
        while True:
            with self._terminal.full_screen():
                action = self._browse()
            if action.name == "quit":
                return
            if action.name == "suspend":
                _suspend()
            elif action.name in ("logs", "output"):
                self._follow_logs("workload" if action.name == "logs" else "job", action.target)
            else:
                self._open_shell(action.target)

    def _browse(self) -> Action:
        """Draw frames and handle keys, until a key asks to leave the screen."""
        screen = self._screen
        terminal = self._terminal
        while True:
            state = self._feed.state()
            width, height = terminal.size()
            badge = "?" if state.outage else urgent_count(state.overview)
            with self._feed.paused():
                terminal.draw(screen.frame(state, width, height), f"({badge}) skep top" if badge else "skep top")
            self._feed.describe(screen.page.subject, width)
            next_second_s = 1 - (state.age_s if state.outage else state.now_s) % 1
            for key in terminal.read_keys(next_second_s if screen.shows_time else None):
                if key == "c-z":
                    return Action("suspend")
                if key.startswith(PASTE):
                    screen.paste(key.removeprefix(PASTE))
                elif action := screen.press(key):
                    return action

    def _follow_logs(self, group: str, target: str) -> None:
        """Run `skep {group} logs {target} --follow` until it exits or the user interrupts it.

        Logs go to the normal screen, where the terminal can scroll and search them.
        """
        arguments = [group, "logs", target, "--follow", "--tail", str(LOG_LINES)]
        with self._command(arguments, "Esc returns", subprocess.DEVNULL) as process:
            while key := self._await_interruption(process):
                if key != "c-z":
                    return
                _suspend()
        self._pause(process.returncode)

    def _await_interruption(self, process: subprocess.Popen[bytes]) -> str:
        """The key that interrupts the command, or an empty string when the command has exited."""
        with self._terminal.raw_keys():
            while process.poll() is None:
                if keys := {"escape", "q", "c-c", "c-z"}.intersection(self._terminal.read_keys(0.25)):
                    return keys.pop()
        return ""

    def _open_shell(self, replica: str) -> None:
        previous = signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C is meant for the command
        try:
            with self._command(["exec", replica], "exit returns", None) as process:
                process.wait()
        finally:
            signal.signal(signal.SIGINT, previous)
        if process.returncode:
            self._pause(process.returncode)

    @contextmanager
    def _command(self, arguments: list[str], hint: str, stdin: int | None) -> Iterator[subprocess.Popen[bytes]]:
        """Run a skep command against the same server, and stop it when the block ends."""
        self._terminal.print([], [(SELECTED, f" skep {' '.join(arguments)} "), (GREY, f" {hint} to skep top")])
        # -P keeps the current directory out of the import path.
        command = [sys.executable, "-P", "-m", "skep.cli.main", *arguments, *self._client.flags()]
        with subprocess.Popen(command, stdin=stdin) as process:
            try:
                yield process
            finally:
                process.terminate()
                try:
                    process.wait(STOP_S)
                except subprocess.TimeoutExpired:
                    process.kill()

    def _pause(self, code: int) -> None:
        """Keep the command's last output on the screen until the user has read it."""
        with self._terminal.raw_keys():
            self._terminal.print([], [(SELECTED, f" The command exited with code {code}. Press any key to return. ")])
            while not set(self._terminal.read_keys(None)) - {"c-l"}:
                pass

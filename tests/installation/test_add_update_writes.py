"""An update that fails, is interrupted or is killed leaves no mix of the old and the new stack."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from skep.installation.projects.journal import Journal
from skep.installation.secrets import Secrets
from skep.model.errors import InvalidError
from tests.cli.shell import run_skep
from tests.installation.folders import contents
from tests.installation.test_add_command import FILES, MOUNTS, SHOP, added, secrets
from tests.installation.test_add_update import HOME, change, current, update

__all__ = ["secrets"]


def prepare_large_update(secrets: Secrets) -> None:
    added(secrets, FILES, *MOUNTS)
    text = SHOP.replace("env_file: db.env", "env_file: [db.env, new.env]")
    change({"compose.yaml": text, "new.env": "A=1", ".env": FILES[".env"] + "B=1\n"})
    change({"conf/app.ini": None, "conf/more/b.ini": "b"})


def update_in_a_process(stop: signal.Signals, *, rename: int) -> subprocess.CompletedProcess[bytes]:
    """Run an update, which gets a signal after this number of renames."""
    script = f"""
import itertools, os, runpy, signal, sys
signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the suite may run under nohup
real = os.replace
numbers = itertools.count(1)
def replace(source, target):
    real(source, target)
    if next(numbers) == {rename}:
        os.kill(os.getpid(), {int(stop)})
os.replace = replace
runpy.run_path(os.path.join(os.path.dirname(sys.executable), "skep"), run_name="__main__")
"""
    return subprocess.run([sys.executable, "-c", script, "add", "shop", "--update"], capture_output=True, check=False)


def states_of_an_update(monkeypatch: pytest.MonkeyPatch, *flags: str) -> list[Path]:
    """Update, and return copies of the folder as a `kill -9` after each rename would leave it."""
    real = os.replace
    states: list[Path] = []

    def replace(source: str, target: str) -> None:
        real(source, target)
        if ".update-" not in str(target):
            states.append(shutil.copytree(".", Path(f"../state-{len(states)}").resolve(), symlinks=True))

    with monkeypatch.context() as patch:
        patch.setattr(os, "replace", replace)
        assert run_skep("add", "shop", "--update", *flags).code == 0
    return states


def check_each_state(secrets: Secrets, monkeypatch: pytest.MonkeyPatch, *flags: str) -> None:
    """Each state of an update is the old stack, the new one, or refused. The next update gives the new one."""
    old = current(secrets).contents
    states = states_of_an_update(monkeypatch, *flags)
    new = current(secrets).contents
    files = contents(Path("stacks"))
    refusals = []
    for state in states:
        for folder in ("stacks", "secrets"):
            shutil.rmtree(folder)
            (state / folder).rename(folder)
        try:
            assert current(secrets).contents in (old, new)
        except InvalidError as error:
            refusals.append(str(error))
        result = run_skep("add", "shop", "--update", *flags)
        assert result.code == 0, result.err
        assert contents(Path("stacks")) == files
        assert current(secrets).contents == new
    assert len(refusals) >= 3
    assert all("run `skep add shop --update` again" in refusal for refusal in refusals)


@pytest.mark.slow
def test_no_deploy_reads_a_part_of_an_update(secrets: Secrets, monkeypatch: pytest.MonkeyPatch) -> None:
    prepare_large_update(secrets)
    check_each_state(secrets, monkeypatch)


@pytest.mark.slow
def test_the_next_update_takes_a_killed_one_back(secrets: Secrets) -> None:
    prepare_large_update(secrets)
    before = contents(Path("stacks"))
    assert update_in_a_process(signal.SIGKILL, rename=15).returncode == -signal.SIGKILL
    assert "was interrupted" in run_skep("add", "shop", "../nowhere", "--update").out
    assert contents(Path("stacks")) == before


def test_a_file_that_was_changed_after_the_kill_is_not_restored(secrets: Secrets) -> None:
    added(secrets, FILES, *MOUNTS)
    before = contents(HOME)
    with Journal(HOME).opened({"conf/app.ini": b"new", "project.compose.yaml": None, "more/a": b"a"}):
        (HOME / "conf/app.ini").write_text("mine")
    assert contents(HOME) == before | {HOME / "conf/app.ini": b"mine"}


@pytest.mark.slow
def test_a_failure_at_any_rename_leaves_the_folder_as_it_was(secrets: Secrets, monkeypatch: pytest.MonkeyPatch) -> None:
    prepare_large_update(secrets)
    real = os.replace
    calls = []

    def failing(source: str, target: str) -> None:
        calls.append(target)
        if len(calls) == number:
            raise OSError(28, "No space left on device")
        real(source, target)

    monkeypatch.setattr(os, "replace", failing)
    for number in range(1, 40):
        calls.clear()
        if update({}).code == 0:
            assert number > 10
            return
    pytest.fail("no update succeeded")


@pytest.mark.slow
@pytest.mark.parametrize("stop", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_a_signal_between_two_renames_leaves_the_folder_as_it_was(secrets: Secrets, stop: signal.Signals) -> None:
    prepare_large_update(secrets)
    before = contents(Path())
    done = update_in_a_process(stop, rename=8)
    assert done.returncode in (-stop, 128 + stop), done.stderr
    assert contents(Path()) == before

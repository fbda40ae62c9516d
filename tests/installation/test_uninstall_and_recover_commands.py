"""The parts of `skep uninstall` and `skep recover` that come before any login."""

import json
import os
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from skep.cli.commands.uninstall import open_work
from skep.cli.main import main
from skep.cli.terminal.errors import ServerRefusalError
from skep.model.views.views import RecoveryView
from skep.model.volume_backups.transfers import Transfer, TransferKind
from skep.planner.installation.recovery import Recovery
from tests.api.bodies import as_json
from tests.installation.folders import make_folder


@pytest.fixture(autouse=True)
def _in_a_folder_without_ssh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(make_folder(tmp_path).folder.path)
    for name in [name for name in os.environ if name.startswith("SKEP_")]:
        monkeypatch.delenv(name)
    for name in ("HOME", "PATH"):
        monkeypatch.setenv(name, str(tmp_path))


def skep(line: str) -> object:
    with pytest.raises(SystemExit) as ended:
        main(line.split())
    return ended.value.code


@pytest.mark.parametrize(
    ("line", "code", "told"),
    [
        ("uninstall --backup state.db", 1, "could be committed"),
        ("uninstall --backup skep.toml", 1, "exists"),
        ("uninstall --backup ../typo/state.db", 1, "can't write into"),
        ("uninstall --backup ../state.db --no-backup", 1, "cannot be combined"),
        ("uninstall --yes", 1, "skipped 192.0.2.11"),
        ("recover --socket none.sock", 2, "Missing argument 'CLUSTER'"),
        ("recover prod --socket none.sock", 1, "none.sock"),
        ("recover other", 1, "ssh://admin@192.0.2.11"),
        ("recover prod", 1, "found no manager"),
    ],
)
def test_a_command_fails_with_its_reason(capsys: pytest.CaptureFixture[str], line: str, code: int, told: str) -> None:
    assert skep(line) == code
    assert told in capsys.readouterr().err


def test_a_recovery_prints_the_fields_of_the_api(capsys: pytest.CaptureFixture[str], monkeypatch) -> None:
    monkeypatch.setattr("skep.cli.install.recovery.recover", AsyncMock(return_value=Recovery("a", 3, ("b", "c"))))
    assert skep("recover --yes -o json") == 0
    assert json.loads(capsys.readouterr().out) == as_json(RecoveryView("prod", "a", 3, "group/prod", recovered=True))


@pytest.mark.parametrize(
    ("round", "more"),
    [
        (ServerRefusalError(404, {}), 0),
        ({"state": "succeeded"}, 0),
        ({"state": "stopped"}, 1),
        (ServerRefusalError(503, {}), 1),
    ],
)
def test_open_work_is_named(round: object, more: int) -> None:
    volumes = [{"transfer": None}, {"transfer": as_json(Transfer("1", TransferKind.MOVE, "data", "prod", "offsite"))}]
    first, *others = open_work(Mock(get=Mock(side_effect=[{"volumes": volumes}, round])), "prod")
    assert (first, len(others)) == ("a move of volume data is running", more)

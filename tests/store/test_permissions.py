"""A state directory is its owner's alone, however it was copied or restored."""

import asyncio
import os
from pathlib import Path

import pytest

from skep.model.errors import RefusedError
from skep.store.sqlite import SqliteStore

SOMEBODY = 65534


def mode(path: Path) -> int:
    return path.stat().st_mode & 0o777


def opened(folder: Path) -> None:
    async def main() -> None:
        await SqliteStore(folder / "skep.db", "SKEP_STATE_DIR").close()

    asyncio.run(main())


def test_a_restored_store_is_closed_to_others(tmp_path: Path) -> None:
    """As `cp` or an archive leaves it, with what lies beside it."""
    state = tmp_path / "state"
    (state / "m" / "0123456789ab").mkdir(parents=True)
    for name in ("skep.db", "secret.key", "m/0123456789ab.tags.json"):
        (state / name).touch()
    for path in (state, *state.rglob("*")):
        path.chmod(0o755 if path.is_dir() else 0o644)
    opened(state)
    assert {path.name: mode(path) for path in (state, *state.rglob("*"))} == {
        "state": 0o700,
        "m": 0o700,
        "0123456789ab": 0o700,
        "0123456789ab.tags.json": 0o600,
        "skep.db": 0o600,
        "secret.key": 0o600,
        "lock": 0o600,
    }


def test_a_folder_with_other_things_in_it_keeps_its_mode(tmp_path: Path) -> None:
    home = tmp_path / "home"
    (home / "public").mkdir(parents=True)
    home.chmod(0o755)
    opened(home)
    assert (mode(home), mode(home / "skep.db")) == (0o755, 0o600)
    home.chmod(0o777)
    with pytest.raises(RefusedError, match=f"chmod go-w {home}, or choose .* SKEP_STATE_DIR"):
        opened(home)


def test_what_another_user_owns_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: SOMEBODY)
    with pytest.raises(RefusedError, match=rf"belongs to .*, but skep runs as .*: .*chown -R {SOMEBODY} {tmp_path}"):
        opened(tmp_path)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("name", ["certs/ca-key.pem", "certs/ann/key.pem"])
def test_restored_keys_are_closed_in_a_folder_that_stays_open(tmp_path: Path, name: str) -> None:
    key = tmp_path / name
    key.parent.mkdir(parents=True)
    key.touch()
    key.chmod(0o644)
    (tmp_path / "notes.txt").touch()
    tmp_path.chmod(0o755)
    opened(tmp_path)
    assert mode(key) == 0o600

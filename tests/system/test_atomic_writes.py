"""Files are replaced whole or not at all."""

import errno
import os
from pathlib import Path

import pytest

from skep.system.files import draft_of, write_atomically


def test_a_write_is_private_and_does_not_follow_a_leftover_link(tmp_path: Path) -> None:
    path, other = tmp_path / "file", tmp_path / "other"
    other.write_bytes(b"other")
    draft_of(path).symlink_to(other)
    status = write_atomically(path, b"new")
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == {"file": b"new", "other": b"other"}
    assert (status.st_ino, status.st_size, status.st_mode & 0o777) == (path.stat().st_ino, 3, 0o600)


def test_a_failed_write_keeps_the_old_file_and_no_draft(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full_disk(_: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    write_atomically(tmp_path / "file", b"old")
    monkeypatch.setattr(os, "fsync", full_disk)
    with pytest.raises(OSError, match="No space"):
        write_atomically(tmp_path / "file", b"new", sync=True)
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == {"file": b"old"}

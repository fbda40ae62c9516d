"""A disk of its own whose power can be cut. It then loses all that the kernel had yet to write."""

import fcntl
import os
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

_SHUT_DOWN = 0x8004587D
"""The ioctl EXT4_IOC_SHUTDOWN."""
_WITHOUT_FLUSH = struct.pack("I", 2)
"""Its flag EXT4_GOING_FLAGS_NOLOGFLUSH, with which neither data nor the journal is written."""


def _run(*command: str | Path) -> None:
    subprocess.run(command, check=True, timeout=120)


@dataclass(frozen=True)
class LoopDisk:
    """An ext4 in the file `image`, mounted at `folder`."""

    image: Path
    folder: Path

    def flush(self) -> None:
        """Write all that is pending, as the kernel would after half a minute."""
        _run("sync", "--file-system", self.folder)

    def cut_power(self) -> None:
        """From now on, nothing reaches the disk, and each write fails."""
        assert self.folder.is_mount(), "the call would hit the disk of this machine"
        descriptor = os.open(self.folder, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, _SHUT_DOWN, _WITHOUT_FLUSH)
        finally:
            os.close(descriptor)

    def restart(self) -> None:
        """Mount what the disk has after the cut. That takes a copy, since other namespaces may hold the old mount."""
        copy = self.image.with_name("copy")
        _run("cp", "--sparse=always", self.image, copy)
        copy.replace(self.image)
        _run("umount", "--lazy", self.folder)
        _run("mount", "-o", "loop", self.image, self.folder)


@contextmanager
def loop_disk(folder: Path, size: str) -> Iterator[LoopDisk]:
    """Mount an empty disk at `folder`, with a `size` such as 64M."""
    with TemporaryDirectory() as images:
        image = Path(images, "image")
        folder.mkdir(parents=True, exist_ok=True)
        _run("truncate", f"--size={size}", image)
        _run("mkfs.ext4", "-q", image)
        _run("mount", "-o", "loop", image, folder)
        try:
            (folder / "lost+found").rmdir()
            yield LoopDisk(image, folder)
        finally:
            _run("umount", "--lazy", folder)

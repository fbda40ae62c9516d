"""A frozen backup trusts the ctimes of a file system only if they show a write through mmap after a flush."""

import mmap
import re
import subprocess
import time
from importlib.resources import files

import pytest

pytestmark = pytest.mark.slow

TRUSTED = re.search(r"%T .* =~ \^\((.*)\)\$", files("skep.system.ssh").joinpath("freeze.sh").read_text())[1].split("|")


def run(*command) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=120).stdout.strip()


@pytest.fixture(params=[*TRUSTED, "tmpfs"])
def disk(request, tmp_path):
    image, folder = tmp_path / "image", tmp_path / "disk"
    folder.mkdir()
    if request.param == "tmpfs":
        run("mount", "-t", "tmpfs", "disk", folder)
    else:
        run("truncate", "--size=320M", image)
        run(f"mkfs.{request.param.replace('ext2/ext3', 'ext4')}", "-q", image)
        run("mount", "-o", "loop", image, folder)
    yield folder
    run("umount", folder)


def test_only_the_trusted_file_systems_show_each_mapped_write(disk) -> None:
    file = disk / "mapped"
    file.write_bytes(bytes(mmap.PAGESIZE))
    shown = []
    with file.open("r+b") as opened, mmap.mmap(opened.fileno(), 0) as memory:
        for number in range(10):
            memory[0] = number
            before_ns = file.stat().st_ctime_ns
            time.sleep(0.02)  # longer than a tick of the kernel's coarse clock
            run("sync", "--file-system", disk)
            memory[1] = number
            shown.append(file.stat().st_ctime_ns > before_ns)
    assert all(shown) == (run("stat", "--file-system", "--format=%T", disk) in TRUSTED)

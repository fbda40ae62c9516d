"""The wrapper around a round's apt and sudo, with programs that only print their call."""

import subprocess
from pathlib import Path

import pytest

from skep.system.ssh.host_control import _APT_WRAPPER


@pytest.mark.parametrize(
    ("command", "call"),
    [
        ("sudo apt-get update", "[] apt-get update"),
        ("sudo -n -E apt-get update", "[] apt-get update"),
        ("sudo MODE='a b' apt-get -o A=b upgrade", "[a b] apt-get -o A=b upgrade"),
        ("sudo -u apt id", "[] sudo -u apt id"),
        ("sudo --user=guest apt-get moo", "[] sudo --user=guest apt-get moo"),
        ("sudo MODE=a which apt-get", "[] sudo MODE=a which apt-get"),
    ],
)
def test_sudo_does_not_drop_the_settings_of_apt(tmp_path: Path, command: str, call: str) -> None:
    echo = '#!/bin/sh\necho "[$MODE] ${0##*/} $*"'
    for name, text in {"bin/sudo": _APT_WRAPPER, "sudo": echo, "apt-get": echo, "lslocks": echo}.items():
        file = tmp_path / name
        file.parent.mkdir(exist_ok=True)
        file.write_text(text)
        file.chmod(0o700)
    env = {"PATH": f"{tmp_path}/bin:{tmp_path}:/usr/bin:/bin"}
    assert subprocess.check_output(["sh", "-c", command], env=env, text=True).strip() == call

"""Texts about a failed Init script, without the script's secrets."""

import base64

import pytest

from skep.specs.redaction import redacted


def test_a_script_is_hidden_in_every_form() -> None:
    init = "#!/bin/sh\ndocker swarm join --token SWMTKN-1-abc 10.0.0.1\nexport PASSWORD=correcthorsebattery"
    quoted = base64.b64encode(init.encode()).decode()
    told = redacted(f"bad {quoted}; docker swarm join --token SWMTKN-1-abc 10.0.0.1; correcthorsebattery", [init])
    assert told == "bad [hidden]; [hidden]; [hidden]"
    assert redacted("bad SWMTKN-1-x and key", [], ["key"]) == "bad SWMTKN-… and [hidden]"


@pytest.mark.parametrize(
    ("script", "error", "wanted"),
    [
        ("PASSWORD=abc&s3cr3t", "sh: 1: s3cr3t: not found", "sh: 1: [hidden]: not found"),
        ("export URL=https://me:pw;rest", "sh: 1: rest: not found", "sh: 1: [hidden]: not found"),
        ("PASSWORD=ab&&Zq9x", "sh: 1: Zq9x: not found", "sh: 1: [hidden]: not found"),
        ("PASSWORD=ab&Zq", "sh: 1: Zq: not found", "sh: 1: [hidden]: not found"),
        ("mysql -pab&Zq\\9x", "line 1: Zq9x: command not found", "line 1: [hidden]: command not found"),
        ("export DB=ab&Zq'9'x", "sh: 1: Zq9x: not found", "sh: 1: [hidden]: not found"),
        ("echo root:ab&k$1Zq9x | chpasswd", "sh: 1: kZq9x: not found", "sh: 1: [hidden]: not found"),
        ("login -p &Zq9x", "sh: 1: Zq9x: not found", "sh: 1: [hidden]: not found"),
        ("PASS=correct horse", "sh: horse: not found", "sh: [hidden]: not found"),
        ("curl -u me:pw$x&tail http://a", "tail: not found", "[hidden]: not found"),
        ("docker login --password hunter2 reg", "unknown hunter2", "unknown [hidden]"),
        ("echo 'password: hunter2' >/etc/a", "hunter2: no such file", "[hidden]: no such file"),
        ("echo `cat x`y&z1z2", "z1z2: not found", "[hidden]: not found"),
    ],
)
def test_a_value_that_the_shell_cut_is_hidden(script: str, error: str, wanted: str) -> None:
    assert redacted(error, [script]) == wanted


@pytest.mark.parametrize(
    ("script", "error"),
    [
        ("apt-get update && apt-get install -y nginx", "sh: 1: apt-get: not found"),
        ("DEBIAN_FRONTEND=noninteractive apt-get install x", "apt-get: not found"),
        ("systemctl enable docker & wait", "systemctl: not found"),
        ("cat /etc/docker/daemon.json", "cat: /etc/docker/daemon.json: No such file or directory"),
        ("ping 192.168.100.200", "no route to 192.168.100.200"),
        ("echo a >/etc/b/c", "can't create /etc/b/c: Permission denied"),
        ("", "exit code 1"),
    ],
)
def test_an_error_keeps_commands_paths_and_addresses(script: str, error: str) -> None:
    assert redacted(error, [script]) == error

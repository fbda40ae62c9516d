"""The login that skep adds to Init."""

import subprocess

import pytest

from skep.controller.groups.machine_login import with_login

KEY = "ssh-ed25519 AAAA+/="


@pytest.mark.parametrize(
    ("init", "first", "rest"),
    [
        ("", "#!/bin/sh", ""),
        ("# mine\necho a", "#!/bin/sh", "# mine\necho a"),
        ("#!/bin/bash -e\necho a", "#!/bin/bash -e", "echo a"),
        ("#!/usr/bin/env bash\necho a", "#!/usr/bin/env bash", "echo a"),
    ],
)
def test_the_login_comes_first_and_the_interpreter_stays(init: str, first: str, rest: str) -> None:
    script = with_login(init, KEY)
    assert script is not None
    assert script.startswith(f"{first}\n# Made by skep")
    assert script.endswith(f"fi\n{rest}")
    assert f"'restrict {KEY}'" in script
    subprocess.run(["sh", "-n"], input=script, text=True, check=True)


@pytest.mark.parametrize(
    "init", ["#cloud-config\nruncmd: []", "#!/usr/bin/python3\n", "#!/bin/fish\n", '{"ignition": {}}', "<powershell>"]
)
def test_other_formats_cannot_take_the_login(init: str) -> None:
    assert with_login(init, KEY) is None

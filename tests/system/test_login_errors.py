"""The causes of failed logins."""

from pathlib import Path

from skep.specs.endpoints import SshTarget
from skep.system.ssh.login_errors import login_error


def test_a_missing_private_key_is_not_taken_for_a_locked_one(tmp_path: Path) -> None:
    key, target = tmp_path / "id", SshTarget("host", "admin", 22)
    log = "".join(f"debug1: {step} key: {key} ED25519 SHA256:x\n" for step in ("Offering public", "Server accepts"))
    log += "admin@host: Permission denied (publickey).\n"
    key.with_suffix(".pub").touch()
    assert "only its .pub file exists" in str(login_error(target, log))
    key.touch()
    assert "needs a passphrase" in str(login_error(target, log))

"""The properties and scripts of instance-ssh. Real hosts are in tests/e2e/hosts/test_own_hosts.py."""

import json
import platform
import subprocess
import time

import pytest

from skep.model.errors import RejectedError
from skep.model.json import RawJson
from skep.plugins.ssh.instances import SshInstances
from skep.system.ssh.connections import Completed


class Shell:
    """Runs scripts on this machine instead of a host, and gives `printed` instead if that is set."""

    def __init__(self, printed: str | None = None) -> None:
        self.printed = printed

    async def run(self, target, script: str, **options) -> Completed:
        return Completed(0, self.printed if self.printed is not None else self._output(script), "")

    def _output(self, script: str) -> str:
        without_docker = script.replace("has_docker() {", "has_docker() { return 1;")
        return subprocess.run(["sh"], input=without_docker, capture_output=True, text=True, check=True).stdout

    def wall_s(self) -> float:
        return time.time()


def plugin(printed: str | None = None) -> SshInstances:
    return SshInstances(Shell(printed), None, Shell())


@pytest.mark.parametrize(
    ("properties", "address", "endpoint"),
    [
        (None, "192.0.2.1", "ssh://192.0.2.1?sudo"),
        ({"User": "root"}, "2001:db8::1", "ssh://root@[2001:db8::1]"),
        ({"User": "ann@corp"}, "192.0.2.1", "ssh://ann%40corp@192.0.2.1?sudo"),
        ({"User": "admin", "Hosts": {"192.0.2.1": "M1.example.org"}}, "192.0.2.1", "ssh://admin@M1.example.org?sudo"),
        ({"User": "admin", "Hosts": {"192.0.2.1": "root@m1:2222"}}, "192.0.2.1", "ssh://root@m1:2222"),
        ({"User": "root", "Hosts": {"192.0.2.1": "2001:db8::1"}}, "192.0.2.1", "ssh://root@[2001:db8::1]"),
    ],
)
def test_a_host_is_reached_at_its_name_or_address(properties: object, address: str, endpoint: str) -> None:
    assert plugin().host(RawJson(json.dumps(properties).encode()), address).endpoint == endpoint


async def test_the_checks_run_in_a_plain_shell() -> None:
    facts = await plugin().examine("ssh://192.0.2.1")
    assert facts.hostname == platform.node()
    assert "127.0.0.1" not in facts.addresses


async def test_a_shell_that_cannot_run_the_checks_is_a_fault() -> None:
    with pytest.raises(RejectedError, match="cannot run skep's checks: This account is currently not available"):
        await plugin("This account is currently not available.\n").examine("ssh://192.0.2.1")

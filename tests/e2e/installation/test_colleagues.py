"""The guide's steps for a colleague's certificate, on real hosts: they outlive a rebuild and a change of leader."""

import shutil

import pytest

from tests.e2e import guides
from tests.e2e.laptop import Laptop
from tests.engines.host_systems import WITH_SYSTEMD
from tests.engines.ssh_hosts import SshHost

pytestmark = [pytest.mark.docker, pytest.mark.slow]

REVOKED = "the certificates of bob are revoked"


def follow(laptop: Laptop, heading: str, start: str = "true") -> None:
    """Run a section's commands. Each must begin its output with the page's words, and fail only if the page's does."""
    host = laptop.hosts[0]
    for command, shown in guides.session(heading, guides.ACCESS):
        typed = command.replace("192.0.2.11", host.address).replace("node-1", host.name)
        if typed.startswith("export "):
            start = f"{start}; {typed}"
            continue
        done = laptop.call("bash", "-ec", f"{start}; {typed.replace('skep install', 'skep install --yes')}")
        assert done.returncode == (1 if shown.startswith("skep: ") else 0)
        expected = shown.partition("\n")[0].partition("/home/you")[0].split()
        assert (done.stdout + done.stderr).split()[: len(expected)] == expected


def as_colleague(laptop: Laptop, name: str, host: SshHost, *words: str, exits: int = 0) -> str:
    server = f"https://{host.address}:2476"
    return laptop.skep(*words, exits=exits, SKEP_SERVER=server, SKEP_CERT_PATH=str(laptop.network.home / name))


def states(laptop: Laptop) -> dict[str, str]:
    return {row.split()[0]: row.split()[6] for row in laptop.skep("certs", "ls").splitlines()[1:]}


def test_a_colleagues_access_and_its_end_outlive_a_rebuild(laptop: Laptop) -> None:
    [first] = laptop.boot(1)
    laptop.init()
    laptop.install()
    settings = laptop.folder / "skep.toml"
    settings.write_text(guides.snippet("Give a certificate", "toml", guides.ACCESS) + settings.read_text())
    follow(laptop, "Give a certificate")
    assert "No changes" in laptop.install()
    follow(laptop, "Use a certificate", "mkdir -p ~/bobs; cp -r ~/bob ~/bobs; cd ~/bobs; export HOME=$PWD")
    follow(laptop, "Revoke a certificate")
    assert REVOKED in as_colleague(laptop, "bob", first, "node", "ls", exits=1)
    assert not [path for path in laptop.folder.rglob("*") if path.is_file() and b"PRIVATE KEY" in path.read_bytes()]

    first.rebuild(WITH_SYSTEMD)
    shutil.rmtree(laptop.network.home / ".local/state/skep", ignore_errors=True)
    assert states(laptop) == {"ca": "valid", "ann": "unchecked", "bob": "revoking", "prod": "valid"}
    [second] = laptop.boot(1)
    machines = laptop.folder / "machines.yaml"
    machines.write_text(machines.read_text().replace(f"[{first.address}]", f"[{first.address}, {second.address}]"))
    assert "new certificate for the servers" in laptop.install("--restore")
    for leader in (second, first):
        as_colleague(laptop, "ann", leader, "leader", "take")
        for host in (first, second):
            assert second.name in as_colleague(laptop, "ann", host, "node", "ls")
            assert REVOKED in as_colleague(laptop, "bob", host, "node", "ls", exits=1)
    assert states(laptop) == {"ca": "valid", "ann": "valid", "bob": "revoked", "prod": "valid"}

    assert "until you run `skep install`" in laptop.skep("certs", "revoke", "bob", "--undo")
    laptop.install()
    assert first.name in as_colleague(laptop, "bob", second, "node", "ls")

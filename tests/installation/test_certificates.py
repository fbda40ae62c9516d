"""An installation's certificates: their place, the servers' files, and revocations that outlive the store."""

import json
import os
import re
import subprocess
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import pytest

from skep.certificates.ca import DAY_S, alternative_names, is_signed_by, read_certs, renewal_request
from skep.cli.connection.client import Client
from skep.cli.connection.tls_client import TlsClient
from skep.cli.terminal.errors import CommandError, NoServerError, ServerRefusalError
from skep.installation.certificates import InstalledCertificates, revoked_names
from skep.installation.secrets import Secrets
from skep.installation.server_settings import FolderSettings, read_settings
from skep.model.errors import InvalidError
from tests.cli.shell import run_skep
from tests.e2e import guides
from tests.installation.folders import contents, loaded, make_folder, use_home

LISTEN = guides.snippet("Give a certificate", "toml", guides.ACCESS)
MANAGERS = ("192.0.2.11", "192.0.2.12", "192.0.2.13")


@dataclass
class Servers(Client):
    """The routes for revocations. `stored` are the names in the store, and `delivered` those from an install."""

    stored: set[str] = field(default_factory=set)
    delivered: set[str] = field(default_factory=set)
    error: CommandError | None = None
    is_stale: bool = False
    installation: str = "prod"
    is_local: bool = False

    def _call(self, method: str, path: str, body: Any, timeout_s: float) -> Any:
        if self.error:
            raise self.error
        if self.is_stale:
            self.on_stale("no server leads")
        if path == "/v1/session":
            return {"installation": "prod"}
        names = self.stored | self.delivered
        if method == "POST":
            self.stored.add(body["name"])
        elif method == "DELETE":
            if (name := unquote(path.partition("=")[2])) not in names:
                raise ServerRefusalError(404, {"error": "not revoked"})
            self.stored.discard(name)
        return [{"name": name, "who": "ann", "whenSeconds": 0} for name in names] if method == "GET" else {}


@pytest.fixture
def secrets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Secrets:
    """The folder is the working directory."""
    use_home(tmp_path, monkeypatch)
    monkeypatch.setattr("skep.cli.inputs.certificate_places.state_dir", lambda environ, uid: tmp_path / "state")
    made = make_folder(tmp_path, workers=1)
    made.folder.settings_path.write_text(LISTEN)
    monkeypatch.chdir(made.folder.path)
    return made


@pytest.fixture
def servers(secrets: Secrets, monkeypatch: pytest.MonkeyPatch) -> Servers:
    """The folder has a CA, and the clients ann and bob."""
    made = Servers()
    for module in ("main", "commands.revocations"):
        monkeypatch.setattr(f"skep.cli.{module}.find_client", lambda options: made)
    for words in ("ca", "client ann", "client bob --role viewer --days 9"):
        certs(words)
    return made


def certs(words: str, exits: int = 0) -> str:
    result = run_skep("certs", *words.split())
    assert result.code == exits, result.err
    return result.out + result.err


def states() -> dict[str, str]:
    return {row.split()[0]: row.split()[6] for row in run_skep("certs", "ls").out.splitlines()[2:]}


def install(secrets: Secrets) -> FolderSettings:
    """Read the settings, and store a new certificate of the servers."""
    settings = read_settings(secrets.folder, secrets)
    if settings.new_certificate:
        InstalledCertificates(secrets).save_server_pair(settings.new_certificate)
    return settings


def run_block(name: str, directory: str) -> None:
    """Run a named block of the manual, with this directory as `$certs`."""
    pages = guides.ACCESS + (guides.ROOT / "docs/reference/certificates.md").read_text()
    [script] = re.findall(rf"```sh {name}\n(.*?)```", pages, re.S)
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    subprocess.run(["bash", "-ec", script], env=os.environ | {"PATH": path, "certs": directory}, check=True)


def addresses(settings: FolderSettings) -> tuple[str, ...]:
    return alternative_names(renewal_request(read_certs(settings.files["tls_cert"])[0]))


# --- The place


def test_no_plain_key_is_in_the_folder_or_beside_it(secrets, servers, tmp_path):
    install(secrets)
    certs("renew")
    assert [path for path, data in contents(tmp_path).items() if data and b"PRIVATE KEY" in data] == []
    assert "would be committed" in certs("export ann --pem", exits=1)
    certs(f"export ann {tmp_path}/ann --pem")
    TlsClient("https://192.0.2.11:2476", f"{tmp_path}/ann")  # loads the files
    assert [(tmp_path / name).stat().st_mode & 0o777 for name in ("ann", "ann/key.pem")] == [0o700, 0o600]
    assert "--force" in certs(f"export ann {tmp_path}/ann --pem", exits=1)


def test_no_export_for_a_browser_goes_into_the_folder(secrets, servers, tmp_path):
    assert "skep certs export ann ~/ann.p12`" in certs("export ann", exits=1)
    assert not list(secrets.folder.path.rglob("*.p12"))
    certs(f"export ann {tmp_path}/ann.p12")


def test_a_new_ca_in_the_folders_directory_is_encrypted_also_with_dir(secrets, tmp_path):
    certs("ca --dir certs")
    certs("client ann --dir certs")
    assert [path for path, data in contents(tmp_path).items() if data and b"PRIVATE KEY" in data] == []


def test_a_plain_ca_in_the_folders_directory_stays_plain(secrets, tmp_path):
    certs(f"ca --dir {tmp_path}/old")
    (tmp_path / "old").rename("certs")
    certs("ca --dir certs --force")
    certs("client ann --dir certs")
    assert not list(Path("certs").rglob("*.age"))


def test_git_takes_all_files_despite_a_rule_against_pem(secrets, servers):
    (secrets.folder.path / ".gitignore").write_text("*.pem")
    script = "git init -q && git ls-files --others --ignored --exclude-standard"
    assert subprocess.run(["sh", "-c", script], capture_output=True, check=True).stdout == b""


def test_dir_finds_the_folders_ca_from_elsewhere(secrets, servers, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    certs("client eve --dir prod/certs")
    assert (tmp_path / "prod/certs/eve/key.age").exists()


def test_a_ca_in_the_state_directory_serves_until_the_folder_has_one(secrets, tmp_path):
    certs(f"ca --dir {tmp_path}/state/certs")
    assert "The folder of prod does not have it" in certs("client ann")
    secrets.folder.settings_path.write_text('tls_client_ca = "tls/ca.pem"')
    assert f"a CA already exists: {tmp_path}/state" in certs("ca", exits=1)
    secrets.folder.settings_path.write_text("")
    assert "The servers have no TLS port" in certs("ca")
    assert f"in {tmp_path}/prod/certs/ann" in certs("client ann")


@pytest.mark.slow
def test_the_manual_moves_a_ca_into_the_folder(secrets, tmp_path):
    old = tmp_path / "old"
    certs(f"ca --dir {old}")
    run_block("import", str(old))
    files = install(secrets).files
    assert is_signed_by(read_certs(files["tls_cert"])[0], read_certs((old / "ca.pem").read_bytes())[0])


@pytest.mark.slow
def test_the_manual_rotates_the_folders_ca(secrets, servers):
    install(secrets)
    signers = []
    for step in ("both", "renewed", "new"):
        run_block(step, "certs")
        files = install(secrets).files
        [own] = read_certs(files["tls_cert"])
        signers.append([is_signed_by(own, ca) for ca in read_certs(files["tls_client_ca"])])
    assert signers == [[False, True], [True, False], [True]]
    assert set(states().values()) == {"valid"}


# --- The servers' files


def test_a_port_without_a_ca_is_one_fault(secrets):
    with pytest.raises(InvalidError, match="run `skep certs ca` in the folder") as raised:
        install(secrets)
    assert len(raised.value.faults) == 1


def test_the_servers_keep_their_certificate_until_a_manager_is_new(secrets, servers):
    before = contents(secrets.folder.path)
    read_settings(secrets.folder, secrets)
    assert contents(secrets.folder.path) == before
    first = install(secrets)
    certs("client eve")
    for path in secrets.folder.path.rglob("*.pem"):
        path.write_bytes(path.read_bytes().replace(b"\n", b"\r\n"))
    assert (install(secrets).files, addresses(first)) == (first.files, ("prod", *MANAGERS))
    certs("server prod --address skep.example.org --force")
    machines = secrets.folder.machines_path
    machines.write_text(machines.read_text().replace(MANAGERS[0], "192.0.2.99"))
    assert addresses(install(secrets)) == ("prod", "skep.example.org", "192.0.2.99", *MANAGERS[1:])
    certs("ca --force")
    assert install(secrets).new_certificate


@pytest.mark.parametrize(("ca_days", "later_days", "is_new"), [(3650, 330, False), (3650, 340, True), (40, 20, False)])
def test_the_servers_certificate_is_renewed_if_that_helps(secrets, ca_days, later_days, is_new):
    certs(f"ca --days {ca_days}")
    install(secrets)
    assert InstalledCertificates(secrets).server_pair(time.time() + later_days * DAY_S)[1] == is_new


def test_a_server_gets_the_revoked_names_and_never_the_cas_key(secrets, servers, tmp_path):
    certs("revoke bob")
    files = install(secrets).server_files(MANAGERS[0], is_shared=True)
    assert loaded(files, tmp_path).installation.revoked == {"bob"}
    assert secrets.decrypt(secrets.folder.path / "certs/ca-key.age") not in b"".join(files.files.values())


# --- Revocations


def test_a_revoked_name_is_not_valid_and_gets_no_new_files(secrets, servers, tmp_path):
    assert "bob expires" in certs("ls --check 30", exits=1)
    assert "Commit certs/revoked.txt" in certs("revoke bob")
    assert states() == {"ann": "valid", "bob": "revoked"}
    certs("ls --check 30")
    assert "bob" not in certs("renew")
    for words in ("client bob --force", "renew bob", "export bob", f"export bob {tmp_path}/bob --pem"):
        assert "are revoked" in certs(words, exits=1)
    assert "reserved" in certs("client prod --force", exits=1)


@pytest.mark.parametrize(
    "change",
    [{"error": NoServerError("down")}, {"error": ServerRefusalError(403, {"error": "viewer"})}, {"is_stale": True}],
)
def test_without_a_current_answer_no_client_is_valid(servers, change):
    certs("revoke bob")
    vars(servers).update(change)
    assert states() == {"ann": "unchecked", "bob": "revoking"}
    result = run_skep("certs", "ls", "-o", "json")
    assert [one["revoked"] for one in json.loads(result.out)[1:]] == [None, None]
    assert "the revoked names are unknown" in result.err


def test_a_lost_site_learns_of_a_revocation_from_the_folder(secrets, servers):
    servers.error = NoServerError("down")
    assert "may still accept bob" in certs("revoke bob", exits=1)
    servers.error = ServerRefusalError(409, {"error": "your own access"})
    certs("revoke ann", exits=1)
    assert revoked_names(secrets.folder) == {"bob"}
    servers.error = None
    assert "the servers still accept it" in certs("ls")
    assert "The servers still accept bob" in certs("revoked")
    assert "accepted again" in certs("revoke bob --undo")


def test_a_folder_that_cannot_be_written_delays_no_revocation(secrets, servers):
    (secrets.folder.path / "certs/revoked.txt").mkdir()
    assert "a rebuilt site would not" in certs("revoke bob", exits=1)
    assert servers.stored == {"bob"}


def test_a_revocation_from_elsewhere_is_told_to_be_at_risk(secrets, servers, tmp_path, monkeypatch):
    with monkeypatch.context() as elsewhere:
        elsewhere.chdir(tmp_path)
        elsewhere.setattr(servers, "installation", "")
        assert "repeat this in the installation's folder" in certs("revoke bob")
        servers.delivered = {"eve"}
        assert "still revoked" in certs("revoke eve --undo", exits=1)
    assert "a rebuild accepts it" in certs("ls")
    assert "A rebuilt site would accept bob" in certs("revoked")


def test_revoking_needs_no_key_and_its_undo_may_need_an_install(secrets, servers, monkeypatch):
    monkeypatch.setenv("SKEP_AGE_KEY_FILE", "missing")
    certs("revoke bob")
    servers.delivered = {"bob"}
    assert "until you run `skep install`" in certs("revoke bob --undo")
    assert (revoked_names(secrets.folder), servers.stored) == (set(), set())
    assert run_skep("certs", "revoke", "ann\nbob").code == 1
    assert "Check the spelling" in certs("revoke bbo")

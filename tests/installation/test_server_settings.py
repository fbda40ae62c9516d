"""From the folder's skep.toml to the files of an installed server, and back into its settings."""

import base64
import json
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path

import pytest
import trustme

from skep.docker.registry_auth import credentials
from skep.installation.secrets import STORE_KEY, Secrets
from skep.installation.server_settings import ENGINE, ServerFiles, read_settings
from skep.model.errors import InvalidError
from skep.server.assembly import check_host
from skep.server.stores import store_managers
from tests.installation.folders import loaded, make_folder

AUTHORITY = trustme.CA()
CERTIFICATE = AUTHORITY.cert_pem.bytes()
VALUES = {
    "key": AUTHORITY.private_key_pem.bytes(),
    "hook": b"https://hooks.example.org/hunter2\n",
    "signing": b"hunter2-hunter2-hunter2",
    "backup": b"hunter2-backup",
    "registry": b"hunter2 registry\n",
    "binary": b"hunter2\xff",
    "blank": b"\n",
}

FULL = r"""
resync_s = 1e2
tls_listen = ":2476"
tls_cert = "certs/cert.pem"
tls_client_ca = "./certs/cert.pem"
tls_key = "secrets/key.age"

[clusters.prod]
doctor = "@daily"
clean_images = true

[notify.ops]
url_file = "secrets/hook.age"
secret_file = "secrets/signing.age"
on = ["needs-you", "jobs"]

[notify."dead.man"]
heartbeat_file = "secrets/hook.age"

[repositories.offsite]
url = "/srv/\"bäck\\ups\" 🐝"
secrets = {RESTIC_PASSWORD_FILE = "backup"}

[registries."docker.io"]
username = "ann"
password_file = "secrets/registry.age"
"""


@pytest.fixture
def secrets(tmp_path: Path) -> Secrets:
    made = make_folder(tmp_path)
    for name, value in VALUES.items():
        made.put(name, value)
    (made.folder.path / "certs").mkdir()
    (made.folder.path / "certs/cert.pem").write_bytes(CERTIFICATE)
    return made


def files_of(secrets: Secrets, text: str = FULL, address: str = "192.0.2.11", *, is_shared: bool = True) -> ServerFiles:
    secrets.folder.settings_path.write_text(text)
    return read_settings(secrets.folder, secrets).server_files(address, is_shared=is_shared)


async def test_a_server_reads_the_values_and_secrets_of_the_folder(secrets, tmp_path):
    files = files_of(secrets)
    settings = loaded(files, tmp_path)
    assert {receiver.url for receiver in settings.notify} == {"https://hooks.example.org/hunter2"}
    assert settings.repositories["offsite"].url == '/srv/"bäck\\ups" 🐝'
    assert (settings.resync_s, settings.doctor, settings.clean_images) == (100, {"prod": "@daily"}, ("prod",))
    delivered = [files.files[Path(path).name] for path in (settings.tls_cert, settings.tls_key, settings.store_key)]
    assert delivered == [CERTIFICATE, VALUES["key"], secrets.get(STORE_KEY)]
    assert (settings.installation.digest, settings.installation.has_logins) == (files.digest, True)
    login = json.loads(base64.urlsafe_b64decode((await credentials(tmp_path, "ann/shop:1")).header))
    assert (login["username"], login["password"]) == ("ann", "hunter2 registry")
    assert b"hunter2" not in files.files["skep.toml"]
    assert VALUES["backup"] not in b"".join(files.files.values())
    assert "hunter2" not in repr((files, read_settings(secrets.folder, secrets)))


def test_a_rehearsals_server_gets_no_receiver(secrets, tmp_path):
    assert not loaded(files_of(secrets), tmp_path).installation.is_rehearsal
    files = read_settings(secrets.folder, secrets).for_rehearsal().server_files("192.0.2.21", is_shared=False)
    settings = loaded(files, tmp_path)
    assert not settings.notify
    assert (settings.installation.is_rehearsal, settings.installation.wants_alerts) == (True, False)
    assert VALUES["hook"].strip() not in b"".join(files.files.values())


@pytest.mark.parametrize(("address", "listens"), [("192.0.2.11", "192.0.2.11:7538"), ("fd00::1", "[fd00::1]:7538")])
async def test_the_shared_store_is_the_local_engine_under_no_second_name(secrets, tmp_path, address, listens):
    settings = loaded(files_of(secrets, secrets.folder.settings_path.read_text(), address), tmp_path)
    assert (str(settings.store), settings.clusters, settings.peer_listen) == ("swarm://prod", (), listens)
    async with AsyncExitStack() as stack:
        assert [engine.endpoint for engine in store_managers(settings, stack)] == [ENGINE]


async def test_the_first_server_needs_no_engine_to_start(secrets, tmp_path):
    settings = replace(loaded(files_of(secrets, is_shared=False), tmp_path), engine=f"unix://{tmp_path}/none")
    assert (settings.store.kind, (await check_host(settings)).endpoint) == ("sqlite", settings.engine)


def test_only_what_a_server_reads_changes_its_files(secrets):
    first = files_of(secrets)
    top, *tables = FULL.split("\n\n")
    secrets.put("database", b"a stack's secret")
    secrets.put("backup", b"another password", replace=True)
    secrets.put("hook", VALUES["hook"], replace=True)
    assert files_of(secrets, "\ufeff" + "\r\n# a comment\r\n".join([top, *reversed(tables)])) == first
    digests = {first.digest, files_of(secrets, FULL.replace("1e2", "60")).digest}
    for name in ("hook", "signing", "registry"):
        secrets.put(name, b"https://example.org/changed", replace=True)
        digests.add(files_of(secrets).digest)
    assert len(digests) == 5


@pytest.mark.parametrize("name", ["skep.toml", "notify.ops.url_file"])
def test_an_edit_on_the_host_changes_the_digest(secrets, tmp_path, name):
    files = files_of(secrets)
    edited = replace(files, files={**files.files, name: files.files[name] + b"\n"})
    assert loaded(edited, tmp_path).installation.digest != files.digest


FAULTS = [
    ('store = "swarm://hunter2"', "store", "decides"),
    ('controller = "hunter2"', "controller", "decides"),
    ('peer_listen = ":1"', "peer_listen", "decides"),
    ("resync = 1", "resync", "did you mean resync_s"),
    ("lease_s = 99", "lease_s", "from 2 to 15"),
    ('tls_listen = "192.0.2.11:1"', "tls_listen", "omit the host"),
    ('tls_key = "certs/cert.pem"', "tls_key", "must be encrypted"),
    ('tls_cert = "../cert.pem"', "tls_cert", "inside the folder"),
    ('tls_client_ca = "certs"', "tls_client_ca", "cannot be read"),
    ('clusters.prod.endpoints = ["ssh://a"]', "clusters.prod.endpoints", "machines.yaml"),
    ('clusters.prd.doctor = "@daily"', "clusters.prd", "is called prod"),
    ('notify.a.url_file = "secrets/hok.age"', "notify.a.url_file", "secrets/ has: backup, binary, blank, hook"),
    ('notify.b.url_file = "secrets/signing.age"', "notify.b.url_file", "one URL"),
    ('notify.c.url_file = "secrets/binary.age"', "notify.c.url_file", "not text"),
    ('notify.d.url_file = "https://example.org/hunter2"', "notify.d.url_file", "cannot be read"),
    ('notify.e.url_file = "~/hook"', "notify.e.url_file", "inside the folder"),
    ("notify.f.url_file = 1", "notify.f.url_file", "must be a path"),
    ('notify.g = {url = "http://a", secret = "hunter2"}', "notify.g.secret", "must be encrypted"),
    ('notify.h.url_file = "secrets/blank.age"', "notify.h.url_file", "empty"),
    (f'notify.i.url_file = "secrets/{STORE_KEY}.age"', "notify.i.url_file", "no other use"),
    ('repositories.a = {url = "/a", files.RESTIC_PASSWORD = "/b"}', "repositories.a.files", "use `secrets`"),
    (
        'repositories.b = {url = "/a", secrets.RESTIC_PASSWORD = "hunter2"}',
        "repositories.b.secrets.RESTIC_PASSWORD",
        "skep secret set",
    ),
    (
        'repositories.c = {url = "s3://hunter2/shop", secrets.RESTIC_PASSWORD = "backup"}',
        "repositories.c.url",
        "bucket",
    ),
    ('registries.ghcr.io.username = "ann"', "registries", "in quotes"),
    ('registries."a.io".username = "ann"', 'registries."a.io".password_file', "skep secret set"),
    ('registries."b.io".password_file = "secrets/registry.age"', 'registries."b.io".username', "a name"),
]


def test_each_fault_is_reported_once_with_its_place_and_no_value(secrets):
    with pytest.raises(InvalidError) as raised:
        files_of(secrets, "\n".join(line for line, _, _ in FAULTS))
    faults = sorted(raised.value.faults, key=lambda fault: fault.path)
    assert [fault.path for fault in faults] == sorted(place for _, place, _ in FAULTS)
    words = {place: text for _, place, text in FAULTS}
    assert [fault for fault in faults if words[fault.path] not in fault.message or "skep.toml" not in fault.file] == []
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize("key", ["clusters", "notify", "repositories", "registries", "tls_cert", "installation"])
@pytest.mark.parametrize("value", ["1", "[{}]", "{prod = 1}", "{prod = {secrets = 1979-05-27}}", '"\\u0000"', "{"])
def test_a_value_of_the_wrong_shape_is_a_fault(tmp_path, key, value):
    with pytest.raises(InvalidError):
        files_of(make_folder(tmp_path), f"{key} = {value}")


def test_tls_files_that_no_server_could_use_are_faults(secrets):
    secrets.put("key", trustme.CA().private_key_pem.bytes(), replace=True)
    with pytest.raises(InvalidError, match=r"(?s)tls_client_ca: must be a certificate.*tls_key: is not the key"):
        files_of(secrets, FULL.replace("./certs/cert.pem", "machines.yaml"))
    with pytest.raises(InvalidError, match="tls_key: must be a key"):
        files_of(secrets, FULL.replace("key.age", "binary.age"))


@pytest.mark.slow
def test_apprise_checks_a_url_from_a_secret(secrets):
    secrets.put("chat", b"nosuchservice://hunter2")
    with pytest.raises(InvalidError, match=r"notify\.chat: Apprise does not accept"):
        files_of(secrets, 'notify.chat.url_file = "secrets/chat.age"')


def test_a_missing_store_key_and_a_damaged_secret_are_both_reported(secrets):
    secrets.path(STORE_KEY).unlink()
    secrets.path("backup").write_text("damaged")
    with pytest.raises(InvalidError, match=r"(?s)no new key opens the store.*RESTIC_PASSWORD_FILE.*damaged"):
        files_of(secrets)


def test_the_days_of_logs_are_checked_and_change_no_file_of_a_server(tmp_path: Path) -> None:
    secrets = make_folder(tmp_path)
    found = []
    for text in ("", "log_days = 0"):
        secrets.folder.settings_path.write_text(text)
        found.append(read_settings(secrets.folder, secrets))
    assert [settings.log_days for settings in found] == [14, 0]
    assert len({settings.server_files("192.0.2.11", is_shared=True).digest for settings in found}) == 1
    for value in ("-1", "1.5", "true", '"14d"', "99999"):
        secrets.folder.settings_path.write_text(f"log_days = {value}")
        with pytest.raises(InvalidError, match=r"log_days.*whole number of days"):
            read_settings(secrets.folder, secrets)

"""The settings of a shared store, and the address that a server advertises."""

import socket
from pathlib import Path

import pytest

from skep.model.errors import InvalidError
from skep.server import shared_server
from skep.settings import Settings, load


def settings(directory: Path, text: str) -> Settings:
    (directory / "skep.toml").write_text(text)
    return load({"state_dir": str(directory), "clusters": ["prod=unix:///nowhere.sock"]}, {}, uid=0)


@pytest.mark.parametrize(
    ("given", "shown"),
    [
        ("", "{}/skep.db"),
        ("data/x.db", "{}/data/x.db"),
        ("data/", "{}/data/skep.db"),
        ("etcd://a", "etcd://a:2379/skep"),
        ("etcd://a:1,etcd://b,[::1]/team/staging/", "etcd://a:1,b:2379,[::1]:2379/team/staging"),
        ("swarm://prod", "swarm://prod"),
    ],
)
def test_each_form_of_a_store_is_read(tmp_path: Path, given: str, shown: str) -> None:
    assert str(settings(tmp_path, f'store = "{given}"').store) == shown.format(tmp_path)


@pytest.mark.parametrize(
    ("name", "value", "error"),
    [
        ("store", '"etcd:a"', "must be a file, etcd://"),
        ("store", '"etcd//a"', "must be a file, etcd://"),
        ("store", '"10.0.0.1:2379"', "did you mean etcd://10.0.0.1:2379?"),
        ("advertise", '"0.0.0.0"', "an address that the other servers can connect to"),
        ("store", '"redis://a"', "must be a file, etcd://"),
        ("store", '"swarm://"', "must be a file, etcd://"),
        ("store", '"swarm://other"', "there is no cluster other"),
        ("store", '"etcd://ann:hunter2@a"', "must not contain a user or password"),
        ("store", '"etcd://a,"', "must be HOST or HOST:PORT"),
        ("store", '"etcd://a:70000"', "must be HOST or HOST:PORT"),
        ("store", '"etcd://a..b"', "must be HOST or HOST:PORT"),
        ("store", '"etcd://a/b c"', "may contain only letters"),
        ("store", '"~no-such-user/x.db"', "there is no home directory ~no-such-user"),
        ("store_tls", '"nowhere"', "contains no accessible ca.pem"),
        ("peer_listen", '":0"', "a port from 1 to 65535"),
        ("advertise", '":7538"', "must be HOST or HOST:PORT"),
        ("server_name", '"a\\nb"', "printable ASCII"),
        ("lease_s", "16", "15"),
    ],
)
def test_an_invalid_setting_is_named(tmp_path: Path, name: str, value: str, error: str) -> None:
    with pytest.raises(InvalidError) as caught:
        settings(tmp_path, f"{name} = {value}")
    [fault] = caught.value.faults
    assert (fault.path, error in fault.message, "hunter2" in str(caught.value)) == (name, True, False)


@pytest.mark.parametrize(
    ("text", "of_host_name", "address"),
    [
        ('advertise = "a"\npeer_listen = ":9"', "", "a:9"),
        ('advertise = "a:8"\npeer_listen = ":9"', "", "a:8"),
        ('peer_listen = "[::1]:9"', "10.0.0.7", "[::1]:9"),
        ('store = "etcd://127.0.0.1"', "10.0.0.7", "10.0.0.7:7538"),
        ('peer_listen = "0.0.0.0:9"', "127.0.1.1", "127.0.0.1:9"),
    ],
)
def test_a_server_advertises_loopback_only_as_a_last_resort(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str, of_host_name: str, address: str
) -> None:
    monkeypatch.setattr(socket, "gethostbyname", lambda name: of_host_name)
    monkeypatch.setattr(shared_server, "_ELSEWHERE", "127.0.0.1")
    assert shared_server.advertised(settings(tmp_path, text)) == address

"""The setting `node_endpoint`, and the values that nodes may put into it."""

from pathlib import Path

import pytest

from skep.model.errors import InvalidError
from skep.settings import Settings, load
from skep.specs.endpoints import node_endpoint


def settings(directory: Path, text: str, *flags: str) -> Settings:
    (directory / "skep.toml").write_text(text)
    return load({"config": str(directory / "skep.toml"), "node_endpoint": flags}, {}, uid=0)


def test_a_flag_overrides_the_file_and_neither_declares_a_cluster(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").touch()
    text = '[clusters]\na = {node_endpoint = "tcp://{address}", cert_path = "."}\nb.node_endpoint = "ssh://{address}"'
    loaded = settings(tmp_path, text, "b=context://{hostname}")
    assert [str(one) for one in loaded.node_endpoint] == ["a=tcp://{address}", "b=context://{hostname}"]
    assert (loaded.clusters, [one.cluster for one in loaded.cluster_tls]) == ((), ["a"])


@pytest.mark.parametrize(
    ("value", "error"),
    [
        ('"ssh://host"', "must contain {address} or {hostname}"),
        ('"ssh://{ip}"', "the only placeholders are"),
        ('"{hostname}://host"', "use unix:///PATH"),
        ('"ssh://root:secret@{address}"', "passwords are not supported"),
        ("5", "must be text in quotes"),
    ],
)
def test_an_invalid_template_is_rejected(tmp_path: Path, value: str, error: str) -> None:
    with pytest.raises(InvalidError) as caught:
        settings(tmp_path, f"clusters.a.node_endpoint = {value}")
    [fault] = caught.value.faults
    assert (fault.path, error in fault.message, "secret" in fault.message) == ("clusters.a.node_endpoint", True, False)


def test_addresses_and_host_names_are_filled_in() -> None:
    assert node_endpoint("ssh://root@{address}:22", "fd00::1", "not used") == "ssh://root@[fd00::1]:22"
    assert node_endpoint("tcp://{hostname}.lan", "", "Node_1.eu") == "tcp://Node_1.eu.lan"


@pytest.mark.parametrize(
    "value", ["", "-v", "a b", "a@b", "a/b", "a:1", "a#", "..", "a\n", "%2d", "{address}", "::", "::1%]@a"]
)
@pytest.mark.parametrize("template", ["ssh://{address}", "ssh://{hostname}"])
def test_a_node_cannot_add_options_or_change_the_url(template: str, value: str) -> None:
    with pytest.raises(ValueError, match=r"address|host name"):
        node_endpoint(template, value, value)

"""The setting `shared_volumes`."""

from pathlib import Path

import pytest

from skep.model.errors import InvalidError
from skep.settings import Settings, load


def settings(directory: Path, text: str, *flags: str) -> Settings:
    (directory / "skep.toml").write_text(text)
    return load({"config": str(directory / "skep.toml"), "shared_volumes": flags}, {}, uid=0)


def test_a_flag_overrides_the_file_and_neither_declares_a_cluster(tmp_path: Path) -> None:
    text = "[clusters]\na.shared_volumes = true\nb.shared_volumes = true\nc.shared_volumes = false"
    loaded = settings(tmp_path, text, "b=false", "d=true")
    assert (loaded.shared_volumes, loaded.clusters) == (("a", "d"), ())


def test_only_true_and_false_are_accepted(tmp_path: Path) -> None:
    with pytest.raises(InvalidError) as caught:
        settings(tmp_path, 'clusters.a.shared_volumes = "false"', "b=yes", "c")
    assert [fault.path for fault in caught.value.faults] == ["clusters.a.shared_volumes", *["--shared-volumes"] * 2]

"""The settings `clean_images` and `disk_check_s`."""

from pathlib import Path

import pytest

from skep.model.errors import InvalidError
from skep.settings.definitions import Settings
from skep.settings.load import load


def settings(directory: Path, text: str, *flags: str) -> Settings:
    (directory / "skep.toml").write_text(text)
    return load({"config": str(directory / "skep.toml"), "clean_images": flags}, {}, uid=0)


def test_no_cluster_is_cleaned_unless_it_is_named(tmp_path: Path) -> None:
    assert settings(tmp_path, "").clean_images == ()
    text = "[clusters]\na.clean_images = true\nb.clean_images = true"
    assert settings(tmp_path, text, "b=false", "c=true").clean_images == ("a", "c")


def test_cleaning_needs_a_boolean_and_measurements(tmp_path: Path) -> None:
    with pytest.raises(InvalidError) as caught:
        settings(tmp_path, "disk_check_s = 0\n[clusters]\na.clean_images = 85\nb.clean_images = true")
    assert [fault.path for fault in caught.value.faults] == ["clusters.a.clean_images", "disk_check_s"]

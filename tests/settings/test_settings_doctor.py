"""The setting `doctor` of a cluster."""

from pathlib import Path

import pytest

from skep.model.errors import InvalidError
from tests.settings.test_settings_shared_volumes import settings


def test_a_schedule_needs_no_endpoints(tmp_path: Path) -> None:
    loaded = settings(tmp_path, 'clusters.prod.doctor = "30 6 * * *"')
    assert (loaded.doctor, loaded.clusters) == ({"prod": "30 6 * * *"}, ())


def test_each_bad_schedule_is_named(tmp_path: Path) -> None:
    with pytest.raises(InvalidError) as caught:
        settings(tmp_path, '[clusters]\na.doctor = true\nb.doctor = "often"\nc.doctor = ""')
    assert [fault.path for fault in caught.value.faults] == [f"clusters.{name}.doctor" for name in "abc"]

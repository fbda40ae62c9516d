"""How a health check is written, and switched off (semantics.md W37)."""

import json

import pytest

from skep.model.spec import HealthCheck, WorkloadSpec
from skep.specs.parse import SourceFile, parse


@pytest.mark.parametrize(
    ("written", "test"),
    [
        ("NONE", ("NONE",)),
        ("none", ("NONE",)),
        (["NONE"], ("NONE",)),
        ("none of them", ("CMD-SHELL", "none of them")),
        (["CMD", "none"], ("CMD", "none")),
        (["CMD-SHELL", "none"], ("CMD-SHELL", "none")),
    ],
)
def test_none_is_no_command_but_no_check(written: object, test: tuple[str, ...]) -> None:
    text = json.dumps({"Name": "web", "Image": "web:1", "Count": 1, "HealthCheck": {"Test": written}})
    (parsed,) = parse([SourceFile("web.json", text)])
    assert isinstance(parsed.spec, WorkloadSpec)
    assert parsed.spec.health_check == HealthCheck(test)

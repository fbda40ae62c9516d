"""A field that is none is guessed at where it is a slip of one that is, and only there."""

import pytest

from skep.model.errors import InvalidError
from skep.specs.parse import SourceFile, parse


def told(field: str) -> str:
    with pytest.raises(InvalidError) as caught:
        parse([SourceFile("a.yaml", f"Name: w\nImage: i\nCount: 1\n{field}: 1\n")])
    return str(caught.value)


@pytest.mark.parametrize(
    ("written", "meant"), [("Cuont", "Count"), ("Nmae", "Name"), ("Prots", "Ports"), ("Imgae", "Image")]
)
def test_a_slip_of_the_finger_is_guessed(written: str, meant: str) -> None:
    assert f"a.yaml:4: {written}: unknown field; did you mean {meant}?" in told(written)


@pytest.mark.parametrize("written", ["Targt", "Published"])
def test_what_is_like_no_field_here_is_answered_with_those_that_there_are(written: str) -> None:
    assert f"a.yaml:4: {written}: unknown field; valid fields are " in told(written)


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("Replicas", "Count"),
        ("environment", "Env"),
        ("volumes", "Mounts"),
        ("update_config", "Updating"),
        ("nodeSelector", "Constraints"),
        ("Resources:\n  requests", "Reservations"),
        ("Ports:\n- containerPort", "Target"),
    ],
)
def test_a_field_of_compose_or_kubernetes_suggests_its_counterpart(written: str, meant: str) -> None:
    assert f"unknown field; did you mean {meant}?" in told(written)


def test_a_counterpart_is_suggested_only_where_it_is_valid() -> None:
    assert "unknown field; valid fields are " in told("Resources:\n  Replicas")

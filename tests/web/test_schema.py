"""The page's types must match the API."""

from tests.web import schema


def test_the_generated_types_are_current() -> None:
    assert schema.PATH.read_text() == schema.declarations(), "run `python -m tests.web.schema`"

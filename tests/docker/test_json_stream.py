"""JSON values out of packets: wherever these end, and whatever stands between two values."""

import json
from collections.abc import AsyncIterator, Iterable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.docker.connection import VALUE_BYTES_MAX, json_values

TEXTS = st.text() | st.sampled_from(['"', "\\", '\\"', "{", "]", "é", "😀", "\n", "\\\\"])
VALUES = st.recursive(
    st.none() | st.integers() | TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXTS, inner, max_size=3),
    max_leaves=6,
)
OBJECTS = st.dictionaries(TEXTS, VALUES, max_size=3) | st.lists(VALUES, max_size=3)
BETWEEN = st.sampled_from([b"", b"\n", b"\r\n", b"\x1e", b"\n\x1e", b" \t\n\n"])


async def packets(parts: Iterable[bytes]) -> AsyncIterator[bytes]:
    for part in parts:
        yield part


async def read(*parts: bytes) -> list[bytes]:
    return [value async for value in json_values(packets(parts))]


@pytest.mark.slow
@given(values=st.lists(OBJECTS, max_size=4), ascii_only=st.booleans(), data=st.data())
async def test_values_arrive_however_they_are_cut(values: list[object], ascii_only: bool, data: st.DataObject) -> None:
    sent = b"".join(
        data.draw(BETWEEN) + json.dumps(value, ensure_ascii=ascii_only).encode("utf-8", "surrogatepass")
        for value in values
    ) + data.draw(BETWEEN)
    cuts = sorted(data.draw(st.sets(st.integers(0, len(sent)))))
    parts = [sent[begin:end] for begin, end in zip([0, *cuts], [*cuts, len(sent)], strict=True)]
    assert [json.loads(value) for value in await read(*parts)] == values
    assert [json.loads(value) for value in await read(*(bytes([byte]) for byte in sent))] == values


async def test_a_value_is_given_before_the_next_one_begins() -> None:
    async def never_ending() -> AsyncIterator[bytes]:
        yield b'{"a":1}'
        raise AssertionError("the value was complete")

    assert await anext(json_values(never_ending())) == b'{"a":1}'


@pytest.mark.parametrize(
    ("parts", "told"),
    [
        ((b'{"a":1}', b"<html>"), "no JSON value begins with b'<html>'"),
        ((b'{"a":', b'"}'), "the stream ended within a JSON value"),
        ((b'{"a":"' + b"x" * VALUE_BYTES_MAX,), "a JSON value of more than 4194304 bytes"),
    ],
)
async def test_bytes_that_are_no_values_are_refused(parts: tuple[bytes, ...], told: str) -> None:
    with pytest.raises(ValueError, match=told):
        await read(*parts)


async def test_a_value_without_end_is_not_kept_for_ever() -> None:
    async def chunks() -> AsyncIterator[bytes]:
        yield b'{"a":"'
        while True:
            yield b"x" * (VALUE_BYTES_MAX // 4)

    with pytest.raises(ValueError, match="more than"):
        async for _ in json_values(chunks()):
            pass

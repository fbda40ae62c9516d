"""Types for parsed and raw JSON."""

from collections.abc import Mapping, Sequence
from typing import NewType

Json = None | bool | int | float | str | Sequence["Json"] | Mapping[str, "Json"]
JsonObject = Mapping[str, Json]

RawJson = NewType("RawJson", bytes)
"""One JSON value as UTF-8 text without surrounding white space. Numbers and key order stay as written."""

NULL = RawJson(b"null")

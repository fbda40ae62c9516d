"""Reads and writes JSON as Go's encoding/json does, including its error texts.

The output matches InfraKit's hashed and stored texts byte for byte. On input, field names are case-insensitive, unknown
fields are ignored, the last duplicate wins, and absent or null values are zero values. Types are strict, and raw values
keep their spelling (infrakit-compat.md 1.3, 4.1, 4.2).
"""

import json
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import lru_cache

import msgspec

from skep.model.errors import Fault, InvalidError
from skep.model.json import NULL, RawJson

# --- Escaping

_ESCAPED = re.compile(r'[<>&"\\\x00-\x1f\u2028\u2029\ud800-\udfff]')
_ESCAPES = {'"': '\\"', "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t"}


def go_string(text: str) -> str:
    """The text in quotes; half surrogate pairs become U+FFFD, as Go decodes them."""
    return f'"{_ESCAPED.sub(go_escape, text)}"'


def go_escape(match: re.Match[str]) -> str:
    """The escape sequence for the matched character."""
    char = match[0]
    if "\ud800" <= char <= "\udfff":
        return "\ufffd"
    return _ESCAPES.get(char) or f"\\u{ord(char):04x}"


# --- Reading and writing values

UNSIGNED_MAX = 2**64 - 1
"""Go's uint on every machine that runs Docker."""

_OBJECT = msgspec.json.Decoder(dict[str, msgspec.Raw])
_LIST = msgspec.json.Decoder(list[msgspec.Raw])
_TEXT_MAP = msgspec.json.Decoder(dict[str, str])
_TEXT = msgspec.json.Decoder(str)
_ANY = msgspec.json.Decoder(msgspec.Raw)

_TRAILING = re.compile(r"trailing characters \(byte (\d+)\)")
_HALF_PAIR = re.compile(
    rb"(\\\\|\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2})|\\u[dD][89a-fA-F][0-9a-fA-F]{2}"
)
_HTML = re.compile("[<>&\u2028\u2029]")
_HTML_BYTES = re.compile(rb"[<>&\xe2]")
_FOLDED = str.maketrans({"\u017f": "s", "\u212a": "k"})
"""The two letters beyond ASCII that Go folds into it."""
_QUOTED = {'"': '\\"', "\\": "\\\\", **{chr(7 + at): f"\\{letter}" for at, letter in enumerate("abtnvfr")}}
_KINDS = {b"{": "object", b"[": "array", b'"': "string", b"t": "bool", b"f": "bool", b"n": "null"}


class GoDecodeError(ValueError):
    """Input that Go would reject. Messages that scripts may see match Go's."""


class GoTypeError(GoDecodeError):
    """A JSON value of the wrong type."""

    def __init__(self, raw: RawJson, place: str, kind: str) -> None:
        """Build Go's message.

        `place` is a field such as `Request.Spec.ID`, or empty at the top level. `kind` is the expected Go type.
        """
        found = kind_of(raw)
        told = f"number {raw[:40].decode()}" if found == "number" and kind == "uint" else found
        where = f"struct field {place}" if place else "value"
        super().__init__(f"json: cannot unmarshal {told} into Go {where} of type {kind}")


def first_value(body: bytes) -> RawJson:
    """The first JSON value of a body, trimmed. Like Go's Decoder, this ignores trailing data.

    Unpaired surrogates and invalid UTF-8 become U+FFFD. Raises GoDecodeError for invalid JSON, and for nesting deeper
    than a few hundred levels.
    """
    body = _readable(body)
    try:
        return RawJson(bytes(_first(body)).strip())
    except msgspec.DecodeError as error:
        raise GoDecodeError(str(error)) from error
    except RecursionError as error:
        raise GoDecodeError("exceeded max depth") from error


def _first(body: bytes) -> msgspec.Raw:
    """Decode the first value, and ignore the data after it.

    msgspec reports the 1-based offset of trailing data only in its error message.
    """
    try:
        return _ANY.decode(body)
    except msgspec.DecodeError as error:
        trailing = _TRAILING.search(str(error))
        if trailing is None:
            raise
        return _ANY.decode(body[: int(trailing[1]) - 1])


def _readable(body: bytes) -> bytes:
    """The body with U+FFFD in place of invalid UTF-8 and unpaired surrogates, as Go reads it."""
    try:
        body.decode()
    except UnicodeDecodeError:
        body = body.decode(errors="replace").encode()
    if b"\\ud" in body or b"\\uD" in body:
        return _HALF_PAIR.sub(lambda match: match[1] or b"\\ufffd", body)
    return body


def fields(raw: RawJson, names: tuple[str, ...], place: str = "") -> dict[str, RawJson]:
    """The named fields of an object; empty for null. The last duplicate wins. GoTypeError for other types."""
    if raw == NULL:
        return {}
    sent = members(raw, place, "struct")
    known = _by_fold(names)
    if all(map(names.__contains__, sent)):
        return sent
    spelled = [name for name in sent if _fold(name) in known]
    if len({*map(_fold, spelled)}) < len(spelled):
        spelled = _in_order(raw, {*spelled})
    return {known[_fold(name)]: sent[name] for name in spelled}


def _in_order(raw: RawJson, names: Collection[str]) -> list[str]:
    """Every occurrence of `names` in the object, in order. msgspec keeps only the position of the first."""
    try:
        pairs = json.loads(raw, object_pairs_hook=list, parse_int=str, parse_float=str)
    except RecursionError as error:
        raise GoDecodeError("exceeded max depth") from error
    return [name for name, _ in pairs if name in names]


def members(raw: RawJson, place: str, kind: str) -> dict[str, RawJson]:
    """All fields of an object, by their names as written. The last duplicate wins. GoTypeError for other types."""
    if kind_of(raw) != "object":
        raise GoTypeError(raw, place, kind)
    try:
        return {name: RawJson(bytes(value)) for name, value in _OBJECT.decode(raw).items()}
    except (msgspec.DecodeError, RecursionError) as error:
        raise GoDecodeError(str(error)) from error


@lru_cache(maxsize=256)
def _by_fold(names: tuple[str, ...]) -> Mapping[str, str]:
    return {_fold(name): name for name in names}


def _fold(name: str) -> str:
    """The form in which Go compares field names."""
    return (name if name.isascii() else name.translate(_FOLDED)).lower()


def kind_of(raw: RawJson) -> str:
    """The type of a value, as Go's errors name it."""
    return _KINDS.get(raw[:1], "number")


def items(raw: RawJson | None, place: str, kind: str) -> tuple[RawJson, ...]:
    """The parts of a list; none for null and absent."""
    if raw is None or raw == NULL:
        return ()
    try:
        return tuple(RawJson(bytes(value)) for value in _LIST.decode(raw))
    except msgspec.DecodeError as error:
        raise GoTypeError(raw, place, kind) from error


def text(raw: RawJson | None, place: str = "") -> str:
    """A string; empty for null and absent."""
    return optional_text(raw, place) or ""


def optional_text(raw: RawJson | None, place: str = "") -> str | None:
    """A string, or None for null and absent."""
    if raw is None or raw == NULL:
        return None
    try:
        return _TEXT.decode(raw)
    except msgspec.DecodeError as error:
        raise GoTypeError(raw, place, "string") from error


def truth(raw: RawJson | None, place: str = "") -> bool:
    """A bool; False for null and absent."""
    if raw is not None and raw not in (NULL, b"true", b"false"):
        raise GoTypeError(raw, place, "bool")
    return raw == b"true"


def unsigned(raw: RawJson | None, place: str = "") -> int:
    """A whole number from 0 to 2^64-1, written without fraction and exponent; 0 for null and absent."""
    if raw is None or raw == NULL:
        return 0
    # Twenty digits are the most that fit; int() would take minutes for a million of them.
    if not raw.isdigit() or len(raw) > 20 or int(raw) > UNSIGNED_MAX:
        raise GoTypeError(raw, place, "uint")
    return int(raw)


def texts(raw: RawJson | None, place: str = "") -> tuple[str, ...]:
    """A list of strings; empty for null and absent."""
    return tuple(text(item, place) for item in items(raw, place, "[]string"))


def text_map(raw: RawJson | None, place: str = "") -> dict[str, str]:
    """Names to strings, both as written; empty for null and absent."""
    if raw is None or raw == NULL:
        return {}
    try:
        return _TEXT_MAP.decode(raw)
    except (msgspec.DecodeError, RecursionError):  # a null value, or an error that needs Go's text
        return {name: text(value, place) for name, value in members(raw, place, "map[string]string").items()}


def written(raw: RawJson) -> RawJson:
    """A raw value as Go embeds it: without white space, with `<>&` escaped, and otherwise unchanged."""
    return _written(raw) if len(raw) <= 4096 else _compact(raw)


def _compact(raw: RawJson) -> RawJson:
    dense = msgspec.json.format(raw, indent=-1)
    if not _HTML_BYTES.search(dense):
        return RawJson(dense)
    return RawJson(_HTML.sub(go_escape, dense.decode(errors="replace")).encode())


_written = lru_cache(maxsize=1024)(_compact)
"""A cached `_compact`, because all machines of a group have the same properties."""


def object_of(**fields: bytes) -> RawJson:
    """An object of these values, in this order."""
    return RawJson(b"{" + b",".join(b'"%s":%s' % (name.encode(), value) for name, value in fields.items()) + b"}")


def list_of(values: Sequence[bytes]) -> RawJson:
    """A list of these values."""
    return RawJson(b"[" + b",".join(values) + b"]")


def if_plain(value: object) -> RawJson | None:
    """The value as Go writes it, if it is all ASCII and needs no escapes. This is many times faster than by parts."""
    try:
        raw = msgspec.json.encode(value, order="deterministic")
    except UnicodeEncodeError:
        return None
    return RawJson(raw) if raw.isascii() and not any(map(raw.__contains__, b"\\<>&")) else None


def string(value: str | None) -> RawJson:
    """A string as Go writes it; null for None."""
    return NULL if value is None else RawJson(go_string(value).encode())


def string_map(values: Mapping[str, str]) -> RawJson:
    """Write a map as Go does: in byte order of the names, and as null if it is empty."""
    if plain := if_plain(dict(values) or None):
        return plain
    names = sorted(values, key=lambda name: name.encode(errors="replace"))
    return RawJson(b"{" + b",".join(string(name) + b":" + string(values[name]) for name in names) + b"}")


def boolean(value: bool) -> RawJson:
    """Write a bool as `true` or `false`."""
    return RawJson(b"true" if value else b"false")


def quoted(name: str) -> str:
    """A text as Go's %q prints it."""
    return f'"{"".join(map(_quoted, name))}"'


def _quoted(char: str) -> str:
    if char in _QUOTED:
        return _QUOTED[char]
    if char.isprintable():
        return char
    number = ord(char)
    if number < 0x80:
        return f"\\x{number:02x}"
    if number < 0x10000:
        return f"\\u{number:04x}"
    return f"\\U{number:08x}"


# --- Plugin properties

Decode = Callable[[RawJson | None, str], object]
"""Decodes a field that may be absent. The string names the field in Go's errors."""


def check_types(properties: RawJson, struct: str, kinds: Mapping[str, Decode]) -> None:
    """Raise InvalidError with Go's text for the first field of a wrong type. `struct` names InfraKit's Go struct."""
    try:
        found = fields(properties, tuple(kinds))
        for name, decode in kinds.items():
            decode(found.get(name), f"{struct}.{name}")
    except GoDecodeError as error:
        raise InvalidError([Fault(str(error))]) from error


def without_nulls(properties: RawJson, zeros: Mapping[str, RawJson]) -> RawJson:
    """Replace nulls inside the given list and map fields with zero values. The result must be read leniently.

    Fields of other types stay unchanged, for the reader to reject.
    """
    if not properties.count(NULL) or kind_of(properties) != "object":
        return properties
    found = fields(properties, tuple(zeros))
    # Appending is enough, because the last duplicate wins.
    more = [b",%s:%s" % (string(name), _filled(raw, zeros[name])) for name, raw in found.items() if raw != NULL]
    return RawJson(properties.rstrip()[:-1] + b"".join(more) + b"}")


def _filled(raw: RawJson, zero: RawJson) -> RawJson:
    """A list or map with `zero` in place of each null."""
    if kind_of(raw) == "array":
        return list_of([zero if item == NULL else item for item in items(raw, "", "")])
    if kind_of(raw) != "object":
        return raw
    filled = {name: zero if value == NULL else value for name, value in members(raw, "", "").items()}
    return RawJson(b"{" + b",".join(b"%s:%s" % (string(name), value) for name, value in filled.items()) + b"}")

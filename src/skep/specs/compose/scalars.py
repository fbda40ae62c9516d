"""Converts scalars by the rules of Docker's Go libraries. Invalid text raises ValueError, which never quotes it."""

import math
import re
from array import array
from decimal import Decimal

from skep.model.formats.durations import UNITS_S

INT64_MAX = 2**63 - 1
NANO = 10**9

_DECIMAL = r"(?:[0-9]{1,30}(?:\.[0-9]{0,30})?|\.[0-9]{1,30})"
_NUMBER = re.compile(rf"[-+]?{_DECIMAL}(?:[eE][-+]?[0-9]{{1,2}})?")
_FRACTION = re.compile(r"([0-9]{1,9})/([1-9][0-9]{0,8})")
_OCTAL = re.compile(r"[-+]?0[0-7]{1,22}")
_INTEGER = re.compile(r"[-+]?(?:0x[0-9a-f]{1,16}|0o[0-7]{1,22}|0b[01]{1,64}|[1-9][0-9]{0,19}|0)", re.IGNORECASE)
_SIZE = re.compile(rf"({_NUMBER.pattern}) ?(?:b|([kmgtp])(?:i?b)?)?")
_DURATION_PART = re.compile(rf"({_DECIMAL})({'|'.join(UNITS_S)})")
_DURATION = re.compile(rf"\+?(?:{_DURATION_PART.pattern}){{1,10}}")
_BOOLEANS = dict.fromkeys(("true", "yes", "y", "on"), True) | dict.fromkeys(("false", "no", "n", "off"), False)


def go_spelling(text: str) -> str:
    """An unquoted scalar as Docker prints it: `0777` becomes `511` and `1.50` becomes `1.5`. Other text stays."""
    if text[:1] not in "+-.0123456789":
        return text
    digits = text.replace("_", "")
    if _OCTAL.fullmatch(digits):
        return str(int(digits, 8))
    if _INTEGER.fullmatch(digits) and int(digits, 0) < 2**64:
        return str(int(digits, 0))
    if not _NUMBER.fullmatch(digits):
        return text
    shortest = Decimal(repr(float(digits))).normalize()
    exponent = shortest.adjusted()
    return f"{shortest:f}" if -4 <= exponent < 6 else f"{shortest.scaleb(-exponent):f}e{exponent:+03d}"


def boolean(text: str) -> bool:
    """Read `true`, `yes`, `y` or `on`, or one of their opposites."""
    if text.lower() not in _BOOLEANS:
        raise ValueError("must be true or false")
    return _BOOLEANS[text.lower()]


def integer(text: str, least: int = -INT64_MAX, most: int = INT64_MAX) -> int:
    """A whole number within bounds."""
    if not _NUMBER.fullmatch(text) or int(Decimal(text)) != Decimal(text):
        raise ValueError("must be a whole number")
    value = int(Decimal(text))
    if not least <= value <= most:
        raise ValueError(f"must be at least {least}" if value < least else f"must be at most {most}")
    return value


def count(text: str) -> int:
    """A whole number that is not negative."""
    return integer(text, 0)


def port(text: str) -> int:
    """A port number."""
    return integer(text, 0, 65535)


def ratio(text: str) -> float:
    """A number as Go writes a float32: with the fewest digits that identify it, and a whole one as an int."""
    if not _NUMBER.fullmatch(text):
        raise ValueError("must be a number such as 0.2")
    single = array("f", [float(text)])
    [exact] = single
    if math.isinf(exact):
        raise ValueError("is too large")
    roundings = (float(f"{exact:.{digits}e}") for digits in range(9))
    value = next(rounded for rounded in roundings if array("f", [rounded]) == single)
    return int(value) if value.is_integer() else value


def nano_cpus(text: str) -> int | None:
    """A number of CPUs, in billionths. It may be a fraction such as `1/2`. Empty text counts as unset."""
    if fraction := _FRACTION.fullmatch(text):
        return _bounded(int(fraction[1]) * NANO // int(fraction[2]))
    if text and not _NUMBER.fullmatch(text):
        raise ValueError("must be a number of CPUs such as 0.5")
    return _bounded(Decimal(text) * NANO) if text else None


def size(text: str) -> int:
    """Bytes in a size such as `512M`. Units are powers of 1024."""
    match = _SIZE.fullmatch(text.lower())
    if match is None:
        raise ValueError("must be a size such as 512M or 1.5g")
    return _bounded(float(match[1]) * 1024 ** "bkmgtp".index(match[2] or "b"))


def duration(text: str) -> int:
    """Nanoseconds in a duration such as `1m30s`, without rounding errors. A number without a unit is in seconds."""
    if _NUMBER.fullmatch(text):
        return _bounded(Decimal(text) * NANO)
    if not _DURATION.fullmatch(text):
        raise ValueError("must be a duration such as 30s, 1m30s or 24h")
    parts = _DURATION_PART.findall(text)
    return _bounded(sum(int(Decimal(number) * round(UNITS_S[unit] * NANO)) for number, unit in parts))


def _bounded(value: Decimal | float) -> int:
    if not 0 <= value <= INT64_MAX:
        raise ValueError("must not be negative" if value < 0 else "is too large")
    return int(value)

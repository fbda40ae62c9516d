"""Writes amounts of data."""

_UNITS = ("B", "KiB", "MiB", "GiB", "TiB", "PiB")


def size_text(size_bytes: int) -> str:
    """Write a size such as `512B`, `1.5GiB` or `120MiB`. It has no space, so that it is one cell of a table."""
    power = min(max(0, size_bytes.bit_length() - 1) // 10, len(_UNITS) - 1)
    number = size_bytes / 1024**power
    return f"{round(number, 1 if number < 100 else 0):g}{_UNITS[power]}"

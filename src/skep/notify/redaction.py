"""Keeps a receiver's URL out of the texts of services and of Apprise."""

import base64
import re
from urllib.parse import quote, unquote

WORD_MIN = 6
"""A shorter part of a URL is hidden only where it is a whole word, or little of an answer would remain."""


def without_url(text: str, url: str) -> str:
    """Replace each part of the URL with `***`. Services keep their tokens anywhere, even in the place of the host."""
    # Drop the scheme and the names of query parameters. Any of the rest may be secret.
    rest = re.sub(r"(?<=[?&])[^=&]*=", "", url.partition("://")[2])
    parts = {part for spelling in (rest, unquote(rest)) for part in re.split(r"[/:@?&#,]", spelling) if part}
    parts -= {"yes", "no", "true", "false"}  # the values of Apprise's options
    parts |= {quote(part, safe="") for part in parts}
    if "@" in rest:  # as in the header Authorization
        parts.add(base64.b64encode(unquote(rest.partition("@")[0]).encode()).decode())
    patterns = [
        re.escape(part) if len(part) >= WORD_MIN else rf"(?<![^\W_]){re.escape(part)}(?![^\W_])"
        for part in sorted(parts, key=len, reverse=True)
    ]
    return re.sub("|".join(patterns), "***", text, flags=re.IGNORECASE) if patterns else text

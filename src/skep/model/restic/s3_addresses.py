"""Reads the address of a repository on S3 as restic does: first the server, then the bucket, then a folder.

Providers also show `https://BUCKET.ENDPOINT` and `s3://BUCKET/FOLDER`. restic takes the bucket in both for the server.
"""

import re
from typing import Final

S3_FORM: Final = "s3:https://ENDPOINT/BUCKET"

_ADDRESS = re.compile(r"s3:(?P<scheme>https?://)?(?://)?(?P<server>[^/]*)/?(?P<bucket>[^/]*)")
_BUCKET_MIN = 3
"""restic refuses a shorter name."""

_PLAIN_SERVER = re.compile(r"s3[.-].*|[^.]*|[\d.:]+|\[.*")
"""A server's name that has no room for a bucket: it begins with `s3`, has no dot, or is an IP address."""


def lacks_bucket(url: str, *, has_own_ca: bool = False) -> bool:
    """Whether this is an S3 address that cannot work, because it has no bucket after its server.

    `s3://NAME/FOLDER` means HTTPS, and no public CA signs a name without a dot. A private CA may.
    """
    if not (address := _ADDRESS.match(url)):
        return False
    is_bare_name = not address["scheme"] and not re.search(r"[.:]", address["server"])
    return len(address["bucket"]) < _BUCKET_MIN or (is_bare_name and not has_own_ca)


def may_have_bucket_in_server(url: str) -> bool:
    """Whether this is an S3 address whose server may be `BUCKET.ENDPOINT`.

    restic can create a repository there. It then cannot list its keys, and often reports a wrong password.
    """
    address = _ADDRESS.match(url)
    return address is not None and not _PLAIN_SERVER.fullmatch(address["server"])


def may_have_bucket_as_server(url: str) -> bool:
    """Whether this is an S3 address that lacks a bucket, or that has the form of `s3://BUCKET/FOLDER`."""
    return lacks_bucket(url) or (url.startswith("s3://") and may_have_bucket_in_server(url))

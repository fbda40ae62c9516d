"""Checks the names in `x-skep.domain` and `x-skep.middlewares`. A fault never quotes the value."""

import ipaddress
import re
import unicodedata

from skep.model.domains.domains import has_path, split_domain
from skep.model.domains.passwords import PASSWORD_CHARS_MIN

DOMAIN_MAX = 253
"""The longest name in DNS, in characters."""

PATH_MAX = 200
"""The longest path of a domain, in characters. It is a part of keys in the store, and of labels of metrics."""

_EXAMPLE = "such as shop.example.org"
_ONLY_NAME = f"must be only a name {_EXAMPLE}, without a path"
_LABEL = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
_PATH = re.compile(r"(?:/[\w.~@-]+)*", re.ASCII)
_MIDDLEWARE = re.compile(r"[\w.-]+(?:@[\w-]+)?", re.ASCII)


def domain_with_path(written: str) -> str:
    """A `domain_name` with its path, if any. A path keeps its case, and loses a final slash. Raises ValueError."""
    name, path = split_domain(written)
    return domain_name(name) + _path(path.removesuffix("/"))


def _path(path: str) -> str:
    if len(path) > PATH_MAX:
        raise ValueError(f"must have a path of at most {PATH_MAX} characters")
    if not _PATH.fullmatch(path) or {".", ".."}.intersection(path.split("/")):
        raise ValueError(
            "must have a plain path such as /media, which includes all below it: parts of letters, digits and ._~@-"
        )
    return path


def domain_name(written: str) -> str:
    """A domain as browsers send it: in lower-case ASCII, and without a final dot. Raises ValueError."""
    if not written:
        raise ValueError(f"must be a name {_EXAMPLE}, but is empty")
    if _is_address(written):
        raise ValueError(f"must be a name {_EXAMPLE}, not an IP address")
    if re.search(r"[:@?#]", written):
        raise ValueError(f"must be a name {_EXAMPLE}, without https://, a port or a query")
    if has_path(written):
        raise ValueError(_ONLY_NAME)
    if "*" in written:
        raise ValueError("must not be a wildcard, whose certificate needs a DNS challenge; list each name")
    if re.search(r"\S[,\s]+\S", written):
        raise ValueError("must be one name; write several as a list, such as [example.org, www.example.org]")
    name = _in_ascii(written.lower()).removesuffix(".")
    labels = name.split(".")
    if len(name) > DOMAIN_MAX or not all(map(_LABEL.fullmatch, labels)) or labels[-1].isdigit():
        raise ValueError(f"must be a name {_EXAMPLE}: parts of 1 to 63 letters, digits and inner hyphens, with dots")
    if len(labels) == 1:
        raise ValueError(f"must be a full name with a dot, {_EXAMPLE}")
    return name


def _is_address(written: str) -> bool:
    try:
        ipaddress.ip_address(written.strip("[]"))
    except ValueError:
        return False
    return True


def _in_ascii(name: str) -> str:
    """An international name in its `xn--` form.

    Python follows IDNA 2003, which turns `ß` into `ss` while browsers keep it. So any name that it alters is refused.
    """
    if name.isascii():
        return name
    try:
        encoded = name.encode("idna")
        if encoded.decode("idna") == unicodedata.normalize("NFC", name):
            return encoded.decode()
    except UnicodeError:
        pass
    raise ValueError("has characters that programs encode differently; write the name in its ASCII form, with xn--")


def domain_fault(domain: str) -> str:
    """The reason why this is not a result of `domain_with_path`, or ""."""
    try:
        name = domain_with_path(domain)
    except ValueError as error:
        return str(error)
    return "" if name == domain else "must be in lower-case ASCII, without a final dot or slash"


def redirect_fault(name: str) -> str:
    """The reason why this is not a result of `domain_name`, or ""."""
    return _ONLY_NAME if has_path(name) else domain_fault(name)


def middleware_fault(name: str) -> str:
    """The reason why this is not the name of a Traefik middleware, or ""."""
    return (
        "" if _MIDDLEWARE.fullmatch(name) else "must be the name of one Traefik middleware, such as auth or auth@file"
    )


def password_fault(password: str) -> str:
    """The reason why the text cannot be an `x-skep.password`, or ""."""
    if len(password) < PASSWORD_CHARS_MIN:
        return f"must have at least {PASSWORD_CHARS_MIN} characters. `openssl rand -hex 12` prints such a password"
    return "" if password.isprintable() else "must not contain line breaks or other control characters"


def digest_fault(digest: str) -> str:
    """The reason why the text is no `password_digest`, or ""."""
    return "" if re.fullmatch(r"\{SHA\}[A-Za-z0-9+/]{27}=", digest) else "must be a digest in htpasswd's form {SHA}"

"""Recognizes the output of common encryption tools, so that no service gets ciphertext as its password.

`sops.py` does that for SOPS.
"""

import re

from skep.model.user_text import decode

AGE = "age"

_PGP_PACKETS = (
    rb"(?:\x85[\x01-\x04]|\xc1[\xc0-\xc3]).\x03.{8}[\x01\x10]",  # for an RSA or Elgamal key
    rb"[\x84\xc1].\x03.{8}\x12[\x01-\x04]",  # for an elliptic curve
    rb"[\x8c\xc3].(?:\x04[\x02-\x0d]|\x05[\x07-\x09][\x01\x02])\x03[\x02\x08-\x0b]",  # for a passphrase
)
"""The first packet of a binary OpenPGP message. About one random key in 50 million begins like one of them."""

_FILES = {
    AGE: rb"(?:age-encryption\.org/v1|-----BEGIN AGE ENCRYPTED FILE-----)",
    "git-crypt": rb"\x00GITCRYPT\x00",
    "Ansible Vault": rb"\$ANSIBLE_VAULT;\d",
    "GnuPG": b"|".join((rb"-----BEGIN PGP MESSAGE-----", *_PGP_PACKETS)),
    "OpenSSL or transcrypt": rb"(?:Salted__|U2FsdGVkX1)",
    "Strongbox": rb"# STRONGBOX ENCRYPTED RESOURCE",
}
_VALUES = {
    "dotenvx": r"\bencrypted:B[A-Za-z0-9+/]{40}",
    "Ansible Vault": r"\$ANSIBLE_VAULT;\d",
    "EJSON": r"\bEJ\[1:[A-Za-z0-9+/]{43}=:",
    "eyaml": r"\bENC\[(?:PKCS7|GPG),",
}

DOTENVX_KEY = "DOTENV_PRIVATE_KEY"
"""The start of the variables with which dotenvx decrypts in a container."""


def tool_of_file(content: bytes) -> str:
    """The tool that has encrypted a whole file, or "". An editor may have saved its text in another encoding."""
    forms = (content, decode(content, "replace").lstrip().encode())
    return next((tool for tool, start in _FILES.items() for form in forms if re.match(start, form, re.DOTALL)), "")


def tool_of_value(text: str) -> str:
    """The tool that has encrypted a single value in this text, or ""."""
    return next((tool for tool, value in _VALUES.items() if re.search(value, text)), "")


def refusal(variable: str, tool: str) -> str:
    """The error for a variable with an encrypted value."""
    return f"variable {variable} is encrypted by {tool}, which skep cannot decrypt. Decrypt its file first"

"""Recognizes files that SOPS has encrypted, and gives the command line that decrypts one for a deploy."""

import posixpath
import re
import shlex

CIPHERTEXT = "ENC[AES256_GCM,data:"
"""The start of each encrypted value."""

_MAC = re.escape(CIPHERTEXT)
_SIGNATURES = {
    "dotenv": re.compile(rf"^sops_mac={_MAC}", re.MULTILINE),
    "ini": re.compile(rf"^mac *+= *+{_MAC}", re.MULTILINE),
    "yaml": re.compile(rf"^ ++mac: {_MAC}", re.MULTILINE),
    "json": re.compile(rf'"mac": ?"{_MAC}'),
}
_BINARY = re.compile(rf'\s*+\{{\s*+"data": ?"{_MAC}[^"]*+",\s*+"sops":')
_SUFFIXES = {".env": "dotenv", ".ini": "ini", ".yaml": "yaml", ".yml": "yaml", ".json": "json"}
"""The formats that SOPS infers from a suffix. It takes any other file for binary, unless it is told the type."""
_DEPLOY = "skep stack deploy …"


def encrypted_type(text: str) -> str:
    """The name that SOPS has for the format of an encrypted file; empty for any other text."""
    if CIPHERTEXT not in text:
        return ""
    if _BINARY.match(text):
        return "binary"
    return next((kind for kind, signature in _SIGNATURES.items() if signature.search(text)), "")


def file_advice(file: str, kind: str, key: str) -> str:
    """The advice for an encrypted file that the stack file names under `key`."""
    return f"write `{key}: ${{PLAIN_FILE}}` and run `{_exec_file(file, kind, f'PLAIN_FILE={{}} {_DEPLOY}')}`"


def stack_file_advice(file: str, kind: str) -> str:
    """The advice for an encrypted stack file.

    It uses a pipe, because a decrypted copy is in another directory, where relative paths would not work.
    """
    return f"run `sops decrypt {_type_flags(file, kind)}{shlex.quote(file)} | skep stack deploy -c - …`"


def variables_advice(file: str) -> str:
    """The advice for an encrypted `.env` or --env-file. `sops exec-env` cannot be told a file's type."""
    if not _type_flags(file, "dotenv"):
        return f"run `sops exec-env {shlex.quote(file)} '{_DEPLOY}'`"
    return f"run `{_exec_file(file, 'dotenv', f'{_DEPLOY} --env-file {{}}')}`"


def _exec_file(file: str, kind: str, command: str) -> str:
    return f"sops exec-file {_type_flags(file, kind)}{shlex.quote(file)} '{command}'"


def _type_flags(file: str, kind: str) -> str:
    """The flags that tell SOPS the file's type. Empty if the suffix already does."""
    suffix = "." + posixpath.basename(file).rpartition(".")[2] if "." in posixpath.basename(file) else ""
    return "" if _SUFFIXES.get(suffix, "binary") == kind else f"--input-type {kind} --output-type {kind} "

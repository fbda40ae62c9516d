"""Creates a repository whose key has a known cost.

restic calibrates a new key to the CPU that it gets at that moment, and each later run pays about half a second for it.
"""

import hashlib
import json
import os
from base64 import b64encode
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

USUAL = {"N": 32768, "r": 8, "p": 6}
"""The parameters of scrypt that restic chooses on an idle core of 2.4 GHz."""
CHEAP = {"N": 128, "r": 8, "p": 1}

_POLYNOMIAL = "3da3358b4dc173"
"""restic cuts files by an irreducible polynomial. Any will do."""


def create_repository(folder: Path, password: str, cost: dict[str, int] = USUAL) -> None:
    """Write what `restic init` writes, with a key of this cost."""
    for name in ("data", "index", "keys", "locks", "snapshots"):
        (folder / name).mkdir(parents=True)
    master, salt = os.urandom(64), os.urandom(64)
    parts = {"encrypt": _text(master[:32]), "mac": {"k": _text(master[32:48]), "r": _text(master[48:])}}
    derived = hashlib.scrypt(password.encode(), salt=salt, n=cost["N"], r=cost["r"], p=cost["p"], maxmem=2**26)
    key = json.dumps({"kdf": "scrypt", **cost, "salt": _text(salt), "data": _text(_seal(derived, parts))}).encode()
    (folder / "keys" / hashlib.sha256(key).hexdigest()).write_bytes(key)
    config = {"version": 2, "id": os.urandom(32).hex(), "chunker_polynomial": _POLYNOMIAL}
    (folder / "config").write_bytes(_seal(master, config))


def key_costs(folder: Path) -> list[float]:
    """The cost of each key of a repository, as a share of the usual one."""
    keys = [json.loads(file.read_text()) for file in folder.glob("keys/*")]
    return sorted(_work(key) / _work(USUAL) for key in keys)


def _work(cost: dict[str, int]) -> int:
    return cost["N"] * cost["r"] * cost["p"]


def _text(content: bytes) -> str:
    return b64encode(content).decode()


def _seal(key: bytes, document: object) -> bytes:
    """A JSON document in restic's encryption: AES-256 in counter mode, and Poly1305-AES."""
    nonce = os.urandom(16)
    encrypted = Cipher(algorithms.AES(key[:32]), modes.CTR(nonce)).encryptor().update(json.dumps(document).encode())
    encrypted_nonce = Cipher(algorithms.AES(key[32:48]), modes.CTR(nonce)).encryptor().update(bytes(16))
    return nonce + encrypted + Poly1305.generate_tag(key[48:] + encrypted_nonce, encrypted)

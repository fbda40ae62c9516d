"""Creates a repository whose key has a known cost.

restic calibrates a new key to the CPU that it gets at that moment, so two sites would get keys of different costs.
"""

import hashlib
import json
import os
from base64 import b64encode
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305
from tests.engines import restic

N, R, P = 32768, 8, 6
"""The parameters of scrypt that restic chooses on an idle core of 2.4 GHz, where they take half a second."""


def create_repository(folder: Path, password: str) -> None:
    """Run `restic init`, and replace its key by one with the parameters above."""
    restic.read(folder, "init", password=password)
    master_key = restic.read(folder, "cat", "masterkey", "--no-lock", password=password)
    (calibrated,) = folder.glob("keys/*")
    salt = os.urandom(64)
    derived = hashlib.scrypt(password.encode(), salt=salt, n=N, r=R, p=P, maxmem=2**26)
    encoded = {"salt": b64encode(salt).decode(), "data": b64encode(_seal(derived, master_key.encode())).decode()}
    content = json.dumps(json.loads(calibrated.read_text()) | {"N": N, "r": R, "p": P} | encoded).encode()
    calibrated.with_name(hashlib.sha256(content).hexdigest()).write_bytes(content)
    calibrated.unlink()


def key_costs(folder: Path) -> list[float]:
    """The cost of each key of a repository, as a share of the known one."""
    keys = [json.loads(file.read_text()) for file in folder.glob("keys/*")]
    return sorted(key["N"] * key["r"] * key["p"] / (N * R * P) for key in keys)


def _seal(key: bytes, plain: bytes) -> bytes:
    """restic's encryption: AES-256 in counter mode, and Poly1305-AES."""
    nonce = os.urandom(16)
    encrypted = Cipher(algorithms.AES(key[:32]), modes.CTR(nonce)).encryptor().update(plain)
    encrypted_nonce = Cipher(algorithms.AES(key[32:48]), modes.CTR(nonce)).encryptor().update(bytes(16))
    return nonce + encrypted + Poly1305.generate_tag(key[48:] + encrypted_nonce, encrypted)

"""The keys for the machines that skep creates: its own login key, and each machine's host key."""

from collections.abc import Collection
from functools import cached_property

from cryptography.hazmat.primitives import serialization as forms
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from skep.ports import Store

HOST_KEYS = "hostkey/"
"""Store prefix. The machine's name follows, which begins with its group."""


class MachineKeys:
    """The login key of skep, and the host keys of its machines.

    All servers of a store have the same keys, and so has its backup.
    """

    def __init__(self, store: Store, seed: bytes) -> None:
        """The login key is derived from the 32 secret bytes of `seed`, and is stored nowhere."""
        self._store = store
        self._seed = seed

    @cached_property
    def _pair(self) -> tuple[bytes, bytes]:
        key = Ed25519PrivateKey.from_private_bytes(self._seed)
        return (
            key.private_bytes(forms.Encoding.PEM, forms.PrivateFormat.OpenSSH, forms.NoEncryption()),
            key.public_key().public_bytes(forms.Encoding.OpenSSH, forms.PublicFormat.OpenSSH),
        )

    def private_key(self) -> bytes:
        return self._pair[0]

    def public_key(self) -> str:
        return self._pair[1].decode()

    async def host_key(self, machine: str) -> bytes:
        """The machine's line for known_hosts; empty before the first contact."""
        stored = await self._store.get(HOST_KEYS + machine)
        return stored.value if stored else b""

    async def keep_host_key(self, machine: str, line: bytes) -> None:
        """Store a machine's line for known_hosts. Raises ConflictError if the machine has a key already."""
        await self._store.put(HOST_KEYS + machine, line, version=0)

    async def forget_host_keys(self, prefix: str, kept: Collection[str]) -> None:
        for stored in await self._store.list(HOST_KEYS + prefix):
            if stored.key.removeprefix(HOST_KEYS) not in kept:
                await self._store.delete(stored.key)

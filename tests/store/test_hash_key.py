"""The key of the keyed hashes: in the store, and taken over from where an earlier release kept it."""

from pathlib import Path

import pytest

from skep.model.errors import RefusedError, UnavailableError
from skep.store.memory import MemoryStore
from skep.store.state_dir import KEY_BYTES, KEY_FILE, StoredSecrets


async def test_the_key_is_made_once_and_kept_in_the_store(tmp_path: Path) -> None:
    store, file = MemoryStore(), tmp_path / KEY_FILE
    first = (await StoredSecrets.of(store, file)).keyed_hash("x")
    assert (await StoredSecrets.of(store, file)).keyed_hash("x") == first
    assert (await StoredSecrets.of(MemoryStore(), file)).keyed_hash("x") != first
    assert not file.exists()


async def test_the_key_of_an_earlier_release_goes_on_without_its_file(tmp_path: Path) -> None:
    store, file = MemoryStore(), tmp_path / KEY_FILE
    file.write_bytes(b"k" * KEY_BYTES)
    known = "5011cc61ff53aa5af4fdf0d44b117900222c1a355f08463571aa947afcb9ac17"  # HMAC-SHA-256 of "x"
    assert (await StoredSecrets.of(store, file)).keyed_hash("x") == known
    file.unlink()
    assert (await StoredSecrets.of(store, file)).keyed_hash("x") == known


async def test_a_key_that_can_not_be_used_is_told(tmp_path: Path) -> None:
    file = tmp_path / KEY_FILE
    file.write_bytes(b"")
    with pytest.raises(RefusedError, match=f"the key {file} is damaged: it has 0 bytes"):
        await StoredSecrets.of(MemoryStore(), file)
    file.unlink()
    file.mkdir()
    with pytest.raises(UnavailableError, match=f"the key {file} can't be used"):
        await StoredSecrets.of(MemoryStore(), file)

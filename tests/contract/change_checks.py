"""The checks of a read that skips the files of a base snapshot. `test_restic.py` runs them."""

import json
import os
from pathlib import Path

from skep.model.restic.restic import Backup, Cause, Done, Read
from tests.contract.restic_beds import Bed, RealBed, cause, new_volume, saved

NAMES = (
    *(b"new\nline", b"tab\t", b"back\\slash", b"last\\", b"\\u0041", b'"quoted"', b"<a&b>", b"\x01\x7f"),
    *(b"[a-z]", b"open[", b"st*r?", b"**", b"$HOME", b"${x}$$", b"#hash", b"!not", b"-dash", b" spaces "),
    *(b"latin\xe9", b"cut\xe2\x82", "größe 🐝".encode(), "wide\u3000".encode(), "line\u2028".encode()),
    b'x","modifier":"-"}',
)
"""Names that mean something else in JSON or in restic's patterns."""


async def _save(bed: Bed, volume: str) -> str:
    return saved(await bed.run(Backup(volume, read_all=True))).id


def _packs(bed: RealBed, kind: str) -> set[Path]:
    """The repository's packs of `data` or of `tree`."""
    folder = bed.server.folder / bed.path
    indexes = (json.loads(bed.server.restic(bed.path, "cat", "index", file.name)) for file in folder.glob("index/*"))
    ids = {pack["id"] for index in indexes for pack in index["packs"] if pack["blobs"][0]["type"] == kind}
    return {file for file in folder.glob("data/*/*") if file.name in ids}


async def a_read_skips_only_what_its_base_has(bed: Bed) -> None:
    volume = await new_volume(bed)
    base = await _save(bed, volume)
    with bed.without_packs("data"):
        assert await bed.run(Read(await _save(bed, volume), base)) == Done()
        bed.write(volume, "two")
        last = await _save(bed, volume)
        with bed.without_writes():
            assert await bed.run(Read(last, base)) == Done()
        assert cause(await bed.run(Read(last, "0" * 64))) is Cause.DAMAGED
    assert await bed.run(Read(last, "0" * 64)) == Done()


async def the_read_of_a_small_snapshot_finds_missing_packs(bed: Bed) -> None:
    read = Read(await _save(bed, await new_volume(bed)), size_bytes=3)
    with bed.without_writes():
        assert await bed.run(read) == Done()
    for kind in ("data", "tree"):
        with bed.without_packs(kind):
            assert cause(await bed.run(read)) is Cause.DAMAGED


async def changes_of_any_name_are_read_singly(bed: RealBed) -> None:
    """A name that matched nothing would lead to a read of everything, which the base's missing pack fails."""
    volume = await new_volume(bed)
    top = bed.folder(volume)
    base = await _save(bed, volume)
    [old] = _packs(bed, "data")
    for name in NAMES:
        (top / os.fsdecode(name)).write_bytes(os.urandom(100))
    (top / "symlink").symlink_to("/nowhere")
    (top / "hard link").hardlink_to(top / "-dash")
    os.mkfifo(top / "fifo")
    last = await _save(bed, volume)
    [new] = _packs(bed, "data") - {old}
    aside = old.rename(bed.server.folder / old.name)
    assert await bed.run(Read(last, base)) == Done()
    aside.rename(old)
    new.write_bytes(bytes(16) + new.read_bytes()[16:])
    assert cause(await bed.run(Read(last, base))) is Cause.DAMAGED


async def a_read_of_changes_finds_each_missing_pack(bed: RealBed) -> None:
    """A snapshot between the two has uploaded each change, so the last one only refers to the packs."""
    volume = await new_volume(bed)
    top = bed.folder(volume)
    bed.write(volume, "same-time")
    times = (top / "same-time").stat()
    base = await _save(bed, volume)
    old = _packs(bed, "data")
    (top / "same-time").write_text("SAME-TIME")
    os.utime(top / "same-time", ns=(times.st_atime_ns, times.st_mtime_ns))
    await _save(bed, volume)
    (top / "one").unlink()
    (top / "one/deep").mkdir(parents=True)
    (top / "one/deep/file").write_text("in a folder that was a file")
    trees = _packs(bed, "tree")
    await _save(bed, volume)
    needed = (_packs(bed, "data") - old) | (_packs(bed, "tree") - trees)
    last = await _save(bed, volume)
    assert len(needed) == 3
    for pack in needed:
        aside = pack.rename(bed.server.folder / pack.name)
        assert cause(await bed.run(Read(last, base))) is Cause.DAMAGED
        aside.rename(pack)
    assert await bed.run(Read(last, base)) == Done()

"""Implements ports.Source with a bare, shallow copy of the repository. `commits.py` reads the stacks from it."""

import asyncio
import os
import re
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path

from skep.model.errors import Fault, InvalidError, NotFoundError, UnavailableError, shortened
from skep.model.source.commit import Commit, CommitInfo, CommitRefusedError, Remote, branch_fault
from skep.model.user_text import plain
from skep.source.commits import read_commit
from skep.source.git_program import Git, GitError, TooLargeError
from skep.source.login import explain, logged_in
from skep.source.tree import Entry, Tree
from skep.specs.endpoints import shown_url
from skep.system.http_client import MIB, shown_size

# The limits for all files of one commit, both packed and unpacked. The history does not count.
BYTES_MAX = 100 * MIB
ENTRIES_MAX = 100_000

HEAD_S = 30.0
"""The time limit for asking the git server for a branch's newest commit."""

FETCH_S = 120.0
"""The time limit of a fetch. The largest one needs 7 Mbit/s."""

FETCHES_MAX = 50
"""The fetches after which the copy is made anew. Each adds a pack, and a new copy costs less than `git gc`."""

LINE_MAX = 200
"""The most characters that are kept of a commit's author and subject."""

_REF = "refs/heads/fetched"
_ENTRY = re.compile(r"([0-7]+) \w+ (\w+) +(?:(\d+)|-)\t(.+)", re.DOTALL)


class GitSource:
    """Reads the commits of one installation from a git repository, one call at a time.

    `installation` is its ID, and `path` its folder in the repository. `cache` is a folder for this object alone. It
    holds nothing that a fetch cannot bring back, and no decrypted stack.
    """

    def __init__(
        self,
        remote: Remote,
        cache: Path,
        *,
        path: str,
        installation: str,
        age_key: str,
        bytes_max: int = BYTES_MAX,
        head_s: float = HEAD_S,
    ) -> None:
        self._remote = remote
        self._cache = cache.absolute()
        self._path = path
        self._installation = installation
        self._age_key = age_key
        self._git = Git(self._cache / "copy.git", bytes_max, FETCH_S)
        self._without_copy = Git(Path(os.devnull), bytes_max, head_s)
        self._lock = asyncio.Lock()
        self._fetched: list[str] = []

    async def head(self, branch: str) -> str:
        if fault := branch_fault(branch):
            raise InvalidError([Fault(fault, "branch")])
        ref = f"refs/heads/{branch}"
        async with self._locked(self._without_copy):
            listed = await self._call_remote(self._without_copy, "ls-remote", "--heads", ref=ref)
        if found := re.search(rf"^([0-9a-f]+)\t{re.escape(ref)}$", listed.decode(errors="replace"), re.MULTILINE):
            return found[1]
        raise NotFoundError(f"{shown_url(self._remote.url)} has no branch {branch}")

    async def read(self, branch: str) -> Commit:
        head = await self.head(branch)
        async with self._locked(self._git):
            if 0 < len(self._fetched) < FETCHES_MAX:
                with suppress(GitError):  # The copy may be damaged, so only a new one shows whose fault it is.
                    if sum(self._git.pack_sizes()) < self._git.bytes_max:
                        return await self._read(branch, head)
            await self._discard()
            hashes = "sha1" if len(head) == 40 else "sha256"
            await self._git.run("init", "--quiet", "--bare", "--template=", f"--object-format={hashes}")
            try:
                return await self._read(branch, head)
            except TooLargeError:
                await self._discard()
                raise self._too_large(CommitInfo(head)) from None

    @asynccontextmanager
    async def _locked(self, git: Git) -> AsyncIterator[None]:
        """Hold the lock for the block, and turn its failures into UnavailableError.

        That error has no cause attached, since git's raw text may repeat the login.
        """
        try:
            async with self._lock:
                self._cache.mkdir(mode=0o700, parents=True, exist_ok=True)
                yield
            return
        except GitError as error:
            cause = explain(self._remote, str(error))
        except TimeoutError:
            cause = f"git did not finish within {git.timeout_s:g} s"
        except OSError as error:
            cause = f"git cannot work in {self._cache}: {error.strerror}"
        raise UnavailableError(f"cannot read {shown_url(self._remote.url)}: {cause}") from None

    async def _call_remote(self, git: Git, *command: str, ref: str) -> bytes:
        """Run a git command against the remote. The login is on disk only during the call."""
        home = self._cache / "login"
        with logged_in(self._remote, home):
            return await git.run(*command, "--", self._remote.url, ref, home=home)

    async def _discard(self) -> None:
        self._fetched.clear()
        await asyncio.to_thread(shutil.rmtree, self._git.repository, ignore_errors=True)

    async def _read(self, branch: str, head: str) -> Commit:
        """Fetch the branch unless the copy has `head`, and parse the commit. A fetch may bring a newer one."""
        is_new = head not in self._fetched
        if is_new:
            options = ("--quiet", "--depth=1", "--no-tags", "--no-recurse-submodules")
            await self._call_remote(self._git, "fetch", *options, ref=f"+refs/heads/{branch}:{_REF}")
        revision = _REF if is_new else head
        logged = await self._git.run("log", "-1", "--format=format:%ct%x00%H%x00%an%x00%s", revision, "--")
        time, _, identity = logged.partition(b"\0")
        info = _parse_info(identity)
        if is_new:
            self._fetched.append(info.id)
        listed = await self._git.run("ls-tree", "-r", "-t", "-l", "-z", info.id)
        commit = await asyncio.to_thread(self._parse, info, listed)
        return replace(commit, committed_s=float(time) if time.isdigit() else 0.0)

    def _parse(self, info: CommitInfo, listed: bytes) -> Commit:
        """Check the commit's size by the output of `git ls-tree`, and read its stacks. This blocks."""
        if listed.count(b"\0") > ENTRIES_MAX:
            raise self._too_large(info)
        listing = dict(map(_parse_entry, listed.split(b"\0")[:-1]))
        if sum(entry.size for entry in listing.values()) > self._git.bytes_max:
            raise self._too_large(info)
        return read_commit(info, Tree(listing, self._path, self._git.blob), self._installation, self._age_key)

    def _too_large(self, info: CommitInfo) -> CommitRefusedError:
        limits = f"{shown_size(self._git.bytes_max)} or {ENTRIES_MAX:,} files"
        advice = "remove files, or give the installation's folder a repository of its own"
        return CommitRefusedError(info, [Fault(f"the repository has more than {limits} in this commit: {advice}")])


def _parse_info(output: bytes) -> CommitInfo:
    return CommitInfo(*(plain(shortened(text, LINE_MAX)) for text in output.decode(errors="replace").split("\0", 2)))


def _parse_entry(line: bytes) -> tuple[str, Entry]:
    """Parse a line of `git ls-tree` into a path and its entry.

    A missing blob is detected here: git lists it without a size, and still succeeds.
    """
    if not (found := _ENTRY.fullmatch(line.decode(errors="backslashreplace"))):
        raise GitError("a file of the commit is damaged")
    mode, object_id, size, path = found.groups()
    return path, Entry(int(mode, 8), object_id, int(size or 0))

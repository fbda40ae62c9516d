"""A git repository for simulations. `tests/contract/test_source.py` compares it with real servers."""

import asyncio
import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from skep.model.errors import Fault, InvalidError, NotFoundError, UnavailableError
from skep.model.source.commit import Commit, CommitInfo, CommitRefusedError, CommitStack, branch_fault
from skep.model.spec import StackSpec
from skep.specs.stack import request_text


def mark_of(spec: StackSpec) -> str:
    return hashlib.sha256(request_text(StackSpec(spec.name, spec.contents)).encode()).hexdigest()


def _file(name: str) -> str:
    return f"stacks/{name}/compose.yaml"


@dataclass
class FakeSource:
    """Each push replaces the whole folder. `heads` and `reads` count the calls."""

    is_reachable: bool = True
    delay_s: float = 0.02
    setup: dict[str, str] = field(default_factory=dict)
    heads: int = 0
    reads: int = 0
    branches: dict[str, str] = field(default_factory=dict)
    commits: dict[str, Commit] = field(default_factory=dict)
    refusals: dict[str, str] = field(default_factory=dict)

    def push(
        self,
        *specs: StackSpec,
        unreadable: Mapping[str, str] | None = None,
        refused: str = "",
        branch: str = "main",
        author: str = "Ann",
        subject: str = "Change the stacks",
    ) -> str:
        """Returns the commit's ID. `unreadable` has a fault for each such stack, and `refused` one for the commit."""
        commit = hashlib.sha256(str(len(self.commits)).encode()).hexdigest()[:40]
        stacks = {
            spec.name: CommitStack(_file(spec.name), replace(spec, resolve_image="changed"), mark_of(spec))
            for spec in specs
        }
        faults = {name: (Fault(message, file=_file(name)),) for name, message in (unreadable or {}).items()}
        info = CommitInfo(commit, author, subject)
        self.commits[commit] = Commit(info, stacks, faults, dict(self.setup), committed_s=len(self.commits) + 1)
        self.branches[branch], self.refusals[commit] = commit, refused
        return commit

    def force(self, commit: str, branch: str = "main") -> None:
        """Move the branch to an earlier commit."""
        self.branches[branch] = commit

    async def head(self, branch: str) -> str:
        self.heads += 1
        return await self._newest(branch)

    async def read(self, branch: str) -> Commit:
        self.reads += 1
        commit = self.commits[await self._newest(branch)]
        if refusal := self.refusals[commit.info.id]:
            raise CommitRefusedError(commit.info, [Fault(refusal)])
        return commit

    async def _newest(self, branch: str) -> str:
        if fault := branch_fault(branch):
            raise InvalidError([Fault(fault, "branch")])
        await asyncio.sleep(self.delay_s)
        if not self.is_reachable:
            raise UnavailableError("cannot read git@example.org:ops/prod.git: Connection refused")
        if branch not in self.branches:
            raise NotFoundError(f"git@example.org:ops/prod.git has no branch {branch}")
        return self.branches[branch]

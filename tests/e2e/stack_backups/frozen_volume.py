"""One volume on a real host, whose backups take skep's own decisions, scripts and restic jobs, without a Swarm.

Tests write the volume from outside, between two steps. So they know what each snapshot must hold.
"""

import asyncio
import mmap
import os
import shlex
import tempfile
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from uuid import uuid4

from skep.docker.node_image import RESTIC_IMAGE
from skep.model.logs.logs import LogLine
from skep.model.restic.restic import JobState, Order, Repository
from skep.model.runs.runs import RunState, Verdict
from skep.model.volume_backups.freezes import FreezeAction, FreezeOrder, FreezeReport, FreezeState
from skep.model.volume_backups.transfers import (
    Parent,
    StoredTransfer,
    TransferItem,
    TransferKind,
    TransferRecord,
    TransferState,
    VolumesRequest,
)
from skep.planner.volume_backups import freezes, orders, plans, restic_output, steps, transitions
from skep.planner.volume_backups.observation import TransferObservation
from skep.planner.volume_backups.parents import parents_after
from skep.planner.volume_backups.restic_requests import JobInputs, container_body
from skep.system.ssh.freezer import SshFreezer
from tests.engines import restic
from tests.engines.ssh_hosts import SshHost

PHOTO_BYTES = 8 * 2**20
NODE = "node"
OBSERVED = TransferObservation(nodes={NODE: ""})
_COUNTING_READS = '"$@"; code=$?; grep ^rchar /proc/$$/io; exit $code'


@dataclass(frozen=True)
class Backup:
    """`full_reads` are the steps whose jobs have read the photo, by the kernel's count."""

    stored: StoredTransfer
    full_reads: list[str]


def contents(folder: Path) -> dict[str, int]:
    return {str(file.relative_to(folder)): hash(file.read_bytes()) for file in folder.rglob("*") if file.is_file()}


class FrozenVolume:
    """Its `photo` never changes. Its empty `ballast` has so many blocks that no freeze can copy it."""

    def __init__(self, host: SshHost, freezer: SshFreezer) -> None:
        self.host, self.freezer = host, freezer
        self.name = host.docker("volume", "create", f"shop_{uuid4().hex[:8]}")
        pid = host.network.engine.docker("inspect", "--format={{.State.Pid}}", host.container)
        self.root = Path(f"/proc/{pid}/root")
        self.path = f"/var/lib/docker/volumes/{self.name}/_data"
        self.folder = self.root / self.path[1:]
        self.parents: tuple[Parent, ...] = ()
        assert self.shell("stat --file-system --format=%T .") == "ext2/ext3"
        self.shell("touch ballast; fallocate --keep-size --length 1G ballast; mkdir folder")
        self.write("photo", PHOTO_BYTES)
        for name in ("log", "mapped", "note", "folder/note"):
            self.write(name)
        with (self.folder / "mapped").open("r+b") as file:
            self.memory = mmap.mmap(file.fileno(), 0)

    # --- Writes

    def shell(self, script: str) -> str:
        return self.host.run(f"cd {self.path}; {script}")

    def write(self, name: str = "log", size: int = mmap.PAGESIZE) -> None:
        (self.folder / name).write_bytes(os.urandom(size))

    def write_mapped(self) -> None:
        self.memory[:8] = os.urandom(8)

    def write_in_secret(self, name: str = "note") -> None:
        """Keep the inode, the size and the mtime."""
        before = (self.folder / name).stat()
        self.write(name, before.st_size)
        os.utime(self.folder / name, ns=(before.st_atime_ns, before.st_mtime_ns))

    def replace_twice(self, name: str = "note") -> None:
        """Two renames bring the file's inode back with new content. A link spares the test a wait for ext4's reuse."""
        self.shell(f"ln {name} spare; cp -p {name} new; mv new {name}")
        self.write_in_secret("spare")
        self.shell(f"mv spare {name}")

    def upload_old_file(self, name: str = "upload") -> None:
        self.write("new")
        os.utime(self.folder / "new", (1e9, 1e9))
        (self.folder / "new").replace(self.folder / name)

    async def back_up_while_busy(self, at_freeze: Callable[[], object]) -> Backup:
        """Take a backup whose watch sees writes."""

        async def keep_writing() -> None:
            while True:
                self.write()
                await asyncio.sleep(0.1)

        writer = asyncio.create_task(keep_writing())
        try:
            return await self.back_up({"wait": writer.cancel, "freeze": at_freeze})
        finally:
            writer.cancel()

    def outgrow_freeze(self) -> None:
        (self.folder / "ballast").touch()

    # --- Backups

    def restic(self, *arguments: str, repository: str = "offsite") -> str:
        return restic.read(self.root / "srv" / repository, *arguments)

    async def back_up(
        self,
        before: Mapping[str, Callable[[], object]] | None = None,
        *,
        cancel_at: str = "",
        cleans: bool = True,
        repository: str = "offsite",
    ) -> Backup:
        """Take a backup, and compare its restore with the volume as of the freeze or stop.

        before: by step, a call at its first start. `draft 2` is that step of the second attempt.
        """
        calls = dict(before or {})
        stored = self._new_transfer(repository)
        expected = None
        full_reads: list[str] = []
        while stored.transfer.is_active:
            step = stored.transfer.step
            if call := calls.pop(step, None) or calls.pop(f"{step} {stored.attempt}", None):
                call()
            if step in ("freeze", "stop"):
                expected = contents(self.folder)
            if step == cancel_at:
                stored = transitions.failed(stored, "cancelled", time.time(), TransferState.CANCELLED)
            else:
                stored = await self._advance(stored, full_reads)
        self.parents = parents_after(stored, stored.items[0], self.parents)
        if cleans:
            assert (await self._act(freezes.order_for(stored, NODE, FreezeAction.CLEAN))).state is FreezeState.DONE
        if stored.outcome is not TransferState.CANCELLED:
            assert stored.transfer.error == ""
            assert self._restored(stored) == expected
        return Backup(stored, full_reads)

    def _new_transfer(self, repository: str) -> StoredTransfer:
        self.host.run(f"mkdir -p /srv/{repository}")
        items = (TransferItem(self.name, NODE, NODE, is_frozen=True),)
        request = VolumesRequest(TransferKind.BACKUP, "shop", "main", repository, items, set_id=uuid4().hex)
        records = {self.name: TransferRecord("main", self.name, parents=self.parents)}
        return plans.new_transfer(request, records, time.time())

    async def _advance(self, stored: StoredTransfer, full_reads: list[str]) -> StoredTransfer:
        jobs = {}
        for job in stored.jobs:
            jobs[job.volume], read_bytes = self._run(orders.order_of(stored, job))
            if read_bytes >= PHOTO_BYTES:
                full_reads.append(job.step)
        reports = {id: await self._act(order) for id, order in freezes.due_orders(stored).items()}
        facts = transitions.TransferFacts(time.time(), jobs=jobs, observed=OBSERVED, reports=reports)
        decision = steps.advance(stored, facts)
        assert isinstance(decision, StoredTransfer), decision
        return replace(decision, spent=())

    async def _act(self, order: FreezeOrder) -> FreezeReport:
        endpoint = f"ssh://admin@{self.host.address}?sudo"
        while (report := await self.freezer.run(endpoint, order)).state is FreezeState.RUNNING:
            pass
        print(order.action, order.attempt, report)
        return report

    def _run(self, order: Order) -> tuple[JobState, int]:
        """Run a job to its end. Also returns the bytes that it has read."""
        repository = Repository(order.repository, f"/srv/{order.repository}", env={"RESTIC_PASSWORD": restic.PASSWORD})
        body = container_body(JobInputs([order], repository, RESTIC_IMAGE, "origin", {}))
        words = ["docker", "run", "--rm", "--net=none", "--entrypoint=sh", *(f"--env={pair}" for pair in body["Env"])]
        for mount in body["HostConfig"]["Mounts"]:
            words.append(f"--volume={mount['Source']}:{mount['Target']}:{'ro' if mount.get('ReadOnly') else 'rw'}")
        words += [RESTIC_IMAGE, "-c", _COUNTING_READS, "sh", *body["Entrypoint"], *body["Cmd"]]
        done = self.host.call(shlex.join(words))
        *output, count = done.stdout.splitlines()
        print(body["Cmd"][-2:], done.returncode, count, done.stderr)
        if done.returncode:
            log = [LogLine(0, True, text) for text in done.stderr.splitlines()]
            end = Verdict(RunState.FAILED, exit_code=done.returncode)
            outcome = restic_output.failure(order, repository, NODE, end, log)
        else:
            log = [LogLine(0, False, text) for text in output]
            outcome = restic_output.result(order, repository, "origin", NODE, log)
        return JobState(outcome, may_run=False), int(count.split()[1])

    def _restored(self, stored: StoredTransfer) -> dict[str, int]:
        source = f"{stored.items[0].snapshot}:/volumes/{self.name}"
        with tempfile.TemporaryDirectory() as target:
            self.restic("restore", "--no-lock", source, "--target", target, repository=stored.transfer.repository)
            return contents(Path(target))

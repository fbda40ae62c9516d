"""restic's jobs in the simulated world, with the repositories and the contents of volumes. It is `World.restic`.

It reads the arguments that skep sends, takes virtual time, and prints what restic prints.
"""

import json
from collections import defaultdict
from collections.abc import Callable, Generator
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from hashlib import sha256
from itertools import count
from typing import TYPE_CHECKING, Any

from skep.model.docker.engine import Volume
from skep.model.logs.logs import SECOND_NS, LogLine
from skep.model.restic.restic import HELPER_LABEL, Repository
from skep.model.runs.runs import RUN_LABEL
from skep.planner.volume_backups.restic_batches import INCOMPLETE_CODE, REPEAT_S
from skep.planner.volume_backups.restic_requests import DISK_FULL_CODE, NO_VOLUME_CODE, SILENT_CODE
from tests.fakes.kernel import Kernel

if TYPE_CHECKING:
    from tests.fakes.host import Host
    from tests.fakes.swarm import SimSwarm

SECRET = "backup-password"
REPOSITORY = Repository(
    "offsite",
    "rest:http://backups.test:8000/skep",
    secrets={"RESTIC_PASSWORD_FILE": SECRET},
    files={"RESTIC_PASSWORD_FILE": f"/etc/{SECRET}"},
)
"""It works on a plain Engine, and on a Swarm that has SECRET."""

TICK_S = 0.25
LOCK_WAIT_S, RETRY_S, STALE_S = 60.0, 900.0, 1800.0
_NO_PACK = "Fatal: ReadFull(<data/0123456789>): <data/0123456789> does not exist"

Steps = Generator[None, None, None]
"""Yields at each tick."""


@dataclass(frozen=True)
class Content:
    """What a volume or a snapshot holds. A `torn` copy is of no use. `stamp` stands for the times of its files.

    major: the version of PostgreSQL that has created its files. No other one reads them.
    """

    rows: tuple[object, ...] = ()
    size_bytes: int = 0
    torn: bool = False
    stamp: int = 0
    major: str = field(default="", compare=False)


@dataclass(frozen=True)
class SimSnapshot:
    id: str
    hostname: str
    path: str
    tags: tuple[str, ...]
    time_s: float
    content: Content
    original: str = ""
    cached_on: str = ""


@dataclass
class SimLock:
    hostname: str
    exclusive: bool
    killed_s: float | None = None


@dataclass(frozen=True)
class SimKey:
    password: str
    user: str = "root"
    host: str = "laptop"


@dataclass
class SimRepository:
    """Tests set the faults at any time. `password` is a secret's content or a file's name, and None until created.

    keys: by ID, those beside the key of `password`.
    hangs: it takes requests, and answers none. restic prints nothing meanwhile.
    lost_rows: their packs are missing or rotten. The index still names them, so no backup stores them again.
    lost_trees: the IDs of snapshots that only the cache of the host which saved them can still open.
    unread: the IDs of snapshots whose own files a listing cannot load.
    download_refusal: the storage's reason for refusing a check its packs, as at a cap.
    breaks_downloads: a check's downloads break off, and restic retries them for a long time.
    """

    password: str | None = None
    snapshots: list[SimSnapshot] = field(default_factory=list)
    locks: list[SimLock] = field(default_factory=list)
    cut: bool = False
    hangs: bool = False
    wrong_password: bool = False
    full: bool = False
    damaged: bool = False
    read_only: bool = False
    append_only: bool = False
    has_garbage: bool = False
    lost_rows: set[object] = field(default_factory=set)
    id: str = "0"
    lost_trees: set[str] = field(default_factory=set)
    unread: set[str] = field(default_factory=set)
    download_refusal: str = ""
    breaks_downloads: bool = False
    keys: dict[str, SimKey] = field(default_factory=dict)

    def empty(self) -> None:
        """Delete all its files."""
        self.password, self.snapshots, self.lost_rows, self.keys = None, [], set(), {}

    def can_read(self, snapshot: SimSnapshot) -> bool:
        return snapshot in self.snapshots and self.lost_rows.isdisjoint(snapshot.content.rows)

    def tagged(self, tag: str = "skep.backup") -> list[SimSnapshot]:
        return [one for one in self.snapshots if tag in one.tags]


class FakeRestic:
    """`calls` has the host's name and the arguments of each order that has started. `openings` has the first
    argument of each order that has opened its repository, and whether a job key has let it in.

    open_s: the time of each call. pass_s, last_pass_s: of a copy, and of one that has --force or --parent.
    delays_s: by volume, how much longer its next copy takes. holds_s: by command, how long its next job idles first.
    free_bytes: by host. unreadable: volumes with a file that cannot be read.
    watched: the hosts and volumes of frozen backups. Only a write tears their copy, and not the mere run of a writer.
    full_hosts: the names of those on which each call of restic and each copy fails for lack of space.
    refuses_seals: each seal fails before it writes.
    stagger_s: the time between the starts of the orders in a batch's stage.
    holds_batch: whether a batch stands still, by its name and the numbers of its orders that have ended.
    """

    def __init__(self, kernel: Kernel) -> None:
        self.kernel = kernel
        self.repositories: dict[str, SimRepository] = defaultdict(SimRepository)
        self.unshared_folders: dict[str, SimRepository] = {}
        """By host name, the repositories in folders that no other host sees."""
        self.open_s, self.pass_s, self.last_pass_s = 0.5, 10.0, 3.0
        self.delays_s: dict[str, float] = {}
        self.holds_s: dict[str, float] = {}
        self.free_bytes: dict[str, int] = defaultdict(lambda: 100 * 2**30)
        self.unreadable: set[str] = set()
        self.watched: set[tuple[str, str]] = set()
        self.full_hosts: set[str] = set()
        self.refuses_seals = False
        self.stagger_s = 0.0
        self.holds_batch: Callable[[str, set[int]], bool] = lambda name, ended: False
        self.calls: list[tuple[str, list[str]]] = []
        self.openings: list[tuple[str, bool]] = []
        self.logs: dict[str, tuple[Host, list[LogLine]]] = {}
        self.numbers = count(1)
        self._contents: dict[tuple[str, str], tuple[Volume, Content]] = {}

    @property
    def repository(self) -> SimRepository:
        """The one at the URL of REPOSITORY."""
        return self.repositories[REPOSITORY.url]

    def add_secret(self, swarm: "SimSwarm", name: str = SECRET) -> None:
        swarm.objects.create("secret", {"Name": name}, name.encode())

    def content(self, host: "Host", volume: str) -> Content | None:
        """None if the host has no such volume."""
        if volume not in host.volumes:
            return None
        made, content = self._contents.get((host.name, volume), (None, Content()))
        return content if made is host.volumes[volume] else Content()

    def put(self, host: "Host", volume: str, content: Content) -> None:
        made = host.volumes.setdefault(volume, Volume(volume, {}, self.kernel.clock.wall_s()))
        self._contents[host.name, volume] = made, content

    def write(self, host: "Host", volume: str, row: object, *, mapped: bool = False, size_bytes: int = 4096) -> None:
        """Add a row. One that is `mapped` changes neither times nor sizes, like a write through mmap."""
        old = self.content(host, volume) or Content()
        new = old if mapped else replace(old, stamp=next(self.numbers), size_bytes=old.size_bytes + size_bytes)
        self.put(host, volume, replace(new, rows=(*old.rows, row)))

    def start(
        self, id: str, host: "Host", container: Any, state: Callable[[], str], end: Callable[[int], None]
    ) -> None:
        """Run the job of a container's body or a task's ContainerSpec. `state` is running, stopped or killed."""
        job = (_Batch if _words(container)[0].isdecimal() else _Job)(self, host, container)
        self.logs[id] = host, job.log
        steps, booted_s = job.steps(), host.started_s

        def tick() -> None:
            now = state() if host.alive else "running"
            now = now if host.running and host.started_s == booted_s else "killed"
            if now != "running":
                job.release(killed=now == "killed")
            elif next(steps, True) is None or not host.alive:
                self.kernel.later(TICK_S, tick)
            else:
                end(job.code)

        tick()


def writers(host: "Host", volume: str) -> list[str]:
    """The services and containers that run on the host and may write the volume, except restic's own jobs."""
    running: list[tuple[str, Any]] = [
        (one.shown.name, one.body) for one in host.containers.values() if one.shown.state == "running"
    ]
    running += host.swarm.services.running_on(host.node_id) if host.swarm else []
    return [
        name
        for name, container in running
        if HELPER_LABEL not in (container.get("Labels") or {})
        and any(one.get("Source") == volume and not one.get("ReadOnly") for one in _mounts(container))
    ]


def _mounts(container: Any) -> list[Any]:
    return list(container.get("Mounts") or (container.get("HostConfig") or {}).get("Mounts") or [])


def _words(container: Any) -> list[str]:
    return list(container.get("Args") or container["Cmd"])


class _Batch:
    """Runs the orders of a batch as jobs, stage by stage, and joins their logs."""

    def __init__(self, restic: FakeRestic, host: "Host", container: Any) -> None:
        self.restic, self.host, self.container = restic, host, container
        self.log: list[LogLine] = []
        self.code = 0
        self._jobs: dict[str, _Job] = {}
        self._results: list[str] = []
        self._ended: set[int] = set()
        targets = [mount["Target"] for mount in _mounts(container)]
        assert len(targets) == len(set(targets)), "Docker refuses two mounts at one path"

    def steps(self) -> Steps:
        stage, words = {}, []
        for word in _words(self.container):
            if word not in ("and", "then"):
                words.append(self._jobs[word[1:]].snapshot_id if word.startswith("@") else word)
                continue
            number, split = words[0], words.index("--")
            own = {"Env": [*self.container["Env"], *words[1:split]], "Args": words[split + 1 :]}
            self._jobs[number] = _Job(self.restic, self.host, {**self.container, **own})
            stage[number], words = self._jobs[number].steps(len(stage) * self.restic.stagger_s), []
            if word == "then":
                yield from self._finish(stage)
                if self.code not in (0, INCOMPLETE_CODE):
                    return

    def _finish(self, stage: dict[str, Steps]) -> Steps:
        for tick in count():
            for number, steps in list(stage.items()):
                job = self._jobs[number]
                known = len(job.log)
                has_ended = next(steps, True)
                self.log += (LogLine(line.time_ns, line.stderr, f"{number} {line.text}") for line in job.log[known:])
                if has_ended:
                    del stage[number]
                    self._ended.add(int(number))
                    last = next((line.text for line in reversed(job.log) if not line.stderr), "")
                    self._results.append(f"{number}={job.code} {last}")
                    self._print(self._results[-1:])
                    if job.code and self.code in (0, INCOMPLETE_CODE):
                        self.code = job.code
            if not stage or tick * TICK_S % REPEAT_S == 0:
                self._print(self._results)
            while self.restic.holds_batch(self.container["Labels"][RUN_LABEL], self._ended):
                yield
            if not stage:
                return
            yield

    def _print(self, texts: list[str]) -> None:
        now_ns = int(self.restic.kernel.clock.wall_s() * SECOND_NS)
        self.log += (LogLine(now_ns, False, text) for text in texts)

    def release(self, *, killed: bool) -> None:
        for job in self._jobs.values():
            job.release(killed=killed)


class _ExitError(Exception):
    """Its arguments are the code and the message."""


class _Job:
    def __init__(self, restic: FakeRestic, host: "Host", container: Any) -> None:
        self.restic, self.host, self.kernel = restic, host, restic.kernel
        self.words = _words(container)
        restic.calls.append((host.name, self.words))
        self.options = {name: value for name, _, value in (one.partition("=") for one in self.words)}
        self.env = {name: value for name, _, value in (one.partition("=") for one in container["Env"])}
        sources = {one["Target"]: one["Source"] for one in _mounts(container)}
        for secret in container.get("Secrets", ()):
            content = host.swarm.objects.contents[secret["SecretID"]]
            sources[f"/run/secrets/{secret['File']['Name']}"] = content.decode().strip()
        self.root, self.snapshot_id = self.env["SKEP_ROOT"], ""
        # A restore names the folder that its volume is in, and any other command names the volume itself.
        inside = [target for target in sources if target.startswith(f"{self.options.get('--target')}/")]
        assert len(inside) <= 1, "the restore would empty the other volumes"
        target = next((target for target in (*inside, *self.words[1:2]) if target in sources), "")
        self.path = target.removeprefix(self.root)
        self.volume, self.source = sources.get(target, ""), sources.get(f"{self.root}/source", "")
        self.password = sources.get(self.env.get("RESTIC_PASSWORD_FILE", ""), "").rpartition("/")[2]
        self.key_password = sources.get(self.env.get("SKEP_KEY_FILE", ""), "")
        address = self.env.get("RESTIC_REPOSITORY", "")
        self.repository = restic.unshared_folders.get(host.name) or restic.repositories[address]
        self.hostname = container["Hostname"]
        self.log: list[LogLine] = []
        self.lock: SimLock | None = None
        self.code = 0

    def steps(self, delay_s: float = 0.0) -> Steps:
        try:
            yield from self._wait(delay_s + self.restic.holds_s.pop(self.words[0], 0.0))
            yield from getattr(self, f"_{self.words[0]}".replace("-", "_"))()
            if wanted := self.env.get("SKEP_LIST"):
                self._list([wanted])
            if self.env.get("SKEP_IDENTIFY"):
                self._print(f'  "id": "{self.repository.id}",', stderr=True)
        except _ExitError as error:
            self.code, message = error.args
            self._print({"message_type": "exit_error", "code": self.code, "message": message}, stderr=True)
        self.release(killed=False)

    def release(self, *, killed: bool) -> None:
        if self.lock and (killed or self.repository.cut):
            self.lock.killed_s = self.kernel.now_s()
        elif self.lock:
            self.repository.locks[:] = [one for one in self.repository.locks if one is not self.lock]
        self.lock = None

    def _print(self, value: object, *, stderr: bool = False) -> None:
        text = value if isinstance(value, str) else json.dumps(value)
        self.log.append(LogLine(int(self.kernel.clock.wall_s() * SECOND_NS), stderr, text))

    def _wait(self, seconds: float) -> Steps:
        for _ in range(round(seconds / TICK_S)):
            yield

    def _reach(self, call: str, *, writes: bool = False) -> Steps:
        """restic tries again for 15 minutes, with pauses that double."""
        if self.host.name in self.restic.full_hosts:
            raise _ExitError(DISK_FULL_CODE, "")
        yield from self._await_response()
        until_s, pause_s = self.kernel.now_s() + RETRY_S, 1.0
        while self.repository.cut or (writes and (self.repository.full or self.repository.read_only)):
            url = self.env["RESTIC_REPOSITORY"].removeprefix("rest:")
            refused = f'Head "{url}": dial tcp 10.9.9.9:8000: connect: connection refused'
            denied = "no space left on device" if self.repository.full else "unexpected HTTP response (500)"
            why = refused if self.repository.cut else denied
            if self.kernel.now_s() >= until_s:
                raise _ExitError(1, f"Fatal: {why}")
            self._print(f"{call} returned error, retrying after {pause_s}s: {why}", stderr=True)
            yield from self._wait(pause_s)
            pause_s = min(60.0, 2 * pause_s)

    def _await_response(self) -> Steps:
        until_s = self.kernel.now_s() + float(self.env["SKEP_SILENCE_S"] or "inf")
        while self.repository.hangs:
            if self.kernel.now_s() >= until_s:
                self.release(killed=True)
                raise _ExitError(SILENT_CODE, "")
            yield

    def _open(self) -> Steps:
        yield from self._reach("Stat(<config/0000000000>)")
        if self.repository.password is None:
            raise _ExitError(10, "Fatal: repository does not exist: unable to open config file")
        yield from self._wait(self.restic.open_s)
        key = self.repository.keys.get(self.env.get("SKEP_KEY_ID", ""))
        has_key = key is not None and key.password == self.key_password
        if self.repository.wrong_password or not (has_key or self.password == self.repository.password):
            raise _ExitError(12, "Fatal: wrong password or no key found")
        self.restic.openings.append((self.words[0], has_key))

    def _open_locked(self, *, exclusive: bool) -> Steps:
        yield from self._open()
        yield from self._reach("Save(<lock/0123456789>)", writes=True)
        locks, now_s = self.repository.locks, self.kernel.now_s()
        if any(exclusive or one.exclusive for one in locks):
            locks[:] = [
                one
                for one in locks
                if one.hostname != self.hostname and (one.killed_s is None or now_s - one.killed_s < STALE_S)
            ]
        while any(exclusive or one.exclusive for one in locks):
            if self.kernel.now_s() >= now_s + LOCK_WAIT_S:
                holder = next(one for one in locks if exclusive or one.exclusive)
                age_s = round(self.kernel.now_s() - (now_s if holder.killed_s is None else holder.killed_s))
                raise _ExitError(
                    11,
                    f"unable to create lock in backend: repository is already locked by PID 7 on {holder.hostname} by "
                    f"root (UID 0, GID 0)\nlock was created at 2026-01-01 00:00:00 ({age_s // 60}m{age_s % 60}.5s ago)",
                )
            yield from self._wait(5)
        self.lock = SimLock(self.hostname, exclusive)
        locks.append(self.lock)

    def _copy(self, size_bytes: int, key: str, *, reads_all: bool) -> Generator[None, None, bool]:
        """Returns whether a writer has run meanwhile."""
        pass_s = self.restic.last_pass_s if reads_all else self.restic.pass_s
        ticks = max(1, round((pass_s + self.restic.delays_s.pop(self.volume, 0.0)) / TICK_S))
        is_shared = bool(writers(self.host, self.volume))
        for done in range(ticks):
            total = 1 if key == "bytes_skipped" else size_bytes  # only the changed files that it has found so far
            counts = {"total_bytes": total, key: size_bytes * done // ticks, "seconds_remaining": ticks - done}
            self._print({"message_type": "status", **counts})
            yield
            is_shared = is_shared or bool(writers(self.host, self.volume))
            yield from self._reach("Load(<data/0123456789>)", writes=key == "bytes_done")
        return is_shared

    def _content(self) -> Content:
        return self.restic.content(self.host, self.volume) or Content()

    def _new_id(self) -> str:
        return sha256(str(next(self.restic.numbers)).encode()).hexdigest()

    def _changed(self, what: str) -> None:
        self.kernel.changed(f"restic on {self.host.name} {what}", by_us=True)

    # --- Commands

    def _measure(self) -> Steps:
        yield
        content, disk = self._content(), {"blocks": self.restic.free_bytes[self.host.name], "block": 1}
        used = {"kib": -(-content.size_bytes // 1024), "entries": len(content.rows) or int(content.torn)}
        used["files"] = len(content.rows)
        self._print(disk | used if self.volume else disk)

    def _idle(self) -> Steps:
        yield from self._wait(7 * 86400)

    def _init(self) -> Steps:
        yield from self._reach("Stat(<config/0000000000>)")
        if self.repository.password is not None:
            yield from self._open()
            return
        yield from self._wait(2 * self.restic.open_s)
        if self.repository.password is not None:
            self.kernel.violations.append("two jobs have created one repository at once")
        self.repository.password, self.repository.id = self.password, self._new_id()

    def _cat(self) -> Steps:
        yield from self._open_locked(exclusive=False)

    def _key(self) -> Steps:
        keys = self.repository.keys
        if self.words[1] == "list":
            yield from self._open()
            listed = {"first": SimKey(self.password), **keys}.items()
            self._print(
                [{"id": id, "userName": key.user, "hostName": key.host, "current": id == "first"} for id, key in listed]
            )
            return
        yield from self._open_locked(exclusive=self.words[1] == "remove")
        if self.words[1] == "add":
            keys[self._new_id()] = SimKey(self.key_password, self.options["--user"], self.options["--host"])
        elif self.repository.append_only:
            raise _ExitError(1, "unexpected HTTP response (403): 403 Forbidden")
        else:
            keys.pop(self.words[2], None)

    def _backup(self) -> Steps:
        if not self.volume:
            raise _ExitError(NO_VOLUME_CODE, "")
        time_s, host, force = self.kernel.clock.wall_s(), self.options["--host"], "--force" in self.options
        yield from self._open_locked(exclusive=False)
        before = content = self._content()
        parents = [one.content for one in self.repository.snapshots if (one.hostname, one.path) == (host, self.path)]
        if named := self.options.get("--parent"):
            if (parent := self._find(named)) is None:
                raise _ExitError(1, f"failed to load snapshot {named[:8]}: <snapshot/{named[:10]}> does not exist")
            parents = [parent.content]
        if not force and parents and parents[-1].stamp == content.stamp:
            content = parents[-1]
        is_shared = yield from self._copy(content.size_bytes, "bytes_done", reads_all=force or bool(named))
        is_shared &= (self.host.name, self.volume) not in self.restic.watched
        is_partial = self.volume in self.restic.unreadable
        content = replace(content, torn=content.torn or is_shared or is_partial or self._content() != before)
        tags = self._tags()
        if content.major and self.env.get("SKEP_DATABASE"):
            tags += (f"skep.postgres={content.major}",)
        saved = SimSnapshot(self._new_id(), host, self.path, tags, time_s, content, cached_on=self.host.name)
        self.repository.snapshots.append(saved)
        self.snapshot_id = saved.id
        self._changed(f"saved {self.volume}")
        self._print({"message_type": "summary", "snapshot_id": saved.id, **_shown(saved)["summary"]})
        if is_partial:
            raise _ExitError(3, "Warning: at least one source file could not be read")

    def _tags(self) -> tuple[str, ...]:
        return tuple(tag for tags in _tag_lists(self.words) for tag in tags)

    def _seal(self) -> Steps:
        time_s, host = self.kernel.clock.wall_s(), self.options["--host"]
        yield from self._open_locked(exclusive=False)
        if self.restic.refuses_seals:
            raise _ExitError(1, "Fatal: unable to save snapshot")
        seal = SimSnapshot(self._new_id(), host, self.words[1], self._tags(), time_s, Content())
        self.repository.snapshots.append(seal)
        self._changed(f"sealed {seal.path}")
        yield from self._open()

    def _copy_volume(self) -> Steps:
        content, before = self.restic.content(self.host, self.source), self._content()
        if content is None:
            raise _ExitError(NO_VOLUME_CODE, "")
        if content == Content():
            raise _ExitError(1, "its source is empty")
        self.restic.put(self.host, self.volume, Content(torn=True, stamp=-1))
        self._changed(f"overwrites {self.volume}")
        is_shared = bool(writers(self.host, self.source))
        is_shared |= yield from self._copy(content.size_bytes, "bytes_done", reads_all=True)
        if content.size_bytes - before.size_bytes >= self.restic.free_bytes[self.host.name]:
            raise _ExitError(1, "cp: write error: No space left on device")
        self.restic.put(self.host, self.volume, replace(content, torn=content.torn or is_shared))
        self._changed(f"restored {self.volume}")

    def _open_snapshot(self) -> Generator[None, None, SimSnapshot]:
        yield from self._open()
        found = self._find(self.words[1].partition(":")[0])
        if found is None:
            raise _ExitError(1, "Fatal: failed to find snapshot: no matching ID found")
        has_cache = self.words[0] != "read" and self.env["RESTIC_CACHE_DIR"] == "/cache"
        if found.id in self.repository.lost_trees and not (has_cache and found.cached_on == self.host.name):
            raise _ExitError(1, _NO_PACK)
        return found

    def _require_packs(self, snapshot: SimSnapshot, present: tuple[object, ...] = ()) -> None:
        """A restore loads only the data that the target lacks."""
        if self.repository.password is None or self.repository.lost_rows & {*snapshot.content.rows} - {*present}:
            raise _ExitError(1, _NO_PACK)

    def _read(self) -> Steps:
        found = yield from self._open_snapshot()
        base = self._find(self.words[2]) if self.words[2:] else None
        yield from self._copy(found.content.size_bytes, "bytes_restored", reads_all=True)
        self._require_packs(found, base.content.rows if base else ())

    def _restore(self) -> Steps:
        found = yield from self._open_snapshot()
        if not found.path.startswith(folder := self.options["--target"].removeprefix(self.root)):
            raise _ExitError(1, f"path {folder[1:]}: not found")
        assert found.path == self.path, "restic would write into the container, and empty the volume"
        before, always = self._content(), self.options["--overwrite"] == "always"
        content = before if not always and before.rows and before.stamp == found.content.stamp else found.content
        self.restic.put(self.host, self.volume, replace(before, torn=True, stamp=-1))
        self._changed(f"overwrites {self.volume}")
        key = "bytes_skipped" if before.rows else "bytes_restored"
        is_shared = yield from self._copy(content.size_bytes, key, reads_all=always)
        self._require_packs(found, before.rows)
        if content.size_bytes - before.size_bytes >= self.restic.free_bytes[self.host.name]:
            raise _ExitError(DISK_FULL_CODE, "")
        self.restic.put(self.host, self.volume, replace(content, torn=content.torn or is_shared))
        self._changed(f"restored {self.volume}")

    def _find(self, id: str) -> SimSnapshot | None:
        return next((one for one in self.repository.snapshots if one.id.startswith(id)), None)

    def _tag(self) -> Steps:
        yield from self._open_locked(exclusive=True)
        if found := self._find(self.words[1]):
            tags = (*(tag for tag in found.tags if tag != self.options["--remove"]), *self.options["--add"].split(","))
            tagged = replace(found, id=self._new_id(), tags=tags, original=found.original or found.id)
            self.repository.snapshots[self.repository.snapshots.index(found)] = tagged
            self._changed(f"tagged a snapshot of {found.path}")

    def _forget(self) -> Steps:
        yield from self._open_locked(exclusive=True)
        host, tags, snapshots = self.options.get("--host"), {*self._tags()}, self.repository.snapshots
        chosen = [one for one in snapshots if one.hostname == host and tags <= {*one.tags}]
        gone = {one.id for one in chosen} if host else {*self.words[1:]}
        if self.repository.append_only:
            for id in gone:
                self._print(f"unable to remove snapshot/{id} from the repository", stderr=True)
            return
        snapshots[:] = [one for one in snapshots if one.id not in gone]
        self.repository.has_garbage |= bool(gone)
        self._changed(f"forgot {len(gone)} snapshots")

    def _snapshots(self) -> Steps:
        yield from self._open()
        self._list(self.words)

    def _list(self, words: list[str]) -> None:
        """A snapshot must have all tags of any one `--tag`."""
        paths = {word.removeprefix("--path=") for word in words if word.startswith("--path=")}
        wanted = [{*tags} for tags in _tag_lists(words)] or [set()]
        for id in self.repository.unread:
            self._print(f'Ignoring "{id}": failed to load snapshot', stderr=True)
        loaded = (snapshot for snapshot in self.repository.snapshots if snapshot.id not in self.repository.unread)
        there = (snapshot for snapshot in loaded if paths <= {snapshot.path})
        self._print([_shown(snapshot) for snapshot in there if any(tags <= {*snapshot.tags} for tags in wanted)])

    def _prune(self) -> Steps:
        yield from self._open_locked(exclusive=True)
        yield from self._wait(self.restic.pass_s)
        self._print("removing 2 old packs" if self.repository.has_garbage else "done")
        self.repository.has_garbage = False

    def _check(self) -> Steps:
        yield from self._open_locked(exclusive=True)
        yield from self._wait(self.restic.pass_s)
        if self.repository.breaks_downloads:
            yield from self._retry_downloads()
        if refusal := self.repository.download_refusal:
            self._print(f"Load(<data/8f9b914546>, 150285, 0) failed: {refusal}", stderr=True)
        if refusal or self.repository.damaged or self.repository.lost_rows or self.repository.lost_trees:
            raise _ExitError(1, "Fatal: repository contains errors")

    def _retry_downloads(self) -> Steps:
        """A check reports missing packs before it downloads any."""
        if self.repository.lost_rows or self.repository.damaged:
            self._print("pack eae6f915: does not exist", stderr=True)
        request = "Load(<data/8f9b914546>, 150285, 0)"
        for _ in range(100):
            self._print(f"{request} returned error, retrying after 1s: unexpected EOF", stderr=True)
        self._print(f"{request} failed: unexpected EOF", stderr=True)
        yield from self._wait(RETRY_S)
        raise _ExitError(130, "the check was not given up")


def _tag_lists(words: list[str]) -> list[list[str]]:
    return [word.removeprefix("--tag=").split(",") for word in words if word.startswith("--tag=")]


def _shown(one: SimSnapshot) -> dict[str, Any]:
    time, size = datetime.fromtimestamp(one.time_s, UTC).isoformat(), one.content.size_bytes
    summary = {"backup_start": time, "total_bytes_processed": size, "data_added_packed": size // 2}
    return {
        "id": one.id,
        "time": time,
        "hostname": one.hostname,
        "tags": one.tags,
        "original": one.original,
        "summary": summary,
    }

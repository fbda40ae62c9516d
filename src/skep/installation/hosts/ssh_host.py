"""A real host, on which the laptop runs the scripts of `scripts.py` over SSH."""

import asyncio
import hashlib
import re
import secrets
import shlex
import socket
import threading
import time
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path

import msgspec

from skep.installation.hosts import build_watch, facts, firewall, log_keeper, scripts, server_access, shutdown_hook
from skep.installation.hosts.engine_socket import engine_socket
from skep.installation.hosts.host import UP_S, Host, LockedError
from skep.installation.hosts.link_probe import PROBE_LINKS, read_links
from skep.installation.hosts.passphrases import Passphrases
from skep.model.disks.disks import BuilderDisk, BuilderSample
from skep.model.errors import RefusedError, RejectedError, SkepError, UnavailableError, shortened
from skep.model.hosts.firewall import FirewallTable
from skep.model.hosts.host_obstacles import HostObstacles
from skep.model.hosts.swarm_links import SwarmLink
from skep.model.installation.installation import HostState, Login, ManagerKey, Setup, Stamp, StoreKind, why_not_up
from skep.model.leadership import LeaderView
from skep.specs.endpoints import SshTarget
from skep.system.files import write_atomically
from skep.system.kept_logs.programs import program_text
from skep.system.ssh.connections import SSH_FAILED, Session, Ssh, as_root
from skep.system.unit_file import UNIT

EXAMINE_S = 300.0
"""The timeout of a script that examines. It is above the sum of the timeouts within that script."""
CHANGE_S = 1800.0
"""The timeout of a script that changes: ten minutes for apt's lock, then Python over a slow line."""
SILENCE_S = 120.0
"""A lock or a transfer ends after this silence. On a slow line, a lock's heartbeats queue behind an upload."""
POLL_S = 0.5
EXITS_MAX = 2
"""A server that exits this often will not come up. A single exit may be due to an Engine that was starting."""
CHUNK_BYTES = 256 * 1024


@asynccontextmanager
async def connected(targets: Mapping[str, SshTarget]) -> AsyncIterator[dict[str, Host]]:
    """The hosts by their addresses in the Swarm. Each logs in at its first use."""
    ssh = Ssh()
    try:
        async with connected_by(ssh, targets) as hosts:
            yield hosts
    finally:
        await ssh.close()


@asynccontextmanager
async def connected_by(ssh: Ssh, targets: Mapping[str, SshTarget]) -> AsyncIterator[dict[str, Host]]:
    """Like `connected`, with connections that the caller closes."""
    passphrases = Passphrases()
    yield {address: SshHost(ssh, address, target, passphrases) for address, target in targets.items()}


class SshHost:
    """Implements `Host` with shell scripts over SSH.

    A random token names this object's lock on the host. Each script that changes something checks the token first.
    """

    def __init__(
        self, ssh: Ssh, address: str, target: SshTarget, passphrases: Passphrases, silence_s: float = SILENCE_S
    ) -> None:
        self._ssh = ssh
        self.address = address
        self._target = target
        self._passphrases = passphrases
        self._silence_s = silence_s
        self._token = secrets.token_hex(8)
        self._login_facts: facts.Facts | None = None
        self._user_facts: facts.Facts | None = None
        self._lock_channel: socket.socket | None = None
        self._last_heartbeat_s = 0.0

    # --- Scripts

    async def _log_in(self) -> facts.Facts:
        """The facts of `scripts.LOGIN`, which the lock has brought. Without a lock, raises as `_identify` does."""
        return self._login_facts or await self._identify()

    async def _identify(self) -> facts.Facts:
        """The facts of `scripts.AS_USER`, which are read once. Raises RejectedError if it cannot become root."""
        if self._user_facts is None:
            done = await self._passphrases.retry(
                lambda: self._ssh.run(self._target, scripts.AS_USER, timeout_s=EXAMINE_S)
            )
            reported = facts.plain_facts(done.stdout)
            if done.code or not reported["user"]:
                raise self._error("run a shell script", done.code, done.stdout + done.stderr)
            if fault := reported["sudo"].strip():
                raise RejectedError(f"{self.address}: log in as root, or allow sudo without a password ({fault})")
            self._user_facts = reported
        return self._user_facts

    async def _run(self, what: str, body: str, timeout_s: float = EXAMINE_S, /, **variables: object) -> str:
        """Run a script as root, and return its output. `what` completes "cannot …" in an error."""
        user = (await self._log_in())["user"]
        text = scripts.script(body, user=user, address=self.address, token=self._token, **variables)
        done = await self._ssh.run(self._target, text, sudo=True, timeout_s=timeout_s)
        if done.code:
            raise self._error(what, done.code, done.stderr)
        return done.stdout.strip()

    async def _change(self, what: str, body: str, /, **variables: object) -> str:
        """Like `_run`, for a script that needs the lock."""
        return await self._run(what, scripts.locked(body), CHANGE_S, **variables)

    def _error(self, what: str, code: int | None, output: str) -> SkepError:
        kind = {scripts.REFUSED: RefusedError, SSH_FAILED: UnavailableError}.get(code or 0, RejectedError)
        cause = shortened(output.strip(), 1500) or f"exit code {code}"
        return kind(f"{self.address}: cannot {what}: {cause}")

    def _root_command(self, line: str, *arguments: str) -> str:
        return as_root(self._target, shlex.join(["bash", "-c", line, "skep-install", *arguments]))

    @asynccontextmanager
    async def _unless_silent(self) -> AsyncIterator[None]:
        """Raise UnavailableError if the block takes longer than `SILENCE_S`.

        A broken connection raises nothing here: the session's exit code reports it.
        """
        try:
            async with asyncio.timeout(SILENCE_S):
                with suppress(OSError):
                    yield
        except TimeoutError:
            raise UnavailableError(f"{self.address} has not responded for {SILENCE_S:g} s") from None

    async def _receive(self, channel: socket.socket, session: Session) -> bytes:
        """Read the next piece of output. Empty once the session has ended."""
        part = b""
        async with self._unless_silent():
            part = await asyncio.get_running_loop().sock_recv(channel, CHUNK_BYTES)
        if not part:
            async with self._unless_silent():
                await asyncio.shield(session.ended)
        return part

    async def _transfer(self, what: str, command: str, content: bytes = b"") -> bytes:
        """Run a command with a large input or output."""

        async def converse(channel: socket.socket, session: Session) -> bytes:
            with channel:
                for start in range(0, len(content), CHUNK_BYTES):
                    async with self._unless_silent():
                        await asyncio.get_running_loop().sock_sendall(channel, content[start : start + CHUNK_BYTES])
                with suppress(OSError):
                    channel.shutdown(socket.SHUT_WR)
                output = bytearray()
                while part := await self._receive(channel, session):
                    output += part
            if session.code:
                raise self._error(what, session.code, session.stderr)
            return bytes(output)

        return await self._ssh.open(self._target, command, converse)

    # --- The lock and the state

    @asynccontextmanager
    async def lock(self, holder: str) -> AsyncIterator[None]:
        hold = self._root_command(scripts.HOLD_LOCK, holder, self._token, f"{self._silence_s:g}")
        introduce = shlex.join(["sh", "-c", f'{scripts.LOGIN}; exec "$@"', "sh"])
        try:
            channel, is_busy = await self._passphrases.retry(
                lambda: self._ssh.open(self._target, f"{introduce} {hold}", self._await_lock)
            )
        except RejectedError:
            await self._identify()  # its error names a missing shell or sudo
            raise
        released = threading.Event()

        self._lock_channel = channel
        self._last_heartbeat_s = time.time()

        def beat() -> None:
            while not released.wait(self._silence_s / 20) and self.has_lock():
                with suppress(OSError):
                    channel.send(b"\n")
                    self._last_heartbeat_s = time.time()

        # A thread goes on while the event loop waits for the user's answer.
        heart = threading.Thread(target=beat, name=f"lock of {self.address}", daemon=True)
        with channel:
            heart.start()
            try:
                if is_busy:
                    # Scripts that change run one at a time, so this empty one waits for that of a killed install.
                    await self._change("wait for the last install", ":")
                yield
            finally:
                released.set()
                heart.join()

    def has_lock(self) -> bool:
        """Whether the last heartbeat is recent, and the lock's channel is still open.

        After this computer has slept, ssh may not know yet that the session is over. Only the wall clock does.
        """
        if self._lock_channel is None or time.time() - self._last_heartbeat_s >= self._silence_s:
            return False
        try:
            while self._lock_channel.recv(CHUNK_BYTES, socket.MSG_DONTWAIT):
                pass
        except OSError as error:
            return isinstance(error, BlockingIOError)  # open, with nothing to read
        return False  # the host has closed the channel

    async def _await_lock(self, channel: socket.socket, session: Session) -> tuple[socket.socket, bool]:
        """Wait until the lock is taken. Returns its channel, and whether a script of an earlier install still runs."""
        output = b""
        while part := await self._receive(channel, session):
            output += part
            if taken := re.search(self._token.encode() + b" (idle|busy)", output):
                self._login_facts = facts.plain_facts(output.decode(errors="replace"))
                return channel, taken[1] == b"busy"
        if session.code != scripts.REFUSED:
            raise self._error("take the lock", session.code, session.stderr)
        holder = session.stderr.strip().rpartition("\n")[2]
        raise LockedError(self.address, holder, self._silence_s)

    async def examine(self, peers: Collection[str] = ()) -> HostState:
        script = scripts.EXAMINE + firewall.EXAMINE + log_keeper.EXAMINE + shutdown_hook.EXAMINE
        output = await self._run("examine it", script, peers=" ".join(peers))
        try:
            root_facts = facts.encoded_facts(output)
            state = facts.host_state(self.address, await self._identify(), root_facts)
        except ValueError as error:
            raise self._error("examine it", 1, str(error)) from error
        foreign = state.foreign
        if foreign and foreign.store is StoreKind.SWARM and not foreign.obstacle:
            key_file = facts.unit_settings(root_facts)["store_key"][0]
            checksum = await self._run("read the store's key", scripts.CHECKSUM, file=key_file)
            return replace(state, foreign=replace(foreign, store_key_sha256=checksum.split()[0]))
        return state

    async def examine_briefly(self) -> HostState:
        output = await self._run("examine it", scripts.EXAMINE_BRIEFLY)
        try:
            return facts.brief_state(self.address, await self._log_in(), facts.encoded_facts(output))
        except ValueError as error:
            raise self._error("examine it", 1, str(error)) from error

    async def obstacles(self) -> HostObstacles:
        return facts.host_obstacles(facts.encoded_facts(await self._run("list its ports", scripts.OBSTACLES)))

    async def stamp(self, stamp: Stamp) -> None:
        files = {"stamp.json": msgspec.json.encode(stamp)}
        await self._change("record the serial", scripts.writer_of(files) + scripts.WRITE_FILES)

    # --- Keys

    async def make_key(self) -> str:
        return server_access.bare_key(await self._change("make its SSH key", scripts.MAKE_KEY))

    async def authorize(self, keys: Collection[ManagerKey]) -> None:
        await self._change("change authorized_keys", scripts.AUTHORIZE, lines=server_access.authorized_lines(keys))

    async def set_logins(self, logins: Collection[Login]) -> None:
        files = server_access.ssh_files(self.address, logins)
        await self._change("write its SSH config", scripts.writer_of(files) + scripts.WRITE_FILES)

    async def try_logins(self, addresses: Collection[str]) -> Mapping[str, str]:
        output = await self._run("try its logins", scripts.TRY_LOGINS, addresses=" ".join(addresses))
        return {address: " ".join(error.split()) for address, error in facts.encoded_facts(output).items() if error}

    async def login_rules(self, client: str) -> Sequence[str]:
        return (await self._run("read the settings of sshd", scripts.LOGIN_RULES, client=client)).splitlines()

    # --- The firewall

    async def try_firewall(self, table: FirewallTable) -> None:
        await self._change("load the firewall", firewall.LOAD, rules=firewall.file_text(table))

    async def keep_firewall(self, table: FirewallTable) -> None:
        await self._change("load the firewall", firewall.LOAD + firewall.KEEP, rules=firewall.file_text(table))

    async def remove_firewall(self) -> None:
        await self._change("remove the firewall", firewall.REMOVE)

    # --- The logs

    async def keep_logs(self, days: int) -> None:
        await self._change("start the keeper of logs", log_keeper.INSTALL, program=program_text("keeper"), days=days)

    async def remove_kept_logs(self) -> None:
        await self._change("remove the kept logs", log_keeper.REMOVE)

    # --- The shutdown hook

    async def add_shutdown_hook(self) -> None:
        await self._change("add the shutdown hook", shutdown_hook.INSTALL)

    # --- The server

    async def install_python(self) -> None:
        await self._change("install Python", scripts.INSTALL_PYTHON)

    async def install_git(self) -> None:
        await self._change("install git", scripts.INSTALL_GIT)

    async def upload(self, build: str, archive: Path) -> None:
        if path := await self._change("upload the program", scripts.BEGIN_UPLOAD, build=build):
            content = await asyncio.to_thread(archive.read_bytes)
            await self._transfer("upload the program", self._root_command(scripts.RECEIVE, path), content)
            checksum = hashlib.sha256(content).hexdigest()
            await self._change("unpack the program", scripts.UNPACK, build=build, archive=path, sha256=checksum)

    async def prepare(self, setup: Setup, files: Mapping[str, bytes]) -> None:
        unit = UNIT.format(head="# Written by `skep install`.", command=scripts.SERVE, target="multi-user.target")
        contents = {name: f"{value}\n".encode() for name, value in _variables(setup).items()}
        contents |= {"skep.service": unit.encode()} | {f"settings/{name}": content for name, content in files.items()}
        await self._change("use the new settings", scripts.writer_of(contents) + scripts.PREPARE, **_variables(setup))

    async def switch(self, setup: Setup) -> None:
        await self._change("start the server", scripts.SWITCH, **_variables(setup))

    async def wait_until_up(self, timeout_s: float = UP_S) -> LeaderView:
        now_s = asyncio.get_running_loop().time
        deadline_s = now_s() + timeout_s
        process_seen_up = ""
        restarts: list[int] = []
        while True:
            reported = facts.encoded_facts(await self._run("look at the server", scripts.LOOK_AT_SERVER))
            view = facts.leader_view(reported["view"])
            why = why_not_up(view)
            if (
                view and not why and reported["process"] == process_seen_up
            ):  # seen twice, since it may exit as it begins to lead
                await self._change("keep the new program", scripts.KEEP)
                return view
            process_seen_up = "" if why else reported["process"]
            restarts.append(int(reported["restarts"] or 0))
            if restarts[-1] - min(restarts) >= EXITS_MAX:
                raise await self._not_up("it keeps exiting")
            if why and now_s() >= deadline_s:
                raise await self._not_up(f"after {timeout_s:g} s, {why}")
            await asyncio.sleep(POLL_S)

    async def _not_up(self, why: str) -> RejectedError:
        """The error for a server that did not come up, with the end of its log."""
        log = await self._run("read the server's log", f"{scripts.LOG} || true")
        lines = "".join(f"\n    {shortened(line, 400)}" for line in log.splitlines())
        ending = f". `journalctl -u skep` there ends with:{lines}" if lines else ""
        return RejectedError(f"{self.address}: the server did not come up: {why}{ending}")

    async def go_back(self) -> bool:
        return bool(await self._change("roll back to the previous program", scripts.GO_BACK))

    async def remove_source(self) -> None:
        await self._change("remove the installation's key", scripts.REMOVE_SOURCE)

    async def back_up(self, copy_to: Path | None = None) -> str:
        summary = await self._change("back up the store", scripts.BACK_UP, kept=scripts.BACKUPS_KEPT)
        size, checksum, path = summary.split()
        if copy_to is not None:
            output = await self._transfer("fetch the backup", self._root_command('cat "$1"', path))
            content = output[-int(size) :]  # a login script may have printed something first
            if hashlib.sha256(content).hexdigest() != checksum:
                raise UnavailableError(f"{self.address}: the backup {path} has arrived damaged")
            try:
                write_atomically(copy_to, content, sync=True)
            except OSError as error:
                raise RejectedError(f"cannot save the backup as {copy_to}: {error.strerror}") from error
        return path

    async def move_store(self, setup: Setup) -> None:
        await self._change("move the store", scripts.MOVE_STORE, **_variables(setup))

    async def set_state_aside(self) -> str:
        return await self._change("set the state aside", scripts.SET_STATE_ASIDE)

    async def remove_server(self) -> None:
        await self._change("remove the server", scripts.REMOVE_SERVER)

    async def remove(self) -> None:
        units = firewall.REMOVE + log_keeper.REMOVE + shutdown_hook.REMOVE
        script = scripts.REMOVE_SERVER + scripts.AUTHORIZE + units + scripts.FORGET
        await self._change("remove skep", script, lines="")

    async def image_ids(self, images: Collection[str]) -> Mapping[str, str]:
        listed = facts.plain_facts(await self._run("list its images", scripts.LIST_IMAGES))
        return {image: listed[image] for image in images if image in listed}

    async def has_health_check(self, image: str) -> bool:
        found = facts.plain_facts(await self._run("inspect an image", scripts.FIND_HEALTH_CHECK, image=image))
        return "healthcheck" in found

    async def builder_disk(self, images: Collection[str]) -> BuilderDisk:
        output = await self._run("measure its disk", build_watch.MEASURE_BUILDER, images=" ".join(images))
        return build_watch.read_builder(output)

    async def watch_builds(self, on_sample: Callable[[BuilderSample], None], *, yields: bool) -> None:
        await build_watch.watch_builds(self._ssh, self._target, on_sample, yields=yields)

    async def rename_image(self, image: str, name: str) -> None:
        await self._run("rename an image", scripts.RENAME_IMAGE, image=image, name=name)

    def engine_socket(self) -> AbstractAsyncContextManager[Path]:
        return engine_socket(self._ssh, self._target)

    async def recover_swarm(self, why: str) -> None:
        await self._change("recover the Swarm", scripts.RECOVER_SWARM, why=why)

    async def swarm_links(self) -> frozenset[SwarmLink]:
        return read_links(self.address, await self._run("try its links to the other nodes", PROBE_LINKS))


def _variables(setup: Setup) -> dict[str, str]:
    return {"build": setup.build, "digest": setup.settings, "store": setup.store}

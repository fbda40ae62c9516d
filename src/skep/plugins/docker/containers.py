"""Creates and starts the containers of `docker` machines, and connects to their engines."""

import asyncio
import socket
from collections.abc import Iterable, Mapping
from pathlib import Path

from skep.model.docker.engine import Container, EngineInfo
from skep.model.errors import ConflictError, RejectedError, SkepError, UnavailableError
from skep.model.json import Json, JsonObject
from skep.plugins.docker.machine import CONTROLLER_LABEL, HOME_TAG, RECORD_LABEL, Folder, Machine, machine_of
from skep.plugins.flavors.swarm_nodes import ASSOCIATION, CLUSTER_TAG
from skep.ports import Clock, Engine, Engines
from skep.system.logs import log

# --- Entrypoint script

FOLDER = "/skep"
"""Mount point of the machine's private folder."""

SCRIPT = r"""
set -u
umask 077
# Programs that ask whether they are in a container (AppArmor's set-up does) are told so.
export container=docker
folder=/skep
marker=/var/lib/docker/skep-init-done
owner=$(stat -c %u:%g $folder)
rm -f $folder/done $folder/failed $folder/e.sock /var/run/docker.pid
mount -o remount,rw /sys 2>/dev/null

# The engine's settings live as long as its data: a container that is made anew must find its labels again.
kept=/var/lib/docker/skep-etc
mkdir -p $kept
if [ ! -L /etc/docker ]; then
    cp -a /etc/docker/. $kept/ 2>/dev/null
    rm -rf /etc/docker
    ln -s $kept /etc/docker
fi

# What containers in here use shall count as this machine's.
parent=
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    # cgroup v2: a group with processes of its own can't hand controllers down, so they move into a group below.
    mount -o remount,rw /sys/fs/cgroup 2>/dev/null
    mkdir -p /sys/fs/cgroup/machine
    while read -r pid; do
        echo "$pid" > /sys/fs/cgroup/machine/cgroup.procs
    done < /sys/fs/cgroup/cgroup.procs 2>/dev/null
    for controller in $(cat /sys/fs/cgroup/cgroup.controllers); do
        echo "+$controller" > /sys/fs/cgroup/cgroup.subtree_control
    done 2>/dev/null
else
    # cgroup v1, the host's whole tree is seen: name this machine's place in it.
    parent=$(sed -n 's/^[0-9]*:memory://p' /proc/self/cgroup)
    [ "$parent" = / ] && parent=
fi
iptables -nL >/dev/null 2>&1 || PATH=/usr/local/sbin/.iptables-legacy:$PATH

# The engine asks a registry before each task that it starts, and shall not wait long for a name server that is silent
# (body.py). What runs in here keeps the usual patience, unless Init has said otherwise.
patience='--dns-opt timeout:5 --dns-opt attempts:2 --dns-opt ndots:0'
grep -qs dns-opts /etc/docker/daemon.json && patience=

dockerd -H unix:///var/run/docker.sock -H unix://$folder/e.sock $patience \
    --storage-driver overlay2 --log-level warn ${parent:+--cgroup-parent "$parent"} &
engine=$!
trap 'kill -TERM $engine' TERM INT
# The host writes the first Init when the engine has answered it; only what lies here from before has to be held back.
ready='[ -S $folder/e.sock ]'
if [ -e $marker ] || [ -e $folder/init ]; then
    ready="$ready && docker version >/dev/null 2>&1"
fi
until eval "$ready"; do
    kill -0 $engine 2>/dev/null || { wait $engine; exit 1; }
    sleep 0.05
done
chown "$owner" $folder/e.sock

redacted() { sed -e 's/SWMTKN-[A-Za-z0-9_.-]*/SWMTKN-.../g' -e 's/--token[ =].*/--token .../' "$1"; }

until [ -e $marker ]; do
    kill -0 $engine 2>/dev/null || break
    if [ ! -e $folder/init ]; then
        sleep 0.05
        continue
    fi
    if sh $folder/init >/run/init.log 2>&1 </dev/null; then
        : >$marker
        sync $marker 2>/dev/null || sync
        rm -f $folder/init
    else
        code=$?
        rm -f $folder/init
        { echo "$code"; redacted /run/init.log | tail -n 1; } >$folder/failed.new
        chown "$owner" $folder/failed.new
        mv $folder/failed.new $folder/failed
    fi
    redacted /run/init.log >$folder/init.log
    chown "$owner" $folder/init.log
    rm -f /run/init.log
done
rm -f $folder/init
if [ -e $marker ]; then
    rm -f $folder/failed
    : >$folder/done
fi
while kill -0 $engine 2>/dev/null; do
    wait $engine
done
""".strip()
"""Starts the engine, runs Init once, and exits with the engine.

Files in the folder:
- `e.sock`: the engine's socket.
- `init`: the script, written by the host and removed after it runs.
- `done`: Init has succeeded and the engine responds.
- `failed`: Init's exit code and last line.
- `init.log`: Init's output without join tokens (semantics.md N22).

Init reruns only if it failed or was interrupted. Its marker is stored with the engine's data and lasts as long.
"""


# --- Create request, checked against golden files

CAPABILITIES = (
    "SYS_ADMIN",
    "NET_ADMIN",
    "SYS_PTRACE",
    "SYS_MODULE",
    "IPC_LOCK",
    "SYSLOG",
    "DAC_READ_SEARCH",
    "LINUX_IMMUTABLE",
    "SYS_TIME",
    "SYS_NICE",
    "MAC_ADMIN",
    "AUDIT_CONTROL",
    "NET_BROADCAST",
    "LEASE",
)
"""Capabilities for a nested engine, on hosts that lack some other capability and so refuse `privileged`."""

STOP_GRACE_S = 15
"""Grace period for stopping a machine. The nested engine gives its own containers 10 s."""


QUICK_DNS = ("timeout:1", "attempts:2")
"""Resolver options with short timeouts.

Without a name server, a registry lookup fails after 4 s instead of 20 s, and the local image is used.
The engine does this lookup for each service and before each task.
"""


def container_body(
    machine: Machine, controller: str, folder: str, cgroup_version: str, *, privileged: bool
) -> JsonObject:
    """Build the create request. `folder` is the machine's private folder on the host.

    With cgroup v1, the host's tree is mounted and the script picks the parent. With v2, the namespace is private.
    """
    host = _host_config(machine, folder, cgroup_version)
    return {
        "Image": machine.image,
        "Hostname": machine.hostname,
        "Entrypoint": ["sh", "-c", SCRIPT],
        "Cmd": [],
        "Labels": machine.labels(controller),
        "StopTimeout": STOP_GRACE_S,
        "HostConfig": host | (_PRIVILEGED if privileged else _EXPLICIT),
        "NetworkingConfig": {
            "EndpointsConfig": {machine.network: {"IPAMConfig": {"IPv4Address": machine.address}}},
        },
    }


_PRIVILEGED: dict[str, Json] = {"Privileged": True}
_EXPLICIT: dict[str, Json] = {
    "CapAdd": list(CAPABILITIES),
    "SecurityOpt": ["seccomp=unconfined", "apparmor=unconfined"],
    "MaskedPaths": [],
    "ReadonlyPaths": [],
    "DeviceCgroupRules": ["a *:* rwm"],
}


def _host_config(machine: Machine, folder: str, cgroup_version: str) -> dict[str, Json]:
    shared_cgroups = cgroup_version == "1"
    return {
        "Init": True,
        "CgroupnsMode": "host" if shared_cgroups else "private",
        "Mounts": _mounts(machine, folder, shared_cgroups=shared_cgroups),
        "Tmpfs": {"/run": ""},
        "NetworkMode": machine.network,
        "DnsOptions": list(QUICK_DNS),
        "Memory": machine.memory,
        "MemorySwap": machine.memory,
        "NanoCpus": round(machine.cpus * 1e9),
        "RestartPolicy": {"Name": "no"},
        "LogConfig": {"Type": "json-file", "Config": {"max-size": "10m", "max-file": "2"}},
    }


def _mounts(machine: Machine, folder: str, *, shared_cgroups: bool) -> list[Json]:
    mounts: list[Json] = [
        {"Type": "volume", "Source": machine.name, "Target": "/var/lib/docker"},
        {"Type": "bind", "Source": folder, "Target": FOLDER},
    ]
    if shared_cgroups:
        mounts.append({"Type": "bind", "Source": "/sys/fs/cgroup", "Target": "/sys/fs/cgroup"})
    return mounts


# --- Engine endpoints


PROBE_RETRY_S = 5.0
"""Retry interval for a machine without a socket. Its engine may be starting or hung."""

SOCKET_POLL_S = 0.1


class EngineEndpoints:
    """Tracks how to reach each machine's engine. Refreshed with each listing.

    The normal endpoint is the socket in the machine's folder. If the state directory is removed or replaced by a copy,
    a running machine keeps the old mount. Until it restarts, it is *detached* and reached through the host's engine.
    """

    def __init__(self, engine: Engine, engines: Engines, state_dir: Path, clock: Clock) -> None:
        self._engine = engine
        self._engines = engines
        self._state_dir = state_dir
        self._clock = clock
        self._sockets: dict[str, tuple[int, int]] = {}
        """Stamps of the sockets that accepted a connection, by machine."""
        self._detached: dict[str, str] = {}
        """Container IDs of detached machines."""
        self._probed_s: dict[str, float] = {}

    def is_detached(self, machine: str, container: Container | None) -> bool:
        """Whether the machine runs with a folder that was removed or replaced."""
        return container is not None and container.state == "running" and self._detached.get(machine) == container.id

    def url(self, machine: str) -> str:
        """The endpoint of the machine's engine."""
        if machine in self._detached:
            return f"exec://{machine}/{self._engine.endpoint}"
        return f"unix://{Folder.of(self._state_dir, machine).socket}"

    def inner(self, machine: str) -> Engine:
        """The machine's engine."""
        return self._engines.engine(self.url(machine))

    async def look(self, containers: Mapping[str, Container], booting: Iterable[str]) -> None:
        """Probe the running machines whose socket is missing."""
        running = {
            name: container
            for name, container in containers.items()
            if container.state == "running" and name not in booting
        }
        for name in set(self._detached) - running.keys():
            del self._detached[name]
        lost = [name for name in running if not self._has_socket(name) and self._is_due(name, running[name])]
        await asyncio.gather(*(self._probe(name, running[name]) for name in lost))

    def _is_due(self, machine: str, container: Container) -> bool:
        """Whether to probe the machine now. If so, the next probe must wait for PROBE_RETRY_S."""
        if self._detached.get(machine) == container.id:
            return False
        now_s = self._clock.monotonic_s()
        if now_s - self._probed_s.get(machine, -PROBE_RETRY_S) < PROBE_RETRY_S:
            return False
        self._probed_s[machine] = now_s
        return True

    def _has_socket(self, machine: str) -> bool:
        """Whether the folder's socket has a listener. A copied socket file has none."""
        path = Folder.of(self._state_dir, machine).socket
        try:
            status = path.lstat()
        except OSError:
            return False
        stamp = (status.st_ino, status.st_mtime_ns)
        if self._sockets.get(machine) != stamp:
            if not _listens(path):
                return False
            self._sockets[machine] = stamp
        self._detached.pop(machine, None)
        return True

    async def _probe(self, machine: str, container: Container) -> None:
        """Mark the machine detached if it responds only through exec. Engines open all sockets before responding."""
        engine = self._engines.engine(f"exec://{machine}/{self._engine.endpoint}")
        asked = asyncio.create_task(engine.info())
        try:
            # A manager that starts without a leader has its socket long before it answers.
            while not asked.done():
                if self._has_socket(machine):
                    return
                await asyncio.wait([asked], timeout=SOCKET_POLL_S)
            info = asked.result()
        except SkepError:
            return
        finally:
            asked.cancel()
        if self._has_socket(machine):
            return
        self._detached[machine] = container.id
        log.info("machine socket is missing; using the host's engine until the machine restarts", machine=machine)
        _restore_folder(Folder.of(self._state_dir, machine), info)


def _restore_folder(folder: Folder, info: EngineInfo) -> None:
    """Recreate the directory for the next start, and restore the lost Swarm tags from the machine's engine."""
    folder.path.mkdir(mode=0o700, parents=True, exist_ok=True)
    from_engine = {ASSOCIATION: info.labels.get(ASSOCIATION, ""), CLUSTER_TAG: info.cluster_id}
    known = folder.tags()
    tags = {name: value for name, value in from_engine.items() if value} | dict(known)
    if tags != known:
        folder.write_tags(tags)


def _listens(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        try:
            probe.connect(str(path))
        except BlockingIOError:  # the listener's backlog is full
            return True
        except OSError:
            return False
        return True


# --- Containers

BOOT_TIMEOUT_S = 60.0
"""Timeout for a nested engine's first response. It takes 1 to 2 s, or about 15 s when ten start on two cores."""
POLL_S = 0.05
ALIVE_POLL_S = 0.5
"""How often to check that a starting machine still runs. Kept low, because the host's engine is busy then."""
LOG_LINES = 5

_PRIVILEGE_REFUSED = ("apply caps", "rivileged", "operation not permitted")


class Containers:
    """One controller's machine containers. They are privileged if the engine allows it, or else get CAPABILITIES."""

    def __init__(
        self,
        engine: Engine,
        engines: Engines,
        controller: str,
        state_dir: Path,
        clock: Clock,
        endpoints: EngineEndpoints,
        cgroup_version: str = "",
    ) -> None:
        self._engine = engine
        self._engines = engines
        self._controller = controller
        self._state_dir = state_dir
        self._clock = clock
        self._endpoints = endpoints
        self._privileged: bool | None = None
        self._cgroup_version = cgroup_version
        self._probe_lock = asyncio.Lock()

    async def all(self) -> dict[str, Container]:
        """Return the containers by machine name. Workload containers have no record and are excluded."""
        containers = await self._engine.containers({CONTROLLER_LABEL: self._controller, RECORD_LABEL: ""})
        machines = ((machine_of(container.labels), container) for container in containers)
        return {machine.name: container for machine, container in machines if machine}

    async def find(self, name: str) -> Container | None:
        return (await self.all()).get(name)

    async def run(self, machine: Machine) -> None:
        """Create and start the container as needed, then wait for its engine.

        Raise ConflictError if another container has the address.
        """
        folder = Folder.of(self._state_dir, machine.name)
        existing = await self.find(machine.name)
        if self._endpoints.is_detached(machine.name, existing):
            return
        since_s = 0.0  # Docker's StartedAt is later than the first lines of a run
        if existing is None or existing.state != "running":
            since_s = self._clock.wall_s()
            folder.make()
            await self._start(machine, folder, existing)
        await self.await_engine(machine.name, folder, since_s)

    async def _start(self, machine: Machine, folder: Folder, existing: Container | None) -> None:
        """Start the container, or recreate it on the same volume.

        It is recreated if it never started, as the engine may refuse its privileges, or if the state directory changed.
        """
        is_at_home = machine.tags.get(HOME_TAG, str(self._state_dir)) == str(self._state_dir)
        if existing is not None and existing.state != "created" and is_at_home:
            await self._engine.start_container(machine.name)
            return
        if existing is not None:
            await self._engine.remove_container(machine.name)
        async with self._probe_lock:  # concurrent boots probe only once
            if self._privileged is None:
                self._privileged = await self._tried_privileged(machine, folder)
        await self._create(machine, folder, privileged=self._privileged)

    async def _tried_privileged(self, machine: Machine, folder: Folder) -> bool:
        """Whether the engine starts privileged containers; if it does, the machine runs now."""
        try:
            await self._create(machine, folder, privileged=True)
        except RejectedError as error:
            if not any(part in str(error) for part in _PRIVILEGE_REFUSED):
                raise
            await self._engine.remove_container(machine.name)
            return False
        return True

    async def _create(self, machine: Machine, folder: Folder, *, privileged: bool) -> None:
        version = self._cgroup_version or (await self._engine.info()).cgroup_version
        self._cgroup_version = version
        body = container_body(machine, self._controller, str(folder.path), version, privileged=privileged)
        try:
            await self._engine.create_container(machine.name, body)
        except ConflictError:
            if await self.find(machine.name) is None:
                raise  # leave a foreign container of this name alone (semantics.md W25)
        await self._engine.start_container(machine.name)

    async def await_engine(self, name: str, folder: Folder, since_s: float) -> None:
        """Wait for the machine's engine. Raise RejectedError if the machine exits, or UnavailableError on timeout.

        The error quotes its log since the wall time `since_s`.
        """
        inner = self._engines.engine(f"unix://{folder.socket}")
        end_s = self._clock.monotonic_s() + BOOT_TIMEOUT_S
        check_at_s = self._clock.monotonic_s() + ALIVE_POLL_S
        while (now_s := self._clock.monotonic_s()) < end_s:
            if folder.socket.exists() and await _answers(inner):
                return
            if now_s >= check_at_s:
                await self._check_alive(name, since_s)
                check_at_s = now_s + ALIVE_POLL_S
            await self._clock.sleep(POLL_S)
        raise UnavailableError(f"the engine of machine {name} did not respond within {BOOT_TIMEOUT_S:g} s of its start")

    async def _check_alive(self, name: str, since_s: float) -> None:
        container = await self.find(name)
        if container is None or container.state not in ("created", "running", "restarting"):
            log = await self._engine.container_logs(name, LOG_LINES, since_s) if container else "it was removed"
            raise RejectedError(f"machine {name} exited during startup: {log.strip()}")


async def _answers(engine: Engine) -> bool:
    try:
        await engine.info()
    except UnavailableError:
        return False
    return True

"""Writes the *rescue*: the steps by which a user moves a container's databases into volumes, with each committed row.

No write may be confirmed after the copy, and no successor may serve before it has the copy. There are two ways:

- An anonymous volume outlives its container if a second one holds it. The database shuts down, and is then copied.
- The container's own layer is deleted with it. So its processes are halted for good, and copied as after a power cut.
  A pause alone would not do: Docker resumes a container in order to stop it, and it would then confirm more writes.
  Nor would a kill, after which Swarm starts a successor with an empty database. So the processes get SIGSTOP, which
  outlasts the pause. The pause keeps the health check from failing meanwhile.
"""

import posixpath
import shlex
from collections.abc import Iterator, Sequence

from skep.model import suggest
from skep.model.engine import is_global
from skep.model.json import list_at, number_at, value_at
from skep.planner.explain.object_problems import listing
from skep.planner.volumes.live_containers import LiveContainer
from skep.planner.volumes.unsaved_databases import COPY_MARK, DatabaseFolder

_DONE = "copied"


def rescue_steps(container: LiveContainer, folders: Sequence[DatabaseFolder]) -> str:
    """The numbered steps of the rescue, as sentences without the last full stop."""
    can_shut_down = all(folder.anonymous for folder in folders) and not is_global(container.service.spec)
    copying = _copy_after_shutdown(container, folders) if can_shut_down else _copy_while_halted(container, folders)
    steps = [f"{_edits(container, folders)}. Do not deploy yet", *copying]
    numbered = [f"({number}) {step}" for number, step in enumerate(steps, start=1)]
    if is_global(container.service.spec) or number_at(container.service.spec, "Mode", "Replicated", "Replicas") > 1:
        numbered.append(f"Each replica has data of its own, and these steps keep that of container {container.id[:12]}")
    return ". ".join(numbered)


def last_steps(container: LiveContainer, folders: Sequence[DatabaseFolder]) -> str:
    """The steps that remain once the copy is made."""
    return f"{_edits(container, folders)}. Then {_to_deploy(container, folders)}"


def to_give_up(container: LiveContainer, *, is_disposed: bool) -> str:
    """The clause that says how to declare that the databases may be lost.

    `is_disposed`: only a disposable volume can say so, because the guard of anonymous volumes ignores `unsaved`.
    """
    if container.stack and not is_disposed:
        return "give the service `x-skep: {unsaved: ignore}`"
    mark = "x-skep: {disposable: true}" if container.stack else "Disposable: true"
    return f"make only the edits of step 1, and give the volume `{mark}`"


def _edits(container: LiveContainer, folders: Sequence[DatabaseFolder]) -> str:
    """The changes of the service's file, and of the application's settings."""
    if container.stack:
        service = container.service.name.removeprefix(f"{container.stack}_")
        keys = {folder.volume.removeprefix(f"{container.stack}_"): folder.target for folder in folders}
        mounts = " and ".join(f"`{key}:{target}`" for key, target in keys.items())
        declarations = " and ".join(f"`{key}:`" for key in keys)
        edit = (
            f"In the stack's file, add {mounts} to the volumes of {service}, and {declarations} to the top-level ones"
        )
    else:
        entries = (f"`{{Type: volume, Source: {folder.volume}, Target: {folder.target}}}`" for folder in folders)
        edit = f"In the workload's file, add {' and '.join(entries)} to Mounts"
    if value_at(container.service.spec, "UpdateConfig", "FailureAction") == "rollback":
        edit += ". Remove the failure action `rollback`, with which Swarm could drop the mount again"
    return ". ".join([edit, *_settings(container, folders)])


def _settings(container: LiveContainer, folders: Sequence[DatabaseFolder]) -> Iterator[str]:
    """A sentence for each folder whose databases move. It names a variable if it can, but never shows its value."""
    entries = list_at(container.service.spec, "TaskTemplate", "ContainerSpec", "Env")
    variables = [str(entry).partition("=") for entry in entries]
    for folder in (folder for folder in folders if folder.is_beside_code):
        files = [posixpath.basename(path) for path in folder.databases]
        names = [name for name, _, value in variables if any(file in value for file in files)]
        paths = [f"{folder.target}/{file}" for file in files]
        yield f"Change {listing(names) if names else 'its settings'} so that the application opens {listing(paths)}"


def _to_deploy(container: LiveContainer, folders: Sequence[DatabaseFolder]) -> str:
    """The clause that starts the service on the copy. skep finds that without a pin only if it reaches the node."""
    deploy = suggest.to_release(container.site, container.stack) if container.stack else "apply the file"
    if is_global(container.service.spec):
        return deploy
    pins = (f"`skep volume pin {folder.volume} {shlex.quote(container.node.name)}`" for folder in folders)
    return f"run {' and '.join(pins)}, and then {deploy}"


def _copy_after_shutdown(container: LiveContainer, folders: Sequence[DatabaseFolder]) -> list[str]:
    id = container.id[:12]
    holder = f"rescue-{id}"
    node = container.node.name
    copies = (_copy(folder, ["--volumes-from", holder], folder.path, "sync") for folder in folders)
    command = suggest.chain(*map(_require_empty, folders), *copies, f"echo {_DONE}")
    return [
        f"On node {node}, run: `docker create --name {holder} --volumes-from {id} busybox true`",
        f"If that has worked, run: `skep workload scale {container.service.name} 0 --wait`",
        f"On {node}, run: `{command}`",
        f'If that prints "{_DONE}", {_to_deploy(container, folders)}',
        f"Once you have checked the data, run on {node}: `docker rm -v {holder}`",
    ]


def _copy_while_halted(container: LiveContainer, folders: Sequence[DatabaseFolder]) -> list[str]:
    id = container.id[:12]
    inside = ["--pid", f"container:{id}"]
    # `kill -1` spares the first process, and fails if there is no other. That goes first, so that it starts no more.
    halt = (f"docker kill -s STOP {id}", _in_busybox(inside, "kill -STOP -1; true"), f"docker pause {id}")
    reader = [*inside, "--cap-add", "SYS_PTRACE"]
    mark = f"touch /new/{COPY_MARK}{id} && sync"
    copies = (_copy(folder, reader, f"/proc/1/root{folder.path}", mark) for folder in folders)
    command = suggest.chain(*map(_require_empty, folders), *halt, *copies, f"echo {_DONE}")
    return [
        f"On node {container.node.name}, halt the service until its next deploy, and copy the data: `{command}`",
        f'If that prints "{_DONE}", {_to_deploy(container, folders)}',
    ]


def _require_empty(folder: DatabaseFolder) -> str:
    """The command that fails if the new volume has files, as it does if a user pastes the rescue a second time."""
    return _in_busybox(["-v", f"{folder.volume}:/new"], '[ -z "$(ls -A /new)" ] || ! echo not empty')


def _copy(folder: DatabaseFolder, options: Sequence[str], source: str, last: str) -> str:
    """The command that copies the folder's data with its owners, compares the copy, and then runs `last`.

    A pattern after an SQLite file's name takes its `-wal` and `-journal` too. SQLite creates these beside the file, so
    a new folder must be writable for the application's user.
    """
    patterns = (f"{shlex.quote(f'./{posixpath.basename(path)}')}*" for path in folder.databases)
    names = " ".join(patterns) if folder.is_beside_code else "."
    script = suggest.chain(
        f"cd {shlex.quote(source)}",
        f"cp -a {names} /new",
        f"find {names} -type f -exec md5sum {{}} + | (cd /new && md5sum -cs)",
        *(["chmod 777 /new"] if folder.is_beside_code else []),
        last,
    )
    return _in_busybox([*options, "-v", f"{folder.volume}:/new"], script)


def _in_busybox(options: Sequence[str], script: str) -> str:
    return shlex.join(["docker", "run", "--rm", *options, "busybox", "sh", "-c", script])

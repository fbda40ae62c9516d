"""Runs the user's `docker buildx bake`.

Bake reads the variables of its shell and the `.env` of its directory. So it gets only resolved keys, on its standard
input, and runs in a temporary directory.
"""

import asyncio
import io
import os
import re
import socket
import subprocess
import sys
import tempfile
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Any

from ruamel.yaml import YAML
from ruamel.yaml.scalarstring import DoubleQuotedScalarString

from skep.installation.builds.logins import lend_logins
from skep.installation.builds.secret_steps import marked_keys
from skep.installation.builds.uploads import linked_keys, upload_name
from skep.model.domains.passwords import KEY_PATH
from skep.model.errors import RefusedError, RejectedError, shortened
from skep.specs.compose.builds import ServiceBuild, is_path
from skep.system.blocking_http import Request, ResponseError, exchange
from skep.system.folders import local_path

CHECK_S = 60.0

_ASKS_FOR_PRIVILEGES = (0, 17)
_ASKS_FOR_FILES = (0, 19)
"""The versions of buildx from which bake takes `--allow`, and needs it also for SSH agents and for other folders."""

_NEGOTIATED_API_MIN = (1, 44)
"""Some versions of buildx, such as 0.32, use an older API of an Engine only if they are told to."""

_KEY = re.compile(re.escape(KEY_PATH).encode() + rb"\w+")
_LINE_BYTES_MAX = 2**24

_BAKE = ("docker", "buildx", "bake", "--file", "-")
_OTHER_ENGINES = (
    "DOCKER_API_VERSION",
    "DOCKER_CONTEXT",
    "DOCKER_TLS",
    "DOCKER_TLS_VERIFY",
    "DOCKER_CERT_PATH",
    "DOCKER_DEFAULT_PLATFORM",
)
_NO_BUILDX = (
    "`docker buildx` does not run on this computer ({cause}). Install Docker's command line with its buildx plugin. "
    "Only a deployer also needs a running Engine"
)


class Bake:
    """The builds of one stack in the installation's `folder`. They share a file, since one may be another's context.

    `log` is the file descriptor for the output of `run`. Without one, that goes to stderr.
    `digests` has the digest of each service's secrets. `logins` is a `config.json` with those of `[registries]`.
    """

    def __init__(
        self,
        folder: Path,
        builds: Sequence[ServiceBuild],
        log: int | None = None,
        *,
        digests: Mapping[str, str] | None = None,
        logins: bytes = b"",
    ) -> None:
        self._digests = digests or {}
        self._logins = logins
        self._log = log
        self._folder = folder
        self._builds = builds
        secrets = {key: value for build in builds for key, value in build.secrets.items()}
        self._variables = {key: f"SKEP_BUILD_SECRET_{number}" for number, key in enumerate(secrets)}
        self._secrets = {self._variables[key]: os.fsdecode(value) for key, value in secrets.items()}

    def check(self) -> None:
        """Raise RefusedError without buildx, or if bake does not accept the keys. This reads no context."""
        done = self._call([*_BAKE, "--print", "--progress=quiet"], self.file({}))
        if done.returncode:
            self._version()
            cause = _text(done.stderr).removeprefix("ERROR: failed to parse -: parsing yaml: ")
            cause = cause.partition(", parsing hcl: ")[0]  # bake goes on to try its own format
            raise RefusedError(f"stack/{self._builds[0].stack}: bake refuses its `build` keys: {cause}")

    def _version(self) -> tuple[int, int]:
        """The version of buildx. One that cannot be read counts as recent. Raises RefusedError without buildx."""
        done = self._call(["docker", "buildx", "version"], b"")
        if done.returncode:
            raise RefusedError(_NO_BUILDX.format(cause=_text(done.stderr).partition("\n")[0]))
        found = re.search(rb" v?(?!0\.0\.)(\d+)\.(\d+)", done.stdout)
        return (int(found[1]), int(found[2])) if found else _ASKS_FOR_FILES

    async def run(self, engine: Path | None, images: Mapping[str, str]) -> None:
        """Build these services as these images, on the Engine at this socket, or else on the user's own Docker.

        Raises RejectedError.
        """
        targets = [service.replace(".", "_") for service in self._targets(images)]  # as bake names them
        entitlements, variables = await asyncio.gather(
            asyncio.to_thread(self._entitlements, images),
            asyncio.to_thread(_engine_variables, engine),  # this loop serves the socket
        )
        options = [*(["--builder=default"] if engine else []), "--provenance=false", "--load", *entitlements]
        has_key = any(KEY_PATH in str(build.keys) for build in self._builds)
        options.append("--progress=plain")
        sys.stdout.flush()
        with tempfile.TemporaryDirectory(prefix="skep-bake-") as scratch:
            content = await asyncio.to_thread(self.file, images, Path(scratch))
            environment = {**self._environment(), **variables, **lend_logins(self._logins, Path(scratch, "docker"))}
            process = await asyncio.create_subprocess_exec(
                *_BAKE,
                *options,
                "--",
                *targets,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE if has_key else self._log or 2,
                stderr=subprocess.STDOUT if has_key else self._log,
                limit=_LINE_BYTES_MAX,
                cwd=scratch,
                env=environment,
            )
            try:
                await (_relay(process, content, self._log or 2) if has_key else process.communicate(content))
            finally:
                if process.returncode is None:
                    process.terminate()
        if process.returncode:
            raise RejectedError(f"stack/{self._builds[0].stack}: the build failed. Its output is above")

    def file(self, images: Mapping[str, str], scratch: Path | None = None) -> bytes:
        """The Compose file for bake. The services of `images` get those names.

        A file that is to be built needs a `scratch` folder, for links to contexts and for changed Dockerfiles.
        The file must not be JSON. After an error in it, bake would read it in its own format, and find no target.
        """
        services: dict[str, dict[str, Any]] = {
            build.service: {"image": images.get(build.service, build.image), "build": self._keys(build, scratch)}
            for build in self._builds
        }
        for service, names in self._targets(images).items():
            if len(names) > 1:
                services[service]["build"]["tags"] = names
        secrets = {key: {"environment": variable} for key, variable in self._variables.items()}
        writer = YAML()
        writer.width = sys.maxsize
        content = io.BytesIO()
        writer.dump(_literal({"name": "skep", "services": services, "secrets": secrets}), content)
        return content.getvalue()

    def _targets(self, images: Mapping[str, str]) -> dict[str, list[str]]:
        """The services that bake builds, each with the images of all that have the same keys and secrets.

        A server, its worker and its migration usually do. Each target would cost its own connections to the builder.
        """
        due = [build for build in self._builds if build.service in images]
        targets: dict[str, list[str]] = {}
        for build in due:
            first = next(other for other in due if (other.keys, other.secrets) == (build.keys, build.secrets))
            targets.setdefault(first.service, []).append(images[build.service])
        return targets

    def _keys(self, build: ServiceBuild, scratch: Path | None) -> dict[str, Any]:
        """A build's keys, with absolute paths."""
        keys: dict[str, Any] = {**build.keys, "context": self._absolute(build.context)}
        for key in keys.keys() & {"additional_contexts", "ssh"}:
            keys[key] = [f"{name}={self._absolute(path)}" if path else name for name, path in keys[key].items()]
        if scratch and build.secrets:
            keys = marked_keys(keys, self._digests[build.service], scratch / f"service-{build.service}")
        if scratch and is_path(build.context):
            keys = linked_keys(keys, scratch / self._upload_names[build.service])
        return keys

    @cached_property
    def _upload_names(self) -> dict[str, str]:
        """The name of each service's upload. Builds with equal keys share one reading of their files."""
        names: dict[str, str] = {}
        for build in (build for build in self._builds if is_path(build.context)):
            first = next(other for other in self._builds if other.keys == build.keys)
            names[build.service] = names.get(first.service) or upload_name(self._folder, build)
        return names

    def _absolute(self, location: str) -> str:
        return str(local_path(self._folder, location)) if is_path(location) else location

    def _entitlements(self, services: Collection[str]) -> list[str]:
        """The options that allow what the keys ask for. Bake would otherwise ask on the terminal."""
        version = self._version()
        if version < _ASKS_FOR_PRIVILEGES:
            return []
        allowed = {"fs.read=*"} if version >= _ASKS_FOR_FILES else set()
        for build in (build for build in self._builds if build.service in services):
            keys: Mapping[str, Any] = build.keys
            allowed.update(keys.get("entitlements", ()))
            if keys.get("network") == "host":
                allowed.add("network.host")
            if keys.get("ssh") and version >= _ASKS_FOR_FILES:
                allowed.add("ssh")
        return [f"--allow={name}" for name in sorted(allowed)]

    def _environment(self) -> dict[str, str]:
        """The user's environment, which has the logins to registries, without all that would redirect the build."""
        kept = {
            name: value
            for name, value in os.environ.items()
            if name not in _OTHER_ENGINES and not name.startswith(("COMPOSE_", "BUILDX_BAKE_", "BUILDX_BUILDER"))
        }
        return {**kept, **self._secrets}

    def _call(self, command: Sequence[str], content: bytes) -> subprocess.CompletedProcess[bytes]:
        with tempfile.TemporaryDirectory(prefix="skep-bake-") as empty:
            environment = {**self._environment(), "DOCKER_HOST": f"unix://{empty}/none"}
            try:
                return subprocess.run(
                    command,
                    input=content,
                    capture_output=True,
                    cwd=empty,
                    env=environment,
                    timeout=CHECK_S,
                    check=False,
                )
            except OSError as error:
                raise RefusedError(_NO_BUILDX.format(cause=f"docker: {error.strerror}")) from error
            except subprocess.TimeoutExpired:
                raise RefusedError(_NO_BUILDX.format(cause=f"no answer in {CHECK_S:g} s")) from None


async def _relay(bake: asyncio.subprocess.Process, content: bytes, log: int) -> None:
    """Give bake its file, and copy its output without the key of a sandbox's API. A step's title has its arguments."""
    assert bake.stdin
    assert bake.stdout
    bake.stdin.write(content)
    bake.stdin.close()
    with open(log, "wb", closefd=False) as output:  # noqa: ASYNC230
        async for line in bake.stdout:
            output.write(_KEY.sub(f"{KEY_PATH}KEY".encode(), line))
            output.flush()
    await bake.wait()


def _engine_variables(engine: Path | None) -> dict[str, str]:
    """The variables that lead buildx to the Engine at this socket, or else to the user's own builder.

    Bake itself reports an Engine that does not respond.
    """
    if engine is None:
        return {name: os.environ[name] for name in (*_OTHER_ENGINES, "BUILDX_BUILDER") if name in os.environ}
    variables = {"DOCKER_HOST": f"unix://{engine}"}
    with suppress(OSError, ResponseError, ValueError), socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(CHECK_S)
        connection.connect(str(engine))
        response = exchange(connection, Request("GET", "/_ping", {"Host": "docker"}))
        version = response.headers.get("api-version", "")
        if tuple(map(int, version.split("."))) < _NEGOTIATED_API_MIN:
            variables["DOCKER_API_VERSION"] = version
    return variables


def _literal(value: object) -> object:
    """Quote all text, and escape each `$` in the values, whose variables have been replaced already."""
    if isinstance(value, dict):
        return {DoubleQuotedScalarString(key): _literal(child) for key, child in value.items()}
    if isinstance(value, list):
        return [*map(_literal, value)]
    return DoubleQuotedScalarString(value.replace("$", "$$")) if isinstance(value, str) else value


def _text(output: bytes) -> str:
    return shortened(output.decode(errors="replace").strip(), 1500)

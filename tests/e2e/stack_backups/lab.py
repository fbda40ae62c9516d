"""Database servers in plain containers, on which the scripts of `x-skep.database` run as in their jobs."""

import os
import re
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from skep.model.app_jobs import AppRole
from skep.model.databases.database_images import server_in
from skep.model.databases.databases import KNOWN_RECIPES, SERVERS, Database, database_named
from skep.model.logs.logs import LogLine
from skep.model.restic.restic import Done
from skep.model.stack import ServiceOptions
from skep.model.stack_backups.downloads import Download
from skep.planner.stack_backups import recipes
from skep.planner.stack_backups.app_requests import COMMAND_SCRIPT, FOLDER
from skep.planner.stack_backups.downloads import with_load
from tests.e2e.waiting import eventually
from tests.engines import conda, mariadb, mysql, postgres
from tests.engines.host import HostEngine

PG17, PG18, MARIADB = "recipes/postgres:17", "recipes/postgres:18", "recipes/mariadb:11"
TIMESCALE = "recipes/timescaledb:2-pg17"
MYSQL = {version: f"recipes/mysql:{version}" for version in conda.MYSQL}
MYSQLDUMP_9_7 = "recipes/mysql:9.7"
BUILDERS: dict[str, Callable[[HostEngine, str], str]] = {
    PG17: partial(postgres.build_like_official, major=17),
    PG18: partial(postgres.build_like_official, major=18),
    TIMESCALE: postgres.build_with_timescale,
    MARIADB: mariadb.build_like_official,
    MYSQLDUMP_9_7: partial(mysql.build_like_official, version="9.6", has_newest_dump=True),
    **{image: partial(mysql.build_like_official, version=version) for version, image in MYSQL.items()},
}
CLIENTS = {"postgres": "psql -qAt -v ON_ERROR_STOP=1", "mariadb": "mariadb -N", "mysql": "mysql -N"}
SCHEMAS = Path(__file__).parents[2] / "data/schemas"

_MYSQL_5_CHECK = ("mysqladmin", "-h", "127.0.0.1", "ping")
"""`database: mysql` needs 8.0, and its health check has an option that older clients refuse."""


def _env(variables: Mapping[str, str]) -> list[str]:
    return [f"--env={name}={value}" for name, value in variables.items()]


class FailedError(Exception):
    """A command has failed. The message is its standard error."""


@dataclass
class Server:
    """A running container. Its commands share the folder of the dump with those of all other servers."""

    lab: "Lab"
    id: str
    image: str
    options: list[str]
    variables: dict[str, str]

    @property
    def database(self) -> Database:
        return database_named(server_in(self.image))

    @property
    def recipe(self) -> str:
        return SERVERS[self.database].recipe_for(self.variables)

    def run(self, role: AppRole, command: str, *options: str) -> Done:
        """Run a command as a job does, with further `options` of `docker run`."""
        address = self.lab.engine.docker("inspect", "--format={{.NetworkSettings.Networks.bridge.IPAddress}}", self.id)
        own = [f"--env=SKEP_HOST={address}", f"--env=SKEP_COMMAND={command}", f"--volume={self.lab.folder}:{FOLDER}"]
        script = ["--entrypoint=sh", self.image, "-c", COMMAND_SCRIPT, "skep", role, FOLDER]
        words = ["docker", "-H", self.lab.engine.endpoint, "run", "--rm", *self.options, *own, *options, *script]
        done = subprocess.run(words, capture_output=True, text=True, check=False, timeout=600)
        if done.returncode:
            raise FailedError(done.stderr)
        log = [LogLine(0, False, line) for line in done.stdout.splitlines()]
        return recipes.read_report([*log, *(LogLine(0, True, line) for line in done.stderr.splitlines())], str)

    def dump(self) -> Done:
        volume = [f"--volumes-from={self.id}:ro"] if KNOWN_RECIPES[self.recipe].reads_volume else []
        return self.run(AppRole.DUMP, recipes.command_of(AppRole.DUMP, ServiceOptions(), self.recipe), *volume)

    def load(self, recipe: str = "", *, is_foreign: bool = False) -> Done:
        """Load the dump. Without `recipe`, it is one of the recipe with which this server is dumped."""
        recipe = "" if is_foreign else recipe or self.recipe
        return self.run(AppRole.LOAD, recipes.command_of(AppRole.LOAD, ServiceOptions(database=self.database), recipe))

    def sh(self, script: str) -> str:
        """Run a script in the server's container, with the connection of a `verify`."""
        command = recipes.command_of(AppRole.VERIFY, ServiceOptions(database=self.database, verify=script), "")
        address = self.lab.engine.docker("inspect", "--format={{.NetworkSettings.Networks.bridge.IPAddress}}", self.id)
        try:
            return self.lab.engine.docker(
                "exec", *self._own_variables(), f"--env=SKEP_HOST={address}", self.id, "sh", "-c", command
            )
        except subprocess.CalledProcessError as error:
            raise FailedError(error.stderr) from None

    def _own_variables(self) -> list[str]:
        """The options that undo the variables of a copy."""
        of_copy = SERVERS[self.database].copy_variables(self.variables)
        return _env({name: self.variables.get(name, "") for name in of_copy})

    def sql(self, statements: str) -> str:
        return self.sh(f"{CLIENTS[self.database]} <<'END'\n{statements}\nEND")

    def wait(self) -> None:
        check = _MYSQL_5_CHECK if self.image == MYSQL["5.7"] else recipes.health_test(self.database)
        words = ["docker", "-H", self.lab.engine.endpoint, "exec", self.id, *check]

        def is_ready() -> bool:
            if self.lab.engine.docker("inspect", "--format={{.State.Running}}", self.id) != "true":
                logs = subprocess.run([*words[:3], "logs", self.id], check=True, capture_output=True, text=True)
                raise FailedError(logs.stderr)
            return subprocess.run(words, check=False, capture_output=True).returncode == 0

        eventually(is_ready, True)

    def restart(self) -> None:
        self.lab.engine.docker("restart", "--time=100", self.id)
        self.wait()


@dataclass
class Lab:
    """Starts servers, which are removed after the test."""

    engine: HostEngine
    folder: Path
    started: list[str] = field(default_factory=list)

    def start(self, image: str, init: str = "", *words: str, **variables: str) -> Server:
        """`init` is the SQL of an init script, and `words` are the server's options.

        A variable that ends in `_FILE` gets a file with the value.
        """
        return self._start(image, init, words, variables, is_copy=False)

    def start_copy(self, image: str, init: str = "", *words: str, **variables: str) -> Server:
        """Like `start`, with the variables that skep gives to a copy. Its jobs get the service's own."""
        return self._start(image, init, words, variables, is_copy=True)

    def _start(
        self, image: str, init: str, words: Sequence[str], variables: dict[str, str], *, is_copy: bool
    ) -> Server:
        if not self.engine.docker("images", "--quiet", image):
            BUILDERS[image](self.engine, image)
        files = self.folder / f"server{len(self.started)}"
        files.mkdir()
        (files / "init.sql").write_text(init)
        for name in [name for name in variables if name.endswith("_FILE")]:
            (files / name).write_text(f"{variables[name]}\n")
            variables[name] = f"/docker-entrypoint-initdb.d/{name}"
        options = [f"--volume={files}:/docker-entrypoint-initdb.d:ro", *_env(variables)]
        own = SERVERS[database_named(server_in(image))].copy_variables(variables) if is_copy else {}
        self.started.append(self.engine.docker("run", "--detach", *options, *_env(own), image, *words))
        server = Server(self, self.started[-1], image, options, variables)
        server.wait()
        return server

    def load_download(self, live: Server, client_words: str) -> "subprocess.CompletedProcess[str]":
        """Paste the commands that a download of the server's dump prints, and then its client with these words."""
        name = f"downloaded-{len(self.started)}"
        self.started.append(name)
        download = with_load(Download("", "", 0), live.recipe, live.image, name, None)
        script = f"{' && '.join(download.load)} <dump && {download.shell.replace('-it', '')}{client_words}"
        env = os.environ | {"DOCKER_HOST": self.engine.endpoint}
        words = ["sh", "-c", script]
        return subprocess.run(words, cwd=self.folder, env=env, capture_output=True, text=True, check=False, timeout=600)

    def require_failed_download(self, live: Server, client_words: str) -> None:
        """Break one statement of the dump. The printed commands must show its error, and fail."""
        dump = (self.folder / "dump").read_bytes()
        self.put_dump(dump.replace(b"\nCREATE TABLE ", b"\nCREATE TABLE broken (a nosuchtype);\nCREATE TABLE ", 1))
        done = self.load_download(live, client_words)
        assert (done.returncode, "nosuchtype" in done.stderr) == (1, True), done.stderr

    def statements(self) -> list[str]:
        """The sorted lines of the dump, without comments and the values that each server or dump makes up."""
        varying = re.compile(r"--|\\(un)?restrict |.*(`healthcheck`|ROLE postgres WITH)")
        return sorted(line for line in (self.folder / "dump").read_text().splitlines() if not varying.match(line))

    def put_dump(self, data: bytes) -> None:
        (self.folder / "dump").write_bytes(data)
        (self.folder / "size").write_text(str(len(data)))

    def cut_dump(self) -> None:
        """Drop the second half of the dump's lines, so that only a recipe can notice."""
        lines = (self.folder / "dump").read_bytes().splitlines(keepends=True)
        self.put_dump(b"".join(lines[: len(lines) // 2]))

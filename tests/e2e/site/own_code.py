"""Projects without a Dockerfile or a Compose file, and the one host onto which they all move.

Each project has a web server, a worker and a migration. `/orders` takes an order by POST, which the worker then packs.
"""

import base64
import json
import re
import shutil
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from threading import Event

from ruamel.yaml import YAML

from skep.installation.runtimes.choice import plan_runtime
from tests.e2e.laptop import Laptop
from tests.e2e.site.installation import FILES
from tests.e2e.site.internet import S3_KEY, S3_URL, S3_USER, SECRET_PREFIX, Internet, internet
from tests.engines import postgres
from tests.engines.base_images import import_base, toolchain_of, write_lock
from tests.git import commit

LAST_WORDS = "ended in order"
"""Each process prints this line when it has handled SIGTERM."""

_PAUSE_S = 0.2
_SLOW_S = 2
"""Every fifth order takes this long, so that some are under way at any time."""
_ANSWER_S = 60
_VISITORS_MAX = 100


@dataclass(frozen=True)
class OwnProject:
    """A project's git repository on the laptop, and its owner's steps. `name` is also that of its stack."""

    laptop: Laptop
    outside: Internet
    name: str

    @property
    def source(self) -> Path:
        return self.laptop.network.home / self.name

    @property
    def staging(self) -> str:
        return f"{self.name}-staging"

    def create(self, *layers: str) -> None:
        """Commit the first release with its lock file. The laptop also has a `.env`, which git ignores."""
        self._copy("all", *layers, self.name)
        (self.source / ".gitignore").write_text(".env\n")
        (self.source / ".env").write_text(f"LAPTOP_TOKEN={SECRET_PREFIX}laptop\n")
        toolchain = toolchain_of(self.source, plan_runtime(self.source, "serve", ()).dockerfile)
        if toolchain.installer != "pip":
            write_lock(self.source, toolchain)
        commit(self.source, "Release 1")

    def commit_release(self) -> None:
        """Commit the second release, which has a migration."""
        self._copy("all.2", *(path.name for path in (FILES / "own_code").glob(f"{self.name}.2")))
        commit(self.source, "Release 2")

    def add(self, *flags: str) -> str:
        """Run `skep add`, and publish the base image of the Dockerfile that it writes. Returns all its output."""
        answers = ("--domain", domain_of(self.name), "--with", "postgres", "--write", "yes", *flags)
        added = self.laptop.call("skep", "add", self.name, str(self.source), *answers)
        assert added.returncode == 0, added
        commit(self.source, "Move to skep")
        self.outside.publish(import_base(self.laptop.network.engine, self.source))
        self._avoid_virtual_ips()
        for stack in (self.name, self.staging):
            self.outside.point(domain_of(stack), self.laptop.hosts[0].address)
        return added.stdout + added.stderr

    def get(self, path: str) -> str:
        status, text = self.outside.ask(domain_of(self.name), "GET", path, limit_s=_ANSWER_S)
        assert status == 200, text
        return text

    def state(self, method: str = "GET") -> dict[str, int | None]:
        """The `release` and `user` of the server, the `schema`, and the number of `orders` and of `packed` ones.

        `worker` is the newest release that has packed one. POST adds an order first.
        """
        return self._state(self.name, method)

    def staging_state(self, method: str = "GET") -> dict[str, int | None]:
        variables = self.laptop.call("skep", "secret", "get", f"{self.staging}@env").stdout
        [password] = re.findall(r"^SANDBOX_PASSWORD=(.*)", variables, re.MULTILINE)
        login = base64.b64encode(f"guest:{password}".encode()).decode()
        return self._state(self.staging, method, Authorization=f"Basic {login}")

    @contextmanager
    def ordering(self) -> Iterator[list[Future[tuple[int, str]]]]:
        """Send five orders a second, and repeat none. Gives the status and the text of each response."""
        sent: list[Future[tuple[int, str]]] = []
        is_over = Event()

        def keep_sending() -> None:
            while not is_over.wait(_PAUSE_S):
                path = f"/orders?seconds={0 if len(sent) % 5 else _SLOW_S}"
                sent.append(threads.submit(self.outside.ask, domain_of(self.name), "POST", path, None, _ANSWER_S))

        with ThreadPoolExecutor(_VISITORS_MAX) as threads:
            sending = threads.submit(keep_sending)
            try:
                yield sent
            finally:
                is_over.set()
                sending.result()

    def _state(self, stack: str, method: str, **headers: str) -> dict[str, int | None]:
        status, text = self.outside.ask(domain_of(stack), method, "/orders", None, _ANSWER_S, **headers)
        assert status == 200, text
        return json.loads(text)

    def _copy(self, *layers: str) -> None:
        for layer in layers:
            shutil.copytree(FILES / "own_code" / layer, self.source, dirs_exist_ok=True)

    def _avoid_virtual_ips(self) -> None:
        """The machine of a test may lack IPVS."""
        file = self.laptop.folder / "stacks" / self.name / "compose.yaml"
        stack = YAML().load(file)
        for name in YAML().load(self.source / ".skep/compose.yaml")["services"]:
            service = stack["services"].setdefault(name, {})
            service.setdefault("deploy", {})["endpoint_mode"] = "dnsrr"
        YAML().dump(stack, file)


def domain_of(stack: str) -> str:
    return f"{stack}.example.test"


@contextmanager
def empty_site(laptop: Laptop) -> Iterator[Internet]:
    """Install one host with a proxy and backups, and without an application."""
    with ThreadPoolExecutor(1) as thread:
        booting = thread.submit(laptop.boot, 1)
        with internet(laptop.network) as outside:
            # Unlike this machine's PostgreSQL, this one has the official image's encoding, which SQLAlchemy needs.
            outside.publish(postgres.build_like_official(laptop.network.engine, "postgres:17", 17))
            [host] = booting.result()
            outside.give_authority(host)
            laptop.add_buildx()
            options = ("--https", "ops@example.test", "--backup", f"s3:{S3_URL}/backups")
            laptop.skep("init", laptop.folder_name, f"admin@{host.address}", *options, text=f"{S3_USER}\n{S3_KEY}\n")
            laptop.install()
            yield outside

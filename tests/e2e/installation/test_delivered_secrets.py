"""A server with a folder's settings, on a Swarm of one node: real restic and a private registry get its secrets."""

import json
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from skep.cli.connection.client import Client
from skep.cli.install.repositories import deliver_repositories, plan_repositories
from skep.installation.server_settings import read_settings
from skep.model.restic.restic import HELPER_IMAGE
from skep.planner.volume_backups.job_keys import USER
from tests.e2e.data.test_backup_guide import FOUND
from tests.e2e.proxied import ProxiedSkep
from tests.e2e.releases.test_logins import SERVER, registry_with
from tests.e2e.stacks.test_stacks import WAIT
from tests.e2e.waiting import eventually
from tests.engines import registry, restic
from tests.engines.host import NAME_SERVER, host_engine
from tests.installation.folders import make_folder

pytestmark = [pytest.mark.docker, pytest.mark.slow]

SETTINGS = """
web_listen = "off"
repositories.offsite = {{url = "{url}", secrets = {{RESTIC_PASSWORD_FILE = "backup"}}}}
registries."{registry}" = {{username = "ann", password_file = "secrets/registry.age"}}
"""
DB = {
    "image": f"{SERVER}/{registry.REPOSITORY}:{registry.TAG}",
    "volumes": ["data:/data"],
    "deploy": {"endpoint_mode": "dnsrr"},
}
LOGIN, SECOND, THIRD = "Zq7Xlogin", "Zq7Xsecond", "Zq7Xthird"


class Site:
    """The server's variables lead it to the test's engine."""

    def __init__(self, skep: ProxiedSkep, storage: restic.RestServer, home: Path) -> None:
        self.skep, self.storage, self.client, self.secrets = skep, storage, Client(skep.socket), make_folder(home)
        self.secrets.put("registry", LOGIN.encode())
        self.secrets.put("backup", restic.PASSWORD.encode())

    def serve(self, url: str) -> None:
        self.secrets.folder.settings_path.write_text(SETTINGS.format(url=url, registry=SERVER))
        files = read_settings(self.secrets.folder, self.secrets).server_files("127.0.0.1", is_shared=False)
        if self.skep.server:
            self.skep.stop()
        for name, content in files.files.items():
            (self.skep.state / name).write_bytes(content)
        self.skep.start()
        assert self.client.get("/v1/leader")["settings"] == files.digest

    def deliver(self, password: str) -> tuple[int, str]:
        """The number of the plan's lines, and the failure."""
        self.secrets.put("backup", password.encode(), replace=True)
        settings = read_settings(self.secrets.folder, self.secrets)
        planned = plan_repositories(self.client, settings)
        return len(planned), "".join(deliver_repositories(self.client, settings).values())

    def back_up(self) -> list[int]:
        """The number of snapshots in each repository afterwards."""
        self.skep.run("volume", "backup", "shop_data", "--while", "running", *WAIT)
        return [len([*self.storage.folder.glob(f"{name}/snapshots/*")]) for name in ("old", "new")]


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with ExitStack() as stack:
        engine = stack.enter_context(host_engine())
        restic.build_restic(engine, HELPER_IMAGE)
        engine.docker(*FOUND)
        stack.enter_context(registry_with(engine, LOGIN))
        skep = ProxiedSkep(engine, "", clusters={"prod": [engine.endpoint]})
        stack.callback(skep.remove)
        yield Site(skep, stack.enter_context(restic.rest_server(engine, tmp_path / "repositories")), tmp_path)


def test_new_secrets_take_effect_only_after_they_have_opened_it(site: Site, tmp_path: Path) -> None:
    docker, storage, file = site.skep.engine.docker, site.storage, tmp_path / "password"
    file.write_text(restic.PASSWORD)
    docker("secret", "create", "backup", str(file))
    site.serve(f"{storage.url}/old")
    stack = json.dumps({"services": {"db": DB}, "volumes": {"data": {}}, "x-skep": {"backup": False}})
    site.skep.run("stack", "deploy", "-c", "-", "shop", *WAIT, text=stack)
    assert site.back_up() == [1, 0]

    (storage.folder / "old").rename(storage.folder / "unmounted")
    assert "missing mount" in site.deliver(SECOND)[1]
    (storage.folder / "unmounted").rename(storage.folder / "old")
    assert site.deliver(restic.PASSWORD) == (1, "")
    since = f"--since={time.time()}"
    assert site.deliver(restic.PASSWORD) == (0, "")
    assert docker("events", since, f"--until={time.time()}", "--filter=event=create") == ""

    assert "password does not open repository offsite" in site.deliver(SECOND)[1]
    file.write_text(SECOND)
    storage.restic("old", "key", "passwd", f"--new-password-file={file}")
    assert site.deliver(SECOND) == (1, "")

    site.serve(f"rest:http://{NAME_SERVER}:8001/closed")
    assert "cannot reach repository offsite" in site.deliver(THIRD)[1]
    assert site.back_up() == [2, 0]
    site.serve(f"{storage.url}/new")
    assert (site.deliver(THIRD), site.back_up()) == ((1, ""), [2, 1])

    names = docker("secret", "ls", "--format={{.Name}}").split()
    assert sorted(name.rpartition("-")[0] or name for name in names) == ["backup", "skep-offsite", "skep-offsite"]
    assert docker("service", "ls", "--format={{.Name}}") == "shop_db"
    assert site.skep.read("status")["problems"] == []
    assert "Zq7X" not in site.skep.log.read_text() + site.skep.run("events")


def job_keys(repository: Path) -> dict[str, float]:
    """By ID, the cost of each job key, as a share of that of the cheapest other key."""
    keys = {file.name: json.loads(file.read_text()) for file in repository.glob("keys/" + "[0-9a-f]" * 64)}
    costs = {id: key["N"] * key["r"] * key["p"] for id, key in keys.items()}
    own = {id for id, key in keys.items() if key["username"] == USER}
    return {id: costs[id] / min(costs[other] for other in costs.keys() - own) for id in own}


def opens(repository: Path, password: str) -> bool:
    """Whether plain restic finds the volume's backup with this password, by any of the keys."""
    try:
        return "/volumes/shop_data" in restic.read(repository, "snapshots", "--no-lock", password=password)
    except subprocess.CalledProcessError as error:
        assert error.returncode == 12
        return False


def test_the_old_password_opens_nothing_after_a_change(site: Site, tmp_path: Path) -> None:
    repository, file = site.storage.folder / "old", tmp_path / "password"
    site.serve(f"{site.storage.url}/old")
    assert site.deliver(restic.PASSWORD) == (1, "")
    stack = {"services": {"db": DB}, "volumes": {"data": {"x-skep": {"backup": {"to": "offsite"}}}}}
    site.skep.run("stack", "deploy", "-c", "-", "shop", *WAIT, text=json.dumps(stack))
    former: set[str] = set()

    def await_new_key() -> str:
        """Wait until the repository's only job key is a new one, and the jobs have it."""
        eventually(lambda: site.skep.log.read_text().count("added a job key"), len(former) + 1)
        [(id, cost)] = job_keys(repository).items()
        assert (id in former, cost < 1) == (False, True)
        former.add(id)
        return id

    site.back_up()
    await_new_key()
    [users_key] = (key for key in repository.glob("keys/*") if key.name not in former)
    users_key.rename(tmp_path / "aside")
    assert site.back_up() == [2, 0], "only the job key can have let it in"
    (tmp_path / "aside").rename(users_key)

    # The manual's way
    file.write_text(SECOND)
    restic.read(repository, "key", "add", f"--new-password-file={file}")
    assert site.deliver(SECOND) == (1, "")
    await_new_key()
    restic.read(repository, "key", "remove", users_key.name, password=SECOND)
    assert (opens(repository, restic.PASSWORD), opens(repository, SECOND)) == (False, True)

    # restic's way, which replaces only the key that the old password opens
    file.write_text(THIRD)
    restic.read(repository, "key", "passwd", f"--new-password-file={file}", password=SECOND)
    assert (opens(repository, SECOND), opens(repository, THIRD)) == (False, True)
    assert site.deliver(THIRD) == (1, "")

    restic.read(repository, "key", "remove", await_new_key(), password=THIRD)
    assert site.back_up() == [3, 0], "the jobs fall back to the user's password"

    repository.rename(tmp_path / "lost")
    assert site.back_up() == [1, 0]
    await_new_key()
    assert opens(repository, THIRD), "a new repository gets the user's password"
    eventually(lambda: site.skep.engine.docker("secret", "ls", "--format={{.Name}}").count("-key-"), 1)
    assert "Zq7X" not in site.skep.log.read_text() + site.skep.run("events")

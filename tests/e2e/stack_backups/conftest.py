"""A Swarm of a manager and a worker, the repository `offsite`, and stacks from the recipes of 0.4.0's manual."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.e2e.conftest import MakeSkep
from tests.e2e.machine import ask, docker
from tests.e2e.shop import SETTINGS, create_secret
from tests.e2e.skep import Skep
from tests.e2e.specs import changed, document, quickstart
from tests.e2e.stack_backups.lab import Lab
from tests.e2e.stacks.test_stacks import IMAGE, Stack
from tests.e2e.world import World
from tests.engines import postgres, restic
from tests.engines.host import HostEngine

POSTGRES = "skep/postgres-official:1"
PASSWORD = "kV9-of-the-database"
RECIPES = Path(__file__).parents[2] / "data/recipes-0.4.0"


@dataclass
class Swarm:
    """Its nodes have POSTGRES, and IMAGE with busybox. The repository lies at the path `shop` of its server."""

    skep: Skep
    world: World
    repository: restic.RestServer
    folder: Path
    groups: str

    def recipe(self, name: str, heading: str = "PostgreSQL", image: str = POSTGRES) -> Stack:
        """A stack that is not deployed yet, without schedules. Its service `db` runs on the worker."""
        text = (RECIPES / f"{heading}.yaml").read_text()
        policy = {"to": "offsite", "schedule": False, "drill": False}
        objects, folder = yaml.safe_load(text) | {"x-skep": {"backup": policy}}, self.folder / name
        services = objects.pop("services")
        deploy = {"endpoint_mode": "dnsrr", "placement": {"constraints": ["node.role==worker"]}}
        services["db"] |= {"image": image, "deploy": deploy}
        folder.mkdir()
        (folder / "db-password").write_text(PASSWORD)
        return Stack(self.world, folder, name, services, objects)

    def exec(self, service: str, *command: str) -> str:
        """Run a command in the only container of a service, by its full name."""
        label = {"label": [f"com.docker.swarm.service.name={service}"], "status": ["running"]}
        [(socket, id)] = [(s, found["Id"]) for s in self.sockets() for found in ask(s, "/containers/json", label)]
        return docker(socket, "exec", id, *command)

    def sql(self, stack: str, statement: str) -> str:
        return self.exec(f"{stack}_db", "psql", "-d", "shop", "-Atc", statement)

    def sockets(self) -> list[Path]:
        return [self.world.socket(machine) for machine in self.world.machines()]

    def remains(self) -> list[str]:
        """The services, networks, containers and volumes that stack transfers have left, with anonymous volumes."""
        label = {"label": ["skep.scratch"]}
        found = [service["Spec"]["Name"] for service in ask(self.world.manager(), "/services", label)]
        for socket in self.sockets():
            found += [network["Name"] for network in ask(socket, "/networks", label)]
            found += [container["Names"][0] for container in ask(socket, "/containers/json", label)]
            volumes = ask(socket, "/volumes", {"dangling": ["true"]})["Volumes"] or []
            found += [volume["Name"] for volume in volumes if re.match("skep-scratch-|[0-9a-f]{64}", volume["Name"])]
        return found


@pytest.fixture(scope="module")
def swarm(make_skep: MakeSkep, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Swarm]:
    skep, folder = make_skep(), tmp_path_factory.mktemp("sets")
    images = [IMAGE, postgres.build_like_official(skep.engine, POSTGRES), helper := restic.build_restic(skep.engine)]
    with restic.rest_server(skep.engine, folder / "repositories") as repository:
        skep.stop()
        settings = SETTINGS.partition("[repositories.mistyped]")[0]
        (skep.state / "skep.toml").write_text(settings.format(image=helper, url=repository.url))
        skep.start()
        groups = "---\n".join(document(quickstart(skep), f"ID: {name}") for name in ("managers", "workers"))
        groups = changed(changed(groups, f"[{IMAGE}]", f"[{', '.join(images)}]", 2), "Size: 2", "Size: 1", 1)
        skep.apply(groups)
        create_secret(World(skep).manager(), "backup-password", restic.PASSWORD)
        yield Swarm(skep, World(skep), repository, folder, groups)


@pytest.fixture
def lab(host_engine: HostEngine, tmp_path: Path) -> Iterator[Lab]:
    tmp_path.chmod(0o777)  # as the helper job of a dump does
    lab = Lab(host_engine, tmp_path)
    yield lab
    host_engine.docker("rm", "--force", "--volumes", *lab.started)

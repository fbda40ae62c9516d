"""0.9.0 runs an orphan and volumes of replicas. The upgrade touches none, and no later release is blocked by them."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from skep import __version__
from skep.planner.volume_backups.restic_tags import VOLUME_TAG
from tests.e2e.laptop import Laptop
from tests.e2e.site.installation import Site, installed_site
from tests.e2e.upgrades.release import install_release
from tests.e2e.upgrades.test_installation import containers, status
from tests.e2e.waiting import eventually, phase
from tests.engines import restic

pytestmark = [pytest.mark.docker, pytest.mark.alone]


def write_album(site: Site, release: int, *more: str) -> None:
    """`web` has a copy of its volume on each host, and `pages` has one only on the first. `notes` has one replica."""

    def service(volume: str, replicas: int = 1, *constraints: str) -> dict[str, object]:
        return {
            "image": f"example/shop:{release}",
            "command": ["sleep", "1d"],
            "init": True,
            "deploy": {"replicas": replicas, "endpoint_mode": "dnsrr", "placement": {"constraints": constraints}},
            "volumes": [f"{volume}:/data"] if volume else [],
        }

    services = {
        "web": service("uploads", 2),
        "pages": service("pages", 2, f"node.hostname=={site.hosts[0].name}"),
        "notes": service("notes"),
        **{name: service("") for name in more},
    }
    volumes = dict.fromkeys(("uploads", "pages", "notes"))
    site.laptop.write("stacks/album/compose.yaml", json.dumps({"services": services, "volumes": volumes}))


def uploads(site: Site) -> list[str]:
    """The content of the volume, as the one replica of `web` on each host reads it."""
    return [host.run("docker exec $(docker ps -qf name=album_web) cat /data/host") for host in site.hosts]


def saved_volumes(site: Site) -> set[str]:
    """The volumes that restic itself finds in the bucket."""
    snapshots = json.loads(restic.read(site.internet.bucket, "snapshots", "--json", "--no-lock"))
    tags = (tag for snapshot in snapshots for tag in snapshot["tags"])
    return {tag.removeprefix(VOLUME_TAG) for tag in tags if tag.startswith(VOLUME_TAG)}


@pytest.fixture
def site(tmp_path: Path, laptop: Laptop) -> Iterator[Site]:
    current = laptop.variables
    laptop.variables = current | install_release("0.9.0", tmp_path)
    with installed_site(laptop, 2) as site:
        with phase("replicas: the release deploys"), laptop.explaining_failures():
            shutil.rmtree(laptop.folder / "stacks/shop")
            write_album(site, 1, "mailer")
            laptop.install()
            write_album(site, 1)
            laptop.install()
            for host in site.hosts:
                host.run(f"docker exec $(docker ps -qf name=album_web) sh -c 'echo {host.name} >/data/host'")
            assert status(site)["server"]["version"] == "0.9.0"
        laptop.variables = current
        yield site


@pytest.mark.timeout(1800)
def test_the_upgrade_touches_nothing_and_the_next_release_goes_on(site: Site) -> None:
    laptop = site.laptop
    with laptop.explaining_failures():
        started = containers(site)
        orphan = {line for line in started if "album_mailer" in line}
        assert len(orphan) == 1
        with phase("replicas: upgrade"):
            laptop.install()
            assert status(site)["server"]["version"] == __version__
            eventually(lambda: "split" in laptop.skep("volume", "ls"), True, poll_s=3)
            laptop.skep("stack", "backup", "album", "--wait")
            assert saved_volumes(site) == {"album_notes", "album_pages"}
            assert "album_uploads" in laptop.skep("status", exits=None)
            assert containers(site) == started
        with phase("replicas: the next release"):
            write_album(site, 2)
            laptop.skep("deploy", "album", "--yes")
            assert uploads(site) == [host.name for host in site.hosts]
            assert orphan <= containers(site)
            assert all("example/shop:2" in host.docker("ps", "--filter=name=album_web") for host in site.hosts)
            assert saved_volumes(site) == {"album_notes", "album_pages"}
            assert "skep.volume.album_pages" in site.hosts[0].docker("service", "inspect", "album_pages")
        site.check_logs()

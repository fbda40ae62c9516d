"""The story's application comes back from the repository, without its source, buildx or base image."""

import json
import os
import shutil

import pytest

from tests.e2e.laptop import NAME, Laptop
from tests.e2e.laptop import laptop as new_laptop
from tests.e2e.site.application import BASE_IMAGE, ROUTES, prepare_application
from tests.e2e.site.customers import Customers, visiting
from tests.e2e.site.installation import Site, installed_site
from tests.e2e.waiting import eventually, phase
from tests.engines import restic
from tests.engines.host import host_engine
from tests.engines.image_stores import CHOOSE_CONTAINERD, has_containerd_store

pytestmark = [pytest.mark.docker, pytest.mark.alone, pytest.mark.timeout(1800)]

MIB = 2**20
LOSE_BUILDS = """
systemctl stop skep
docker node update --availability drain "$(hostname)"
for _ in $(seq 60); do [ -z "$(docker ps --quiet)" ] || sleep 1; done
docker system prune --all --force
docker node update --availability active "$(hostname)"
systemctl start skep
"""


def test_one_command_brings_back_the_version_that_ran(laptop: Laptop) -> None:
    """Each of Docker's two image stores loads a build that the other has saved."""
    with installed_site(laptop, host_count=1) as site, laptop.explaining_failures():
        shop = prepare_application(site)
        with phase("saved builds: three releases and a rollback"):
            for version in "123":
                shop.release(version)
            laptop.skep("stack", "rollback", "shop", "--wait")
        backed_up = serve_and_back_up(site, "2", first_id=0)
        assert "No repository has these builds" not in laptop.skep("doctor", NAME, exits=None)
        assert len(saved_builds(site)) == 3, "the four services of a version share one image"

        running = laptop.running_builds("shop")["shop/web"]["tag"]
        shutil.rmtree(shop.source)
        shutil.rmtree(laptop.network.home / ".docker")
        laptop.network.hub.delete(BASE_IMAGE.partition(":")[0])
        laptop.wipe_hosts()
        site.data_host.run(CHOOSE_CONTAINERD)
        with phase("saved builds: rebuild on containerd's store"):
            assert f"build shop/web:{running}, from commit" in laptop.install("--restore")
        assert has_containerd_store(site.data_host)
        laptop.skep("resume", "--yes")
        backed_up |= serve_and_back_up(site, "2", first_id=10_000)
        assert backed_up <= Customers(site, ROUTES).stored()
        laptop.skep("stack", "drill", "shop", "--wait")
        assert len(saved_builds(site)) == 5, "a new Swarm saves its own copies, also of the kept migration"

        laptop.wipe_hosts()
        with phase("saved builds: rebuild on the classic store"):
            laptop.install("--restore")
        assert not has_containerd_store(site.data_host)
        laptop.skep("resume", "--yes")
        with visiting(site, ROUTES, first_id=20_000) as customers:
            customers.await_served("2")
            assert backed_up <= customers.stored()
            with phase("saved builds: an install keeps the rollback"):
                assert "No changes" in laptop.install()
            customers.await_served("2")
        site.check_logs()


def serve_and_back_up(site: Site, version: str, first_id: int) -> set[tuple[str, int]]:
    """Returns the orders and uploads that this version has taken before the backup."""
    with visiting(site, ROUTES, first_id=first_id) as customers:
        customers.await_served(version)
    site.laptop.skep("stack", "backup", "shop", "--wait")
    site.check_logs()
    return customers.acknowledged()


def saved_builds(site: Site) -> list[object]:
    return json.loads(restic.read(site.internet.bucket, "snapshots", "--json", "--no-lock", "--tag=skep.build"))


def test_a_lost_image_of_1_gb_returns_without_passing_through_memory() -> None:
    """Its stack has no volume."""
    with host_engine() as engine, new_laptop(engine, "10g") as laptop, installed_site(laptop, host_count=1) as site:
        host = site.data_host
        source = laptop.network.home / "large"
        source.mkdir()
        (source / "block").write_bytes(os.urandom(MIB))
        fill = "for _ in $(seq 1024); do cat /block; done >/model"
        (source / "Dockerfile").write_text(f"FROM example/shop:1\nCOPY block /\nRUN {fill}\n")
        service = {"build": "../../../large", "deploy": {"endpoint_mode": "dnsrr"}}
        stack = {"x-skep": {"backup": "offsite"}, "services": {"large": service}}
        laptop.write("stacks/shop/compose.yaml", json.dumps(stack))
        laptop.add_buildx()

        def peak_bytes() -> int:
            line = host.run("grep VmHWM /proc/$(systemctl show --property=MainPID --value skep)/status")
            return int(line.split()[1]) * 1024

        before = peak_bytes()
        laptop.install()
        eventually(lambda: "BuildSaved" in laptop.skep("events"), True, poll_s=5)
        after_save = peak_bytes()
        host.run(LOSE_BUILDS)
        size = "docker exec $(docker ps --quiet --filter name=shop_large) stat -c %s /model"
        eventually(lambda: host.call(size).stdout, f"{1024 * MIB}\n", poll_s=3)
        eventually(lambda: "BuildLoaded" in laptop.skep("events"), True, poll_s=3)
        after_load = peak_bytes()
        print(f"The server's peak in MiB: {before // MIB}, {after_save // MIB} saved, {after_load // MIB} loaded")
        assert max(after_save, after_load) < before + 50 * MIB
        eventually(lambda: host.run("docker volume ls --quiet --filter name=skep-scratch"), "")

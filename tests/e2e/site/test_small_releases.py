"""A changed line of the README's application costs its hosts little, and each of them can still supply all of it."""

import shutil

import pytest

from skep.model.builds.builds import BUILD_PREFIX
from tests.e2e.laptop import Laptop
from tests.e2e.site.installation import DOMAIN
from tests.e2e.site.internet import internet
from tests.e2e.site.readme import Example, without_virtual_ips
from tests.e2e.site.test_builds import WORKERS
from tests.e2e.waiting import eventually, phase
from tests.engines.image_stores import choose_newest_store
from tests.engines.ssh_hosts import SshHost

pytestmark = [pytest.mark.docker, pytest.mark.alone, pytest.mark.timeout(1800)]

LARGE_BYTES = 200_000_000
COUNT_SSH = """nft -f - <<END
table ip counted {
    counter received {}
    chain input {
        type filter hook input priority 0
        iif != lo tcp dport 22 counter name received
        iif != lo tcp sport 22 counter name received
    }
}
END
"""
"""Images travel only through SSH. Swarm's own traffic depends on the time, and not on the release."""


def received_bytes(host: SshHost) -> int:
    return int(host.run("nft list counter ip counted received").partition("bytes")[2].split()[0])


def builds_of(host: SshHost) -> list[str]:
    names = host.docker("images", "--format={{.Repository}}:{{.Tag}}").split()
    return sorted(name for name in names if name.startswith(BUILD_PREFIX))


def await_saved(laptop: Laptop, count: int) -> None:
    eventually(lambda: laptop.skep("events").count("BuildSaved"), count, poll_s=5)


def test_a_changed_line_is_sent_alone_and_outlives_its_builder(laptop: Laptop) -> None:
    with internet(laptop.network) as outside, laptop.explaining_failures():
        builder, containerd, classic = laptop.boot(3)
        choose_newest_store(containerd)
        example = Example(laptop, outside)
        example.prepare()
        dockerfile = example.source / "Dockerfile"
        filling = f"RUN head -c {LARGE_BYTES} /dev/urandom >/large\n"
        dockerfile.write_text(dockerfile.read_text().replace("COPY", f"{filling}COPY", 1))
        example.install(without_virtual_ips)
        assert example.buy(1) == "1"
        await_saved(laptop, 1)

        with phase("a release, and the backup of its build"):
            for host in laptop.hosts:
                host.run(COUNT_SSH)
            example.release("2")
            assert example.buy(2) == "2"
            await_saved(laptop, 2)
        received = [*map(received_bytes, laptop.hosts)]
        print("Bytes that each host has received:", received)
        assert max(received) < LARGE_BYTES / 10
        laptop.skep("stack", "backup", "shop", "--wait")

        old, new = builds_of(builder)
        checksum = f"docker run --rm --network=none {new} sha256sum /large /release"
        expected = builder.run(checksum)
        with phase("a new host after the loss of the builder"):
            [worker] = laptop.boot(1)
            for host in (containerd, classic):
                host.run(f"docker container prune --force; docker rmi {old}")
                assert int(host.run(f"docker save {new} | wc -c")) > LARGE_BYTES
            builder.stop()
            state = f"docker node inspect -f '{{{{.Status.State}}}}' {builder.name}"
            eventually(lambda: classic.call(state).stdout, "down\n")
            laptop.write("machines.yaml", WORKERS.replace("ADDRESS", worker.address), append=True)
            assert builder.address in laptop.install(exits=1)
            eventually(lambda: builds_of(worker), [new])
        assert worker.run(checksum) == expected

        with phase("a rebuild from the repository"):
            builder.start()
            shutil.rmtree(example.source)
            laptop.wipe_hosts()
            for host in laptop.hosts:
                outside.give_authority(host)
            laptop.install("--restore")
        eventually(lambda: outside.ask(DOMAIN, "GET", "/cgi-bin/orders")[0], 200)
        assert example.buy(3) == "2"
        example.check_purchases(1, 2, 3)
        assert classic.run(checksum) == expected

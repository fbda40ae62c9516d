"""The smallest installation that can freeze: one host with systemd, whose volumes are on this machine's disk."""

import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.installation.test_rebuild import SETTINGS
from tests.e2e.laptop import Laptop, laptop
from tests.engines import restic
from tests.engines.host import HostEngine

REPOSITORY = "backups"
"""The name on its server of the repository that skep knows as `offsite`."""


@contextmanager
def backed_up_host(
    engine: HostEngine, files: Mapping[str, str], images: Sequence[str] = ()
) -> Iterator[tuple[Laptop, restic.RestServer]]:
    """Install a folder with these files, by path. The host can pull the engine's `images`."""
    with (
        tempfile.TemporaryDirectory() as folder,
        laptop(engine, disk_size="") as computer,
        restic.rest_server(engine, Path(folder), port=8017) as storage,
    ):
        computer.boot(1)
        for image in (restic.build_restic(engine, HELPER_IMAGE), *images):
            computer.network.hub.publish(image)
        computer.init()
        computer.skep("secret", "set", "password", text=restic.PASSWORD)
        computer.write("skep.toml", SETTINGS.format(f"{storage.url}/{REPOSITORY}"))
        for path, text in files.items():
            computer.write(path, text)
        with computer.explaining_failures():
            computer.install()
        yield computer, storage

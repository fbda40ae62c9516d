"""Fills, damages and reads the data of one copy of the album, directly in its containers."""

import shlex
from dataclasses import dataclass

from tests.e2e.laptop import Laptop

from bench.album.visitors import VARIABLE, Version
from bench.lab import MeasurementError

ROWS, PHOTOS, PHOTO_BYTES = 500_000, 2_000, 100_000

_CREATE = """
CREATE TABLE IF NOT EXISTS comments (id int PRIMARY KEY, photo int, written timestamp, body text);
CREATE INDEX IF NOT EXISTS comments_photo ON comments (photo);
"""
_WRITE_ROWS = """
INSERT INTO comments SELECT n, n / {rows_per_photo}, now(), md5(n::text) || md5((-n)::text)
FROM generate_series({first}, {last}) n
"""
_WRITE_PHOTOS = """
import os, pathlib
for number in range({first}, {end}):
    pathlib.Path("media/archive", str(number)).write_bytes(os.urandom({size_bytes}))
"""


@dataclass
class Data:
    """A stack's rows and files. The table `comments` and the folder `archive` hold the bulk, which no visitor changes.

    size: the bulk, as a multiple of ROWS and PHOTOS.
    """

    laptop: Laptop
    stack: str
    size: int = 0

    def grow_to(self, size: int) -> None:
        self._sql(_CREATE)
        for part in range(self.size, size):
            self._sql(_WRITE_ROWS.format(rows_per_photo=ROWS // PHOTOS, first=part * ROWS + 1, last=(part + 1) * ROWS))
            program = _WRITE_PHOTOS.format(first=part * PHOTOS, end=(part + 1) * PHOTOS, size_bytes=PHOTO_BYTES)
            self._run_in("web", f"mkdir -p media/archive; python3 -c {shlex.quote(program)}")
        self._sql("VACUUM (ANALYZE, PARALLEL 0)")  # workers would need more than the container's shared memory
        self.size = size

    def damage(self) -> None:
        """Delete a tenth of the rows and of the photos."""
        self._sql(f"DELETE FROM comments WHERE id <= {self.size * ROWS // 10}")
        self._run_in("web", f"cd media/archive; ls | head -n {self.size * PHOTOS // 10} | xargs rm")

    def checksums(self) -> tuple[str, str]:
        """The checksums of the bulk's rows and photos. Raises MeasurementError if any are missing."""
        row_count, row_sum = self._sql("SELECT count(*), sum(hashtext(comments::text)) FROM comments").split("|")
        photo_sums = self._run_in("web", "md5sum media/archive/*")
        if (counts := (int(row_count), len(photo_sums.splitlines()))) != (self.size * ROWS, self.size * PHOTOS):
            raise MeasurementError(f"{self.stack} has {counts[0]} rows and {counts[1]} photos")
        return row_sum, photo_sums

    def worker_version(self) -> Version:
        return Version.parse(self._run_in("worker", f"echo $(cat album/release) ${VARIABLE}"))

    def _sql(self, statement: str) -> str:
        return self._run_in("db", f"psql -U album -tAc {shlex.quote(statement)}")

    def _run_in(self, service: str, script: str) -> str:
        label = f"com.docker.swarm.service.name={self.stack}_{service}"
        for host in self.laptop.hosts:
            if containers := host.docker("ps", "--quiet", f"--filter=label={label}").split():
                return host.docker("exec", containers[0], "sh", "-ec", script)
        raise MeasurementError(f"{self.stack}_{service} does not run")

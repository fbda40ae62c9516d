"""Fills, damages and reads the data of one copy of the album, directly in its containers."""

import shlex
from dataclasses import dataclass

from tests.e2e.laptop import Laptop

from bench.lab import MeasurementError

ROWS, PHOTOS, PHOTO_BYTES = 500_000, 2_000, 100_000

_FILL = f"""
CREATE TABLE comments (id int PRIMARY KEY, photo int, written timestamp, body text);
INSERT INTO comments SELECT n, n % {PHOTOS}, now(), md5(n::text) || md5((-n)::text) FROM generate_series(1, {ROWS}) n;
CREATE INDEX ON comments (photo);
"""
_WRITE_PHOTOS = f"""
import os, pathlib
for number in range({PHOTOS}):
    pathlib.Path("media/archive", str(number)).write_bytes(os.urandom({PHOTO_BYTES}))
"""


@dataclass(frozen=True)
class Data:
    """A stack's rows and files. The table `comments` and the folder `archive` hold the bulk, which stays the same."""

    laptop: Laptop
    stack: str

    def fill(self) -> None:
        self._sql(_FILL)
        self._run_in("web", f"mkdir -p media/archive; python3 -c {shlex.quote(_WRITE_PHOTOS)}")
        self._sql("VACUUM ANALYZE")

    def damage(self) -> None:
        """Delete a tenth of the rows and of the photos."""
        self._sql(f"DELETE FROM comments WHERE id <= {ROWS // 10}")
        self._run_in("web", f"cd media/archive; ls | head -n {PHOTOS // 10} | xargs rm")

    def checksums(self) -> tuple[str, str]:
        """The checksums of the bulk's rows and photos. Raises MeasurementError if any are missing."""
        row_count, row_sum = self._sql("SELECT count(*), sum(hashtext(comments::text)) FROM comments").split("|")
        photo_sums = self._run_in("web", "md5sum media/archive/*")
        if (counts := (int(row_count), len(photo_sums.splitlines()))) != (ROWS, PHOTOS):
            raise MeasurementError(f"{self.stack} has {counts[0]} rows and {counts[1]} photos")
        return row_sum, photo_sums

    def worker_release(self) -> int:
        return int(self._run_in("worker", "cat album/release"))

    def _sql(self, statement: str) -> str:
        return self._run_in("db", f"psql -U album -tAc {shlex.quote(statement)}")

    def _run_in(self, service: str, script: str) -> str:
        label = f"com.docker.swarm.service.name={self.stack}_{service}"
        for host in self.laptop.hosts:
            if containers := host.docker("ps", "--quiet", f"--filter=label={label}").split():
                return host.docker("exec", containers[0], "sh", "-ec", script)
        raise MeasurementError(f"{self.stack}_{service} does not run")

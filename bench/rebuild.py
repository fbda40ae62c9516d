"""`skep install --restore` on three wiped hosts, against a plain install followed by the same restore and load by hand.

Run with `.venv/bin/python -m bench.rebuild [ROUNDS] [--megabytes N]`. Half of the random data is rows of 1 kB in
PostgreSQL, and half is files of 1 MB on another host. Both sides start on empty hosts that have Docker, and read the
same backup from S3. By hand, the stack starts empty, and a script then restores both halves at once. Each result is
compared with the original, outside the timing.

The memory is the highest peak of any server's resident set: after a backup and a drill with 2 MB, after the same with
all data, and after each rebuild. Exits 1 when a limit is missed.
"""

import json
import statistics
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from ruamel.yaml import YAML
from tests.e2e.laptop import Laptop
from tests.e2e.site.internet import S3_KEY, S3_URL, S3_USER, internet
from tests.engines.restic import PASSWORD
from tests.engines.ssh_hosts import SshHost

from bench import site
from bench.install import HOSTS, memory_mb
from bench.lab import timed
from bench.table import Row
from skep.model.restic.restic import HELPER_IMAGE

ROUNDS, LITTLE_MB, DATA_MB = 3, 2, 1000
RATIO_MAX, GROWTH_MAX = 1.25, 1.10

STACK, STACK_FILE = Path(__file__).with_suffix(".yaml").read_text(), "stacks/shop/compose.yaml"
REPOSITORY = f"s3:{S3_URL}/backups"
SETTINGS = f"""
[repositories.offsite]
url = "{REPOSITORY}"
env = {{AWS_ACCESS_KEY_ID = "{S3_USER}"}}
secrets = {{RESTIC_PASSWORD_FILE = "password", AWS_SECRET_ACCESS_KEY = "s3"}}
"""
IN_DB = "docker exec -i $(docker ps -qf name=shop_db)"
UPLOADS = "/var/lib/docker/volumes/shop_uploads/_data"


def on_data_hosts(computer: Laptop, for_db: str, for_uploads: str) -> list[str]:
    """Run both scripts at once, and return their outputs."""
    with ThreadPoolExecutor(2) as threads:
        return list(threads.map(SshHost.run, computer.hosts[1:], (for_db, for_uploads)))


def checksums(computer: Laptop) -> list[str]:
    """Of the rows, and of the files."""
    query = "SELECT count(*), sum(hashtext(note)) FROM orders"
    return on_data_hosts(computer, f"{IN_DB} psql -tAc '{query}'", f"cd {UPLOADS}; cksum * | cksum")


def peak_mb(computer: Laptop) -> float:
    """The highest resident set that any server has had since its start."""
    return max(memory_mb(host, "VmHWM") for host in computer.hosts)


def set_up(computer: Laptop) -> None:
    """Install the stack on new hosts."""
    computer.boot(HOSTS)
    computer.init()
    computer.write("skep.toml", SETTINGS, append=True)
    computer.write(STACK_FILE, STACK)
    computer.skep("secret", "set", "password", text=PASSWORD)
    computer.skep("secret", "set", "s3", text=S3_KEY)
    computer.install()


def grow_and_back_up(computer: Laptop, megabytes: int) -> float:
    """Add data, back it up, and drill. Returns the peak of memory."""
    half = megabytes * 500_000
    table = "CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, note text)"
    rows = f"head -c {half * 3 // 4} /dev/urandom | base64 -w 1000"
    on_data_hosts(
        computer,
        f"{rows} | {IN_DB} psql -c '{table}' -c 'COPY orders (note) FROM STDIN'",
        f"head -c {half} /dev/urandom | split -b 1000000 - {UPLOADS}/{megabytes}-",
    )
    for verb in ("backup", "drill"):
        computer.skep("stack", verb, "shop", "--wait")
    return peak_mb(computer)


def with_skep(computer: Laptop) -> None:
    """The one command."""
    computer.write(STACK_FILE, STACK)
    computer.install("--restore")


def by_hand(computer: Laptop) -> None:
    """With its backups turned off, the stack starts empty and does not wait for a restore."""
    stack = YAML(typ="safe").load(STACK)
    stack["x-skep"] = {"backup": False}
    del stack["services"]["db"]["x-skep"]
    computer.write(STACK_FILE, json.dumps(stack))
    computer.install("--new-swarm")
    load = (
        f"{IN_DB} pg_restore -d postgres --clean --if-exists --exit-on-error </var/lib/docker/volumes/dump/_data/dump"
    )
    on_data_hosts(
        computer, f"{restore('/dumps/shop_data', 'dump')}; {load}", restore("/volumes/shop_uploads", "shop_uploads")
    )


def restore(path: str, volume: str) -> str:
    """The command that fills a volume from the last snapshot of a path."""
    keys = f"-e RESTIC_PASSWORD={PASSWORD} -e AWS_ACCESS_KEY_ID={S3_USER} -e AWS_SECRET_ACCESS_KEY={S3_KEY}"
    restic = f"docker run --rm {keys} -v {volume}:/target {HELPER_IMAGE} --repo {REPOSITORY}"
    return f"{restic} restore latest:{path} --path {path} --no-lock --target /target"


def compare(computer: Laptop, rounds: int, megabytes: int) -> list[Row]:
    """The two sides take turns."""
    set_up(computer)
    little_mb, much_mb = (grow_and_back_up(computer, size) for size in (LITTLE_MB, megabytes - LITTLE_MB))
    original, rebuilt_mb = checksums(computer), 0.0
    times_s = {side: list[float]() for side in (with_skep, by_hand)}
    for side in [*times_s] * rounds:
        computer.wipe_hosts()
        times_s[side].append(timed(partial(side, computer)))
        print(f"{side.__name__}: {times_s[side][-1]:.1f} s", flush=True)
        if side is with_skep:
            rebuilt_mb = max(rebuilt_mb, peak_mb(computer))
        if checksums(computer) != original:
            sys.exit(f"{side.__name__} has not brought the data back")
    skep_s, hand_s = map(statistics.median, times_s.values())
    return [
        Row(f"rebuild with {megabytes} MB, against by hand", "s", skep_s, hand_s, RATIO_MAX),
        Row(f"peak in backup and drill, against {LITTLE_MB} MB", "MB", much_mb, little_mb, GROWTH_MAX),
        Row("peak in the rebuild, against the same", "MB", rebuilt_mb, little_mb, GROWTH_MAX),
    ]


def measure(computer: Laptop, rounds: int, megabytes: int) -> list[Row]:
    """Compare both sides while S3 runs."""
    with internet(computer.network):
        return compare(computer, rounds, megabytes)


if __name__ == "__main__":
    sys.exit(site.main(__doc__, measure, ROUNDS, megabytes=DATA_MB))

"""Tells how to open the saved old copy of a volume beside the live one: in a new volume, with a stack of its own."""

import json
from collections.abc import Iterator

from skep.cli.responses import CopyReader, Transfer
from skep.cli.views.volume_tables import removal_command, short_id
from skep.model import suggest


def opening_lines(ended: Transfer, cluster: str) -> Iterator[str]:
    """The advice after the backup of an old copy. `cluster` is the user's option, and may be empty."""
    volume = ended["volume"]
    node = ended["source"]
    reader = ended["reader"]
    assert reader is not None  # the backup of an old copy always has one
    snapshot = short_id(ended["snapshot"])
    name = f"copy-{snapshot}"
    option = f" --cluster {cluster}" if cluster else ""
    restore = suggest.restore_volume(
        volume, as_name=name, repository=ended["repository"], at=snapshot, node=node, cluster=cluster, wait=True
    )
    removal = suggest.chain(f"skep stack rm {name} --wait", f"skep volume rm {name}{option} --yes")
    yield f"To open it beside the live volume, write this into {name}.yaml:"
    yield from (f"  {line}" for line in _stack_lines(reader, name))
    if database := reader["database"]:
        yield f"If {database} needs options or variables to start, add them, but none of its volumes or networks."
    place = "beside the database" if database else f"with the files in {reader['target']}"
    yield f"To fill its volume, run: {restore}"
    yield f"To start it, run: skep stack deploy -c {name}.yaml {name} --resolve-image never{option} --wait"
    yield f"For a shell {place}, run: skep exec {name} reader -- sh"
    yield f"To remove it afterwards, run: {removal}"
    yield f"The snapshot stays. To delete the old copy, run: {removal_command(volume, node, cluster)}"


def _stack_lines(reader: CopyReader, volume: str) -> Iterator[str]:
    """The stack's file. Its network is internal, so that a database's own jobs and replication reach nothing live."""
    subpath = f", volume: {{subpath: {_literal(reader['subpath'])}}}" if reader["subpath"] else ""
    yield "services:"
    yield "  reader:"
    yield f"    image: {_literal(reader['image'])}"
    yield f"    volumes: [{{type: volume, source: {volume}, target: {_literal(reader['target'])}{subpath}}}]"
    yield "    deploy: {endpoint_mode: dnsrr}"
    if reader["user"]:
        yield f"    user: {_literal(reader['user'])}"
    if reader["pgdata"]:
        yield f"    environment: {{PGDATA: {_literal(reader['pgdata'])}}}"
    if not reader["database"]:
        yield "    entrypoint: [sleep, 365d]"
        yield "    init: true"
    yield f"volumes: {{{volume}: {{external: true}}}}"
    yield "networks: {default: {internal: true}}"


def _literal(text: str) -> str:
    """Quote a text for a stack's file."""
    return json.dumps(text.replace("$", "$$"))

"""Chooses the host name of a RabbitMQ broker whose stack file gives it no lasting one, and guards that name.

RabbitMQ names its data after its host, and Swarm gives each container a new name: the start of its ID. So each new
container would start empty, beside the old queues.
"""

import posixpath
from collections.abc import Iterator, Sequence

from skep.model.databases.databases import is_within
from skep.model.docker.engine import Service, Task
from skep.model.json import JsonObject, value_at
from skep.model.spec import WorkloadSpec
from skep.model.stacks.risks import Risk, RiskKind

NEW_HOSTNAME = "skep-broker"
"""The name of a new broker. It is the same in every stack, so that a backup fits any. Never change it."""

UNNAMED_BROKER = "UnnamedBroker"

_DATA_FOLDER = "/var/lib/rabbitmq/mnesia"
_NODE_NAME = "RABBITMQ_NODENAME"
_ID_LENGTH = 12


def needs_hostname(spec: WorkloadSpec) -> bool:
    """Whether the service is a single broker that keeps its data, and leaves its name to the container."""
    return is_broker(spec) and not (spec.hostname or "@" in dict(spec.env).get(_NODE_NAME, ""))


def is_broker(spec: WorkloadSpec) -> bool:
    """Whether the service is a single RabbitMQ that keeps its data."""
    if spec.mode == "replicated" and spec.count > 1:
        return False
    variables = dict(spec.env)
    folder = variables.get("RABBITMQ_MNESIA_BASE") or _DATA_FOLDER
    targets = (posixpath.normpath(mount.target) for mount in spec.mounts if mount.source and not mount.read_only)
    is_named = "rabbitmq" in spec.image or "RABBITMQ_MNESIA_BASE" in variables
    return any(is_within(folder, target) and (is_named or "rabbitmq" in target) for target in targets)


def hostname_of_data(live: Service, tasks: Sequence[Task]) -> str:
    """The host name under which the broker has last written, or "" if no container shows that."""
    if hostname := _hostname(live.spec):
        return hostname
    started = [task for task in tasks if task.container_id]
    newest = max(started, key=lambda task: (task.runs, task.created_s), default=None)
    return newest.container_id[:_ID_LENGTH] if newest else ""


def unnamed_notice(spec: WorkloadSpec, live: Service, tasks: Sequence[Task]) -> tuple[str, str] | None:
    """The reason and message for a broker whose data has a name that its stack file must state."""
    hostname = hostname_of_data(live, tasks) if needs_hostname(spec) else ""
    if hostname in ("", NEW_HOSTNAME):
        return None
    event = "a rebuild" if _hostname(live.spec) else "a reboot"
    advice = f'Add `hostname: "{hostname}"` to the service, and deploy'
    return (
        UNNAMED_BROKER,
        f"RabbitMQ would start empty after {event}, because it names its data after its host. {advice}",
    )


def rename_risks(old: WorkloadSpec, new: WorkloadSpec, hostname: str) -> Iterator[Risk]:
    """The risk that a broker gets another name than its data. `hostname` is that of the data, or "" if unknown."""
    before = _node_name(old, hostname)
    after = _node_name(new, new.hostname or hostname)
    if before == after or before.endswith("@") or not (is_broker(old) and is_broker(new)):
        return
    text = f"{new.name} would start empty, because RabbitMQ has named its data {before}, and would look for {after}"
    is_variable = dict(old.env).get(_NODE_NAME) != dict(new.env).get(_NODE_NAME)
    key = "hostname" if new.stack else "Hostname"
    remedy = f"Keep {_NODE_NAME} as it was" if is_variable else f'Write `{key}: "{hostname}"`'
    yield Risk(RiskKind.BROKER_RENAMED, text, names=(new.name,), remedy=remedy)


def _node_name(spec: WorkloadSpec, hostname: str) -> str:
    name = dict(spec.env).get(_NODE_NAME) or "rabbit"
    return name if "@" in name else f"{name}@{hostname}"


def _hostname(spec: JsonObject) -> str:
    return str(value_at(spec, "TaskTemplate", "ContainerSpec", "Hostname") or "")

"""Every key of a stack file: Docker's schema 3.13 and the additions of the Compose Specification."""

from skep.specs.compose import extension, scalars, short_syntax
from skep.specs.compose.builds import build_key
from skep.specs.compose.mounts import read_mount
from skep.specs.compose.ports import read_ports
from skep.specs.compose.report import Place
from skep.specs.compose.shapes import (
    Context,
    Section,
    Shape,
    choice,
    either,
    ignored,
    list_of,
    literal_text,
    named,
    needless,
    pairs,
    path,
    record,
    refused,
    scalar,
    shorthand,
    text,
)
from skep.specs.compose.yaml_tree import Node

_BOOLEAN = scalar(scalars.boolean)
_INTEGER = scalar(scalars.integer)
_COUNT = scalar(scalars.count)
_CPUS = scalar(scalars.nano_cpus)
_SIZE = scalar(scalars.size)
_DURATION = scalar(scalars.duration)
_STRINGS = list_of(text)
_STRING_OR_LIST = list_of(text, or_single=True)
_PATHS = list_of(shorthand("path", path), or_single=True)
_COMMAND = either(short_syntax.command, _STRINGS)
_LABELS = pairs(literal_text)
_OPTIONS = pairs(scalar(str))


def _all_ignored(reasons: dict[str, str]) -> dict[str, Shape]:
    """Shapes for keys without effect, given as space-separated keys for each reason."""
    return {key: ignored(reason) for keys, reason in reasons.items() for key in keys.split()}


# --- deploy

_UPDATE = record(
    {
        "parallelism": _COUNT,
        "delay": _DURATION,
        "failure_action": choice("pause", "continue", "rollback", checked_by_engine=True),
        "monitor": _DURATION,
        "max_failure_ratio": scalar(scalars.ratio),
        "order": choice("stop-first", "start-first"),
    }
)
_DEVICE_COUNT = scalar(lambda written: "all" if written in ("all", "-1") else scalars.count(written))
_DEVICE_REQUEST = record(
    {
        "capabilities": _STRINGS,
        "count": _DEVICE_COUNT,
        "device_ids": _STRINGS,
        "driver": text,
        "options": ignored("options of device drivers are not supported"),
    }
)
_RESERVATIONS = record(
    {
        "cpus": _CPUS,
        "memory": _SIZE,
        "generic_resources": list_of(record({"discrete_resource_spec": record({"kind": text, "value": _INTEGER})})),
        "devices": list_of(_DEVICE_REQUEST),
    }
)
_CONDITION = choice("none", "on-failure", "any", checked_by_engine=True)
_COMPOSE_CONDITIONS = {"no": "none", "always": "any", "unless-stopped": "any"}


def _restart_condition(node: Node, place: Place, context: Context) -> object:
    """The condition of a restart policy. Compose also takes the words of `restart`."""
    if context.report.has_compose_key and (condition := _COMPOSE_CONDITIONS.get(text(node, place, context))):
        return condition
    return _CONDITION(node, place, context)


_DEPLOY = record(
    {
        "mode": choice("replicated", "global", "replicated-job", "global-job"),
        "replicas": _COUNT,
        "endpoint_mode": choice("vip", "dnsrr", checked_by_engine=True),
        "labels": _LABELS,
        "update_config": _UPDATE,
        "rollback_config": _UPDATE,
        "resources": record(
            {"limits": record({"cpus": _CPUS, "memory": _SIZE, "pids": _INTEGER}), "reservations": _RESERVATIONS}
        ),
        "restart_policy": record(
            {
                "condition": _restart_condition,
                "delay": _DURATION,
                "max_attempts": _COUNT,
                "window": _DURATION,
            }
        ),
        "placement": record(
            {"constraints": _STRINGS, "preferences": list_of(record({"spread": text})), "max_replicas_per_node": _COUNT}
        ),
    }
)

# --- services

_HEALTHCHECK = record(
    {
        "test": either(short_syntax.shell_test, _STRINGS),
        "disable": _BOOLEAN,
        "retries": _COUNT,
        **dict.fromkeys(("interval", "timeout", "start_period", "start_interval"), _DURATION),
    }
)
_FILE_REFERENCE = record(
    {"source": text, "target": text, "uid": text, "gid": text, "mode": short_syntax.file_mode},
    required=("source",),
    lenient=True,
)
_ATTACHMENT_FIELDS = record(
    {"aliases": _STRINGS, "driver_opts": _OPTIONS}
    | _all_ignored(
        {
            "ipv4_address ipv6_address link_local_ips mac_address": "addresses are assigned; use the service's name",
            "priority gw_priority interface_name": "the engine orders and names the interfaces",
        }
    )
)
_DEPENDENCY = record(
    {
        "condition": choice("service_started", "service_healthy", "service_completed_successfully"),
        "required": _BOOLEAN,
        "restart": needless("a service is not restarted when its dependency changes"),
    }
)


def _format(node: Node, place: Place, context: Context) -> str:
    if (name := text(node, place, context)) != "raw":
        context.report.warn(place, "ignored: the only format is raw")
    return name


_ENV_FILE = record({"path": path, "required": _BOOLEAN, "format": _format}, required=("path",))
_DEVICE = record({"source": text, "target": text, "permissions": text}, required=("source",))
_ULIMIT = record({"soft": _INTEGER, "hard": _INTEGER}, required=("soft", "hard"))


def _attachment(node: Node, place: Place, context: Context) -> Section:
    """A service's network. When Docker merges files, `{}` clears the aliases but null keeps them."""
    attachment: Section = _ATTACHMENT_FIELDS(node, place, context)
    if node.value is not None:
        attachment.setdefault("aliases", [])
    return attachment


_STACK_KEYS: dict[str, Shape] = {
    **dict.fromkeys(("image", "hostname", "isolation", "stop_signal", "user", "working_dir"), text),
    **dict.fromkeys(("init", "read_only", "stdin_open", "tty"), _BOOLEAN),
    **dict.fromkeys(("cap_add", "cap_drop"), _STRINGS),
    **dict.fromkeys(("command", "entrypoint"), _COMMAND),
    **dict.fromkeys(("configs", "secrets"), list_of(either(shorthand("source"), _FILE_REFERENCE))),
    **dict.fromkeys(("dns", "dns_search"), _STRING_OR_LIST),
    "credential_spec": record({"config": text, "file": text, "registry": text}),
    "deploy": _DEPLOY,
    "env_file": list_of(either(shorthand("path", path), _ENV_FILE), or_single=True),
    "environment": pairs(literal_text, missing=None),
    "extra_hosts": short_syntax.extra_hosts,
    "healthcheck": _HEALTHCHECK,
    "labels": _LABELS,
    "logging": record({"driver": text, "options": _OPTIONS}),
    "networks": named(_attachment, or_list=True),
    "ports": read_ports,
    "restart": text,
    "stop_grace_period": _DURATION,
    "sysctls": _OPTIONS,
    "ulimits": named(either(short_syntax.ulimit, _ULIMIT)),
    "volumes": list_of(read_mount),
}
_COMPOSE_KEYS: dict[str, Shape] = {
    **dict.fromkeys(("dns_opt", "group_add", "profiles"), _STRINGS),
    **dict.fromkeys(("mem_limit", "mem_reservation"), _SIZE),
    **dict.fromkeys(("cpu_quota", "cpu_period", "pids_limit"), _INTEGER),
    "build": build_key,
    "cpus": _CPUS,
    "depends_on": named(_DEPENDENCY, or_list=True),
    "extends": either(shorthand("service"), record({"service": text, "file": path}, required=("service",))),
    "gpus": list_of(either(shorthand("count", _DEVICE_COUNT), _DEVICE_REQUEST), or_single=True),
    "label_file": _PATHS,
    "container_name": text,
    "links": list_of(shorthand("link")),
    "scale": _COUNT,
}
_ENGINE_KEYS: dict[str, Shape] = {
    **dict.fromkeys(("ipc", "network_mode", "pid", "shm_size"), text),
    "devices": list_of(either(short_syntax.device, _DEVICE)),
    "privileged": _BOOLEAN,
    "security_opt": _STRINGS,
    "tmpfs": _STRING_OR_LIST,
}
_IGNORED_KEYS = _all_ignored(
    {
        "external_links": "services on the same network reach each other by name or by network alias",
        "oom_score_adj": "docker stack deploy does not send it either",
        "platform": "each node pulls the image for its own platform",
        "attach develop models provider post_start pre_stop use_api_socket": "only Docker Compose supports it",
        "blkio_config cpu_count cpu_percent cpu_rt_period cpu_rt_runtime cpu_shares cpuset "
        "mem_swappiness memswap_limit oom_kill_disable": "only the limits of deploy.resources are supported",
        "annotations cgroup cgroup_parent cgroupns_mode device_cgroup_rules domainname mac_address "
        "runtime storage_opt userns_mode uts": "services have no such setting",
    }
)


def _pull_policy(node: Node, place: Place, context: Context) -> None:
    flag = "`skep install --pull`" if context.report.is_folder else "--resolve-image"
    context.report.warn(place, f"ignored: use {flag} to control when a tag is looked up")


def _build_policy(node: Node, place: Place, context: Context) -> str | None:
    """The `pull_policy`, if it decides whether a service with an image is built."""
    decides = context.report.compose_defaults.builds_named_images
    if not (decides and node.value == "build"):
        _pull_policy(node, place, context)
    return node.value if decides and isinstance(node.value, str) else None


_IGNORED_KEYS |= {
    "expose": needless("services on the same network can reach all of each other's ports"),
    "pull_policy": _build_policy,
    "pull_refresh_after": _pull_policy,
}
_REFUSED_KEYS = {  # Ignoring these would put data in the wrong place.
    "volume_driver": refused("set driver on a volume in the top-level volumes"),
    "volumes_from": refused("define a volume in the top-level volumes and mount it in both services"),
}
SERVICE_KEYS = _STACK_KEYS | _COMPOSE_KEYS | _ENGINE_KEYS | _IGNORED_KEYS | _REFUSED_KEYS
SERVICE = record(SERVICE_KEYS | extension.ON_SERVICE)

# --- The top level

_OBJECT: dict[str, Shape] = {
    "name": text,
    "external": either(_BOOLEAN, record({"name": text}, lenient=True)),
    "labels": _LABELS,
}
_DRIVER: dict[str, Shape] = {"driver": text, "driver_opts": _OPTIONS}
_DATA: dict[str, Shape] = {"file": path, "environment": text, "template_driver": text}
_SUBNET = record({"subnet": text, "ip_range": text, "gateway": text, "aux_addresses": _OPTIONS})
_NETWORK = {
    **dict.fromkeys(("attachable", "internal", "enable_ipv4", "enable_ipv6"), _BOOLEAN),
    "ipam": record({"driver": text, "config": list_of(_SUBNET), "options": _OPTIONS}),
}
_INCLUDE = record({"path": _PATHS, "env_file": _PATHS, "project_directory": path}, required=("path",))

STACK_FILE = record(
    {
        "version": text,
        "name": text,
        "include": list_of(either(shorthand("path", _PATHS), _INCLUDE)),
        "services": named(SERVICE),
        "networks": named(record(_OBJECT | _DRIVER | _NETWORK), any_name=True),
        "volumes": named(record(_OBJECT | _DRIVER | extension.ON_VOLUME)),
        "configs": named(record(_OBJECT | _DATA | extension.ON_DATA | {"content": text})),
        "secrets": named(record(_OBJECT | _DATA | _DRIVER | extension.ON_DATA)),
        "models": ignored("only Docker Compose supports it"),
        **extension.ON_FILE,
    }
)

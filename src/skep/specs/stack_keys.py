"""Translates the field names in a service's plan into the keys of a stack file.

A plan has the Engine API's names on a Swarm, and the workload's names elsewhere.
"""

import re

_FIELDS = {
    "cap_add": ("CapabilityAdd", "Capabilities.Add"),
    "cap_drop": ("CapabilityDrop", "Capabilities.Drop"),
    "command": ("Args",),
    "configs": ("Configs",),
    "credential_spec": ("Privileges.CredentialSpec", "CredentialSpec"),
    "deploy.endpoint_mode": ("EndpointSpec.Mode", "EndpointMode"),
    "deploy.labels": ("Labels", "ServiceLabels"),
    "deploy.mode": ("Mode",),
    "deploy.placement.constraints": ("Placement.Constraints", "Constraints"),
    "deploy.placement.max_replicas_per_node": ("Placement.MaxReplicas", "MaxPerNode"),
    "deploy.placement.preferences": ("Placement.Preferences", "Spread"),
    "deploy.replicas": ("Replicas", "Count"),
    "deploy.resources": ("Resources",),
    "deploy.resources.limits.cpus": ("Resources.Limits.NanoCPUs",),
    "deploy.resources.limits.memory": ("Resources.Limits.MemoryBytes",),
    "deploy.resources.reservations.cpus": ("Resources.Reservations.NanoCPUs",),
    "deploy.resources.reservations.generic_resources": ("Resources.Reservations.Generic",),
    "deploy.resources.reservations.memory": ("Resources.Reservations.MemoryBytes",),
    "deploy.restart_policy": ("RestartPolicy", "Restart"),
    "deploy.restart_policy.condition": ("Restart.Policy",),
    "deploy.rollback_config": ("RollbackConfig", "Rollback"),
    "deploy.update_config": ("UpdateConfig", "Updating"),
    "devices": ("Devices",),
    "dns": ("DNSConfig.Nameservers", "DNS.Servers"),
    "dns_opt": ("DNSConfig.Options", "DNS.Options"),
    "dns_search": ("DNSConfig.Search", "DNS.Search"),
    "entrypoint": ("Command",),
    "environment": ("Env",),
    "extra_hosts": ("Hosts", "ExtraHosts"),
    "gpus": ("GPUs",),
    "group_add": ("Groups",),
    "healthcheck": ("Healthcheck", "HealthCheck"),
    "hostname": ("Hostname",),
    "image": ("Image",),
    "init": ("Init",),
    "ipc": ("IpcMode",),
    "isolation": ("Isolation",),
    "labels": ("ContainerLabels",),
    "logging.driver": ("LogDriver.Name", "Logging.Driver"),
    "logging.options": ("LogDriver.Options", "Logging.Options"),
    "networks": ("Networks",),
    "pid": ("PidMode",),
    "ports": ("Ports",),
    "ports.mode": ("PublicPorts",),
    "privileged": ("Privileged",),
    "read_only": ("ReadOnly",),
    "secrets": ("Secrets",),
    "security_opt": (
        "SecurityOptions",
        "Privileges.NoNewPrivileges",
        "Privileges.Seccomp",
        "Privileges.AppArmor",
        "Privileges.SELinuxContext",
    ),
    "shm_size": ("ShmSize",),
    "stdin_open": ("OpenStdin", "Stdin"),
    "stop_grace_period": ("StopGracePeriod", "StopGrace"),
    "stop_signal": ("StopSignal",),
    "sysctls": ("Sysctls",),
    "tty": ("TTY",),
    "ulimits": ("Ulimits",),
    "user": ("User",),
    "volumes": ("Mounts",),
    "working_dir": ("Dir", "WorkingDir"),
    "x-skep.backup.while": ("While",),
    "x-skep.ca_file": ("Ca",),
    "x-skep.connect_to": ("ConnectTo",),
    "x-skep.database": ("Database",),
    "x-skep.domain": ("Domain", "Callers"),
    "x-skep.dump": ("Dump",),
    "x-skep.dump_of": ("DumpOf",),
    "x-skep.expect_status": ("ExpectStatus",),
    "x-skep.hold": ("Hold",),
    "x-skep.load": ("Load",),
    "x-skep.middlewares": ("Middlewares",),
    "x-skep.overlap": ("Overlap",),
    "x-skep.password": ("Password",),
    "x-skep.port": ("DomainPort",),
    "x-skep.redirect": ("Redirect",),
    "x-skep.replicas_per_run": ("ReplicasPerRun",),
    "x-skep.request_alerts": ("RequestAlerts",),
    "x-skep.schedule": ("Schedule",),
    "x-skep.scheme": ("Scheme",),
    "x-skep.open_path": ("OpenPath",),
    "x-skep.sticky": ("Sticky",),
    "x-skep.timeout": ("Timeout",),
    "x-skep.timezone": ("Timezone",),
    "x-skep.unsaved": ("Unsaved", "UnsavedPaths"),
    "x-skep.url": ("URL",),
    "x-skep.verify": ("Verify",),
}
_KEYS = {field: key for key, fields in _FIELDS.items() for field in fields} | {"Updating.ProgressDeadline": ""}

_USER_MAPS = ("environment", "labels", "options", "sysctls", "generic_resources", "while")
"""The user chooses the names below these keys, so they keep their spelling."""

_WORD_BOUNDARY = re.compile(r"(?<=[a-z])(?=[A-Z])")


def file_key(field: str) -> str:
    """The key for a field, such as `healthcheck.start_period`. Empty if stack files have none."""
    known = max((prefix for prefix in _KEYS if f"{field}.".startswith(f"{prefix}.")), key=len, default="")
    if not (key := _KEYS.get(known)):
        return ""
    rest = field.removeprefix(known)
    return key + (rest if key.endswith(_USER_MAPS) else _WORD_BOUNDARY.sub("_", rest).lower())

"""Builds the service spec that Docker 28 sends. Empty parts matter: Swarm restarts tasks if even those differ."""

import re

from skep.model.docker.images import normal
from skep.model.json import Json, JsonObject, value_at
from skep.model.stack import IMAGE_LABEL, Dependency, StackService
from skep.specs.compose import deploy, domains, schedules, security_options
from skep.specs.compose.bodies import Namespace, has_job_mode, omit_empty, omit_none, renamed
from skep.specs.compose.compose_behaviour import HOST_NAMES
from skep.specs.compose.engine_only import engine_only
from skep.specs.compose.extension import service_options
from skep.specs.compose.host import Files
from skep.specs.compose.left_out_ports import with_public_ports
from skep.specs.compose.mounts import mount_body
from skep.specs.compose.ports import endpoint_spec
from skep.specs.compose.report import Report
from skep.specs.compose.shapes import Section
from skep.specs.compose.templates import for_swarm, values_for_swarm
from skep.specs.short_forms import NAME_MAX, image_fault

FILE_MODE = 0o444

_CONTAINER = {
    "entrypoint": "Command",
    "command": "Args",
    "hostname": "Hostname",
    "working_dir": "Dir",
    "user": "User",
    "group_add": "Groups",
    "stop_signal": "StopSignal",
    "tty": "TTY",
    "stdin_open": "OpenStdin",
    "read_only": "ReadOnly",
    "extra_hosts": "Hosts",
    "isolation": "Isolation",
    "sysctls": "Sysctls",
}
_HEALTHCHECK = {
    "test": "Test",
    "interval": "Interval",
    "timeout": "Timeout",
    "start_period": "StartPeriod",
    "start_interval": "StartInterval",
    "retries": "Retries",
}
_DNS = {"dns": "Nameservers", "dns_search": "Search", "dns_opt": "Options"}
_LOGGING = {"driver": "Name", "options": "Options"}
_BUILT_IN_NETWORK = re.compile(r"default|bridge|host|none|container:.*")


def stack_service(
    name: str, namespace: Namespace, files: Files, depends_on: tuple[Dependency, ...], *, must_complete: bool
) -> StackService:
    """Build a service of the project. With `must_complete`, another service waits for it to exit."""
    service = namespace.project.section("services", name)
    report = namespace.report
    settings = service.section("deploy")
    full_name = f"{namespace.stack}_{name}"
    if len(full_name) > NAME_MAX:
        report.error(service.place, f"the name may have at most {NAME_MAX} characters, including the stack's name")
    gpus = deploy.gpu_request(service, report)
    restart_policy = deploy.restart_policy(service, report, must_complete=must_complete)
    restarts = not has_job_mode(service) and value_at(restart_policy, "Condition") not in ("none", "on-failure")
    schedules.check_deploy(service, restarts=restarts, is_awaited=must_complete, report=report)
    body = omit_none(
        Name=full_name,
        Labels=namespace.labels(settings) | {IMAGE_LABEL: service.get("image", "")},
        TaskTemplate=omit_none(
            ContainerSpec=_container_spec(service, namespace),
            Resources=deploy.resources(service, gpus, report),
            RestartPolicy=restart_policy,
            Placement=deploy.placement(settings.section("placement")),
            Networks=_networks(name, service, namespace),
            LogDriver=renamed(service["logging"], _LOGGING) if "logging" in service else None,
            ForceUpdate=0,
        ),
        Mode=deploy.mode(service, report),
        UpdateConfig=deploy.update_config(settings.get("update_config")),
        RollbackConfig=deploy.update_config(settings.get("rollback_config")),
        EndpointSpec=endpoint_spec(service, report),
    )
    # `restart: no` becomes a field for plain Engines only if the body has no restart policy.
    unconsumed = service if restart_policy is None else service.without("restart")
    extras = engine_only(unconsumed, gpus, report)
    options = service_options(service, body, namespace, files)
    built = StackService(name, domains.with_router(body, options, namespace), depends_on, extras, options)
    return with_public_ports(built, service, namespace)


def _container_spec(service: Section, namespace: Namespace) -> JsonObject:
    credentials = _credential_spec(service.section("credential_spec"), namespace)
    configs = _references(service, "configs", "ConfigName", namespace)
    if credentials and credentials["Config"]:
        configs.append({"Runtime": {}, "ConfigName": credentials["Config"]})
    added = _capabilities(service.get("cap_add", []))
    dropped = _capabilities(service.get("cap_drop", []))
    ulimits = service.section("ulimits")
    if service.get("entrypoint") == []:
        namespace.report.warn(service.at("entrypoint"), "ignored: an empty entrypoint leaves the image's in place")
    return {
        "Image": _image(service, namespace.report),
        "Labels": namespace.labels(service),
        **renamed(service, _CONTAINER),
        **omit_empty(Hostname=for_swarm(service.get("hostname", ""), service.at("hostname"), namespace.report)),
        "Privileges": {
            "CredentialSpec": credentials,
            "SELinuxContext": None,
            "NoNewPrivileges": False,
            **security_options.privileges(service, namespace.report),
        },
        **omit_none(
            DNSConfig=renamed(service, _DNS) if service.keys() & _DNS else None,
            Init=service.get("init"),
            StopGracePeriod=service.get("stop_grace_period"),
            Healthcheck=_healthcheck(service.get("healthcheck"), namespace.report),
        ),
        **omit_empty(
            Env=_variables(service.section("environment"), namespace.report),
            Mounts=[_mount(mount, namespace) for mount in service.get("volumes", ())],
            Secrets=_sorted(_references(service, "secrets", "SecretName", namespace), "SecretName"),
            Configs=_sorted(configs, "ConfigName"),
            CapabilityAdd=sorted(added),
            CapabilityDrop=sorted(dropped - added),
            Ulimits=[{"Name": name, "Hard": one["hard"], "Soft": one["soft"]} for name, one in sorted(ulimits.items())],
        ),
    }


def _variables(environment: Section, report: Report) -> list[str]:
    return sorted(
        name if value is None else f"{name}={for_swarm(value, environment.at(name), report)}"
        for name, value in environment.items()
    )


def _mount(mount: Section, namespace: Namespace) -> Json:
    return values_for_swarm(mount_body(mount, namespace), mount.place, namespace.report)


def _sorted(bodies: list[JsonObject], field: str) -> list[JsonObject]:
    return sorted(bodies, key=lambda body: str(body[field]))


def _image(service: Section, report: Report) -> str:
    """The image with a tag, and without the default registry."""
    if "image" not in service:
        if service.places.keys().isdisjoint({"image", "extends"}):
            hint = "; only an installation builds, so build and push one first" if "build" in service.places else ""
            report.error(service.place, f"needs an image{hint}")
        return ""
    place = service.at("image")
    if message := image_fault(service["image"]):
        report.error(place, message + ("; check the variables in it" if place.template else ""))
    return normal(service["image"])


def _healthcheck(check: Section | None, report: Report) -> Json:
    if check is None:
        return None
    if not check.get("disable"):
        return renamed(check, _HEALTHCHECK)
    if check.get("test"):
        report.error(check.at("disable"), "can't be used together with test")
    for key in _HEALTHCHECK:
        if key in check:
            report.warn(check.at(key), "ignored: the health check is disabled")
    return {"Test": ["NONE"]}


def _capabilities(written: list[str]) -> set[str]:
    names = {name.strip().upper() for name in written} - {"RESET"}
    return {"ALL"} if "ALL" in names else {"CAP_" + name.removeprefix("CAP_") for name in names}


def _networks(name: str, service: Section, namespace: Namespace) -> list[JsonObject]:
    """The network attachments. On a user-defined network, the service's short name and host names are aliases."""
    attachments: list[JsonObject] = []
    host_names = [host for host in dict.fromkeys(service.get(HOST_NAMES, ())) if host != name]
    for key, entry in (service.get("networks") or {"default": Section(service.place)}).items():
        target = namespace.name(key, namespace.use("networks", key, entry.place))
        aliases = entry.get("aliases", []) + ([] if _BUILT_IN_NETWORK.fullmatch(target) else [name, *host_names])
        attachments.append({"Target": target, **omit_empty(Aliases=aliases, DriverOpts=entry.get("driver_opts"))})
    return _sorted(attachments, "Target")


def _references(service: Section, kind: str, name_field: str, namespace: Namespace) -> list[JsonObject]:
    """References to configs or secrets, without IDs."""
    by_target: dict[str, JsonObject] = {}
    for entry in service.get(kind, ()):
        key = entry["source"]
        target = entry.get("target") or entry["source"]
        if target in by_target:
            namespace.report.error(entry.place, "an earlier entry has the same target")
        owner = {"UID": entry.get("uid") or "0", "GID": entry.get("gid") or "0"}
        by_target[target] = {
            "File": {"Name": target, **owner, "Mode": entry.get("mode", FILE_MODE)},
            name_field: namespace.name(key, namespace.use(kind, key, entry.at("source"))),
        }
    return list(by_target.values())


def _credential_spec(spec: Section, namespace: Namespace) -> JsonObject | None:
    """A `CredentialSpec`. `Config` holds the name of the config until its ID is known."""
    if not any(spec.values()):
        return None
    if sum(map(bool, spec.values())) > 1:
        namespace.report.error(spec.place, "takes only one of config, file and registry")
    key = spec.get("config", "")
    config = namespace.name(key, namespace.use("configs", key, spec.at("config"))) if key else ""
    return {"Config": config, "File": spec.get("file", ""), "Registry": spec.get("registry", "")}

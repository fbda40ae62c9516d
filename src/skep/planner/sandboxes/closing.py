"""Closes a stack: it can reach nothing else, takes no traffic, and starts no work by itself."""

from collections.abc import Iterable
from dataclasses import replace

from skep.model.backup_policy import StackPolicy
from skep.model.json import Json, JsonObject, list_at, object_at, without
from skep.model.sandboxes import SANDBOX_LABEL, Sandbox
from skep.model.spec import StackSpec
from skep.model.stack import IMAGE_LABEL, NAMESPACE_LABEL, ServiceOptions, StackService
from skep.planner.render.service_spec import if_set, image_of
from skep.planner.runs.copies import inert_labels


def closed(stack: StackSpec, sandbox: Sandbox) -> StackSpec:
    """The stack as a sandbox. Of its backup policy, only the repository stays, for backups by hand."""
    policy = stack.contents.backup
    contents = replace(
        stack.contents,
        services=tuple(_closed_service(service, stack.name) for service in stack.contents.services),
        networks=(_network(stack),),
        backup=policy and StackPolicy(policy.to, while_=policy.while_, no_schedule=True, no_drill=True),
        backup_off=policy is None,
        sandbox=sandbox,
    )
    return replace(stack, contents=contents)


def _network_name(stack: str) -> str:
    """The name of a sandbox's only network. Docker cannot make an existing network, such as `default`, internal."""
    return f"{stack}_sandbox"


def _network(stack: StackSpec) -> JsonObject:
    """A network without a gateway. It keeps the options that the hosts' link may need, such as an MTU."""
    overlays = (body for body in stack.contents.networks if body.get("Driver") == "overlay")
    options = {name: value for body in overlays for name, value in object_at(body, "Options").items()}
    return {
        "Name": _network_name(stack.name),
        "Driver": "overlay",
        "Internal": True,
        "Labels": {NAMESPACE_LABEL: stack.name},
        **if_set(Options=options),
    }


def _closed_service(service: StackService, stack: str) -> StackService:
    body = service.body
    task = object_at(body, "TaskTemplate")
    container = object_at(task, "ContainerSpec")
    mounts = [_marked(object_at(mount), stack) for mount in list_at(container, "Mounts")]
    aliases = _aliases(map(object_at, list_at(task, "Networks")))
    closed_body: JsonObject = {
        **body,
        "Labels": {**_labels(body, stack), IMAGE_LABEL: image_of(body), SANDBOX_LABEL: stack},
        "Mode": {"Replicated": {"Replicas": 1}},
        "EndpointSpec": without(object_at(body, "EndpointSpec"), "Ports"),  # a published port brings a gateway
        "TaskTemplate": {
            **task,
            "ContainerSpec": {**container, "Labels": _labels(container, stack), **if_set(Mounts=mounts)},
            "Networks": [{"Target": _network_name(stack), "Aliases": sorted({service.name, *aliases})}],
            "Resources": without(object_at(task, "Resources"), "Reservations"),
        },
    }
    return replace(service, body=closed_body, options=_quiet(service.options))


def _aliases(attachments: Iterable[JsonObject]) -> set[str]:
    return {str(alias) for attachment in attachments for alias in list_at(attachment, "Aliases")}


def _labels(labelled: JsonObject, stack: str) -> JsonObject:
    """The labels of a service or container. With those of a proxy, the copy would get the original's visitors."""
    return {**inert_labels(object_at(labelled, "Labels")), NAMESPACE_LABEL: stack}


def _marked(mount: JsonObject, stack: str) -> Json:
    """The mount with the labels by which the sandbox knows its own volumes."""
    if mount.get("Type") != "volume" or not mount.get("Source"):
        return mount
    options = object_at(mount, "VolumeOptions")
    return {**mount, "VolumeOptions": {**options, "Labels": {NAMESPACE_LABEL: stack, SANDBOX_LABEL: stack}}}


def _quiet(options: ServiceOptions) -> ServiceOptions:
    """The options that a sandbox keeps. They are listed, so that a new one does not reach it by default."""
    return ServiceOptions(
        disposable=options.disposable,
        whiles=options.whiles,
        dump_of=options.dump_of,
        dump=options.dump,
        load=options.load,
        verify=options.verify,
        database=options.database,
        hidden=options.hidden,
        compose=options.compose,
        own_start_period=options.own_start_period,
        unsaved="ignore",
        hold=False,
    )

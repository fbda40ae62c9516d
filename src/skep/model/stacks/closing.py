"""Closes a stack: it can reach nothing else, takes none of its original's traffic, and starts no work by itself."""

from collections.abc import Collection
from dataclasses import dataclass, replace

from skep.model.backup_policy import StackPolicy
from skep.model.docker.engine import is_job
from skep.model.docker.tool_labels import inert_labels
from skep.model.domains.domains import split_domain
from skep.model.domains.routers import ENABLE_LABEL, NETWORK_LABELS, router_labels
from skep.model.json import Json, JsonObject, list_at, object_at, value_at, without
from skep.model.sandboxes import OUTSIDE_LABEL, SANDBOX_LABEL, SANDBOXES_NETWORK, Sandbox, SandboxKind
from skep.model.stack import IMAGE_LABEL, NAMESPACE_LABEL, ServiceOptions, StackContents, StackService


def closed(contents: StackContents, stack: str, sandbox: Sandbox, outside: Collection[str] = ()) -> StackContents:
    """The contents of the sandbox `stack`. The services `outside` get a way out.

    Of the backup policy, only the repository stays, for backups by hand. A preview has none, since a later preview of
    its name must start empty.
    """
    closing = _Closing(contents, stack, sandbox, outside)
    policy = None if sandbox.kind(stack) is SandboxKind.PREVIEW else contents.backup
    return replace(
        contents,
        services=tuple(map(closing.service, contents.services)),
        networks=closing.networks(),
        backup=policy and StackPolicy(policy.to, while_=policy.while_, no_schedule=True, no_drill=True),
        backup_off=policy is None,
        sandbox=sandbox,
    )


def new_overlay(contents: StackContents, stack: str) -> JsonObject:
    """A further network of the stack, without a name. It has the options that the hosts' link needs, such as an MTU."""
    overlays = (body for body in contents.networks if body.get("Driver") == "overlay")
    options = {name: value for body in overlays for name, value in object_at(body, "Options").items()}
    body: JsonObject = {"Driver": "overlay", "Labels": {NAMESPACE_LABEL: stack}}
    return {**body, "Options": options} if options else body


@dataclass(frozen=True, slots=True)
class _Closing:
    contents: StackContents
    stack: str
    sandbox: Sandbox
    outside: Collection[str]

    @property
    def _inner_network(self) -> str:
        """The network of all services. Docker cannot make an existing network, such as `default`, internal."""
        return f"{self.stack}_sandbox"

    @property
    def _outer_network(self) -> str:
        return f"{self.stack}_outside"

    def networks(self) -> tuple[JsonObject, ...]:
        """The networks, sorted by name."""
        common = new_overlay(self.contents, self.stack)
        inner: JsonObject = {"Name": self._inner_network, "Internal": True, **common}
        return ({"Name": self._outer_network, **common}, inner) if self.outside else (inner,)

    def service(self, service: StackService) -> StackService:
        mode = self._mode(service)
        service = replace(service, options=replace(_quiet(service.options), callers=self._callers(service.options)))
        body = service.body
        task = object_at(body, "TaskTemplate")
        container = {**object_at(task, "ContainerSpec")}
        container["Labels"] = self._labels(container)
        if mounts := list_at(container, "Mounts"):
            container["Mounts"] = [self._marked(object_at(mount)) for mount in mounts]
        closed_body: JsonObject = {
            **body,
            "Labels": {**self._labels(body), IMAGE_LABEL: container["Image"], **self._own_labels(service)},
            "Mode": mode,
            "EndpointSpec": without(object_at(body, "EndpointSpec"), "Ports"),  # a published port brings a gateway
            "TaskTemplate": {
                **task,
                "ContainerSpec": container,
                "Networks": self._attachments(service),
                "Resources": without(object_at(task, "Resources"), "Reservations"),
            },
        }
        return replace(service, body=closed_body)

    def _callers(self, options: ServiceOptions) -> tuple[str, ...]:
        """The sandbox's other host names behind the password of a service."""
        peers = (one.options for one in self.contents.services if one.options.password == options.password)
        names = {
            split_domain(domain)[0] for peer in peers for domain in peer.domains if options.password and options.domains
        }
        return tuple(sorted(names.difference(split_domain(domain)[0] for domain in options.domains)))

    def _labels(self, labelled: JsonObject) -> JsonObject:
        """The labels of a service or container. With those of a proxy, the copy would get the original's visitors."""
        return {**inert_labels(object_at(labelled, "Labels")), NAMESPACE_LABEL: self.stack}

    def _own_labels(self, service: StackService) -> dict[str, str]:
        labels = {SANDBOX_LABEL: self.stack}
        if service.name in self.outside:
            labels[OUTSIDE_LABEL] = "true"
        if service.options.domains:
            labels |= {ENABLE_LABEL: "true", NETWORK_LABELS[0]: SANDBOXES_NETWORK}
        return labels | router_labels(str(service.body["Name"]), service.options)

    def _mode(self, service: StackService) -> JsonObject:
        """One replica. A service that only a schedule or `skep run` starts has none."""
        is_idle = value_at(service.body, "Mode", "Replicated", "Replicas") == 0
        if is_idle or (service.options.schedule and service.name not in self.contents.awaited):
            return {"Replicated": {"Replicas": 0}}
        if is_job(service.body):
            return {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}}
        return {"Replicated": {"Replicas": 1}}

    def _attachments(self, service: StackService) -> list[Json]:
        """The service's networks. Variables may name a service of the original in full, which now leads to its copy."""
        before = map(object_at, list_at(service.body, "TaskTemplate", "Networks"))
        aliases = {str(alias) for attachment in before for alias in list_at(attachment, "Aliases")}
        aliases |= {service.name, f"{self.sandbox.of}_{service.name}"}
        attachments: list[JsonObject] = [{"Target": self._inner_network, "Aliases": sorted(aliases)}]
        if service.name in self.outside:
            attachments.append({"Target": self._outer_network})
        if service.options.domains:
            attachments.append({"Target": SANDBOXES_NETWORK})
        return [*sorted(attachments, key=lambda attachment: str(attachment["Target"]))]

    def _marked(self, mount: JsonObject) -> Json:
        """The mount with the label by which a sandbox knows the volumes that go with it."""
        if mount.get("Type") != "volume" or not mount.get("Source") or not self.sandbox.kind(self.stack).owns_volumes:
            return mount
        options = object_at(mount, "VolumeOptions")
        labels = {**object_at(options, "Labels"), NAMESPACE_LABEL: self.stack, SANDBOX_LABEL: self.stack}
        return {**mount, "VolumeOptions": {**options, "Labels": labels}}


def _quiet(options: ServiceOptions) -> ServiceOptions:
    """The options that a sandbox keeps. They are listed, so that a new one does not reach it by default."""
    return ServiceOptions(
        rollback=options.rollback,
        disposable=options.disposable,
        timeout_s=options.timeout_s,
        url=options.url,
        connect_to=options.connect_to,
        ca=options.ca,
        expect_status=options.expect_status,
        whiles=options.whiles,
        dump_of=options.dump_of,
        dump=options.dump,
        load=options.load,
        verify=options.verify,
        database=options.database,
        domains=options.domains,
        port=options.port,
        middlewares=options.middlewares,
        redirects=options.redirects,
        hidden=options.hidden,
        compose=options.compose,
        image_check=options.image_check,
        own_start_period=options.own_start_period,
        unsaved="ignore",
        hold=False,
        sticky=options.sticky,
        scheme=options.scheme,
        password=options.password,
    )

"""Small stacks for the simulation, and the requests that deploy them."""

from typing import Any

from skep.model.spec import Key, Kind, StackSpec
from skep.model.stack import IMAGE_LABEL, NAMESPACE_LABEL, Dependency, StackContents, StackData, StackService
from skep.specs.parse import SourceFile
from skep.specs.stack import request_text

SHOP = Key(Kind.STACK, "shop")
LABELS = {NAMESPACE_LABEL: "shop"}


def service(
    name: str, image: str = "web:1", *after: Dependency, replicas: int = 1, job: bool = False, **container: Any
) -> StackService:
    template = {
        "ContainerSpec": {"Image": image, "Labels": LABELS, **container},
        "Networks": [{"Target": "shop_default", "Aliases": [name]}],
        **({"RestartPolicy": {"Condition": "none"}} if job else {}),
    }
    body: dict[str, Any] = {
        "Name": f"shop_{name}",
        "Labels": {**LABELS, IMAGE_LABEL: image},
        "TaskTemplate": template,
        "Mode": {"Replicated": {"Replicas": replicas}},
    }
    return StackService(name, body, after)


def with_config(name: str, image: str = "web:1", *after: Dependency) -> StackService:
    """A service that mounts the config `site`."""
    file = {"Name": "/site", "UID": "0", "GID": "0", "Mode": 0o444}
    return service(name, image, *after, Configs=[{"ConfigName": "shop_site", "File": file}])


def shop(*services: StackService, site: bytes | None = None, **options: Any) -> StackSpec:
    contents = StackContents(
        services=tuple(sorted(services, key=lambda one: one.name)),
        networks=({"Name": "shop_default", "Driver": "overlay", "Labels": LABELS},),
        configs=() if site is None else (StackData("shop_site", {"Name": "shop_site", "Labels": LABELS}, site),),
    )
    return StackSpec("shop", contents, **options)


def request(spec: StackSpec) -> list[SourceFile]:
    return [SourceFile("shop.yml", request_text(spec))]

"""The key `x-skep`, which holds skep's own settings. Docker ignores it, so it never changes a request."""

from typing import get_args

from skep.model.stack import LeftField, ServiceOptions
from skep.specs.compose import scalars
from skep.specs.compose.bodies import Namespace
from skep.specs.compose.shapes import EXTENSION, Section, choice, list_of, record, scalar

ON_FILE = {EXTENSION: record({})}
ON_SERVICE = {
    EXTENSION: record(
        {"leave": list_of(choice(*get_args(LeftField)), or_single=True), "rollback": choice("restore", "keep")}
    )
}
ON_VOLUME = {EXTENSION: record({"disposable": scalar(scalars.boolean)})}
ON_DATA = {EXTENSION: record({"encrypted": scalar(scalars.boolean)})}


def service_options(service: Section, namespace: Namespace) -> ServiceOptions:
    """The settings of a service, and of the volumes that it mounts."""
    own, volumes = service.section(EXTENSION), namespace.project.section("volumes")
    mounted = {one.get("source", "") for one in service.get("volumes", ()) if one["type"] in ("volume", "")}
    disposable = (key for key in mounted if volumes.section(key, EXTENSION).get("disposable"))
    return ServiceOptions(
        leave=tuple(sorted(set(filter(None, own.get("leave", ()))))),
        rollback=own.get("rollback") or "restore",
        disposable=tuple(sorted({namespace.name(key, volumes[key]) for key in disposable})),
    )

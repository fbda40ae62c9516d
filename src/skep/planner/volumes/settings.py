"""Compares the `driver` and `driver_opts` of a stack's volumes with those of existing ones, which never change."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from skep.model.docker.engine import Volume
from skep.model.json import JsonObject, list_at, object_at, value_at
from skep.model.spec import Pairs
from skep.model.stack import NAMESPACE_LABEL
from skep.model.views.views import FieldView, ObjectPlanView

_REMEDY = "To apply this, give the volume another name and copy any data"


@dataclass(frozen=True, slots=True)
class VolumeSettings:
    """The part of a volume that is fixed at its creation."""

    driver: str = "local"
    options: Pairs = ()


def _settings(driver: str, options: Mapping[str, object]) -> VolumeSettings:
    return VolumeSettings(
        driver.removesuffix(":latest") or "local", tuple(sorted((k, str(v)) for k, v in options.items()))
    )


def declared_volumes(services: Iterable[JsonObject]) -> dict[str, VolumeSettings]:
    """The named volumes of service specs. An external one lacks the stack's label, and is left out."""
    found = {}
    for mount in (entry for spec in services for entry in list_at(spec, "TaskTemplate", "ContainerSpec", "Mounts")):
        if value_at(mount, "VolumeOptions", "Labels", NAMESPACE_LABEL) and (name := value_at(mount, "Source")):
            driver = object_at(mount, "VolumeOptions", "DriverConfig")
            found[str(name)] = _settings(str(driver.get("Name") or ""), object_at(driver, "Options"))
    return found


def volume_change(
    name: str, wanted: VolumeSettings, copies: Mapping[str, Volume], *, unsure: bool
) -> ObjectPlanView | None:
    """The plan's entry for a volume whose settings differ from the wanted ones, or None.

    copies: the existing volumes of this name, by node.
    unsure: an older copy may be on another node.
    """
    differing = {
        node: fields for node, volume in sorted(copies.items()) if (fields := tuple(_differences(volume, wanted)))
    }
    if differing:
        places = f" on {', '.join(differing)}" if any(differing) else ""
        note = f"Docker cannot change a volume, so it keeps its old driver and driver_opts{places}. {_REMEDY}"
        return ObjectPlanView("volume", name, "differs", name, next(iter(differing.values())), note)
    if unsure:
        note = "Docker cannot change a volume, so it keeps its old driver and driver_opts on each node that has it"
        return ObjectPlanView("volume", name, "differs", name, (), f"{note}, and skep cannot ask them all. {_REMEDY}")
    return None


def _differences(volume: Volume, wanted: VolumeSettings) -> Iterator[FieldView]:
    """The settings that differ. The values of options stay hidden, because they may hold a password."""
    live = _settings(volume.driver, volume.options)
    if live.driver != wanted.driver:
        yield FieldView("driver", "changed", live.driver, wanted.driver)
    old = dict(live.options)
    new = dict(wanted.options)
    if not old and live.driver != "local":
        return  # a plugin's volume shows its options only on the node that created it
    for name in sorted({*old, *new}):
        if name not in old:
            yield FieldView(f"driver_opts.{name}", "added", secret=True)
        elif name not in new:
            yield FieldView(f"driver_opts.{name}", "removed", secret=True)
        elif old[name] != new[name]:
            yield FieldView(f"driver_opts.{name}", "changed", secret=True)

"""Reads and changes the `Env` of a container's spec, which is a list of `NAME=VALUE`."""

from collections.abc import Mapping

from skep.model.json import Json, JsonObject, list_at


def variables_of(container: JsonObject) -> dict[str, str]:
    """The variables by name."""
    return dict(str(entry).partition("=")[::2] for entry in list_at(container, "Env"))


def with_variables(container: JsonObject, variables: Mapping[str, str]) -> list[Json]:
    """The container's `Env`, in which these variables replace those of their names."""
    kept = (entry for entry in list_at(container, "Env") if str(entry).partition("=")[0] not in variables)
    return [*kept, *map("=".join, variables.items())]

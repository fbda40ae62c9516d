"""Builds the Init scripts of flavors: joins them, and fetches and renders their templates.

Init is the script that a new machine runs once. A template is validated by rendering it with sample values.
"""

import json
from collections.abc import Mapping

from skep.model.errors import Fault, InvalidError, NotFoundError, RejectedError
from skep.model.json import RawJson
from skep.model.machine import InstanceSpec
from skep.model.spec import Allocation
from skep.plugins.registry import GROUP_TAG
from skep.plugins.templates import render
from skep.ports import Fetch
from skep.specs.endpoints import shown_url

FIELD = "InitScriptTemplateURL"

Values = Mapping[str, object]


def template_values(properties: RawJson, spec: InstanceSpec, allocation: Allocation) -> dict[str, object]:
    """Return the template variables that describe the machine and its group (infrakit-compat.md 4.1)."""
    logical_ids = list(allocation.logical_ids)
    sequence = logical_ids.index(spec.logical_id) if spec.logical_id in logical_ids else 0
    return {
        "SPEC": json.loads(properties) or {},
        "INSTANCE_LOGICAL_ID": spec.logical_id or "",
        "INSTANCE": {"Tags": dict(spec.tags), "Init": spec.init, "Properties": json.loads(spec.properties)},
        "ALLOCATIONS": {"Size": allocation.size, "LogicalIDs": logical_ids},
        "INDEX": {"Group": spec.tags.get(GROUP_TAG, ""), "Sequence": sequence},
    }


async def script_of(fetch: Fetch | None, url: str, values: Values) -> str:
    """Fetch the template at `url` and render it with `values`."""
    if fetch is None:
        raise RejectedError(f"cannot fetch {shown_url(url)}: this flavor is not set up to fetch templates")
    return render(await fetch.text(url), shown_url(url), values)


async def check_template(fetch: Fetch | None, url: str, *samples: Values) -> None:
    """Raise InvalidError if the template is missing or fails to render with any sample."""
    try:
        for sample in samples:
            await script_of(fetch, url, sample)
    except (NotFoundError, RejectedError) as error:
        raise InvalidError([Fault(str(error), FIELD)]) from error
    except InvalidError as error:
        raise InvalidError([Fault(str(fault), FIELD) for fault in error.faults]) from error


def sample_spec(allocation: Allocation) -> InstanceSpec:
    """Return a sample group member for validating templates."""
    return InstanceSpec(logical_id=allocation.logical_ids[0] if allocation.logical_ids else None)


def sample_values(properties: RawJson, allocation: Allocation) -> dict[str, object]:
    """Return the variables of `sample_spec`. Any tag or property resolves, as the real ones are not known yet."""
    values = template_values(properties, sample_spec(allocation), allocation)
    return values | {"INSTANCE": {"Tags": _AnyKeyMap(), "Init": "", "Properties": _AnyKeyMap()}}


class _AnyKeyMap(dict[str, object]):
    """An iterable map that contains every key."""

    def __missing__(self, key: str) -> object:
        return _Sample("sample")


def _itself(self: object, *_: object) -> object:
    return self


_OPERATIONS = ("getitem", "add", "radd", "sub", "rsub", "mul", "rmul", "truediv", "floordiv", "mod")
_Sample = type("_Sample", (str,), {f"__{name}__": _itself for name in _OPERATIONS})
"""A string that also acts as a number, a list or a map."""


def after(init: str, script: str) -> str:
    """Append a script to an existing Init. The script's shebang then acts as a comment."""
    return f"{init}\n{script}" if init else script

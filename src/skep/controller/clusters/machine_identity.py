"""Computes the tags and hashes that identify a group's machines. No I/O.

`config_sha` matches InfraKit's hash bit for bit, so each recognises the other's machines (infrakit-compat.md 3.3).
"""

import hashlib
import json
import re
from base64 import b32decode, urlsafe_b64encode
from collections.abc import Callable, Mapping

from skep.model.json import Json, RawJson
from skep.model.machine import InstanceDescription, InstanceSpec, MemberHealth
from skep.model.spec import GroupSpec, PluginRef, Spec
from skep.model.state import Entry, Health, Life, Member, Role
from skep.model.swarm.spec_time import spec_ms_of, time_label
from skep.model.text_cache import cache_recent
from skep.ports import FlavorPlugin, InstancePlugin, UpdatesInPlace, can
from skep.specs.go_json import go_string

# --- InfraKit's configuration hash

_BASE32 = re.compile("[a-z2-7]{32}")

Numbers = Callable[[float], str]
"""Formats a number as a particular Go version does."""


def config_sha(
    instance_plugin: str,
    instance_properties: RawJson,
    flavor_plugin: str,
    flavor_properties: RawJson,
    *,
    by_go_1_7: bool = False,
) -> str:
    """Hash a group's plugins and their properties, excluding its size and IDs.

    Key order, white space and the spelling of numbers do not matter. Raises ValueError for invalid JSON. `by_go_1_7`
    matches InfraKit up to v0.4, which formats numbers of a million or more differently.
    """
    numbers = go_1_7_float if by_go_1_7 else go_float
    instance = _stable(instance_plugin, instance_properties, numbers)
    flavor = _stable(flavor_plugin, flavor_properties, numbers)
    digest = hashlib.sha1((instance + flavor).encode("utf-8"), usedforsecurity=False).digest()
    return urlsafe_b64encode(digest).decode()


def as_config_sha(written: str) -> str:
    """Convert a base32 hash of InfraKit v0.5 or later to the format of `config_sha`. Other text is unchanged."""
    return urlsafe_b64encode(b32decode(written.upper())).decode() if _BASE32.fullmatch(written) else written


def _stable(plugin: str, properties: RawJson, numbers: Numbers) -> str:
    """Serialise like Go's `json.MarshalIndent(v, "  ", "  ")`."""
    decoded = json.loads(properties.decode("utf-8", errors="replace"), parse_int=float)
    return _indented({"Plugin": plugin, "Properties": decoded}, "\n  ", numbers)


def _indented(value: Json, newline: str, numbers: Numbers) -> str:
    inner = newline + "  "
    match value:
        case None:
            return "null"
        case bool():
            return "true" if value else "false"
        case int() | float():
            return numbers(float(value))
        case str():
            return go_string(value)
        case Mapping():
            names = sorted(value, key=lambda name: _clean(name).encode())
            parts = [f"{go_string(name)}: {_indented(value[name], inner, numbers)}" for name in names]
            return _wrapped("{", parts, "}", newline)
        case _:
            return _wrapped("[", [_indented(item, inner, numbers) for item in value], "]", newline)


def _wrapped(opening: str, parts: list[str], closing: str, newline: str) -> str:
    inner = newline + "  "
    return f"{opening}{inner}{f',{inner}'.join(parts)}{newline}{closing}" if parts else opening + closing


def _clean(text: str) -> str:
    """Replace half surrogate pairs with U+FFFD, as Go decodes them."""
    return re.sub("[\ud800-\udfff]", "\ufffd", text)


def go_float(number: float) -> str:
    """A float64 as Go ≥ 1.8 prints it in JSON: shortest digits, an exponent only below 1e-6 and from 1e21 on."""
    if number == 0:
        return "-0" if str(number).startswith("-") else "0"
    sign = "-" if number < 0 else ""
    digits, exponent = _shortest(abs(number))
    if not 1e-6 <= abs(number) < 1e21:
        fraction = f".{digits[1:]}" if len(digits) > 1 else ""
        return f"{sign}{digits[0]}{fraction}e{exponent:+d}"
    if exponent < 0:
        return f"{sign}0.{'0' * (-exponent - 1)}{digits}"
    whole = digits[: exponent + 1].ljust(exponent + 1, "0")
    fraction = digits[exponent + 1 :]
    return f"{sign}{whole}.{fraction}" if fraction else f"{sign}{whole}"


def go_1_7_float(number: float) -> str:
    """A float64 as Go ≤ 1.7 prints it in JSON: an exponent of two digits below 1e-4 and from 1e6 on."""
    if number == 0:
        return go_float(number)
    digits, exponent = _shortest(abs(number))
    if -4 <= exponent < 6:
        return go_float(number)
    fraction = f".{digits[1:]}" if len(digits) > 1 else ""
    return f"{'-' if number < 0 else ''}{digits[0]}{fraction}e{exponent:+03d}"


def _shortest(number: float) -> tuple[str, int]:
    """The fewest digits that give `number` back, and the power of ten of the first."""
    mantissa, _, exponent = repr(number).partition("e")
    whole, _, fraction = mantissa.partition(".")
    digits = (whole + fraction).lstrip("0")
    leading = len(whole + fraction) - len(digits)
    return digits.rstrip("0"), len(whole) - 1 - leading + int(exponent or 0)


# --- Groups and machines for the planner

# InfraKit's tags (infrakit-compat.md 3.4).
GROUP_TAG = "infrakit.group"
CONFIG_TAG = "infrakit.config_sha"
MASTER_CONFIG_TAG = "infrakit.config.hash"
"""Replaces CONFIG_TAG on InfraKit's master branch (infrakit-compat.md 2.6)."""
BOOTSTRAP = "bootstrap"
"""Stands in for the hash on a machine created before its group, since InfraKit v0.4."""

REPLACE_TAG = "skep.replace_sha"
"""The `replace_sha` of the spec that a machine was created from."""
REQUEST_TAG = "skep.request"
"""The ID of the ledger entry that created a machine. A resumed creation finds its machine by it."""


def fingerprint(spec: GroupSpec) -> str:
    """Hash the group's instance and flavor configuration (infrakit-compat.md 3.3)."""
    return _sha(spec.instance, spec.instance.properties, spec.flavor, spec.flavor.properties)


def replace_sha(spec: GroupSpec, instance: InstancePlugin, flavor: FlavorPlugin) -> str:
    """Hash only the properties whose change requires a new machine, according to the plugins."""
    return _sha(spec.instance, _lasting(instance, spec.instance), spec.flavor, _lasting(flavor, spec.flavor))


def _lasting(plugin: InstancePlugin | FlavorPlugin, ref: PluginRef) -> RawJson:
    """The properties that the plugin cannot change in place."""
    return plugin.lasting(ref.properties) if can(plugin, UpdatesInPlace) else ref.properties


@cache_recent
def _sha(
    instance: PluginRef,
    instance_properties: RawJson,
    flavor: PluginRef,
    flavor_properties: RawJson,
    *,
    by_go_1_7: bool = False,
) -> str:
    return config_sha(instance.plugin, instance_properties, flavor.plugin, flavor_properties, by_go_1_7=by_go_1_7)


def made_of(tags: Mapping[str, str], spec: GroupSpec | None = None, first: Spec | None = None) -> str:
    """Read a machine's fingerprint from the tags of any InfraKit version.

    With `spec`, its Go 1.7 hash is recognised too. A bootstrap machine gets the fingerprint of `first`, the group's
    first spec.
    """
    tagged = as_config_sha(tags.get(CONFIG_TAG) or tags.get(MASTER_CONFIG_TAG, ""))
    if tagged == BOOTSTRAP and isinstance(first, GroupSpec):
        return fingerprint(first)
    return fingerprint(spec) if spec is not None and tagged == _fingerprint_by_go_1_7(spec) else tagged


def _fingerprint_by_go_1_7(spec: GroupSpec) -> str:
    return _sha(spec.instance, spec.instance.properties, spec.flavor, spec.flavor.properties, by_go_1_7=True)


def max_surge(spec: GroupSpec) -> int:
    """Return MaxSurge: 1 by default, and always 0 with logical IDs, which cannot exist twice (N35)."""
    if spec.allocation.logical_ids:
        return 0
    return 1 if spec.updating.max_surge is None else spec.updating.max_surge


def max_unavailable(spec: GroupSpec, role: Role | None) -> int:
    """Return MaxUnavailable: by default 0 with surge, else 1. For managers, 0 defers to the quorum rules (N4, N7)."""
    if spec.updating.max_unavailable is not None:
        return spec.updating.max_unavailable
    if role is Role.MANAGER:
        return 0
    return 0 if max_surge(spec) else 1


def instance_spec(spec: GroupSpec, entry: Entry, spec_ms: int = 0) -> InstanceSpec:
    """Build the instance spec for a ledger entry."""
    tags = {
        GROUP_TAG: spec.id,
        CONFIG_TAG: entry.fingerprint,
        REPLACE_TAG: entry.replace_sha,
        REQUEST_TAG: entry.request,
        **time_label(spec_ms),
    }
    return InstanceSpec(spec.instance.properties, tags, logical_id=entry.slot)


def image_drift(image: str) -> str:
    """The entry in `Member.drift` of a machine that lacks the current build of a listed image."""
    return f"image {image}"


def member(
    description: InstanceDescription, health: MemberHealth, drift: tuple[str, ...], source: str, made: str | None = None
) -> Member:
    """Convert a machine for the planner. `made` overrides the fingerprint in its tags."""
    runs = description.life is Life.RUNNING
    return Member(
        id=description.id,
        slot=description.logical_id,
        fingerprint=made_of(description.tags) if made is None else made,
        replace_sha=description.tags.get(REPLACE_TAG, ""),
        life=Life.DEAD if runs and health.dropped else description.life,
        health=health.health if runs else Health.UNKNOWN,
        source=source,
        request=description.tags.get(REQUEST_TAG, ""),
        created_s=description.created_s,
        drift=(*drift, *health.drift),
        leader=health.leader,
        running=int(runs and health.health is Health.HEALTHY),
        detail=health.detail or description.detail,
        votes=description.votes and not health.dropped,
        node=health.node,
        spec_ms=spec_ms_of(description.tags),
    )


SWARM_TAG = "swarm-id"
"""Tag with the ID of the Swarm that a machine joins. The first manager has none (infrakit-compat.md 4.1)."""

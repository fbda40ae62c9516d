"""Tags and hashes that identify machines."""

import hashlib
import json
import re
from base64 import b32decode, urlsafe_b64encode
from collections.abc import Callable, Mapping
from functools import lru_cache

from skep.model.json import Json, RawJson
from skep.model.machine import InstanceDescription, InstanceSpec, MemberHealth
from skep.model.spec import GroupSpec, PluginRef, Spec
from skep.model.state import Entry, Health, Life, Member, Role
from skep.ports import FlavorPlugin, InstancePlugin, Lasting, can
from skep.specs.go_json import go_string

# --- InfraKit's `infrakit.config_sha`, bit for bit (infrakit-compat.md 3.3): members made by either are known to both.

_BASE32 = re.compile("[a-z2-7]{32}")

Numbers = Callable[[float], str]
"""How a version of Go prints them."""


def config_sha(
    instance_plugin: str,
    instance_properties: RawJson,
    flavor_plugin: str,
    flavor_properties: RawJson,
    *,
    by_go_1_7: bool = False,
) -> str:
    """The hash of what a group's members are made of: plugins and their properties; size and IDs are left out.

    Key order, white space and the spelling of numbers do not matter. Raises ValueError for what is no JSON.
    by_go_1_7: as the programs of InfraKit up to v0.4 have it, which print numbers from a million on otherwise.
    """
    numbers = go_1_7_float if by_go_1_7 else go_float
    instance = _stable(instance_plugin, instance_properties, numbers)
    flavor = _stable(flavor_plugin, flavor_properties, numbers)
    digest = hashlib.sha1((instance + flavor).encode("utf-8"), usedforsecurity=False).digest()
    return urlsafe_b64encode(digest).decode()


def as_config_sha(written: str) -> str:
    """A hash as `config_sha` writes it: InfraKit has it in base32 from v0.5 on. Other texts stay as they are."""
    return urlsafe_b64encode(b32decode(written.upper())).decode() if _BASE32.fullmatch(written) else written


def _stable(plugin: str, properties: RawJson, numbers: Numbers) -> str:
    """What Go's `json.MarshalIndent(v, "  ", "  ")` prints of the decoded value."""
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
    """Half surrogate pairs become U+FFFD, as Go decodes them."""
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
    """As Go ≤ 1.7 prints it: an exponent of two digits below 1e-4 and from 1e6 on."""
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


# --- A group spec as the planner sees it: pure functions.

GROUP_TAG = "infrakit.group"
CONFIG_TAG = "infrakit.config_sha"
"""infrakit-compat.md 3.4."""
MASTER_CONFIG_TAG = "infrakit.config.hash"
"""InfraKit's master writes it in place of the other (2.6)."""
BOOTSTRAP = "bootstrap"
"""What InfraKit from v0.4 on finds in their place on a machine that was made before its group."""

REPLACE_TAG = "skep.replace_sha"
REQUEST_TAG = "skep.request"


def fingerprint(spec: GroupSpec) -> str:
    """infrakit-compat.md 3.3: instance and flavor; the size is not in it."""
    return _sha(spec.instance, spec.instance.properties, spec.flavor, spec.flavor.properties)


def replace_sha(spec: GroupSpec, instance: InstancePlugin, flavor: FlavorPlugin) -> str:
    """The same over only what needs a new machine, as far as the plugins can tell."""
    return _sha(spec.instance, _lasting(instance, spec.instance), spec.flavor, _lasting(flavor, spec.flavor))


def _lasting(plugin: InstancePlugin | FlavorPlugin, ref: PluginRef) -> RawJson:
    return plugin.lasting(ref.properties) if can(plugin, Lasting) else ref.properties


@lru_cache(maxsize=4096)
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
    """What a machine was made of by its tags, as `fingerprint` has it, whichever InfraKit wrote them.

    `spec` tells what else its own fingerprint may look like; `first` is the first spec of the group: a machine that was
    there before it is taken for one of that.
    """
    told = as_config_sha(tags.get(CONFIG_TAG) or tags.get(MASTER_CONFIG_TAG, ""))
    if told == BOOTSTRAP and isinstance(first, GroupSpec):
        return fingerprint(first)
    return fingerprint(spec) if spec is not None and told == _fingerprint_by_go_1_7(spec) else told


def _fingerprint_by_go_1_7(spec: GroupSpec) -> str:
    return _sha(spec.instance, spec.instance.properties, spec.flavor, spec.flavor.properties, by_go_1_7=True)


def max_surge(spec: GroupSpec) -> int:
    """One above the size for cattle (semantics.md N35); pets can't be there twice."""
    if spec.allocation.logical_ids:
        return 0
    return 1 if spec.updating.max_surge is None else spec.updating.max_surge


def max_unavailable(spec: GroupSpec, role: Role | None) -> int:
    """None of cattle, one of pets; of managers 0, which leaves it to the quorum rules (N4, N7)."""
    if spec.updating.max_unavailable is not None:
        return spec.updating.max_unavailable
    if role is Role.MANAGER:
        return 0
    return 0 if max_surge(spec) else 1


def instance_spec(spec: GroupSpec, entry: Entry) -> InstanceSpec:
    """What the flavor prepares and the instance plugin makes for one ledger entry."""
    tags = {
        GROUP_TAG: spec.id,
        CONFIG_TAG: entry.fingerprint,
        REPLACE_TAG: entry.replace_sha,
        REQUEST_TAG: entry.request,
    }
    return InstanceSpec(spec.instance.properties, tags, logical_id=entry.slot)


def member(
    description: InstanceDescription, health: MemberHealth, drift: tuple[str, ...], source: str, made: str | None = None
) -> Member:
    """A machine as the planner sees it: what its plugin says, what its flavor says, and what of it has drifted.

    `made`: what it was made of, where more is known of that than its tags say by themselves.
    """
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
        drift=drift,
        leader=health.leader,
        running=int(runs and health.health is Health.HEALTHY),
        detail=health.detail or description.detail,
        votes=description.votes and not health.dropped,
    )

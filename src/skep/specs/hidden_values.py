"""Replaces sensitive spec values with hashes for viewers, and rejects these hashes as input."""

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace

from skep.model.errors import Fault
from skep.model.json import RawJson
from skep.model.spec import GroupSpec, PluginRef, Spec, WorkloadSpec
from skep.specs.canonical import to_json
from skep.specs.parse import ParsedSpec

_HIDDEN = re.compile(r"\s*hmac:[0-9a-f]{12}\s*", re.IGNORECASE)

_SECRET_NAME = re.compile(
    r"passw|pass(?![a-z])|passphrase|pwd|secret|token|jwt|credential|key$|login|\bauth|basicauth|\.Init(\[|$)"
    r"|(user|custom)_?data",
    re.I,
)
_SECRET_TEXT = re.compile(
    r"(passw|pass(?![a-z])|passphrase|secret|token|jwt|credential|(api|access|private)[-_]?key)[a-z_-]*\W{0,3}[=:,\s]"
    r"|pwd\W{0,2}[=:,]|\b(authorization|bearer)\b|(^|[\s\"'])(-u|--user)\W{0,4}[^\s\":]+:[^\s\"]"
    r"|\"(Init|user_?data|custom_?data)\":|://[^/@\s\"]*:[^/@\s\"]+@",
    re.I,
)
"""`--password=…`, `DB_PASS=…`, `"Token":"…"`, `-u ann:…`, `Bearer …`, and a URL with a login. Errs on the side of
hiding."""

_Json = None | bool | str | list["_Json"] | dict[str, "_Json"]
"""JSON whose numbers are kept as they were written."""


def looks_secret(path: str, *texts: str) -> bool:
    """Whether the name of a field, or one of its values, looks like a password or a login."""
    return bool(_SECRET_NAME.search(path)) or any(map(_SECRET_TEXT.search, texts))


def hidden_text(spec: Spec, keyed_hash: Callable[[str], str]) -> str:
    """The canonical text of a spec for viewers: a keyed hash for each value of Env and of the plugins' Properties.

    Commands and labels are hidden if they look like a password or a login.
    Equal values have equal hashes, so that viewers can tell that a value was changed.
    """

    def hide(value: str) -> str:
        return f"hmac:{keyed_hash(value)[:12]}"

    if isinstance(spec, GroupSpec):
        hidden: Spec = replace(spec, instance=_plugin(spec.instance, hide), flavor=_plugin(spec.flavor, hide))
    else:
        hidden = _workload(spec, hide)
    return to_json(hidden).decode()


def _workload(spec: WorkloadSpec, hide: Callable[[str], str]) -> WorkloadSpec:
    if looks_secret("", " ".join((*spec.command, *spec.args))):
        spec = replace(spec, command=tuple(map(hide, spec.command)), args=tuple(map(hide, spec.args)))
    if (check := spec.health_check) is not None and looks_secret("", " ".join(check.test)):
        spec = replace(spec, health_check=replace(check, test=(check.test[0], *map(hide, check.test[1:]))))
    return replace(
        spec,
        env=tuple((name, hide(value)) for name, value in spec.env),
        labels=tuple((name, hide(value) if looks_secret(name, value) else value) for name, value in spec.labels),
    )


def _plugin(ref: PluginRef, hide: Callable[[str], str]) -> PluginRef:
    hidden = json.dumps(_mapped(_read(ref.properties), hide), ensure_ascii=False, separators=(",", ":"))
    return PluginRef(ref.plugin, RawJson(hidden.encode(errors="surrogateescape")))


def _read(properties: RawJson) -> _Json:
    value: _Json = json.loads(properties.decode(errors="surrogateescape"), parse_int=str, parse_float=str)
    return value


def _mapped(value: _Json, hide: Callable[[str], str]) -> _Json:
    match value:
        case None:
            return None
        case dict():
            return {name: _mapped(part, hide) for name, part in value.items()}
        case list():
            return [_mapped(part, hide) for part in value]
        case _:
            return hide(str(value))


def hidden_faults(parsed: ParsedSpec) -> tuple[Fault, ...]:
    """A fault for each hashed value. Storing the hash would overwrite the real value."""
    return tuple(
        Fault(
            "is the hash that viewers see in place of a hidden value: write the real value, or run `inspect` "
            "as an admin to get the full spec",
            path,
            parsed.file,
            parsed.line_of(path),
        )
        for path, text in _texts(parsed.spec)
        if _HIDDEN.fullmatch(text)
    )


def _texts(spec: Spec) -> Iterator[tuple[str, str]]:
    """The path and value of each string that `hidden_text` may hide."""
    if isinstance(spec, GroupSpec):
        yield from _leaves(_read(spec.instance.properties), "Properties.Instance.Properties")
        yield from _leaves(_read(spec.flavor.properties), "Properties.Flavor.Properties")
    else:
        yield from ((f"Env.{name}", value) for name, value in spec.env)
        yield from ((f"Labels.{name}", value) for name, value in spec.labels)
        yield from _leaves([*spec.command], "Command")
        yield from _leaves([*spec.args], "Args")
        yield from _leaves([*spec.health_check.test] if spec.health_check else None, "HealthCheck.Test")


def _leaves(value: _Json, path: str) -> Iterator[tuple[str, str]]:
    if isinstance(value, Mapping):
        for name, part in value.items():
            yield from _leaves(part, f"{path}.{name}")
    elif isinstance(value, str):
        yield path, value
    elif isinstance(value, Sequence):
        for index, part in enumerate(value):
            yield from _leaves(part, f"{path}[{index}]")

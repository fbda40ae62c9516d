"""Keeps a stack's values when its project renames a variable or a secret's file, or moves a variable to another file.

The new name is new to the stack, so it would get the value of the developer's file. A service would then lose its key
or its database's password. So the uses in the services decide: the new name takes the value of the one it replaces.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from skep.installation.projects.kept_secrets import env_command, env_text, variables_of
from skep.model.folder import ENV_SECRET, SECRETS, SUFFIX
from skep.specs.compose.reader import Stack
from skep.specs.compose.shapes import Section

_REFERENCE = re.compile(r"(?<!\$)\$(?:(\w+)|\{(\w+)[^{}]*\})")
_HOLE = "${}"


@dataclass(frozen=True, slots=True)
class _Source:
    """A variable in a secret. Without a `variable`, it is the secret's whole value."""

    secret: str
    variable: str = ""

    def __str__(self) -> str:
        return f"{self.variable} of {self.secret}" if self.variable else f"the secret {self.secret}"

    def value_in(self, secrets: Mapping[str, bytes]) -> bytes | None:
        content = secrets.get(self.secret)
        if content is None or not self.variable:
            return content
        value = variables_of(env_text(self.secret, content)).get(self.variable)
        return None if value is None else value.encode()

    def written(self, content: bytes, value: bytes) -> bytes:
        """The secret's content with this value."""
        if not self.variable:
            return value
        return env_text(self.secret, content).changed({self.variable: value.decode()}).encode()

    def command(self, stack: str) -> str:
        """The command that changes its value."""
        if not self.variable:
            return f"skep secret set {self.secret} --replace --raw < FILE"
        return env_command("set", stack, self.secret, [self.variable])


def with_moved_values(
    before: Stack, after: Stack, old_secrets: Mapping[str, bytes], new_secrets: Mapping[str, bytes]
) -> tuple[dict[str, bytes], list[str]]:
    """The new secrets with the values that have moved into them, and warnings. No existing value changes."""
    secrets = dict(new_secrets)
    warnings = []
    settled: set[_Source] = set()
    for service, old, new in _replacements(before, after):
        value = old.value_in(old_secrets)
        if value is None:
            continue
        offered = new.value_in({**old_secrets, **secrets})
        is_added = offered is not None and new.value_in(old_secrets) is None
        is_free = is_added and new not in settled
        settled.add(new)
        if value == offered:
            continue
        advice = f"run `{new.command(after.name)}`"
        if is_free:
            secrets[new.secret] = new.written(secrets[new.secret], value)
            warnings.append(f"{new} replaces {old}, and keeps its value. For the project's value, {advice}")
        else:
            warnings.append(f"{service} loses the value of {old}, since it now reads {new}. To keep it, {advice}")
    return secrets, warnings


def _replacements(before: Stack, after: Stack) -> Iterator[tuple[str, _Source, _Source]]:
    """Each service that reads another source for the same purpose, with the old source and the new one."""
    old = dict(_uses(before))
    for use, source in _uses(after):
        if old.get(use, source) != source:
            yield use[0], old[use], source


def _uses(stack: Stack) -> Iterator[tuple[tuple[str, ...], _Source]]:
    """The sources that the services read. A use is a service's name, and a place in its variables or its files."""
    for name, service in stack.project.section("services").items():
        environment = service.section("environment")
        for variable in environment:
            pattern, sources = _sources(stack.name, environment, variable)
            for number, source in enumerate(sources):
                yield (name, variable, pattern, str(number)), source
        for reference in service.get("secrets", ()):
            file = stack.project.section("secrets", reference["source"]).get("file", "")
            if secret := _secret_at(file):
                target = posixpath.join("/run/secrets", reference.get("target") or reference["source"])
                yield (name, target), _Source(secret)


def _sources(stack: str, environment: Section, variable: str) -> tuple[str, list[_Source]]:
    """A variable's text with a hole for each source, as in `postgres://app:${}@db`, and these sources."""
    place = environment.at(variable)
    if secret := _secret_at(place.file):
        return _HOLE, [_Source(secret, variable)]
    template = place.template.removeprefix(f"{variable}=")
    names = (plain or braced for plain, braced in _REFERENCE.findall(template))
    return _REFERENCE.sub(_HOLE, template), [_Source(stack + ENV_SECRET, name) for name in names]


def _secret_at(path: str) -> str:
    """The name of the installation's secret at a path, or ""."""
    folder, name = posixpath.split(path)
    return name.removesuffix(SUFFIX) if posixpath.basename(folder) == SECRETS and name.endswith(SUFFIX) else ""

"""A stack in memory: its secrets, and the three layers of its files."""

import io
import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, count
from typing import Any

from ruamel.yaml import YAML
from ruamel.yaml.nodes import Node
from ruamel.yaml.representer import RoundTripRepresenter

from skep.installation.copies import Origin, digest_of, encode_origins
from skep.installation.projects.project import Project, escaped
from skep.model.errors import RefusedError
from skep.model.folder import COPIES_FILE, GENERATED_FILE, SECRETS, SUFFIX
from skep.specs.compose.folder import FILE_NAMES
from skep.specs.compose.shapes import EXTENSION, Section
from skep.specs.compose.yaml_tree import OVERRIDE

STACK_FILE = FILE_NAMES[0]

_SETTINGS = {"compose": True, "unsaved": "block"}
"""The `x-skep` of every new stack."""
_STEM_MAX = 60
"""Leaves room for a number in a secret's name."""
_LINE_MAX = 4096


@dataclass(frozen=True, slots=True)
class Override:
    """A list or mapping that replaces the project's, instead of being merged with it."""

    value: list[object] | Mapping[str, object]


@dataclass(frozen=True, slots=True)
class Previous:
    """The stack that an update starts from. A first `add` starts from an empty one.

    secrets: the values of the stack's secrets, by name.
    copies: the contents of the copies, by their paths in the stack's folder.
    passwords: the last `Draft.passwords`.
    """

    exists: bool = False
    secrets: Mapping[str, bytes] = field(default_factory=dict, repr=False)
    copies: Mapping[str, bytes] = field(default_factory=dict, repr=False)
    passwords: Mapping[str, str] = field(default_factory=dict)


class Draft:
    """The stack `name`, while it is made of a project. `directory` is the absolute path that it will have.

    copies: the contents of files, by their paths in the stack's folder.
    secrets, origins: the value of each secret, and its file in the project.
    document: the content of `generated.yaml`, which each update writes anew.
    own_document: the content of the user's `compose.yaml`, which only a first `add` writes.
    passwords: the variable that stands for each password of the copies, by the password's position.
    samples: the names of the passwords whose values the project has published.
    warnings: the differences from the project that the reader of stacks cannot see.
    """

    def __init__(self, name: str, directory: str, project: Project, previous: Previous | None = None) -> None:
        self.name = name
        self._directory = directory
        self.project = project
        self.previous = previous or Previous()
        self.copies: dict[str, bytes] = {}
        self.secrets: dict[str, bytes] = {}
        self.origins: dict[str, str] = {}
        self.document: dict[str, Any] = {}
        self.own_document: dict[str, Any] = {EXTENSION: dict(_SETTINGS), "include": [f"./{GENERATED_FILE}"]}
        self.passwords: dict[str, str] = {}
        self.samples: list[str] = []
        self.warnings: list[str] = []
        self._copied_from: dict[str, Origin] = {}
        # An extended docker-compose.yml must keep its name, but a stack's folder has only one stack file.
        has_clash = any(project.files.relative(path) in FILE_NAMES for path in project.texts)
        self._base = "project" if has_clash else "."

    def section(self, *keys: str) -> dict[str, Any]:
        """The mapping at these keys of `generated.yaml`, which is created if necessary."""
        return _section(self.document, keys)

    def own_section(self, *keys: str) -> dict[str, Any]:
        """The mapping at these keys of `compose.yaml`, which is created if necessary."""
        return _section(self.own_document, keys)

    def place(self, path: str) -> str:
        """The `./path` in the stack that stands for an absolute path in the project."""
        place = posixpath.normpath(posixpath.join(self._base, self.project.files.relative(path)))
        return place if place.split("/")[0] in (".", "..") else f"./{place}"

    def copy(self, path: str, content: bytes) -> None:
        """Add a plain file. Raises RefusedError if the stack's folder has no place for it."""
        name = self.project.files.relative(path)
        place = posixpath.normpath(self.place(path))
        if name.startswith("../"):
            raise RefusedError(f"{posixpath.dirname(path)} is outside the project: name a folder that holds both")
        if place in (*FILE_NAMES, COPIES_FILE, GENERATED_FILE):
            raise RefusedError(f"a service reads {name}, whose name is reserved for the stack's own file")
        if place not in self.copies and self.project.files.is_ignored(path):
            self.warnings.append(f"the project's git ignores {name}: check its copy for passwords before you commit")
        self.copies[place] = content
        included = self.project.included
        original = posixpath.relpath(included.get(path, path), self._directory)
        self._copied_from[place] = Origin(original, digest_of(content), is_included=path in included)

    def encrypt(self, path: str, value: bytes, *, env_file_of: str = "") -> str:
        """Add a secret for a file of the project, and return its path for `generated.yaml`."""
        origin = self.project.files.relative(path)
        words = re.findall(r"[a-z0-9]+", origin.lower())
        stem = "-".join([self.name, *words])[:_STEM_MAX]
        names = chain([stem], (f"{stem}-{number}" for number in count(2)))
        usable = (one for one in names if self.origins.get(one, origin) == origin)
        name = next(one for one in usable if self.secrets.get(one, value) == value)
        self.secrets[name] = value
        self.origins[name] = origin
        return escaped(f"../../{SECRETS}/{name}{SUFFIX}")

    def text(self) -> str:
        """The text of `compose.yaml`."""
        return _yaml_text(self.own_document)

    def generated_text(self) -> str:
        """The text of `generated.yaml`."""
        return _yaml_text(self.document)

    def files(self) -> dict[str, bytes]:
        """All files of the stack's folder."""
        record = {COPIES_FILE: encode_origins(self._copied_from)} if self.copies else {}
        layers = {GENERATED_FILE: self.generated_text().encode(), STACK_FILE: self.text().encode()}
        return {**self.copies, **record, **layers}


def _section(document: dict[str, Any], keys: Sequence[str]) -> dict[str, Any]:
    found = document
    for key in keys:
        found = found.setdefault(key, {})
    return found


def _yaml_text(document: Mapping[str, object]) -> str:
    yaml = YAML(pure=True)
    yaml.Representer = _Representer
    yaml.width = _LINE_MAX
    yaml.indent(sequence=4, offset=2)
    stream = io.StringIO()
    yaml.dump(document, stream)
    return re.sub(r"\n(?=\S)", "\n\n", stream.getvalue())


class _Representer(RoundTripRepresenter):
    def represent_data(self, data: Any) -> Any:
        return self._tagged(data) if isinstance(data, Override) else super().represent_data(data)

    def _tagged(self, data: Override) -> Node:
        self.alias_key = None
        if isinstance(data.value, list):
            return self.represent_sequence(OVERRIDE, data.value)
        return self.represent_mapping(OVERRIDE, data.value)

    def ignore_aliases(self, data: Any) -> bool:
        return True


def as_written(section: Section, key: str) -> object:
    """A value of the project, for `generated.yaml`. Its variables stay variables, since they may be secret."""
    value = section[key]
    if key in section.places and (template := section.at(key).template):
        return template
    if isinstance(value, Section):
        return {inner: as_written(value, inner) for inner in value}
    return escaped(value) if isinstance(value, str) else value

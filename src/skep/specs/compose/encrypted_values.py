"""Keeps the values of a stack's encrypted `.env` out of messages, and names those that the server must hide."""

import hashlib
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from skep.model.errors import Fault
from skep.model.json import list_at, object_at
from skep.model.stack import IMAGE_LABEL, StackService
from skep.specs.hidden_values import HiddenValues, SpecValues, looks_secret

_NO_PASSWORD = re.compile(r"true|false|yes|no|on|off|none|\d{0,5}[smhd]?", re.IGNORECASE)
"""Switches, counts and durations, as in `ALLOW_LOGIN=true` and `TOKEN_TTL=3600`."""

_NO_PASSWORD_NAME = re.compile(r"^AUTH(?:ENTIK|ELIA|OR(?!I))|.*_(?:HOST|HOSTNAME|PORT|USER|USERNAME)$", re.IGNORECASE)
"""The part of a name that only sounds secret: that of a product, or all of an address or an account."""

_HIDDEN_KEYS = re.compile(
    r"\.(environment|env_file|command|entrypoint|healthcheck\.test|labels|logging\.options|driver_opts"
    r"|x-skep\.(dump|load|verify))($|[.\[])"
)
"""The keys of a service whose values plans and viewers do not see."""

_SAMPLE_MARK = re.compile(r"^# sample: (\S++) (\w++)", re.MULTILINE)

_SHELL_SYNTAX = re.compile(r"""[\s'"\\]""")


def is_password(name: str, value: str) -> bool:
    """Whether a variable looks like a password, a token, or a URL with a login."""
    is_path = name.upper().endswith(("_FILE", "_PATH"))
    return not is_path and not _NO_PASSWORD.fullmatch(value) and looks_secret(_NO_PASSWORD_NAME.sub("", name), value)


def sample_mark(name: str, value: str) -> str:
    """The comment that marks a variable's value as a published sample. Only an encrypted file may have it."""
    return f"# sample: {name} {_digest(value)}\n"


def _digest(value: str) -> str:
    return hashlib.sha256(value.encode(errors="replace")).hexdigest()[:12]


@dataclass(slots=True)
class EncryptedValues:
    """The variables that one stack takes from an encrypted `.env`.

    files: the names of the encrypted files. values: the name and value of each of their variables.
    public: the stack's plain texts. Hiding a word that is written there would only give it away.
    variable_files: all files of variables, also plain ones. literal_files: those that were read in Docker's format.
    defined: the file, name and value of each of their variables, in each format in which the file was read.
    used: the names and values that a reference or a service has taken, from any source.
    sample_marks: the file, name and digest of each variable that `skep add` has marked as a sample.
    """

    files: set[str] = field(default_factory=set)
    values: set[tuple[str, str]] = field(default_factory=set, repr=False)
    public: list[str] = field(default_factory=list)
    variable_files: set[str] = field(default_factory=set)
    literal_files: set[str] = field(default_factory=set)
    defined: set[tuple[str, str, str]] = field(default_factory=set, repr=False)
    used: set[tuple[str, str | None]] = field(default_factory=set, repr=False)
    sample_marks: set[tuple[str, str, str]] = field(default_factory=set, repr=False)

    def note_sample_marks(self, text: str, file: str) -> None:
        """Record the marks in a file of variables."""
        self.sample_marks.update((file, name, digest) for name, digest in _SAMPLE_MARK.findall(text))

    def samples(self, *, is_env_mounted: bool) -> list[tuple[str, str, str]]:
        """The file, name and value of each used variable that still has its sample value.

        A service that mounts an encrypted `.env` may use each of its variables.
        """
        mounted = self.files if is_env_mounted else ()
        marked = (entry for entry in self.defined if (*entry[:2], _digest(entry[2])) in self.sample_marks)
        return sorted(entry for entry in marked if entry[1:] in self.used or entry[0] in mounted)

    def used_from(self, file: str) -> set[tuple[str, str]]:
        """The names and values that the stack takes from this file."""
        return {(name, value) for source, name, value in self.defined if source == file and (name, value) in self.used}

    def removed_from(self, fault: Fault) -> Fault:
        """The fault without the values, and without their parts."""
        if not self.values:
            return fault
        public = [*self.public, *self.files, *(name for name, _ in self.values)]
        hidden = HiddenValues(lambda: [SpecValues(sorted(self.values), public)])
        return replace(fault, message=hidden.removed_from(fault.message), path=hidden.removed_from(fault.path))

    def is_exposed(self, name: str, value: str, path: str) -> bool:
        """Whether this use of a variable puts an encrypted password into a field that everybody sees."""
        is_shown = path.startswith("services.") and not _HIDDEN_KEYS.search(path)
        return is_shown and (name, value) in self.values and is_password(name, value)

    def marked(self, service: StackService) -> StackService:
        """The service with the `hidden` option. The server hides variables anyway, but cannot tell these texts."""
        shown = "\n".join(
            [*self.public, *service.options.routed_names, str(object_at(service.body, "Labels").get(IMAGE_LABEL))]
        )
        values = {value for _, value in self.values if value not in shown}
        hidden = {part for words in _free_texts(service) for value in values for part in _parts_in(words, value)}
        return replace(service, options=replace(service.options, hidden=tuple(sorted(hidden))))


def _free_texts(service: StackService) -> Iterator[list[str]]:
    """The words of each command of a service, and the values of its labels."""
    container = object_at(service.body, "TaskTemplate", "ContainerSpec")
    for path in (("Command",), ("Args",), ("Healthcheck", "Test")):
        yield [str(word) for word in list_at(container, *path)]
    volumes = (object_at(mount, "VolumeOptions") for mount in list_at(container, "Mounts"))
    for owner in (service.body, container, *volumes):
        yield from ([f"{name}={value}"] for name, value in object_at(owner, "Labels").items())


def _parts_in(words: list[str], value: str) -> list[str]:
    """The texts that give a value away. If splitting a command has cut or unquoted the value, these are all words."""
    if any(value in word for word in words):
        return [value]
    bare = _SHELL_SYNTAX.sub("", value)
    return words if bare and bare in _SHELL_SYNTAX.sub("", "".join(words)) else []

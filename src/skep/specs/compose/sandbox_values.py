"""Keeps an original's encrypted values from its sandbox, and puts the sandbox's own in their place.

`Files` passes each file through here before anything parses it, so a withheld value never enters the reader.
"""

import posixpath
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from skep.model.errors import Fault, InvalidError
from skep.model.folder import ENV_FILE, SUFFIX
from skep.specs.compose.env_edits import EnvText, decode_variables, secret_text
from skep.specs.compose.env_files import variable_mark
from skep.specs.compose.report import Place
from skep.specs.compose.variables import PROJECT_NAME

INHERIT_PATH = "x-skep.inherit"
"""The path of the fault about withheld values."""


class WithheldError(InvalidError):
    """A sandbox neither sets nor inherits these `variables` and `secrets` of its original."""

    def __init__(self, fault: Fault, variables: Collection[str], secrets: Collection[str]) -> None:
        super().__init__([fault])
        self.variables = sorted(variables)
        self.secrets = sorted(secrets)


def own_secret(folder: str, name: str) -> str:
    """The secret that takes the place of the secret `name` in the sandbox of this folder."""
    return f"{folder}.{name}"


@dataclass(slots=True)
class SandboxValues:
    """The values for the sandbox in `directory`. `original` is the directory of its original.

    inherited: the variables and secrets that may arrive. seen: all that the files have.
    own: the sandbox's variables.
    """

    directory: str
    original: str
    inherited: Collection[str]
    own: Mapping[str, str] = field(default_factory=dict, repr=False)
    seen: set[str] = field(default_factory=set)
    _withheld_variables: set[str] = field(default_factory=set)
    _withheld_secrets: set[str] = field(default_factory=set)

    @property
    def folder(self) -> str:
        return posixpath.basename(self.directory)

    @property
    def own_env(self) -> str:
        return f"{self.directory}/{ENV_FILE}"

    @property
    def original_env(self) -> str:
        return f"{self.original}/{ENV_FILE}"

    def is_own(self, path: str) -> bool:
        """Whether a file lies in the sandbox's folder."""
        return path.startswith(f"{self.directory}/")

    def overrides(self, path: str) -> Mapping[str, str]:
        """The values that replace those of this env_file, whether it is encrypted or not."""
        return {} if self.is_own(path) else self.own

    def dotenv(self, path: str, content: bytes, file: str, *, is_encrypted: bool) -> bytes:
        """The content of a `.env`. The original's also gets the variables that only the sandbox has."""
        is_original = path == self.original_env
        if self.is_own(path) or not (is_encrypted or is_original):
            return content
        text = EnvText(decode_variables(content, file), file)
        names = {*text.names(), *(self.own.keys() - {PROJECT_NAME} if is_original else ())}
        values = {name: value for name, value in self.own.items() if name in names}
        return self._replaced(text, values, is_encrypted=is_encrypted)

    def is_own_secret(self, path: str, named_in: str) -> bool:
        """Whether a secret is the sandbox's. The original may have one whose name begins in the same way."""
        return self.is_own(named_in) and posixpath.basename(path).startswith(own_secret(self.folder, ""))

    def secret(self, path: str, file: str, decrypt: Callable[[str], bytes | None], *, is_env: bool) -> bytes | None:
        """The content for a path that may be a secret. One that `is_env` counts as its variables."""
        folder, name = posixpath.split(path.removesuffix(SUFFIX))
        content = decrypt(path)
        if content is None:
            return content
        self.seen.add(name)
        with suppress(FileNotFoundError):
            return decrypt(f"{folder}/{own_secret(self.folder, name)}{SUFFIX}")
        if is_env:
            return self._env_file(content, file, is_inherited=name in self.inherited)
        if name in self.inherited:
            return content
        self._withheld_secrets.add(name)
        return b""

    def _env_file(self, content: bytes, file: str, *, is_inherited: bool) -> bytes:
        """A secret as an env_file. Its format cannot hold every value, so the sandbox's own come from `overrides`."""
        if (text := secret_text(content, is_dotenv=False)) is None:  # a stray password must not pass for a name
            raise InvalidError([Fault("expected NAME=VALUE in each line of a secret that is an env_file", file=file)])
        blanks = {name: "" for name in text.names() if name in self.own}
        return self._replaced(text, blanks, is_encrypted=not is_inherited)

    def _replaced(self, text: EnvText, values: Mapping[str, str], *, is_encrypted: bool) -> bytes:
        """The variables of a file, with these own values. Comments go, since they may have an old password."""
        names = set(text.names())
        self.seen |= names
        filled = {line.name for line in text.lines if line.is_assignment and not line.is_empty}
        withheld = filled.difference(self.own, self.inherited) if is_encrypted else set()
        self._withheld_variables |= withheld
        marks = {f"{variable_mark(name)}\n" for name in names}
        text.lines = [line for line in text.lines if line.is_assignment or line.text in marks or not is_encrypted]
        return text.changed({**values, **dict.fromkeys(withheld)}).encode(errors="surrogateescape")

    def require_decided(self, place: Place) -> None:
        """Raise WithheldError if a value has been withheld. `place` is that of the sandbox's settings."""
        variables = sorted(self._withheld_variables)
        secrets = sorted(self._withheld_secrets)
        if not (variables or secrets):
            return
        names = [*variables, *secrets]
        name = "NAME" if names[1:] else names[0]
        commands = [f"`skep env set {self.folder} {name}`"] if variables else []
        commands += [f"`skep secret set {own_secret(self.folder, name)}`"] if secrets else []
        listed = ", ".join([*variables, *(f"the secret {secret}" for secret in secrets)])
        message = (
            f"the sandbox lacks {listed}, because it gets no encrypted value of {posixpath.basename(self.original)} "
            f"unless it names that. To give it its own, run {' or '.join(commands)}. To share a value that does no "
            f"harm, add it to this list in its x-skep: `inherit: [{name}]`"
        )
        raise WithheldError(Fault(message, INHERIT_PATH, place.file, place.line), variables, secrets)

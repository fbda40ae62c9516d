"""Lists and changes the variables in a stack's `.env`. A change is stored only encrypted."""

import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from skep.installation.env_encryption import env_path, plain_content, prove_encryption, remove_plain_file, with_secret
from skep.installation.folder import Folder, display_path, writing
from skep.installation.secrets import VALUE_BYTES_MAX, Secrets, secret_names
from skep.model.errors import Fault, InvalidError, RefusedError, did_you_mean
from skep.model.folder import ENV_SECRET, SECRETS, SUFFIX
from skep.model.user_text import decode
from skep.specs.compose import ciphertext, sops
from skep.specs.compose.env_edits import EnvText, needs_quotes
from skep.specs.compose.folder import read_folder
from skep.system.files import lock_folder

Values = Mapping[str, str | None]
"""New values by name. None removes a variable."""


@dataclass(frozen=True, slots=True)
class EnvChange:
    """The result of a change.

    was_plain: a plain file was encrypted and removed. stacks: the stack, and the others that the change affects.
    unused: the variables that were set, but reach no service. errors: those of a stack that was invalid before too.
    """

    is_written: bool
    was_plain: bool
    stacks: list[str]
    unused: list[str]
    errors: tuple[Fault, ...]


class _Reading:
    """All stacks of the folder, if the stack's `.env` had this content. Other stacks may read that file too."""

    def __init__(self, secrets: Secrets, stack: str, content: bytes) -> None:
        stacks, self.errors = read_folder(with_secret(secrets, stack, content), secrets.folder.marker.name)
        self.results = {read.spec.name: (read.mark, read.stack.builds) for read in stacks}
        file = f"{SECRETS}/{stack}{ENV_SECRET}{SUFFIX}"
        self._used = {variable for read in stacks for variable in read.stack.encrypted.used_from(file)}

    def arrivals(self, name: str) -> set[str]:
        """The values with which a variable reaches the stacks."""
        return {value for used, value in self._used if used == name}


def variable_names(folder: Folder, stack: str) -> list[str]:
    """The sorted names in the stack's `.env`, plain or encrypted. Raises a SkepError."""
    return _parsed(*_stored(folder, stack)).names()


def change_variables(secrets: Secrets, stack: str, values: Values) -> EnvChange:
    """Make all these changes, or raise a SkepError and make none. The old content stays as a previous secret."""
    plain = env_path(secrets.folder, stack)
    secret = f"{stack}{ENV_SECRET}"
    with writing(secrets.path(secret)), lock_folder(plain.parent):
        old, file = _stored(secrets.folder, stack)
        text = _parsed(old, file)
        _refuse(list(_input_errors(text, values, file)))
        new = text.changed(values).encode()
        if len(new) > VALUE_BYTES_MAX:
            raise RefusedError(f"the variables of a stack may have at most {VALUE_BYTES_MAX} bytes, like each secret")
        before = _Reading(secrets, stack, old)
        after = _Reading(secrets, stack, new)
        _refuse([error for name, errors in after.errors.items() if name not in before.errors for error in errors])
        _refuse(list(_arrival_errors(after, stack, values)))
        unused = [] if stack in after.errors else _unused(secrets, stack, text, values, after)
        if was_plain := plain.exists():
            prove_encryption(secrets, stack, new)
            secrets.put(secret, old)
            remove_plain_file(secrets, stack)
        if new != old:
            secrets.put(secret, new, replace=True)
    affected = {name for name, result in after.results.items() if result != before.results.get(name)}
    return EnvChange(
        was_plain or new != old, was_plain, sorted({stack, *affected}), unused, after.errors.get(stack, ())
    )


def _stored(folder: Folder, stack: str) -> tuple[bytes, str]:
    """The content of the stack's `.env`, which is empty without one, and the name of its file."""
    plain = env_path(folder, stack)
    secret = f"{stack}{ENV_SECRET}"
    if secret not in secret_names(folder):
        return plain_content(plain) if os.path.lexists(plain) else b"", display_path(plain)
    if os.path.lexists(plain):
        raise RefusedError(
            f"{display_path(plain)} exists beside the secret {secret}. Delete that file, or encrypt it with "
            f"`skep secret encrypt-env {stack} --replace`"
        )
    secrets = Secrets.unlock(folder)
    return secrets.get(secret), display_path(secrets.path(secret))


def _parsed(content: bytes, file: str) -> EnvText:
    if tool := "SOPS" if sops.encrypted_type(decode(content, "replace")) else ciphertext.tool_of_file(content):
        raise InvalidError([Fault(f"is encrypted by {tool}; decrypt it first", file=file)])
    try:
        return EnvText(decode(content), file)
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise InvalidError([Fault("invalid character; save the file as UTF-8", file=file, line=line)]) from None


def _refuse(errors: list[Fault]) -> None:
    if errors:
        raise InvalidError([*errors, Fault("nothing was changed")])


def _input_errors(text: EnvText, values: Values, file: str) -> Iterator[Fault]:
    advice = "Pass it as a file, with `skep secret set`"
    for name, value in values.items():
        if value is None:
            if name not in text.names():
                yield Fault(f"has no variable {name}{did_you_mean(name, text.names())}", file=file)
        elif "\0" in value or value.encode(errors="replace").decode() != value:
            yield Fault(f"the value of {name} is not UTF-8 text. {advice}")
        elif "{{" in value:
            yield Fault(f"the value of {name} has {{{{, which a Swarm reads as the start of a template. {advice}")


def _arrival_errors(after: _Reading, stack: str, values: Values) -> Iterator[Fault]:
    """The errors of values that need quotes. Docker's `env_file` takes those for a part of the value."""
    quoted = {name: value for name, value in values.items() if value and needs_quotes(value)}
    if quoted and stack in after.errors:
        yield from after.errors[stack]
        yield Fault(f"correct the stack first, so that skep can check how it reads {', '.join(quoted)}")
    for name, value in quoted.items():
        if after.arrivals(name) - {value}:
            yield Fault(
                f"the value of {name} needs quotes, which an env_file would pass on to the container. "
                f"Add `{name}:` without a value to the `environment` of each service with that env_file"
            )


def _unused(secrets: Secrets, stack: str, text: EnvText, values: Values, after: _Reading) -> list[str]:
    """The new variables without an effect. One may act without a reference: as a profile, or in a mounted secret."""

    def has_effect(name: str) -> bool:
        without = text.changed({**values, name: None}).encode()
        return _Reading(secrets, stack, without).results != after.results

    unreferenced = (name for name, value in values.items() if value is not None and not after.arrivals(name))
    return [name for name in unreferenced if not has_effect(name)]

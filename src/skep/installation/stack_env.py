"""Changes a stack's variables, after reading the stacks that use them with the change."""

import os
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from skep.installation.folder import display_path, writing
from skep.installation.secrets import VALUE_BYTES_MAX, Secrets
from skep.installation.variable_files import DotEnv, VariableFile, other_files
from skep.model.errors import Fault, InvalidError, RefusedError, did_you_mean
from skep.specs.compose.env_edits import EnvText, needs_quotes
from skep.specs.compose.folder import read_folder
from skep.specs.compose.reader import Stack
from skep.specs.compose.sandbox_values import INHERIT_PATH
from skep.specs.compose.templates import stays_text
from skep.system.files import lock_folder

Values = Mapping[str, str | None]
"""New values by name. None removes a variable."""


@dataclass(frozen=True, slots=True)
class EnvChange:
    """The result of a change.

    was_plain: a plain file was encrypted and removed. stacks: the stack, and the others that the change affects.
    unused: the variables that were set, but reach no service. errors: those of a stack that was invalid before too.
    other_files: the names of the variables in each of the stack's other files, apart from its `.env`.
    stack_file: its path in the folder. Empty if the stack is invalid.
    """

    is_written: bool
    was_plain: bool
    stacks: list[str]
    unused: list[str]
    errors: tuple[Fault, ...]
    other_files: Mapping[str, set[str]]
    stack_file: str


class _Reading:
    """The folder's stacks, or `only` some, if the file had this content. No sandbox counts, apart from `stack`.

    dependents: the stacks that another content may change. These read the file, or are invalid.
    """

    def __init__(
        self, secrets: Secrets, stack: str, file: VariableFile, content: bytes, only: Collection[str] | None = None
    ) -> None:
        files = file.folder_with(secrets, content)
        stacks, self.errors = read_folder(files, secrets.folder.marker.name, only=only, sandboxes=[stack])
        self.stack = stack
        self.dependents = {*self.errors, *(read.spec.name for read in stacks if _reads(read.stack, file))}
        self.only = only
        self.results = {read.spec.name: (read.mark, read.stack.builds) for read in stacks}
        self.other_files = {read.spec.name: other_files(read.stack) for read in stacks}
        self.stack_files = {read.spec.name: read.file for read in stacks}
        self._used = {variable for read in stacks for variable in read.stack.encrypted.used_from(file.name)}

    def arrivals(self, name: str) -> set[str]:
        """The values with which a variable reaches the stacks."""
        return {value for used, value in self._used if used == name}


def _reads(stack: Stack, file: VariableFile) -> bool:
    """Whether a stack reads the file, also through a link."""
    root = file.folder.path
    return os.path.realpath(root / file.name) in {os.path.realpath(root / name) for name in stack.files}


def change_variables(secrets: Secrets, stack: str, values: Values, file: VariableFile | None = None) -> EnvChange:
    """Make all these changes in a file, by default the `.env`, or raise a SkepError and make none.

    The old content of a secret stays as a previous file.
    """
    file = file or DotEnv(secrets.folder, stack)
    path = secrets.folder.path / file.name
    with writing(path), lock_folder(secrets.folder.stacks_path):
        old, text = file.read()
        before = _Reading(secrets, stack, file, old)
        others = {name: found for name, found in before.other_files.get(stack, {}).items() if name != file.name}
        _refuse(list(_misplaced([name for name in values if values[name] is None], text, others)))
        _refuse(list(_input_errors(text, values, display_path(path))))
        new = text.changed(values).encode()
        if len(new) > VALUE_BYTES_MAX:
            raise RefusedError(f"the variables of a stack may have at most {VALUE_BYTES_MAX} bytes, like each secret")
        after = _Reading(secrets, stack, file, new, {stack, *before.dependents})
        _refuse([error for name, errors in after.errors.items() if name not in before.errors for error in errors])
        _refuse(list(_arrival_errors(after, stack, values)))
        unused = [] if stack in after.errors else _unused(secrets, file, text, values, after)
        _refuse(list(_misplaced(unused, text, others)))
        was_plain = isinstance(file, DotEnv) and file.encrypt(secrets, old, new)
        if new != old:
            file.write(secrets, new)
    affected = {name for name, result in after.results.items() if result != before.results.get(name)}
    errors = after.errors.get(stack, ())
    stack_file = after.stack_files.get(stack, "")
    return EnvChange(was_plain or new != old, was_plain, sorted({stack, *affected}), unused, errors, others, stack_file)


def _misplaced(names: list[str], text: EnvText, others: Mapping[str, set[str]]) -> Iterator[Fault]:
    """An error for each other file that has some of these variables, while the text does not."""
    for file, defined in others.items():
        if found := sorted(defined.intersection(names).difference(text.names())):
            yield Fault(f"the stack takes {', '.join(found)} from another file: pass `--file {file}`")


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
        elif not stays_text(value):
            yield Fault(f"the value of {name} has {{{{, which a Swarm reads as the start of a template. {advice}")


def _arrival_errors(after: _Reading, stack: str, values: Values) -> Iterator[Fault]:
    """The errors of values that need quotes. Docker's `env_file` takes those for a part of the value."""
    quoted = {name: value for name, value in values.items() if value and needs_quotes(value)}
    if quoted and any(error.path != INHERIT_PATH for error in after.errors.get(stack, ())):
        yield from after.errors[stack]
        yield Fault(f"correct the stack first, so that skep can check how it reads {', '.join(quoted)}")
    for name, value in quoted.items():
        if after.arrivals(name) - {value}:
            yield Fault(
                f"the value of {name} needs quotes, which an env_file would pass on to the container. "
                f"Add `{name}:` without a value to the `environment` of each service with that env_file"
            )


def _unused(secrets: Secrets, file: VariableFile, text: EnvText, values: Values, after: _Reading) -> list[str]:
    """The new variables without an effect.

    Compose's own variables act without a reference, so each is tried alone. The others do so only in a mounted file,
    where all of them act. So one reading decides for them.
    """

    def has_effect(names: list[str]) -> bool:
        without = text.changed({**values, **dict.fromkeys(names)}).encode()
        return _Reading(secrets, after.stack, file, without, after.only).results != after.results

    unreferenced = [name for name, value in values.items() if value is not None and not after.arrivals(name)]
    groups = [[name] for name in unreferenced if name.startswith("COMPOSE_")]
    groups.append([name for name in unreferenced if not name.startswith("COMPOSE_")])
    return [name for group in groups if group and not has_effect(group) for name in group]

"""Compares a stack's secrets with the project's files. An update adds variables, and changes none."""

import re
import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from skep.installation.checkout import git_output
from skep.installation.projects.addresses import is_blank_address
from skep.installation.projects.development import is_for_developers
from skep.installation.projects.project import ProjectFiles
from skep.installation.projects.published import Published, committed_text, published_in_settings, sample_marks
from skep.installation.projects.sketch import KeptSecret, Sketch
from skep.model.folder import ENV_SECRET
from skep.model.user_text import decode
from skep.specs.compose.encrypted_values import sample_mark
from skep.specs.compose.env_edits import EnvText, Line, LiteralText, decode_variables
from skep.specs.compose.env_files import parse_dotenv
from skep.specs.compose.host import absolute
from skep.specs.compose.password_texts import (
    is_password_variable,
    passwords_in_settings,
    passwords_of,
    settings_passwords,
)
from skep.specs.compose.report import Report


@dataclass(slots=True)
class SecretChanges:
    """Collects the changes of one update.

    old_words, new_words: the words in the copies of the Compose files, and in the project's own.
    references: the variables that stand for the copies' passwords, or that the stack supplies.
    notes: the variables and secrets that are added. warnings: the differences that stay.
    """

    stack: str
    old_words: Collection[str]
    new_words: Collection[str]
    references: Collection[str] = ()
    notes: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)

    def merged_dotenv(self, kept: KeptSecret | None, files: ProjectFiles, path: str) -> bytes:
        """The stack's `.env` with the new variables of the project's. Raises InvalidError or RefusedError."""
        file = files.relative(path)
        local = EnvText(decode_variables(files.content(path), file), file)
        values = variables_of(local)
        committed = committed_text(path)
        published = {word for name, value in values.items() for word in passwords_of(name, value) if word in committed}
        marks = sample_marks(values, Published(frozenset(published)))
        marked = local.joined([*(line.text for line in local.lines), marks]).encode()
        return self._merged(self.stack + ENV_SECRET, kept or KeptSecret(b""), marked, files, path)

    def merged_secrets(self, sketch: Sketch, absent: Collection[str]) -> dict[str, bytes]:
        """The values that the sketch's secrets get. `absent` are the files that this computer lacks."""
        files = sketch.project.files
        values = dict(sketch.secrets)
        for name, local in sketch.secrets.items():
            if name.endswith(ENV_SECRET):
                continue
            file = sketch.origins[name]
            path = absolute(files.root, file)
            kept = sketch.previous.secrets.get(name)
            if kept is None:
                self.notes.append(f"Encrypted {file} as the new secret {name}.")
            elif file in absent:
                values[name] = kept.value
            elif kept.services:
                values[name] = self._merged(name, kept, local, files, path)
            else:
                values[name] = kept.value
                self._compare_file(name, kept.value, local, path)
        return values

    def _merged(self, secret: str, kept: KeptSecret, local: bytes, files: ProjectFiles, path: str) -> bytes:
        """A secret's variables with the new ones of its file."""
        file = files.relative(path)
        is_ignored = files.is_ignored(path)
        ours = env_text(secret, kept.value)
        theirs = type(ours)(decode_variables(local, file), file)
        new = [name for name in theirs.names() if name not in ours.names()]
        removed = _assigned_names(kept.earlier)
        taken = [name for name in new if name not in removed and (not is_ignored or self._is_newly_used(name))]
        if left := [name for name in new if name not in taken]:
            self.warnings.append(f"the stack lacks {', '.join(left)} of {file}. {self._advice(secret, left)}")
        self._compare_variables(secret, ours, variables_of(theirs), file)
        self._name_dropped(secret, set(ours.names()).difference(theirs.names()), path, file)
        if not taken:
            return kept.value
        self.notes.append(f"Added the new variables of {file}: {', '.join(taken)}.")
        added = [line for line in theirs.lines if _belongs_to(line, taken)]
        return ours.joined(line.text for line in (*ours.lines, *added)).encode()

    def _is_newly_used(self, name: str) -> bool:
        """Whether the Compose files have gained a variable. An ignored file also has a developer's own, like DEBUG."""
        return name in self.new_words and name not in self.old_words

    def _compare_variables(self, secret: str, text: EnvText, theirs: Mapping[str, str], file: str) -> None:
        """Name the values that differ, except the project's samples, empty passwords and developers' values."""
        ours = variables_of(text)
        marks = "".join(line.text for line in text.lines if not line.name)
        differing = [
            name
            for name, value in theirs.items()
            if ours.get(name, value) != value and sample_mark(name, value).strip() not in marks
            if value or not is_password_variable(name, ours[name])
            if not (is_for_developers(name, value) or is_blank_address(name, value))
        ]
        if differing:
            fact = f"the stack keeps its own {', '.join(differing)}, although {file} has other values"
            self.warnings.append(f"{fact}. {self._advice(secret, differing)}")

    def _name_dropped(self, secret: str, only_ours: set[str], path: str, file: str) -> None:
        """Name the variables that the project has deleted. Only its history tells them from the user's own."""
        unused = only_ours.difference(self.references, self.new_words)
        if unused and (dropped := sorted(unused & _deleted_names(Path(path)))):
            advice = f"If nothing needs them, run `{env_command('unset', self.stack, secret, dropped)}`"
            self.warnings.append(f"the stack keeps {', '.join(dropped)}, which {file} no longer has. {advice}")

    def _advice(self, secret: str, names: Sequence[str]) -> str:
        return f"To set a variable, run `{env_command('set', self.stack, secret, names[:1])}`"

    def _compare_file(self, secret: str, kept: bytes, local: bytes, path: str) -> None:
        """Name a file that differs in more than its published passwords. Taking it would put them back."""
        ours = decode(kept, "replace")
        theirs = decode(local, "replace")
        known = Published(frozenset(published_in_settings(path)))
        samples = {one for one in passwords_in_settings(theirs) - passwords_in_settings(ours) if one in known}
        is_sample = len(theirs.split()) == 1 and (theirs.strip() in known or committed_text(path) == theirs)
        if kept == local or is_sample or (samples and _without_passwords(ours) == _without_passwords(theirs)):
            return
        fact = f"the stack keeps its secret {secret}, although its file differs"
        command = f"skep secret set {secret} --replace --raw < "
        if samples:
            advice = f"Save `skep secret get {secret}` to a file, change that, and run `{command}FILE`"
            self.warnings.append(f"{fact}. That file has published passwords. {advice}")
        else:
            self.warnings.append(f"{fact}. To take that, run `{command}{shlex.quote(path)}`")


def _without_passwords(settings: str) -> str:
    for password in reversed(settings_passwords(settings)):
        settings = settings[: password.span[0]] + settings[password.span[1] :]
    return settings


def env_command(verb: str, stack: str, secret: str, names: Sequence[str]) -> str:
    """The `skep env` command for variables in one of a stack's secrets."""
    flags = [] if secret.endswith(ENV_SECRET) else ["--file", secret]
    return shlex.join(["skep", "env", verb, stack, *flags, *names])


def env_text(secret: str, content: bytes) -> EnvText:
    """A secret's variables. Only the stack's `.env` has quotes. Raises InvalidError."""
    form = EnvText if secret.endswith(ENV_SECRET) else LiteralText
    return form(decode_variables(content, secret), secret)


def words_in(contents: Iterable[bytes]) -> set[str]:
    """The words of Compose files that may be names of variables."""
    return {word for content in contents for word in re.findall(r"\w+", decode(content, "replace"))}


def as_dotenv(literal: bytes, secret: str) -> bytes:
    """A secret that services read literally, with the quotes of a project's file. Raises InvalidError."""
    return EnvText("", secret).changed(variables_of(env_text(secret, literal))).encode()


def _assigned_names(contents: Iterable[bytes]) -> set[str]:
    """The variables in a secret's earlier values, which may be no valid files of variables."""
    return {name for content in contents for name in re.findall(r"([\w.-]+)[ \t]*=", decode(content, "replace"))}


def _deleted_names(path: Path) -> set[str]:
    """The variables whose lines some commit has deleted from a file."""
    options = ("--patch", "--format=", "--no-color", "--no-ext-diff", "--no-textconv")
    history = git_output(path.parent, "log", *options, "--", f":(literal){path.name}") or ""
    return set(re.findall(r"(?m)^-(?:export )?([\w.-]+)[ \t]*=", history))


def variables_of(text: EnvText) -> dict[str, str]:
    """The values, as a service gets them."""
    if isinstance(text, LiteralText):
        return {line.name: line.text.removesuffix("\n").partition("=")[2] for line in text.lines if line.is_assignment}
    values: dict[str, str] = {}
    list(parse_dotenv("".join(line.text for line in text.lines), "", {}, values, Report(as_compose=True)))
    return values


def _belongs_to(line: Line, names: Collection[str]) -> bool:
    """Whether a line sets one of these variables, or is a comment on it, as the mark of a sample password is."""
    return line.name in names if line.name else any(word in names for word in line.text.split())

"""Lists the published passwords in a sketch's secrets, with the services that get each, and replaces them there."""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from urllib.parse import unquote

from skep.installation.projects.kept_secrets import env_text, variables_of
from skep.installation.projects.project import Project, escaped
from skep.installation.projects.published import (
    Published,
    committed_text,
    published_in_settings,
    variables_in,
    written_variables,
)
from skep.installation.projects.sketch import Sketch
from skep.model.databases.databases import is_within
from skep.model.folder import ENV_SECRET
from skep.model.user_text import decode
from skep.specs.compose.encrypted_values import sample_mark
from skep.specs.compose.host import absolute
from skep.specs.compose.mounts import RELATIVE
from skep.specs.compose.password_kinds import PasswordKind, is_for_storage, kind_of
from skep.specs.compose.password_texts import (
    is_password_variable,
    passwords_in,
    passwords_of,
    settings_passwords,
)
from skep.specs.compose.shapes import Section


@dataclass(frozen=True, slots=True)
class Held:
    """A published password in a secret.

    name: that of its variable, its setting or its file. text: as it is written, which in a URL may be encoded.
    span: its indexes in a secret that is no file of variables.
    """

    secret: str
    name: str
    text: str = field(repr=False)
    value: str = field(repr=False)
    kind: PasswordKind
    span: tuple[int, int] | None = None


@dataclass(frozen=True, slots=True)
class Sample:
    """The places of one published password that must stay equal. `purpose` is DATABASE, LOGIN, KEY or OUTSIDE."""

    value: str = field(repr=False)
    purpose: PasswordKind
    places: Sequence[Held]
    services: frozenset[str]

    @property
    def names(self) -> list[str]:
        """The names of its places. A whole password comes before one in a URL."""
        ordered = sorted(self.places, key=lambda held: not is_password_variable(held.name, held.text))
        return list(dict.fromkeys(held.name for held in ordered))

    @property
    def kinds(self) -> set[PasswordKind]:
        return {held.kind for held in self.places}


def find_samples(sketch: Sketch) -> list[Sample]:
    """The samples in a new stack's secrets. A key, a login and a database's password are apart even if equal."""
    places = [held for secret in sketch.secrets for held in _held_in(sketch, secret)]
    of_databases = {held.value for held in places if held.kind is PasswordKind.DATABASE}
    groups: dict[tuple[str, PasswordKind], list[Held]] = {}
    for held in places:
        groups.setdefault((held.value, _purpose(held, is_databases=held.value in of_databases)), []).append(held)
    return [
        Sample(value, purpose, group, frozenset(name for held in group for name in _readers(sketch, held)))
        for (value, purpose), group in groups.items()
    ]


def _purpose(held: Held, *, is_databases: bool) -> PasswordKind:
    if is_databases and (held.kind is PasswordKind.PLAIN or is_for_storage(held.name)):
        return PasswordKind.DATABASE
    if held.kind in (PasswordKind.TOKEN, PasswordKind.DERIVED):
        return PasswordKind.KEY
    return PasswordKind.LOGIN if held.kind is PasswordKind.PLAIN else held.kind


def _variables(sketch: Sketch, secret: str) -> Mapping[str, str]:
    if secret.endswith(ENV_SECRET):
        return written_variables(decode(sketch.secrets[secret]).replace("\r\n", "\n"))
    return variables_of(env_text(secret, sketch.secrets[secret]))


def _held_in(sketch: Sketch, secret: str) -> Iterator[Held]:
    text = decode(sketch.secrets[secret], "replace")
    if secret.endswith(ENV_SECRET) or secret in sketch.readers:
        for name, value in _variables(sketch, secret).items():
            is_marked = sample_mark(name, value).strip() in text
            for password in sorted(passwords_of(name, value)):
                if is_marked or password in sketch.published:
                    yield Held(secret, name, password, _decoded(password, value), kind_of(name, value))
    elif text.encode() == sketch.secrets[secret] and "\0" not in text:
        yield from _held_in_file(sketch, secret, text)


def _decoded(password: str, whole: str) -> str:
    return unquote(password) if "://" in whole and password != whole else password


def _held_in_file(sketch: Sketch, secret: str, text: str) -> Iterator[Held]:
    """The samples in a file of settings, or the file itself if it has nothing but a password."""
    path = absolute(sketch.project.files.root, sketch.origins[secret])
    found = list(settings_passwords(text))
    known = Published(sketch.published.of_project.union(published_in_settings(path) if found else ()))
    for name, context, (start, end) in found:
        if (password := text[start:end]) in known:
            kind = kind_of(name, context)
            yield Held(
                secret, name or sketch.origins[secret], password, _decoded(password, context), kind, (start, end)
            )
    if not found and len(words := text.split()) == 1 and (words[0] in known or committed_text(path) == text):
        definitions = sketch.project.document.section("secrets").items()
        keys = [key for key, definition in definitions if definition.get("file") == path]
        names = (re.sub(r"\W", "_", name) for name in (*keys, posixpath.basename(path).partition(".")[0]))
        if name := next((name for name in names if is_password_variable(name, words[0])), ""):
            start = text.index(words[0])
            yield Held(secret, name, words[0], words[0], kind_of(name, words[0]), (start, start + len(words[0])))


def _readers(sketch: Sketch, held: Held) -> Iterator[str]:
    """The services that get a password from this place."""
    project = sketch.project
    is_dotenv = held.secret.endswith(ENV_SECRET)
    path = absolute(project.files.root, sketch.origins[held.secret])
    for name, service in project.services.items():
        if is_dotenv:
            gets_it = _refers(sketch, name, held) or _reads_from_dotenv(project, name, held.name)
        else:
            gets_it = _mounts(project, service, path) or name in sketch.readers.get(held.secret, ())
        if gets_it:
            yield name


def _mounts(project: Project, service: Section, path: str) -> bool:
    sources = [mount["source"] for mount in service.get("volumes", ()) if RELATIVE in mount]
    for kind in ("secrets", "configs"):
        sources += (project.document.section(kind, one["source"]).get("file", "") for one in service.get(kind, ()))
    return any(source and is_within(path, source) for source in sources)


def _refers(sketch: Sketch, service: str, held: Held) -> bool:
    """Whether a service's variables, commands or secrets have the value of a variable of `.env`."""
    definition = sketch.project.services[service]
    if any(f"${{{held.name}:?}}" in text for text in sketch.supplied.get(service, {}).values()):
        return True
    secrets = (sketch.project.document.section("secrets", one["source"]) for one in definition.get("secrets", ()))
    if any(secret.get("environment") == held.name for secret in secrets):
        return True
    commands = [" ".join(definition.get(key, ())) for key in ("command", "entrypoint")]
    environment = definition.section("environment")
    written = [(name, value) for name, value in environment.items() if value and environment.at(name).path]
    values = [*written, *(("", command) for command in commands)]
    is_login = held.kind is PasswordKind.LOGIN
    return any(
        held.text in passwords_of(name, value) and (is_login or kind_of(name, value) in _alike(held.kind))
        for name, value in values
    ) or any(re.search(rf"\$\{{?{re.escape(held.name)}\b", environment.at(name).template) for name, _ in written)


def _alike(kind: PasswordKind) -> set[PasswordKind]:
    """The kinds of the places in a Compose file that share a variable with a password of this kind."""
    if kind is PasswordKind.KEY:
        return {kind}
    return set(PasswordKind) - {PasswordKind.KEY, PasswordKind.LOGIN}


def _reads_from_dotenv(project: Project, service: str, variable: str) -> bool:
    """Whether a service gets a variable of the project's own `.env` with that whole file, and has no other value."""
    definition = project.services[service]
    is_env_file = any(source["path"] == project.dotenv for source in project.env_files.get(service, ()))
    environment = definition.section("environment")
    is_shadowed = variable in environment and bool(environment.at(variable).path)
    is_own = variable in variables_in(decode(project.texts.get(project.dotenv, b""), "replace"))
    return is_own and not is_shadowed and (is_env_file or _mounts(project, definition, project.dotenv))


def replace_samples(sketch: Sketch, values: Mapping[Held, str]) -> None:
    """Write new passwords into the sketch's secrets. The marks stay, since they tell updates the old values."""
    for secret in {held.secret for held in values}:
        own = {held: value for held, value in values.items() if held.secret == secret}
        if spans := {held.span: value for held, value in own.items() if held.span}:
            sketch.secrets[secret] = _edited(sketch.secrets[secret].decode(), spans).encode()
        else:
            sketch.secrets[secret] = _with_variables(
                sketch, secret, {(held.name, held.text): own[held] for held in own}
            )


def _with_variables(sketch: Sketch, secret: str, new: Mapping[tuple[str, str], str]) -> bytes:
    """A file of variables with new passwords, by name and old text. A line of `.env` keeps its references."""

    def replaced(name: str, template: str) -> str:
        found = passwords_in(name, template)
        return _edited(template, {one.span: new[name, one.text] for one in found if (name, one.text) in new})

    text = env_text(secret, sketch.secrets[secret])
    old = _variables(sketch, secret)
    lines = []
    changed = {}
    for line in text.lines:
        value = old.get(line.name, "")
        is_changed = line.is_assignment and any(name == line.name for name, _ in new)
        head, equals, template = line.text.partition("=")
        if is_changed and secret.endswith(ENV_SECRET) and "${" in template and "${" not in value:
            lines.append(head + equals + replaced(line.name, template))
            continue
        lines.append(line.text)
        if is_changed:
            changed[line.name] = replaced(line.name, escaped(value)).replace("$$", "$")
    return env_text(secret, text.joined(lines).encode()).changed(changed).encode()


def _edited(text: str, values: Mapping[tuple[int, int], str]) -> str:
    for (start, end), value in sorted(values.items(), reverse=True):
        text = text[:start] + value + text[end:]
    return text

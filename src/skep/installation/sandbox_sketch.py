"""Sketches the file and the values of a sandbox, for `skep add --sandbox-of`."""

import io
import re
import secrets as random
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from ruamel.yaml import YAML
from ruamel.yaml.comments import CommentedSeq, TaggedScalar

from skep.installation.copies import project_folders
from skep.installation.projects.published import sample_variables
from skep.installation.projects.trial import with_changes
from skep.installation.secrets import Secrets
from skep.installation.stack_files import folder_files
from skep.model.domains.address_map import name_pattern
from skep.model.domains.domains import split_domain
from skep.model.domains.passwords import PASSWORD_VARIABLE
from skep.model.errors import InvalidError
from skep.model.folder import ENV_SECRET, STACK_FILE_NAMES
from skep.model.stack import StackService
from skep.planner.sandboxes.addresses import host_names
from skep.planner.sandboxes.fills import RESTORED_NAMES, restored_passwords
from skep.specs.compose.encrypted_values import is_password
from skep.specs.compose.env_edits import EnvText
from skep.specs.compose.folder import FolderStack, read_sandbox
from skep.specs.compose.sandbox_values import WithheldError, own_secret
from skep.specs.compose.shapes import EXTENSION
from skep.specs.compose.variables import PROJECT_NAME
from skep.specs.hidden_values import looks_secret

_STACK_NAME = f"${{{PROJECT_NAME}}}"

_BESIDE_NAMES = re.compile(r"(?:https?://|localhost|127\.0\.0\.1|[/, ])*")
"""All that a list of addresses has apart from its names. Such a value tells nothing secret."""

_KEY_NAME = re.compile(r"(?:^|_)(?:KEYS?|SALT|PEPPER|DSN|WEBHOOK|HOOK|SID|PIN|PW)(?:_|$)", re.IGNORECASE)
"""Further names of values that may open something, beside those of passwords."""

_SWITCH = re.compile(r"true|false|yes|no|on|off|none|null|0|1", re.IGNORECASE)
_SMALL_NUMBER = re.compile(r"-?\d{1,5}")

_NAMES_IN_A_LINE = 5

_HEADING = """\
# A sandbox: a closed copy of {of}. This file overrides the file of {of}, and follows its changes.
# Of the encrypted values of {of}, it gets only those that `inherit` names.
"""


def new_password() -> str:
    """A random value that needs no quotes in a file, a URL or a shell."""
    return random.token_hex(16)


@dataclass
class SandboxSketch:
    """The sandbox `name` of the `original`, with the answers so far. Without a `domain`, it gets none.

    variables, secrets: its own values, by the names that the original has for them.
    """

    name: str
    original: FolderStack
    domain: str = ""
    inherited: list[str] = field(default_factory=list)
    variables: dict[str, str] = field(default_factory=dict, repr=False)
    secrets: dict[str, bytes] = field(default_factory=dict, repr=False)
    _password: str = field(default_factory=new_password, repr=False)

    # --- Domains

    @cached_property
    def _routed(self) -> list[StackService]:
        return [service for service in self.original.spec.contents.services if service.options.domains]

    @property
    def has_password(self) -> bool:
        return bool(self.domain and self._routed)

    @property
    def suits_previews(self) -> bool:
        """Whether each preview gets a domain of its own."""
        return not self.has_password or _STACK_NAME in self._main_name

    @cached_property
    def _main_name(self) -> str:
        """The domain, with a variable in place of the sandbox's name in its first part."""
        first, dot, rest = self.domain.partition(".")
        return re.sub(rf"(?<![^-]){re.escape(self.name)}(?![^-])", lambda _: _STACK_NAME, first, count=1) + dot + rest

    @cached_property
    def _names(self) -> Mapping[str, str]:
        """The sandbox's name for each of the original's. The shortest of its services' first names gets `domain`."""
        if not self.has_password:
            return {}
        firsts = sorted({_first_name(service) for service in self._routed}, key=lambda name: (len(name), name))
        own = {name: f"{_prefix(name, firsts[1:])}-{self._main_name}" for name in firsts[1:]}
        own[firsts[0]] = self._main_name
        others = {
            split_domain(name)[0]: own[_first_name(service)]
            for service in self._routed
            for name in service.options.routed_names
        }
        return others | own

    def _domains_of(self, service: StackService) -> list[str]:
        return list(
            dict.fromkeys(self._names[name] + path for name, path in map(split_domain, service.options.domains))
        )

    # --- Values

    def _values(self, name: str) -> list[str]:
        """The original's values of a variable, which may be in several files."""
        return [value for _, defined, value in self.original.stack.encrypted.defined if defined == name]

    def harmless(self, names: Iterable[str], root: Path) -> list[str]:
        """Those of these variables that the sandbox may inherit unasked. `root` is the installation's folder.

        They are no passwords, and have a sample of the project, a service's name, a name that a restore needs, or
        nothing but addresses, which the reader replaces.
        """
        samples = {pair for project in project_folders(root, self.original) for pair in sample_variables(project)}
        services = self.original.stack.project.section("services")

        def is_harmless(name: str, value: str) -> bool:
            if is_password(name, value) or (_KEY_NAME.search(name) and not _SWITCH.fullmatch(value)):
                return False
            is_public = (name, value) in samples or value in services or self._is_address(value)
            return is_public or name in self._database_names

        known = ((name, self._values(name)) for name in names)
        return [name for name, values in known if values and all(is_harmless(name, value) for value in values)]

    def _is_address(self, value: str) -> bool:
        """Whether a value has domains of the original for which the sandbox has its own, and nothing else."""
        rest, count = name_pattern(host_names(self.original.spec.contents)).subn(r"\g<login>", value)
        return bool(self.has_password and count and _BESIDE_NAMES.fullmatch(rest))

    @cached_property
    def _database_names(self) -> set[str]:
        """The variables from which a database takes its name, or that of its user."""
        found = set()
        for service in self.original.stack.project.section("services").values():
            environment = service.section("environment")
            for variable in environment.keys() & RESTORED_NAMES:
                found |= {variable, *re.findall(r"\$\{?(\w+)", environment.at(variable).template)}
        return found

    def is_switch(self, name: str) -> bool:
        """Whether this variable is only true, false or a small number."""
        values = self._values(name)
        patterns = (_SWITCH,) if looks_secret(name) else (_SWITCH, _SMALL_NUMBER)
        return bool(values) and all(any(pattern.fullmatch(value) for pattern in patterns) for value in values)

    def is_database_password(self, name: str) -> bool:
        """Whether this variable has a password that a database gets back with the original's data."""
        read = self.original.stack
        passwords = {
            read.project.section("services", service.name, "environment").get(variable)
            for service in read.contents.services
            for variable in restored_passwords(service.options.database)
        }
        return any(value and value in passwords for value in self._values(name))

    def own_secrets(self) -> dict[str, bytes]:
        """The secrets to write, with the `.env`."""
        password = {PASSWORD_VARIABLE: self._password} if self.has_password else {}
        dotenv = EnvText("", "").changed(password | self.variables)
        files = {own_secret(self.name, name): value for name, value in self.secrets.items()}
        return files | ({self.name + ENV_SECRET: dotenv.encode(errors="surrogateescape")} if dotenv else {})

    # --- The file

    def files(self) -> dict[str, bytes]:
        """The files of the sandbox's folder."""
        of = self.original.spec.name
        inherited = CommentedSeq(self.inherited)
        if len(inherited) <= _NAMES_IN_A_LINE:
            inherited.fa.set_flow_style()
        settings = {"sandbox_of": of, "inherit": inherited}
        if self.has_password:
            settings["password"] = f"${{{PASSWORD_VARIABLE}}}"
        services = dict(self._overrides())
        yaml = YAML()
        yaml.indent(mapping=2, sequence=4, offset=2)
        text = io.StringIO()
        yaml.dump({EXTENSION: settings, **({"services": services} if services else {})}, text)
        return {STACK_FILE_NAMES[0]: (_HEADING.format(of=of) + text.getvalue()).encode()}

    def _overrides(self) -> Iterator[tuple[str, dict[str, object]]]:
        """The services that need their own domain, or none."""
        for service in self._routed:
            yield service.name, {EXTENSION: {"domain": _single(self._domains_of(service) if self.domain else [])}}

    # --- The trial

    def read(self, unlocked: Secrets) -> FolderStack:
        """The sandbox as a deploy would read it. Raises InvalidError, which may be a WithheldError."""
        folder = unlocked.folder
        files = with_changes(folder_files(folder, unlocked), self.name, self.files(), self.own_secrets())
        return read_sandbox(files, folder.marker.name, self.name, self.name)

    def undecided(self, unlocked: Secrets) -> tuple[Sequence[str], Sequence[str]]:
        """The variables and the secrets of the original that are neither set nor inherited."""
        try:
            self.read(unlocked)
        except WithheldError as error:
            return error.variables, error.secrets
        except InvalidError:
            pass  # only an edit of the file helps
        return (), ()


def _first_name(service: StackService) -> str:
    return split_domain(service.options.domains[0])[0]


def _prefix(name: str, names: Sequence[str]) -> str:
    """A label that tells a host name from the other `names`: its first part, or else all of them."""
    first = name.partition(".")[0]
    is_unique = sum(one.partition(".")[0] == first for one in names) == 1
    return first if is_unique else name.replace(".", "-")


def _single(domains: list[str]) -> object:
    """The value of `domain` in a file."""
    if not domains:
        return TaggedScalar("null", tag="!reset")
    return domains if domains[1:] else domains[0]

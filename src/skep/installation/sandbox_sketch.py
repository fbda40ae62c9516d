"""Sketches the file and the values of a sandbox, for `skep add --sandbox-of`."""

import io
import re
import secrets as random
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from ruamel.yaml import YAML
from ruamel.yaml.comments import CommentedSeq, TaggedScalar

from skep.installation.projects.trial import with_changes
from skep.installation.secrets import Secrets
from skep.installation.stack_files import folder_files
from skep.model.domains.domains import split_domain
from skep.model.domains.passwords import PASSWORD_VARIABLE
from skep.model.errors import InvalidError
from skep.model.folder import ENV_SECRET, STACK_FILE_NAMES
from skep.model.stack import StackService
from skep.planner.sandboxes.addresses import name_pattern
from skep.planner.sandboxes.fills import restored_passwords
from skep.specs.compose.env_edits import EnvText
from skep.specs.compose.folder import FolderStack, read_sandbox
from skep.specs.compose.release_jobs import release_job_names
from skep.specs.compose.sandbox_values import WithheldError, own_secret
from skep.specs.compose.shapes import EXTENSION
from skep.specs.compose.variables import PROJECT_NAME
from skep.specs.hidden_values import looks_secret

_STACK_NAME = f"${{{PROJECT_NAME}}}"

_BESIDE_NAMES = re.compile(r"(?:https?://|localhost|127\.0\.0\.1|[/, ])*")
"""All that a list of addresses has apart from its names. Such a value tells nothing secret."""

_PLAIN_ADDRESS = re.compile(r"[\w:/.,=?&%~+ -]+", re.ASCII)
"""A value that stays as it is between double quotes."""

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
    readdressed: the variables whose values it takes, with its own domain in place of the original's.
    """

    name: str
    original: FolderStack
    domain: str = ""
    inherited: list[str] = field(default_factory=list)
    variables: dict[str, str] = field(default_factory=dict, repr=False)
    secrets: dict[str, bytes] = field(default_factory=dict, repr=False)
    readdressed: list[str] = field(default_factory=list)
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

    def _own_address(self, value: str, beside: re.Pattern[str] = _BESIDE_NAMES) -> str:
        """The value with the sandbox's names, if it has the original's, and the rest matches `beside`. Otherwise ""."""
        if not self._names:
            return ""
        pattern = name_pattern(self._names)
        rest, count = pattern.subn("", value)
        is_address = count and beside.fullmatch(rest)
        return pattern.sub(lambda match: self._names[match[0].lower()], value) if is_address else ""

    # --- Values

    def _values(self, name: str) -> list[str]:
        """The original's values of a variable, which may be in several files."""
        return [value for _, defined, value in self.original.stack.encrypted.defined if defined == name]

    @property
    def addresses(self) -> Mapping[str, str]:
        """The variables that get the sandbox's domain. Those that have nothing but addresses need no question."""
        found = {
            name: own
            for _, name, value in sorted(self.original.stack.encrypted.defined)
            if (own := self._own_address(value, _PLAIN_ADDRESS if name in self.readdressed else _BESIDE_NAMES))
        }
        return {name: own for name, own in found.items() if name not in (*self.variables, *self.inherited)}

    def has_address(self, name: str) -> bool:
        """Whether this variable has a domain of the original, which the sandbox's can replace."""
        return any(self._own_address(value, _PLAIN_ADDRESS) for value in self._values(name))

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
        dotenv += "".join(f'{name}="{value}"\n' for name, value in self.addresses.items())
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
        """The services that need their own domain, or their own addresses in variables."""
        project = self.original.stack.project
        routed = {service.name: service for service in self._routed}
        for name, service in project.section("services").without(*release_job_names(project)).items():
            written = service.section("environment")
            variables = (
                (variable, self._own_address(value or ""))
                for variable, value in written.items()
                if written.at(variable).path and not self._takes_address(written.at(variable).template)
            )
            override: dict[str, object] = {}
            if environment := {variable: value for variable, value in variables if value}:
                override["environment"] = environment
            if name in routed:
                override[EXTENSION] = {"domain": _single(self._domains_of(routed[name]) if self.domain else [])}
            if override:
                yield name, override

    def _takes_address(self, template: str) -> bool:
        """Whether a value refers to one of the sandbox's own variables."""
        return any(name in self.addresses or name in self.variables for name in re.findall(r"\$\{?(\w+)", template))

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

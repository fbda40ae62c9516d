"""The values of specs that viewers must not see, and their removal from the texts of engines and plugins.

Such a text repeats a value whole, quoted, or in parts. Values that any text may contain by chance, such as `true`,
stay. So do those that the spec shows anyway, such as the image's name: hiding them would only give them away.

`SpecValues` indexes the values of one spec. `HiddenValues` combines several, and searches a text in each way that its
quoting can be undone (`unescaping.py`). Most callers need only `HiddenValues.removed_from_errors`.
"""

import base64
import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import cached_property
from itertools import chain, pairwise, product
from urllib.parse import unquote

from skep.model.domains.passwords import login_tokens
from skep.model.json import Json, JsonObject, list_at, value_at
from skep.model.spec import GroupSpec, Spec, StackSpec, WorkloadSpec
from skep.model.stack import ServiceOptions, StackService
from skep.specs.redaction import HIDDEN, redacted
from skep.specs.stack_service import workload_of
from skep.specs.unescaping import readings

# --- Names and texts that look like logins

_SECRET_NAME = re.compile(
    r"passw|pass(?![a-z])|passphrase|pwd|secret|token|jwt|credential|key$|login|\bauth|basicauth|\.Init(\[|$)"
    r"|(user|custom)_?data",
    re.I,
)
_SECRET_WORD = r"passw|pass(?![a-z])|passphrase|secret|token|jwt|credential|(?:api|access|private)[-_]?key"
_SECRET_TEXT = re.compile(
    rf"({_SECRET_WORD})([a-z_-]{{64}}|[a-z_-]*+\W{{0,3}}[=:,\s])"
    r"|pwd\W{0,2}[=:,]|\b(authorization|bearer)\b|(^|[\s\"'])(-u|--user)\W{0,4}[^\s\":]{1,256}+:[^\s\"]"
    r"|\"(Init|user_?data|custom_?data)\":|://[^/@\s\":]*+:[^/@\s\"]++@"
    r"|\b(mysql|mariadb).{0,200}[\s\"](?-i:-p)[^\s\"]|\bredis-cli.{0,200}[\s\"]-a[\s\"]",
    re.I,
)
"""Matches texts that look as if they held a password, and errs on the side of hiding.

Examples are `--password=…`, `DB_PASS=…`, `"Token":"…"`, `-u ann:…`, `Bearer …`, a URL with a login, and `mysql -p…`.
No part searches far ahead from many places, so the time is linear.
"""

_LOGINS = re.compile(
    rf"(?:{_SECRET_WORD}|pwd)[a-z_-]{{0,64}}+=(?!=)([^\s,;&\"'\\]*[^\s,;&\"'\\:])|://[^/@\s\":]*+:([^/@\s\"]++)@", re.I
)
"""The password in `password=…` and in a URL."""

_MOUNT_OPTIONS = re.compile(r", data: ((?:[^:]|:(?! ))+)")
"""The options in the error of a failed mount. They are the volume's, which may be older than any known spec."""


def looks_secret(path: str, *texts: str) -> bool:
    """Whether the name of a field, or one of its values, looks like a password or a login."""
    return bool(_SECRET_NAME.search(path)) or any(map(_SECRET_TEXT.search, texts))


# --- The values of one spec

SHORTEST = 4
"""The length of the shortest value that is hidden. Shorter ones, such as `1` and `off`, occur in any text."""

DISTINCT = 8
"""The length from which a value counts inside a word. Shorter ones must be whole words, or have a secret name."""

_COMMON = frozenset(
    """true false none null auto enabled disabled default always never debug trace info warn warning error local
    localhost prod production staging development test testing http https json text utf-8 root password secret docker
    container image task node server service network volume manager worker starting failed exit non-zero denied pull
    manifest registry sha256 unauthorized suitable scheduling constraints satisfied connection permission
    directory executable authentication configuration /bin/sh /bin/bash""".split()  # noqa: SIM905 - a line for each word
)
"""Usual settings, and the words by which people and skep recognise an engine's errors."""

_NUMBER = re.compile(r"(?!.*\d{8})[\d.:/,+-]+[a-zA-Z%]{0,3}")
"""Ports, addresses, versions, sizes and durations."""

PUBLIC_FIELDS = frozenset({"Name", "Driver", "Internal", "Attachable", "DeployedAs"})
"""The fields of a stack's networks, configs and secrets that viewers see."""

_PROGRAM = re.compile(r"(?:^|[;&|)] )([a-z][a-z_-]*+) -", re.MULTILINE)
"""A word between the start of a shell command and its first option."""

Span = tuple[int, int]


class SpecValues:
    """Hidden values by the names of their fields, and the `public` text that viewers see beside them."""

    def __init__(self, named: Iterable[tuple[str, str]], public: Iterable[str] = ()) -> None:
        self.public = "\n".join(public)
        self._is_secret: dict[str, bool] = {}
        for name, value in dict.fromkeys(named):
            is_secret = looks_secret(name)
            for line in {value.strip(), *map(str.strip, value.splitlines())}:
                self._add(line, is_secret=is_secret)
            for login in _LOGINS.finditer(value):
                self._add(login[1] or login[2], is_secret=True)
                self._add(unquote(login[1] or login[2]), is_secret=True)
        self.joined = "\n".join(self._is_secret)
        self._lengths: dict[str, set[int]] = {}
        for value in self._is_secret:
            self._lengths.setdefault(value[:SHORTEST], set()).add(len(value))

    def _add(self, value: str, *, is_secret: bool) -> None:
        if len(value) >= SHORTEST and value.lower() not in _COMMON and (is_secret or not _NUMBER.fullmatch(value)):
            self._is_secret[value] = is_secret or self._is_secret.get(value, False)

    def named_secret(self) -> "SpecValues":
        """Only the values whose names look secret."""
        return SpecValues((("secret", value) for value, is_so in self._is_secret.items() if is_so), [self.public])

    def spans(
        self, text: str, starts: Mapping[str, list[int]], counts: Callable[[str, int, int], bool]
    ) -> Iterator[Span]:
        """The whole values in the text. `starts` has the positions of each run of SHORTEST characters in it.

        `counts` decides on the values whose names do not look secret.
        """
        for beginning in starts.keys() & self._lengths.keys():
            for start, length in product(starts[beginning], self._lengths[beginning]):
                end = start + length
                is_secret = self._is_secret.get(text[start:end]) if end <= len(text) else None
                if is_secret is not None and (is_secret or counts(text, start, end)):
                    yield start, end


def _stands_out(text: str, start: int, end: int) -> bool:
    """Whether the value is long, a whole word, or the value of an option such as `-p`."""
    begins_word = not text[start - 1 : start].isalnum() or text[start - 2 : start - 1] == "-"
    return end - start >= DISTINCT or (begins_word and not text[end : end + 1].isalnum())


def _stands_out_in_prose(text: str, start: int, end: int) -> bool:
    """Whether a value stands out in a sentence, such as an error message.

    A short word in lower case may belong to the sentence, unless it is quoted or assigned.
    """
    is_plain = end - start < DISTINCT and text[start:end].isalpha() and text[start:end].islower()
    return _stands_out(text, start, end) and (not is_plain or text[start - 1 : start] in ("=", '"', "'", "`"))


def values_of(spec: Spec) -> SpecValues:
    """The spec's hidden values. A stack has only its services' variables and commands: the workloads have the rest."""
    if isinstance(spec, WorkloadSpec):
        return SpecValues(_of_workload(spec), _public_of_workload(spec))
    if isinstance(spec, StackSpec):
        return _of_stack(spec)
    return _of_group(spec)


def values_of_service(body: JsonObject) -> SpecValues:
    """The hidden values of a service spec in the Engine's form."""
    return values_of(workload_of(StackService("", body), "", ""))


def values_of_object(body: JsonObject, content: bytes | None = None) -> SpecValues:
    """The hidden values in the request that creates a network, config or secret."""
    forms = (content.decode(errors="replace"), base64.b64encode(content).decode()) if content else ()
    return SpecValues((*_of_body(body), *(("secret", form) for form in forms)), [str(body.get("Name"))])


def _of_workload(spec: WorkloadSpec) -> Iterator[tuple[str, str]]:
    """The name and value of everything that viewers must not see in a workload."""
    yield from chain(spec.env, spec.logging.options, *(part.options for part in spec.mounts))
    yield from chain(*(part.options for part in spec.attachments))
    labels = chain(spec.labels, spec.service_labels, spec.container_labels, *(part.labels for part in spec.mounts))
    yield from (label for label in labels if looks_secret(*label))
    if spec.stack:
        yield from spec.stack.options.commands.items()
        yield from (("secret", text) for text in _hidden_texts(spec.stack.options))
    health_test = spec.health_check.test[1:] if spec.health_check else ()
    for words in ((*spec.command, *spec.args), health_test):
        if looks_secret("", " ".join(words)):
            # An option such as `--password` serves as the name of the word after it.
            yield from ((before if before.startswith("-") else "", word) for before, word in pairwise(("", *words)))


def _hidden_texts(options: ServiceOptions) -> tuple[str, ...]:
    return (*options.hidden, options.password, *login_tokens(options).values())


def _public_of_workload(spec: WorkloadSpec) -> Iterator[str]:
    """The texts of a workload that viewers see anyway."""
    yield from (spec.name, spec.image, spec.cluster, spec.hostname, spec.user, spec.working_dir, spec.logging.driver)
    yield from (*spec.networks, *spec.constraints, *(name for name, _ in spec.env))
    yield from (f"{part.source} {part.target}" for part in spec.mounts)
    yield from (f"{part.source} {part.target}" for part in (*spec.secrets, *spec.configs))
    if spec.stack:
        yield from _programs(spec.stack.options.commands)


def _programs(commands: Mapping[str, str]) -> Iterator[str]:
    """The programs that the commands call. An error such as `pg_dump: not found` is useless without the name."""
    return (name for command in commands.values() for name in _PROGRAM.findall(command))


def _of_stack(spec: StackSpec) -> SpecValues:
    contents = spec.contents
    bodies = [*contents.networks, *(data.body for data in (*contents.configs, *contents.secrets))]
    named = [pair for body in bodies for pair in _of_body(body)]
    public = [spec.name, spec.cluster, *(str(body.get("Name")) for body in bodies)]
    for service in contents.services:
        variables = list_at(service.body, "TaskTemplate", "ContainerSpec", "Env")
        named += (str(variable).partition("=")[::2] for variable in variables)
        named += service.options.commands.items()
        named += (("secret", text) for text in _hidden_texts(service.options))
        public += (str(service.body.get("Name")), *_programs(service.options.commands))
    return SpecValues(named, public)


def _of_group(spec: GroupSpec) -> SpecValues:
    texts = (ref.properties.decode(errors="surrogateescape") for ref in (spec.instance, spec.flavor))
    properties = [json.loads(text, parse_int=str, parse_float=str) for text in texts]
    named = list(_leaves(properties, ""))
    shown = [value for name, value in named if name in (".Cluster", ".Plugin")]
    if spec.instance.plugin == "instance-ssh":  # these form the endpoints of its hosts
        shown += [value for _, value in _leaves([value_at(properties[0], name) for name in ("User", "Hosts")], "")]
    plugins = (spec.instance.plugin, spec.flavor.plugin)
    return SpecValues(named, (spec.id, *spec.allocation.logical_ids, *spec.images, *plugins, *shown))


def _of_body(body: JsonObject) -> Iterator[tuple[str, str]]:
    return _leaves({name: part for name, part in body.items() if name not in PUBLIC_FIELDS}, "")


def _leaves(value: Json, name: str) -> Iterator[tuple[str, str]]:
    """Each string with the name of its field, after a dot."""
    if isinstance(value, str):
        yield name, value
    elif isinstance(value, Mapping):
        for inner, part in value.items():
            yield from _leaves(part, f".{inner}")
    else:
        for part in list_at(value):
            yield from _leaves(part, name)


# --- Finding and removing them

_PLAIN_WORD = re.compile(r"[^\W_]+")
_COMPOUND_WORD = re.compile(r"\w(?:[\w.-]*\w)?")
_ODD_WORD = re.compile(r"(?=.*[^\W\d_])(?:(?=.*[\W\d_]).{6,}|.{12,})")
"""Words that no sentence has by chance: long ones, and those with digits or punctuation."""
_EXIT = re.compile(r"task: non-zero exit \(\d+\)")
"""A task's plain exit, by far the most common error. No spec has to be read for it."""
_QUOTED = re.compile(r'"([^"]+)"|<([^<>]+)>')


class HiddenValues:
    """The hidden values of several specs. `read` is called when the first text needs them."""

    def __init__(self, read: Callable[[], Iterable[SpecValues]] = tuple) -> None:
        self._read = read
        self._known: tuple[SpecValues, ...] | None = None

    @classmethod
    def of(cls, *specs: Spec) -> "HiddenValues":
        return cls(lambda: map(values_of, specs))

    def __or__(self, other: "HiddenValues") -> "HiddenValues":
        return HiddenValues(lambda: (*self._specs, *other._specs))

    @property
    def _specs(self) -> tuple[SpecValues, ...]:
        if self._known is None:  # in Python 3.11, cached_property would make the event loop wait for other threads
            self._known = tuple(self._read())
        return self._known

    @cached_property
    def named_secret(self) -> "HiddenValues":
        """Only the values whose names look secret. An admin may see a plugin's other properties."""
        return HiddenValues(lambda: (spec.named_secret() for spec in self._specs))

    def are_in(self, *texts: str) -> bool:
        """Whether one of these texts of a spec contains a hidden value."""
        for text in filter(None, texts):
            ways = readings(text)
            if not ways:  # too many layers of quoting to search
                return True
            if any(any(self._whole_values(reading.text, _stands_out)) for reading in ways):
                return True
        return False

    def removed_from(self, text: str) -> str:
        """The text of an engine or plugin without hidden values, join tokens, and anything written as a password."""
        if not text or _EXIT.fullmatch(text):
            return text
        ways = readings(text)
        if not ways:  # too many layers of quoting to search
            return HIDDEN
        spans = {
            (reading.places[start], reading.places[end])
            for reading in ways
            for start, end in self._spans_to_hide(reading.text)
        }
        for pattern in (_LOGINS, _MOUNT_OPTIONS):
            spans |= {found.span(found.lastindex or 0) for found in pattern.finditer(text)}
        parts: list[str] = []
        shown_from = 0
        for start, end in sorted(spans):
            if start > shown_from or not parts:
                parts += [text[shown_from:start], HIDDEN]
            shown_from = max(shown_from, end)
        return redacted("".join(parts) + text[shown_from:])

    @contextmanager
    def removed_from_errors(self) -> Iterator[None]:
        """Remove the values from an error that leaves the block, and from its causes, which a traceback prints."""
        try:
            yield
        except Exception as error:
            self._clean(error, set())
            raise

    def _clean(self, error: BaseException | None, done: set[int]) -> None:
        if error is None or id(error) in done:
            return
        done.add(id(error))
        if (text := self.removed_from(str(error))) != str(error):
            error.args = (text,)
        for other in (error.__cause__, error.__context__, *getattr(error, "exceptions", ())):
            self._clean(other, done)

    def _is_public(self, text: str) -> bool:
        return text.lower() in _COMMON or any(text in spec.public for spec in self._specs)

    def _whole_values(self, text: str, counts: Callable[[str, int, int], bool]) -> Iterator[Span]:
        """The spans of the whole values in a text, except those that are public anyway."""
        starts: dict[str, list[int]] = {}
        for start in range(len(text) - SHORTEST + 1):
            starts.setdefault(text[start : start + SHORTEST], []).append(start)
        spans = (span for spec in self._specs for span in spec.spans(text, starts, counts))
        return (span for span in spans if not self._is_public(text[slice(*span)]))

    def _spans_to_hide(self, text: str) -> Iterator[Span]:
        """The spans to hide: whole values, and their odd words.

        After a whole value, an error goes on to quote the part that is wrong. Such parts are hidden too.
        """
        whole = set(self._whole_values(text, _stands_out_in_prose))
        yield from whole
        repeated = "\n".join({text[start:end] for start, end in whole})
        after = min((end for _, end in whole), default=len(text))
        for quoted in _QUOTED.finditer(text, after + 1):
            if quoted[0][1:-1] in repeated:
                yield quoted.start() + 1, quoted.end() - 1
        words = set(_PLAIN_WORD.findall(repeated))
        for word in (word for pattern in (_PLAIN_WORD, _COMPOUND_WORD) for word in pattern.finditer(text)):
            is_part = word.start() >= after and len(word[0]) >= SHORTEST and word[0] in words
            is_odd = _ODD_WORD.match(word[0]) and any(word[0] in spec.joined for spec in self._specs)
            if (is_part or is_odd) and not self._is_public(word[0]):
                yield word.span()


NO_VALUES = HiddenValues()

"""Replaces `$NAME` and `${NAME:-default}` in the values of a stack file."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from skep.model.errors import shortened
from skep.specs.compose import ciphertext, sops
from skep.specs.compose.report import CHARACTERS, QUOTED_MAX, VALUES, Place, Report
from skep.specs.compose.yaml_tree import Node

NESTING_MAX = 16
PROJECT_NAME = "COMPOSE_PROJECT_NAME"

_NAME = r"[_a-zA-Z][_a-zA-Z0-9]*+"
_REFERENCE = re.compile(rf"\$(?:(?P<escape>\$)|(?P<bare>{_NAME})|\{{(?P<braced>{_NAME})(?:\}}|(?P<operator>:?[-?+])))?")
_WHOLE_VALUE = re.compile(r"(?:[\w.-]++=)?\$[A-Z0-9_]++")
_BARE_OPERATOR = re.compile(r"(:?[-?])([^}]*)")
_BRACES = re.compile(r"\$\$|\$\{|\}")
_COMPOSE_BRACES = re.compile(r"\{.|\}", re.DOTALL)
_SHELL_KEYS = re.compile(r"\.(command|entrypoint|healthcheck\.test|content|dockerfile_inline|dump|load|verify)($|\[)")
"""The keys in which a variable may be meant for the container."""
_NEVER_EMPTY = re.compile(r"(^|\.)volumes[.\[]|\.image$")
"""The keys in which an empty variable would move data, or name no image."""
_INVALID = "invalid variable reference; write $$ for a literal $"


@dataclass(slots=True)
class Variables:
    """The variables of a project.

    implicit: the names that come from a `.env` file, which Docker would not read.
    encrypted: the file of each variable whose value SOPS has encrypted.
    project: the value that Compose gives COMPOSE_PROJECT_NAME, if it is known.
    implicit_used: the first use of each implicit variable.
    """

    values: Mapping[str, str] = field(repr=False)
    report: Report
    implicit: frozenset[str] = frozenset()
    encrypted: Mapping[str, str] = field(default_factory=dict)
    project: str | None = None
    implicit_used: dict[str, Place] = field(default_factory=dict)
    _reported_unset: set[str] = field(default_factory=set)

    def get(self, name: str, place: Place) -> str | None:
        """The value of a variable, or None if it is not set."""
        value = self.values.get(name)
        self.report.encrypted.used.add((name, value))
        if value:
            self.report.count(CHARACTERS, len(value), place)
        if file := self.encrypted.get(name):
            self.report.error(place, f"variable {name} is encrypted by SOPS; {sops.variables_advice(file)}")
        elif place.path and (tool := ciphertext.tool_of_value(value or "")):
            self.report.error(place, ciphertext.refusal(name, tool))
        if name == PROJECT_NAME and (value is None or self.project not in (None, value)):
            self.report.unlike_compose(place, f"{PROJECT_NAME} is not the stack's name")
        if value and self.report.encrypted.is_exposed(name, value, place.path):
            self.report.warn(place, f"{name} is encrypted, but {_exposure(place)}")
        if name in self.implicit:
            self.implicit_used.setdefault(name, place)
        return value

    def interpolate(self, root: Node, file: str) -> None:
        """Replace the variables in all values of a document. Content that aliases share is visited once."""
        seen: set[int] = set()
        pending = [(root, Place(file))]
        while pending:
            node, place = pending.pop()
            identity = id(node if isinstance(node.value, str) else node.value)
            if node.value is None or identity in seen:
                continue
            seen.add(identity)
            if isinstance(node.value, str):
                self.report.count(CHARACTERS, len(node.value), place)
                text = self.substitute(node.value, place)
                node.invalid |= text is None
                node.template = node.value
                node.value = text or ""
                node.plain = False
                continue
            children = node.value.items() if isinstance(node.value, dict) else enumerate(node.value)
            pending += reversed([(child, place.child(key, child.line)) for key, child in children if _may_refer(child)])

    def substitute(self, template: str, place: Place, *, strict: bool = True) -> str | None:
        """Replace the variables in a text, or return None after an error. Unless `strict`, a stray `$` is literal."""
        self.report.count(VALUES, template.count("$"), place)
        has_docker_quirks = strict and not self.report.as_compose
        return _joined(self._pieces(template, place, depth=0 if has_docker_quirks else 1))

    def _pieces(self, text: str, place: Place, depth: int) -> Iterator[str | None]:
        """The pieces of the result. None stands for an error. Docker's quirks apply only at depth 0."""
        if depth > NESTING_MAX:
            self.report.abort(place, f"variables may be nested at most {NESTING_MAX} levels deep")
        position = 0
        stray = False
        while match := _REFERENCE.search(text, position):
            yield text[position : match.start()]
            position = match.end()
            name = match["bare"] or match["braced"]
            operator = match["operator"] or ""
            argument = ""
            if not name:
                is_invalid = self.report.as_compose and text.startswith("{", position)
                is_literal = bool(match["escape"] or (depth and not is_invalid))
                stray |= not is_literal
                yield "$" if is_literal else ""
                continue
            if stray and not self.report.as_compose:  # Docker forgets the error if a valid reference follows.
                self.report.warn(
                    place,
                    f"a $ that starts no variable is dropped, as in Docker but not with {self.report.compose_switch}; "
                    "write $$ to keep it",
                )
                stray = False
            if operator:
                end = self._closing_brace(text, position, place)
                if end < 0:
                    self.report.error(place, "a variable reference lacks its closing }")
                    yield None
                    return
                argument = text[position:end]
                position = end + 1
            elif match["bare"] and not depth and (tail := _BARE_OPERATOR.match(text, position)):
                operator = tail[1]
                argument = tail[2].replace("$", "$$")
                position = tail.end()
                self.report.warn(
                    place,
                    f"$NAME{operator}… means ${{NAME{operator}…}}, as in Docker but not with "
                    f"{self.report.compose_switch}; add braces",
                )
            value = self._evaluate(name, operator, argument, place, depth)
            if not operator and name not in self.values:
                self._report_unset(name, place, is_delimited=bool(match["braced"] or _WHOLE_VALUE.fullmatch(text)))
            if match["operator"] and not depth and self._docker_value(name, operator, argument) not in (None, value):
                self.report.differs(place, f"${{{name}{operator}…}} is read as in Compose", "computes another value")
            yield value
        if stray:
            self.report.error(
                place, _INVALID + ("" if self.report.as_compose else f", or use {self.report.compose_switch}")
            )
        yield None if stray else text[position:]

    def _closing_brace(self, text: str, start: int, place: Place) -> int:
        """The index of the brace that ends a reference. Compose also pairs the braces that start no reference."""
        if self.report.as_compose:
            return self._matching_brace(_COMPOSE_BRACES, text, start, place, text.rfind("}", start))
        end = self._matching_brace(_BRACES, text, start, place, text.find("}", start))
        if "{" in text[start:end].replace("${", ""):
            self.report.unlike_compose(place, "a { inside ${…} does not pair with a }, so the reference ends early")
        return end

    def _matching_brace(self, braces: re.Pattern[str], text: str, start: int, place: Place, unbalanced: int) -> int:
        """The index of the brace that closes the one before `start`, or `unbalanced` if there is none."""
        level = 1
        for match in braces.finditer(text, start):
            self.report.count(VALUES, 1, place)
            if match[0] == "}":
                level -= 1
            elif "{" in match[0]:
                level += 1
            if level == 0:
                return match.start()
        return unbalanced

    def _evaluate(self, name: str, operator: str, argument: str, place: Place, depth: int) -> str | None:
        """The value of one reference such as `${name:-argument}`, or None after an error."""
        value = self.get(name, place)
        is_set = bool(value) if operator.startswith(":") else value is not None
        uses_argument = operator.endswith("+") if is_set else operator.endswith("-")
        if uses_argument:
            return _joined(self._pieces(argument, place, depth + 1))
        is_needed = operator.endswith("?") or not operator
        if is_needed and not is_set and place.file in self.report.encrypted.files:  # the name may be part of a password
            record = self.report.error if operator or self.report.is_folder else self.report.warn
            record(place, "a variable in this value is not set; set it, or write $$ for a literal $")
            return ""
        if operator.endswith("?") and not is_set:
            reason = f": {shortened(argument, QUOTED_MAX)}" if argument else ""
            self.report.unset[name] = True
            self.report.error(place, f"required variable {name} is {'not set' if value is None else 'empty'}{reason}")
            return None
        return value or ""

    def _report_unset(self, name: str, place: Place, *, is_delimited: bool) -> None:
        """Report the first use of an unset variable. Unless it `is_delimited`, it may be part of a password or hash."""
        is_variable = is_delimited and bool(place.path)
        is_named = is_variable or name.isupper()
        if is_named:
            self.report.unset[name] = self.report.unset.get(name) or bool(_NEVER_EMPTY.search(place.path))
        if name in self._reported_unset or place.file in self.report.encrypted.files:
            return
        self._reported_unset.add(name)
        subject = f"variable {name}" if is_named else "a variable in this value"
        advice = self._way_to_set(name, place) if is_named else "set it"
        if not is_variable:
            advice += ", or write $$ for a literal $"
        elif _SHELL_KEYS.search(place.path):
            advice += f". For the container's own variable, write $${{{name}}}"
        if self.report.is_folder:  # the user's shell may have it, and an unattended install would drop its value
            self.report.error(place, f"{subject} is not set in the stack's .env; {advice}")
        else:
            self.report.warn(place, f"{subject} is not set, so it is empty; {advice}")

    def _way_to_set(self, name: str, place: Place) -> str:
        """The edit that sets a variable. An empty value in a mount would move its data, so that is not offered."""
        if name == "PWD":
            return "write . in its place"
        secret = min(self.report.encrypted.files, default="")
        file = f"{secret} (see `skep env set --help`)" if secret else ".env"
        if re.search(r"(^|\.)volumes[.\[]", place.path):
            return f"add `{name}=VALUE` to {file}"
        return f"add `{name}=` to {file}, with a value if it needs one"

    def _docker_value(self, name: str, operator: str, argument: str) -> str | None:
        """The value that Docker computes for a reference, or None for the operator `+`.

        Docker ends a reference at the first `}`, and takes any `-` in it for the start of a default.
        """
        if operator.endswith("+"):
            return None
        reference, _, rest = f"{name}{operator}{argument}}}".partition("}")
        before, separator, default = reference.partition(":-" if ":-" in reference else "-")
        value = self.values.get(before if separator else name)
        if value is None or (separator == ":-" and not value):
            return default + rest
        return value + rest


def _exposure(place: Place) -> str:
    """Why a password is not safe at this place."""
    if re.search(r"\.build\.(args|labels|dockerfile_inline)\b", place.path):
        return "the image and the build's output may show its value. Pass it with `build.secrets`"
    return "skep cannot hide its value in this field"


def _may_refer(node: Node) -> bool:
    """Whether a node may contain a reference to a variable."""
    return not isinstance(node.value, str) or "$" in node.value


def _joined(pieces: Iterator[str | None]) -> str | None:
    """The pieces as one text, or None if any of them is an error."""
    found = list(pieces)
    return None if None in found else "".join(piece for piece in found if piece)

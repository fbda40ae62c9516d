"""Reads what a Dockerfile declares about its image. The declarations of its base image are unknown."""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

DOCKERFILE = "Dockerfile"

_VALUE_MAX = 4096
"""A longer value counts as unknown. Each line such as `ENV A=$A$A` doubles its length."""
_WORD = re.compile(r"""(?>\\.|"(?>\\.|[^"\\])*+"|'[^']*+'|\S)++""")
_QUOTED = re.compile(r""""([^"]*+)"|'([^']*+)'""")
_VARIABLE = re.compile(r"\$(?:(\w+)|\{(\w+)(?::?-([^{}]*+))?\})")
_PACKAGES = re.compile(r"(?:^|/)(?:site-packages|node_modules|\.?venv|vendor|bundle|\.local|wheels|install)$")
_HEREDOC = re.compile(r"""(?<!\S)<<-?["']?([A-Za-z_]\w*)""")


@dataclass(frozen=True, slots=True)
class Copy:
    """A `COPY` or `ADD` from the build's context, or else from the stage or image `origin`.

    target: it stays relative if the working folder is that of the base image. A folder may end in a slash.
    """

    sources: tuple[str, ...]
    target: str
    origin: str = ""


@dataclass(frozen=True, slots=True)
class Stage:
    """A stage with all that it inherits from earlier ones. A variable without a known value stays in a text.

    base: the image at the root of its `FROM` lines.
    workdir: empty if it is that of the base image.
    inputs: the patterns that reach it from the context, also through other stages and the mounts of a `RUN`. A stage
        that gives it only installed packages passes none on.
    has_check: it declares a health check. names_check: it has a `HEALTHCHECK`, even if that is `NONE`.
    """

    base: str = ""
    workdir: str = ""
    environment: Mapping[str, str] = field(default_factory=dict)
    ports: tuple[str, ...] = ()
    volumes: tuple[str, ...] = ()
    copies: tuple[Copy, ...] = ()
    inputs: tuple[str, ...] = ()
    entrypoint: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    has_check: bool = False
    names_check: bool = False


def read_stage(text: str, target: str = "", arguments: Mapping[str, str] | None = None) -> Stage:
    """The stage `target`, or else the last one. `arguments` are those of the build."""
    stages = read_stages(text, arguments)
    return stages.get(target.lower()) or next(reversed(stages.values()), Stage())


def read_stages(text: str, arguments: Mapping[str, str] | None = None) -> dict[str, Stage]:
    """All stages in their order, by their names in lower case. A stage without a name has its number."""
    stages: dict[str, Stage] = {}
    name = ""
    before_from: dict[str, str] = {}
    declared = before_from
    for instruction, rest in _instructions(text):
        stage = stages.get(name, Stage())
        known = before_from if instruction == "FROM" else {**declared, **stage.environment}
        words = [_expanded(word, known) for word in _words(rest)]
        if instruction == "ARG":
            declared |= _argument_values(words, arguments or {}, before_from)
        elif instruction == "FROM" and (names := _without_flags(words)):
            name = names[-1].lower() if names[1:] else str(len(stages))
            stages[name] = stages.get(names[0].lower(), Stage(base=names[0]))
            declared = {}
        elif name and words:
            stages[name] = _after(stage, instruction, words, stages)
    return stages


def _instructions(text: str) -> Iterator[tuple[str, str]]:
    """The keyword and the rest of each instruction, without the lines of its here-documents."""
    uncommented = re.sub(r"(?m)^[ \t]*(?:#.*|\r)?\n", "", text)  # an empty line does not end a continued one
    endings: list[str] = []
    for line in re.sub(r"\\[ \t\r]*\n", " ", uncommented).splitlines():
        if endings:
            endings = endings[1:] if line.strip() == endings[0] else endings
        elif words := line.split(maxsplit=1):
            endings = _HEREDOC.findall(line)
            yield words[0].upper(), "".join(words[1:])


def _words(rest: str) -> list[str]:
    """The arguments without their quotes, from the form with spaces or the one with brackets."""
    flags, bracket, listed = rest.partition("[")
    if bracket and not _without_flags(flags.split()):
        return [*flags.split(), *(word.strip("\"'") for word in re.findall(r'"[^"]*"|[^\s,\]]+', listed))]
    return [_QUOTED.sub(r"\1\2", word) for word in _WORD.findall(rest)]


def _without_flags(words: Sequence[str]) -> list[str]:
    return [word for word in words if not word.startswith("--")]


def _expanded(word: str, variables: Mapping[str, str]) -> str:
    def value(match: re.Match[str]) -> str:
        fallback = match[0] if match[3] is None else match[3]
        return variables.get(match[1] or match[2]) or fallback

    expanded = _VARIABLE.sub(value, word)
    return expanded if len(expanded) <= _VALUE_MAX else word


def _argument_values(words: Sequence[str], given: Mapping[str, str], before_from: Mapping[str, str]) -> dict[str, str]:
    defaults = (word.partition("=")[::2] for word in words)
    return {name: given.get(name) or default or before_from.get(name, "") for name, default in defaults}


def _after(stage: Stage, instruction: str, words: Sequence[str], stages: Mapping[str, Stage]) -> Stage:
    """The stage after one more instruction."""
    match instruction:
        case "ENV":
            pairs = (word.partition("=")[::2] for word in words)
            added = dict(pairs) if "=" in words[0] else {words[0]: " ".join(words[1:])}
            stage = replace(stage, environment={**stage.environment, **added})
        case "WORKDIR":
            stage = replace(stage, workdir=posixpath.normpath(posixpath.join(stage.workdir or "/", words[0])))
        case "EXPOSE":
            stage = replace(stage, ports=_joined(stage.ports, words))
        case "VOLUME":
            stage = replace(stage, volumes=_joined(stage.volumes, words))
        case "ENTRYPOINT":
            stage = replace(stage, entrypoint=tuple(words))
        case "CMD":
            stage = replace(stage, command=tuple(words))
        case "HEALTHCHECK":
            stage = replace(stage, has_check=words[0].upper() != "NONE", names_check=True)
        case "COPY" | "ADD" if copy := _copy(words, stage.workdir):
            has_only_packages = copy.origin and all(map(_PACKAGES.search, copy.sources))
            inputs = () if has_only_packages else _inputs(copy.origin, copy.sources, stages)
            stage = replace(stage, copies=(*stage.copies, copy), inputs=_joined(stage.inputs, inputs))
        case "RUN":
            stage = replace(stage, inputs=_joined(stage.inputs, list(_mounted_inputs(words, stages))))
    return stage


def _joined(earlier: Sequence[str], added: Sequence[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys((*earlier, *added)))


def _copy(words: Sequence[str], workdir: str) -> Copy | None:
    paths = _without_flags(words)
    if not paths[1:]:
        return None
    origin = next((word.removeprefix("--from=") for word in words if word.startswith("--from=")), "")
    sources = tuple(posixpath.normpath(path.lstrip("/")) for path in paths[:-1])
    is_folder = paths[-1].endswith("/") or paths[-1] == "."
    target = posixpath.normpath(posixpath.join(workdir, paths[-1]))
    return Copy(sources, posixpath.join(target, "") if is_folder else target, origin.lower())


def _mounted_inputs(words: Sequence[str], stages: Mapping[str, Stage]) -> Iterator[str]:
    for word in (word for word in words if word.startswith("--mount=")):
        options = dict(option.partition("=")[::2] for option in word.removeprefix("--mount=").split(","))
        if options.get("type", "bind") == "bind":
            source = options.get("source") or options.get("src") or "."
            yield from _inputs(options.get("from", "").lower(), [posixpath.normpath(source.lstrip("/"))], stages)


def _inputs(origin: str, sources: Sequence[str], stages: Mapping[str, Stage]) -> Sequence[str]:
    """The patterns of the context that are behind these sources. An image has none."""
    if not origin:
        return sources
    numbered = {str(number): stage for number, stage in enumerate(stages.values())}
    return {**numbered, **stages}.get(origin, Stage()).inputs

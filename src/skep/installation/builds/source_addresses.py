"""Finds production's addresses in the Dockerfile and the env files of a sandbox's build, where skep changes nothing."""

import posixpath
import re
from collections.abc import Iterator
from pathlib import Path

from skep.installation.build_contexts import (
    BUILT_IN,
    OF_OTHERS,
    CopiedFiles,
    argument_defaults,
    dockerfile_text,
    file_text,
)
from skep.model.json import object_at
from skep.specs.compose.builds import ServiceBuild, is_path
from skep.specs.compose.sandbox_key import KEEP_ADDRESSES
from skep.system.folders import local_path

_ENV_FILE = re.compile(r"\.env(?:\.prod(?:uction)?)?(?:\.local)?")
"""The files that bundlers read in a build for production."""

_VALUE = r"""("[^"]*+"|'[^']*+'|\S*+)"""
_ASSIGNMENT = re.compile(rf"(?<![^\s;&])([A-Za-z_]\w*+)[ \t]*={_VALUE}|^\s*ENV\s+(\w++)\s+{_VALUE}")


def address_refusals(folder: Path, build: ServiceBuild) -> Iterator[str]:
    """A refusal for each variable with which the image of a sandbox would lead its visitors to production."""
    if build.sandbox is None:
        return
    context = local_path(folder, build.context)
    arguments = object_at(build.keys, "args").keys() & argument_defaults(context, build).keys()
    for file, instruction, name, value in _assignments(context, build):
        names = build.sandbox.addresses.names_in(value, name)
        has_argument = name in arguments and instruction in ("ARG", "")
        has_variable = name in build.sandbox.variables and instruction in ("ENV", "") and not name.startswith(BUILT_IN)
        if names and not (has_argument or has_variable or name in build.sandbox.kept):
            own = f"`ARG {name}` in the Dockerfile" + (" in place of that" if instruction else "")
            yield (
                f"the sandbox's visitors could reach production: {name} has {names[0]} in {file}. Write {own}, and put "
                f"the value into `build.args`, where skep replaces the domain. To keep it, add {name} to "
                f"`{KEEP_ADDRESSES}` in the sandbox's x-skep"
            )


def _assignments(context: Path, build: ServiceBuild) -> Iterator[tuple[str, str, str, str]]:
    """The file, the Dockerfile's instruction if any, the name and the value of each variable that the source sets."""
    for line in dockerfile_text(context, build).splitlines():
        instruction = "".join(line.split()[:1]).upper()
        if instruction in ("ARG", "ENV", "RUN"):
            yield from (("the Dockerfile", instruction, *pair) for pair in _pairs(line))
    copied = CopiedFiles(context, build, with_inputs=True).below(".", OF_OTHERS) if is_path(build.context) else ()
    for path in sorted(path for path in copied if _ENV_FILE.fullmatch(posixpath.basename(path))):
        lines = (line for line in file_text(context / path).splitlines() if not line.lstrip().startswith("#"))
        yield from ((path, "", *pair) for line in lines for pair in _pairs(line))


def _pairs(line: str) -> Iterator[tuple[str, str]]:
    return ((match[1] or match[3], match[2] or match[4] or "") for match in _ASSIGNMENT.finditer(line))

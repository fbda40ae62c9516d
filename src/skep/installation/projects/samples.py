"""Finds the passwords that a project has published, and marks them in the stack's encrypted files of variables.

A mark has the digest of the value. So the stack's first plan names only the samples that nobody has changed.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from skep.installation.checkout import git_output
from skep.installation.projects.project import Project
from skep.model.errors import InvalidError
from skep.model.folder import ENV_FILE
from skep.model.user_text import decode
from skep.specs.compose.encrypted_values import sample_mark
from skep.specs.compose.env_files import DOTENV_ENTRY, parse_dotenv
from skep.specs.compose.password_texts import passwords_in, passwords_of
from skep.specs.compose.report import Report

_ENV_NAME = re.compile(r"(?:^|[._-])env(?:$|[._-])", re.IGNORECASE)
_SAMPLE_NAME = re.compile(r"example|sample|template|dist|default", re.IGNORECASE)


def published_passwords(project: Project) -> set[str]:
    """The passwords in the committed env files of a project, and in its samples such as `.env.example`."""
    read = project.variable_files.intersection(project.texts)
    if not read:
        return set()
    texts = [committed_text(path) for path in read]
    for folder in {project.files.root, *map(posixpath.dirname, read)}:
        texts += _other_env_texts(project, folder)
    entries = (entry for text in texts for entry in variables_in(text).items())
    return {password for name, value in entries for password in passwords_of(name, value)}


def variables_in(text: str) -> dict[str, str]:
    """The variables of a text in Compose's format, without those of faulty lines."""
    found: dict[str, str] = {}
    with suppress(InvalidError):
        list(parse_dotenv(text.replace("\r\n", "\n"), ENV_FILE, {}, found, Report(as_compose=True)))
    return found


def written_variables(text: str) -> dict[str, str]:
    """The variables of a `.env` whose passwords stand in their own lines. The others follow another variable."""
    lines = {entry["name"]: entry for entry in DOTENV_ENTRY.finditer(text)}
    derived = {
        name
        for name, line in lines.items()
        if "$" in (value := line["double"] or line["unquoted"] or "") and not passwords_in(name, value)
    }
    return {name: value for name, value in variables_in(text).items() if name not in derived}


def sample_marks(variables: Mapping[str, str], published: set[str]) -> str:
    """The comment lines for the variables that have a published password."""
    samples = (name for name, value in variables.items() if passwords_of(name, value) & published)
    return "".join(sample_mark(name, variables[name]) for name in samples)


def committed_text(path: str) -> str:
    """A file's text in the project's last commit. Empty if git does not have it."""
    folder, name = posixpath.split(path)
    return git_output(Path(folder), "cat-file", "blob", f"HEAD:./{name}") or ""


def _other_env_texts(project: Project, folder: str) -> Iterator[str]:
    """The env files of a folder that no service reads. A sample counts even in a download without git."""
    for path in map(str, Path(folder).glob("*[eE][nN][vV]*")):
        name = posixpath.basename(path)
        if path in project.variable_files or not _ENV_NAME.search(name):
            continue
        try:
            yield decode(project.files.read(path), "replace") if _SAMPLE_NAME.search(name) else committed_text(path)
        except OSError:
            continue

"""Shows an update the project with the stack's own files in it.

A clone lacks the files that git does not track, and the stack's variables are not those of a developer.
"""

import errno
from collections.abc import Sequence
from dataclasses import replace

from skep.installation.dockerfile import DOCKERFILE
from skep.installation.projects.existing import Existing
from skep.installation.projects.kept_secrets import SecretChanges, as_dotenv, words_in
from skep.installation.projects.project import ProjectFiles, choose_files, dotenv_path, is_compose_file
from skep.installation.projects.questions import USE, Answers, Flag
from skep.model.databases.databases import is_within
from skep.model.errors import RefusedError
from skep.model.folder import ENV_FILE, STACK_FILE_NAMES
from skep.model.stacks.paths import PATH_LABEL
from skep.specs.compose.host import absolute


class StandIns:
    """The project's files, in which the stack's `.env`, secrets and edited copies stand in for their originals.

    changes: has the variables of `.env` already. absent: the missing files that secrets have stood in for.
    """

    def __init__(self, local: ProjectFiles, existing: Existing, answers: Answers) -> None:
        self._local = local
        self._existing = existing
        self.absent: set[str] = set()
        self._copies = {
            absolute(local.root, existing.in_project(origin)): place
            for place, origin in existing.origins.items()
            if place in existing.previous.copies
        }
        self._names = self._visible_names(answers)
        chosen = self._compose_files(answers)
        self._dotenv_path = dotenv_path(local, chosen)
        new_words = words_in(map(local.content, chosen))
        supplied = (text.encode() for variables in existing.record.supplied.values() for text in variables.values())
        references = {*existing.record.passwords.values(), *words_in(supplied)}
        self.changes = SecretChanges(existing.name, self._old_words(new_words), new_words, references)
        if hidden := sorted(set(local.names).difference(self._names)):
            self.changes.warnings.append(
                f"the stack still uses only the {DOCKERFILE}. For {', '.join(hidden)}, pass -c"
            )
        is_used = bool(chosen) or answers.over(existing.answers).of(Flag.DOTENV).get("") == USE
        self._dotenv = self._merged_dotenv(is_used=is_used)

    def files(self) -> ProjectFiles:
        return replace(self._local, names=self._names, read=self._read, below=self._below)

    def _visible_names(self, answers: Answers) -> Sequence[str]:
        """A Compose file that a lone Dockerfile gains is often one for development. Only the user can choose it."""
        names = self._local.names
        is_lone = self._existing.is_lone and answers.files in ((), (DOCKERFILE,)) and DOCKERFILE in names
        return [name for name in names if not is_compose_file(name)] if is_lone else names

    def _old_words(self, new_words: set[str]) -> set[str]:
        """The words in the copies of the Compose files. If a copy is lost, no word counts as new."""
        existing = self._existing
        included = [place for place, origin in existing.origins.items() if origin.is_included]
        places = {*included, *existing.record.versions}
        copies = existing.previous.copies
        return words_in(copies[place] for place in places) if places <= copies.keys() else new_words

    def _compose_files(self, answers: Answers) -> list[str]:
        """The paths of the Compose files that the update will read. Empty while that is an open question.

        Raises RefusedError if a file is gone, unless it had a standard name, and another such file has replaced it.
        """
        if answers.files == (DOCKERFILE,):
            return []
        stored = self._existing.answers.files
        gone = [name for name in stored if not self._is_file(absolute(self._local.root, name))]
        is_renamed = len(stored) == 1 and stored[0] in STACK_FILE_NAMES and any(map(is_compose_file, self._names))
        if gone and not answers.files and not is_renamed:
            raise RefusedError(f"the project no longer has {', '.join(gone)}: name its Compose files with -c")
        found = answers.files or (() if gone else stored) or choose_files(self._names)
        return [absolute(self._local.root, name) for name in found] if isinstance(found, tuple) else []

    def _is_file(self, path: str) -> bool:
        return self._local.below(path) is None

    def _merged_dotenv(self, *, is_used: bool) -> bytes | None:
        kept = self._existing.dotenv
        path = self._dotenv_path
        if not (is_used and self._is_file(path)):
            return kept.value if kept else None
        merged = self.changes.merged_dotenv(kept, self._local, path)
        return merged if merged or kept or not self._local.is_ignored(path) else None

    def _stand_in(self, path: str) -> bytes | None:
        """The content that the stack has for a file, if that counts instead of the project's."""
        previous = self._existing.previous
        place = self._copies.get(path)
        if self._is_file(path):
            return previous.copies[place] if place and place in self._existing.edited else None
        if place and self._local.is_ignored(path):
            return previous.copies[place]
        file = self._local.relative(path)
        names = sorted(
            previous.secrets_of(self._existing.name, file), key=lambda one: bool(previous.secrets[one].services)
        )
        if not names or self._local.below(path):
            return None
        self.absent.add(file)
        kept = previous.secrets[names[0]]
        return as_dotenv(kept.value, names[0]) if kept.services else kept.value

    def _read(self, path: str) -> bytes:
        if path == self._dotenv_path:
            if self._dotenv is None:
                raise FileNotFoundError(
                    errno.ENOENT, f"the stack has none: run `skep env import {self._existing.name} FILE`"
                )
            return self._dotenv
        content = self._stand_in(path)
        return self._local.read(path) if content is None else content

    def _below(self, path: str) -> Sequence[str] | None:
        if path == self._dotenv_path:
            return None if self._has_dotenv() else []
        found = self._local.below(path)
        if found is None or (not found and self._stand_in(path) is not None):
            return None
        secrets = self._existing.previous.secrets.values()
        known = (*self._copies, *(absolute(self._local.root, kept.file) for kept in secrets if kept.file))
        inner = {file for file in known if is_within(file, path) and self._stand_in(file) is not None}
        if is_within(self._dotenv_path, path) and self._has_dotenv():
            inner.add(self._dotenv_path)
        return sorted(inner.union(found), key=lambda file: file.split("/"))

    def _has_dotenv(self) -> bool:
        """Whether the project counts as having a `.env`. A stack may have variables although its project has none."""
        secrets = self._existing.stack.project.section("secrets").values()
        is_mounted = any(secret.section("labels").get(PATH_LABEL) == f"./{ENV_FILE}" for secret in secrets)
        return self._dotenv is not None and (is_mounted or self._is_file(self._dotenv_path))

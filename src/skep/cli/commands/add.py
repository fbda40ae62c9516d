"""The `add` command, which makes a stack of a project. It calls no server."""

import os
import posixpath
import sys
from collections.abc import Sequence
from pathlib import Path

from skep.cli.commands.secrets import announce_format
from skep.cli.errors import CommandError
from skep.cli.output import plain, say, tell
from skep.cli.question import can_ask
from skep.installation.folder import Folder, display_path
from skep.installation.projects.addition import BACKUP_INTERVAL, Addition, Destination, plan_addition
from skep.installation.projects.disk import find_destination, open_project, write_draft
from skep.installation.projects.draft import STACK_FILE
from skep.installation.projects.project import ProjectFiles
from skep.installation.projects.questions import Answers, MountKind, Question
from skep.installation.secrets import Secrets
from skep.installation.server_settings import has_source
from skep.model.durations import duration_text
from skep.model.errors import Fault, InvalidError
from skep.specs.compose.bodies import is_external
from skep.specs.compose.domains import PORT_MAX
from skep.specs.domains import domain_with_path

_CORRECT = (
    "Nothing was written. Correct the project's Compose file or the .env beside it, "
    "or merge a file of corrections with a further -c."
)
_CORRECT_MOUNT = "`--mount PATH=code` drops a mount, and `--mount PATH=data` makes a folder a volume."


def add(
    name: str,
    directory: str,
    *,
    files: tuple[str, ...],
    domain: str | None,
    service: str | None,
    port: int | None,
    mounts: tuple[str, ...],
) -> None:
    """Make a stack of a project's Compose file or Dockerfile.

    Copies the files, encrypts the variables and secrets, and deploys nothing. The project stays as it is.
    Asks where it would have to guess. Without a terminal, flags must answer.

    \b
    Examples:
      skep add shop ../shop --domain shop.example.org
      skep add shop ../shop -c compose.prod.yaml --mount src=code
    """
    if port is not None and not 1 <= port <= PORT_MAX:
        raise CommandError(f"--port must be between 1 and {PORT_MAX}")
    if (service or port) and not domain:
        raise CommandError("--service and --port say where a domain leads: pass --domain too")
    chosen = tuple(_located(file, directory) for file in files)
    answers = Answers(chosen, _mount_kinds(mounts), _domain(domain), service or "", port or 0)
    folder = Folder.open()
    secrets = Secrets.unlock(folder)
    destination = find_destination(folder, name)
    addition = _interview(open_project(directory, chosen), destination, answers)
    old_format = folder.marker.format
    write_draft(addition.draft, secrets)
    _print_files(addition, secrets)
    announce_format(folder, old_format)
    _print_remarks(addition)
    say(f"Nothing is deployed yet. {_next_step(folder, addition)}")


def _located(file: str, directory: str) -> str:
    """A file in the project, or else one from the working directory, as a shell completes it."""
    if os.path.lexists(file) and (Path(file).is_absolute() or not os.path.lexists(Path(directory, file))):
        return str(Path(file).parent.resolve() / Path(file).name)
    return file


def _domain(written: str | None) -> str:
    try:
        return "" if written is None else domain_with_path(written)
    except ValueError as error:
        raise CommandError(f"--domain: {error}") from error


def _mount_kinds(words: Sequence[str]) -> dict[str, MountKind]:
    kinds: dict[str, MountKind] = {}
    for word in words:
        path, _, kind = word.rpartition("=")
        if not path or kind not in list(MountKind):
            raise CommandError(f"--mount takes PATH=code, PATH=settings or PATH=data, not {word}")
        if kinds.setdefault(posixpath.normpath(path), MountKind(kind)) != kind:
            raise CommandError(f"--mount gives {path} two kinds")
    return kinds


def _interview(files: ProjectFiles, destination: Destination, answers: Answers) -> Addition:
    """Plan the stack, and ask until no question is open."""
    while True:
        try:
            result = plan_addition(files, destination, answers)
        except InvalidError as error:
            raise _invalid(error.faults) from error
        if isinstance(result, Addition):
            return result
        if not can_ask("table"):
            raise _unanswered(result)
        for question in result:
            answers = answers.with_reply(question, _ask(question))


def _invalid(faults: Sequence[Fault]) -> CommandError:
    lines = [*(plain(str(fault)) for fault in faults), _CORRECT]
    if any(".volumes" in fault.path for fault in faults):
        lines.append(_CORRECT_MOUNT)
    return CommandError("\n".join(lines))


def _ask(question: Question) -> str:
    tell(plain(question.text))
    while True:
        print(f"[{plain(', '.join(question.choices)) or 'number'}] ", end="", file=sys.stderr, flush=True)
        reply = sys.stdin.buffer.readline().decode(errors="replace").strip()
        if not reply:
            raise _unanswered([question])
        if question.accepts(reply):
            return reply


def _unanswered(questions: Sequence[Question]) -> CommandError:
    lines = (f"{plain(question.text)}\n  {plain(question.usage)}" for question in questions)
    return CommandError("\n".join(["nothing was written. Answer with these flags:", *lines]))


def _print_files(addition: Addition, secrets: Secrets) -> None:
    draft = addition.draft
    project = draft.project
    directory = secrets.folder.stacks_path / draft.name
    say(f"Wrote {display_path(directory / STACK_FILE)}:", "")
    say(*(f"    {line}".rstrip() for line in draft.text().splitlines()), "")
    if draft.copies:
        say(plain(f"Copied beside it, unencrypted: {', '.join(draft.copies)}"))
        say("Deploys read these copies, and only warn if the project's own files change.")
    for name, origin in draft.origins.items():
        say(plain(f"Encrypted {origin} as {display_path(secrets.path(name))}"))
    if any(path != project.dotenv for path in project.variable_files.intersection(project.texts)):
        say(f"To change a variable of an env_file, run `skep env set {draft.name} --file SECRET NAME`.")
    volumes = addition.stack.project.section("volumes")
    if own := [key for key, volume in volumes.items() if not is_external(volume)]:
        say(f'No data is copied into the volumes: {", ".join(own)}. See "Bring existing data" in docs/deploy.md.')
        say(_backup_line(addition))


def _backup_line(addition: Addition) -> str:
    """Say how much of the volumes' data a dead host would lose."""
    policy = addition.stack.contents.backup
    if policy is None:
        return "The stack has no `backup`. Without one, a dead host loses all its data. See docs/data.md."
    if policy.every_s:
        cost = 'For the cost, see "Back up every few minutes" in docs/data.md'
        return f"Backups run nightly and every {duration_text(policy.every_s)}. {cost}."
    frequent = f"`backup: {{to: {policy.to}, every: {BACKUP_INTERVAL}}}`"
    return f"Backups run nightly, so a dead host loses up to a day of data. For more of them, write {frequent}."


def _print_remarks(addition: Addition) -> None:
    stack = addition.stack
    for text in dict.fromkeys(addition.draft.warnings):
        tell(f"skep: warning: {plain(text)}")
    for warning in stack.warnings:
        tell(f"skep: {stack.severity(warning)}: {plain(str(warning))}")


def _next_step(folder: Folder, addition: Addition) -> str:
    name = addition.draft.name
    if not folder.marker.swarm_id:
        return "Commit the folder, and run `skep install`."
    if not has_source(folder):
        return f"Commit the folder, and run `skep deploy {name}`."
    return f"Run `skep build {name}`, commit and push." if addition.stack.builds else "Commit the folder, and push."

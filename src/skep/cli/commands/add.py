"""The `add` command, which makes a stack of a project. It calls no server."""

from functools import partial

from skep.cli.commands.secrets import announce_format
from skep.cli.interview import flag_answers, interview
from skep.cli.output import plain, say, tell
from skep.installation.folder import Folder, display_path
from skep.installation.projects.addition import BACKUP_INTERVAL, Addition, plan_addition
from skep.installation.projects.disk import open_project
from skep.installation.projects.draft import STACK_FILE
from skep.installation.projects.stack_folder import find_destination, write_draft
from skep.installation.secrets import Secrets
from skep.installation.server_settings import has_source
from skep.model.durations import duration_text
from skep.model.folder import GENERATED_FILE
from skep.specs.compose.bodies import is_external


def add(
    name: str,
    directory: str,
    *,
    files: tuple[str, ...],
    domain: str | None,
    service: str | None,
    port: int | None,
    mounts: tuple[str, ...],
    data: tuple[str, ...],
    update: bool = False,
) -> None:
    """Make a stack of a project's Compose file or Dockerfile.

    Copies the files, encrypts the variables and secrets, and deploys nothing. The project stays as it is.
    Asks where it would have to guess. Without a terminal, flags must answer.

    \b
    Examples:
      skep add shop ../shop --domain shop.example.org
      skep add shop ../shop -c compose.prod.yaml --mount src=code
    """
    answers = flag_answers(directory, files=files, domain=domain, service=service, port=port, mounts=mounts, data=data)
    folder = Folder.open()
    secrets = Secrets.unlock(folder)
    destination = find_destination(folder, name)
    addition = interview(partial(plan_addition, open_project(directory, answers.files), destination), answers)
    old_format = folder.marker.format
    write_draft(addition.draft, secrets)
    _print_files(addition, secrets)
    announce_format(folder, old_format)
    _print_remarks(addition)
    say(f"Nothing is deployed yet. {_next_step(folder, addition)}")


def _print_files(addition: Addition, secrets: Secrets) -> None:
    draft = addition.draft
    project = draft.project
    directory = secrets.folder.stacks_path / draft.name
    _print_file(f"Wrote {display_path(directory / STACK_FILE)}, which is yours to edit", draft.text())
    _print_file(f"Wrote {display_path(directory / GENERATED_FILE)}", draft.generated_text())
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


def _print_file(heading: str, text: str) -> None:
    say(f"{heading}:", "")
    say(*(f"    {line}".rstrip() for line in text.splitlines()), "")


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

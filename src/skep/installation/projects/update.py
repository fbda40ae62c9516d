"""Plans the update of a stack from its project: the files and secrets to write, or the questions that are open."""

import os
import posixpath
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.installation.folder import display_path
from skep.installation.projects.addition import make_sketch
from skep.installation.projects.changes import port_warnings, require_same_volumes, service_changes, volume_warnings
from skep.installation.projects.decisions import decide
from skep.installation.projects.differences import stack_warnings
from skep.installation.projects.edited_copies import keep_edited_copies
from skep.installation.projects.existing import Existing
from skep.installation.projects.mounts import host_paths
from skep.installation.projects.moved_values import with_moved_values
from skep.installation.projects.own_file import StackText, leftover_warnings, with_generated
from skep.installation.projects.ports import present_ports
from skep.installation.projects.project import ProjectFiles
from skep.installation.projects.published import variables_in
from skep.installation.projects.questions import Answers, Flag, Question
from skep.installation.projects.sketch import STACK_FILE, Sketch
from skep.installation.projects.stand_ins import StandIns
from skep.installation.projects.trial import Changes, check_sketch, read_changed
from skep.model.databases.databases import is_within
from skep.model.errors import Fault, InvalidError, RefusedError
from skep.model.folder import COPIES_FILE, ENV_FILE, ENV_SECRET, GENERATED_FILE, STACKS
from skep.model.user_text import decode
from skep.specs.compose.reader import Stack
from skep.specs.compose.shapes import EXTENSION
from skep.specs.compose.yaml_tree import OVERRIDE, RESET


@dataclass(frozen=True, slots=True)
class Update:
    """The changes of a stack, and the stack that they give.

    files: by their paths in the stack's folder. old_files: the contents that they replace.
    secrets: the new ones, and those that gain variables. old_secrets: the values of the latter.
    services, notes: lines about the changed services, and about the secrets.
    remarks: the warnings of the stack's reader that it did not have before.
    """

    stack: Stack
    files: Changes = field(repr=False)
    old_files: Changes = field(repr=False)
    secrets: Mapping[str, bytes] = field(repr=False)
    old_secrets: Mapping[str, bytes] = field(repr=False)
    services: Sequence[str]
    notes: Sequence[str]
    warnings: Sequence[str]
    remarks: Sequence[Fault]

    @property
    def has_changes(self) -> bool:
        return bool(self.files or self.secrets)


def plan_update(local: ProjectFiles, existing: Existing, answers: Answers) -> Update | list[Question]:
    """The update, or the questions to answer first. Raises InvalidError or RefusedError."""
    destination = existing.destination
    _refuse_new_values(answers, existing)
    answers = _with_own_settings(_without_route(answers, existing), existing)
    stand_ins = StandIns(local, existing, answers)
    try:
        decisions = decide(stand_ins.files(), existing.name, destination.defaults, answers, existing.answers)
    except InvalidError as error:
        advice = f"If a variable is missing, give it to the stack with `skep env set {existing.name} NAME`."
        raise InvalidError([*error.faults, Fault(advice)]) from error
    if isinstance(decisions, list):
        return decisions
    sketch = make_sketch(decisions, destination, existing.previous)
    check_sketch(sketch, destination.defaults)
    _keep_record(sketch, existing)
    keep_edited_copies(sketch, existing, local)
    old_secrets = _secret_values(existing)
    merged = stand_ins.changes.merged_secrets(sketch, stand_ins.absent)
    secrets = {name: value for name, value in merged.items() if value != old_secrets.get(name)}
    files = _changed_files(sketch, existing)
    offered = _read_updated(existing, files, secrets)
    secrets, moves = with_moved_values(existing.stack, offered, old_secrets, secrets)
    stack = _read_updated(existing, files, secrets) if moves else offered
    require_same_volumes(existing.stack, stack, existing.own_file)
    warnings = [*_losses(sketch, existing, stack), *moves, *stand_ins.changes.warnings, *sketch.warnings]
    warnings += _missing_links(sketch, existing)
    known = {(warning.path, warning.message) for warning in existing.stack.warnings}
    return Update(
        stack,
        files,
        {path: existing.content(path) for path in files},
        secrets,
        {name: old_secrets[name] for name in secrets if name in old_secrets},
        list(service_changes(existing.stack, stack)),
        [*stand_ins.changes.notes, *_secret_notes(sketch, sorted(stand_ins.absent))],
        [*warnings, *stack_warnings(sketch, stack, decisions)],
        [warning for warning in stack.warnings if (warning.path, warning.message) not in known],
    )


def _refuse_new_values(answers: Answers, existing: Existing) -> None:
    """Raise RefusedError for a flag that asks for another value of one of the stack's variables."""
    if answers.of(Flag.SAMPLES):
        raise RefusedError(f"an update changes no password, since data may need it: leave out {Flag.SAMPLES}")
    if answers.of(Flag.DOCKERIGNORE):
        raise RefusedError(f"an update changes nothing in the project: leave out {Flag.DOCKERIGNORE}")
    values = variables_in(decode(existing.dotenv.value, "replace")) if existing.dotenv else {}
    for name in (name for name, value in answers.variables.items() if (values.get(name) or value) != value):
        raise RefusedError(f"an update changes no variable: run `skep env set {existing.name} {name}`")


def _without_route(answers: Answers, existing: Existing) -> Answers:
    """Accept the route of the first `add`. Raises RefusedError for another one, since it is in the user's file."""
    for name, service in existing.stack.project.section("services").items():
        own = service.section(EXTENSION)
        is_same = answers.domain in own.get("domain", ()) and answers.port in (0, own.get("port"))
        if is_same and answers.service in ("", name):
            return replace(answers, domain="", service="", port=0)
    if answers.domain:
        advice = f"write `domain` and `port` under the service's `{EXTENSION}` in {existing.label(existing.own_name)}"
        raise RefusedError(f"an update changes no domain: {advice}")
    return answers


def _with_own_settings(answers: Answers, existing: Existing) -> Answers:
    """Add the facts about the user's file."""
    settings = {
        name: service.section(EXTENSION) for name, service in existing.stack.project.section("services").items()
    }
    return replace(
        answers,
        routes={name: own["port"] for name, own in settings.items() if own.get("domain")},
        own_mounts=_own_mounts(existing),
        own_ports=[name for name in existing.own.names("services") if _replaces_ports(existing.own, name)],
        present=[*present_ports(existing.stack.project), *host_paths(existing.stack.project)],
        present_services=[*settings],
        own_builds=[build.service for build in existing.stack.builds if build.place.file == existing.own_file],
    )


def _replaces_ports(own: StackText, service: str) -> bool:
    node = own.node("services", service, "ports")
    return node is not None and node.tag in (OVERRIDE, RESET)


def _own_mounts(existing: Existing) -> dict[str, list[str]]:
    """The targets of the mounts in the user's file, by service."""
    return {
        name: [mount.get("target", "") for mount in service.get("volumes", ()) if mount.place.file == existing.own_file]
        for name, service in existing.stack.project.section("services").items()
    }


def _keep_record(sketch: Sketch, existing: Existing) -> None:
    """Remember the secrets that the project no longer needs too, since it may return to them."""
    kept = {name: secret.file for name, secret in existing.previous.secrets.items() if secret.file}
    secrets = dict(sorted({**kept, **sketch.record.secrets}.items()))
    sketch.record = replace(sketch.record, secrets=secrets, had_one_layer=existing.record.had_one_layer)


def _secret_values(existing: Existing) -> dict[str, bytes]:
    values = {name: kept.value for name, kept in existing.previous.secrets.items()}
    return values | ({existing.name + ENV_SECRET: existing.dotenv.value} if existing.dotenv else {})


def _changed_files(sketch: Sketch, existing: Existing) -> dict[str, bytes | None]:
    """The files to write and to remove. Raises RefusedError."""
    wanted: dict[str, bytes | None] = dict.fromkeys([*_stale_copies(sketch, existing), COPIES_FILE])
    wanted |= {path: content for path, content in sketch.files().items() if path != STACK_FILE}
    if existing.record.had_one_layer and GENERATED_FILE not in existing.own.paths("include"):
        wanted[existing.own_name] = with_generated(existing.own, existing.label(existing.own_name))
    return {path: content for path, content in wanted.items() if content != existing.content(path)}


def _stale_copies(sketch: Sketch, existing: Existing) -> Iterator[str]:
    """The unedited copies that the project no longer needs, and that the user's file does not name."""
    named = set(existing.own.paths()).difference(existing.own.included_copies())
    folders = [path for path in named if not any(is_within(place, path) for place in sketch.copies)]
    for place in existing.origins:
        is_named = any(is_within(place, path) for path in folders)
        if place not in sketch.copies and place not in existing.edited and not is_named:
            yield place


def _read_updated(existing: Existing, files: Changes, secrets: Mapping[str, bytes]) -> Stack:
    """The stack after the update, with the user's file. Raises RefusedError."""
    if existing.has_plain_dotenv and existing.name + ENV_SECRET in secrets:
        advice = f"run `skep secret encrypt-env {existing.name}` first"
        raise RefusedError(f"the stack gains variables, and {existing.label(ENV_FILE)} is not encrypted: {advice}")
    own_file = existing.label(existing.own_name)
    try:
        stack = read_changed(existing.folder, existing.name, files, secrets)
    except InvalidError as error:
        advice = f"Nothing was written, since {own_file} does not suit the project any more. Correct that file first."
        raise RefusedError("\n".join([*map(str, error.faults), advice])) from error
    if f"{STACKS}/{existing.name}/{GENERATED_FILE}" not in stack.files:
        raise RefusedError(f"an update would have no effect: add ./{GENERATED_FILE} to the `include` of {own_file}")
    return stack


def _losses(sketch: Sketch, existing: Existing, stack: Stack) -> Iterator[str]:
    """The warnings about data, routes and changes that the updated stack may lose."""
    own_file = existing.label(existing.own_name)
    yield from volume_warnings(existing.stack, stack)
    yield from port_warnings(sketch.project, stack, own_file)
    for file in sorted(existing.stack.files - stack.files):
        name = posixpath.splitext(posixpath.basename(file))[0]
        if name in existing.previous.secrets:
            yield f"the stack no longer reads the secret {name}, which stays in the folder"
    if existing.record.had_one_layer:
        yield from leftover_warnings(existing.own, StackText(sketch.generated_text().encode()), own_file)


def _missing_links(sketch: Sketch, existing: Existing) -> Iterator[str]:
    """Name the files that a staging stack lacks. A missing settings file would become an empty volume there."""
    entries = sorted({GENERATED_FILE, *(place.partition("/")[0] for place in sketch.copies)})
    for folder in existing.followers():
        if missing := [entry for entry in entries if not os.path.lexists(folder / entry)]:
            targets = [f"../{existing.name}/{entry}" for entry in missing]
            command = shlex.join(["ln", "-s", *targets, display_path(folder)])
            yield f"{folder.name} shares the file of {existing.name}, and lacks {', '.join(missing)}: run `{command}`"


def _secret_notes(sketch: Sketch, absent: Sequence[str]) -> Iterator[str]:
    if new := sorted(set(sketch.passwords.values()).difference(sketch.previous.passwords.values())):
        yield f"Passwords of the copies are now the encrypted variables {', '.join(new)}."
    if absent:
        yield f"The stack keeps its secrets for the files that this copy of the project lacks: {', '.join(absent)}."

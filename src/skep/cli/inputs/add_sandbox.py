"""Asks about the values of a new sandbox, writes it, and prints what is left to do."""

import sys
from collections.abc import Iterator, Mapping, Sequence

from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import plain, say, tell
from skep.cli.terminal.question import can_ask
from skep.cli.terminal.secret_input import read_optional
from skep.installation.folder import Folder, display_path
from skep.installation.projects.stack_folder import require_new_name, write_stack
from skep.installation.proxy_update import reaches_sandboxes
from skep.installation.sandbox_sketch import SandboxSketch, new_password
from skep.installation.secrets import Secrets
from skep.installation.stack_files import sandbox_names, stack_reader
from skep.model.domains.domains import has_path, split_domain
from skep.model.domains.passwords import LOGIN_USER, PASSWORD_VARIABLE
from skep.model.errors import InvalidError
from skep.model.folder import ENV_SECRET, SECRETS, STACK_FILE_NAMES
from skep.model.remarks import Severity
from skep.planner.domains.proxies import is_proxy_spec
from skep.planner.sandboxes.addresses import host_names
from skep.specs.compose.folder import FolderStack
from skep.specs.compose.sandbox_values import WithheldError, own_secret

_REPLIES = ("inherit", "generate", "type", "empty")

_INTRODUCTION = (
    "{name} gets no encrypted value of {of} unless it inherits it. Inherit only values that do no harm in a copy, "
    "and a key with which the application encrypts its data. Generate other keys and passwords, and give it test "
    "accounts for mail and payments."
)
_DATABASE = " It is a database's password, which a restore of the data of {of} needs."


def add_sandbox(
    folder: Folder, name: str, of: str, domain: str, inherited: Sequence[str], variables: Mapping[str, str]
) -> None:
    """Write the sandbox `name` of the stack `of`. Raises CommandError after that if it cannot be deployed yet."""
    secrets = Secrets.unlock(folder)
    require_new_name(folder, name)
    if "." in name:
        raise CommandError(f"a Swarm allows no dot in the names of services: use {name.replace('.', '-')}")
    if any("=" in word for word in inherited):
        raise CommandError("--inherit takes only a name. To give the sandbox its own value, pass --env NAME=VALUE")
    if of in sandbox_names(folder):
        raise CommandError(f"{of} is a sandbox itself: name its original. For a preview, see `skep deploy --help`")
    stacks = stack_reader(folder, secrets, named=[of])()
    original = next(stack for stack in stacks if stack.spec.name == of)
    _check_secrets(name, original)
    _check_domain(domain, original, stacks)
    sketch = SandboxSketch(name, original, domain, [*dict.fromkeys(inherited)], dict(variables))
    harmless = sketch.harmless(sketch.undecided(secrets)[0], folder.path)
    sketch.inherited += harmless
    if can_ask("table"):
        _ask_about_values(sketch, *sketch.undecided(secrets))
    write_stack(secrets, name, sketch.files(), sketch.own_secrets())
    say(f"Wrote {display_path(folder.stacks_path / name / STACK_FILE_NAMES[0])}, which is yours to edit.")
    if harmless:
        say(plain(f"It inherits these variables, whose values are no secrets: {', '.join(harmless)}."))
    say(*map(plain, _report(sketch, secrets)))
    _require_deployable(sketch, secrets)
    say(*map(plain, _next_steps(sketch, secrets, stacks)))


def _check_secrets(name: str, original: FolderStack) -> None:
    """Refuse a name under which a secret of the original would count as the sandbox's own."""
    for file in sorted(file for file in original.stack.files if file.startswith(f"{SECRETS}/{own_secret(name, '')}")):
        raise CommandError(f"{original.spec.name} uses {file}, which {name} would take as its own. Choose another name")


def _check_domain(domain: str, original: FolderStack, stacks: Sequence[FolderStack]) -> None:
    if not domain:
        return
    if has_path(domain):
        raise CommandError("--domain: a sandbox needs a whole name, without a path")
    if not host_names(original.spec.contents):
        raise CommandError(f"--domain: {original.spec.name} has no domain, so skep cannot tell which service gets it")
    for stack in (stack for stack in stacks if split_domain(domain)[0] in host_names(stack.spec.contents)):
        raise CommandError(f"--domain: {domain} belongs to {stack.spec.name}. Choose another name")


def _ask_about_values(sketch: SandboxSketch, variables: Sequence[str], secrets: Sequence[str]) -> None:
    of = sketch.original.spec.name
    if variables or secrets:
        tell(_INTRODUCTION.format(name=sketch.name, of=of))
    switches = [name for name in variables if sketch.is_switch(name)]
    if switches[1:]:
        tell(f"These {len(switches)} variables are only switches or small numbers: {', '.join(switches)}.")
        if _reply("Inherit them all?", ("yes", "no")) == "yes":
            sketch.inherited += switches
            variables = [name for name in variables if name not in switches]
    count = len(variables) + len(secrets)
    for number, name in enumerate(variables, start=1):
        hint = _DATABASE.format(of=of) if sketch.is_database_password(name) else ""
        question = f"{number}/{count} Variable {name}.{hint}"
        if (value := _value_of(question, _REPLIES)) is None:
            sketch.inherited.append(name)
        else:
            sketch.variables[name] = value
    for number, name in enumerate(secrets, start=len(variables) + 1):
        if (value := _value_of(f"{number}/{count} Secret {name}.", _REPLIES[:-1])) is None:
            sketch.inherited.append(name)
        else:
            sketch.secrets[name] = value.encode()


def _value_of(question: str, replies: Sequence[str]) -> str | None:
    """Ask for the sandbox's own value. None means that it inherits the original's."""
    while True:
        match _reply(question, replies):
            case "inherit":
                return None
            case "generate":
                return new_password()
            case "empty":
                return ""
            case "type" if value := read_optional("Its value: "):
                return value


def _reply(question: str, replies: Sequence[str]) -> str:
    """Ask until the user types the beginning of a reply."""
    while True:
        print(f"{plain(question)} [{'/'.join(replies)}] ", end="", file=sys.stderr, flush=True)
        if not (line := sys.stdin.buffer.readline()):
            raise CommandError("nothing was written")
        typed = line.decode(errors="replace").strip().lower()
        if reply := next((reply for reply in replies if typed and reply.startswith(typed)), ""):
            return reply


def _report(sketch: SandboxSketch, secrets: Secrets) -> Iterator[str]:
    if sketch.has_password:
        command = f"skep secret get {sketch.name}{ENV_SECRET}"
        yield f"Log in as {LOGIN_USER}. `{command}` prints the password as {PASSWORD_VARIABLE}."
    elif host_names(sketch.original.spec.contents):
        yield "It has no domain, since you gave no --domain. `skep forward` reaches its services."
    if not sketch.suits_previews:
        yield "For previews, put ${COMPOSE_PROJECT_NAME} into its domain, so that each gets a name of its own."
    try:
        stack = sketch.read(secrets).stack
    except InvalidError:
        return
    for warning in (warning for warning in stack.warnings if f"/{sketch.name}/" in warning.file):
        yield f"Note: {warning.message}." if stack.severity(warning) is Severity.NOTE else f"Warning: {warning}"


def _require_deployable(sketch: SandboxSketch, secrets: Secrets) -> None:
    try:
        sketch.read(secrets)
    except InvalidError as error:
        lines = [f"{sketch.name} is written, but cannot be deployed yet:", *(f"  {fault}" for fault in error.faults)]
        variables = error.variables if isinstance(error, WithheldError) else ()
        if passwords := [name for name in variables if sketch.is_database_password(name)]:
            lines.append(f"  To fill it with the data of {sketch.original.spec.name}, inherit {', '.join(passwords)}.")
        raise CommandError("\n".join(lines)) from None


def _next_steps(sketch: SandboxSketch, secrets: Secrets, stacks: Sequence[FolderStack]) -> Iterator[str]:
    bodies = ((stack.spec.name, service.body) for stack in stacks for service in stack.spec.contents.services)
    apart = [name for name, body in bodies if is_proxy_spec(body) and not reaches_sandboxes(body)]
    if apart and sketch.has_password:
        yield f"The proxy cannot reach sandboxes yet. Run `skep add {apart[0]} --update`, and deploy it."
    install = "" if secrets.folder.marker.swarm_id else " after `skep install`"
    yield f"Nothing is deployed yet. Commit the folder, and run `skep deploy {sketch.name}`{install}."

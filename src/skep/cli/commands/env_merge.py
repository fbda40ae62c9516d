"""`skep env merge`: its questions, and its report."""

import sys
from collections.abc import Iterator, Mapping, Sequence

from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import INDENT, flush, plain, say, tell
from skep.cli.terminal.question import can_ask
from skep.installation.folder import Folder, display_path
from skep.installation.git_conflicts import origin_of
from skep.installation.secret_merge import SecretMerge, keep_previous_sides, unmerged_secrets
from skep.installation.secrets import Secrets
from skep.installation.stack_files import read_stacks
from skep.model.errors import InvalidError
from skep.model.folder import ENV_SECRET
from skep.specs.compose.encrypted_values import is_password
from skep.specs.compose.env_merge import Side

_SIDES: Mapping[str, Side] = {"1": 0, "2": 1}


def merge(stack: str | None, takes: tuple[str, ...]) -> None:
    """Resolve git's conflicts in variables and other secrets.

    skep asks only where both sides have changed a variable. Both sides stay in secrets/previous.

    \b
    Examples:
      skep env merge
      skep env merge shop --take DB_PASSWORD=2
    """
    secrets = Secrets.unlock(Folder.open())
    unmerged = unmerged_secrets(secrets)
    merges = [SecretMerge(secrets, name) for name in unmerged if stack in (None, name, name.removesuffix(ENV_SECRET))]
    if unmerged and not merges:
        raise CommandError(f"{stack} has no conflict, but these secrets do: {', '.join(unmerged)}")
    taken = _parse_takes(takes, merges)
    if not can_ask("table"):
        _require_answers(merges, taken)
    choices = [_ask_for_rest(one, taken) for one in merges]
    renumbered = keep_previous_sides(secrets)
    for path in renumbered:
        say(f"Kept both sides of {display_path(path)}, with new numbers.")
    for one, chosen in zip(merges, choices, strict=True):
        verb = "Merged" if one.resolve(chosen) else "Removed"
        say(f"{verb} {display_path(one.conflict.path)}.")
    if merges or renumbered:
        _warn_of_errors(secrets)
        say(f"Commit {display_path(secrets.folder.secrets_path)}/, or continue the rebase.")
    else:
        say("No secret has a conflict.")


def _parse_takes(takes: Sequence[str], merges: Sequence[SecretMerge]) -> dict[str, Side]:
    disputed = sorted({name for one in merges for name in one.disputed})
    taken: dict[str, Side] = {}
    for word in takes:
        name, _, number = word.partition("=")
        if name not in disputed or name in taken or number not in _SIDES:
            raise CommandError(f"--take needs NAME=1 or NAME=2, once for each of: {', '.join(disputed) or 'none'}")
        taken[name] = _SIDES[number]
    return taken


def _require_answers(merges: Sequence[SecretMerge], taken: Mapping[str, Side]) -> None:
    """Raise CommandError with the open questions. It may reach a log, so it has no values."""
    questions = [(one, name) for one in merges for name in one.disputed if name not in taken]
    if lines := [line for one, name in questions for line in _question(one, name, shows_values=False)]:
        heading = "nothing was changed: there is no terminal to ask on. Choose with --take NAME=1 or --take NAME=2"
        raise CommandError("\n".join([heading, *lines]))


def _ask_for_rest(one: SecretMerge, taken: Mapping[str, Side]) -> dict[str, Side]:
    return {name: taken[name] if name in taken else _ask(one, name) for name in one.disputed}


def _ask(one: SecretMerge, name: str) -> Side:
    say(*_question(one, name, shows_values=True))
    flush()
    print("Take which? [1/2] ", end="", file=sys.stderr, flush=True)
    answer = sys.stdin.buffer.readline().decode(errors="replace").strip()
    if answer not in _SIDES:
        raise CommandError("nothing was changed")
    return _SIDES[answer]


def _question(one: SecretMerge, name: str, *, shows_values: bool) -> Iterator[str]:
    conflict = one.conflict
    why = "both sides have changed" if conflict.base else "git knows no common version, and the sides differ in"
    yield f"{display_path(conflict.path)}: {why} {name}"
    for number, side in _SIDES.items():
        origin = origin_of(conflict.path, conflict.sides[side])
        if one.variables:
            state = _state(name, one.variables.assignment(name, side), shows_values=shows_values)
            yield f"{INDENT}{number}. {state} ({origin})"
        else:
            yield f"{INDENT}{number}. {origin}"


def _state(name: str, assignment: str, *, shows_values: bool) -> str:
    if not assignment:
        return "not set"
    value = assignment.partition(name)[2].strip("=: \t\n\"'")
    return plain(assignment) if shows_values and not is_password(name, value) else "set"


def _warn_of_errors(secrets: Secrets) -> None:
    """Warn of invalid stacks. One side may have removed a variable that the other has begun to use."""
    try:
        read_stacks(secrets.folder, secrets)
    except InvalidError as error:
        for fault in error.faults:
            tell(f"skep: warning: the folder cannot be deployed yet: {plain(str(fault))}")

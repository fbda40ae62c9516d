"""The commands `source status`, `plan`, `sync`, `pause` and `resume`. The progress of a wait goes to stderr."""

import time
from collections.abc import Callable

from skep.cli.connection.api_requests import with_reason
from skep.cli.connection.client import Client
from skep.cli.connection.polling import poll, wait_ended
from skep.cli.reports.source_reports import plan_lines, release_lines, status_lines
from skep.cli.responses import SourcePlanView, SourceView
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import emit, flush, plain, say
from skep.cli.views.source_tables import PATH, PLAN_S, progress_text, short, state_text
from skep.cli.waits.wait import open_progress
from skep.model.formats.durations import duration_text

GOES_ON = "The server goes on. See `skep source status`."

_ADVICE = {
    "failed": "`skep status` has advice. Push a correction, or try again with `skep source sync`.",
    "paused": "To deploy the newest commit, run `skep source resume`.",
    "unreachable": "The server keeps trying.",
}


def status(client: Client, commit: str | None, timeout_s: float, form: str) -> None:
    """Show the newest commit, and the state of its stacks.

    With --wait-for, exits 0 only once all stacks of that commit have succeeded. Exits 1 if a stack fails, the source is
    paused, or another commit has taken its place. A viewer may do this, so a pipeline needs no admin's certificate.

    \b
    Examples:
      skep source status
      skep source status --wait-for "$(git rev-parse HEAD)" --timeout 15m
    """
    if commit:
        _wait(client, _AwaitedCommit(commit).has_ended, timeout_s, form, commit)
    else:
        _show(client.get(PATH, returns=SourceView), form)


def plan(client: Client, branch: str | None, form: str) -> int:
    """Show the changes that the newest commit would make.

    The server reads the branch, so push first. Changes nothing. Exits 0 if there are no changes, 1 if there are
    changes, and 255 on errors, such as a stack that would not deploy.

    \b
    Examples:
      skep source plan
      skep source plan --branch renovate/postgres
    """
    client.announces_waits = False
    found = client.post(f"{PATH}/plan", {"branch": branch}, PLAN_S, returns=SourcePlanView)
    emit(found, form, lambda: [*plan_lines(found)])
    flush()
    if found["hold"]:
        raise CommandError(plain(f"the commit would be blocked: {found['hold']}"))
    if failed := [f"stack/{stack['name']}" for stack in found["stacks"] if stack["action"] == "fail"]:
        raise CommandError(plain(f"the commit would fail for {', '.join(failed)}"))
    has_changes = any(stack["action"] in ("deploy", "remove") for stack in found["stacks"])
    return 1 if has_changes or found["needsInstall"] else 0


def sync(client: Client, why: str, wait: bool, timeout_s: float, form: str) -> None:
    """Read the branch now, and retry all that has failed.

    Changes by hand stay. With --wait, exits 0 only once all stacks of the newest commit have succeeded.

    \b
    Example:
      git push && skep source sync --wait
    """
    _start(client, "sync", why, wait, timeout_s, form)


def pause(client: Client, why: str, form: str) -> None:
    """Stop deploying new commits.

    Deploys that have begun go on, and skep still heals the stacks.

    \b
    Example:
      skep source pause --why "freeze until Monday"
    """
    _show(client.post(f"{PATH}/pause", with_reason({}, why), returns=SourceView), form)


def resume(client: Client, why: str, wait: bool, timeout_s: float, form: str) -> None:
    """Deploy the newest commit, and follow the branch again.

    Names the releases that this starts. `skep source plan` shows them beforehand.

    \b
    Example:
      skep source resume --wait
    """
    if form == "table":
        say(*_releases(client))
    _start(client, "resume", why, wait, timeout_s, form)


def _releases(client: Client) -> list[str]:
    """Describe the deploys that a resume starts. A branch that cannot be read keeps nobody from resuming."""
    if not client.get(PATH, returns=SourceView)["paused"]:
        return []
    try:
        return [*release_lines(client.post(f"{PATH}/plan", {}, PLAN_S, returns=SourcePlanView))]
    except CommandError as error:
        return [plain(f"The releases that this starts are unknown: {error}")]


def _start(client: Client, action: str, why: str, wait: bool, timeout_s: float, form: str) -> None:
    view = client.post(f"{PATH}/{action}", with_reason({}, why), returns=SourceView)
    if wait:
        _wait(client, lambda current: current["state"] != "syncing", timeout_s, form)
    else:
        _show(view, form)


def _show(view: SourceView, form: str) -> None:
    emit(view, form, lambda: [*status_lines(view)])
    flush()


def _is_at(view: SourceView, commit: str) -> bool:
    return view["commit"] is not None and view["commit"]["id"].startswith(commit)


class _AwaitedCommit:
    """Decides when the wait for a commit ends. An unreachable repository does not end it: the server retries that."""

    def __init__(self, commit: str) -> None:
        self._commit = commit
        self._was_newest = False
        self._polls: set[float] = set()

    def has_ended(self, view: SourceView) -> bool:
        self._polls.add(view["polledAtSeconds"])
        if view["state"] == "paused":
            return True
        if _is_at(view, self._commit):
            self._was_newest = True
            return view["state"] in ("synced", "failed")
        # A forced push can bring an earlier commit back. Only the second new poll has surely begun after that push.
        is_earlier = any(commit_id.startswith(self._commit) for commit_id in view["earlier"])
        return self._was_newest or (is_earlier and len(self._polls - {0}) > 2)


def _wait(
    client: Client, has_ended: Callable[[SourceView], bool], timeout_s: float, form: str, commit: str = ""
) -> None:
    """Wait until `has_ended`, and print the last status.

    Raises CommandError unless it is a success of `commit`, or of any commit if that is empty.
    """
    deadline_s = time.monotonic() + timeout_s
    with open_progress() as progress:
        for view in poll(
            client, lambda: client.get(PATH, returns=SourceView), progress.say, GOES_ON, deadline_s=deadline_s
        ):
            is_elsewhere = bool(commit) and not _is_at(view, commit)
            text = progress_text(view)
            if is_elsewhere:
                text = f"waiting for commit {short(commit)}; {text}"
            progress.say(text)
            is_over = has_ended(view)
            if is_over:
                break
    _show(view, form)
    if not is_over:
        raise wait_ended(f"no result after {duration_text(timeout_s)}: {text}", GOES_ON)
    if is_elsewhere and view["state"] != "paused":
        raise CommandError(f"another commit has taken the place of {short(commit)}; {progress_text(view)}")
    if view["state"] != "synced":
        raise CommandError(f"source {state_text(view)}\n{_ADVICE.get(view['state'], GOES_ON)}")

"""The rules for previews that `skep deploy --as` applies before its build: their names, their number and their age."""

import re
import time
from collections.abc import Sequence
from dataclasses import dataclass

from skep.cli.connection.api_requests import path_of
from skep.cli.connection.client import Client
from skep.cli.responses import ChangeView, KeyView
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import plain, say
from skep.cli.waits.wait import goals, wait_for
from skep.installation.folder import Folder, display_path
from skep.model.formats.durations import age_text
from skep.model.sandboxes import PREVIEW_DAYS, PREVIEWS_MAX, SandboxKind
from skep.specs.compose.folder import FolderStack
from skep.specs.compose.shapes import EXTENSION

_DNS_LABEL = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")


def require_preview_name(folder: Folder, name: str) -> None:
    """Raise CommandError unless a preview may have this name. The server knows the stacks and volumes that exist."""
    if not _DNS_LABEL.fullmatch(name):
        raise CommandError(
            "the name of a preview is part of its domain: use lower-case letters, digits and inner hyphens, as in "
            "shop-pr-12"
        )
    if (place := folder.stacks_path / name).exists():
        raise CommandError(f"{display_path(place)} exists. Choose another name for the preview")


@dataclass(frozen=True, slots=True)
class ExpiredPreview:
    """A preview that has had no deploy for `idle_s`, at this `generation`."""

    name: str
    generation: int
    idle_s: float

    @property
    def plan_line(self) -> str:
        return plain(
            f"stack/{self.name}: remove with its volumes, because its last deploy was {age_text(self.idle_s)} ago"
        )


def expired_previews(stack: FolderStack, views: Sequence[KeyView]) -> list[ExpiredPreview]:
    """The previews that the deploy of this stack removes. Raises CommandError if the others leave it no room."""
    name = stack.spec.name
    sandbox = stack.spec.contents.sandbox
    if not sandbox or stack.spec.sandbox_kind is not SandboxKind.PREVIEW:
        return []
    previews = [
        ExpiredPreview(view["name"], view["generation"], time.time() - mark["deployedSeconds"])
        for view in views
        if (mark := view["sandbox"]) and (mark["kind"], mark["folder"]) == (SandboxKind.PREVIEW, sandbox.folder)
        if not view["removed"]
    ]
    expired = [one for one in previews if one.name != name and one.idle_s > PREVIEW_DAYS * 86_400]
    staying = [one.name for one in previews if one not in expired]
    limit = stack.stack.project.section(EXTENSION).get("previews", PREVIEWS_MAX)
    if name not in staying and len(staying) >= limit:
        removal = f"Remove one of {', '.join(staying)} with `skep stack rm`, or raise" if staying else "Raise"
        raise CommandError(
            plain(f"nothing was changed, because {sandbox.folder} may have {limit} previews. ")
            + plain(f"{removal} `previews` in the x-skep of {stack.file}")
        )
    return expired


def remove_previews(client: Client, expired: Sequence[ExpiredPreview], timeout_s: float) -> None:
    """Remove these previews, unless they were deployed since the plan. A failure stops no deploy."""
    for preview in expired:
        try:
            path = f"{path_of('stack', preview.name)}?if_generation={preview.generation}"
            wait_for(client, goals(client.delete(path, returns=list[ChangeView])), timeout_s)
        except CommandError as error:
            say(plain(f"warning: stack/{preview.name} is not removed yet: {error}"))

"""Words the data of a find, and the ways to keep it or to give it up."""

import json
import posixpath
from collections.abc import Iterator

from skep.model import suggest
from skep.model.unsaved import KEPT_PREFIX, DataFolder, Find
from skep.planner.explain.object_problems import listing


def subject(find: Find) -> str:
    """The data as messages name it, such as `the uploads in /app/media, which are in no named volume`."""
    is_single = [len(folder.databases) for folder in find.folders] == [1]
    where = "an anonymous volume" if all(folder.anonymous for folder in find.folders) else "no named volume"
    outside = f" and no part of volume {find.covered}" if find.covered else ""
    return f"{data_of(find)}, which {'is' if is_single else 'are'} in {where}{outside}"


def data_of(find: Find) -> str:
    """The data in short, such as `the database /app/db.sqlite3`."""
    return " and ".join(map(_named, find.folders))


def _named(folder: DataFolder) -> str:
    if folder.kind != "database":
        return f"the {folder.kind} in {folder.path}"
    return f"the {'database' if len(folder.databases) == 1 else 'databases'} {listing(folder.databases)}"


def cause(find: Find) -> str:
    """The loss that a release or a crash would bring."""
    return f"each new container of {find.service} loses {subject(find)}"


def to_keep(find: Find) -> str:
    """The sentences that say how to move the data into volumes, without the last full stop."""
    release = suggest.to_release(find.site, find.stack) if find.stack else "apply the file"
    steps = [f"To keep the data, {_edit(find)}", *_settings(find), f"Then {release}, which copies the data there"]
    return ". ".join(steps)


def remedy(find: Find) -> str:
    """`to_keep`, and how to declare that the data never matters."""
    if find.stack:
        paths = ", ".join(
            json.dumps(place, ensure_ascii=False) if _needs_quotes(place) else place for place in find.places
        )
        return f"{to_keep(find)}. If the data never matters, give the service `x-skep: {{unsaved: [{paths}]}}`"
    return f"{to_keep(find)}. If the data never matters, give that mount `Disposable: true`"


def kept_name(find: Find) -> str:
    """The name of its container once skep keeps that."""
    return f"{KEPT_PREFIX}{find.service}-{find.container[:12]}"


def _edit(find: Find) -> str:
    if not find.stack:
        entries = (f"`{{Type: volume, Source: {folder.volume}, Target: {folder.target}}}`" for folder in find.folders)
        return f"add {' and '.join(entries)} to the workload's Mounts"
    prefix = f"{find.stack}_"
    keys = {folder.volume.removeprefix(prefix): folder.target for folder in find.folders}
    mounts = " and ".join(f"`{key}:{target}`" for key, target in keys.items())
    declarations = " and ".join(f"`{key}:`" for key in keys)
    return (
        f"add {mounts} to the volumes of {find.service.removeprefix(prefix)}, and {declarations} to the top-level ones"
    )


def _settings(find: Find) -> Iterator[str]:
    """A sentence for each folder whose databases move. It names a variable if it can, but never shows its value."""
    for folder in (folder for folder in find.folders if folder.is_beside_code):
        paths = [f"{folder.target}/{posixpath.basename(path)}" for path in folder.databases]
        setting = listing(folder.variables) if folder.variables else "its settings"
        yield f"Change {setting} so that the application opens {listing(paths)}"


def _needs_quotes(path: str) -> bool:
    """Whether a path would be misread in a list of YAML."""
    return any(character in path for character in ",[]{}:#")

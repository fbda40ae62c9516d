"""Judges a restore that fills a sandbox with another stack's data, or that takes a sandbox's."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from skep.model.builds.builds import is_build
from skep.model.databases.databases import Database
from skep.model.json import JsonObject, value_at
from skep.model.remarks import Remark
from skep.model.restic.backup_sets import BackupSet
from skep.model.sandboxes import SANDBOX_LABEL
from skep.planner.explain.object_problems import listing
from skep.planner.render.stack_service import origin_of
from skep.planner.sandboxes.guards import has_way_out
from skep.planner.volume_backups.members import CoveredStack
from skep.planner.volumes.database_logins import ACCOUNTS

_USERS_PASSWORDS = ("MARIADB_PASSWORD", "MYSQL_PASSWORD")


def swapped_names_refusal(source: str, target: str, advice: str) -> str:
    """Say why a stack or volume outside the sandboxes does not get the data of staging or of a preview."""
    return f"the restore is blocked, because the data of the sandbox {source} would replace that of {target}. {advice}"


def without_builds(backup: BackupSet) -> BackupSet:
    """The backup with only the images that a sandbox can have too. Its builds always differ from the original's."""
    return replace(backup, images={name: image for name, image in backup.images.items() if not is_build(image)})


def way_out_losses(sandbox: str, services: Iterable[JsonObject]) -> Iterator[str]:
    """The reason to ask before a restore into a sandbox, if one of its services has a way out.

    `services` are the cluster's specs: those in the newest files, and those that run.
    """
    own = (spec for spec in services if value_at(spec, "Labels", SANDBOX_LABEL) == sandbox)
    if names := sorted({str(spec["Name"]) for spec in own if has_way_out(spec)}):
        yield (
            f"{listing(names)} can reach the outside, so mail settings and queued messages in the restored data "
            "could reach real people"
        )


def fill_remarks(stack: CoveredStack, source: CoveredStack) -> Iterator[Remark]:
    """Say which values of the source its data needs. `source` has no services if it was removed."""
    if names := sorted(_other_passwords(stack, source)):
        yield Remark.warning(
            f"after the restore, let the sandbox inherit the value behind {listing(names)}, and deploy it. "
            f"Otherwise its services cannot log in, because the restored database has the passwords of {source.name}"
        )
    yield Remark(f"data that the application has encrypted needs the key of {source.name}, which `inherit` can name")


def restored_passwords(database: Database) -> Sequence[str]:
    """The variables of a database whose passwords come back with its data. A recipe keeps the superuser's."""
    return _USERS_PASSWORDS if database else [variable for account in ACCOUNTS for variable in account.password]


def _other_passwords(stack: CoveredStack, source: CoveredStack) -> Iterator[str]:
    """The variables that give a database another password than the source's data has."""
    for name, spec in stack.services.items():
        if spec.mounts and name in source.services:
            own = dict(spec.env)
            theirs = dict(source.services[name].env)
            variables = restored_passwords(origin_of(spec).options.database)
            yield from (variable for variable in variables if own.get(variable) != theirs.get(variable))

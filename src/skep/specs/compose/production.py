"""Names what a file that was written for Compose lacks in production: the dumps of its databases."""

from skep.model.databases.database_images import server_in
from skep.model.json import list_at, object_at, value_at
from skep.model.stack import StackContents, StackService
from skep.specs.compose.dumps import database_to_advise
from skep.specs.compose.report import Report
from skep.specs.compose.shapes import Section


def warn_about_unsaved_data(contents: StackContents, project: Section, report: Report) -> None:
    """Warn of the databases that have no dump."""
    unsaved = [service.name for service in contents.services if _unsaved_volumes(service) and not contents.backup_off]
    for service in contents.services:
        server = server_in(str(value_at(service.body, "TaskTemplate", "ContainerSpec", "Image")))
        if server and service.name in unsaved and not service.options.is_dumped:
            database = database_to_advise(service.body)
            keys = f"`x-skep: {{database: {database}}}`" if database else "`dump` and `load` in its `x-skep`"
            message = f"add {keys} for a dump while it runs: a backup only copies the files of this database"
            report.warn(project.section("services").at(service.name), message)


def _unsaved_volumes(service: StackService) -> set[str]:
    """The named volumes that a service writes, without those that are disposable or have a policy of their own."""
    return _written(service).difference(service.options.disposable, dict(service.options.backups))


def _written(service: StackService) -> set[str]:
    """The sources of a service's writable volumes."""
    mounts = map(object_at, list_at(service.body, "TaskTemplate", "ContainerSpec", "Mounts"))
    written = (mount for mount in mounts if mount.get("Type") == "volume" and not mount.get("ReadOnly"))
    return {str(mount["Source"]) for mount in written if mount.get("Source")}

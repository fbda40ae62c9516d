"""The command `job ls`."""

from skep.cli.client import Client
from skep.cli.output import emit, show_whole
from skep.cli.schedule_tables import jobs

NOTHING = "No workload has a schedule. Give a service `x-skep: {schedule: …}`, or a workload `Schedule`."


def ls(client: Client, form: str) -> None:
    """List the workloads that have a schedule, with their last result and their next run.

    ACTIVE counts the runs that have not ended. Times are local, and ZONE is the one in which the schedule is read.

    \b
    Examples:
      skep job ls
      skep job ls -o json
    """
    found = client.get("/v1/jobs")
    emit(found, form, lambda: show_whole(jobs(found)) if found else [NOTHING])

"""Finds the database whose first start a release may repair. A backup would wait for it, and has nothing to save."""

from collections.abc import Awaitable, Callable

from skep.controller.stacks.survey import StackSurvey
from skep.controller.volume_pins import Pins
from skep.model.spec import Key
from skep.model.state import Record
from skep.planner.releases.changes import is_database
from skep.planner.render.stack_service import origin_of
from skep.planner.volume_backups.members import members_of


async def unstarted_database(survey: StackSurvey, pins: Pins, record_of: Callable[[Key], Awaitable[Record]]) -> str:
    """The full name of a database that has never been up, if no volume of the stack is older than it. Otherwise ""."""
    specs = survey.stored_workloads()
    own = {spec.name: (spec, document) for spec in specs if (document := survey.own_workload(spec.name))}
    generations = {document.uid: document.owner.created_in for _, document in own.values() if document.owner}
    stored = await pins.stored(survey.cluster.name)
    members = members_of(survey.spec.name, survey.spec.contents.backup, specs, stored).members
    makers = (stored[member.volume].new_for if member.volume in stored else "" for member in members)
    oldest = min((generations.get(uid, 0) for uid in makers), default=0)
    for name, (spec, document) in own.items():
        is_first = 0 < generations.get(document.uid, 0) <= oldest
        has_data = is_database(spec) or origin_of(spec).options.is_dumped
        if is_first and has_data and not (await record_of(spec.key)).settled:
            return name
    return ""

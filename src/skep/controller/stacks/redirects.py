"""Collects the facts by which a deploy's new redirects are checked. `planner/stacks/redirects.py` has the rule."""

from collections.abc import Callable, Sequence

from skep.controller.stacks.routing import other_services
from skep.controller.stacks.survey import StackSurvey
from skep.model.errors import Fault
from skep.planner.domains.reports import Watched
from skep.planner.stacks.redirects import PresentNames, early_redirects, redirects_of, sightings_of
from skep.planner.stacks.routes import reachable


class RedirectCheck:
    """Checks the redirects of a sent stack against the probes. Rollbacks and retries do not come here.

    watched: returns the probed services of all clusters. The default knows of none.
    """

    def __init__(self) -> None:
        self.watched: Callable[[], Sequence[Watched]] = tuple

    def faults(self, survey: StackSurvey) -> list[Fault]:
        services = survey.spec.contents.services
        if not any(service.options.redirects for service in services):
            return []
        return list(early_redirects(services, self._present(survey)))

    def _present(self, survey: StackSurvey) -> PresentNames:
        earlier = survey.earlier_contents().services
        stored = [*(service for stack in survey.other_stacks for service in stack.contents.services), *earlier]
        bodies = [one.body for one in earlier] if survey.unreachable else [one.spec for one in survey.services.values()]
        routed = (domain for body in bodies for domain in reachable(body, {}).domains)
        watched = (service for service in self.watched() if service.cluster == survey.cluster.name)
        return PresentNames(
            sightings_of(watched, routed),
            redirects_of(service.options for service in stored),
            kept={domain for service in other_services(survey) for domain in service.domains},
        )

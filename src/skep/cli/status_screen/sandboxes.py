"""The sandboxes in the status. They stand apart, because their troubles are not the site's."""

import time

from skep.cli.responses import KeyView, SandboxView
from skep.cli.status_screen.facts import Facts
from skep.cli.terminal.output import Table, age, show_whole
from skep.cli.views import tables
from skep.cli.views.domain_lines import domains


def sandbox_lines(facts: Facts) -> list[str]:
    """A paragraph with a row for each sandbox, or nothing."""
    rows = tuple(_row(view, sandbox, facts) for view in facts.sandboxes if (sandbox := view["sandbox"]))
    table = Table(("SANDBOX", "COPY OF", "READY", "AGE", "STATE", "DOMAIN", "DETAIL"), rows)
    return ["", *show_whole(table.without_empty("DOMAIN", "DETAIL"))] if rows else []


def _row(view: KeyView, sandbox: SandboxView, facts: Facts) -> tuple[str, ...]:
    _, ready = tables.REPLICAS
    state = tables.shown_state(view)
    services = (one for one in facts.status["workloads"] if one["stack"] == view["name"])
    first_domain = next((domain.name for domain in domains(services)), "")
    age_s = max(0, time.time() - sandbox["createdSeconds"])
    return view["name"], sandbox["of"], ready(view), age(age_s), state.word, first_domain, state.detail

"""The sandboxes in the status. They stand apart, because their troubles are not the site's."""

import time

from skep.cli import tables
from skep.cli.output import Table, age, show_whole
from skep.cli.status_screen.facts import Facts


def sandbox_lines(facts: Facts) -> list[str]:
    """A paragraph with a row for each sandbox, or nothing."""
    _, ready = tables.REPLICAS
    rows = tuple(
        (
            view["name"],
            sandbox["of"],
            ready(view),
            age(max(0, time.time() - sandbox["createdSeconds"])),
            tables.shown_state(view).word,
            tables.shown_state(view).detail,
        )
        for view in facts.sandboxes
        if (sandbox := view["sandbox"])
    )
    table = Table(("SANDBOX", "COPY OF", "READY", "AGE", "STATE", "DETAIL"), rows)
    return ["", *show_whole(table.without_empty("DETAIL"))] if rows else []

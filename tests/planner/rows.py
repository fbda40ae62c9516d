"""All rows of the planner's tables."""

from collections.abc import Iterator

from tests.planner.row import Planner, Row, answer, wanted
from tests.planner.rows_of_batches import BATCHES
from tests.planner.rows_of_containers import CONTAINERS
from tests.planner.rows_of_data import DATA
from tests.planner.rows_of_jobs_and_images import JOBS_AND_IMAGES
from tests.planner.rows_of_managers import MANAGERS, SERVICES
from tests.planner.rows_of_pauses import PAUSES
from tests.planner.rows_of_readiness import READINESS
from tests.planner.rows_of_settled import SETTLED
from tests.planner.rows_of_workers import CATTLE, PETS

ROWS = [
    *CATTLE,
    *PETS,
    *MANAGERS,
    *SERVICES,
    *BATCHES,
    *CONTAINERS,
    *PAUSES,
    *READINESS,
    *SETTLED,
    *JOBS_AND_IMAGES,
    *DATA,
]


def wrong_rows(plan: Planner) -> Iterator[Row]:
    """Rows that this planner answers otherwise."""
    return (row for row in ROWS if answer(plan, row) != wanted(row))

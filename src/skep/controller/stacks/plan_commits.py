"""Adds the commits of builds to the plans of a stack's services."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from skep.model.builds.builds import COMMIT_FIELD, readable
from skep.model.views.views import FieldView, ServicePlanView


def with_commits(plans: Sequence[ServicePlanView], commits: Mapping[str, str]) -> tuple[ServicePlanView, ...]:
    """The plans, with a field for the commits after each changed image that has one. `commits` are by build."""
    shown = {readable(image): commit for image, commit in commits.items()}
    return tuple(replace(plan, fields=tuple(_fields(plan, shown))) for plan in plans)


def _fields(plan: ServicePlanView, commits: Mapping[str, str]) -> Iterator[FieldView]:
    for field in plan.fields:
        yield field
        if field.field == "Image" and (field.old in commits or field.new in commits):
            old = commits.get(field.old, "unknown")
            new = commits.get(field.new, "unknown")
            yield FieldView(COMMIT_FIELD, "changed", old, new, file_key="commit")

"""Shows a job that its stack's rollback has left. Neither a retry nor a further rollback is a way out for it."""

from dataclasses import replace

from skep.model.phrases import FIX_LEFT_JOB, with_other_advice
from skep.model.views.views import KeyView
from skep.planner.explain.forecast import NOT_REPLACED

_NOT_REPEATED = "runs again only in a deploy of its stack"


def as_left_job(view: KeyView) -> KeyView:
    """The view of such a job, with the advice that works."""
    conditions = (replace(one, message=with_other_advice(one.message, FIX_LEFT_JOB)) for one in view.conditions)
    members = (replace(one, next=_NOT_REPEATED) if one.next == NOT_REPLACED else one for one in view.members)
    waiting = (with_other_advice(text, FIX_LEFT_JOB) for text in view.waiting)
    view = replace(view, is_left_job=True)
    return replace(view, conditions=tuple(conditions), members=tuple(members), waiting=tuple(waiting))

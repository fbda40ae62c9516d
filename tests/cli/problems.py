"""Lets the double report the problems that the server derives from a view."""

from dataclasses import replace

from skep.model.views.views import KeyView
from skep.planner.explain.object_problems import ObjectFacts, object_problems
from tests.api.front_double import FrontDouble


def report_problems(front: FrontDouble, view: KeyView) -> None:
    front.feed.stage("problems", [], object_problems(ObjectFacts(replace(view, observed_age_s=0.0))))
    front.feed.publish()

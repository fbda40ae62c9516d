"""The routes that restart, stop and start workloads and stacks, and their plans."""

from typing import Annotated

from fastapi import APIRouter, Request
from pydantic import Field

from skep.api.bodies import AcceptLoss, IfGeneration, StrictRoute, Why
from skep.api.errors import COMMON_ERRORS, problems
from skep.api.requests import caller
from skep.api.schemas import Body, list_schema
from skep.controller.commands.lifecycle import Lifecycle
from skep.model.lifecycle import Verb
from skep.model.spec import Key, Kind
from skep.model.views.views import ChangeView, PlanView

SERVICES_MAX = 1000
NAME_MAX = 255

_DESCRIPTIONS: dict[Verb, str] = {
    "restart": "Replace all replicas at their usual pace, with the same spec and build.",
    "stop": "Stop all containers until a start. The spec and the data stay.",
    "start": "End a stop.",
}


class LifecycleBody(Body):
    """A request to restart, stop or start a workload. why and ifGeneration work as in apply."""

    accept_loss: AcceptLoss
    why: Why = ""
    if_generation: IfGeneration = None


class StackLifecycleBody(LifecycleBody):
    """A request to restart, stop or start a stack or some of its services.

    services: their short or full names; defaults to the whole stack. why and ifGeneration work as in apply.
    """

    services: Annotated[
        list[Annotated[str, Field(max_length=NAME_MAX)]], Field(max_length=SERVICES_MAX, fail_fast=True)
    ] = Field(default_factory=list)


def lifecycle_router(lifecycle: Lifecycle, kind: Kind) -> APIRouter:
    """POST /{name}/VERB and /{name}/VERB/plan."""
    router = APIRouter(tags=[f"{kind}s"], route_class=StrictRoute, responses=COMMON_ERRORS | problems(404, 409, 415))
    entries = " The stack's entry is followed by one for each service." if kind is Kind.STACK else ""

    def add_routes(verb: Verb) -> None:
        async def act(name: str, body: LifecycleBody, request: Request) -> tuple[ChangeView, ...]:
            by = caller(request, body.why, body.if_generation, body.accept_loss)
            return await lifecycle.carry_out(verb, Key(kind, name), _services(body), by)

        async def plan(name: str, body: LifecycleBody) -> tuple[PlanView, ...]:
            return await lifecycle.plan(verb, Key(kind, name), _services(body), body.if_generation, body.accept_loss)

        # FastAPI takes the body's schema from the signature, so stacks need functions of their own.
        async def act_on_stack(name: str, body: StackLifecycleBody, request: Request) -> tuple[ChangeView, ...]:
            return await act(name, body, request)

        async def plan_for_stack(name: str, body: StackLifecycleBody) -> tuple[PlanView, ...]:
            return await plan(name, body)

        router.post(
            f"/{{name}}/{verb}",
            response_model=list_schema(ChangeView),
            operation_id=f"{verb}_{kind}",
            name=verb,
            description=_DESCRIPTIONS[verb] + entries,
        )(act_on_stack if kind is Kind.STACK else act)
        router.post(
            f"/{{name}}/{verb}/plan",
            response_model=list_schema(PlanView),
            operation_id=f"plan_{kind}_{verb}",
            name="preview",
            description="Preview the command without changing anything." + entries,
        )(plan_for_stack if kind is Kind.STACK else plan)

    for verb in _DESCRIPTIONS:
        add_routes(verb)
    return router


def _services(body: LifecycleBody) -> list[str]:
    return body.services if isinstance(body, StackLifecycleBody) else []

"""Request and response bodies."""

import json
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import fields, is_dataclass
from email.message import Message
from functools import lru_cache
from types import GenericAlias
from typing import Annotated, Any, Literal, NoReturn, get_args, get_origin, get_type_hints

from fastapi import HTTPException, Request, Response
from fastapi.routing import APIRoute
from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, create_model
from pydantic.alias_generators import to_camel

from skep.specs.fields import COUNT_MAX

# --- The JSON of the API: camelCase, `_s` written out as Seconds. Requests are strict, answers follow the model.

FILES_MAX = 1_000
"""Files in one request: as many as documents in one apply (specs.source.DOCUMENTS_MAX)."""

FILE_NAME_MAX = 4_096
"""Characters in a file's name: PATH_MAX of Linux. It is repeated by each fault of the file."""


WHY_MAX = 1_000
"""Characters of a reason: it is kept with each of the revisions, and shown in a cell."""


def json_name(name: str) -> str:
    """`observed_age_s` is `observedAgeSeconds`."""
    return to_camel(name.removesuffix("_s") + "_seconds" if name.endswith("_s") else name)


class Body(BaseModel):
    """What all bodies have in common. Nothing is coerced: `"5"` is no number."""

    model_config = ConfigDict(
        alias_generator=json_name, populate_by_name=True, strict=True, extra="forbid", frozen=True, from_attributes=True
    )


class FileBody(Body):
    """A file as somebody wrote it; `name` is how errors call it."""

    name: Annotated[str, Field(max_length=FILE_NAME_MAX)]
    text: str


# The first file with a fault ends the reading of them: a million faulty ones must not become a million faults.
Why = Annotated[str, Field(max_length=WHY_MAX)]
Files = Annotated[list[FileBody], Field(min_length=1, max_length=FILES_MAX, fail_fast=True)]
KindName = Literal["group", "workload"]


def _whole(given: object) -> object:
    """5.0 is an integer in JSON Schema, and so in what our document says."""
    return int(given) if isinstance(given, float) and given.is_integer() else given


IfGeneration = Annotated[int, Field(ge=0), BeforeValidator(_whole)] | None
"""The generation that a key still has to be at, 0 where it must not be there; else 409, and nothing is changed."""


class ApplyBody(Body):
    """All files are stored, or none. adopt: take over what exists and lacks our labels. resolve: look again at what the
    images of workloads name. kind: the only one taken. why: kept with each revision. ifGeneration: the generation that
    the only key of the files still has to be at, 0 where it must not be there."""

    files: Files
    adopt: bool = False
    resolve: bool = False
    kind: KindName | None = None
    why: Why = ""
    if_generation: IfGeneration = None


class PlanBody(Body):
    """What an apply of these files would do. adopt, resolve and kind mean the same as in an apply."""

    files: Files
    adopt: bool = False
    resolve: bool = False
    kind: KindName | None = None


class CheckBody(Body):
    """Files of which only the keys are told."""

    files: Files


class DeleteBody(Body):
    """What the files name is removed. cascade: also what needs it. orphan: without its members, which stay as they are;
    not with cascade. why: kept with each revision. ifGeneration: as of apply."""

    files: Files
    cascade: bool = False
    orphan: bool = False
    why: Why = ""
    if_generation: IfGeneration = None


class ScaleBody(Body):
    """How many members it shall have. why: kept with the revision. ifGeneration: as of apply."""

    count: Annotated[int, Field(ge=0, le=COUNT_MAX), BeforeValidator(_whole)]
    why: Why = ""
    if_generation: IfGeneration = None


class RollbackBody(Body):
    """to: the generation to go back to; without one, to before the last change. why: kept with the revision.
    ifGeneration: as of apply."""

    to: Annotated[int, Field(ge=1), BeforeValidator(_whole)] | None = None
    why: Why = ""
    if_generation: IfGeneration = None


class RecoverBody(Body):
    """manager: the one to go on from, by its name in the list of clusters; without one, the only one that is left.
    confirmed: do it, and not only say what would be done. why: told in the events."""

    manager: str = ""
    confirmed: bool = False
    why: Why = ""


@lru_cache(maxsize=64)
def answer(view: type) -> type[BaseModel]:
    """The body that says what a dataclass says; every field is always there."""
    hints = get_type_hints(view)
    definitions: dict[str, Any] = {field.name: (_body_type(hints[field.name]), ...) for field in fields(view)}
    return create_model(view.__name__, __base__=Body, __doc__=view.__doc__, **definitions)


def answers(view: type) -> GenericAlias:
    """A list of them."""
    return GenericAlias(list, (answer(view),))


def _body_type(hint: Any) -> Any:
    """Dataclasses and tuples of them become bodies and tuples of those."""
    if get_origin(hint) is tuple:
        return GenericAlias(tuple, (_body_type(get_args(hint)[0]), ...))
    return answer(hint) if isinstance(hint, type) and is_dataclass(hint) else hint


# --- Request bodies as JSON that means one thing: no key twice, no NaN, bounded in depth and in objects.

OBJECTS_MAX = 10_000
"""Objects in one body: ten times the files of the largest apply. Each of a million would cost a fault."""

FIELDS_MAX = 100
"""Fields of one object; no body has a tenth of them."""


def strict_json(raw: bytes) -> Any:
    """The value of `raw`; JSONDecodeError says what is wrong with it."""
    try:
        text = raw.decode()
        value = json.loads(text, object_pairs_hook=_Objects(), parse_constant=_no_constant)
        if "\\u" in text:
            json.dumps(value, ensure_ascii=False).encode()
    except json.JSONDecodeError:
        raise
    except UnicodeError as error:
        raise _fault("the body is not UTF-8, or has an unpaired surrogate") from error
    except RecursionError as error:
        raise _fault("values are nested too deeply") from error
    except ValueError as error:  # an integer of thousands of digits
        raise _fault("a number has too many digits") from error
    return value


class _Objects:
    """Makes dicts of pairs, and counts them."""

    def __init__(self) -> None:
        self._count = 0

    def __call__(self, pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        self._count += 1
        if self._count > OBJECTS_MAX:
            raise _fault(f"a body may have at most {OBJECTS_MAX} objects")
        if len(pairs) > FIELDS_MAX:
            raise _fault(f"an object may have at most {FIELDS_MAX} fields")
        made = dict(pairs)
        if len(made) < len(pairs):
            raise _fault("a field is written twice")
        return made


def _no_constant(name: str) -> NoReturn:
    raise _fault(f"{name} is not a valid JSON number")


def _fault(message: str) -> json.JSONDecodeError:
    return json.JSONDecodeError(message, "", 0)


class _StrictRequest(Request):
    async def json(self) -> Any:
        return strict_json(await self.body())


class StrictRoute(APIRoute):
    """A route whose JSON body is read by `strict_json`, and only if it is called JSON: 415.

    A web page may have a browser send any body under any other name, or none, without asking us first (CORS, simple
    requests). Over TLS that could be a browser with a client's certificate, and nothing else would keep the page out.
    """

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        """FastAPI's own handler, with our reading."""
        handle: Callable[[Request], Awaitable[Response]] = super().get_route_handler()

        async def strict(plain: Request) -> Response:
            request = _StrictRequest(plain.scope, plain.receive)
            if self.body_field and not _is_json(request.headers.get("content-type", "")) and await request.body():
                raise HTTPException(415)
            return await handle(request)

        return strict


def _is_json(content_type: str) -> bool:
    """As FastAPI reads it, which would take what else comes for a text."""
    message = Message()
    message["content-type"] = content_type
    kind, _, name = message.get_content_type().partition("/")
    return kind == "application" and (name == "json" or name.endswith("+json"))

"""What the server makes of a value of the model."""

from typing import Any

from skep.api.schemas import response_schema


def as_json(view: Any) -> dict[str, Any]:
    return response_schema(type(view)).model_validate(view).model_dump(by_alias=True, mode="json")

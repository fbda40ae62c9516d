"""Generates the client's types from OpenAPI. After a change to the API: `python -m tests.cli.response_types`."""

import json
import re
import textwrap
from pathlib import Path
from typing import Any

from skep.api.app import create_api
from tests.api.front_double import FrontDouble

PATH = Path(__file__).parents[2] / "src/skep/cli/responses.pyi"
HEADER = """\
# The responses of the HTTP API. Generated from OpenAPI by `python -m tests.cli.response_types`: do not edit.

from typing import Literal, TypeAlias, TypedDict
"""
SCALARS = {"string": "str", "integer": "int", "number": "float", "boolean": "bool", "null": "None"}

Schema = dict[str, Any]


def stub() -> str:
    """The text of responses.pyi."""
    document = create_api(FrontDouble()).openapi()
    schemas = document["components"]["schemas"]
    return "\n".join([HEADER, *(declaration(name, schemas[name]) for name in sorted(reachable(document)))])


def references(part: object) -> set[str]:
    """The names of the schemas that a part of a document refers to."""
    return set(re.findall(r'"#/components/schemas/([\w-]+)"', json.dumps(part)))


def reachable(document: Schema) -> set[str]:
    """The names of the schemas that responses use, directly or through other schemas."""
    schemas = document["components"]["schemas"]
    parts = [operation["responses"] for path in document["paths"].values() for operation in path.values()]
    found: set[str] = set()
    while new := references(parts) - found:
        found |= new
        parts = [schemas[name] for name in new]
    return found


def declaration(name: str, schema: Schema) -> str:
    if "properties" not in schema:
        return f"{name}: TypeAlias = {type_of(schema)}\n"
    description = f'"""{schema["description"]}"""\n\n' if "description" in schema else ""
    fields = "".join(f"{field}: {type_of(value)}\n" for field, value in schema["properties"].items())
    return f"class {name}(TypedDict):\n{textwrap.indent(description + fields, '    ')}"


def type_of(schema: Schema) -> str:
    match schema:
        case {"$ref": reference}:
            text = reference.rpartition("/")[2]
        case {"anyOf": choices}:
            text = " | ".join(dict.fromkeys(map(type_of, choices)))
        case {"const": value}:
            text = f"Literal[{json.dumps(value)}]"
        case {"enum": values}:
            text = f"Literal[{', '.join(map(json.dumps, values))}]"
        case {"prefixItems": items}:
            text = f"tuple[{', '.join(map(type_of, items))}]"
        case {"items": item}:
            text = f"list[{type_of(item)}]"
        case {"additionalProperties": dict(value)}:
            text = f"dict[str, {type_of(value)}]"
        case {"type": name}:
            text = SCALARS[name]
        case _:
            raise ValueError(f"no type for {schema}")
    return str(text)


if __name__ == "__main__":
    PATH.write_text(stub())

"""The limit on the size of a request with stacks. Clients check it too, so that the error comes before any change."""

import json

from skep.model.stack import StackContents

STACK_BYTES_MAX = 16 * 1024 * 1024
"""A stack carries its configs and secrets. Twelve configs of Docker's maximum size fit."""

_OTHER_FIELDS_BYTES = 4096
"""Room for the other fields of a request, such as its sender."""
_LARGEST_NAMED = 3


def size_fault(contents: StackContents, text: str) -> str:
    """Why a server would refuse a stack as too large, or "". `text` is the stack's `request_text`."""
    if len(json.dumps(text)) + _OTHER_FIELDS_BYTES <= STACK_BYTES_MAX:
        return ""
    sizes = {data.name: len(data.content or b"") for data in (*contents.configs, *contents.secrets)}
    largest = sorted(sizes, key=lambda name: -sizes[name])[:_LARGEST_NAMED]
    return (
        f"the stack is too large to send: its configs and secrets have {sum(sizes.values()) / 2**20:.1f} MiB, and just "
        f"under 12 MiB fit. Put large files into an image. The largest are {', '.join(largest)}"
    )

"""Cuts off connections that may have ended already."""

import asyncio
from contextlib import suppress


def cut_off(transport: asyncio.Transport) -> None:
    """Close a connection at once, and drop its unsent data.

    Use this in place of `abort`, which Debian 12's Python 3.11.2 fails on a TLS transport that was closed twice.
    uvicorn closes a transport again after it has ended cleanly. Python 3.11.7 ignores the `abort` in that case.
    """
    with suppress(AttributeError):
        transport.abort()

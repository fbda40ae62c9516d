"""Cuts off connections that may have ended already."""

import asyncio
from contextlib import suppress


def cut_off(transport: asyncio.Transport) -> None:
    """Use this in place of `abort`, which Debian 12's Python 3.11.2 fails on a TLS transport that was closed twice.

    That is each one that has ended, because uvicorn closes it again. Python 3.11.7 does nothing in that case.
    """
    with suppress(AttributeError):
        transport.abort()
